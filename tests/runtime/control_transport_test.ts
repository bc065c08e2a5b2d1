// SPDX-License-Identifier: Apache-2.0
// `controlTransport` with Connect's own gRPC transport, which copies a timeout into `grpc-timeout` as it is.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { PD } from "../../gen/pdpb_pb.ts";
import { ResourceManager } from "../../gen/resource_manager_pb.ts";
import { TSO } from "../../gen/tsopb_pb.ts";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

async function withTransport(body: (transport: Transport, address: string) => Promise<void>): Promise<void> {
  await using cluster = await Playground.start({ ports: {} });
  const [address = assert.fail()] = cluster.pdAddresses;
  await withTransportTo(address, (transport) => body(transport, address));
}

async function withTransportTo(
  address: string,
  body: (transport: Transport) => Promise<void>,
): Promise<void> {
  const baseUrl = `http://${address}`;
  const sessionManager = new Http2SessionManager(baseUrl);
  try {
    await body(createGrpcTransport({ baseUrl, sessionManager }));
  } finally {
    sessionManager.abort();
  }
}

test("the playground's PD rejects a timeout with a fraction or more than eight digits", async () => {
  await withTransport(async (transport) => {
    const pd = createClient(PD, transport);
    assert.equal((await pd.getMembers({}, { timeoutMs: 99_999_999 })).members.length, 1);
    for (const timeoutMs of [60_000.5, 100_000_000]) {
      await assert.rejects(pd.getMembers({}, { timeoutMs }), /HTTP 400/);
    }
  });
});

test("the playground's microservices reject such timeouts too", async () => {
  await using cluster = await Playground.start({ ports: {}, services: {} });
  const calls = {
    tso: (transport: Transport, timeoutMs: number) =>
      createClient(TSO, transport).findGroupByKeyspaceID({}, { timeoutMs }),
    resource_manager: (transport: Transport, timeoutMs: number) =>
      createClient(ResourceManager, transport).listResourceGroups({}, { timeoutMs }),
  };
  for (const [kind, call] of Object.entries(calls)) {
    const { address } = cluster.services.servers().find((server) => server.kind === kind) ??
      assert.fail(kind);
    await withTransportTo(address, async (transport) => {
      await call(transport, 99_999_999);
      for (const timeoutMs of [60_000.5, 100_000_000]) {
        await assert.rejects(call(transport, timeoutMs), /HTTP 400/);
      }
    });
  }
});

test("a control transport gets only timeouts that PD accepts", async () => {
  for (const timeoutMs of [60_000.5, 200_000_000]) {
    await withTransport(async (controlTransport, address) => {
      await using pd = await Pd.connect(address, { controlTransport, timeoutMs, pdTimeoutMs: timeoutMs });
      assert.equal((await pd.members()).length, 1);
      assert.ok(await pd.timestamp() > 0n);
    });
  }
});
