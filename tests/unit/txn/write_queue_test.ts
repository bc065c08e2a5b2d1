// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, TimeoutError } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { WriteQueue } from "../../../src/txn/write_queue.ts";

test("WriteQueue merges writes that share a key, in call order, and runs the others separately", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const batches: string[] = [];
  const queue = new WriteQueue<number, number>(client, {
    apply: (_, writes) => (batches.push(writes.join()), writes.map((n) => n * 2)),
  });
  const results = ["a", "b", "ab", "aa", "b", "ba", "c"].map((keys, i) => queue.submit([...keys], i));
  await queue.settled();
  assert.deepEqual(batches, ["0", "1", "6", "2,3,4,5"]);
  assert.deepEqual(await Promise.all(results), [0, 2, 4, 6, 8, 10, 12]);
});

test("WriteQueue rejects only the write that throws", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const queue = new WriteQueue<string, string>(client, {
    apply: async (txn, writes) => {
      let text = new TextDecoder().decode(await txn.get("k"));
      return writes.map((write) => {
        if (write === "!") throw new TypeError("bad");
        txn.put("k", text += write);
        return text;
      });
    },
  });
  const results = [..."ab!cd"].map((write) => queue.submit(["k"], write).catch(({ name }) => name));
  assert.deepEqual(await Promise.all(results), ["a", "ab", "TypeError", "abc", "abcd"]);
});

test("WriteQueue rejects all queued writes after two timeouts, and then accepts new ones", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  let attempts = 0;
  const queue = new WriteQueue<number, number>(client, {
    sizeOf: () => 1 << 20,
    apply: (_, writes) => {
      if (++attempts <= 2) throw new TimeoutError("Timed out");
      return writes;
    },
  });
  const results = Array.from({ length: 50 }, (_, i) => queue.submit(["k"], i).catch(({ kind }) => kind));
  assert.deepEqual(new Set(await Promise.all(results)), new Set(["timeout"]));
  assert.equal(await queue.submit(["k"], 7), 7);
});
