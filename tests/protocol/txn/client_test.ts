// SPDX-License-Identifier: Apache-2.0
// Transactions and their client: keyspaces, timestamps, timeouts, region errors and `close()`.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ClientEvent,
  connect,
  logicalOf,
  physicalMsOf,
  Rpc,
  TikvError,
  type Timestamp,
  timestampOf,
} from "../../../mod.ts";
import { Background } from "../../../src/async/operation/background.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault, Playground, type RegionErrorInit } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { startInBackground } from "../../../src/txn/background.ts";
import { CommitFixture } from "../../helpers/commit_fixture.ts";
import { startClientFixture } from "./client_fixture.ts";

test("[KV-016] [TXN-001] keyspaces isolate transactions, and connect() rejects an unknown keyspace", async () => {
  await using fixture = await startClientFixture({}, { apiVersion: "v2" });
  const { cluster, run } = fixture;
  cluster.createKeyspace("orders");
  const orders = await fixture.open({ keyspace: "orders" });
  await run(fixture.client.transaction((txn) => txn.put("k", "default")));
  await run(orders.transaction((txn) => txn.put("k", "orders")));
  assert.equal(await fixture.valueOf("k"), "default");
  await run(orders.transaction(async (txn) => {
    assert.deepEqual(await txn.scan({}).toArray(), [{ key: utf8Encode("k"), value: utf8Encode("orders") }]);
    txn.delete("k");
  }));
  assert.equal(await fixture.valueOf("k"), "default");
  await assert.rejects(run(connect(cluster, { keyspace: "unknown" })), { kind: "keyspace-not-found" });
});

test("[KV-001] [TXN-001] a failed connect() rejects with a TikvError and leaks no timer", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, dataMode: "txn", seed: 1 });
  const before = clock.pendingTimers;
  for (const invalidOptions of [{ expectClusterId: 7n }, { keyspace: "unknown" }]) {
    await assert.rejects(clock.run(connect(cluster, invalidOptions)), (error) => TikvError.is(error));
    assert.equal(clock.pendingTimers, before);
  }
});

test("[TXN-001] on API V1TTL, transaction(), begin() and snapshot() reject instead of throwing", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, apiVersion: "v1ttl", seed: 1 });
  await using client = await clock.run(connect(cluster));
  for (const start of [() => client.transaction(() => {}), () => client.begin(), () => client.snapshot()]) {
    await assert.rejects(clock.run<unknown>(start()), { kind: "unsupported" });
  }
  await clock.run(client.close());
});

test("[TXN-002] close() waits for secondary commits, releases locks and leaks no timer", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, dataMode: "txn", seed: 1, splitKeys: ["m"] });
  const baselineTimers = clock.pendingTimers;
  const client = await clock.run(connect(cluster));
  await clock.run(client.transaction((txn) => txn.put("a", "0")));
  using _delayRule = cluster.faults.add({ method: "KvCommit", skip: 1, times: 1 }, fault.delay(700));
  const openTxn = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(openTxn.lock(["held"]));
  await clock.run(client.transaction((txn) => (txn.put("a", "1"), txn.put("z", "1")), { commit: "2pc" }));
  const startedAt = clock.now();
  await clock.run(client.close());
  assert.ok(clock.now() - startedAt >= 600);
  assert.equal(clock.pendingTimers, baselineTimers);
  const other = await clock.run(connect(cluster));
  const plan = other.plan(Rpc.kvScanLock, { maxVersion: 0xffff_ffff_ffff_ffffn, limit: 10 });
  const locks = await clock.run(
    plan.toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors().run(),
  );
  assert.deepEqual(locks.flatMap((response) => response.locks), []);
  await clock.run(other.close());
});

test("[TXN-002] a commit in flight during close() reports an outcome that is consistent with the stored data", async () => {
  await using fixture = await startClientFixture();
  const { cluster, clock, run } = fixture;
  for (const delayMs of [100, 10_000]) {
    const client = await fixture.open();
    using _delayRule = cluster.faults.add({ method: "KvPrewrite" }, fault.delay(delayMs));
    const txn = await run(client.begin());
    txn.put(`k${delayMs}`, "v");
    const outcome = txn.commit().then(() => "committed", (error) => error.kind);
    await clock.advance(50);
    await run(client.close());
    const end = await run(outcome);
    assert.ok(["committed", "undetermined", "closed"].includes(end), end);
    _delayRule.remove();
    await clock.advance(30_000);
    const value = await fixture.valueOf(`k${delayMs}`);
    if (end === "committed") assert.equal(value, "v");
    if (end === "closed") assert.equal(value, undefined);
  }
});

