// SPDX-License-Identifier: Apache-2.0

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import { nameOf } from "../../bytes/utf8.ts";
import {
  assertOfCluster,
  checkBoolean,
  checkCallEnd,
  checkFunction,
  checkNames,
  checkNumber,
  checkOneOf,
} from "../../config/checks.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import type { BufferLimits } from "../buffer/buffer_limits.ts";
import type { BackgroundTask } from "../identity.ts";
import { commonFields, type ContextOptions, usedFields } from "../context_options.ts";
import type { TransactionDetails } from "./details.ts";
import { checkPipelined, type PipelinedOptions, type PipelinedSettings } from "../pipelined/options.ts";
import type { CommitLag, CommitPath, CommitWait } from "../commit/run.ts";
import { checkRoutes, type ReplicaReadOptions, ROUTE_NAMES, type Routes } from "../snapshot/read_route.ts";

/** The information passed to `onCommit`. */
export interface CommitInfo {
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The commit timestamp; undefined on failure. */
  readonly commitTs: Timestamp | undefined;
  /** The commit protocol used or, on failure, selected so far. */
  readonly path: CommitPath;
  /** Whether async commit fell back to two-phase commit. */
  readonly hasAsyncFallback: boolean;
  /** Whether one-phase commit (1PC) fell back to another protocol. */
  readonly hasOnePcFallback: boolean;
  /** Commit-wait statistics, if the commit had to wait; see `commitWait`. */
  readonly lag: CommitLag | undefined;
  /** Why it failed; undefined when it did not. */
  readonly error: unknown;
}

/** A write that is about to be committed. */
export interface PlannedWrite {
  /** The full key, including any view prefix. */
  readonly key: Uint8Array;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** It was written by `insert()`. */
  readonly isInsert: boolean;
  /** The transaction has locked the key. */
  readonly isLocked: boolean;
}

/** Delays the commit until its timestamp exceeds a given one. */
export interface CommitWaitOptions {
  /** The timestamp that the commit timestamp must exceed. */
  readonly untilTs: Timestamp;
  /**
   * Maximum wait; a larger gap fails immediately.
   *
   * @default {1000} as in client-go
   */
  readonly timeoutMs?: number | undefined;
}

