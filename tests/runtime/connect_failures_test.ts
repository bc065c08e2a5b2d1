// SPDX-License-Identifier: Apache-2.0
// What `connect()` says about addresses where PD is not, on real sockets: each runtime reports them its own way.

import assert from "node:assert/strict";
import http2 from "node:http2";
import { createServer, type Server, type Socket } from "node:net";
import { test } from "node:test";
import { connect, type ConnectOptions, TikvError } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { deadPort } from "../helpers/dead_port.ts";
import { until } from "../helpers/until.ts";

/** A port where somebody takes connections and says nothing. */
async function silentPort(): Promise<{ readonly port: number; close(): Promise<void> }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
  });
  return {
    port: await listen(server),
    close: () => {
      for (const socket of sockets) socket.destroy();
      return closed(server);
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

function closed(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}

/** No test waits that long: it would end by its own limit first. */
const PATIENT = { connectTimeoutMs: 3_600_000 };

async function failureOf(pd: string | string[], options: ConnectOptions): Promise<TikvError> {
  const error: unknown = await connect(pd, options).then((client) => client.close(), (error) => error);
  assert.ok(TikvError.is(error), `expected a TikvError, got ${error}`);
  return error;
}

test("connect() says at once that nothing listens at any address", async () => {
  const [first, second] = [await deadPort(), await deadPort()];
  const error = await failureOf([`127.0.0.1:${first}`, `localhost:${second}`], PATIENT);
  assert.equal(error.kind, "connection");
  assert.equal(error.context.attempts, 1);
  assert.equal(
    error.message,
    "Cannot connect to PD: " +
      `"127.0.0.1:${first}": RPC error (GetMembers to 127.0.0.1:${first}): connection refused (ECONNREFUSED); ` +
      `"localhost:${second}": RPC error (GetMembers to localhost:${second}): connection refused (ECONNREFUSED)`,
  );
});

test("connect() says at once that a host name does not exist", async () => {
  const error = await failureOf("no-such-host.invalid:2379", PATIENT);
  assert.equal(error.kind, "connection");
  assert.match(error.message, /no-such-host\.invalid:2379\): the host name does not resolve \(ENOTFOUND\)$/);
});

if ("Deno" in globalThis) {
  test(
    "connect() says at once that the program may not use the network",
    async () => {
      const program = `import { connect } from "${import.meta.resolve("../../mod.ts")}";
      const connecting = connect("127.0.0.1:${await deadPort()}", ${JSON.stringify(PATIENT)});
      const error = await connecting.catch((error) => error);
      console.log(error.kind, error.context.attempts, error.message);`;
      // Not by node:child_process, which gives Deno all permissions.
      const child = new Deno.Command(Deno.execPath(), {
        args: ["run", "--no-prompt", "--quiet", "-"],
        stdin: "piped",
        stdout: "piped",
      }).spawn();
      await new Blob([program]).stream().pipeTo(child.stdin);
      const printed = new TextDecoder().decode((await child.output()).stdout);
      assert.match(printed, /^connection 1 Cannot connect to PD: .* run again with the --allow-net flag$/m);
    },
  );
}

test("connect() and Pd.connect() wait for a database that starts after them when they are told to", async () => {
  const pdPort = await deadPort();
  const retries: string[] = [];
  const options: ConnectOptions = {
    ...PATIENT,
    waitForPd: true,
    observe: (event) => {
      if (event.type === "retry") retries.push(event.operation);
    },
  };
  const connecting = connect(`127.0.0.1:${pdPort}`, options);
  const asking = Pd.connect(`127.0.0.1:${pdPort}`, { ...PATIENT, waitForPd: true });
  await until(() => retries.length > 0, "nothing was there at first");
  await using cluster = await Playground.start({ ports: { pdPort } });
  await using client = await connecting;
  await using pd = await asking;
  assert.deepEqual([client.clusterId, pd.clusterId], [cluster.clusterId, cluster.clusterId]);
  assert.deepEqual([...new Set(retries)], ["connect"]);
});

test("connect() gives a port that says nothing its whole time, and tells what was missing", async () => {
  const silent = await silentPort();
  try {
    // Long enough that there is always time for another attempt when the first one is given up.
    const error = await failureOf(`127.0.0.1:${silent.port}`, { connectTimeoutMs: 1_000 });
    assert.equal(error.kind, "timeout");
    assert.equal(
      error.message,
      `Cannot connect to PD: "127.0.0.1:${silent.port}": RPC error (GetMembers to 127.0.0.1:${silent.port}): ` +
        "deadline exceeded, the peer accepted the connection but sent no HTTP/2 SETTINGS (is it a gRPC server?)",
    );
  } finally {
    await silent.close();
  }
});

test("connect() takes the address that answers beside one that refuses and one that says nothing", async () => {
  const silent = await silentPort();
  try {
    await using cluster = await Playground.start({ ports: {} });
    const [live = ""] = cluster.pdAddresses;
    await using client = await connect([
      `127.0.0.1:${await deadPort()}`,
      `127.0.0.1:${silent.port}`,
      live,
    ], PATIENT);
    await client.raw.put("k", "v");
    assert.deepEqual(await client.raw.get("k"), new TextEncoder().encode("v"));
  } finally {
    await silent.close();
  }
});

test("connect() fails at once in a runtime whose HTTP/2 client is a stub", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const original = http2.connect;
  http2.connect = () => {
    throw Object.assign(new Error("The http2.connect method is not implemented"), {
      code: "ERR_METHOD_NOT_IMPLEMENTED",
    });
  };
  try {
    const error = await failureOf([...cluster.pdAddresses], PATIENT);
    assert.equal(error.kind, "unsupported");
    assert.match(error.message, /this runtime has no HTTP\/2 client/);
  } finally {
    http2.connect = original;
  }
});
