// SPDX-License-Identifier: Apache-2.0
// Real-world TLS files: valid ones load in every runtime, and invalid ones are diagnosed before dialing.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { connect } from "../../mod.ts";
import type { TransportTlsOptions } from "../../src/rpc/http2/tls.ts";
import { createAuthority, type Identity } from "../helpers/certificates.ts";
import { echoService, failureOf, store, wireOptions, withListener, withTransport } from "../helpers/wire.ts";
import { closedAddress } from "../helpers/network_faults.ts";

const authority = createAuthority("Cluster CA");
const server = authority.issue({ ips: ["127.0.0.1"] });
const clientIdentity = authority.issue({ commonName: "client" });
const otherIdentity = authority.issue({ commonName: "other" });
const ca = authority.cert;

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

function utf16(text: string): Uint8Array {
  return Uint8Array.from(
    [...`\ufeff${text}`].flatMap((item) => [item.charCodeAt(0) & 0xff, item.charCodeAt(0) >> 8]),
  );
}

function derOf(pem: string): Uint8Array {
  const base64 = pem.split("\n").filter((line) => !line.startsWith("-----")).join("");
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

async function connectErrorMessage(tls: object): Promise<string> {
  const unusedAddress = await closedAddress();
  // Nothing listens on this port, so a dial would produce a different error.
  const error = await connect(`https://${unusedAddress}`, { tls }).then(
    () => assert.fail("it connected"),
    (item) => item,
  );
  assert.ok(error instanceof TypeError, `${error}`);
  return error.message;
}

const ONE_LINE = ca.trim().replaceAll("\n", " ");
const ESCAPED = ca.replaceAll("\n", "\\n");
const BEGIN_CERTIFICATE = "-----BEGIN CERTIFICATE-----";

const INVALID_MATERIAL: readonly (readonly [what: string, tls: object, seen: RegExp])[] = [
  ["an empty file", { ca: "" }, /"tls\.ca": it is empty/],
  ["only a byte order mark", { ca: utf8("\ufeff\n") }, /"tls\.ca": it is empty/],
  ["a path", { ca: "/etc/tikv/ca.crt" }, /"tls\.ca": .*looks like a path, expected the contents/],
  ["escaped newlines", { ca: ESCAPED }, /"tls\.ca": its line breaks are written as "\\n"/],
  ["spaces instead of newlines", { ca: ONE_LINE }, /"tls\.ca": its line breaks are missing/],
  ["no newlines", { ca: ca.replaceAll("\n", "") }, /"tls\.ca": its line breaks are missing/],
  ["DER", { ca: derOf(ca) }, /"tls\.ca": it is binary/],
  ["DER read as text", { ca: new TextDecoder().decode(derOf(ca)) }, /"tls\.ca": it is binary/],
  ["PEM in base64", { ca: btoa(ca) }, /"tls\.ca": .*base64-encoded PEM, decode it first/],
  [
    "base64 without PEM markers",
    { ca: ca.split("\n").slice(1, -2).join("\n") },
    /"tls\.ca": it has no line "-----BEGIN/,
  ],
  ["an unrelated file", { ca: "apiVersion: v1\nkind: Secret\n" }, /"tls\.ca": it is not PEM/],
  [
    "a truncated file",
    { ca: ca.slice(0, 200) },
    /"tls\.ca": it ends before the line "-----END CERTIFICATE-----"/,
  ],
  [
    "a missing line",
    { ca: ca.split("\n").toSpliced(2, 1).join("\n") },
    /"tls\.ca": certificate 1 of 1 is damaged/,
  ],
  ["an invalid character", { ca: ca.replace(/\nM/, "\n*") }, /"tls\.ca": certificate 1 of 1 is damaged/],
  [
    "a corrupt second certificate",
    { ca: `${ca}${BEGIN_CERTIFICATE}\nMII=\n${BEGIN_CERTIFICATE.replace("BEGIN", "END")}` },
    /certificate 2 of 2 is/,
  ],
  ["a key as CA", { ca: clientIdentity.key }, /"tls\.ca": it has "PRIVATE KEY", expected "CERTIFICATE"/],
  ["a key without a certificate", { key: clientIdentity.key }, /"tls\.cert" and "tls\.key": expected both/],
  [
    "swapped files",
    { cert: clientIdentity.key, key: clientIdentity.cert },
    /"tls\.cert": it has "PRIVATE KEY", expected "CERTIFICATE"/,
  ],
  [
    "a certificate as key",
    { cert: clientIdentity.cert, key: clientIdentity.cert },
    /"tls\.key": it has "CERTIFICATE", expected "PRIVATE KEY"/,
  ],
  [
    "a mismatched key",
    { cert: clientIdentity.cert, key: otherIdentity.key },
    /"tls\.key": it is not the key of the certificate in/,
  ],
  [
    "a reversed chain",
    { cert: ca + clientIdentity.cert, key: clientIdentity.key },
    /"tls\.key": it is the key of certificate 2/,
  ],
  [
    "a key with escaped newlines",
    { cert: clientIdentity.cert, key: clientIdentity.key.replaceAll("\n", "\\n") },
    /"tls\.key": its line/,
  ],
  ["a passphrase", {
    cert: clientIdentity.cert,
    key: clientIdentity.key.replaceAll("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"),
  }, /"tls\.key": it is encrypted with a passphrase/],
  ["a legacy PEM passphrase", {
    cert: clientIdentity.cert,
    key: clientIdentity.key.replace(
      /KEY-----\n/,
      "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n",
    ),
  }, /"tls\.key": it is encrypted with a passphrase/],
];

for (const [description, tls, expectedMessage] of INVALID_MATERIAL) {
  test(`[CFG-020] connect() rejects invalid TLS material (${description}), naming the option without leaking its content`, async () => {
    const message = await connectErrorMessage(tls);
    assert.match(message, expectedMessage);
    assert.doesNotMatch(message, /MII|MIG/);
  });
}

const indented = (text: string): string => text.replaceAll("\n", "\n    ");

const VALID_MATERIAL: readonly (readonly [what: string, tls: TransportTlsOptions])[] = [
  ["with a byte order mark", {
    ca: `\ufeff${ca}`,
    cert: utf8(`\ufeff${clientIdentity.cert}`),
    key: utf8(`\ufeff${clientIdentity.key}`),
  }],
  ["saved by Notepad", { ca: utf8(ca.replaceAll("\n", "\r\n")), ...clientIdentity }],
  ["written by PowerShell", {
    ca: utf16(ca),
    cert: utf16(clientIdentity.cert),
    key: utf16(clientIdentity.key),
  }],
  ["indented", { ca: `\n    ${indented(ca)}`, ...clientIdentity }],
  ["without a final newline", {
    ca: ca.trim(),
    cert: clientIdentity.cert.trim(),
    key: clientIdentity.key.trim(),
  }],
  ["in one combined file with comments", {
    ca,
    cert: `subject=client\n${clientIdentity.key}${clientIdentity.cert}`,
    key: `${clientIdentity.cert}${clientIdentity.key}`,
  }],
  ["from another JavaScript realm", {
    ca: runInNewContext("(bytes) => Uint8Array.from(bytes)")([...utf8(ca)]),
    ...clientIdentity,
  }],
];

for (const [description, tls] of VALID_MATERIAL) {
  test(`[CFG-020] TLS material ${description} is accepted`, async () => {
    const serverTls = { ...server, ca, requireClientCertificate: true };
    await withListener(
      echoService(),
      { tls: serverTls },
      ({ address }) =>
        withTransport({ tls }, async (transport) => {
          const response = await transport.unary(
            store(address),
            "/test/Echo",
            Uint8Array.of(1),
            wireOptions(),
          );
          assert.deepEqual(response.message, Uint8Array.of(1));
        }),
    );
  });
}

async function handshakeErrorOf(serverTls: Identity, tls: TransportTlsOptions): Promise<string> {
  let message = "";
  const options = { tls: { ...serverTls, ca, requireClientCertificate: true } };
  await withListener(echoService(), options, ({ address }) =>
    withTransport({ tls }, async (transport) => {
      const failure = await failureOf(
        transport.unary(store(address), "/test/Echo", Uint8Array.of(1), wireOptions()),
      );
      message = failure.message;
    }));
  return message;
}

test("[CFG-020] a failed handshake reports which certificate has expired", async () => {
  const expired = authority.issue({ commonName: "client", isExpired: true });
  const year = new Date().getUTCFullYear() - 1;
  assert.match(
    await handshakeErrorOf(server, { ca, ...expired }),
    new RegExp(`"tls.cert" has expired on ${year}-01-01`),
  );
  const expiredServer = authority.issue({ ips: ["127.0.0.1"], isExpired: true });
  assert.match(
    await handshakeErrorOf(expiredServer, { ca, ...clientIdentity }),
    /server's certificate.* (not valid at this time|or has expired)/,
  );
});

test("[CFG-020] an invalid reload() result fails with an error that includes the field name", async () => {
  const failureWith = async (reload: () => unknown): Promise<string> =>
    await withTransportFailure({ reload: reload as NonNullable<TransportTlsOptions["reload"]> });
  assert.match(await failureWith(() => undefined), /what "tls\.reload" returned: expected an object/);
  assert.match(await failureWith(() => ({ certificate: "x" })), /unknown option "certificate"/);
  assert.match(
    await failureWith(() => ({ ca: ESCAPED })),
    /"tls\.reload\(\)\.ca": its line breaks are written/,
  );
});

async function withTransportFailure(tls: TransportTlsOptions): Promise<string> {
  const unusedAddress = await closedAddress();
  let message = "";
  await withTransport({ tls }, async (transport) => {
    const failure = await failureOf(
      transport.unary(store(unusedAddress), "/test/Echo", Uint8Array.of(1), wireOptions()),
    );
    assert.equal(failure.kind, "tls");
    message = failure.message;
  });
  return message;
}
