// SPDX-License-Identifier: Apache-2.0
// End-to-end metric tests: each scenario must emit the events that update its metrics.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type ClientOptions, connect, type Transaction } from "../../../mod.ts";
import { createMetrics } from "../../../src/metrics/mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";

interface Fixture {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  /** A second client, without metrics. */
  readonly other: Client;
}

/** Title with parity tags, scenario, expected samples and client options. */
const ROWS:
  readonly (readonly [string, (fixture: Fixture) => Promise<unknown>, readonly RegExp[], ClientOptions?])[] =
    [
      [
        "[OBS-016] [OBS-018] a response that arrives after its call timed out",
        async ({ clock, cluster, client }) => {
          cluster.faults.add({ method: "RawGet", times: 1 }, fault.delay(50));
          await assert.rejects(clock.run(client.raw.get("a", { timeoutMs: 20 })));
          await clock.advance(100);
        },
        [/^batch_stream_outdated_response_count\{.*\} 1$/m, /^batch_requests_sum\{.*\} \d+$/m],
      ],
      [
        "[OBS-030] a region whose leader has moved",
        async ({ clock, cluster, client }) => {
          await clock.run(client.raw.get("a"));
          const { id, peers, leader } = cluster.regionOf("a");
          const { storeId } = peers.find((peer) => peer.id !== leader?.id) ?? {};
          cluster.transferLeader(id, storeId ?? 0n);
          await clock.run(client.raw.get("a"));
        },
        [/^request_retry_times_sum 1$/m],
      ],
      [
        "[OBS-029] a region with no available replica",
        async ({ clock, cluster, client }) => {
          cluster.faults.add({ method: "RawGet", times: 12 }, fault.grpcStatus(14));
          await clock.run(client.raw.get("a", { timeoutMs: 60_000 }));
        },
        [/^replica_selector_failure_counter\{type="exhausted"\} [1-9]/m],
      ],
      [
        "[OBS-012] stale region metadata from PD",
        async ({ clock, cluster, client }) => {
          await clock.run(client.raw.get("a"));
          cluster.freezePdRegions(true);
          await cluster.split("m");
          await clock.run(client.raw.get("a"));
          clock.timer(50, () => cluster.freezePdRegions(false));
          cluster.faults.add({ method: "RawGet", times: 1 }, fault.regionNotFound());
          await clock.run(client.raw.get("a"));
        },
        [/^stale_region_from_pd [1-9]/m],
      ],
      [
        "[OBS-026] [OBS-013] a leader that only this client cannot reach",
        async ({ clock, cluster, client }) => {
          await clock.run(client.raw.get("a"));
          const { leader } = cluster.regionOf("a");
          const { address = "" } = cluster.stores().find(({ id }) => id === leader?.storeId) ?? {};
          cluster.network.setLink(address, "refusing");
          cluster.disconnectStore(leader?.storeId ?? 0n);
          await clock.run(client.raw.get("a"));
        },
        [
          /^forward_request_counter\{from_store=".+",to_store=".+",type="RawGet",result="ok"\} 1$/m,
          /^kv_status_api_count\{result="err"\} [1-9]/m,
        ],
        { allowForwarding: true },
      ],
      [
        "[OBS-034] [OBS-032] a prefer-leader read on slow stores",
        async ({ clock, cluster, client }) => {
          for (const { id } of cluster.stores()) cluster.setSlowScore(id, 40);
          await clock.run(client.transaction((txn) => txn.put("a", "1")));
          const snapshot = await clock.run(client.snapshot({ replicaRead: "prefer-leader" }));
          await clock.run(snapshot.get("a"));
        },
        [/^prefer_leader_flows_gauge\{type="ToLeader",.*\} 1$/m, /^feedback_slow_score\{.*\} 40$/m],
      ],
      [
        "[OBS-035] [OBS-028] a stale read",
        async ({ clock, client }) => {
          await clock.run(client.transaction((txn) => txn.put("a", "1")));
          await clock.advance(10_000);
          const snapshot = await clock.run(client.snapshot({ maxStaleMs: 5_000 }));
          await clock.run(snapshot.get("a"));
        },
        [/^stale_read_counter\{result="hit"\} 1$/m, /^safets_update_counter\{result="success",.*\} [1-9]/m],
      ],
      [
        "[OBS-036] validation of a read timestamp from another client",
        async ({ clock, client, other }) => {
          const ts = await clock.run(other.pd.timestamp());
          const snapshot = await clock.run(client.snapshot({ ts }));
          await clock.run(snapshot.get("a"));
        },
        [/^validate_read_ts_from_pd_count 1$/m],
      ],
      [
        "[OBS-042] 1PC, async commit and 2PC",
        async ({ clock, cluster, client }) => {
          await cluster.split("m");
          await clock.run(client.transaction((txn) => txn.put("a", "1")));
          for (const commit of ["auto", "2pc"] as const) {
            const write = (txn: Transaction): void => ["a", "z"].forEach((key) => txn.put(key, commit));
            await clock.run(client.transaction(write, { commit }));
          }
        },
        [
          /^one_pc_txn_counter\{type="ok"\} 1$/m,
          /^async_commit_txn_counter\{type="ok"\} 1$/m,
          /^commit_txn_counter\{type="ok"\} 1$/m,
          /^txn_regions_num_sum\{.*\} 5$/m,
        ],
      ],
      [
        "[OBS-042] fair locking and transaction heartbeats",
        async ({ clock, client, other }) => {
          const before = await clock.run(other.begin({ mode: "pessimistic" }));
          await clock.run(before.lock(["a"]));
          const txn = await clock.run(client.begin({ mode: "pessimistic", fairLocking: true }));
          const locked = txn.statement(() => txn.getForUpdate("a"));
          await clock.advance(10);
          before.put("a", "1");
          await clock.run(before.commit());
          await clock.run(locked);
          await clock.advance(30_000);
          txn.put("a", "2");
          await clock.run(txn.commit());
        },
        [
          /^aggressive_locking_count\{type="locked_with_conflict"\} 1$/m,
          /^txn_ttl_manager_sum 30$/m,
          /^txn_heart_beat_count\{type="ok"\} [1-9]/m,
        ],
      ],
      [
        "[OBS-020] commands above a store's in-flight limit",
        ({ clock, cluster, client }) => {
          cluster.faults.add({ method: "RawGet" }, fault.delay(10));
          return clock.run(Promise.all(["a", "b"].map((key) => client.raw.get(key))));
        },
        [/^batch_client_no_available_connection_total [1-9]/m],
        { maxInFlightRequests: 1 },
      ],
      [
        "[OBS-020] closing the connection of an idle store",
        async ({ clock, client }) => {
          await clock.run(client.raw.get("a"));
          await clock.advance(5_000);
        },
        [/^batch_client_reset_count 1$/m],
        { idleCloseMs: 1_000 },
      ],
      [
        "[OBS-042] a lock that a reader resolves in the background",
        async ({ clock, cluster, client, other }) => {
          await cluster.split("m");
          cluster.faults.add({ method: "KvCommit", key: "z" }, fault.dropRequest());
          cluster.faults.add({ method: "KvResolveLock" }, fault.delay(1_000));
          await clock.run(
            other.transaction((txn) => ["a", "z"].forEach((key) => txn.put(key, "1")), { commit: "2pc" }),
          );
          await clock.run((await clock.run(client.snapshot())).get("z"));
        },
        [/^lock_resolver_async_running_tasks\{type="read_resolve"\} 1$/m],
      ],
      [
        "[OBS-042] a lock that a rerun statement reuses",
        ({ clock, client, other }) => {
          let runs = 0;
          return clock.run(client.transaction((txn) =>
            txn.statement(async () => {
              await txn.getForUpdate("a");
              await txn.get("b");
              if (runs++ === 0) await other.transaction((otherTxn) => otherTxn.put("b", "1"));
              txn.put("b", "2");
            }, { current: true }), { mode: "pessimistic" }));
        },
        [/^aggressive_locking_count\{type="derived"\} [12]$/m],
      ],
      [
        "[OBS-042] flushes of a pipelined transaction",
        ({ clock, client }) =>
          clock.run(client.transaction(async (txn) => {
            for (let n = 0; n < 10; n++) await txn.put(`k${n}`, "value");
          }, { pipelined: { flushBytes: 1 } })),
        [/^pipelined_flush_len_sum 10$/m],
      ],
      [
        "[OBS-042] commits that wait for a local latch",
        ({ clock, client }) =>
          clock.run(Promise.all([1, 2].map((n) => client.transaction((txn) => txn.put("a", String(n)))))),
        [/^local_latch_wait_seconds_count [1-9]/m],
        { localLatches: 16 },
      ],
      [
        "[RC-018] request units of a resource group",
        async ({ clock, client }) => {
          await clock.run(client.pd.resourceGroups.add("slow", { unitsPerSecond: 1_000 }));
          await clock.run(client.raw.with({ resourceGroup: "slow" }).put("a", "1"));
        },
        [/^resource_manager_client_request_ru_total\{resource_group="slow",.*type="wru".*\} [1-9]/m],
        { resourceControl: true },
      ],
    ];

