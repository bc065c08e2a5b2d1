// SPDX-License-Identifier: Apache-2.0
// Replica and stale reads with lagging, remote, busy or stopped replicas.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../../src/client/client.ts";
import { connect, type ConnectOptions } from "../../../../src/client/connect.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import { fault, Playground } from "../../../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../../../src/testing/mod.ts";
import { ReadDetails } from "../../../../src/txn/mod.ts";
import type { ReplicaRead, Snapshot, SnapshotOptions } from "../../../../src/txn/mod.ts";
import { physicalMsOf, type Timestamp } from "../../../../src/types.ts";

/** A cluster with one store in each of three zones, and a client. */
class Fixture implements AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;

  private constructor({ clock, cluster, client }: Pick<Fixture, "clock" | "cluster" | "client">) {
    this.clock = clock;
    this.cluster = cluster;
    this.client = client;
  }

  static async start(options: ConnectOptions = {}): Promise<Fixture> {
    const clock = new ManualClock();
    const cluster = await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1 });
    for (const [index, zone] of ["a", "b", "c"].entries()) cluster.labelStore(BigInt(index + 1), { zone });
    return new Fixture({ clock, cluster, client: await clock.run(connect(cluster, options)) });
  }

  async put(key: string, value: string): Promise<void> {
    await this.clock.run(this.client.transaction((txn) => txn.put(key, value)));
  }

  async get(key: string, snapshotOptions: SnapshotOptions): Promise<string | undefined> {
    return await this.read(await this.clock.run(this.client.snapshot(snapshotOptions)), key);
  }

  async read(snapshot: Snapshot, key: string): Promise<string | undefined> {
    const value = await this.clock.run(snapshot.get(key));
    return value === undefined ? undefined : utf8Decode(value);
  }

  /** Returns the KvGet count of each store since the last call. */
  takeCounts(): number[] {
    const counts = [1, 2, 3].map((id) => this.cluster.calls.get("KvGet", `store-${id}`));
    this.cluster.calls.clear();
    return counts;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.clock.run(this.client.close());
    await this.cluster.close();
  }
}

const REPLICA_READ_MODES: readonly ReplicaRead[] = [
  "leader",
  "follower",
  "mixed",
  "learner",
  "prefer-leader",
  "closest",
];

test("[TXN-150] every replicaRead mode sees earlier commits", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  for (const [index, replicaRead] of REPLICA_READ_MODES.entries()) {
    await fixture.put("k", `${index}`);
    assert.equal(await fixture.get("k", { replicaRead }), `${index}`, replicaRead);
  }
});

test('[TXN-150] [TXN-152] [REG-042] [REG-076] "closest" sends every read to the replica with matching labels', async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  await fixture.put("k", "v");
  await fixture.cluster.transferLeader("k", 1n);
  await fixture.get("k", {});
  fixture.takeCounts();
  for (let i = 0; i < 5; i++) assert.equal(await fixture.get("k", { replicaRead: "closest" }), "v");
  assert.deepEqual(fixture.takeCounts(), [0, 0, 5]);
  const otherZoneOptions = { replicaRead: "closest", matchLabels: { zone: "b" } } as const;
  assert.equal(await fixture.get("k", otherZoneOptions), "v");
  assert.deepEqual(fixture.takeCounts(), [0, 1, 0]);
});

test("[TXN-150] batch gets, scans and reads in a transaction also use replicas", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { client, clock, cluster } = fixture;
  await fixture.put("a", "1");
  await fixture.put("b", "2");
  await cluster.transferLeader("a", 1n);
  await clock.run(client.warmUp());
  cluster.calls.clear();
  const closestSnapshot = await clock.run(client.snapshot({ replicaRead: "closest" }));
  assert.equal((await clock.run(closestSnapshot.batchGet(["a", "b"]))).size, 2);
  assert.equal((await clock.run(closestSnapshot.scan({}).toArray())).length, 2);
  await clock.run(client.transaction(async (txn) => {
    assert.equal(await txn.has("a"), true);
    assert.equal((await txn.scan({}).toArray()).length, 2);
    txn.put("c", "3");
  }, { replicaRead: "closest" }));
  for (const method of ["KvGet", "KvBatchGet", "KvScan"]) {
    assert.equal(cluster.calls.get(method, "store-3"), cluster.calls.get(method), method);
    assert.ok(cluster.calls.get(method) > 0, method);
  }
  assert.equal(await fixture.get("c", {}), "3");
});

