// SPDX-License-Identifier: Apache-2.0
// Replica reads and stale reads.

import assert from "node:assert/strict";
import {
  type Client,
  type ConnectOptions,
  physicalMsOf,
  type ReplicaRead,
  type SnapshotOptions,
  type Timestamp,
} from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { crash, entriesOf, resolveAllLocks, splitAt, text, write } from "./txn_fixture.ts";

const READS: ReadonlySet<string> = new Set(["KvGet", "KvBatchGet", "KvScan"]);
const REPLICA_READS: readonly ReplicaRead[] = [
  "leader",
  "follower",
  "mixed",
  "learner",
  "prefer-leader",
  "closest",
];

/** Connects a client that records the target store of each read. */
async function recordingClient(fixture: Fixture, options: ConnectOptions = {}): Promise<{
  readonly client: Client;
  /** Returns the store IDs recorded since the last call. */
  readonly takeStores: () => (bigint | undefined)[];
}> {
  const storeIds: (bigint | undefined)[] = [];
  const client = await fixture.connect({
    ...options,
    interceptors: [(call, next) => {
      if (READS.has(call.method)) storeIds.push(call.store?.id);
      return next(call);
    }],
  });
  return { client, takeStores: () => storeIds.splice(0) };
}

/** Reads the test's keys by get, batchGet and scan, and asserts that they agree. */
async function readAll(
  client: Client,
  prefix: string,
  options: SnapshotOptions,
): Promise<{ readonly entries: Record<string, string>; readonly ts: Timestamp }> {
  const snapshot = await client.snapshot({ cacheBytes: 0, ...options });
  const view = snapshot.sub(prefix);
  const entries = entriesOf(await view.scan({}).toArray());
  const keys = Object.keys(entries);
  assert.deepEqual(entriesOf(await view.batchGet(keys)), entries);
  for (const key of keys) assert.equal(text(await view.get(key)), entries[key]);
  return { entries, ts: snapshot.ts };
}

async function leaderOf({ client, prefix }: Pick<Fixture, "client" | "prefix">): Promise<bigint | undefined> {
  for await (const region of client.pd.regions({ prefix })) return region.leader?.storeId;
  return undefined;
}

/** Waits until PD's time is more than `ms` past `ts`. */
async function untilPast(client: Client, ts: Timestamp, ms: number): Promise<void> {
  await until(
    async () => physicalMsOf(await client.pd.timestamp()) - physicalMsOf(ts) > ms,
    "PD's time has advanced",
  );
}

