// SPDX-License-Identifier: Apache-2.0
// connect() with bad addresses over real sockets. A failure must not leak timers, sockets or rejections.

import assert from "node:assert/strict";
import { createServer as createHttpServer } from "node:http";
import { createServer, type Server } from "node:net";
import { test } from "node:test";
import { connect, type ConnectOptions, TikvError } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { closedAddress } from "../helpers/network_faults.ts";
import { assertNoTimers, countingEnvironment } from "../helpers/leaks.ts";
import { until } from "../helpers/until.ts";

/** A server on a free port that counts its connections. */
async function listen(
  server: Server,
): Promise<{ address: string; open: () => number; close: () => Promise<void> }> {
  const sockets = new Set<{ destroy(): void }>();
  server.on("connection", (socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => {});
    // Without a reader, the socket would never see the peer's FIN.
    socket.resume();
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  assert.ok(typeof address === "object" && address !== null);
  return {
    address: `127.0.0.1:${address.port}`,
    open: () => sockets.size,
    close: async () => {
      for (const socket of sockets) socket.destroy();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}

/** Asserts that connect() fails with one of the error kinds and leaks no timer. */
async function connectFails(
  pd: string | string[],
  kinds: readonly string[],
  options: ConnectOptions = {},
): Promise<TikvError> {
  const environment = countingEnvironment();
  const error = await connect(pd, { connectTimeoutMs: 400, environment, ...options }).then(
    async (client) => {
      await client.close();
      assert.fail("connect() succeeded");
    },
    (reason) => reason as unknown,
  );
  assert.ok(TikvError.is(error), `expected a TikvError, got ${error}`);
  assert.ok(kinds.includes(error.kind), `expected ${kinds}, got ${error.kind}: ${error.message}`);
  await assertNoTimers(environment);
  return error;
}

test("[RAW-001] connect() to a closed port fails with an error that includes the port", async () => {
  const address = await closedAddress();
  const error = await connectFails(address, ["connection", "timeout"]);
  assert.ok(
    JSON.stringify([error.message, error.context, String(error.cause)]).includes(
      address.split(":")[1] ?? "?",
    ),
  );
});

test("connect() times out if the server accepts but never responds", async () => {
  const silentServer = await listen(createServer());
  try {
    await connectFails(silentServer.address, ["timeout", "connection"]);
    await until(() => silentServer.open() === 0, "the client closes its socket");
  } finally {
    await silentServer.close();
  }
});

test("connect() fails if the server closes the connection immediately", async () => {
  const closingServer = await listen(createServer((socket) => socket.destroy()));
  try {
    await connectFails(closingServer.address, ["connection", "timeout", "protocol"]);
  } finally {
    await closingServer.close();
  }
});

test("connect() to an HTTP/1 server fails", async () => {
  const httpServer = await listen(createHttpServer((_, response) => response.end("hello")));
  try {
    await connectFails(httpServer.address, ["protocol", "connection", "timeout"]);
    await until(() => httpServer.open() === 0, "the client closes its socket");
  } finally {
    await httpServer.close();
  }
});

test("connect() to a store instead of PD fails", async () => {
  const cluster = await Playground.start({ ports: {} });
  try {
    const [store] = cluster.stores();
    await connectFails(store?.address ?? "", ["unsupported", "connection", "timeout", "server"]);
  } finally {
    await cluster.close();
  }
});

test("connect() with https:// to a cluster without TLS fails with a TLS or connection error", async () => {
  const cluster = await Playground.start({ ports: {} });
  try {
    await connectFails(`https://${cluster.pdAddresses[0]}`, ["tls", "connection", "timeout"]);
  } finally {
    await cluster.close();
  }
});

test("connect() succeeds if only some PD addresses are reachable", async () => {
  const cluster = await Playground.start({ ports: {} });
  const environment = countingEnvironment();
  try {
    const client = await connect([await closedAddress(), ...cluster.pdAddresses], { environment });
    await client.raw.put("k", "v");
    await client.close();
    await assertNoTimers(environment);
  } finally {
    await cluster.close();
  }
});

test("an aborted connect() rejects with the abort reason", async () => {
  const silentServer = await listen(createServer());
  const environment = countingEnvironment();
  const reason = new Error("enough");
  try {
    const signal = AbortSignal.abort(reason);
    await assert.rejects(connect(silentServer.address, { signal, environment }), (error) => error === reason);
    const stop = new AbortController();
    const pending = connect(silentServer.address, { signal: stop.signal, environment });
    const rejected = assert.rejects(pending, (error) => error === reason);
    await until(() => silentServer.open() > 0, "the client connects");
    stop.abort(reason);
    await rejected;
    await assertNoTimers(environment);
    await until(() => silentServer.open() === 0, "the client closes its socket");
  } finally {
    await silentServer.close();
  }
});

test("connect() rejects invalid addresses and options without echoing a password", async () => {
  const invalidCases: readonly [unknown, ConnectOptions | undefined, ErrorConstructor][] = [
    [undefined, undefined, TypeError],
    [5, undefined, TypeError],
    [[5], undefined, TypeError],
    [[], undefined, TypeError],
    ["", undefined, TypeError],
    ["ftp://pd:2379", undefined, TypeError],
    ["pd:0", undefined, TypeError],
    ["http://pd:2379/path", undefined, TypeError],
    ["pd:2379", { timeout: 5 } as ConnectOptions, TypeError],
    ["pd:2379", { timeoutMs: -1 }, RangeError],
    ["pd:2379", { transport: {} as never }, TypeError],
    ["pd:2379", null as never, TypeError],
    ["tikv://pd:2379?keyspaceName=x", { apiVersion: 1 }, TypeError],
  ];
  for (const [pd, options, expected] of invalidCases) {
    await assert.rejects(connect(pd as string, options), expected, String(pd));
  }
  await assert.rejects(connect("tikv://root:secret@pd:2379"), (error) => {
    assert.ok(error instanceof TypeError || error instanceof RangeError);
    return !error.message.includes("secret");
  });
});

test("[RAW-002] [TST-011] repeated connect() and close() leak no timers", async () => {
  const cluster = await Playground.start({ stores: 3, ports: {} });
  const environment = countingEnvironment();
  try {
    for (let round = 0; round < 30; round++) {
      const client = await connect(cluster.pdAddresses, { environment });
      await client.raw.put("k", String(round));
      await client.close();
    }
    await assertNoTimers(environment);
  } finally {
    await cluster.close();
  }
});

test("addressMap and resolveAddress translate advertised addresses", async () => {
  const cluster = await Playground.start({ stores: 1, ports: { advertiseHost: "inside.invalid" } });
  try {
    const [pd = ""] = cluster.pdAddresses;
    const port = Number(pd.split(":")[1]);
    const translate = (address: string): string => address.replace("inside.invalid", "127.0.0.1");
    const addresses = [...cluster.pdAddresses, ...cluster.stores().map(({ address }) => address)];
    const addressMap = Object.fromEntries(addresses.map((address) => [address, translate(address)]));
    for (
      const options of [{ addressMap }, { resolveAddress: translate }] as const satisfies ConnectOptions[]
    ) {
      const client = await connect(`127.0.0.1:${port}`, options);
      await client.raw.put("k", "v");
      assert.deepEqual(await client.raw.get("k"), new TextEncoder().encode("v"));
      await client.close();
    }
  } finally {
    await cluster.close();
  }
});