test("[TXN-151] [ORA-004] [ORA-005] a stale read is served by an up-to-date replica and needs no TSO request", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { clock, cluster } = fixture;
  await fixture.put("k", "old");
  await fixture.get("k", {});
  await clock.advance(5_000);
  await fixture.put("k", "new");
  await cluster.transferLeader("k", 1n);
  await fixture.get("k", { staleMs: 3_000 });
  cluster.calls.clear();
  for (let i = 0; i < 5; i++) assert.equal(await fixture.get("k", { staleMs: 3_000 }), "old");
  assert.equal(cluster.calls.get("Tso"), 0);
  await clock.advance(2);
  assert.equal(await fixture.get("k", { staleMs: 1 }), "new");
  assert.deepEqual(fixture.takeCounts(), [0, 0, 6]);
});

test("[TXN-151] a stale read falls back to the leader if the replica lags", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { clock, cluster } = fixture;
  await fixture.put("k", "old");
  await cluster.transferLeader("k", 1n);
  await clock.advance(1);
  cluster.lagStore(3n, Infinity);
  await clock.advance(5_000);
  await fixture.put("k", "new");
  await clock.advance(5_000);
  fixture.takeCounts();
  assert.equal(await fixture.get("k", { staleMs: 1_000 }), "new");
  assert.deepEqual(fixture.takeCounts(), [1, 0, 1]);
  // `maxStaleMs` picks the safe timestamp of the local zone's store, which predates the write.
  const closestSnapshot = await clock.run(fixture.client.snapshot({ maxStaleMs: 60_000 }));
  assert.equal(await fixture.read(closestSnapshot, "k"), "old");
  assert.deepEqual(fixture.takeCounts(), [0, 0, 1]);
});

test("[TXN-011] [TXN-151] [KV-007] maxStaleMs reads at the safe timestamp of the closest replicas, but no further back than the limit", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "v");
  cluster.lagStore(3n, 2_000);
  await clock.advance(60_000);
  const ageOf = async (snapshotOptions: SnapshotOptions): Promise<number> => {
    const { ts } = await clock.run(client.snapshot(snapshotOptions));
    return physicalMsOf(await clock.run(client.pd.timestamp())) - physicalMsOf(ts);
  };
  assert.equal(await ageOf({ maxStaleMs: 10_000 }), 2_000);
  assert.equal(await ageOf({ maxStaleMs: 1_000 }), 1_000);
  assert.ok(await ageOf({ maxStaleMs: 10_000, matchLabels: { zone: "b" } }) < 100);
});

test("[REG-060] [REG-041] [TXN-154] [OBS-034] [OBS-035] ReadDetails counts leader and follower reads, and stale read hits and misses", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "v");
  await cluster.transferLeader("k", 1n);
  await clock.advance(1_000);
  await fixture.get("k", {});
  const details = new ReadDetails();
  const other = new ReadDetails();
  await fixture.get("k", { replicaRead: "closest", details });
  await fixture.get("k", { staleMs: 500, details });
  assert.deepEqual(details.replicas, { leaders: 0, followers: 2, staleHits: 1, staleMisses: 0 });
  cluster.lagStore(3n, Infinity);
  await clock.advance(1_000);
  const snapshot = await clock.run(client.snapshot({ staleMs: 500, details }));
  assert.equal((await clock.run(snapshot.batchGet(["k"]))).size, 1);
  assert.equal((await clock.run(snapshot.scanKeys({}).toArray())).length, 1);
  assert.deepEqual(details.replicas, { leaders: 2, followers: 2, staleHits: 1, staleMisses: 2 });
  // Plain leader reads are not counted.
  await fixture.get("k", { details: other });
  assert.deepEqual(other.replicas, { leaders: 0, followers: 0, staleHits: 0, staleMisses: 0 });
  other.merge(details);
  assert.deepEqual(other.replicas, details.replicas);
});

