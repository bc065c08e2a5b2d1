// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Operation } from "../../../src/async/operation/operation.ts";
import { TikvError } from "../../../src/errors.ts";
import { runShards } from "../../../src/plan/shard.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { operationOn, untilAborted } from "../../helpers/fake_regions.ts";

test("[RAW-021] runShards() runs every shard within the concurrency limit", async () => {
  let running = 0, maxRunning = 0;
  const completed: number[] = [];
  await runShards([1, 2, 3, 4, 5, 6, 7], async (shard) => {
    maxRunning = Math.max(maxRunning, ++running);
    await Promise.resolve();
    await Promise.resolve();
    running--;
    completed.push(shard);
    return undefined;
  }, { operation: operationOn(), concurrency: 3 });
  assert.equal(maxRunning, 3);
  assert.deepEqual(completed.sort(), [1, 2, 3, 4, 5, 6, 7]);
});

test("runShards() does not fork the operation for zero or one shard", async () => {
  const operation = operationOn();
  await runShards([], () => assert.fail("there is no shard"), { operation, concurrency: 1 });
  const calls: unknown[] = [];
  await runShards(["a"], (shard, child) => {
    calls.push(shard, child === operation);
    return Promise.resolve(shard === "a" ? ["b"] : undefined);
  }, { operation, concurrency: 1 });
  assert.deepEqual(calls, ["a", true, "b", true]);
});

test("[RAW-021] runShards() runs the replacement shards of a shard whose region is stale", async () => {
  const completed: string[] = [];
  await runShards(["a", "b"], (shard) => {
    if (shard === "a") return Promise.resolve(["a1", "a2"]);
    if (shard === "a1") return Promise.resolve(["a1x"]);
    completed.push(shard);
    return Promise.resolve(undefined);
  }, { operation: operationOn(), concurrency: 2 });
  assert.deepEqual(completed.sort(), ["a1x", "a2", "b"]);
});

test("[RAW-021] runShards() cancels the other shards on the first failure and waits for them", async () => {
  const failure = new TikvError("server", "no");
  const started: string[] = [];
  let finishedCount = 0;
  const work = async (shard: string, operation: Operation): Promise<undefined> => {
    started.push(shard);
    if (shard === "bad") throw failure;
    try {
      await untilAborted(operation);
    } finally {
      // Finish after the rejection, like a transport that cancels asynchronously.
      await Promise.resolve();
      finishedCount++;
    }
    return undefined;
  };
  const shards = ["slow1", "slow2", "bad", "never"];
  await assert.rejects(runShards(shards, work, { operation: operationOn(), concurrency: 3 }), failure);
  assert.deepEqual(started, ["slow1", "slow2", "bad"]);
  assert.equal(finishedCount, 2);
});

test("runShards() throws the first failure, even if it leaves a cancelled shard undetermined", async () => {
  const operation = operationOn();
  const work = async (shard: string, child: Operation): Promise<undefined> => {
    if (shard === "bad") throw new TikvError("unsupported", "no TTL here");
    await untilAborted(child).catch((error) => {
      child.markUndetermined("in-flight");
      throw error;
    });
    return undefined;
  };
  const error = await runShards(["slow", "bad"], work, { operation, concurrency: 2 }).catch((e) =>
    operation.fail(e)
  );
  assert.ok(TikvError.is(error));
  assert.equal(error.kind, "unsupported");
});

test("runShards() fails with an undetermined error if any shard is undetermined at the deadline", async () => {
  const clock = new ManualClock();
  const operation = operationOn(clock, { timeoutMs: 100 });
  const work = async (shard: string, child: Operation): Promise<undefined> => {
    await untilAborted(child).catch((error) => {
      if (shard === "written") child.markUndetermined("in-flight");
      throw error;
    });
    return undefined;
  };
  const run = runShards(["read", "written"], work, { operation, concurrency: 2 }).catch((e) =>
    operation.fail(e)
  );
  const error = await clock.run(run);
  assert.ok(TikvError.is(error));
  assert.equal(error.kind, "undetermined");
  assert.equal(clock.pendingTimers, 0);
});

test("runShards() cancels every shard on abort and rethrows the reason", async () => {
  const stop = new AbortController();
  const operation = operationOn(new ManualClock(), { signal: stop.signal });
  const reason = new Error("the caller went away");
  let finishedCount = 0;
  const run = runShards([1, 2, 3], async (_, child) => {
    await untilAborted(child).finally(() => finishedCount++);
    return undefined;
  }, { operation, concurrency: 2 });
  stop.abort(reason);
  await assert.rejects(run, reason);
  assert.equal(finishedCount, 2);
});

test("[BO-006] runShards() backs off per shard and adds the longest total backoff to the operation", async () => {
  const clock = new ManualClock();
  const operation = operationOn(clock);
  await clock.run(runShards([1, 2, 3], async (shard, child) => {
    for (let i = 0; i < shard; i++) await child.backoffs.wait("regionMiss", undefined);
    return undefined;
  }, { operation, concurrency: 3 }));
  assert.equal(operation.backoffs.totalWaitMs, 2 + 4 + 8);
  assert.deepEqual(operation.backoffs.waits(), [{ reason: "regionMiss", count: 6, waitedMs: 2 + 6 + 14 }]);
});

test("runShards() remembers the lost write of an independent shard that was split", async () => {
  for (const [isIndependent, kind] of [[true, "undetermined"], [false, "overloaded"]] as const) {
    const operation = operationOn();
    const work = (shard: string, child: Operation): Promise<string[] | undefined> => {
      if (shard === "left") return Promise.reject(new TikvError("overloaded", "not sent"));
      if (shard !== "lost") return Promise.resolve(undefined);
      child.markUndetermined("in-flight");
      return Promise.resolve(["left", "right"]);
    };
    const error = await runShards(["lost", "other"], work, { operation, concurrency: 2, isIndependent })
      .catch((e) => operation.fail(e));
    assert.ok(TikvError.is(error));
    assert.equal(error.kind, kind);
  }
});
