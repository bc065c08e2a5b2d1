// SPDX-License-Identifier: Apache-2.0
// The anomalies that Hermitage (github.com/ept/hermitage) tests for, at both isolation levels and in both modes.
// Each case starts with the rows 1 = 10 and 2 = 20, in different regions.

import assert from "node:assert/strict";
import { codec, type Transaction, WriteConflictError } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";
import { resolveAllLocks, splitAt } from "./txn_fixture.ts";

const ROWS = { key: codec.utf8, value: codec.json<number>() };
type Table = Transaction<typeof ROWS.key, typeof ROWS.value>;

interface AnomalyFixture {
  readonly isSerializable: boolean;
  begin(): Promise<Table>;
  /** Commits the transaction. Returns false on a write conflict. */
  tryCommit(txn: Table): Promise<boolean>;
  /** Asserts that the committed rows equal `rows`. */
  assertRows(rows: Readonly<Record<string, number>>): Promise<void>;
}

export function txnAnomaliesSuite(backend: Backend): void {
  for (const [name, run] of Object.entries(CASES)) {
    contract(backend, `isolation: ${name}`, {}, async (fixture) => {
      const { client, prefix } = fixture;
      await splitAt(fixture, "2");
      for (const isolation of ["snapshot", "serializable"] as const) {
        for (const mode of ["optimistic", "pessimistic"] as const) {
          const begin = async (): Promise<Table> =>
            (await client.begin({ isolation, mode })).sub(prefix, ROWS);
          const tryCommit = async (txn: Table): Promise<boolean> => {
            const error = await txn.commit().then(() => undefined, (error: unknown) => error);
            if (error !== undefined && !(error instanceof WriteConflictError)) throw error;
            await resolveAllLocks(fixture);
            return error === undefined;
          };
          const assertRows = async (rows: Readonly<Record<string, number>>): Promise<void> => {
            await using txn = await begin();
            assert.deepEqual(await where(txn, () => true), rows, `${isolation}, ${mode}`);
          };
          const reset = await begin();
          for (const key of ["3", "4"]) reset.delete(key);
          reset.put("1", 10);
          reset.put("2", 20);
          assert.ok(await tryCommit(reset));
          await run({ isSerializable: isolation === "serializable", begin, tryCommit, assertRows });
        }
      }
    });
  }
}

async function where(txn: Table, matches: (value: number) => boolean): Promise<Record<string, number>> {
  const rows = (await txn.scan({}).toArray()).filter(({ value }) => matches(value));
  return Object.fromEntries(rows.map(({ key, value }) => [key, value]));
}

