// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { prefetch } from "../../../src/async/sync/queue.ts";

function source(pages: number, log: string[], failAt = -1): AsyncIterable<number> {
  return (async function* (): AsyncGenerator<number> {
    try {
      for (let page = 0; page < pages; page++) {
        log.push(`read ${page}`);
        await Promise.resolve();
        if (page === failAt) throw new Error(`no ${page}`);
        yield page;
      }
    } finally {
      log.push("returned");
    }
  })();
}

test("prefetch() reads exactly one page ahead", async () => {
  const log: string[] = [];
  for await (const page of prefetch(source(3, log))) {
    log.push(`use ${page}`);
    for (let tick = 0; tick < 10; tick++) await Promise.resolve();
  }
  assert.deepEqual(log, ["read 0", "read 1", "use 0", "read 2", "use 1", "returned", "use 2"]);
});

test("prefetch() reads nothing before iteration starts", () => {
  const log: string[] = [];
  prefetch(source(3, log));
  assert.deepEqual(log, []);
});

test("prefetch() throws an error after yielding the pages before it", async () => {
  const log: string[] = [];
  const pages: number[] = [];
  await assert.rejects(async () => {
    for await (const page of prefetch(source(3, log, 1))) {
      for (let tick = 0; tick < 10; tick++) await Promise.resolve();
      pages.push(page);
    }
  }, /no 1/);
  assert.deepEqual(pages, [0]);
});

test("an early exit cancels the in-flight read and closes the source", async () => {
  const log: string[] = [];
  const controller = new AbortController();
  const stalledSource = (async function* (): AsyncGenerator<number> {
    try {
      yield 0;
      log.push("reading");
      await new Promise((_, reject) =>
        controller.signal.addEventListener("abort", () => reject(controller.signal.reason))
      );
      yield 1;
    } finally {
      log.push("returned");
    }
  })();
  for await (const _ of prefetch(stalledSource, () => controller.abort(new Error("left")))) {
    await Promise.resolve();
    break;
  }
  assert.deepEqual(log, ["reading", "returned"]);
});

test("a read-ahead error after an early exit is ignored", async () => {
  const log: string[] = [];
  for await (const _ of prefetch(source(3, log, 1))) break;
  assert.deepEqual(log, ["read 0", "read 1", "returned"]);
});
