// SPDX-License-Identifier: Apache-2.0
// Inputs that `openKv()` accepted at commit 954aacd, although Deno KV rejects them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { type KvListSelector, openKv } from "../../src/kv/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

function kvTest(
  name: string,
  body: (kv: ReturnType<typeof openKv>, cluster: Playground) => Promise<void>,
): void {
  test(`954aacd: ${name}`, async () => {
    await using cluster = await Playground.start({ mode: "txn" });
    await using client = await connect(cluster);
    await using kv = openKv(client);
    await body(kv, cluster);
  });
}

kvTest("set() accepts a fractional expireIn, and the entry expires", async (kv, cluster) => {
  await kv.set(["a"], 1, { expireIn: 150_000.5 });
  assert.equal((await kv.get(["a"])).value, 1);
  cluster.jumpTso(200_000);
  assert.deepEqual(await Array.fromAsync(kv.list({ prefix: [] })), []);
});

kvTest("enqueue() accepts ten backoff intervals, and uses all of them", async (kv) => {
  await assert.rejects(async () => await kv.enqueue(1, { backoffSchedule: Array(11).fill(1) }), TypeError);
  await kv.enqueue(1, { backoffSchedule: Array(10).fill(1) });
  const last = Promise.withResolvers<void>();
  let deliveries = 0;
  const listenPromise = kv.listenQueue(() => {
    if (++deliveries <= 10) throw new Error("Expected failure");
    last.resolve();
  });
  await last.promise;
  await kv.close();
  await listenPromise;
  assert.equal(deliveries, 11);
});

kvTest(
  "an atomic write accepts more than 80 KiB of keys, and counts them only once toward its size limit",
  async (kv) => {
    const operation = kv.atomic();
    for (let at = 0; at < 900; at++) operation.set(["k".repeat(100), at], new Uint8Array(750));
    assert.equal((await operation.commit()).ok, true);
    assert.equal((await Array.fromAsync(kv.list({ prefix: [] }))).length, 900);
  },
);

kvTest("list() accepts a bound that equals the prefix, and reversed bounds", async (kv) => {
  await kv.atomic().set(["p"], 0).set(["p", 1], 1).set(["q"], 2).commit();
  const values = (selector: KvListSelector, options = {}): Promise<unknown[]> =>
    Array.fromAsync(kv.list(selector, options), ({ value }) => value);
  const fromPrefix = { prefix: ["p"], start: ["p"] };
  assert.deepEqual(await values(fromPrefix), [0, 1]);
  const first = kv.list(fromPrefix);
  await first.next();
  assert.deepEqual(await values(fromPrefix, { cursor: first.cursor }), [1]);
  for (const reverse of [false, true]) {
    assert.deepEqual(await values({ prefix: ["p"], end: ["p"] }, { reverse }), []);
    assert.deepEqual(await values({ start: ["q"], end: ["p"] }, { reverse }), []);
  }
});

kvTest("mutate() accepts a delete that carries the entry's value", async (kv) => {
  await kv.set(["a"], 1);
  await kv.atomic().mutate({ ...await kv.get(["a"]), type: "delete" }).commit();
  assert.equal((await kv.get(["a"])).value, null);
});
