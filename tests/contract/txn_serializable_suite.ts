// SPDX-License-Identifier: Apache-2.0
// Read validation of serializable transactions, and their commits under contention.

import assert from "node:assert/strict";
import { codec, KeyExistsError, type Transaction, WriteConflictError } from "../../mod.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { defineExpiring } from "../../src/expiry/mod.ts";
import { type Backend, type Capability, contract, type Fixture } from "./backend.ts";
import { namesOf, resolveAllLocks, scanAll, splitAt, text, write } from "./txn_fixture.ts";

const SERIALIZABLE = { isolation: "serializable" } as const;
const MODES = ["optimistic", "pessimistic"] as const;
const ROWS = { b: "1", d: "1", f: "1" };
const RANGE = { start: "a", end: "h" };

/**
 * A read of `ROWS`, and the concurrent changes that do or do not conflict with it. "+k" writes a new value to
 * key k, and "-k" deletes it.
 */
interface Dependency {
  readonly read: (txn: Transaction) => Promise<unknown>;
  readonly conflicts: readonly string[];
  readonly nonConflicts: readonly string[];
  readonly needs?: readonly Capability[];
}

const DEPENDENCIES: Readonly<Record<string, Dependency>> = {
  "get()": { read: (txn) => txn.get("b"), conflicts: ["+b", "-b"], nonConflicts: ["+c"] },
  "get() of an absent key": {
    read: (txn) => txn.get("c"),
    conflicts: ["+c"],
    nonConflicts: ["-c"],
  },
  "has()": { read: (txn) => txn.has("b"), conflicts: ["-b"], nonConflicts: ["+b"] },
  "batchGet()": { read: (txn) => txn.batchGet(["b", "e"]), conflicts: ["+b", "+e"], nonConflicts: ["+d"] },
  "a scan": {
    read: (txn) => txn.scan(RANGE, { batchSize: 2 }).toArray(),
    conflicts: ["+a", "+d", "-f", "+g"],
    nonConflicts: ["+h"],
  },
  "an empty scan": {
    read: (txn) => txn.scan({ start: "bb", end: "d" }).toArray(),
    conflicts: ["+c"],
    nonConflicts: ["+d"],
  },
  "a limited scan": {
    read: (txn) => txn.scan(RANGE, { limit: 2 }).toArray(),
    conflicts: ["+c", "+d"],
    nonConflicts: ["+e"],
  },
  "a reverse scan": {
    read: (txn) => txn.scan(RANGE, { limit: 2, reverse: true }).toArray(),
    conflicts: ["+g", "-d"],
    nonConflicts: ["+c"],
  },
  "a key-only scan": {
    read: (txn) => txn.scanKeys(RANGE).toArray(),
    conflicts: ["+c", "-b"],
    nonConflicts: ["+b"],
  },
  "count() over a buffered write": {
    read: (txn) => {
      txn.put("aa", "1");
      return txn.count(RANGE);
    },
    conflicts: ["+a"],
    nonConflicts: ["+b", "+h"],
  },
  "an abandoned scan": {
    read: async (txn) => {
      for await (const _ of txn.scan(RANGE, { batchSize: 1 })) break;
    },
    conflicts: ["+a", "+b"],
    nonConflicts: ["+c"],
  },
  "a page with a cursor": {
    read: (txn) => txn.scan(RANGE, { limit: 2, after: "b" }).toPage(),
    conflicts: ["+g"],
    nonConflicts: ["+b"],
  },
  "scanForUpdate()": {
    read: (txn) => txn.scanForUpdate(RANGE, { limit: 10 }),
    conflicts: ["+c"],
    nonConflicts: ["+h"],
  },
  "getForUpdate() that leaves an absent key unlocked": {
    read: (txn) => txn.getForUpdate("c", { onlyIfExists: true }),
    conflicts: ["+c"],
    nonConflicts: ["+b"],
  },
  "a read whose write is rolled back": {
    read: async (txn) => {
      const savepoint = txn.savepoint();
      txn.put("b", await txn.get("b") ?? "none");
      txn.rollbackTo(savepoint);
    },
    conflicts: ["+b"],
    nonConflicts: [],
  },
  "a read in a failed statement": {
    read: (txn) =>
      assert.rejects(
        txn.statement(async (before) => {
          throw new RangeError(text(await before.get("b")));
        }, { current: txn.mode === "pessimistic" }),
        RangeError,
      ),
    conflicts: ["+b"],
    nonConflicts: ["+d"],
  },
  "a read whose returned buffers the caller mutates": {
    read: async (txn) => {
      (await txn.get("b"))?.fill(0);
      for await (const { key, value } of txn.scan(RANGE)) for (const bytes of [key, value]) bytes.fill(0);
    },
    conflicts: [],
    nonConflicts: ["+h"],
  },
  "an unvalidated read": {
    read: async (txn) => {
      await txn.unvalidated().get("b");
      await txn.unvalidated().sub("").scan(RANGE).toArray();
      await txn.get("f");
    },
    conflicts: ["+f"],
    nonConflicts: ["+b", "+c"],
  },
};

