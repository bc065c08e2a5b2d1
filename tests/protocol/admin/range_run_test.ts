// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type RangeProgress, type RangeTask } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";

const SPLIT_KEYS = ["c", "f", "k", "p", "t"];

async function withRegions(
  work: (client: Client) => Promise<void>,
  options: { readonly clusterId?: bigint } = {},
): Promise<void> {
  await using cluster = await Playground.start({ stores: 1, ...options });
  await using client = await connect(cluster, { dataMode: "txn" });
  await client.pd.splitRegions(SPLIT_KEYS);
  await work(client);
}

function nameOf({ range }: RangeTask): string {
  return `${utf8Decode(range.start)}-${utf8Decode(range.end)}`;
}

test("[TXN-180] [KV-014] [OBS-022] ranges.run() runs one task per region, clipped to the range, and reports progress", () =>
  withRegions(async (client) => {
    const taskNames: string[] = [];
    const progressReports: (RangeProgress | undefined)[] = [];
    const report = await client.ranges.run({ start: "b", end: "m" }, (task) => {
      taskNames.push(nameOf(task));
      task.count({ keys: 2, bytes: 10 });
    }, { concurrency: 2, countsRegions: true, onProgress: (progress) => progressReports.push(progress) });
    assert.deepEqual(taskNames.sort(), ["b-c", "c-f", "f-k", "k-m"]);
    const { elapsedMs: _, ...counters } = report;
    const expected = {
      regions: 4,
      tasks: 4,
      keys: 8,
      bytes: 40,
      cursor: undefined,
      totalRegions: 4,
      remainingMs: 0,
    };
    assert.deepEqual({ ...counters }, expected);
    assert.equal(progressReports.length, 4);
    assert.ok(progressReports.slice(0, 3).every((progress) => typeof progress?.cursor === "string"));
    assert.equal(progressReports.at(-1)?.cursor, undefined);
  }));

test("[TXN-180] regionsPerTask groups regions, and an empty range has no tasks", () =>
  withRegions(async (client) => {
    const taskNames: string[] = [];
    const { regions, tasks } = await client.ranges.run({}, (task) => {
      taskNames.push(`${nameOf(task)}:${task.regions}`);
    }, { regionsPerTask: 4, concurrency: 1 });
    assert.deepEqual({ seen: taskNames, regions, tasks }, { seen: ["-p:4", "p-:2"], regions: 6, tasks: 2 });
    const emptyReport = await client.ranges.run(
      { start: "c", end: "c" },
      () => assert.fail("there is no key"),
    );
    assert.deepEqual({ tasks: emptyReport.tasks, cursor: emptyReport.cursor }, {
      tasks: 0,
      cursor: undefined,
    });
  }));

test("[TXN-180] the first task failure aborts the other tasks, and the cursor resumes at the first incomplete task", () =>
  withRegions(async (client) => {
    const failure = new Error("the disk is full");
    const aborted: unknown[] = [];
    let cursor: string | undefined;
    const runPromise = client.ranges.run({}, async (task) => {
      const name = nameOf(task);
      if (name === "-c" || name === "k-p") return;
      // Tasks after the failed one run again on resume, even if they succeeded.
      if (name === "c-f") throw failure;
      await new Promise<void>((resolve) =>
        task.signal.addEventListener("abort", () => {
          aborted.push(task.signal.reason);
          resolve();
        })
      );
    }, { concurrency: 4, onProgress: (progress) => cursor = progress.cursor });
    await assert.rejects(runPromise, (error) => error === failure);
    assert.deepEqual(aborted, [failure]);
    const resumedTaskNames: string[] = [];
    await client.ranges.run({}, (task) => resumedTaskNames.push(nameOf(task)), { cursor, concurrency: 1 });
    assert.deepEqual(resumedTaskNames, ["c-f", "f-k", "k-p", "p-t", "t-"]);
  }));

