// SPDX-License-Identifier: Apache-2.0
// `ranges.run()`: runs a user callback over the regions of a range.

import type { Operation } from "../async/operation/operation.ts";
import { concatBytes } from "../bytes/concat.ts";
import { crc64 } from "../bytes/crc64.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import {
  contains,
  copyRange,
  isEmptyRange,
  type KeyRange,
  type RangeInput,
  toRange,
} from "../bytes/key_range.ts";
import { describeType, utf8Encode } from "../bytes/utf8.ts";
import * as schema from "../config/schema.ts";
import type { CallOptions } from "../types.ts";
import { decodeCursor, encodeCursor } from "./cursor.ts";
import { runSubranges } from "./range_task.ts";
import { longCallOptions, runOperation } from "../observe/lifecycle.ts";
import type { Session } from "./dispatch.ts";

/** The work done by a task, for {@linkcode RangeTask.count}. */
export interface RangeStats {
  /** @default {0} */
  readonly keys?: number | undefined;
  /** @default {0} */
  readonly bytes?: number | undefined;
}

/** The subrange handled by one invocation of the callback. */
export interface RangeTask {
  /** The task's key range; an empty `end` is unbounded. */
  readonly range: KeyRange;
  /**
   * Number of regions covered. With `byBuckets`, a region is counted only in the task for its last bucket.
   */
  readonly regions: number;
  /** Aborted when another task fails, the job times out or the caller cancels it. */
  readonly signal: AbortSignal;
  /** Adds to the statistics. */
  count(done: RangeStats): void;
}

/** The progress of a range job. */
export interface RangeProgress {
  /** Number of completed regions. */
  readonly regions: number;
  /** Number of completed tasks. */
  readonly tasks: number;
  /** Total keys reported by tasks. */
  readonly keys: number;
  /** Total bytes reported by tasks. */
  readonly bytes: number;
  /** Time since the job started. */
  readonly elapsedMs: number;
  /**
   * Cursor for resuming; undefined when the job is complete. Tasks after the first unfinished one are
   * repeated on resume.
   */
  readonly cursor: string | undefined;
  /** Total number of regions, if they were counted. */
  readonly totalRegions: number | undefined;
  /** Estimated time remaining, if regions were counted. */
  readonly remainingMs: number | undefined;
}

/** Options for {@linkcode Ranges.run}. */
export interface RangeRunOptions extends CallOptions {
  /**
   * Timeout for the whole job.
   *
   * @default {Infinity} calls in the callback have their own timeouts
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Maximum concurrent tasks.
   *
   * @default the client's `regionConcurrency`
   */
  readonly concurrency?: number | undefined;
  /**
   * Regions per task. Increase it when tasks have a high fixed cost.
   *
   * @default {1}
   */
  readonly regionsPerTask?: number | undefined;
  /**
   * Creates one task per bucket (about 50 MiB) for large regions that have buckets
   * (`coprocessor.enable-region-bucket`). Requires one region per task.
   *
   * @default {false}
   */
  readonly byBuckets?: boolean | undefined;
  /** Resumes a job over the same range from {@linkcode RangeProgress.cursor}. */
  readonly cursor?: string | undefined;
  /**
   * Counts regions first, so that progress includes an estimate. Costs one PD request per 256 regions.
   *
   * @default {false}
   */
  readonly countsRegions?: boolean | undefined;
  /** Called after each task. An exception aborts the job. */
  readonly onProgress?: ((progress: RangeProgress) => void) | undefined;
}

export interface RangeRunContext {
  readonly session: Session;
  readonly defaults: CallOptions;
  /** Identifies the cluster and keyspace, so that a cursor from a different one is rejected. */
  readonly scopeId: string;
  readonly countRegions: (range: KeyRange, operation: Operation) => Promise<number>;
}