/** Options of a transaction. */
export interface BeginOptions extends CallOptions, ReplicaReadOptions, ContextOptions {
  /**
   * `optimistic` detects conflicts at commit. `pessimistic` locks keys beforehand, and contenders wait.
   *
   * @default {"optimistic"}
   */
  readonly mode?: "optimistic" | "pessimistic" | undefined;
  /**
   * Flushes writes while the transaction runs, so that it can be larger than memory. From 8 MiB on, writes
   * are flushed as locks whose values only this transaction sees; they still commit atomically. Use
   * `await txn.ready()` in the write loop to bound memory. A small transaction behaves as usual.
   *
   * Always optimistic: a conflict during a flush aborts the transaction. It cannot lock keys, run a
   * `statement()`, scan in reverse after writing, or roll back to a savepoint across a flush. `maxTotalBytes`
   * and `maxKeys` limit unflushed writes. Requires TiKV 8.1.
   *
   * @default {false}
   */
  readonly pipelined?: boolean | PipelinedOptions | undefined;
  /**
   * In a pessimistic transaction, the store grants a released lock to the next waiter with the latest value,
   * so later arrivals cannot overtake it. Otherwise all waiters retry.
   *
   * @default {true} ignored by stores without support
   */
  readonly fairLocking?: boolean | undefined;
  /**
   * Reads at an earlier timestamp, such as a snapshot's. Later writes by others cause a `write-conflict` on
   * keys that this transaction writes, or locks optimistically. Those keys are locked at commit, which costs
   * an extra round trip. A future timestamp is a `RangeError`; one below the GC safe point is
   * `snapshot-too-old`.
   *
   * @default the transaction's own start timestamp
   */
  readonly startTs?: Timestamp | undefined;
  /**
   * The commit protocol. `auto` uses one-phase commit (1PC) if all keys are in one region, async commit for
   * small transactions, and two-phase commit (2PC) otherwise. The other values restrict this choice.
   *
   * @default {"auto"}
   */
  readonly commit?: "auto" | "1pc" | "async" | "2pc" | undefined;
  /**
   * Skips one TSO request at commit. Dependent transactions remain ordered, but independent ones are no
   * longer guaranteed to be ordered in real time.
   *
   * @default {false}
   */
  readonly causalConsistency?: boolean | undefined;
  /** Delays the commit until its timestamp exceeds a given one. */
  readonly commitWait?: CommitWaitOptions | undefined;
  /**
   * Return false to reject the commit timestamp and fail with `txn-aborted`. Forces two-phase commit, the
   * only protocol in which the timestamp is known in advance.
   */
  readonly acceptsCommitTs?: ((commitTs: Timestamp) => boolean) | undefined;
  /**
   * Validates a precondition, such as a schema version, at a timestamp. If it throws, the commit fails with
   * that error and writes nothing.
   *
   * Two-phase commit passes the commit timestamp. Async commit and 1PC pass an estimate, which the commit
   * timestamp exceeds by at most two seconds. After a failed assertion it is called again with the current
   * time, since it may explain the failure.
   */
  readonly checkSchema?: ((ts: Timestamp) => void | PromiseLike<void>) | undefined;
  /**
   * Return false to exclude a write from the commit; any lock on its key is released. An exception fails the
   * commit.
   */
  readonly filter?: ((write: PlannedWrite) => boolean) | undefined;
  /**
   * Whether a commit that encounters a lock waits or fails with a conflict.
   *
   * @default {"resolve"}
   */
  readonly onLock?: "resolve" | "conflict" | undefined;
  /**
   * How strictly stores check `assertExists()` and `assertNotExists()`.
   *
   * @default {"fast"} only checks that need no extra read
   */
  readonly assertions?: "off" | "fast" | "strict" | undefined;
  /**
   * Whether writes are allowed on almost full or full disks.
   *
   * @default {"refuse"}
   */
  readonly onFullDisk?: "refuse" | "write-almost-full" | "write-full" | undefined;
  /**
   * Asks stores to sync writes to disk. TiKV 5.0 and later always do.
   *
   * @default {false}
   */
  readonly syncLog?: boolean | undefined;
  /**
   * A source tag visible in change feeds; see `exceptSource` of `client.changes()`. Use 16 to 255: TiCDC
   * reserves lower values, and feeds omit writes with higher ones.
   */
  readonly txnSource?: bigint | undefined;
  /**
   * Maximum size of a key plus its value. A larger write is rejected with `too-large`.
   *
   * @default `maxEntryBytes` of the client
   */
  readonly maxEntryBytes?: number | undefined;
  /**
   * Maximum total size of written keys and values. A write that exceeds it is rejected with `too-large`.
   * During commit the data is in memory twice, and stores hold a lock for every key.
   *
   * @default {104857600} 100 MiB, `txn-total-size-limit` of TiDB; client-go has no limit of its own
   */
  readonly maxTotalBytes?: number | undefined;
  /**
   * Maximum number of keys written or locked. Further keys are rejected with `too-large`.
   *
   * @default {1000000} each has about 50 bytes of overhead; client-go has no limit
   */
  readonly maxKeys?: number | undefined;
  /** Collects execution statistics, including reads. */
  readonly details?: TransactionDetails | undefined;
  /** Called with the write buffer's memory use in bytes whenever it changes. Exceptions are ignored. */
  readonly onMemoryChange?: ((memoryBytes: number) => void) | undefined;
  /** Called with the outcome of a non-empty commit. Exceptions are ignored. */
  readonly onCommit?: ((info: CommitInfo) => void) | undefined;
  /**
   * Called just before each background task starts, with a promise for its completion. The client's `close()`
   * waits a few seconds for these tasks.
   */
  readonly onBackground?: ((task: BackgroundTask) => void) | undefined;
}

