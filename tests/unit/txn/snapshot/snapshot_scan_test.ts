// SPDX-License-Identifier: Apache-2.0
// Checks snapshot scans and batch gets against a sorted list, with locks in every state.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../../src/testing/mod.ts";
import { text } from "../../../helpers/fake_store.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";

const SEEDS = 12;
const KEYS = Array.from({ length: 40 }, (_, index) => `k${String(index).padStart(2, "0")}`);

/** Writes random committed data and leftover locks, and returns the keys that a later snapshot must see. */
async function leaveLocks(fixture: SnapshotFixture, pick: (bound: number) => number): Promise<Set<string>> {
  const visible = new Set<string>();
  const base = KEYS.filter(() => pick(100) < 60);
  if (base.length > 0) await fixture.put(...base);
  for (const key of base) visible.add(key);
  const keysToLock = KEYS.filter(() => pick(100) < 60);
  while (keysToLock.length > 0) {
    const keys = keysToLock.splice(0, 1 + pick(4));
    const startTs = await fixture.ts();
    const isAsync = pick(3) === 0;
    const secondaries = isAsync ? keys.slice(1) : undefined;
    const txnSize = pick(4) === 0 ? 600n : undefined;
    const ttlMs = pick(2) === 0 ? 1n : 2_000n;
    switch (pick(4)) {
      case 0:
        // Resolves as rolled back, or as committed if it is an async commit.
        await fixture.prewrite(keys, { startTs, secondaries, txnSize, ttlMs });
        if (isAsync) { for (const key of keys) visible.add(key); }
        break;
      case 1:
        await fixture.prewrite(keys, { startTs, secondaries, txnSize, ttlMs });
        await fixture.commit(keys.slice(0, 1), startTs);
        for (const key of keys) visible.add(key);
        break;
      case 2:
        // The primary is never prewritten.
        await fixture.prewrite(keys.slice(1), { startTs, primary: keys[0] ?? "", txnSize, ttlMs });
        break;
      default:
        await fixture.lockPessimistically(keys, { startTs, ttlMs });
    }
  }
  return visible;
}

test("[TXN-146] [TXN-147] scans and batch gets return exactly the committed keys despite leftover locks", async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    await using fixture = await SnapshotFixture.start();
    const random = new SeededRandom(seed);
    const pick = (bound: number): number => Math.floor(random.next() * bound);
    const key = (): string => KEYS[pick(KEYS.length)] ?? "";
    for (let splits = pick(5); splits > 0; splits--) await fixture.cluster.split(key());
    const visible = await leaveLocks(fixture, pick);
    for (let round = 0; round < 6; round++) {
      const snapshot = await fixture.snapshot();
      const [a, b] = [pick(3) === 0 ? "" : key(), pick(3) === 0 ? "" : key()];
      const [start, end] = b !== "" && a > b ? [b, a] : [a, b];
      const reverse = pick(2) === 0;
      const limit = pick(2) === 0 ? Infinity : 1 + pick(9);
      const batchSize = pick(3) === 0 ? undefined : 1 + pick(6);
      const range = { ...(start === "" ? {} : { start }), ...(end === "" ? {} : { end }) };
      const description = `seed ${seed} round ${round} ${
        JSON.stringify({ ...range, reverse, limit, batchSize })
      }`;
      const keysInRange = KEYS.filter((candidate) =>
        visible.has(candidate) && candidate >= start && (end === "" || candidate < end)
      );
      const expected = (reverse ? keysInRange.reverse() : keysInRange).slice(0, limit);
      const options = { reverse, limit, batchSize };
      if (pick(2) === 0) {
        const results = await fixture.run(snapshot.scanKeys(range, options).toArray());
        assert.deepEqual(results.map(text), expected, description);
      } else {
        const results = await fixture.run(snapshot.scan(range, options).toArray());
        const pairs = results.map((entry) => [text(entry.key), text(entry.value)]);
        assert.deepEqual(pairs, expected.map((candidate) => [candidate, `${candidate}!`]), description);
      }
      const keys = Array.from({ length: pick(9) }, key);
      const read = await fixture.run(snapshot.batchGet(keys));
      const expectedKeys = [...new Set(keys)].filter((candidate) => visible.has(candidate));
      assert.deepEqual([...read.keys()].map(text), expectedKeys, description);
      if (pick(4) === 0) await fixture.cluster.split(key());
    }
  }
});

test("[TXN-142] batchGet() sends at most 5120 keys per request", async () => {
  await using fixture = await SnapshotFixture.start();
  const keys = Array.from({ length: 12_000 }, (_, index) => `n${String(index).padStart(5, "0")}`);
  await fixture.put("n00000", "n11999");
  const snapshot = await fixture.snapshot();
  fixture.takeCalls();
  const results = await fixture.run(snapshot.batchGet(keys));
  assert.deepEqual([...results.keys()].map(text), ["n00000", "n11999"]);
  assert.deepEqual(fixture.takeCalls(), { KvBatchGet: 3 });
});

test("[TXN-146] a reverse scan stays correct if regions split or merge between pages", async () => {
  await using fixture = await SnapshotFixture.start();
  const keys = ["a", "b", "c", "d", "e", "f", "g"];
  await fixture.put(...keys);
  const snapshot = await fixture.snapshot();
  const pages = snapshot.scanKeys({ start: "b", end: "g" }, { reverse: true, batchSize: 1 }).pages();
  const scannedKeys: string[] = [];
  for (
    let page = await fixture.run(pages.next());
    page.done !== true;
    page = await fixture.run(pages.next())
  ) {
    const [key = ""] = page.value.map(text);
    scannedKeys.push(key);
    // Splits at the next key, which then starts the right-hand region.
    if (key === "e") await fixture.cluster.split("d");
    if (key === "d") await fixture.cluster.merge("d");
  }
  assert.deepEqual(scannedKeys, ["f", "e", "d", "c", "b"]);
});

test("[TXN-147] sampleStep returns every n-th key, and invalid scan options are rejected", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put(...KEYS);
  const snapshot = await fixture.snapshot();
  const results = await fixture.run(snapshot.scanKeys({}, { sampleStep: 8 }).toArray());
  assert.deepEqual(results.map(text), KEYS.filter((_, index) => index % 8 === 0));
  const limitedResults = await fixture.run(snapshot.scanKeys({}, { sampleStep: 8, limit: 2 }).toArray());
  assert.deepEqual(limitedResults.map(text), ["k00", "k08"]);
  assert.throws(() => snapshot.scan({}, { sampleStep: -1 }), RangeError);
  assert.throws(() => snapshot.scan({}, { batchSize: 0 }), RangeError);
  assert.throws(() => snapshot.scan({}, { limit: 0 }), RangeError);
});

test("[TXN-148] [TXN-142] [TXN-146] read-committed batch gets and scans ignore locks", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a", "b");
  await fixture.prewrite(["a", "c"], { startTs: await fixture.ts(), ttlMs: 60_000n });
  const readCommitted = await fixture.snapshot({ isolation: "read-committed" });
  fixture.takeCalls();
  const results = await fixture.run(readCommitted.batchGet(["a", "b", "c"]));
  assert.deepEqual([...results.keys()].map(text), ["a", "b"]);
  assert.deepEqual((await fixture.run(readCommitted.scanKeys({}).toArray())).map(text), ["a", "b"]);
  assert.deepEqual(fixture.takeCalls(), { KvBatchGet: 1, KvScan: 1 });
});
