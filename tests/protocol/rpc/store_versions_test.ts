// SPDX-License-Identifier: Apache-2.0
// Clusters with older stores, including mixed versions during a rolling upgrade.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type ClientOptions, connect } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { Rpc } from "../../../src/plan/mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

interface Fixture extends AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  open(options?: ClientOptions): Promise<Client>;
}

/** Starts three stores with these versions. Store 1 leads the only region. */
async function start(versions: readonly string[]): Promise<Fixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 3, clock, seed: 1 });
  for (const [index, version] of versions.entries()) cluster.setStoreVersion(BigInt(index + 1), version);
  await cluster.transferLeader("a", 1n);
  const stack = new AsyncDisposableStack();
  stack.defer(() => clock.run(cluster.close()));
  const open = async (options: ClientOptions = {}) => {
    const client = await clock.run(connect(cluster, options));
    stack.defer(() => clock.run(client.close()));
    return client;
  };
  return { clock, cluster, open, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

const VERSION_CASES = [
  [["7.5.7", "7.5.7", "7.5.7"], false],
  [["8.5.7", "7.5.7", "8.5.7"], false],
  [["", "", ""], false],
  [["7.6.0", "8.1.2", "8.5.7"], true],
] as const;

for (const [versions, isRegionWide] of VERSION_CASES) {
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const titleSuffix = isRegionWide ? "for the whole region" : "by key";
    test(`${mode} writers roll back abandoned pessimistic locks ${titleSuffix} on stores "${versions}"`, async () => {
      await using fixture = await start(versions);
      const { clock, cluster } = fixture;
      let isCrashed = false;
      const crashingClient = await fixture.open({
        interceptors: [(call, next) => isCrashed ? Promise.reject(new Error("crashed")) : next(call)],
      });
      const abandonedTxn = await clock.run(crashingClient.begin({ mode: "pessimistic" }));
      await clock.run(abandonedTxn.lock(["a"]));
      await clock.run(abandonedTxn.lock(["b", "c"]));
      isCrashed = true;
      await clock.advance(60_000);
      const keyCounts: number[] = [];
      const client = await fixture.open({
        interceptors: [(call, next) => {
          if (call.method === "KVPessimisticRollback") {
            keyCounts.push((call.request as { keys: [] }).keys.length);
          }
          return next(call);
        }],
      });
      await clock.run(client.transaction((txn) => ["b", "c"].forEach((key) => txn.put(key, "1")), { mode }));
      assert.deepEqual(cluster.crashes, []);
      assert.deepEqual(new Set(keyCounts), new Set([isRegionWide ? 0 : 1]));
    });
  }
}

for (const versions of [["8.5.5", "8.5.5", "8.5.5"], ["8.5.7", "8.5.7", "8.5.5"]]) {
  test(`a shared lock is rejected without an RPC on stores "${versions}"`, async () => {
    await using fixture = await start(versions);
    const { clock, cluster } = fixture;
    const client = await fixture.open();
    const txn = await clock.run(client.begin({ mode: "pessimistic" }));
    await clock.run(txn.lock(["a"]));
    const before = cluster.calls.get("KvPessimisticLock");
    const error = await rejectsKind(clock.run(txn.lock(["b"], { shared: true })), "unsupported");
    assert.match(error.message, /8\.5\.6.*runs 8\.5\.5/);
    assert.equal(cluster.calls.get("KvPessimisticLock"), before);
    txn.put("a", "1");
    await clock.run(txn.commit());
  });
}

test("a connected client uses shared locks once the last replica is upgraded", async () => {
  await using fixture = await start(["8.5.7", "8.5.7", "8.1.2"]);
  const { clock, cluster } = fixture;
  const client = await fixture.open();
  const acquireSharedLock = () =>
    clock.run(client.transaction(async (txn) => {
      await txn.lock(["a"]);
      await txn.lock(["b"], { shared: true });
    }, { mode: "pessimistic" }));
  await rejectsKind(acquireSharedLock(), "unsupported");
  cluster.setStoreVersion(3n, "8.5.7");
  await clock.advance(60_000);
  await acquireSharedLock();
});

test("getVersioned() is unsupported if the store that serves it is older than 8.5.6", async () => {
  await using fixture = await start(["8.5.7", "8.5.5", "8.5.5"]);
  const { clock, cluster } = fixture;
  const client = await fixture.open();
  await clock.run(client.transaction((txn) => txn.put("a", "1")));
  const read = async () => await (await client.snapshot()).getVersioned("a");
  const readMany = async () => await (await client.snapshot()).batchGetVersioned(["a", "b"]);
  assert.ok(((await clock.run(read()))?.commitTs ?? 0n) > 0n);
  await cluster.transferLeader("a", 2n);
  assert.match(
    (await rejectsKind(clock.run(read()), "unsupported")).message,
    /8\.5\.6.*store 2 runs 8\.5\.5/,
  );
  assert.match((await rejectsKind(clock.run(readMany()), "unsupported")).message, /8\.5\.6/);
});

for (
  const [versions, isSupported] of [[["8.5.7", "7.5.7", "8.5.7"], false], [
    ["8.1.2", "8.1.2", "8.5.7"],
    true,
  ]] as const
) {
  test(`a pipelined transaction ${isSupported ? "commits" : "is unsupported"} on stores "${versions}"`, async () => {
    await using fixture = await start(versions);
    const { clock } = fixture;
    const client = await fixture.open();
    const txnPromise = clock.run(client.transaction(async (txn) => {
      txn.put("a", "1");
      await txn.ready();
      txn.put("b", "1");
    }, { pipelined: { flushBytes: 1 } }));
    if (isSupported) await txnPromise;
    else assert.match((await rejectsKind(txnPromise, "unsupported")).message, /8\.1.*store 2 runs 7\.5\.7/);
    const snapshot = await clock.run(client.snapshot());
    assert.equal(await clock.run(snapshot.count({})), isSupported ? 2 : 0);
  });
}

test("GetHealthFeedback is not sent to a slow store older than 8.2", async () => {
  await using fixture = await start(["8.1.2", "8.1.2", "8.1.2"]);
  const { clock, cluster } = fixture;
  const warnings: unknown[] = [];
  const client = await fixture.open({ observe: (event) => event.type === "warning" && warnings.push(event) });
  cluster.setSlowScore(1n, 100);
  for (let read = 0; read < 5; read++) {
    const snapshot = await clock.run(client.snapshot({ replicaRead: "prefer-leader" }));
    await clock.run(snapshot.get("a"));
    await clock.advance(20_000);
  }
  assert.deepEqual([warnings, cluster.calls.get("GetHealthFeedback")], [[], 0]);
});

test("low-level requests that an older store would misread or crash on are not sent", async () => {
  await using fixture = await start(["7.5.7", "7.5.7", "7.5.7"]);
  const { clock, cluster } = fixture;
  const client = await fixture.open({ dataMode: "mixed" });
  const key = utf8Encode("a");
  await clock.run(client.raw.put(key, "1"));
  const swap = client.plan(Rpc.rawCompareAndSwap, { key, previousValue: utf8Encode("1"), delete: true });
  await rejectsKind(clock.run(swap.toKeys([key], () => ({})).run()), "unsupported");
  const rollback = client.plan(Rpc.kvPessimisticRollback, { startVersion: 1n, forUpdateTs: 1n });
  await rejectsKind(clock.run(rollback.toKeys([key], () => ({})).run()), "unsupported");
  assert.deepEqual([await clock.run(client.raw.get(key)), cluster.crashes], [utf8Encode("1"), []]);
});
