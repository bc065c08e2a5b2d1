// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../../bytes/utf8.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { assertValidTs } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import { MAX_PAGE_LIMIT, SCAN_OPTIONS_SCHEMA, type ScanDefaults } from "../../plan/scan_options.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import { type CallOptions, MAX_TS, type Timestamp } from "../../types.ts";
import {
  type CheckedContext,
  CONTEXT_FIELDS,
  type ContextOptions,
  omitIfDefault,
  pickContextOptions,
} from "../context_options.ts";
import type { ReadDetails } from "./read_details.ts";
import type { ReadScanOptions } from "./reader.ts";
import {
  type CheckedReplicaOptions,
  createReplicaPolicy,
  REPLICA_READ_FIELDS,
  type ReplicaPolicy,
  type ReplicaReadOptions,
} from "./read_route.ts";

/** The isolation level of a snapshot's reads. Transactions use `TransactionIsolation`. */
export type ReadIsolation = "snapshot" | "read-committed" | "read-committed-check-ts";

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
   * Bounded staleness; an alternative to `ts`. Reads at the minimum safe timestamp of the stores, but at most
   * this many milliseconds in the past. If `replicaRead` selects stores by label, only those stores count.
   * Safe timestamps are refreshed on demand, at most every two seconds.
   *
   * @default {undefined}
   */
  readonly maxStaleMs?: number | undefined;
  /**
   * Lets any replica that has caught up to the timestamp serve the read locally; otherwise the leader serves
   * it. Intended for a `ts` at least a few seconds old. It does not change the result.
   *
   * @default `true` if `staleMs` or `maxStaleMs` is set, otherwise `false`
   */
  readonly staleRead?: boolean | undefined;
  /**
   * The isolation level of the reads.
   *
   * - `"snapshot"`: snapshot isolation. Waits for or resolves locks.
   * - `"read-committed"`: ignores locks, so a read may see part of a transaction.
   * - `"read-committed-check-ts"`: fails with `write-conflict` if it encounters a newer version or a write
   *   lock.
   *
   * @default {"snapshot"}
   */
  readonly isolation?: ReadIsolation | undefined;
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

/** Snapshot scan options. */
export interface SnapshotScanOptions<K = never> extends ReadScanOptions<K> {
  /**
   * Samples about every n-th key, to estimate the key distribution. The count restarts on each page.
   *
   * @default {0} no sampling
   */
  readonly sampleStep?: number | undefined;
}

/** Validated {@linkcode SnapshotOptions}, without the timestamp. */
export interface SnapshotSettings {
  /** Request context fields; undefined if all have their defaults. */
  readonly context: ContextFields | undefined;
  /** Undefined if all reads go to the leader. */
  readonly routes: ReplicaPolicy | undefined;
  readonly firstAttemptTimeoutMs: number | undefined;
  readonly cacheBytes: number;
  readonly details: ReadDetails | undefined;
  /** Whether the timestamp may come from a lock. If it is ahead of the TSO, reads then wait instead of failing. */
  readonly waitsForTso?: boolean | undefined;
}

/** Selects the read timestamp. If no field is set, it is fetched from the TSO. */
export interface ReadTsOptions {
  readonly ts?: Timestamp | undefined;
  readonly staleMs?: number | undefined;
  readonly maxStaleMs?: number | undefined;
}

/** Validates snapshot options. `labels` are the client's location labels. */
export function checkSnapshotOptions(
  options: SnapshotOptions,
  labels: ReadonlyMap<string, string>,
): SnapshotSettings & ReadTsOptions {
  const checked = SNAPSHOT_OPTIONS_SCHEMA.read("the options of the snapshot", options);
  const {
    ts,
    staleMs,
    maxStaleMs,
    isolation,
    fillCache,
    taskId,
    firstAttemptTimeoutMs,
    cacheBytes,
    details,
  } = checked;
  const tsOptionNames = (["ts", "staleMs", "maxStaleMs"] as const).filter((name) =>
    checked[name] !== undefined
  );
  if (tsOptionNames.length > 1) {
    throw new TypeError(`Cannot use "${tsOptionNames.join('" and "')}" together: expected one of them`);
  }
  const hasStaleness = staleMs !== undefined || maxStaleMs !== undefined;
  const isStale = checked.staleRead ?? hasStaleness;
  if (isStale && !hasStaleness && (ts === undefined || ts === MAX_TS)) {
    throw new TypeError(
      'Cannot use "staleRead" for current data: expected a "ts", "staleMs" or "maxStaleMs"',
    );
  }
  const context = omitIfDefault({
    ...pickContextOptions(checked),
    isolationLevel: isolation,
    notFillCache: !fillCache,
    taskId,
  });
  const routes = createReplicaPolicy(checked, { isStale, labels });
  return { ts, staleMs, maxStaleMs, context, routes, firstAttemptTimeoutMs, cacheBytes, details };
}