export function txnSerializableSuite(backend: Backend): void {
  for (const [name, { read, conflicts, nonConflicts, needs = [] }] of Object.entries(DEPENDENCIES)) {
    contract(
      backend,
      `serializable: ${name} conflicts only with changes to its result`,
      { needs },
      async (fixture) => {
        await splitAt(fixture, "d");
        for (const mode of MODES) {
          for (const change of [...conflicts, ...nonConflicts]) {
            await fixture.client.transaction((txn) => {
              const view = txn.sub(fixture.prefix);
              for (const key of [..."acegh", "aa"]) view.delete(key);
              for (const [key, value] of Object.entries(ROWS)) view.put(key, value);
            });
            const txn = (await fixture.client.begin({ ...SERIALIZABLE, mode })).sub(fixture.prefix);
            await read(txn);
            const key = change.slice(1);
            await fixture.client.transaction((other) =>
              change.startsWith("+")
                ? other.put(fixture.prefix + key, "2")
                : other.delete(fixture.prefix + key)
            );
            txn.put("z", "1");
            assert.equal(
              await conflictOf(fixture, txn),
              conflicts.includes(change) ? key : undefined,
              `${mode} ${change}`,
            );
          }
        }
      },
    );
  }

  contract(backend, "serializable: index lookups and expiring entries are validated", {}, async (fixture) => {
    const text = { key: codec.utf8, value: codec.utf8 };
    const rooms = defineCollection({ prefix: "booking/", ...text, indexes: { byRoom: (room) => room } });
    const leases = defineExpiring({ prefix: "lease/", ...text });
    const claims = [
      async (txn: Transaction, name: string) => {
        assert.deepEqual(await rooms.in(txn).byRoom.find("101").toArray(), []);
        await rooms.in(txn).put(name, "101");
      },
      async (txn: Transaction, name: string) => {
        assert.deepEqual(await leases.in(txn).scanKeys({}).toArray(), []);
        leases.in(txn).put(name, "held", { ttlMs: 3_600_000 });
      },
    ];
    const client = await fixture.connect(SERIALIZABLE);
    for (const claim of claims) {
      const [first, second] = [
        (await client.begin()).sub(fixture.prefix),
        (await client.begin()).sub(fixture.prefix),
      ];
      await claim(first, "ada");
      await claim(second, "bob");
      assert.equal(await conflictOf(fixture, first), undefined);
      assert.match(await conflictOf(fixture, second) ?? "", /ada/);
    }
  });

  contract(
    backend,
    "serializable: a caught KeyExistsError adds the key to the read set",
    {},
    async (fixture) => {
      await write(fixture, ROWS);
      const txn = (await fixture.client.begin({ ...SERIALIZABLE, mode: "pessimistic" })).sub(fixture.prefix);
      const savepoint = txn.savepoint();
      txn.insert("b", "2");
      await assert.rejects(txn.lock(["b"]), KeyExistsError);
      txn.rollbackTo(savepoint);
      await fixture.client.transaction((other) => other.delete(fixture.prefix + "b"));
      txn.put("z", "b exists");
      assert.equal(await conflictOf(fixture, txn), "b");
    },
  );

  contract(
    backend,
    "serializable: locking an insert adds the key to the read set, even if the insert is rolled back",
    {},
    async (fixture) => {
      const begin = async (): Promise<Transaction> =>
        (await fixture.client.begin({ ...SERIALIZABLE, mode: "pessimistic" })).sub(fixture.prefix);
      // A failed statement releases its locks, so another transaction can create the key.
      const writer = await begin();
      const dryRun = writer.statement(async () => {
        writer.insert("b", "1");
        await writer.lock(["b"]);
        throw new RangeError("dry run");
      }, { current: true });
      await assert.rejects(dryRun, RangeError);
      await write(fixture, ROWS);
      writer.put("z", "b is absent");
      assert.equal(await conflictOf(fixture, writer), "b");

      // A read-only transaction conflicts too: no snapshot had "b" absent and "d" present.
      const reader = await begin();
      assert.equal(await reader.has("d"), true);
      await fixture.client.transaction((other) =>
        ["b", "d"].forEach((key) => other.delete(fixture.prefix + key))
      );
      const savepoint = reader.savepoint();
      reader.insert("b", "1");
      await reader.lock(["b"]);
      reader.rollbackTo(savepoint);
      assert.equal(await conflictOf(fixture, reader), "d");
    },
  );

  contract(
    backend,
    "serializable: reads at an earlier startTs are validated at the commit",
    {},
    async (fixture) => {
      await write(fixture, ROWS);
      const { ts: startTs } = await fixture.client.snapshot();
      await write(fixture, { b: "2" });
      for (const key of ["b", "d"]) {
        const txn = (await fixture.client.begin({ ...SERIALIZABLE, startTs })).sub(fixture.prefix);
        txn.put(`z${key}`, await txn.get(key) ?? "none");
        assert.equal(await conflictOf(fixture, txn), key === "b" ? "b" : undefined);
      }
    },
  );

  contract(
    backend,
    "serializable: a stale read causes no conflict once a locking read or statement retry replaces it",
    {},
    async (fixture) => {
      await write(fixture, ROWS);
      const txn = (await fixture.client.begin({ ...SERIALIZABLE, mode: "pessimistic" })).sub(fixture.prefix);
      await write(fixture, { b: "2" });
      await txn.update("b", (value) => `${text(value)}+`);
      assert.deepEqual((await txn.scan({ end: "e" }).toArray()).map(({ value }) => text(value)), ["2+", "1"]);
      let runs = 0;
      await txn.statement(async () => {
        const value = text(await txn.get("f"));
        if (++runs === 1) await write(fixture, { f: "2" });
        txn.put("f", `${value}+`);
      }, { current: true });
      assert.equal(await conflictOf(fixture, txn), undefined);
      assert.deepEqual(await scanAll(fixture), { b: "2+", d: "1", f: "2+" });
    },
  );

  for (const [name, { read, conflicts: [change = ""], needs = [] }] of Object.entries(DEPENDENCIES)) {
    // Skip reads whose locks would block the change, and the statement case, because `current` statements do
    // not nest.
    if (change === "" || /ForUpdate|failed statement/.test(name)) continue;
    contract(
      backend,
      `serializable: ${name} in a rerun statement is validated unless the final run repeats it`,
      // After a deletion, the final run reads an absent key.
      { needs },
      async (fixture) => {
        for (const [first, final] of [[1, 0], [2, 1], [1, 1]] as const) {
          await fixture.client.transaction((txn) =>
            [..."aceg"].forEach((key) => txn.delete(fixture.prefix + key))
          );
          await write(fixture, ROWS);
          const txn = (await fixture.client.begin({ ...SERIALIZABLE, mode: "pessimistic" })).sub(
            fixture.prefix,
          );
          let runs = 0;
          await txn.statement(async () => {
            await txn.get("z");
            for (let remainingReads = ++runs === 1 ? first : final; remainingReads > 0; remainingReads--) {
              await read(txn);
            }
            txn.put("z", "1");
            if (runs > 1) return;
            await fixture.client.transaction((other) => {
              other.put(`${fixture.prefix}z`, "2");
              if (change.startsWith("+")) other.put(fixture.prefix + change.slice(1), "2");
              else other.delete(fixture.prefix + change.slice(1));
            });
          }, { current: true });
          const conflict = await conflictOf(fixture, txn);
          assert.deepEqual(
            [runs, conflict !== undefined],
            [2, first > final],
            `${first} reads, then ${final}`,
          );
        }
      },
    );
  }

  contract(
    backend,
    "serializable: a read concurrent with a rerun statement is validated",
    {},
    async (fixture) => {
      await write(fixture, { x: "on", y: "on" });
      const txn = (await fixture.client.begin({ ...SERIALIZABLE, mode: "pessimistic" })).sub(fixture.prefix);
      let runs = 0;
      const increment = async (): Promise<void> => {
        await txn.get("counter");
        if (++runs === 1) await write(fixture, { counter: "1" });
        txn.put("counter", "2");
      };
      const [, y] = await Promise.all([txn.statement(increment, { current: true }), txn.get("y")]);
      await write(fixture, { y: "off" });
      txn.put("x", "off");
      assert.deepEqual([runs, text(y), await conflictOf(fixture, txn)], [2, "on", "y"], "write skew");
    },
  );

  contract(
    backend,
    "serializable: 50 transactions that scan and insert into the same range all commit",
    {},
    async (fixture) => {
      await splitAt(fixture, "w3");
      const counts = await Promise.all(
        namesOf(50, "w").map((name) =>
          fixture.client.transaction(async (txn) => {
            const view = txn.sub(fixture.prefix);
            const { length } = await view.scanKeys({ prefix: "w" }).toArray();
            view.put(name, String(length));
            return length;
          }, { ...SERIALIZABLE, timeoutMs: 120_000 })
        ),
      );
      assert.deepEqual(counts.sort((a, b) => a - b), counts.map((_, index) => index));
    },
  );
}

/** Commits the transaction, and returns the key that failed read validation, without the test prefix. */
async function conflictOf(fixture: Fixture, txn: Transaction): Promise<string | undefined> {
  const error = await txn.commit().then(() => undefined, (error: unknown) => error);
  await resolveAllLocks(fixture);
  if (error === undefined) return undefined;
  if (!(error instanceof WriteConflictError) || error.reason !== "read-validation") throw error;
  return text(error.key)?.slice(fixture.prefix.length);
}