test("[TXN-003] background tasks beyond the limit are dropped with a warning", async () => {
  const events: ClientEvent[] = [];
  const clock = new ManualClock();
  const failures: string[] = [];
  const background = new Background((name) => failures.push(name));
  await using fixture = await CommitFixture.start();
  const session = {
    ...fixture.base.session,
    settings: { ...fixture.base.session.settings, observe: (event: ClientEvent) => void events.push(event) },
    background,
  };
  const reported: unknown[] = [];
  const taskResolvers: (() => void)[] = [];
  const work = (): Promise<void> => new Promise((resolve) => taskResolvers.push(resolve));
  const start = (): Promise<void> =>
    startInBackground(
      { session, onBackground: (task) => reported.push(task) },
      { kind: "commit", budgetMs: 1 },
      work,
    );
  for (let index = 0; index < 4_096; index++) void start();
  assert.equal(taskResolvers.length, 4_096);
  // A dropped task resolves immediately, skips `onBackground` and emits a warning.
  await start();
  assert.equal(taskResolvers.length, 4_096);
  assert.equal(reported.length, 4_096);
  assert.equal(events.filter(({ type }) => type === "warning").length, 1);
  for (const end of taskResolvers) end();
  await clock.advance(0);
  assert.equal(background.size, 0);
  await startInBackground(
    { session },
    { kind: "release", budgetMs: 1 },
    () => Promise.reject(new Error("no")),
  );
  await clock.advance(0);
  assert.deepEqual(failures, ["txn.releaseLocks"]);
});

test("[TXN-005] begin() retries during a TSO outage until it times out or is aborted", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, clock, run } = fixture;
  const before = await run(client.begin());
  cluster.stallTso(2_000);
  const startedAt = clock.now();
  const after = await run(client.begin());
  assert.ok(clock.now() - startedAt >= 1_900);
  assert.ok(after.startTs > before.startTs);
  await run(cluster.transferPdLeader());
  assert.ok((await run(client.begin())).startTs > after.startTs);
  cluster.stallTso(60_000);
  const stalledAt = clock.now();
  await assert.rejects(run(client.begin({ timeoutMs: 1_000 })), (error) => TikvError.is(error));
  assert.ok(clock.now() - stalledAt <= 1_000);
  const controller = new AbortController();
  const reason = new Error("enough");
  const aborted = assert.rejects(
    run(client.begin({ signal: controller.signal })),
    (error) => error === reason,
  );
  controller.abort(reason);
  await aborted;
});

test("[TXN-006] timestamps convert losslessly to and from physical and logical parts", () => {
  const ms = 1_790_000_000_123;
  const ts = timestampOf(BigInt(ms), 42n);
  assert.equal(ts, (BigInt(ms) << 18n) + 42n);
  assert.deepEqual([physicalMsOf(ts), logicalOf(ts)], [ms, 42]);
  assert.equal(logicalOf(timestampOf(1n, 0x3ffffn)), 262_143);
  assert.equal(new Date(physicalMsOf(ts)).getTime(), ms);
  // The timestamp of one hour earlier, with a logical part of 0.
  const oldestTs = timestampOf(BigInt(physicalMsOf(ts) - 3_600_000), 0n);
  assert.equal(physicalMsOf(ts) - physicalMsOf(oldestTs), 3_600_000);
  assert.ok(oldestTs < ts);
  assert.equal(physicalMsOf(0x7fff_ffff_ffff_ffffn as Timestamp), 35_184_372_088_831);
});

test("[TXN-004] the startTs option sets the read timestamp, and the transaction gets a new start timestamp", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction((txn) => txn.put("k", "1")));
  const ts = await run(client.pd.timestamp());
  await run(client.transaction((txn) => txn.put("k", "2")));
  const historicalTxn = await run(client.begin({ startTs: ts }));
  assert.equal(historicalTxn.readTs, ts);
  assert.ok(historicalTxn.startTs > ts);
  assert.deepEqual(await run(historicalTxn.get("k")), utf8Encode("1"));
  historicalTxn.put("k", "3");
  await assert.rejects(run(historicalTxn.commit()), { kind: "write-conflict" });
});

