// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { createMetrics } from "../../../src/metrics/mod.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";

const STORE = "kv-1:20160";

function linesAfter(events: readonly ClientEvent[], name: string): string[] {
  const metrics = createMetrics();
  events.forEach(metrics.observe);
  return metrics.text().split("\n").filter((line) => line.startsWith(`tikv_client_go_${name}`));
}

test("[OBS-001] [OBS-008] calls are recorded under client-go's and OpenTelemetry's metric names", () => {
  const metrics = createMetrics({ prefix: "tidb_tikvclient_", labels: { service: "shop" } });
  for (const operation of ["txn.get", "snapshot.get", "raw.scan", "raw.put", "health"]) {
    metrics.observe({ type: "call", operation, durationMs: 3 });
  }
  metrics.observe({ type: "call", operation: "txn.commit", durationMs: 8, error: "write-conflict" });
  const lines = metrics.text().split("\n");
  const assertLine = (line: string): void =>
    assert.ok(lines.includes(line), `${line}\nis not in\n${lines.join("\n")}`);
  assertLine("# TYPE tidb_tikvclient_txn_cmd_duration_seconds histogram");
  assertLine('tidb_tikvclient_txn_cmd_duration_seconds_count{service="shop",type="get",scope="general"} 2');
  assertLine(
    'tidb_tikvclient_txn_cmd_duration_seconds_bucket{service="shop",type="get",scope="general",le="0.002"} 0',
  );
  assertLine(
    'tidb_tikvclient_txn_cmd_duration_seconds_bucket{service="shop",type="get",scope="general",le="0.004"} 2',
  );
  assertLine(
    'tidb_tikvclient_txn_cmd_duration_seconds_bucket{service="shop",type="get",scope="general",le="+Inf"} 2',
  );
  assertLine('tidb_tikvclient_rawkv_cmd_seconds_count{service="shop",type="raw_scan"} 1');
  assertLine('tidb_tikvclient_rawkv_cmd_seconds_sum{service="shop",type="put"} 0.003');
  assertLine('tidb_tikvclient_txn_write_conflict_counter{service="shop"} 1');
  assertLine(
    'db_client_operation_duration_seconds_count{service="shop",db_system_name="tikv",' +
      'db_operation_name="txn.commit",error_type="write-conflict"} 1',
  );
  assert.ok(metrics.text().endsWith("\n"));
});

test("[OBS-002] [OBS-003] [OBS-006] [OBS-007] requests, backoffs and region errors use client-go's type labels", () => {
  const rpc = { type: "rpc", address: STORE, peer: "store", durationMs: 1 } as const;
  const events: ClientEvent[] = [
    { ...rpc, method: "KvGet", isError: false },
    { ...rpc, method: "RawPut", isError: true },
    { ...rpc, method: "GetRegion", peer: "pd", isError: false },
    { type: "retry", operation: "txn.get", reason: "tikvServerBusy", attempt: 1, waitMs: 2_000 },
    { type: "retry", operation: "txn.get", reason: "notLeader", attempt: 1, waitMs: 0 },
    { type: "region-error", reason: "notLeader", regionId: 1n, storeId: 1n, address: STORE },
  ];
  const store = `store="${STORE}"`;
  assert.deepEqual(linesAfter(events, "request_seconds_count"), [
    `tikv_client_go_request_seconds_count{type="Get",${store},stale_read="false",scope="general"} 1`,
    `tikv_client_go_request_seconds_count{type="RawPut",${store},stale_read="false",scope="general"} 1`,
  ]);
  assert.deepEqual(linesAfter(events, "rpc_err_total"), [
    `tikv_client_go_rpc_err_total{type="unknown",${store}} 1`,
  ]);
  assert.deepEqual(linesAfter(events, "backoff_seconds_sum"), [
    'tikv_client_go_backoff_seconds_sum{type="serverBusy"} 2',
  ]);
  assert.deepEqual(linesAfter(events, "region_err_total"), [
    `tikv_client_go_region_err_total{type="not_leader",${store}} 1`,
  ]);
});

test("[OBS-044] removing a store deletes its series", () => {
  const rpcEvent = (address: string): ClientEvent => ({
    type: "rpc",
    method: "KvGet",
    address,
    peer: "store",
    durationMs: 1,
    isError: false,
  });
  const events: ClientEvent[] = [
    rpcEvent("gone:1"),
    rpcEvent("here:1"),
    { type: "store", storeId: 1n, state: "unreachable", address: "gone:1" },
    { type: "store", storeId: 1n, state: "removed", address: "gone:1" },
  ];
  const lines = linesAfter(events, "");
  assert.equal(lines.filter((line) => line.includes("gone:1")).length, 0);
  assert.ok(lines.some((line) => line.includes("here:1")));
});

test("label values are escaped, and names invalid in Prometheus are rejected", () => {
  const text = 'a"} 1\nb\\';
  const metrics = createMetrics({ labels: { service: text } });
  metrics.observe({ type: "region-invalidated", regionId: 1n, reason: "" });
  const samples = metrics.text().split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  assert.deepEqual(samples, [
    'tikv_client_go_region_cache_operations_total{service="a\\"} 1\\nb\\\\",' +
    'type="invalidate_region_from_cache",result="ok"} 1',
  ]);
  assert.throws(() => createMetrics({ prefix: "my-shop_" }), RangeError);
  assert.throws(() => createMetrics({ labels: { "a b": "c" } }), RangeError);
  assert.throws(() => createMetrics({ prefx: "a" } as never), /did you mean|prefix/);
});

test("a constant label is rejected if its name collides with a metric's label", () => {
  for (const name of ["store", "type", "scope", "resource_group", "le", "quantile"]) {
    assert.throws(() => createMetrics({ labels: { [name]: "berlin" } }), {
      name: "RangeError",
      message: new RegExp(`"${name}"`),
    });
  }
});