export function txnReplicasSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-150] [REG-071] [REG-077] every replicaRead mode sees committed writes in all regions",
    { needs: ["split"], client: { labels: { zone: "elsewhere" } } },
    async (fixture) => {
      await write(fixture, { a: "0", m: "0", z: "0" });
      await splitAt(fixture, "g", "p");
      for (const [index, replicaRead] of REPLICA_READS.entries()) {
        const entries = { a: `${index}`, m: `${index}`, z: `${index}` };
        await write(fixture, entries);
        const result = await readAll(fixture.client, fixture.prefix, { replicaRead });
        assert.deepEqual(result.entries, entries, replicaRead);
      }
    },
  );

  contract(
    backend,
    "[TXN-150] [TXN-152] reads go to a follower, or to a store in matchStores",
    { needs: ["followers"] },
    async (fixture) => {
      await write(fixture, { a: "1" });
      const { client, takeStores } = await recordingClient(fixture);
      await readAll(client, fixture.prefix, {});
      const leader = await leaderOf({ client, prefix: fixture.prefix });
      takeStores();
      await readAll(client, fixture.prefix, { replicaRead: "follower" });
      const followers = takeStores();
      assert.ok(
        followers.length > 0 && followers.every((id) => id !== leader),
        `${followers}, not ${leader}`,
      );
      const [follower] = followers;
      assert.ok(follower !== undefined);
      for (const id of [leader, follower]) {
        if (id === undefined) continue;
        await readAll(client, fixture.prefix, { replicaRead: "mixed", matchStores: [id] });
        assert.deepEqual(new Set(takeStores()), new Set([id]));
      }
    },
  );

  contract(
    backend,
    "[TXN-150] a transaction with follower reads sees its own writes and commits",
    { needs: ["followers"] },
    async (fixture) => {
      await write(fixture, { a: "1", b: "1" });
      for (const mode of ["optimistic", "pessimistic"] as const) {
        await fixture.client.transaction(async (txn) => {
          const view = txn.sub(fixture.prefix);
          assert.equal(text(await view.get("b")), "1");
          view.put("a", mode);
          if (mode === "pessimistic") assert.equal(text(await view.getForUpdate("b")), "1");
          assert.deepEqual(entriesOf(await view.scan({}).toArray()), { a: mode, b: "1" });
        }, { mode, replicaRead: "follower" });
        const { entries } = await readAll(fixture.client, fixture.prefix, { replicaRead: "follower" });
        assert.deepEqual(entries, { a: mode, b: "1" });
      }
    },
  );

  contract(
    backend,
    "[TXN-149] [TXN-150] a follower read retries after resolving a lock",
    { needs: ["followers"] },
    async (fixture) => {
      await write(fixture, { a: "1", b: "1" });
      await crash(fixture, { before: { KvCommit: 0 } }, async (client) => {
        await client.transaction((txn) => {
          const view = txn.sub(fixture.prefix);
          view.put("a", "2");
          view.put("b", "2");
        }, { commit: "2pc" });
      });
      const { entries } = await readAll(fixture.client, fixture.prefix, { replicaRead: "follower" });
      assert.deepEqual(entries, { a: "1", b: "1" });
      await resolveAllLocks(fixture);
    },
  );

  contract(
    backend,
    "[TXN-151] a stale read returns the data at its timestamp from any replica",
    {},
    async (fixture) => {
      await write(fixture, { a: "old", b: "old" });
      const staleTs = await fixture.client.pd.timestamp();
      await write(fixture, { a: "new", c: "new" });
      await untilPast(fixture.client, staleTs, 50);
      for (const replicaRead of REPLICA_READS) {
        if (replicaRead === "closest") continue;
        const { entries } = await readAll(fixture.client, fixture.prefix, {
          ts: staleTs,
          staleRead: true,
          replicaRead,
        });
        assert.deepEqual(entries, { a: "old", b: "old" }, replicaRead);
      }
    },
  );

  contract(
    backend,
    "[TXN-151] [TXN-009] [ORA-007] staleMs picks a past timestamp whose reads are repeatable",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const before = await fixture.client.pd.timestamp();
      await untilPast(fixture.client, before, 300);
      const staleResult = await readAll(fixture.client, fixture.prefix, { staleMs: 200 });
      const after = await fixture.client.pd.timestamp();
      // PD advances its physical time in steps of 50 ms.
      assert.ok(physicalMsOf(after) - physicalMsOf(staleResult.ts) >= 100);
      await write(fixture, { a: "2" });
      const repeatedResult = await readAll(fixture.client, fixture.prefix, { ts: staleResult.ts });
      assert.deepEqual(repeatedResult.entries, staleResult.entries);
      assert.deepEqual(staleResult.entries, staleResult.ts > before ? { a: "1" } : repeatedResult.entries);
    },
  );

  contract(
    backend,
    "[TXN-011] [TXN-151] maxStaleMs picks a timestamp within the bound and never in the future",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      for (const maxStaleMs of [60_000, 100]) {
        const first = await fixture.client.pd.timestamp();
        const staleResult = await readAll(fixture.client, fixture.prefix, { maxStaleMs });
        const last = await fixture.client.pd.timestamp();
        // The lower bound comes from the client's clock, which may be read slightly later than PD's.
        assert.ok(
          physicalMsOf(staleResult.ts) >= physicalMsOf(first) - maxStaleMs - 1_000,
          `${staleResult.ts}`,
        );
        assert.ok(staleResult.ts <= last);
        const repeatedResult = await readAll(fixture.client, fixture.prefix, { ts: staleResult.ts });
        assert.deepEqual(repeatedResult.entries, staleResult.entries);
      }
    },
  );

  contract(
    backend,
    "[TXN-151] a stale read does not see an abandoned prewrite",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      await crash(fixture, { before: { KvCommit: 0 } }, async (client) => {
        await client.transaction((txn) => txn.sub(fixture.prefix).put("a", "2"), { commit: "2pc" });
      });
      const staleTs = await fixture.client.pd.timestamp();
      await untilPast(fixture.client, staleTs, 50);
      const { entries } = await readAll(fixture.client, fixture.prefix, { ts: staleTs, staleRead: true });
      assert.deepEqual(entries, { a: "1" });
    },
  );

  contract(
    backend,
    "[TXN-150] [TXN-151] replica reads survive leader transfers and splits",
    { needs: ["followers", "split", "leaders"] },
    async (fixture) => {
      await write(fixture, { a: "1", z: "1" });
      const staleTs = await fixture.client.pd.timestamp();
      await untilPast(fixture.client, staleTs, 50);
      for (const key of ["g", "m"]) {
        await splitAt(fixture, key);
        await fixture.control.transferLeader(`${fixture.prefix}a`);
        for (const options of [{ replicaRead: "follower" }, { ts: staleTs, staleRead: true }] as const) {
          const { entries } = await readAll(fixture.client, fixture.prefix, options);
          assert.deepEqual(entries, { a: "1", z: "1" });
        }
      }
    },
  );
}