for (const [name, body, samples, options] of ROWS) {
  test(`${name}: the expected metrics are updated`, async () => {
    const clock = new ManualClock();
    const cluster = await Playground.start({ clock, stores: 3 });
    const metrics = createMetrics({ prefix: "" });
    const client = await clock.run(connect(cluster, { observe: metrics.observe, ...options }));
    const other = await clock.run(connect(cluster));
    try {
      await body({ clock, cluster, client, other });
      const text = metrics.text();

      for (const sample of samples) assert.match(text, sample);
    } finally {
      await clock.run(client.close());
      await clock.run(other.close());
      await cluster.close();
    }
  });
}

test("[REG-043] [CFG-026] [OBS-044] the metric series for a store's old address are removed when its address changes", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock });
  const metrics = createMetrics();
  const client = await clock.run(connect(cluster, { observe: metrics.observe, storesRefreshMs: 4_000 }));
  await clock.run(client.raw.put("a", "1"));
  const addresses = (): (string | undefined)[] => cluster.stores().map(({ address }) => address);
  const [before = ""] = addresses();
  assert.ok(metrics.text().includes(before));
  await cluster.readdressStore(cluster.stores()[0]?.id ?? 0n);
  await clock.advance(10_000);
  await clock.run(client.raw.get("a"));
  const [after = ""] = addresses();
  assert.notEqual(after, before);
  const text = metrics.text();
  assert.deepEqual([before, after].map((address) => text.includes(`"${address}"`)), [false, true]);
  await clock.run(client.close());
  await cluster.close();
});