/** Implements {@linkcode Ranges.run}. */
export async function runOnRange(
  { session, defaults, scopeId, countRegions }: RangeRunContext,
  { range: input, work }: {
    readonly range: RangeInput;
    readonly work: (task: RangeTask) => Promise<unknown> | unknown;
  },
  options: RangeRunOptions = {},
): Promise<RangeProgress> {
  const {
    cursor,
    onProgress,
    regionsPerTask,
    byBuckets,
    countsRegions,
    concurrency = session.routing.concurrency,
  } = RUN_SCHEMA.ofCall(options);
  if (typeof work !== "function") {
    throw new TypeError(`Cannot run ${describeType(work)}: expected a function`);
  }
  if (byBuckets && regionsPerTask > 1) {
    throw new TypeError('Cannot use "byBuckets" with several regions for each task: expected one of them');
  }
  const fullRange = toRange(input);
  const scopeHash = hashScope(scopeId);
  const range = cursor === undefined ? fullRange : rangeAfterCursor(fullRange, scopeHash, cursor);
  const cursorAt = (key: Uint8Array): string =>
    encodeCursor({ range: fullRange, isReverse: false }, concatBytes(scopeHash, key));

  const start = longCallOptions(session, { name: "ranges.run", options, defaults });
  return await runOperation(session, start, async (operation) => {
    const totalRegions = countsRegions && !isEmptyRange(range)
      ? await countRegions(range, operation)
      : undefined;
    const { clock } = operation.environment;
    const startedAt = clock.now();
    let regions = 0, tasks = 0, keys = 0, bytes = 0;
    const progressAt = (nextCursor: string | undefined): RangeProgress => {
      const remainingRegions = totalRegions === undefined ? undefined : Math.max(0, totalRegions - regions);
      const workMs = clock.now() - startedAt;
      return attachToJsonDeep({
        regions,
        tasks,
        keys,
        bytes,
        elapsedMs: Math.round(operation.deadline.elapsedMs()),
        cursor: nextCursor,
        totalRegions,
        remainingMs: nextCursor === undefined
          ? (remainingRegions === undefined ? undefined : 0)
          : remainingRegions === undefined || regions === 0
          ? undefined
          : Math.round(workMs / regions * remainingRegions),
      });
    };
    await runSubranges(session.routing.regions, {
      range,
      regionsPerTask,
      byBuckets,
      concurrency,
      lookupMs: session.settings.timeoutMs,
      work: async (subrange, { deadline }) => {
        const abortController = new AbortController();
        const removeListener = deadline.onExpired(
          ACTION_DESCRIPTION,
          (reason) => abortController.abort(reason),
        );
        let taskStats = { keys: 0, bytes: 0 };
        const task: RangeTask = {
          ...subrange,
          range: copyRange(subrange.range),
          signal: abortController.signal,
          count: (done) => {
            const { keys, bytes } = STATS_SCHEMA.read("what is counted", done);
            taskStats = { keys: taskStats.keys + keys, bytes: taskStats.bytes + bytes };
          },
        };
        try {
          // A callback that ignores its signal must not block the caller.
          await deadline.race(Promise.resolve().then(() => work(task)), ACTION_DESCRIPTION);
        } finally {
          removeListener();
        }
        keys += taskStats.keys;
        bytes += taskStats.bytes;
      },
      onDone: (subrange, checkpointKey) => {
        regions += subrange.regions;
        tasks++;
        onProgress?.(progressAt(checkpointKey === undefined ? undefined : cursorAt(checkpointKey)));
      },
    }, operation);
    return progressAt(undefined);
  });
}

function hashScope(scopeId: string): Uint8Array {
  const scopeHash = new Uint8Array(SCOPE_HASH_BYTES);
  new DataView(scopeHash.buffer).setBigUint64(0, crc64(utf8Encode(scopeId)));
  return scopeHash;
}

function rangeAfterCursor(fullRange: KeyRange, scopeHash: Uint8Array, cursor: string): KeyRange {
  const body = decodeCursor({ range: fullRange, isReverse: false }, cursor);
  if (!scopeHash.every((byte, index) => byte === body[index])) {
    throw new RangeError(
      'Cannot use "cursor": it belongs to another cluster or keyspace, or to a scan; ' +
        "expected one from a job over the same range, cluster and keyspace",
    );
  }
  const start = body.slice(SCOPE_HASH_BYTES);
  // A forged cursor must not escape the range.
  if (!contains(fullRange, start)) {
    throw new RangeError('Cannot use "cursor": its key is outside of the range');
  }
  return { start, end: fullRange.end };
}

const ACTION_DESCRIPTION = "work on a range";
const SCOPE_HASH_BYTES = 8;
const countField = schema.number(0).default(0).orNull();
const STATS_SCHEMA = schema.object<Partial<RangeStats>>({ keys: countField, bytes: countField });
const RUN_SCHEMA = schema.call<RangeRunOptions, Pick<RangeRunOptions, "concurrency">>({
  concurrency: schema.integer(1, 2 ** 16),
  regionsPerTask: schema.integer(1, 2 ** 20).default(1),
  byBuckets: schema.boolean.default(false),
  cursor: schema.any(),
  countsRegions: schema.boolean.default(false),
  onProgress: schema.callback(),
});
