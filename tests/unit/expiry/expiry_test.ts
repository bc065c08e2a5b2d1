// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { systemClock } from "../../../src/async/time/clock.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import { hex } from "../../../src/bytes/hex.ts";

const expiringCodes = defineExpiring({ prefix: "c/", key: codec.utf8, value: codec.utf8 });

test("expiring entries are stored in the documented format", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.transaction((txn) => {
    expiringCodes.in(txn).put("a", "x");
    expiringCodes.in(txn).put("b", "y", { expiresAtMs: 30_001 });
  });
  const stored = await (await client.snapshot()).scan({}).toArray();
  assert.deepEqual(stored.map(({ key, value }) => [hex(key), hex(value)]), [
    ["632f61", "0078"],
    ["632f62", "01000000000000753179"],
    // The expiry index key: "expiry/c/", the shard (0x62 modulo 16), the expiry time rounded up to 60,000,
    // and "b".
    ["6578706972792f632f02000000000000ea6062", "01"],
  ]);
});

test("a sweeper removes expired entries after a failed run, and stops when closed", async () => {
  const environment = { clock: new ManualClock(), random: new SeededRandom(1) };
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.transaction((txn) => expiringCodes.in(txn).put("a", "x", { expiresAtMs: 1 }));
  // Reads through `expiringCodes` hide expired entries, so count the stored keys: the entry and its index
  // key.
  const storedKeys = async (): Promise<number> => (await (await client.snapshot()).scan({}).toArray()).length;
  assert.equal(await storedKeys(), 2);
  const errors: unknown[] = [];
  let runs = 0;
  const swept = Promise.withResolvers<void>();
  const sweeper = expiringCodes.startSweeper({
    transaction: (body, options) => {
      if (runs++ === 0) return Promise.reject(new Error("no"));
      const result = client.transaction(body, options);
      // The second transaction scans the index, and the third deletes.
      return runs === 3 ? result.finally(swept.resolve) : result;
    },
  }, { everyMs: 1_000, environment, onError: (error) => errors.push(error) });
  await environment.clock.advance(1_500);
  assert.deepEqual([runs, errors.length], [1, 1]);
  await environment.clock.advance(1_500);
  await swept.promise;
  await sweeper.close();
  assert.deepEqual([await storedKeys(), errors.length], [0, 1]);
  const before = runs;
  await environment.clock.advance(10_000);
  assert.equal(runs, before);
});

test("expiring entries reject invalid options and values without an expiry header", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const conflictingOptions = { ttlMs: 1, expiresAtMs: 1 };
  await client.transaction((txn) => {
    assert.throws(
      () => expiringCodes.in(txn).put("a", "x", conflictingOptions),
      /"ttlMs" together with "expiresAtMs"/,
    );
    assert.throws(() => expiringCodes.in(txn).put("a", "x", { ttlMs: -1 }), RangeError);
    assert.throws(() => expiringCodes.in(txn).put("a", "x", { ttlMs: NaN }), RangeError);
    assert.throws(() => expiringCodes.in(txn).put("a", "x", { ttl: 1 } as object), TypeError);
  });
  assert.throws(() => expiringCodes.in(client.raw as never), TypeError);
  const overlappingDefinition = { key: codec.utf8, value: codec.utf8, prefix: "a/", indexPrefix: "a/i/" };
  assert.throws(() => defineExpiring(overlappingDefinition), RangeError);
  await client.transaction((txn) => txn.put("c/odd", "text"));
  await assert.rejects(expiringCodes.in(await client.snapshot()).get("odd"), { kind: "codec" });
});

test("entries do not expire early if the local clock is ahead of PD", async () => {
  const clock = { ...systemClock, wallNow: () => Date.now() - 3_600_000 };
  await using cluster = await Playground.start({ clock });
  await using client = await connect(cluster);
  await client.transaction((txn) => {
    expiringCodes.in(txn).put("a", "x", { ttlMs: 60_000 });
    expiringCodes.in(txn).put("b", "y", { ttlMs: 0 });
  });
  const read = async (key: string): Promise<string | undefined> => await expiringCodes.get(client, key);
  assert.deepEqual([await read("a"), await read("b"), await read("c")], ["x", undefined, undefined]);
  using kv = openKv(client, { sweepEveryMs: 0 });
  await kv.set(["a"], 1, { expireIn: 60_000 });
  assert.equal((await kv.get(["a"])).value, 1);
});

test("a sweep reads values in small batches to bound memory", async () => {
  await using cluster = await Playground.start();
  const sizes: number[] = [];
  await using client = await connect(cluster, {
    interceptors: [async (call, next) => {
      if (call.method === "KvBatchGet") sizes.push((call.request as { keys: unknown[] }).keys.length);
      return await next(call);
    }],
  });
  await client.transaction((txn) => {
    // Equal byte sums put all keys in the same index shard.
    for (let i = 0; i < 90; i++) {
      expiringCodes.in(txn).put(String.fromCharCode(33 + i, 126 - i), "x", { expiresAtMs: 1 });
    }
  });
  assert.deepEqual(await expiringCodes.sweep(client), { removed: 90 });
  assert.deepEqual(sizes, [32, 32, 26]);
});
