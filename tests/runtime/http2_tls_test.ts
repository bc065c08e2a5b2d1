// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { createHttp2Transport } from "../../src/rpc/http2/transport.ts";
import type { RpcError } from "../../src/rpc/grpc_status.ts";
import type { TransportTlsMaterial, TransportTlsOptions } from "../../src/rpc/http2/tls.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { startPeer } from "../helpers/h2_peer.ts";
import { until } from "../helpers/until.ts";
import { echoService, failureOf, store, wireOptions, withListener, withTransport } from "../helpers/wire.ts";
import { closedAddress } from "../helpers/network_faults.ts";

const authority = createAuthority("Cluster CA");
const otherAuthority = createAuthority("Another CA");
const server = authority.issue({ dnsNames: ["localhost", "tikv-0"], ips: ["127.0.0.1"] });
const client = authority.issue({ commonName: "client" });
const ca = authority.cert;
const ONE = Uint8Array.of(1);

async function assertEcho(address: string, tls: TransportTlsOptions | undefined): Promise<void> {
  await withTransport({ tls }, async (transport) => {
    const response = await transport.unary(store(address), "/test/Echo", ONE, wireOptions());
    assert.deepEqual(response.message, ONE);
  });
}

async function echoError(address: string, tls: TransportTlsOptions | undefined): Promise<RpcError> {
  let error: RpcError | undefined;
  await withTransport({ tls }, async (transport) => {
    error = await failureOf(transport.unary(store(address), "/test/Echo", ONE, wireOptions()));
  });
  return error ?? assert.fail();
}

function assertTlsError(error: RpcError, hint: RegExp): void {
  const { kind, isMaybeExecuted, retry } = error;
  assert.deepEqual({ kind, isMaybeExecuted, retry }, { kind: "tls", isMaybeExecuted: false, retry: "never" });
  assert.match(error.message, hint);
  assert.ok(error.cause instanceof Error);
}

test("[RPC-005] a server is verified by IP address or name, with the CA as a string or bytes", async () => {
  await withListener(echoService(), { tls: server }, async (listener) => {
    await assertEcho(listener.address, { ca });
    await assertEcho(listener.address, { ca: new TextEncoder().encode(ca) });
    await assertEcho(listener.address.replace("127.0.0.1", "localhost"), { ca });
  });
});

test("[RPC-005] a missing or wrong CA fails with a non-retryable TLS error", async () => {
  await withListener(echoService(), { tls: server }, async (listener) => {
    assertTlsError(await echoError(listener.address, {}), /give its CA as "ca"/);
    assertTlsError(
      await echoError(listener.address, { ca: otherAuthority.cert }),
      /not issued by the given CA/,
    );
  });
});

test("[CFG-020] mutual TLS succeeds with a certificate from the trusted CA", async () => {
  const tls = { ...server, ca, requireClientCertificate: true };
  await withListener(echoService(), { tls }, (listener) => assertEcho(listener.address, { ca, ...client }));
});

test("[CFG-020] mutual TLS without a client certificate fails after the handshake with an error that lists the missing options", async () => {
  const tls = { ...server, ca, requireClientCertificate: true };
  await withListener(echoService(), { tls }, async (listener) => {
    assertTlsError(await echoError(listener.address, { ca }), /set "cert" and "key"/);
  });
});

test("[CFG-020] mutual TLS with a certificate of another CA fails", async () => {
  const tls = { ...server, ca, requireClientCertificate: true };
  await withListener(echoService(), { tls }, async (listener) => {
    const error = await echoError(listener.address, { ca, ...otherAuthority.issue() });
    // This listener closes without a TLS alert. With an alert, the kind is "tls".
    assert.ok(error.kind === "connection" || error.kind === "tls", error.kind);
    assert.equal(error.isMaybeExecuted, false);
    assert.match(error.message, /client certificate/);
  });
});

test("a name mismatch error lists the certificate's names, and serverName overrides the expected name", async () => {
  const namedIdentity = authority.issue({ dnsNames: ["tikv-7"] });
  await withListener(echoService(), { tls: namedIdentity }, async (listener) => {
    assertTlsError(
      await echoError(listener.address, { ca }),
      /expects the name "127\.0\.0\.1".*tikv-7.*serverName/,
    );
    await assertEcho(listener.address, { ca, serverName: "tikv-7" });
    assertTlsError(
      await echoError(listener.address, { ca, serverName: "tikv-8" }),
      /expects the name "tikv-8"/,
    );
  });
});

