// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, connect } from "../../../mod.ts";
import { createMetrics } from "../../../src/metrics/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

function samples(text: string, pattern: RegExp): string[] {
  return text.split("\n").filter((line) => !line.startsWith("#") && pattern.test(line)).sort();
}

test("[OBS-041] Get and BatchGet report the keys and bytes that the store read", async () => {
  await using cluster = await Playground.start();
  const metrics = createMetrics();
  const reads: (number | undefined)[][] = [];
  const observe = (event: ClientEvent): void => {
    metrics.observe(event);
    if (event.type === "rpc" && event.readKeys !== undefined) reads.push([event.readKeys, event.readBytes]);
  };
  await using client = await connect(cluster, { observe });
  const keys = Array.from({ length: 21 }, (_, index) => `k${10 + index}`);
  await client.transaction((txn) => keys.forEach((key) => txn.put(key, "1234567")));
  await (await client.snapshot()).get("k10");
  await (await client.snapshot()).get("absent");
  await (await client.snapshot()).batchGet(keys);
  assert.deepEqual(reads, [[1, 10], [0, 0], [21, 210]]);
  assert.deepEqual(samples(metrics.text(), /^tikv_sli_.*_count/), [
    "tikv_sli_tikv_read_throughput_count 1",
    "tikv_sli_tikv_small_read_duration_count 1",
  ]);
});

test("[OBS-040] unsafeDestroy() counts each store that fails, and a failure to list the stores", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  const metrics = createMetrics();
  await using client = await connect(cluster, { dataMode: "txn", observe: metrics.observe });
  const range = { start: "a", end: "b" };
  await client.ranges.unsafeDestroy(range);
  cluster.faults.add({ method: "UnsafeDestroyRange", times: 2 }, fault.requestError("gc worker is too busy"));
  await rejectsKind(client.ranges.unsafeDestroy(range), "server");
  cluster.faults.add({ method: "GetAllStores" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
  await assert.rejects(client.ranges.unsafeDestroy(range));
  assert.deepEqual(samples(metrics.text(), /destroy_range_failures/), [
    'tikv_client_go_gc_unsafe_destroy_range_failures{type="get_stores"} 1',
    'tikv_client_go_gc_unsafe_destroy_range_failures{type="send"} 2',
  ]);
});
