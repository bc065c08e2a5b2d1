// SPDX-License-Identifier: Apache-2.0
// Errors of `connect()` for addresses without a PD, on real sockets, whose errors differ by runtime.

import assert from "node:assert/strict";
import http2 from "node:http2";
import { createServer, type Server, type Socket } from "node:net";
import { test } from "node:test";
import { connect, type ConnectOptions, TikvError } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { closedPort } from "../helpers/network_faults.ts";
import { until } from "../helpers/until.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

/** Accepts connections and never responds. */
async function silentPort(): Promise<{ readonly port: number } & AsyncDisposable> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
  });
  return {
    port: await listen(server),
    [Symbol.asyncDispose]: () => {
      for (const socket of sockets) socket.destroy();
      return closeServer(server);
    },
  };
}

function listen(server: Server): Promise<number> {
  return new Promise((resolve) => {
    server.listen(0, "127.0.0.1", () => {
      const address = server.address();
      assert.ok(typeof address === "object" && address !== null);
      resolve(address.port);
    });
  });
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}

/** Longer than the test timeout, so a test fails if `connect()` waits. */
const LONG_TIMEOUT = { connectTimeoutMs: 3_600_000 };

async function connectError(pd: string | string[], options: ConnectOptions): Promise<TikvError> {
  const error: unknown = await connect(pd, options).then((client) => client.close(), (error) => error);
  assert.ok(TikvError.is(error), `expected a TikvError, got ${error}`);
  return error;
}

test("connect() fails immediately if every address refuses the connection", async () => {
  const [first, second] = [await closedPort(), await closedPort()];
  const error = await connectError([`127.0.0.1:${first}`, `localhost:${second}`], LONG_TIMEOUT);
  assert.equal(error.kind, "connection");
  assert.equal(error.context.attempts, 1);
  assert.equal(
    error.message,
    "Cannot connect to PD: " +
      `"127.0.0.1:${first}": RPC error (GetMembers to 127.0.0.1:${first}): connection refused (ECONNREFUSED); ` +
      `"localhost:${second}": RPC error (GetMembers to localhost:${second}): connection refused (ECONNREFUSED)`,
  );
});

test("connect() fails immediately if the host name does not resolve", async () => {
  const error = await connectError("no-such-host.invalid:2379", LONG_TIMEOUT);
  assert.equal(error.kind, "connection");
  assert.match(error.message, /no-such-host\.invalid:2379\): the host name does not resolve \(ENOTFOUND\)$/);
});

if ("Deno" in globalThis) {
  test(
    "connect() fails immediately without Deno's network permission",
    async () => {
      const program = `import { connect } from "${import.meta.resolve("../../mod.ts")}";
      const connecting = connect("127.0.0.1:${await closedPort()}", ${JSON.stringify(LONG_TIMEOUT)});
      const error = await connecting.catch((error) => error);
      console.log(error.kind, error.context.attempts, error.message);`;
      // node:child_process would grant the child all permissions.
      const child = new Deno.Command(Deno.execPath(), {
        args: ["run", "--no-prompt", "--quiet", "-"],
        stdin: "piped",
        stdout: "piped",
      }).spawn();
      await new Blob([program]).stream().pipeTo(child.stdin);
      const output = new TextDecoder().decode((await child.output()).stdout);
      assert.match(output, /^connection 1 Cannot connect to PD: .* run again with the --allow-net flag$/m);
    },
  );
}

test("with waitForPd, connect() and Pd.connect() wait for a cluster that starts later", async () => {
  const pdPort = await closedPort();
  const retries: string[] = [];
  const options: ConnectOptions = {
    ...LONG_TIMEOUT,
    waitForPd: true,
    observe: (event) => {
      if (event.type === "retry") retries.push(event.operation);
    },
  };
  const clientPromise = connect(`127.0.0.1:${pdPort}`, options);
  const pdPromise = Pd.connect(`127.0.0.1:${pdPort}`, { ...LONG_TIMEOUT, waitForPd: true });
  await until(() => retries.length > 0, "nothing was there at first");
  await using cluster = await Playground.start({ ports: { pdPort } });
  await using client = await clientPromise;
  await using pd = await pdPromise;
  assert.deepEqual([client.clusterId, pd.clusterId], [cluster.clusterId, cluster.clusterId]);
  assert.deepEqual([...new Set(retries)], ["connect"]);
});

test("connect() times out on an unresponsive port and reports the missing SETTINGS frame", () =>
  withGrowingTimeout(1_000, async (timeoutMs) => {
    await using silentServer = await silentPort();
    // Long enough for a second attempt after the first times out.
    const error = await connectError(`127.0.0.1:${silentServer.port}`, { connectTimeoutMs: timeoutMs });
    assert.equal(error.kind, "timeout");
    assert.equal(
      error.message,
      `Cannot connect to PD: "127.0.0.1:${silentServer.port}": RPC error (GetMembers to 127.0.0.1:${silentServer.port}): ` +
        "deadline exceeded, the peer accepted the connection but sent no HTTP/2 SETTINGS (is it a gRPC server?)",
    );
  }));

test("connect() succeeds if one address works while others are closed or unresponsive", async () => {
  await using silentServer = await silentPort();
  await using cluster = await Playground.start({ ports: {} });
  const [liveAddress = ""] = cluster.pdAddresses;
  await using client = await connect([
    `127.0.0.1:${await closedPort()}`,
    `127.0.0.1:${silentServer.port}`,
    liveAddress,
  ], LONG_TIMEOUT);
  await client.raw.put("k", "v");
  assert.deepEqual(await client.raw.get("k"), new TextEncoder().encode("v"));
});

test("connect() fails immediately if the runtime's HTTP/2 client is a stub", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const original = http2.connect;
  http2.connect = () => {
    throw Object.assign(new Error("The http2.connect method is not implemented"), {
      code: "ERR_METHOD_NOT_IMPLEMENTED",
    });
  };
  try {
    const error = await connectError([...cluster.pdAddresses], LONG_TIMEOUT);
    assert.equal(error.kind, "unsupported");
    assert.match(error.message, /this runtime has no HTTP\/2 client/);
  } finally {
    http2.connect = original;
  }
});