test("[TXN-180] a task that ignores its signal does not delay an abort, a timeout or close()", () =>
  withRegions(async (client) => {
    const controller = new AbortController();
    const reason = new Error("enough");
    const started = Promise.withResolvers<void>();
    const hangingTask = (): Promise<never> => {
      started.resolve();
      return new Promise(() => {});
    };
    const aborted = client.ranges.run({}, hangingTask, { signal: controller.signal });
    await started.promise;
    controller.abort(reason);
    await assert.rejects(aborted, (error) => error === reason);
    await assert.rejects(client.ranges.run({}, hangingTask, { timeoutMs: 20 }), hasKind("timeout"));
    const closed = assert.rejects(client.ranges.run({}, hangingTask), hasKind("closed"));
    await client.close();
    await closed;
  }));

test("[TXN-180] tasks have no gaps or overlaps if regions split during the run", () =>
  withRegions(async (client) => {
    const taskNames: string[] = [];
    await client.ranges.run({}, async (task) => {
      if (taskNames.length === 0) await client.pd.splitRegions(["a", "d", "g", "q", "x"]);
      taskNames.push(nameOf(task));
    }, { concurrency: 1 });
    const bounds = taskNames.map((name) => name.split("-"));
    assert.equal(bounds[0]?.[0], "");
    assert.equal(bounds.at(-1)?.[1], "");
    for (const [index, [start]] of bounds.entries()) {
      if (index > 0) assert.equal(start, bounds[index - 1]?.[1]);
    }
  }));

test("[TXN-180] a cursor from another range or cluster is rejected before any task runs", async () => {
  const fail = (): never => assert.fail("nothing is to be done");
  let cursor: string | undefined;
  await withRegions(async (client) => {
    const onProgress = (progress: RangeProgress): void => void (cursor ??= progress.cursor);
    await client.ranges.run({}, () => {}, { concurrency: 1, onProgress });
    await assert.rejects(client.ranges.run({ start: "b" }, fail, { cursor }), RangeError);
    await assert.rejects(client.ranges.run({}, fail, { cursor: `${cursor}x` }), RangeError);
  });
  assert.ok(cursor !== undefined);
  await withRegions(async (client) => {
    await assert.rejects(client.ranges.run({}, fail, { cursor }), {
      name: "RangeError",
      message: /another cluster or keyspace/,
    });
  }, { clusterId: 77n });
});

test("[TXN-180] a cursor from another keyspace is rejected", async () => {
  const cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["one", "two"] });
  const [firstClient, secondClient] = await Promise.all(
    ["one", "two"].map((keyspace) => connect(cluster, { keyspace, dataMode: "txn" })),
  );
  try {
    assert.ok(firstClient !== undefined && secondClient !== undefined);
    await firstClient.pd.splitRegions(["m"]);
    let cursor: string | undefined;
    const onProgress = (progress: RangeProgress): void => void (cursor ??= progress.cursor);
    await firstClient.ranges.run({}, () => {}, { concurrency: 1, onProgress });
    assert.ok(cursor !== undefined);
    await assert.rejects(secondClient.ranges.run({}, () => {}, { cursor }), RangeError);
    const taskNames: string[] = [];
    await firstClient.ranges.run({}, (task) => taskNames.push(nameOf(task)), { cursor });
    assert.deepEqual(taskNames, ["m-"]);
  } finally {
    await firstClient?.close();
    await secondClient?.close();
    await cluster.close();
  }
});

test("[TXN-180] ranges.run() rejects invalid arguments", () =>
  withRegions(async (client) => {
    const work = () => {};
    await assert.rejects(client.ranges.run({ start: "m", end: "b" }, work), RangeError);
    await assert.rejects(client.ranges.run({}, undefined as never), TypeError);
    await assert.rejects(client.ranges.run({}, work, { concurrency: 0 }), RangeError);
    await assert.rejects(client.ranges.run({}, work, { regionsPerTask: 1.5 }), RangeError);
    await assert.rejects(client.ranges.run({}, work, { paralel: 1 } as never), TypeError);
    for (const count of [{ key: 1 }, { keys: "1" }]) {
      await assert.rejects(client.ranges.run({}, (task) => task.count(count as never)), TypeError);
    }
    await assert.rejects(client.ranges.run({}, (task) => task.count({ bytes: NaN })), RangeError);
  }));