test("resolve() can set the server name per address", async () => {
  const namedIdentity = authority.issue({ dnsNames: ["tikv-7"] });
  await withListener(echoService(), { tls: namedIdentity }, (listener) => {
    const target = { host: "127.0.0.1", port: Number(listener.address.split(":")[1]), serverName: "tikv-7" };
    return withTransport({ tls: { ca }, resolve: () => target }, async (transport) => {
      await transport.unary(store("tikv-7:20160"), "/test/Echo", ONE, wireOptions());
    });
  });
});

test("an expired server certificate is rejected", async () => {
  const expiredIdentity = authority.issue({ ips: ["127.0.0.1"], isExpired: true });
  await withListener(echoService(), { tls: expiredIdentity }, async (listener) => {
    assert.equal((await echoError(listener.address, { ca })).kind, "tls");
  });
});

test("dangerouslyDisableVerification accepts any certificate", async () => {
  const untrustedIdentity = otherAuthority.issue({ dnsNames: ["elsewhere"] });
  await withListener(
    echoService(),
    { tls: untrustedIdentity },
    (listener) => assertEcho(listener.address, { dangerouslyDisableVerification: true }),
  );
});

test("a TLS client fails against a plaintext server, and vice versa", async () => {
  await withListener(echoService(), {}, async (listener) => {
    assertTlsError(await echoError(listener.address, { ca }), /does not speak TLS/);
  });
  await withListener(echoService(), { tls: server }, async (listener) => {
    const error = await echoError(listener.address, undefined);
    assert.ok(error.kind === "connection" || error.kind === "protocol", error.kind);
    assert.match(error.message, /expects? TLS/);
  });
});

test("a peer that closes during the handshake causes a connection error, not a TLS error", async () => {
  await using peer = await startPeer((connection) => connection.socket.destroy());
  const error = await echoError(peer.address, { ca });
  assert.equal(error.kind, "connection");
  assert.match(error.message, /during the TLS handshake \(does it speak TLS\?\)/);
});

test("[CFG-020] reload() is called for each connection, and a new CA takes effect", async () => {
  const calls: string[] = [];
  let material: TransportTlsMaterial = { ca: otherAuthority.cert };
  const reload = async (): Promise<TransportTlsMaterial> => {
    calls.push("reload");
    return await Promise.resolve(material);
  };
  await withListener(
    echoService(),
    { tls: server },
    (listener) =>
      withTransport({ tls: { reload } }, async (transport) => {
        const call = () => transport.unary(store(listener.address), "/test/Echo", ONE, wireOptions());
        assertTlsError(await failureOf(call()), /not issued by the given CA/);
        material = { ca };
        await call();
        await call();
        assert.equal(calls.length, 2);
        transport.closeAddress(listener.address);
        await until(() => transport.stats().sockets === 0, "closed");
        await call();
        assert.equal(calls.length, 3);
      }),
  );
});

test("a call fails with kind tls and a cause if reload() throws or returns a certificate without a key", async () => {
  const unusedAddress = await closedAddress();
  const readError = new Error("no such file");
  const reloadError = await echoError(unusedAddress, {
    reload: () => {
      throw readError;
    },
  });
  assert.equal(reloadError.kind, "tls");
  assert.equal(reloadError.cause, readError);
  const missingKeyError = await echoError(unusedAddress, { reload: () => ({ cert: client.cert }) });
  assert.equal(missingKeyError.kind, "tls");
  assert.ok(missingKeyError.cause instanceof TypeError);
});

test("invalid TLS options throw a TypeError synchronously", () => {
  const invalidOptions: TransportTlsOptions[] = [
    { cert: client.cert },
    { key: client.key },
    { ca: "/etc/ssl/ca.pem" },
    { ca: 5 as unknown as string },
  ];
  for (const tls of invalidOptions) assert.throws(() => createHttp2Transport({ tls }), TypeError);
});
