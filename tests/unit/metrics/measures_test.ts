// SPDX-License-Identifier: Apache-2.0
// Maps client events to client-go's Prometheus series and to OpenTelemetry instruments.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createMetrics } from "../../../src/metrics/mod.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import { meteringObserver } from "../../../src/observe/meter.ts";

const STORE = "kv-1:20160";
const RPC = {
  type: "rpc",
  method: "KvGet",
  address: STORE,
  peer: "store",
  durationMs: 8,
  isError: false,
} as const;

const RESPONSE = {
  type: "region-answer",
  method: "KvGet",
  regionId: 1n,
  address: STORE,
  attempts: 1,
  isStaleRead: false,
  isLeader: true,
  prefersLeader: false,
} as const;

/** Title, events, expected Prometheus samples and expected OpenTelemetry instruments. */
const ROWS: readonly (readonly [string, readonly ClientEvent[], readonly string[], readonly string[]])[] = [
  [
    "[RAW-025] [OBS-008] raw key and value sizes",
    [{ ...RPC, method: "RawPut", keyBytes: 3, valueBytes: 100 }],
    ['rawkv_kv_size_bytes_sum{type="key"} 3', 'rawkv_kv_size_bytes_sum{type="value"} 100'],
    ["tikv.client.raw.size"],
  ],
  [
    "[RPC-027] [OBS-004] [OBS-005] request sources and network latency",
    [{ ...RPC, source: "internal_gc", storeMs: 6 }],
    [
      `source_request_seconds_sum{type="Get",store="${STORE}",stale_read="false",scope="internal",source="internal_gc"} 0.008`,
      `rpc_net_latency_seconds_sum{store="${STORE}",scope="true"} 0.002`,
    ],
    ["tikv.client.network.duration", "tikv.client.request.duration"],
  ],
  [
    "[OBS-041] small read durations and large read throughput",
    [
      { ...RPC, readKeys: 20, readBytes: 2 ** 20 - 1, readMs: 4 },
      { ...RPC, readKeys: 21, readBytes: 1_000, readMs: 500 },
      { ...RPC, readKeys: 1, readBytes: 2 ** 20, readMs: 1_000 },
      { ...RPC, readKeys: 0, readBytes: 0, readMs: 9 },
      { ...RPC, readKeys: 30, readBytes: 1_000, readMs: 0 },
    ],
    [
      "tikv_sli_tikv_small_read_duration_sum 0.004",
      `tikv_sli_tikv_read_throughput_sum ${2_000 + 2 ** 20}`,
      "tikv_sli_tikv_read_throughput_count 2",
    ],
    ["tikv.client.read.small.duration", "tikv.client.read.throughput"],
  ],
  [
    "[OBS-007] RPC errors by kind",
    [{ ...RPC, isError: true, error: "timeout" }, { ...RPC, isError: true, error: "other" }],
    [
      `rpc_err_total{type="timeout",store="${STORE}"} 1`,
      `rpc_err_total{type="context-canceled",store="${STORE}"} 1`,
    ],
    ["tikv.client.request.duration"],
  ],
  [
    "[RPC-035] [OBS-019] request stages",
    [{ ...RPC, queueMs: 2 }, { ...RPC, queueMs: 8, isError: true, error: "timeout" }],
    [
      `batch_request_stage_duration_seconds_sum{store="${STORE}",stage="batch_wait",result="ok"} 0.002`,
      `batch_request_stage_duration_seconds_sum{store="${STORE}",stage="recv_wait",result="ok"} 0.006`,
      `batch_request_stage_duration_seconds_sum{store="${STORE}",stage="done",result="ok"} 0.008`,
      `batch_request_stage_duration_seconds_sum{store="${STORE}",stage="batch_wait",result="timeout"} 0.008`,
    ],
    ["tikv.client.request.stage.duration"],
  ],
  [
    "[OBS-026] forwarded requests",
    [{ ...RPC, forwardedTo: "kv-2:20160" }],
    [`forward_request_counter{from_store="${STORE}",to_store="kv-2:20160",type="Get",result="ok"} 1`],
    ["tikv.client.request.forwards"],
  ],
  [
    "[OBS-035] [OBS-038] read bytes by zone",
    [
      { ...RPC, reader: "follower", isStaleRead: true, isSameZone: true, sentBytes: 10, receivedBytes: 90 },
      { ...RPC, reader: "leader", isSameZone: false, sentBytes: 10, receivedBytes: 20 },
    ],
    [
      'read_request_bytes_sum{type="follower",result="local"} 100',
      'read_request_bytes_sum{type="leader",result="cross-zone"} 30',
      'stale_read_req_counter{type="local"} 1',
      'stale_read_bytes{result="local",direction="out"} 10',
      'stale_read_bytes{result="local",direction="in"} 90',
    ],
    ["tikv.client.read.size", "tikv.client.stale_read.requests", "tikv.client.stale_read.size"],
  ],
  [
    "[OBS-033] [OBS-039] [OBS-042] health feedback, heartbeat and safe point requests",
    [
      { ...RPC, method: "GetHealthFeedback" },
      { ...RPC, method: "KvTxnHeartBeat" },
      { ...RPC, method: "GetGCState", peer: "pd" },
      { ...RPC, method: "GetGCSafePoint", peer: "pd", isError: true },
    ],
    [
      `health_feedback_ops_counter{scope="${STORE}",type="active_update"} 1`,
      'txn_heart_beat_count{type="ok"} 1',
      'load_safepoint_total{type="ok"} 1',
      'load_safepoint_total{type="fail_compatible"} 1',
    ],
    ["tikv.client.request.duration"],
  ],
  [
    "[OBS-016] [OBS-018] batches and late responses",
    [
      { type: "batch", address: STORE, commands: 3, waiting: 2 },
      { ...RPC, isBatched: true },
      { ...RPC, isBatched: true, isError: true },
      { type: "late-answer", address: STORE },
    ],
    [
      `batch_requests_sum{target="${STORE}"} 3`,
      `batch_pending_requests_sum{target="${STORE}"} 2`,
      "batch_wait_overload 1",
      `batch_stream_tracked_request_count{target="${STORE}"} 3`,
      `batch_stream_retired_request_count{target="${STORE}"} 2`,
      `batch_stream_completed_response_count{target="${STORE}"} 1`,
      `batch_stream_outdated_response_count{target="${STORE}"} 1`,
    ],
    ["tikv.client.batch.late_answers", "tikv.client.batch.pending", "tikv.client.batch.size"],
  ],
  [
    "[OBS-020] [OBS-024] [OBS-031] connection states, connect times and failures",
    [
      { type: "connection", address: STORE, state: "connecting", connection: 1 },
      { type: "connection", address: STORE, state: "ready", connection: 1, durationMs: 4, outageMs: 90 },
      { type: "connection", address: STORE, state: "closed", connection: 2, isError: true },
    ],
    [
      `grpc_connection_state{connection_id="1",store_ip="${STORE}",grpc_state="ready"} 1`,
      "batch_client_wait_connection_establish_sum 0.004",
      "batch_client_unavailable_seconds_sum 0.09",
      `connection_transient_failure_count{address="${STORE}",store="${STORE}"} 1`,
    ],
    [
      "db.client.connection.create_time",
      "tikv.client.connection.failures",
      "tikv.client.connection.outage.duration",
    ],
  ],
  [
    "[OBS-013] [OBS-028] [OBS-032] store liveness, slow scores and safe-ts lag",
    [
      { type: "store", storeId: 1n, state: "unreachable", address: STORE },
      { type: "store-slowness", storeId: 1n, address: STORE, reported: 20, measured: 80 },
      { type: "probe", storeId: 1n, address: STORE, durationMs: 1_000, isReachable: false },
      { type: "safe-ts", storeId: 1n, address: STORE, result: "newer", lagMs: 1_500 },
    ],
    [
      `store_liveness_state{store="${STORE}"} 1`,
      `store_slow_score{store="${STORE}"} 80`,
      `feedback_slow_score{store="${STORE}"} 20`,
      `kv_status_api_duration_sum{store="${STORE}"} 1`,
      'kv_status_api_count{result="err"} 1',
      `safets_update_counter{result="success",store="${STORE}"} 1`,
      `min_safets_gap_seconds{store="${STORE}"} 1.5`,
    ],
    [
      "tikv.client.region.cache.operations",
      "tikv.client.store.lag",
      "tikv.client.store.probe.duration",
      "tikv.client.store.reported_slowness",
      "tikv.client.store.slowness",
      "tikv.client.store.state",
    ],
  ],
  [
    "[OBS-009] [OBS-010] [OBS-012] region loads by reason",
    [
      { type: "region-load", reason: "key", regions: 1, durationMs: 1, why: "no-leader" },
      { type: "region-load", reason: "ranges", regions: 0, durationMs: 1, isError: true },
      { type: "region-outdated", regionId: 1n },
      { type: "region-outdated", regionId: 1n, isBuckets: true },
    ],
    [
      'load_region_total{type="get_region_when_miss",reason="Expired:Invalid:no-leader"} 1',
      'load_region_total{type="batch_scan_regions",reason="Missing"} 1',
      'region_cache_operations_total{type="get_region_when_miss",result="ok"} 1',
      'region_cache_operations_total{type="batch_scan_regions",result="err"} 1',
      "stale_region_from_pd 1",
      "stale_bucket_from_pd 1",
    ],
    [
      "tikv.client.region.cache.operations",
      "tikv.client.region.load.duration",
      "tikv.client.region.outdated",
    ],
  ],
  [
    "[OBS-029] [OBS-030] [OBS-034] [OBS-035] retries, stale reads and replica selection failures",
    [
      { ...RESPONSE, attempts: 3, isStaleRead: true },
      { ...RESPONSE, isStaleRead: true },
      { ...RESPONSE, prefersLeader: true },
      { ...RESPONSE, prefersLeader: true },
      { type: "no-replica", regionId: 1n, reason: "exhausted" },
    ],
    [
      "request_retry_times_sum 2",
      'stale_read_counter{result="miss"} 1',
      'stale_read_counter{result="hit"} 1',
      'replica_selector_failure_counter{type="exhausted"} 1',
      `prefer_leader_flows_gauge{type="ToLeader",store="${STORE}"} 2`,
    ],
    ["tikv.client.region.without_replica", "tikv.client.request.retries", "tikv.client.stale_read.results"],
  ],
  [
    "[OBS-027] [OBS-036] [PD-082] TSO requests and read timestamp validations",
    [
      { type: "timestamps", address: "pd:2379", durationMs: 2, waitsMs: [2, 3] },
      { type: "timestamp-check", operation: "snapshot" },
    ],
    [
      "ts_future_wait_seconds_sum 0.005",
      'pd_client_request_handle_requests_duration_seconds_sum{type="tso"} 0.002',
      "pd_client_request_handle_tso_batch_size_sum 2",
      "validate_read_ts_from_pd_count 1",
    ],
    [
      "tikv.client.tso.batch.size",
      "tikv.client.tso.checks",
      "tikv.client.tso.duration",
      "tikv.client.tso.request.duration",
    ],
  ],
  [
    "[RC-018] request units",
    [
      { type: "units", group: "reports", source: "external_sum", read: 2.5, write: 1, waitMs: 20 },
      { type: "units", group: "reports", read: 0, write: 0, waitMs: 900, isRefused: true },
      { ...RPC, method: "AcquireTokenBuckets", peer: "pd" },
    ],
    [
      'resource_manager_client_request_ru_total{resource_group="reports",request_source="external_sum",type="rru",direction="consume"} 2.5',
      'resource_manager_client_request_ru_total{resource_group="reports",request_source="external_sum",type="wru",direction="consume"} 1',
      'resource_manager_client_request_success_sum{resource_group="reports"} 0.02',
      'resource_manager_client_request_fail{resource_group="reports",type="throttled"} 1',
      'resource_manager_client_token_request_duration_sum{type="success"} 0.008',
    ],
    ["tikv.client.units", "tikv.client.units.wait.duration"],
  ],
  [
    "[OBS-042] commits, latches and flushes",
    [
      {
        type: "commit",
        startTs: 1n,
        path: "async",
        hasOnePcFallback: true,
        keys: 2,
        sizeBytes: 40,
        regions: 2,
        asserted: [1, 0],
        waits: [{ reason: "regionMiss", count: 2, waitedMs: 6 }],
        lagMs: 20,
        lagRetries: 3,
      },
      { type: "latch", waitMs: 5 },
      { type: "fair-lock", keys: 3, conflicts: 1 },
      { type: "heartbeat-end", durationMs: 9_000, isTooOld: true },
      { type: "background", kind: "clean-up", durationMs: 9, isError: true },
      { type: "flush", startTs: 1n, keys: 1_000, sizeBytes: 9, durationMs: 7, pausedMs: 1 },
    ],
    [
      'txn_write_kv_num_sum{scope="general"} 2',
      'txn_write_size_bytes_sum{scope="general"} 40',
      'txn_regions_num_sum{type="2pc_prewrite",scope="general"} 2',
      'async_commit_txn_counter{type="ok"} 1',
      'one_pc_txn_counter{type="fallback"} 1',
      "txn_commit_backoff_seconds_sum 0.006",
      "txn_commit_backoff_count_sum 2",
      'txn_lag_commit_ts_wait_seconds_sum{result="ok"} 0.02',
      'txn_lag_commit_ts_attempt_count_sum{result="ok"} 3',
      "local_latch_wait_seconds_sum 0.005",
      'prewrite_assertion_count{type="exist"} 1',
      'prewrite_assertion_count{type="none"} 1',
      'aggressive_locking_count{type="new"} 3',
      'aggressive_locking_count{type="locked_with_conflict"} 1',
      "txn_ttl_manager_sum 9",
      "ttl_lifetime_reach_total 1",
      'lock_cleanup_task_total{type="rollback"} 1',
      "pipelined_flush_len_sum 1000",
      "pipelined_flush_duration_sum 0.007",
      "pipelined_flush_throttle_seconds_sum 0.001",
    ],
    [
      "tikv.client.txn.commit.backoff.duration",
      "tikv.client.txn.commit.lag.duration",
      "tikv.client.txn.commits",
      "tikv.client.txn.flush.duration",
      "tikv.client.txn.flush.keys",
      "tikv.client.txn.flush.size",
      "tikv.client.txn.keys",
      "tikv.client.txn.latch.duration",
      "tikv.client.txn.regions",
      "tikv.client.txn.size",
    ],
  ],
];

