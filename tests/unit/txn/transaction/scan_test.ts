// SPDX-License-Identifier: Apache-2.0
// Reads that merge the write buffer with the snapshot, checked against a sorted list.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { SeededRandom } from "../../../../src/testing/mod.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { text } from "../../../helpers/fake_store.ts";
import { startTxnFixture, type TxnFixture } from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const SEEDS = 40;
const KEYS = Array.from({ length: 64 }, (_, index) => `k${String(index).padStart(2, "0")}`);

interface Entry {
  readonly key: string;
  readonly value: string;
}

/** The transaction's writes layered over its snapshot. */
class Model {
  readonly #stored: ReadonlyMap<string, string>;
  readonly #buffered = new Map<string, string | undefined>();

  constructor(stored: ReadonlyMap<string, string>) {
    this.#stored = new Map(stored);
  }

  write(key: string, value: string | undefined): void {
    this.#buffered.set(key, value);
  }

  get(key: string): string | undefined {
    return this.#buffered.has(key) ? this.#buffered.get(key) : this.#stored.get(key);
  }

  /** Returns the range's entries in scan order. */
  range(start: string, end: string, isReverse: boolean): Entry[] {
    const keys = [...new Set([...this.#stored.keys(), ...this.#buffered.keys()])].sort();
    const actual = keys.flatMap((key) => {
      const value = this.get(key);
      return value === undefined || key < start || (end !== "" && key >= end) ? [] : [{ key, value }];
    });
    return isReverse ? actual.reverse() : actual;
  }
}

class Rng {
  readonly #random: SeededRandom;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  below(bound: number): number {
    return Math.floor(this.#random.next() * bound);
  }

  key(): string {
    return KEYS[this.below(KEYS.length)] ?? "";
  }

  chance(percent: number): boolean {
    return this.below(100) < percent;
  }
}

interface Run {
  readonly fixture: TxnFixture;
  readonly rng: Rng;
  readonly txn: Transaction;
  readonly model: Model;
  readonly label: string;
}

function writeRandomKeys({ rng, txn, model }: Run, count: number): void {
  for (let index = 0; index < count; index++) {
    const key = rng.key();
    if (rng.chance(40)) {
      txn.delete(key);
      model.write(key, undefined);
    } else {
      const value = `own${rng.below(1_000)}`;
      txn.put(key, value);
      model.write(key, value);
    }
  }
}

/** Runs one scan with writes and splits between pages. Each page must reflect the writes before it. */
async function scanOnce(run: Run): Promise<void> {
  const { fixture, rng, txn, model } = run;
  const [a, b] = [rng.chance(30) ? "" : rng.key(), rng.chance(30) ? "" : rng.key()];
  const [start, end] = b !== "" && a > b ? [b, a] : [a, b];
  const reverse = rng.chance(50);
  const limit = rng.chance(50) ? Infinity : 1 + rng.below(12);
  const batchSize = rng.chance(30) ? undefined : 1 + rng.below(9);
  const isKeysOnly = rng.chance(30);
  const range = { ...(start === "" ? {} : { start }), ...(end === "" ? {} : { end }) };
  const options = { reverse, limit, batchSize };
  const label = `${run.label} ${JSON.stringify({ ...range, ...options, isKeysOnly })}`;
  const pages = isKeysOnly
    ? onlyKeys(txn.scanKeys(range, options).pages())
    : txn.scan(range, options).pages();
  let lastKey: string | undefined;
  let visited = 0;
  const remainingEntries = (): Entry[] =>
    model.range(start, end, reverse).filter(({ key }) =>
      lastKey === undefined || (reverse ? key < lastKey : key > lastKey)
    );
  for (;;) {
    const expected = remainingEntries();
    const { done, value: page } = await fixture.clock.run(pages.next());
    if (done === true) {
      assert.deepEqual(visited === limit ? [] : expected, [], `more was expected: ${label}`);
      return;
    }
    assert.ok(page.length > 0 && page.length <= (batchSize ?? Infinity), label);
    const actual = page.map(({ key, value }) => ({ key: text(key), value: isKeysOnly ? "" : text(value) }));
    const expectedPage = expected.slice(0, page.length).map((item) =>
      isKeysOnly ? { ...item, value: "" } : item
    );
    assert.deepEqual(actual, expectedPage, label);
    visited += page.length;
    assert.ok(visited <= limit, label);
    lastKey = actual.at(-1)?.key;
    if (rng.chance(40)) writeRandomKeys(run, rng.below(4));
    if (rng.chance(5)) await fixture.cluster.split(rng.key());
    if (rng.chance(3)) {
      await pages.return();
      return;
    }
  }
}

async function* onlyKeys(
  pages: AsyncGenerator<readonly Uint8Array[], void, undefined>,
): AsyncGenerator<readonly { readonly key: Uint8Array; readonly value: Uint8Array }[], void, undefined> {
  for await (const page of pages) yield page.map((key) => ({ key, value: new Uint8Array(0) }));
}

async function readOnce({ fixture, rng, txn, model, label }: Run): Promise<void> {
  const key = rng.key();
  const value = await fixture.clock.run(txn.get(key));
  assert.equal(value === undefined ? undefined : text(value), model.get(key), label);
  assert.equal(await fixture.clock.run(txn.has(key)), model.get(key) !== undefined, label);
  const keys = Array.from({ length: rng.below(12) }, () => rng.key());
  const actual = await fixture.clock.run(txn.batchGet(keys));
  const expected = [...new Set(keys)].flatMap((item) => {
    const stored = model.get(item);
    return stored === undefined ? [] : [[item, stored]];
  });
  assert.deepEqual([...actual].map(([item, stored]) => [text(item), text(stored)]), expected, label);
}

test("[TXN-030] [TXN-031] [TXN-032] random reads and scans match a model of the snapshot plus buffered writes", async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    await using fixture = await startTxnFixture();
    const { txns } = await fixture.open();
    const rng = new Rng(seed);
    const stored = new Map<string, string>();
    for (const key of KEYS) if (rng.chance(60)) stored.set(key, `there${rng.below(1_000)}`);
    await fixture.clock.run(txns.run((txn) => {
      for (const [key, value] of stored) txn.put(key, value);
    }));
    for (let splits = rng.below(5); splits > 0; splits--) await fixture.cluster.split(rng.key());
    const txn = await fixture.clock.run(txns.begin());
    // Commits after startTs must stay invisible.
    await fixture.clock.run(txns.run((other) => {
      for (let count = 0; count < 10; count++) other.put(rng.key(), "too late");
    }));
    const run: Run = { fixture, rng, txn, model: new Model(stored), label: `seed ${seed}` };
    for (let round = 0; round < 12; round++) {
      writeRandomKeys(run, rng.below(8));
      await scanOnce(run);
      await readOnce(run);
    }
    await fixture.clock.run(txn.rollback());
  }
});

test("[TXN-030] [TXN-031] buffered keys are not requested from the store, and batchGet() keeps the request order", async () => {
  await using fixture = await startTxnFixture();
  const requested: string[] = [];
  const { txns } = await fixture.open({
    interceptors: [(call, next) => {
      const { key, keys } = call.request as { key?: Uint8Array; keys?: readonly Uint8Array[] };
      if (call.method === "KvGet" && key !== undefined) requested.push(text(key));
      if (call.method === "KvBatchGet") requested.push((keys ?? []).map(text).join(" "));
      return next(call);
    }],
  });
  await fixture.clock.run(txns.run((txn) => {
    for (const key of ["a", "b", "c"]) txn.put(key, "there");
  }));
  const txn = await fixture.clock.run(txns.begin());
  txn.put("b", "own");
  txn.put("n", "own");
  txn.delete("c");
  txn.delete("none");
  const actual = await fixture.clock.run(txn.batchGet(["n", "x", "c", "a", "none", "b", "a"]));
  assert.deepEqual(
    [...actual].map(([key, value]) => [text(key), text(value)]),
    [["n", "own"], ["a", "there"], ["b", "own"]],
  );
  assert.deepEqual(requested.splice(0), ["x a"]);
  assert.equal((await fixture.clock.run(txn.batchGet(["b", "c"]))).size, 1);
  assert.equal(await fixture.clock.run(txn.has("c")), false);
  assert.equal(text(await fixture.clock.run(txn.get("n")) ?? new Uint8Array(0)), "own");
  assert.deepEqual(requested, []);
  // After `rollbackTo()`, the read returns the snapshot's value again.
  const savepoint = txn.savepoint();
  txn.delete("a");
  assert.equal(await fixture.clock.run(txn.get("a")), undefined);
  txn.rollbackTo(savepoint);
  assert.equal(text(await fixture.clock.run(txn.get("a")) ?? new Uint8Array(0)), "there");
  await fixture.clock.run(txn.rollback());
});

test("[TXN-032] a scan with a limit doubles its page size while it skips deleted keys", async () => {
  await using fixture = await startTxnFixture();
  const requested: number[] = [];
  const { txns } = await fixture.open({
    interceptors: [(call, next) => {
      if (call.method === "KvScan") requested.push((call.request as { limit: number }).limit);
      return next(call);
    }],
  });
  const keys = Array.from({ length: 600 }, (_, index) => `t${String(index).padStart(3, "0")}`);
  await fixture.clock.run(txns.run((txn) => {
    for (const key of keys) txn.put(key, "v");
  }));
  const txn = await fixture.clock.run(txns.begin());
  for (const key of keys.slice(0, -1)) txn.delete(key);
  const actual = await fixture.clock.run(txn.scanKeys({}, { limit: 1 }).toArray());
  assert.deepEqual(actual.map(text), ["t599"]);
  assert.deepEqual(requested.slice(0, 6), [1, 2, 4, 8, 16, 32]);
  assert.ok(requested.length < 15, requested.join(" "));
  await fixture.clock.run(txn.rollback());
});

test("[TXN-032] a scan reflects deletes and puts made ahead of its position", async () => {
  await using fixture = await startTxnFixture();
  const { txns } = await fixture.open();
  await fixture.clock.run(txns.run((txn) => {
    for (const key of ["a", "b", "c", "d"]) txn.put(key, key);
  }));
  const txn = await fixture.clock.run(txns.begin());
  const visited: string[] = [];
  const pages = txn.scanKeys({}, { batchSize: 1 }).pages();
  for (let page = await fixture.clock.run(pages.next()); page.done !== true;) {
    const [key = new Uint8Array(0)] = page.value;
    visited.push(text(key));
    txn.delete(text(key));
    if (text(key) === "a") txn.delete("c");
    if (text(key) === "b") txn.put("bb", "new");
    page = await fixture.clock.run(pages.next());
  }
  assert.deepEqual(visited, ["a", "b", "bb", "d"]);
  await fixture.clock.run(txn.rollback());
});

test("[TXN-032] a scan that is closed or reaches its limit leaves no request in flight", async () => {
  await using fixture = await startTxnFixture();
  let inFlight = 0;
  const { txns } = await fixture.open({
    interceptors: [async (call, next) => {
      inFlight++;
      try {
        return await next(call);
      } finally {
        inFlight--;
      }
    }],
  });
  await fixture.clock.run(txns.run((txn) => {
    for (const key of ["b", "c", "d", "e"]) txn.put(key, key);
  }));
  const txn = await fixture.clock.run(txns.begin());
  txn.put("a", "own");
  const openScan = txn.scanKeys({}, { batchSize: 1 }).pages();
  await fixture.clock.run(openScan.next());
  await fixture.clock.run(openScan.next());
  using _delayRule = fixture.cluster.faults.add({ method: "KvScan", skip: 1 }, fault.delay(60_000));
  const limitedScan = txn.scanKeys({ start: "a" }, { batchSize: 1, limit: 2 });
  const before = fixture.clock.now();
  assert.deepEqual((await fixture.clock.run(limitedScan.toArray())).map(text), ["a", "b"]);
  await fixture.clock.run(openScan.return());
  await fixture.clock.advance(0);
  assert.equal(inFlight, 0);
  assert.ok(fixture.clock.now() - before < 1_000);
  await fixture.clock.run(txn.rollback());
});

test("[TXN-032] commit() is rejected during a scan request, and rollback() fails open scans", async () => {
  await using fixture = await startTxnFixture();
  const { txns } = await fixture.open();
  const txn = await fixture.clock.run(txns.begin());
  for (const key of ["a", "b", "c"]) txn.put(key, "own");
  const partialScan = txn.scanKeys({}, { batchSize: 1 }).pages();
  assert.equal((await fixture.clock.run(partialScan.next())).done, false);
  using delayRule = fixture.cluster.faults.add({ method: "KvScan" }, fault.delay(60_000));
  const rejection = assert.rejects(txn.scanKeys({}).toArray(), hasKind("misuse"));
  await fixture.clock.advance(10);
  await assert.rejects(fixture.clock.run(txn.commit()), hasKind("misuse"));
  const before = fixture.clock.now();
  await fixture.clock.run(txn.rollback());
  await fixture.clock.run(rejection);
  assert.ok(fixture.clock.now() - before < 1_000);
  assert.ok(delayRule.hits > 0);
  await assert.rejects(fixture.clock.run(partialScan.next()), hasKind("misuse"));
});

test("[TXN-032] scans are rejected while a commit is in flight", async () => {
  await using fixture = await startTxnFixture();
  const { txns } = await fixture.open();
  const txn = await fixture.clock.run(txns.begin());
  txn.put("a", "own");
  const [before, startedScan] = [txn.scanKeys({}), txn.scanKeys({}, { batchSize: 1 }).pages()];
  await fixture.clock.run(startedScan.next());
  using _delayRule = fixture.cluster.faults.add({ method: "KvPrewrite" }, fault.delay(100));
  const commitPromise = txn.commit();
  await assert.rejects(fixture.clock.run(startedScan.next()), hasKind("misuse"));
  await assert.rejects(fixture.clock.run(before.pages().next()), hasKind("misuse"));
  assert.notEqual((await fixture.clock.run(commitPromise)).commitTs, undefined);
});

test("[TXN-032] scans handle an empty range, an empty buffer and keys that exist only in the buffer", async () => {
  await using fixture = await startTxnFixture();
  const { txns } = await fixture.open();
  const txn = await fixture.clock.run(txns.begin());
  const keys = async (...args: Parameters<typeof txn.scanKeys>): Promise<string[]> =>
    (await fixture.clock.run(txn.scanKeys(...args).toArray())).map(text);
  assert.deepEqual(await keys({}), []);
  txn.put("b", "1");
  txn.put("a", "2");
  txn.delete("c");
  assert.deepEqual(await keys({}), ["a", "b"]);
  assert.deepEqual(await keys({}, { reverse: true }), ["b", "a"]);
  assert.deepEqual(await keys({ start: "b", end: "b" }), []);
  assert.deepEqual(await keys({ prefix: "b" }), ["b"]);
  assert.deepEqual(await keys({}, { limit: 1, reverse: true }), ["b"]);
  const first = await fixture.clock.run(txn.scan({}).toArray());
  // Results are copies.
  first[0]?.value.fill(0);
  first[0]?.key.fill(0);
  assert.deepEqual(await keys({}), ["a", "b"]);
  assert.equal(text(await fixture.clock.run(txn.get("a")) ?? new Uint8Array(0)), "2");
  await fixture.clock.run(txn.rollback());
  assert.throws(() => txn.scan({}), (error) => TikvError.is(error) && error.kind === "misuse");
});