/** Returns a transaction's read settings, with only the context fields that apply to reads. */
export function txnSnapshotSettings(
  context: ContextFields | undefined,
  routes: ReplicaPolicy | undefined,
  { details, waitsForTso }: Partial<Pick<SnapshotSettings, "details" | "waitsForTso">> = {},
): SnapshotSettings {
  return {
    ...NO_PRETENURE,
    context: context && pickContextOptions(context),
    routes,
    firstAttemptTimeoutMs: undefined,
    cacheBytes: DEFAULT_CACHE_BYTES,
    details,
    waitsForTso,
  };
}

/** Validates the `ts` option and maps `"latest"` to `MAX_TS`. */
export function checkReadTs(ts: Timestamp | "latest" | undefined): Timestamp | undefined {
  if (ts === undefined) return undefined;
  if (ts === "latest") return MAX_TS as Timestamp;
  if (typeof ts !== "bigint") {
    throw new TypeError(`Cannot use ${describeType(ts)} as "ts": expected a timestamp or "latest"`);
  }
  // Reject reserved timestamps other than `MAX_TS`; they have special meanings in TiKV.
  if (ts !== MAX_TS) assertValidTs("ts", ts);
  return ts;
}

/** `kvrpcpb.IsolationLevel`. */
export const ISOLATION_LEVELS = {
  "snapshot": 0,
  "read-committed": 1,
  "read-committed-check-ts": 2,
} as const satisfies Record<ReadIsolation, number>;

const DEFAULT_CACHE_BYTES = 16 * 1024 * 1024;

export const SNAPSHOT_SCAN_SCHEMA: schema.Of<SnapshotScanOptions<unknown>, ScanDefaults> = schema.object<
  SnapshotScanOptions<unknown>,
  ScanDefaults
>({
  ...SCAN_OPTIONS_SCHEMA.fields,
  sampleStep: schema.integer(0, MAX_PAGE_LIMIT).default(0),
});

interface ConvertedSnapshotOptions extends schema.Call, CheckedReplicaOptions, CheckedContext {
  ts: Timestamp | undefined;
  staleMs: number | undefined;
  maxStaleMs: number | undefined;
  staleRead: boolean | undefined;
  isolation: number;
  firstAttemptTimeoutMs: number | undefined;
}

const SNAPSHOT_OPTIONS_SCHEMA = schema.object<SnapshotOptions, ConvertedSnapshotOptions>({
  ...schema.CALL,
  ...REPLICA_READ_FIELDS,
  ...CONTEXT_FIELDS,
  ts: schema.custom((_, ts) => checkReadTs(ts)),
  staleMs: schema.integer(1),
  maxStaleMs: schema.integer(1),
  staleRead: schema.boolean,
  isolation: schema.lookup(ISOLATION_LEVELS).default(ISOLATION_LEVELS.snapshot).orNull(),
  fillCache: schema.boolean.default(true).orNull(),
  taskId: schema.bigint(),
  firstAttemptTimeoutMs: schema.duration,
  cacheBytes: schema.number(0, Number.MAX_SAFE_INTEGER).default(DEFAULT_CACHE_BYTES),
  details: schema.asGiven((name, details) => {
    // Not `instanceof`: after a hot reload the class belongs to another copy of the module.
    if (typeof details?.addReply === "function") return;
    throw new TypeError(`Cannot use ${describeType(details)} as "${name}": expected a ReadDetails`);
  }),
});
