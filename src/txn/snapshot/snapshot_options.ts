// SPDX-License-Identifier: Apache-2.0

import { nameOf } from "../../bytes/utf8.ts";
import {
  assertOfCluster,
  CALL_NAMES,
  checkBoolean,
  checkCallEnd,
  checkNames,
  checkNumber,
  checkOneOf,
  checkTimeout,
} from "../../config/checks.ts";
import { type CheckedScan, checkScanOptions, PAGE_RULE, SCAN_NAMES } from "../../plan/scan_options.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import { commonFields, type ContextOptions, usedFields } from "../context_options.ts";
import { MAX_TS } from "../timestamps.ts";
import type { ReadDetails } from "./read_details.ts";
import type { ReadScanOptions } from "./reader.ts";
import { checkRoutes, type ReplicaReadOptions, ROUTE_NAMES, type Routes } from "./read_route.ts";

/** The isolation level of a read. */
export type IsolationLevel = "snapshot" | "read-committed" | "read-committed-check-ts";

/** Options of a snapshot. */
export interface SnapshotOptions extends CallOptions, ReplicaReadOptions, ContextOptions {
  /**
   * The read timestamp. `"latest"` skips the TSO request and reads the newest committed version; it caches
   * nothing and allows only single-key reads such as `get` and `has`, because several keys could be
   * inconsistent. A future timestamp is a `RangeError`; the check costs a TSO request unless the client has
   * seen a later timestamp.
   *
   * @default a new timestamp
   */
  readonly ts?: Timestamp | "latest" | undefined;
  /**
   * Reads this many milliseconds in the past, instead of at `ts`. Usually needs no TSO request, and implies
   * {@linkcode SnapshotOptions.staleRead}.
   *
   * @default {undefined}
   */
  readonly staleMs?: number | undefined;
  /**
   * Bounded staleness, instead of `ts`: reads at the safe timestamp of the stores (or those matching the
   * labels of `replicaRead`), but no further back than this. While in use, safe timestamps are polled every
   * two seconds.
   *
   * @default {undefined}
   */
  readonly maxStaleMs?: number | undefined;
  /**
   * Lets any replica that has caught up to the timestamp serve the read locally; otherwise the leader serves
   * it. Intended for a `ts` at least a few seconds old. It does not change the result.
   *
   * @default {false} true with `staleMs` and `maxStaleMs`
   */
  readonly staleRead?: boolean | undefined;
  /**
   * - `"snapshot"`: snapshot isolation. Waits for or resolves locks.
   * - `"read-committed"`: ignores locks, so it may see part of a transaction.
   * - `"read-committed-check-ts"`: the same, but fails with `write-conflict` on newer data.
   *
   * @default {"snapshot"}
   */
  readonly isolation?: IsolationLevel | undefined;
  /**
   * Whether reads fill the stores' block cache. Use `false` for one-off reads such as backups.
   *
   * @default {true}
   */
  readonly fillCache?: boolean | undefined;
  /** Reads with the same ID are scheduled as one task on a store. */
  readonly taskId?: bigint | undefined;
  /**
   * Timeout for the first attempt of each read, after which another replica is tried without this limit.
   *
   * @default {undefined} `attemptTimeoutMs` of the client, as for all attempts
   */
  readonly firstAttemptTimeoutMs?: number | undefined;
  /**
   * Size of the cache for `get` and `batchGet` results; 0 disables it.
   *
   * @default {16777216} 16 MiB; client-go keeps up to 10 GiB
   */
  readonly cacheBytes?: number | undefined;
  /** Collects execution statistics of the reads. */
  readonly details?: ReadDetails | undefined;
}

/** Options of a scan of a snapshot. */
export interface SnapshotScanOptions<K = never> extends ReadScanOptions<K> {
  /**
   * Samples about every n-th key, to estimate the key distribution. The count restarts on each page.
   *
   * @default {0} all of them
   */
  readonly sampleStep?: number | undefined;
}

/** {@linkcode SnapshotOptions} checked and completed, without the timestamp. */
export interface SnapshotSettings {
  /** What requests say of themselves; undefined when that is nothing. */
  readonly context: ContextFields | undefined;
  /** Undefined where all reads go to the leader. */
  readonly routes: Routes | undefined;
  readonly firstAttemptTimeoutMs: number | undefined;
  readonly cacheBytes: number;
  readonly details: ReadDetails | undefined;
}

/** The moment of a snapshot; no field for a new timestamp. */
export interface Moment {
  readonly ts?: Timestamp | undefined;
  readonly staleMs?: number | undefined;
  readonly maxStaleMs?: number | undefined;
}

/** Checks which moment a snapshot shows. */
export function checkMoment({ ts, staleMs, maxStaleMs }: SnapshotOptions): Moment {
  const given = Object.entries({ ts, staleMs, maxStaleMs }).filter(([, value]) => value !== undefined);
  if (given.length > 1) {
    const names = given.map(([name]) => `"${name}"`).join(" and ");
    throw new TypeError(`Cannot use ${names} together: expected one of them`);
  }
  return {
    ts: checkReadTs(ts),
    staleMs: staleMs === undefined ? undefined : checkNumber("staleMs", staleMs, STALE_RULE),
    maxStaleMs: maxStaleMs === undefined ? undefined : checkNumber("maxStaleMs", maxStaleMs, STALE_RULE),
  };
}