for (const [name, events, samples, instruments] of ROWS) {
  test(`${name} are exported to Prometheus and OpenTelemetry`, () => {
    const metrics = createMetrics();
    const recorded = new Set<string>();
    const record = (instrument: string) => () => void recorded.add(instrument);
    const meter = meteringObserver({
      createHistogram: (instrument) => ({ record: record(instrument) }),
      createCounter: (instrument) => ({ add: record(instrument) }),
      createGauge: (instrument) => ({ record: record(instrument) }),
    }, undefined);
    for (const event of events) {
      metrics.observe(event);
      meter(event);
    }
    const lines = new Set(metrics.text().split("\n").map((line) => line.replace(/^tikv_client_go_/, "")));
    for (const sample of samples) {
      assert.ok(lines.has(sample), `${sample}\nis not in\n${[...lines].join("\n")}`);
    }
    for (const instrument of instruments) {
      assert.ok(recorded.has(instrument), `${instrument}: ${[...recorded]}`);
    }
  });
}

test("[REG-043] the series of a removed or moved store are deleted, and late requests do not recreate them", () => {
  const metrics = createMetrics();
  const hasSeries = (address: string): boolean => metrics.text().includes(address);
  const lateEvent: ClientEvent = { ...RPC, isError: true, error: "connection" };
  metrics.observe({ type: "batch", address: STORE, commands: 1, waiting: 0 });
  metrics.observe({ type: "connection", address: STORE, state: "ready", connection: 1 });
  metrics.observe({ type: "store", storeId: 1n, state: "removed", address: STORE });
  metrics.observe(lateEvent);
  assert.equal(hasSeries(STORE), false);
  // Another store may reuse the address.
  metrics.observe(RPC);
  assert.equal(hasSeries(STORE), true);
  const movedEvent = { type: "store", storeId: 2n, state: "moved", previousAddress: STORE } as const;
  metrics.observe({ ...movedEvent, address: "kv-9:20160" });
  metrics.observe({ ...RPC, address: "kv-9:20160" });
  assert.equal(hasSeries(STORE), false);
  assert.equal(hasSeries("kv-9:20160"), true);
});
