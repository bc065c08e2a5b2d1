// SPDX-License-Identifier: Apache-2.0
// count() matches a key scan and is pushed down to the stores.

import assert from "node:assert/strict";
import {
  type Client,
  codec,
  type RangeInput,
  type Reader,
  type Transaction,
  UnfinishedFlashbackError,
} from "../../mod.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { defineExpiring } from "../../src/expiry/mod.ts";
import { physicalMsOf } from "../../src/types.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { recordingClient } from "./txn_fixture.ts";

const LETTERS = [..."abcdefgh"];
const RANGES: readonly RangeInput[] = [
  { start: "c" },
  { end: "d" },
  { start: "b", end: "g" },
  { start: "d", end: "d" },
  { prefix: "e" },
  { prefix: "nothing" },
];

/** Asserts the count of the whole view, and that every range agrees with a scan. */
async function assertCounts(view: Pick<Reader, "count" | "scanKeys">, expectedCount: number): Promise<void> {
  assert.equal(await view.count({}), expectedCount);
  for (const range of RANGES) {
    assert.equal(
      await view.count(range),
      (await view.scanKeys(range).toArray()).length,
      JSON.stringify(range),
    );
  }
}

/** Returns two clients that have cached only the left of two regions that have since merged. */
async function clientsBeforeMerge(
  { connect, control, prefix }: Fixture,
  read: (client: Client, key: string) => Promise<unknown>,
): Promise<[Client, Client]> {
  const clients = await Promise.all([connect(), connect()]);
  for (const key of ["", "e", "z"]) await control.split(`${prefix}${key}`);
  for (const client of clients) await read(client, `${prefix}a`);
  await control.merge(`${prefix}e`);
  return clients;
}

export function rawCountSuite(backend: Backend): void {
  contract(
    backend,
    "raw count() sums the counts of all regions",
    { needs: ["checksum", "split"] },
    async (fixture) => {
      const { client, methods } = await recordingClient(fixture);
      const raw = client.raw.sub(fixture.prefix);
      await raw.batchPut(LETTERS.map((key) => [key, "old"]));
      await raw.put("a", "");
      await raw.delete("b");
      // Split after the client has cached the region.
      await fixture.control.split(`${fixture.prefix}d`);
      methods.length = 0;
      assert.equal(await raw.count({}), 7);
      assert.deepEqual(new Set(methods), new Set(["RawChecksum"]));
      await assertCounts(raw, 7);
      // On a shared cluster, keys of other tests may follow the prefix, so assert only a lower bound.
      assert.ok(await client.raw.count({ start: fixture.prefix }) >= 7);
      const numbers = raw.sub("n/", { key: codec.uint64 }).atomic();
      await numbers.batchPut([[1n, "x"], [255n, "x"], [256n, "x"]]);
      assert.equal(await numbers.count({ start: 2n }), 2);
    },
  );

  contract(
    backend,
    "count() and checksum() cover each raw key once after a merge",
    { needs: ["checksum", "split", "merge"] },
    async (fixture) => {
      const { prefix } = fixture;
      await fixture.client.raw.sub(prefix).batchPut(LETTERS.map((key) => [key, "1"]));
      const expected = await fixture.client.raw.checksum({ prefix });
      const [counter, checksummer] = await clientsBeforeMerge(fixture, (client, key) => client.raw.get(key));
      assert.equal(await counter.raw.count({ prefix }), 8);
      assert.deepEqual({ ...await checksummer.raw.checksum({ prefix }) }, { ...expected });
    },
  );

  contract(
    backend,
    "count() omits expired raw keys",
    { needs: ["checksum", "ttl"] },
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      await raw.batchPut(LETTERS.map((key) => [key, "1"]));
      await raw.put("b", "1", { ttlSeconds: 3_600 });
      // In API V2, the older version without a TTL is still stored.
      await raw.put("c", "1", { ttlSeconds: 1 });
      await until(async () => !await raw.has("c"), "the key has expired");
      await assertCounts(raw, 7);
    },
  );

  contract(backend, "count() reads the view's column family", {
    needs: ["checksum", "column-families"],
  }, async ({ client, prefix }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("a", "1");
    await raw.columnFamily("lock").batchPut(LETTERS.map((key) => [key, "1"]));
    await assertCounts(raw.columnFamily("lock"), 8);
    await assertCounts(raw.columnFamily("default"), 1);
    await raw.columnFamily("lock").deleteRange({});
  });
}

