// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../src/async/sync/queue.ts";

async function drain<T>(queue: Queue<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of queue) items.push(item);
  return items;
}

test("a reader receives items pushed before and while it waits, including undefined", async () => {
  const queue = new Queue<number | undefined>();
  queue.push(1);
  const drainPromise = drain(queue);
  queue.push(undefined);
  await Promise.resolve();
  queue.push(3);
  queue.close();
  assert.deepEqual(await drainPromise, [1, undefined, 3]);
});

test("an early exit drops the buffered items and rejects further pushes", async () => {
  const queue = new Queue<number>();
  queue.push(1);
  queue.push(2);
  for await (const _ of queue) break;
  assert.equal(queue.push(3), false);
  assert.deepEqual(await drain(queue), []);
});

test("push() wakes a waiting reader", async () => {
  const queue = new Queue<number>();
  const read = queue.next();
  queue.push(1);
  assert.deepEqual(await read, { done: false, value: 1 });
});

test("concurrent reads each receive one item", async () => {
  const queue = new Queue<number>();
  const reads = [queue.next(), queue.next(), queue.next()];
  queue.push(1);
  queue.push(2);
  queue.close();
  assert.deepEqual((await Promise.all(reads)).map(({ value }) => value), [1, 2, undefined]);
});