const RETRYABLE_ERRORS: Readonly<Record<string, RegionErrorInit>> = {
  "epoch not match": { epochNotMatch: { currentRegions: [] } },
  "not leader": { notLeader: {} },
  "region not found": { regionNotFound: {} },
  "server is busy": { serverIsBusy: { reason: "test" } },
  "stale command": { staleCommand: {} },
  "max timestamp not synced": { maxTimestampNotSynced: {} },
  "read index not ready": { readIndexNotReady: {} },
  "proposal in merging": { proposalInMergingMode: {} },
  "region not initialized": { regionNotInitialized: {} },
  "recovery in progress": { RecoveryInProgress: {} },
  "disk full": { diskFull: {} },
};

/** Errors that invalidate the cached region. */
const INVALIDATING_ERRORS = new Set(["epoch not match", "region not found", "recovery in progress"]);

for (const [name, error] of Object.entries(RETRYABLE_ERRORS)) {
  test(`[TXN-015] each write phase retries after "${name}" and sets is_retry_request`, async () => {
    await using fixture = await CommitFixture.start();
    for (const mode of ["optimistic", "pessimistic"] as const) {
      const txn = await fixture.beginWithWrites([], { mode, commit: "2pc" });
      const isLocked = mode === "pessimistic";
      const requests = [...(isLocked ? ["PessimisticLock"] as const : []), "Prewrite", "Commit"] as const;
      for (const request of requests) fixture.fault(`Kv${request}`, { type: "region-error", error });
      if (isLocked) await fixture.run(txn.lock(["a"]));
      txn.put("a", mode);
      await fixture.run(txn.commit());
      assert.deepEqual(await fixture.read("a"), [mode]);
      for (const request of requests) {
        const [first, ...retryFlags] = fixture.contexts(request).map(({ isRetryRequest }) => isRetryRequest);
        assert.equal(first, false);
        // Nothing was written yet, so a prewrite that is regrouped by region is not a retry.
        const expectsRetryFlag = request !== "Prewrite" || !INVALIDATING_ERRORS.has(name);
        assert.deepEqual([...new Set(retryFlags)], [expectsRetryFlag], `${mode} ${request}`);
      }
    }
  });
}

const NON_RETRYABLE_ERRORS: Readonly<Record<string, RegionErrorInit>> = {
  "raft entry too large": { raftEntryTooLarge: { regionId: 1n, entrySize: 99n } },
};

for (const [name, error] of Object.entries(NON_RETRYABLE_ERRORS)) {
  test(`[TXN-015] "${name}" fails the commit without a retry`, async () => {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
    const rule = fixture.fault({ method: "KvPrewrite" }, { type: "region-error", error });
    const startedAt = fixture.clock.now();
    await assert.rejects(
      fixture.run(txn.commit()),
      (thrown) => TikvError.is(thrown) && thrown.kind !== "timeout",
    );
    assert.equal(rule.hits, 1);
    assert.ok(fixture.clock.now() - startedAt < 100);
    assert.equal(txn.state, "rolled-back");
  });
}

test("[KV-004] [KV-021] [TXN-186] [TXN-016] [TXN-019] [REG-050] [RPC-028] a plan sends a low-level KvScan to every transactional region at a given timestamp", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, run } = fixture;
  await run(client.transaction((txn) => (txn.put("a", "1"), txn.put("z", "2"))));
  const version = await run(client.pd.timestamp());
  const scan = client.plan(Rpc.kvScan, { version, limit: 10 });
  const responses = await run(
    scan.toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors().run(),
  );
  const pairs = responses.flatMap((response) =>
    response.pairs.map(({ key }) => new TextDecoder().decode(key))
  )
    .sort();
  assert.deepEqual(pairs, ["a", "z"]);
  const regions = [];
  for await (const region of client.pd.regions({})) regions.push(region.id);
  assert.equal(regions.length, 2);
  assert.equal(client.clusterId, fixture.cluster.clusterId);
});

test("[TXN-020] a request sends its attempt timeout as max_execution_duration_ms, and is retried when that timeout expires", async () => {
  await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 700, timeoutMs: 10_000 } });
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.fault("KvPrewrite", fault.dropRequest());
  const startedAt = fixture.clock.now();
  await fixture.run(txn.commit());
  assert.ok(fixture.clock.now() - startedAt >= 700 && fixture.clock.now() - startedAt < 5_000);
  const limits = fixture.contexts("Prewrite").map(({ maxExecutionDurationMs }) => maxExecutionDurationMs);
  assert.deepEqual(limits, [700n, 700n]);
});