export function txnCountSuite(backend: Backend): void {
  const write = ({ client, prefix }: Fixture, body: (txn: Transaction) => unknown): Promise<unknown> =>
    client.transaction((txn) => body(txn.sub(prefix)));
  const fill = (fixture: Fixture): Promise<unknown> =>
    write(fixture, (txn) => LETTERS.forEach((key) => txn.put(key, "1")));

  contract(backend, "count() of a snapshot is exact at its timestamp", {
    needs: ["split"],
  }, async (fixture) => {
    const { client, methods } = await recordingClient(fixture);
    await fill(fixture);
    const before = (await client.snapshot()).sub(fixture.prefix);
    await assertCounts(before, 8);
    await fixture.control.split(`${fixture.prefix}d`);
    await write(fixture, (txn) => ["a", "e"].forEach((key) => txn.delete(key)));
    await write(fixture, (txn) => txn.put("z", "long".repeat(100)));
    methods.length = 0;
    assert.equal(await before.count({}), 8);
    assert.ok(methods.includes("Coprocessor") && !methods.includes("KvScan"), methods.join());
    const { ts } = await client.snapshot();
    for (
      const options of [{}, { staleRead: true }, { replicaRead: "mixed" }, {
        isolation: "read-committed",
      }] as const
    ) {
      await assertCounts((await client.snapshot({ ts, ...options })).sub(fixture.prefix), 7);
    }
    const root = await client.snapshot();
    assert.equal(
      await root.count({ start: fixture.prefix }),
      (await root.scanKeys({ start: fixture.prefix }).toArray()).length,
    );
    const checkTsSnapshot = await client.snapshot({ ts: before.ts, isolation: "read-committed-check-ts" });
    assert.equal(await checkTsSnapshot.sub(fixture.prefix).count({ start: "f", end: "z" }), 3);
    await assert.rejects(checkTsSnapshot.sub(fixture.prefix).count({}), { kind: "write-conflict" });
    await assert.rejects((await client.snapshot({ ts: "latest" })).count({}), { kind: "misuse" });
  });

  contract(backend, "count() and ranges.checksum() cover each key once after a merge", {
    needs: ["split", "merge"],
  }, async (fixture) => {
    const { prefix } = fixture;
    await fill(fixture);
    const read = async (client: Client, key: string) => (await client.snapshot()).get(key);
    const [counter, checksummer] = await clientsBeforeMerge(fixture, read);
    assert.equal(await (await counter.snapshot()).count({ prefix }), 8);
    assert.equal((await checksummer.ranges.checksum({ prefix })).keys, 8);
  });

  contract(backend, "count() and ranges.checksum() fail during a flashback, as a scan does", {
    needs: ["split", "change-feed"],
  }, async (fixture) => {
    const { client, prefix } = fixture;
    await fixture.control.split(`${prefix}e`);
    await fill(fixture);
    const { ts: to } = await client.snapshot();
    await write(fixture, (txn) => LETTERS.forEach((key) => txn.put(`${key}2`, "1")));
    const { ts: before } = await client.snapshot();
    const flashbackError = await client.ranges.flashback({ prefix }, {
      to,
      concurrency: 1,
      onProgress: ({ step, regions }) => assert.ok(step === "close" || regions === 0),
    }).catch((error) => error);
    assert.ok(flashbackError instanceof UnfinishedFlashbackError, String(flashbackError));
    const flashbackSnapshot = await client.snapshot();
    try {
      const flashbackRejection = { kind: "region-unavailable", message: /flashbackInProgress/ };
      await assert.rejects(flashbackSnapshot.scanKeys({ prefix }).toArray(), flashbackRejection);
      await assert.rejects(flashbackSnapshot.count({ prefix }), flashbackRejection);
      for (
        const options of [{ ts: flashbackSnapshot.ts, staleRead: true }, { replicaRead: "follower" }] as const
      ) {
        await assert.rejects((await client.snapshot(options)).count({ prefix }), flashbackRejection);
      }
      // This subrange of the region in flashback does not contain the flashback's lock.
      await assert.rejects(flashbackSnapshot.sub(prefix).count({ start: "g" }), flashbackRejection);
      await assert.rejects(client.transaction((txn) => txn.count({ prefix })), flashbackRejection);
      await assert.rejects(client.ranges.checksum({ prefix }), flashbackRejection);
      assert.equal(await flashbackSnapshot.sub(prefix).count({ end: "e" }), 4);
      assert.equal(await (await client.snapshot({ ts: before })).count({ prefix }), 16);
    } finally {
      await client.ranges.flashback({ prefix }, { to, cursor: flashbackError.cursor });
    }
    assert.equal(await flashbackSnapshot.count({ prefix }), 8);
  });

  contract(backend, "count() of a transaction includes its writes", {}, async (fixture) => {
    await fill(fixture);
    await using root = await fixture.client.begin();
    const txn = root.sub(fixture.prefix);
    await write(fixture, (other) => other.put("later", "1"));
    txn.put("a", "overwritten");
    txn.put("ee", "new");
    txn.delete("b");
    txn.delete("c");
    txn.delete("missing");
    await txn.lock(["d", "unwritten"]);
    root.put(`${fixture.prefix.slice(0, -1)}0`, "outside");
    await assertCounts(txn, 7);
    const savepoint = txn.savepoint();
    const countPromise = txn.count({});
    for (let n = 0; n < 1_100; n++) txn.put(`n${n}`, "1");
    assert.equal(await countPromise, 7);
    assert.equal(await txn.count({}), 1_107);
    txn.rollbackTo(savepoint);
    await txn.statement(async (before) => {
      txn.delete("a");
      await assertCounts(before, 7);
      await assertCounts(txn, 6);
    });
    await txn.rollback();
    await assert.rejects(txn.count({}), { kind: "misuse" });
  });

  contract(
    backend,
    "count() matches a scan after pessimistic locks and in a current-read statement",
    {},
    async (fixture) => {
      await fill(fixture);
      await using root = await fixture.client.begin({ mode: "pessimistic" });
      const txn = root.sub(fixture.prefix);
      await write(fixture, (other) => {
        other.delete("a");
        for (const key of ["w", "x", "y", "z"]) other.put(key, "1");
      });
      await txn.lock(["a", "b", "w", "x"]);
      await assertCounts(txn, 9);
      await txn.statement(() => assertCounts(txn, 11), { current: true });
    },
  );

  contract(
    backend,
    "count() includes flushed writes only in the transaction that flushed them",
    {},
    async (fixture) => {
      await fill(fixture);
      await using root = await fixture.client.begin({ pipelined: { flushBytes: 1 } });
      const txn = root.sub(fixture.prefix);
      await assertCounts(txn, 8);
      for (const key of ["w", "x", "y", "z"]) txn.put(key, "1");
      txn.delete("a");
      await txn.ready();
      await until(
        async () => (await Array.fromAsync(fixture.client.locks.scan({ prefix: fixture.prefix }))).length > 0,
        "a flush",
      );
      await assertCounts(txn, 11);
      // This read encounters the locks of a live transaction.
      assert.equal(await (await fixture.client.snapshot()).count({ prefix: fixture.prefix }), 8);
      await txn.commit();
      assert.equal(await (await fixture.client.snapshot()).count({ prefix: fixture.prefix }), 11);
    },
  );

  contract(
    backend,
    "a phantom in a counted range causes a conflict in a serializable transaction",
    {},
    async (fixture) => {
      await fill(fixture);
      const countThenWrite = async (
        change: (other: Transaction) => void,
        skipsReadValidation = false,
      ): Promise<void> => {
        await using root = await fixture.client.begin({ isolation: "serializable" });
        const txn = root.sub(fixture.prefix);
        txn.put("total", String(await (skipsReadValidation ? txn.unvalidated() : txn).count({ end: "i" })));
        await write(fixture, change);
        await txn.commit();
      };
      const conflict = { kind: "write-conflict", reason: "read-validation" };
      await assert.rejects(countThenWrite((other) => other.put("bb", "1")), conflict);
      await assert.rejects(countThenWrite((other) => other.delete("a")), conflict);
      await countThenWrite((other) => other.put("b", "another value"));
      await countThenWrite((other) => other.put("outside", "1"));
      await countThenWrite((other) => other.put("cc", "1"), true);
      assert.deepEqual(
        await (await fixture.client.snapshot()).get(`${fixture.prefix}total`),
        codec.utf8.encode("8"),
      );
    },
  );

  contract(backend, "count() works on a collection and its indexes", {}, async (fixture) => {
    const options = { key: codec.utf8, value: codec.json<{ city: string }>() };
    const users = defineCollection({ ...options, prefix: "user/", indexes: { byCity: ({ city }) => city } });
    const withCountIndex = defineCollection({
      ...options,
      prefix: "named/",
      indexes: { count: ({ city }) => city },
    });
    await write(fixture, async (txn) => {
      for (const key of LETTERS) await users.in(txn).put(key, { city: key < "d" ? "Oslo" : "Osloer" });
      await withCountIndex.in(txn).put("a", { city: "Rome" });
    });
    const snapshot = (await fixture.client.snapshot()).sub(fixture.prefix);
    assert.equal(await users.in(snapshot).count({}), 8);
    assert.equal(await users.in(snapshot).byCity.count({ prefix: ["Oslo"] }), 3);
    assert.deepEqual(await withCountIndex.in(snapshot).count.scanKeys({}).toArray(), ["a"]);
    await write(fixture, async (txn) => {
      await users.in(txn).put("h", { city: "Oslo" });
      await users.in(txn).delete("g");
      assert.equal(await users.in(txn).count({ start: "b" }), 6);
      assert.equal(await users.in(txn).byCity.count({ prefix: ["Oslo"] }), 4);
    });
  });

  contract(
    backend,
    "count() omits expired entries that have not been swept yet",
    {},
    async (fixture) => {
      const expiringCodes = defineExpiring({ prefix: "code/", key: codec.uint64, value: codec.utf8 });
      await write(fixture, (txn) => {
        // Of 400 entries, 100 never expire and 100 expire later. The others expired long ago, or just now.
        const times = [Infinity, physicalMsOf(txn.readTs) + 3_600_000, 1, physicalMsOf(txn.readTs)];
        for (let n = 0; n < 400; n++) expiringCodes.in(txn).put(BigInt(n), "", { expiresAtMs: times[n % 4] });
      });
      // These writes leave three stale expiry index keys: one for a live entry, one for a deleted entry, and a
      // duplicate for an expired entry.
      await write(fixture, (txn) => {
        expiringCodes.in(txn).put(2n, "revived");
        expiringCodes.in(txn).delete(6n);
        expiringCodes.in(txn).put(10n, "", { expiresAtMs: 60_000 });
      });
      const { client, methods } = await recordingClient(fixture);
      const view = expiringCodes.in((await client.snapshot()).sub(fixture.prefix));
      assert.equal(await view.count({}), 201);
      assert.ok(methods.includes("Coprocessor"));
      assert.equal(await view.count({ start: 100n }), 150);
      assert.equal(await view.count({ end: 12n }), 7);
      assert.equal(await view.count({ start: 400n }), 0);
      await write(fixture, async (txn) => {
        expiringCodes.in(txn).put(0n, "", { ttlMs: 0 });
        expiringCodes.in(txn).put(3n, "");
        expiringCodes.in(txn).put(400n, "");
        assert.equal(await expiringCodes.in(txn).count({}), 202);
      });
    },
  );
}
