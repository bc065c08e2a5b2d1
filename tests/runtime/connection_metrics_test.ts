// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, connect } from "../../mod.ts";
import { createMetrics } from "../../src/metrics/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

type ConnectionEvent = Extract<ClientEvent, { type: "connection" }>;

test("[OBS-020] [OBS-024] [OBS-031] metrics record a lost connection and the time until reconnection", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {}, dataMode: "raw" });
  const metrics = createMetrics({ prefix: "" });
  const closeErrorFlags: (boolean | undefined)[] = [];
  await using client = await connect(cluster.pdAddresses, {
    observe: (event) => {
      metrics.observe(event);
      if (event.type === "connection" && event.state === "closed") closeErrorFlags.push(event.isError);
    },
  });
  await client.raw.put("key", "1");
  const [store] = cluster.stores();
  assert.ok(store !== undefined);
  cluster.disconnectStore(store.id);
  await client.raw.put("key", "2");
  const text = metrics.text();
  const storeLabels = `address="${store.address}",store="${store.address}"`;
  assert.ok(text.includes(`connection_transient_failure_count{${storeLabels}} 1\n`), text);
  assert.match(text, /^batch_client_unavailable_seconds_count 1$/m);
  assert.match(text, /^batch_client_wait_connection_establish_count [3-9]$/m);
  assert.equal(text.match(/^grpc_connection_state\{.*grpc_state="ready"\} 1$/gm)?.length, 2);
  await client.close();
  assert.deepEqual(closeErrorFlags, [true, false, false]);
});

test("[OBS-024] [RPC-007] [RPC-008] closing an idle connection is not reported as an error", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {}, dataMode: "raw" });
  const { promise: end, resolve } = Promise.withResolvers<ConnectionEvent>();
  const [store] = cluster.stores();
  await using client = await connect(cluster.pdAddresses, {
    idleCloseMs: 50,
    observe: (event) => {
      if (event.type !== "connection" || event.address !== store?.address) return;
      if (event.state === "closed") resolve(event);
    },
  });
  await client.raw.put("key", "1");
  assert.notEqual((await end).isError, true);
});