/** {@linkcode BeginOptions} checked and completed. */
export interface TxnSettings {
  readonly isPessimistic: boolean;
  /** Undefined where nothing is written before the commit. */
  readonly pipelined: PipelinedSettings | undefined;
  readonly fairLocking: boolean;
  readonly startTs: Timestamp | undefined;
  readonly commit: "auto" | "1pc" | "async" | "2pc";
  readonly isCausal: boolean;
  readonly commitWait: CommitWait | undefined;
  readonly acceptsCommitTs: BeginOptions["acceptsCommitTs"];
  readonly checkSchema: BeginOptions["checkSchema"];
  readonly filter: BeginOptions["filter"];
  readonly failsOnLock: boolean;
  /** See {@linkcode CommitterOptions.yieldsToLocks}. */
  readonly yieldsToLocks?: boolean | undefined;
  readonly assertionLevel: AssertionLevel;
  /** Of all requests. */
  readonly context: ContextFields | undefined;
  /** Of those that write its data: with what changes how they are written. */
  readonly writeContext: ContextFields | undefined;
  /** Undefined where all reads go to the leader. */
  readonly routes: Routes | undefined;
  readonly limits: BufferLimits;
  readonly onCommit: BeginOptions["onCommit"];
  readonly onBackground: BeginOptions["onBackground"];
  readonly onMemoryChange: BeginOptions["onMemoryChange"];
  readonly details: TransactionDetails | undefined;
}

/** Checks options, whose names are among those that are known. */
export function checkBeginOptions(
  options: BeginOptions,
  { maxEntryBytes, labels }: {
    readonly maxEntryBytes: number;
    readonly labels: ReadonlyMap<string, string>;
  },
  known: ReadonlySet<string> = BEGIN_NAMES,
): TxnSettings {
  checkNames("the options of the transaction", options, known);
  checkCallEnd(options);
  for (const name of FUNCTIONS) checkFunction(name, options[name]);
  // Not `instanceof`: after a hot reload the class belongs to another copy of the module.
  if (options.details !== undefined && typeof options.details?.addAttempt !== "function") {
    throw new TypeError(`Cannot use ${nameOf(options.details)} as "details": expected TransactionDetails`);
  }
  const limits = {
    maxEntryBytes: options.maxEntryBytes ?? maxEntryBytes,
    maxTotalBytes: options.maxTotalBytes ?? DEFAULT_TOTAL_BYTES,
    maxKeys: options.maxKeys ?? DEFAULT_KEYS,
  };
  for (const [name, limit] of Object.entries(limits)) checkNumber(name, limit, { min: 1, max: Infinity });
  const pipelined = checkPipelined(options.pipelined);
  if (pipelined !== undefined) assertPipelined(options);
  return {
    pipelined,
    routes: checkRoutes(options, { isStale: false, labels }),
    isPessimistic: checkOneOf("mode", options.mode ?? "optimistic", MODES),
    fairLocking: checkBoolean("fairLocking", options.fairLocking ?? true),
    startTs: checkTs("startTs", options.startTs),
    commit: checkOneOf("commit", options.commit ?? "auto", COMMITS),
    isCausal: checkBoolean("causalConsistency", options.causalConsistency ?? false),
    commitWait: options.commitWait === undefined ? undefined : checkCommitWait(options.commitWait),
    acceptsCommitTs: options.acceptsCommitTs,
    checkSchema: options.checkSchema,
    filter: options.filter,
    failsOnLock: checkOneOf("onLock", options.onLock ?? "resolve", ON_LOCK),
    assertionLevel: checkOneOf("assertions", options.assertions ?? "fast", ASSERTION_LEVELS),
    ...contextsOf(options),
    limits,
    onCommit: options.onCommit,
    onBackground: options.onBackground,
    onMemoryChange: options.onMemoryChange,
    details: options.details,
  };
}

/** Refuses what cannot be had together with `pipelined`. */
function assertPipelined({ mode, startTs, filter, commit }: BeginOptions): void {
  const seen = mode === "pessimistic"
    ? ['mode: "pessimistic"', "it locks what it writes by itself"]
    : startTs !== undefined
    ? ["startTs", "it finds conflicts since its start only"]
    : filter !== undefined
    ? ["filter", "its writes are sent before the commit"]
    : commit === "1pc" || commit === "async"
    ? [`commit: "${commit}"`, "a large transaction is committed in two phases"]
    : undefined;
  if (seen === undefined) return;
  throw new TypeError(`Cannot use "pipelined" together with "${seen[0]}": ${seen[1]}`);
}