test("[TXN-151] a stale read that hits a lock resolves it and retries on the leader", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "c" } });
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "old");
  await cluster.transferLeader("k", 1n);
  await fixture.get("k", {});
  // The Commit is lost, which leaves the lock.
  using _dropRule = cluster.faults.add({ method: "KvCommit" }, fault.dropRequest());
  const commitPromise = clock.run(
    client.with({ timeoutMs: 500 }).transaction((txn) => txn.put("k", "new"), { commit: "2pc" }),
  );
  await assert.rejects(commitPromise);
  // Prevents the writer's background cleanup from removing the lock.
  const outage = cluster.faults.add({ method: "KvCheckTxnStatus" }, fault.dropRequest());
  await clock.advance(30_000);
  outage.remove();
  fixture.takeCounts();
  assert.equal(await fixture.get("k", { staleMs: 29_000 }), "old");
  assert.deepEqual(fixture.takeCounts(), [2, 0, 1]);
});

test("[TXN-151] a stale read on the leader is sent as a normal read, so later commits get a larger commitTs", async () => {
  await using fixture = await Fixture.start({ labels: { zone: "a" } });
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "old");
  await cluster.transferLeader("k", 1n);
  await fixture.get("k", {});
  const txn = await clock.run(client.begin({ commit: "1pc", causalConsistency: true }));
  txn.put("k", "new");
  await clock.advance(100);
  const staleSnapshot = await clock.run(client.snapshot({ staleMs: 1, cacheBytes: 0 }));
  assert.ok(staleSnapshot.ts > txn.startTs);
  fixture.takeCounts();
  assert.equal(await fixture.read(staleSnapshot, "k"), "old");
  assert.deepEqual(fixture.takeCounts(), [1, 0, 0]);
  const { commitTs = 0n } = await clock.run(txn.commit());
  assert.ok(commitTs > staleSnapshot.ts);
  assert.equal(await fixture.read(staleSnapshot, "k"), "old");
});

test("[TXN-152] [REG-039] a busy leader redirects reads to an idle replica, and reads succeed if all are busy", async () => {
  await using fixture = await Fixture.start();
  const { cluster } = fixture;
  await fixture.put("k", "v");
  await cluster.transferLeader("k", 1n);
  await fixture.get("k", {});
  cluster.setBusy(1n, 500);
  fixture.takeCounts();
  assert.equal(await fixture.get("k", { busyThresholdMs: 100 }), "v");
  const [first, second = 0, third = 0] = fixture.takeCounts();
  assert.deepEqual([first, second + third], [1, 1]);
  cluster.setBusy(2n, 500);
  cluster.setBusy(3n, 500);
  assert.equal(await fixture.get("k", { busyThresholdMs: 100 }), "v");
  assert.equal(await fixture.get("k", { busyThresholdMs: 100, replicaRead: "follower" }), "v");
});

test("[TXN-150] [REG-038] [REG-037] [RPC-023] prefer-leader avoids a leader with a high slow score until it recovers", async () => {
  await using fixture = await Fixture.start();
  const { cluster, clock } = fixture;
  await fixture.put("k", "v");
  await cluster.transferLeader("k", 1n);
  const snapshotOptions = { replicaRead: "prefer-leader" } as const;
  await fixture.get("k", snapshotOptions);
  fixture.takeCounts();
  cluster.setSlowScore(1n, 100);
  await clock.advance(1_000);
  await fixture.get("k", {});
  fixture.takeCounts();
  await fixture.get("k", snapshotOptions);
  assert.equal(fixture.takeCounts()[0], 0);
  // The client refreshes the slow score periodically.
  cluster.setSlowScore(1n, 1);
  await clock.advance(15_000);
  await fixture.get("k", snapshotOptions);
  await clock.advance(10);
  fixture.takeCounts();
  await fixture.get("k", snapshotOptions);
  assert.deepEqual(fixture.takeCounts(), [1, 0, 0]);
});

