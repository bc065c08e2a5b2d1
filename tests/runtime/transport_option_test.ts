// SPDX-License-Identifier: Apache-2.0
// The `transport` option and transport ownership.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type ConnectOptions } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createConnectNodeTransport } from "../../src/rpc/connect_node/mod.ts";
import { createHttp2Transport, type Http2TransportOptions } from "../../src/rpc/http2/transport.ts";
import type { Transport } from "../../src/rpc/transport.ts";
import { closedAddress } from "../helpers/network_faults.ts";

/** Creates transports and counts the open ones. */
class TransportFactory {
  readonly receivedOptions: Http2TransportOptions[] = [];
  openCount = 0;

  readonly make = async (options: Http2TransportOptions): Promise<Transport> => {
    this.receivedOptions.push(options);
    const transport = await Promise.resolve(createHttp2Transport(options));
    this.openCount++;
    const close = transport.close.bind(transport);
    return Object.assign(transport, {
      close: async (): Promise<void> => {
        this.openCount--;
        await close();
      },
    });
  };
}

test("[RPC-001] [RPC-004] [PD-005] [CFG-002] a transport factory receives the client's options, and its transport closes with the client", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const factory = new TransportFactory();
  const options = { transport: factory.make, keepAliveMs: 7_000, keepAliveTimeoutMs: 900 };
  const client = await connect(cluster.pdAddresses, options);
  await client.raw.put("k", "v");
  const pd = await Pd.connect(cluster.pdAddresses, options);
  assert.equal(factory.openCount, 2);
  await pd.close();
  await client.close();
  assert.equal(factory.openCount, 0);
  assert.deepEqual(
    factory.receivedOptions.map((
      receivedOptions,
    ) => [receivedOptions.pingIntervalMs, receivedOptions.pingTimeoutMs]),
    [[7_000, 900], [
      7_000,
      900,
    ]],
  );
});

test("[KV-001] a factory's transport is closed if connect() fails", async () => {
  const cluster = await Playground.start({ ports: {} });
  await cluster.close();
  const factory = new TransportFactory();
  const options = { transport: factory.make, connectTimeoutMs: 300 };
  await assert.rejects(connect(cluster.pdAddresses, options), /./);
  assert.deepEqual([factory.receivedOptions.length, factory.openCount], [1, 0]);
});

test("a transport instance stays open after its clients close", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const factory = new TransportFactory();
  const transport = await factory.make({});
  for (const value of ["1", "2"]) {
    const client = await connect(cluster.pdAddresses, { transport });
    await client.raw.put("k", value);
    await client.close();
  }
  assert.equal(factory.openCount, 1);
  await transport.close();
});

test("connect() rejects a factory result that is not a transport", async () => {
  const unusedAddress = await closedAddress();
  for (const factoryResult of [undefined, null, {}, Promise.resolve(5)]) {
    const transport = (() => factoryResult) as unknown as ConnectOptions["transport"];
    await assert.rejects(connect(unusedAddress, { transport }), {
      name: "TypeError",
      message: /as "transport": expected an object with a method "unary"$/,
    });
  }
});

const isDeno = "Deno" in globalThis;

if (isDeno) {
  test(
    "createConnectNodeTransport() fails in Deno before dialing",
    async () => {
      const unusedAddress = await closedAddress();
      await assert.rejects(connect(unusedAddress, { transport: createConnectNodeTransport }), {
        kind: "unsupported",
        message: /Deno.*omit the option "transport"/,
      });
    },
  );
}

if (!isDeno) {
  test("[RPC-001] clients can share one transport over connect-node", async () => {
    await using cluster = await Playground.start({ ports: {} });
    const transport = await createConnectNodeTransport();
    const clients = await Promise.all([1, 2].map(() => connect(cluster.pdAddresses, { transport })));
    await Promise.all(clients.map((client, index) => client.raw.put(`k${index}`, "v")));
    await clients[0]?.close();
    assert.deepEqual(await clients[1]?.raw.get("k0"), new TextEncoder().encode("v"));
    await clients[1]?.close();
    await transport.close();
  });
}