/** Checks options of a snapshot; `labels` say where the client is. */
export function checkSnapshotOptions(
  options: SnapshotOptions,
  labels: ReadonlyMap<string, string>,
): SnapshotSettings {
  checkNames("the options of the snapshot", options, SNAPSHOT_NAMES);
  checkCallEnd(options);
  const { firstAttemptTimeoutMs, cacheBytes = DEFAULT_CACHE_BYTES, details } = options;
  // Not `instanceof`: after a hot reload the class belongs to another copy of the module.
  if (details !== undefined && typeof details?.addReply !== "function") {
    throw new TypeError(`Cannot use ${nameOf(details)} as "details": expected a ReadDetails`);
  }
  return {
    context: contextOf(options),
    routes: checkRoutes(options, { isStale: checkStale(options), labels }),
    firstAttemptTimeoutMs: firstAttemptTimeoutMs === undefined
      ? undefined
      : checkTimeout("firstAttemptTimeoutMs", firstAttemptTimeoutMs),
    cacheBytes: checkNumber("cacheBytes", cacheBytes, { min: 0, max: Number.MAX_SAFE_INTEGER }),
    details,
  };
}

/** How a transaction reads: with those of its fields that are for reads as well. */
export function transactionReads(
  context: ContextFields | undefined,
  routes: Routes | undefined,
): SnapshotSettings {
  const ofReads = context === undefined ? undefined : {
    priority: context.priority,
    resourceGroup: context.resourceGroup,
    resourceGroupTag: context.resourceGroupTag,
    requestSource: context.requestSource,
  };
  return {
    context: ofReads,
    routes,
    firstAttemptTimeoutMs: undefined,
    cacheBytes: DEFAULT_CACHE_BYTES,
    details: undefined,
  };
}

/** The timestamp of a snapshot as requests have it; undefined for a new one. */
export function checkReadTs(ts: Timestamp | "latest" | undefined): Timestamp | undefined {
  if (ts === undefined) return undefined;
  if (ts === "latest") return MAX_TS as Timestamp;
  if (typeof ts !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(ts)} as "ts": expected a timestamp or "latest"`);
  }
  // What is above is reserved: the largest is "latest", the others mean something to stores.
  if (ts !== MAX_TS) assertOfCluster("ts", ts);
  return ts;
}

/** Checks options of a scan. */
export function checkSnapshotScan(
  options: SnapshotScanOptions<unknown> | undefined,
): CheckedScan & { readonly sampleStep: number } {
  const { sampleStep = 0 } = options ?? {};
  return {
    ...checkScanOptions(options, SNAPSHOT_SCAN_NAMES),
    sampleStep: checkNumber("sampleStep", sampleStep, { ...PAGE_RULE, min: 0 }),
  };
}

function checkStale({ ts, staleMs, maxStaleMs, staleRead }: SnapshotOptions): boolean {
  const isPast = staleMs !== undefined || maxStaleMs !== undefined;
  if (staleRead === undefined || !checkBoolean("staleRead", staleRead)) return staleRead ?? isPast;
  if (isPast || (ts !== undefined && ts !== "latest" && ts !== MAX_TS)) return true;
  throw new TypeError('Cannot use "staleRead" for current data: expected a "ts", "staleMs" or "maxStaleMs"');
}

function contextOf(options: SnapshotOptions): ContextFields | undefined {
  const { taskId } = options;
  if (taskId !== undefined && typeof taskId !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(taskId)} as "taskId": expected a bigint`);
  }
  return usedFields({
    ...commonFields(options),
    isolationLevel: checkOneOf("isolation", options.isolation ?? "snapshot", ISOLATION_LEVELS),
    notFillCache: !checkBoolean("fillCache", options.fillCache ?? true),
    taskId,
  });
}

// `kvrpcpb.IsolationLevel`.
const ISOLATION_LEVELS = {
  "snapshot": 0,
  "read-committed": 1,
  "read-committed-check-ts": 2,
} as const satisfies Record<IsolationLevel, number>;

const DEFAULT_CACHE_BYTES = 16 * 1024 * 1024;

const STALE_RULE = { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true };

const SNAPSHOT_SCAN_NAMES: ReadonlySet<string> = new Set([...SCAN_NAMES, "sampleStep"]);
const SNAPSHOT_NAMES: ReadonlySet<string> = new Set([
  ...CALL_NAMES,
  ...ROUTE_NAMES,
  "ts",
  "staleMs",
  "maxStaleMs",
  "staleRead",
  "isolation",
  "priority",
  "fillCache",
  "taskId",
  "resourceGroup",
  "resourceGroupTag",
  "requestSource",
  "firstAttemptTimeoutMs",
  "cacheBytes",
  "details",
]);