test("[TXN-150] [TXN-151] replicas serve stale reads while the leader is down", async () => {
  await using fixture = await Fixture.start({ storeLivenessTimeoutMs: 100 });
  const { cluster, clock } = fixture;
  await fixture.put("k", "v");
  await cluster.transferLeader("k", 1n);
  await clock.advance(10);
  const staleSnapshot = await clock.run(fixture.client.snapshot({ staleMs: 1, cacheBytes: 0 }));
  await clock.run(staleSnapshot.get("k"));
  await cluster.stopStore(1n, { electsLeaders: false });
  for (let i = 0; i < 5; i++) assert.notEqual(await clock.run(staleSnapshot.get("k")), undefined);
});

test("[TXN-150] [TXN-151] replica and leader reads return the same data at the same timestamp under random cluster changes", async () => {
  for (const seed of [1, 2, 3, 4, 5]) {
    await using fixture = await Fixture.start({ labels: { zone: "b" } });
    const { cluster, clock, client } = fixture;
    const random = new SeededRandom(seed);
    const pick = <T>(list: readonly T[]): T => list[Math.floor(random.next() * list.length)] as T;
    const keys = ["a", "f", "m", "t"];
    const change: readonly (() => Promise<void> | void)[] = [
      () => cluster.transferLeader(pick(keys), pick([1n, 2n, 3n])),
      () => cluster.split(pick(["d", "h", "p", "w"])),
      () => cluster.lagStore(pick([1n, 2n, 3n]), pick([0, 0, 100, 3_000])),
      () => cluster.setBusy(pick([1n, 2n, 3n]), pick([0, 200])),
      () => clock.advance(pick([1, 50, 700])),
    ];
    const readAllAt = async (
      ts: Timestamp,
      { staleMs, maxStaleMs, ...otherOptions }: SnapshotOptions,
    ): Promise<string> => {
      const isStale = staleMs !== undefined || maxStaleMs !== undefined;
      const readSnapshot = await clock.run(
        client.snapshot({ ...otherOptions, ts, ...(isStale ? { staleRead: true } : {}) }),
      );
      const values = await clock.run(readSnapshot.batchGet(keys));
      return keys.map((key) => utf8Decode(values.get(key) ?? new Uint8Array())).join();
    };
    for (let round = 0; round < 60; round++) {
      await pick(change)();
      if (random.next() < 0.5) {
        await clock.run(client.transaction((txn) => {
          for (const key of keys) txn.put(key, `${round}`);
        }, { commit: pick(["auto", "2pc", "async"]), causalConsistency: random.next() < 0.5 }));
      }
      const snapshotOptions: SnapshotOptions = {
        replicaRead: pick(REPLICA_READ_MODES),
        ...pick([{}, { staleMs: 1 }, { staleMs: 500 }, { maxStaleMs: 2_000 }, { busyThresholdMs: 100 }]),
      };
      const snapshot = await clock.run(client.snapshot(snapshotOptions));
      const replicaValues = await readAllAt(snapshot.ts, snapshotOptions);
      // Reads again from the leader after another change.
      await pick(change)();
      assert.equal(
        await readAllAt(snapshot.ts, {}),
        replicaValues,
        `seed ${seed}, round ${round}, ${JSON.stringify(snapshotOptions)}`,
      );
      assert.ok(
        new Set(replicaValues.split(",")).size === 1,
        `all of a transaction or nothing: ${replicaValues}`,
      );
    }
  }
});