function contextsOf(options: BeginOptions): Pick<TxnSettings, "context" | "writeContext"> {
  const { txnSource } = options;
  if (txnSource !== undefined) {
    if (typeof txnSource !== "bigint") {
      throw new TypeError(`Cannot use ${nameOf(txnSource)} as "txnSource": expected a bigint`);
    }
    if (txnSource < 0n || txnSource > MAX_U64) {
      throw new RangeError(`Cannot use ${txnSource} as "txnSource": expected at most 64 bits`);
    }
  }
  const fields: ContextFields = {
    ...commonFields(options),
    syncLog: checkBoolean("syncLog", options.syncLog ?? false),
  };
  const ofWrites: ContextFields = {
    ...fields,
    diskFullOpt: checkOneOf("onFullDisk", options.onFullDisk ?? "refuse", DISK_FULL),
    txnSource,
    requestSource: fields.requestSource ?? (options.pipelined ? PIPELINED_SOURCE : undefined),
  };
  return { context: usedFields(fields), writeContext: usedFields(ofWrites) };
}

/** client-go's `PipelinedRequestSource`: dashboards know large transactions by it. */
const PIPELINED_SOURCE = "external_pdml";

/** Checks and completes what the commit has to wait for. */
export function checkCommitWait(wait: CommitWaitOptions): CommitWait {
  checkNames('"commitWait"', wait, WAIT_NAMES);
  const untilTs = checkTs("commitWait.untilTs", wait.untilTs);
  if (untilTs === undefined) throw new TypeError('Cannot use "commitWait": expected "untilTs" in it');
  const timeoutMs = checkNumber("commitWait.timeoutMs", wait.timeoutMs ?? 1_000, { min: 0, max: Infinity });
  return { untilTs, timeoutMs };
}

function checkTs(name: string, value: Timestamp | undefined): Timestamp | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(value)} as "${name}": expected a timestamp`);
  }
  assertOfCluster(name, value);
  return value;
}

const MODES = { "optimistic": false, "pessimistic": true };
const COMMITS = { "auto": "auto", "1pc": "1pc", "async": "async", "2pc": "2pc" } as const;
const ON_LOCK = { "resolve": false, "conflict": true };
const ASSERTION_LEVELS = {
  "off": AssertionLevel.Off,
  "fast": AssertionLevel.Fast,
  "strict": AssertionLevel.Strict,
} as const;
// `kvrpcpb.DiskFullOpt`.
const DISK_FULL = { "refuse": 0, "write-almost-full": 1, "write-full": 2 };

const MAX_U64 = 0xffff_ffff_ffff_ffffn;

const DEFAULT_TOTAL_BYTES = 100 * 1024 * 1024;
const DEFAULT_KEYS = 1_000_000;

const FUNCTIONS = [
  "onCommit",
  "onBackground",
  "onMemoryChange",
  "acceptsCommitTs",
  "checkSchema",
  "filter",
] as const;
const WAIT_NAMES: ReadonlySet<string> = new Set(["untilTs", "timeoutMs"]);
/** The options of a transaction that its caller ends. */
export const BEGIN_NAMES: ReadonlySet<string> = new Set(
  [
    ...ROUTE_NAMES,
    "signal",
    "timeoutMs",
    "mode",
    "pipelined",
    "fairLocking",
    "startTs",
    "commit",
    "causalConsistency",
    "commitWait",
    "acceptsCommitTs",
    "checkSchema",
    "filter",
    "onLock",
    "assertions",
    "priority",
    "onFullDisk",
    "syncLog",
    "resourceGroup",
    "resourceGroupTag",
    "requestSource",
    "txnSource",
    "maxEntryBytes",
    "maxTotalBytes",
    "maxKeys",
    "onCommit",
    "onBackground",
    "onMemoryChange",
    "details",
  ] as const satisfies readonly (keyof BeginOptions)[],
);