const CASES: Readonly<Record<string, (context: AnomalyFixture) => Promise<void>>> = {
  "G0 (write cycle) is prevented": async ({ begin, tryCommit, assertRows }) => {
    const [t1, t2] = [await begin(), await begin()];
    t1.put("1", 11);
    t2.put("1", 12);
    t1.put("2", 21);
    assert.ok(await tryCommit(t1));
    t2.put("2", 22);
    assert.ok(!await tryCommit(t2));
    await assertRows({ 1: 11, 2: 21 });
  },

  "G1a (aborted read) is prevented": async ({ begin, tryCommit }) => {
    const [t1, t2] = [await begin(), await begin()];
    await t1.update("1", () => 101);
    assert.equal(await t2.get("1"), 10);
    await t1.rollback();
    assert.deepEqual(await where(t2, () => true), { 1: 10, 2: 20 });
    assert.ok(await tryCommit(t2));
  },

  "G1b (intermediate read) is prevented": async ({ begin, tryCommit, assertRows }) => {
    const [t1, t2] = [await begin(), await begin()];
    await t1.update("1", () => 101);
    assert.equal(await t2.get("1"), 10);
    t1.put("1", 11);
    assert.ok(await tryCommit(t1));
    assert.deepEqual(await where(t2, () => true), { 1: 10, 2: 20 });
    assert.ok(await tryCommit(t2));
    await assertRows({ 1: 11, 2: 20 });
  },

  "G1c (circular information flow) is prevented": async (
    { isSerializable, begin, tryCommit, assertRows },
  ) => {
    const [t1, t2] = [await begin(), await begin()];
    t1.put("1", 11);
    t2.put("2", 22);
    assert.equal(await t1.get("2"), 20);
    assert.equal(await t2.get("1"), 10);
    assert.ok(await tryCommit(t1));
    // Neither transaction saw the other's write: this is write skew.
    assert.equal(await tryCommit(t2), !isSerializable);
    await assertRows({ 1: 11, 2: isSerializable ? 20 : 22 });
  },

  "OTV (observed transaction vanishes) is prevented": async ({ begin, tryCommit }) => {
    const [t1, t2] = [await begin(), await begin()];
    t1.put("1", 11);
    t1.put("2", 19);
    t2.put("1", 12);
    assert.ok(await tryCommit(t1));
    const t3 = await begin();
    assert.equal(await t3.get("1"), 11);
    t2.put("2", 18);
    assert.ok(!await tryCommit(t2));
    assert.equal(await t3.get("2"), 19);
    assert.ok(await tryCommit(t3));
  },

  "PMP (predicate many preceders) is prevented for reads": async ({ begin, tryCommit }) => {
    const [t1, t2] = [await begin(), await begin()];
    assert.deepEqual(await where(t1, (value) => value === 30), {});
    t2.insert("3", 30);
    assert.ok(await tryCommit(t2));
    assert.deepEqual(await where(t1, (value) => value % 3 === 0), {});
    assert.ok(await tryCommit(t1));
  },

  "PMP (predicate many preceders) is prevented for writes": async ({ begin, tryCommit, assertRows }) => {
    const [t1, t2] = [await begin(), await begin()];
    for await (const { key, value } of t1.scan({})) t1.put(key, value + 10);
    for (const key of Object.keys(await where(t2, (value) => value === 20))) t2.delete(key);
    assert.ok(await tryCommit(t1));
    assert.ok(!await tryCommit(t2));
    await assertRows({ 1: 20, 2: 30 });
  },

  "P4 (lost update) is prevented": async ({ begin, tryCommit, assertRows }) => {
    const [t1, t2] = [await begin(), await begin()];
    for (const txn of [t1, t2]) txn.put("1", (await txn.get("1") ?? 0) + 1);
    assert.ok(await tryCommit(t1));
    assert.ok(!await tryCommit(t2));
    await assertRows({ 1: 11, 2: 20 });
  },

  "P4 with a read before a pessimistic lock is prevented only by serializable": async (context) => {
    const { isSerializable, begin, tryCommit } = context;
    const [t1, t2] = [await begin(), await begin()];
    const before = await t2.get("1") ?? 0;
    await t1.update("1", (value = 0) => value + 1);
    assert.ok(await tryCommit(t1));
    await t2.lock(["1"]);
    t2.put("1", before + 1);
    assert.equal(await tryCommit(t2), !isSerializable && t2.mode === "pessimistic");
  },

  "G-single (read skew) is prevented": async ({ begin, tryCommit }) => {
    const [t1, t2] = [await begin(), await begin()];
    assert.equal(await t1.get("1"), 10);
    await t2.batchGet(["1", "2"]);
    t2.put("1", 12);
    t2.put("2", 18);
    assert.ok(await tryCommit(t2));
    assert.equal(await t1.get("2"), 20);
    assert.ok(await tryCommit(t1));
  },

  "G-single with a pessimistic locking read is prevented only by serializable": async (context) => {
    const { isSerializable, begin, tryCommit } = context;
    const [t1, t2] = [await begin(), await begin()];
    assert.equal(await t1.get("1"), 10);
    t2.put("1", 12);
    t2.put("2", 18);
    assert.ok(await tryCommit(t2));
    assert.equal(await t1.getForUpdate("2"), t1.mode === "pessimistic" ? 18 : 20);
    assert.equal(await tryCommit(t1), !isSerializable && t1.mode === "pessimistic");
  },

  "G-single is prevented for predicate reads": async ({ begin, tryCommit }) => {
    const [t1, t2] = [await begin(), await begin()];
    assert.deepEqual(await where(t1, (value) => value % 5 === 0), { 1: 10, 2: 20 });
    for (const key of Object.keys(await where(t2, (value) => value === 10))) t2.put(key, 12);
    assert.ok(await tryCommit(t2));
    assert.deepEqual(await where(t1, (value) => value % 3 === 0), {});
    assert.ok(await tryCommit(t1));
  },

  "G-single is prevented for predicate writes": async ({ begin, tryCommit, assertRows }) => {
    const [t1, t2] = [await begin(), await begin()];
    assert.equal(await t1.get("1"), 10);
    await where(t2, () => true);
    t2.put("1", 12);
    t2.put("2", 18);
    assert.ok(await tryCommit(t2));
    for (const key of Object.keys(await where(t1, (value) => value === 20))) t1.delete(key);
    assert.ok(!await tryCommit(t1));
    await assertRows({ 1: 12, 2: 18 });
  },

  "G2-item (write skew) is prevented only by serializable": async (
    { isSerializable, begin, tryCommit, assertRows },
  ) => {
    const [t1, t2] = [await begin(), await begin()];
    for (const txn of [t1, t2]) assert.equal((await txn.batchGet(["1", "2"])).size, 2);
    t1.put("1", 11);
    t2.put("2", 21);
    assert.ok(await tryCommit(t1));
    assert.equal(await tryCommit(t2), !isSerializable);
    await assertRows({ 1: 11, 2: isSerializable ? 20 : 21 });
  },

  "G2 (predicate write skew) is prevented only by serializable": async (context) => {
    const { isSerializable, begin, tryCommit, assertRows } = context;
    const [t1, t2] = [await begin(), await begin()];
    for (const txn of [t1, t2]) assert.deepEqual(await where(txn, (value) => value % 3 === 0), {});
    t1.insert("3", 30);
    t2.insert("4", 42);
    assert.ok(await tryCommit(t1));
    assert.equal(await tryCommit(t2), !isSerializable);
    await assertRows({ 1: 10, 2: 20, 3: 30, ...isSerializable ? {} : { 4: 42 } });
  },

  "G2 with a read-only transaction is prevented only by serializable": async (context) => {
    const { isSerializable, begin, tryCommit, assertRows } = context;
    const t1 = await begin();
    assert.deepEqual(await where(t1, () => true), { 1: 10, 2: 20 });
    const t2 = await begin();
    await t2.update("2", (value = 0) => value + 5);
    assert.ok(await tryCommit(t2));
    const t3 = await begin();
    assert.deepEqual(await where(t3, () => true), { 1: 10, 2: 25 });
    assert.ok(await tryCommit(t3));
    t1.put("1", 0);
    assert.equal(await tryCommit(t1), !isSerializable);
    await assertRows({ 1: isSerializable ? 10 : 0, 2: 25 });
  },
};
