// SPDX-License-Identifier: Apache-2.0

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import { describeType } from "../../bytes/utf8.ts";
import * as schema from "../../config/schema.ts";
import type { Settings } from "../../config/settings.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import type { CallOptions, Timestamp, TransactionIsolation } from "../../types.ts";
import type { BufferLimits } from "../buffer/buffer_limits.ts";
import type { BackgroundTask } from "../context.ts";
import {
  type CheckedContext,
  CONTEXT_FIELDS,
  type ContextOptions,
  omitIfDefault,
  pickContextOptions,
} from "../context_options.ts";
import type { RangeLockRole } from "../serializable/range_queue.ts";
import type { TransactionDetails } from "./details.ts";
import { checkPipelined, type PipelinedOptions, type PipelinedSettings } from "../pipelined/options.ts";
import type { CommitLag, CommitPath, CommitWait } from "../commit/commit_state.ts";
import {
  type CheckedReplicaOptions,
  createReplicaPolicy,
  REPLICA_READ_FIELDS,
  type ReplicaPolicy,
  type ReplicaReadOptions,
} from "../snapshot/read_route.ts";

/** The information passed to `onCommit`. */
export interface CommitInfo {
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The commit timestamp; undefined on failure. */
  readonly commitTs: Timestamp | undefined;
  /** The commit protocol. On failure, the protocol that was being attempted. */
  readonly path: CommitPath;
  /** Whether async commit fell back to two-phase commit. */
  readonly hasAsyncFallback: boolean;
  /** Whether one-phase commit (1PC) fell back to another protocol. */
  readonly hasOnePcFallback: boolean;
  /** Commit-wait statistics, if the commit had to wait; see `commitWait`. */
  readonly lag: CommitLag | undefined;
  /** The error; undefined on success. */
  readonly error: unknown;
}

/** A write that is about to be committed. */
export interface PlannedWrite {
  /** The full key, including any view prefix. */
  readonly key: Uint8Array;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** Whether it was written by `insert()`. */
  readonly isInsert: boolean;
  /** Whether the transaction has locked the key. */
  readonly isLocked: boolean;
}

/** Delays the commit until its timestamp exceeds a given one. */
export interface CommitWaitOptions {
  /** The timestamp that the commit timestamp must exceed. */
  readonly untilTs: Timestamp;
  /**
   * Maximum wait in milliseconds. The commit fails immediately if `untilTs` is further ahead than this.
   *
   * @default {1000} as in client-go
   */
  readonly timeoutMs?: number | undefined;
}

/** Options of a transaction. */
export interface BeginOptions extends CallOptions, ReplicaReadOptions, ContextOptions {
  /**
   * `optimistic` detects conflicts at commit. `pessimistic` locks keys before the commit, so conflicting
   * transactions wait for each other.
   *
   * @default {"optimistic"}
   */
  readonly mode?: "optimistic" | "pessimistic" | undefined;
  /**
   * The isolation level. `serializable` re-executes the transaction's reads at its commit timestamp, and
   * fails with `write-conflict` if a result differs. This prevents write skew and phantoms, in both
   * optimistic and pessimistic mode.
   *
   * Validation requires two-phase commit and one more round trip. It is skipped if the transaction writes
   * every key that it reads, or is read-only and reads from a single snapshot.
   *
   * @default `isolation` of the client
   */
  readonly isolation?: TransactionIsolation | undefined;
  /**
   * Maximum size of a serializable transaction's read set: the keys and values read, plus about 256 bytes per
   * point read and scan page. If it is exceeded, the commit fails with `too-large` before it writes anything.
   * The limit does not apply to a read-only transaction that reads from a single snapshot.
   *
   * @default {104857600} 100 MiB
   */
  readonly maxReadSetBytes?: number | undefined;
  /**
   * Flushes writes to TiKV while the transaction runs, so that it can be larger than memory. Whenever the
   * buffer reaches `flushBytes` (8 MiB), its writes are flushed as locks. They stay invisible to other
   * transactions, and commit atomically. Use `await txn.ready()` in the write loop to bound memory. A
   * transaction that never fills the buffer commits like an ordinary one.
   *
   * A pipelined transaction is always optimistic and never serializable, and a conflict during a flush aborts
   * it. It cannot lock keys, run a `statement()`, scan in reverse after writing, or roll back to a savepoint
   * across a flush. `maxTotalBytes` and `maxKeys` limit only the unflushed writes. Requires TiKV 8.1.
   *
   * @default {false}
   */
  readonly pipelined?: boolean | PipelinedOptions | undefined;
  /**
   * Enables fair locking in a pessimistic transaction: TiKV grants a released lock to the oldest waiter, so
   * that later requests cannot overtake it. If disabled, waiters are woken and compete for the lock again.
   *
   * @default {true} stores that do not support fair locking ignore it
   */
  readonly fairLocking?: boolean | undefined;
  /**
   * Reads at an earlier timestamp, such as a snapshot's. The commit fails with `write-conflict` if a key that
   * this transaction writes or optimistically locks was modified after that timestamp. This check locks those
   * keys at commit, which costs an extra round trip.
   *
   * A future timestamp is a `RangeError`, and one below the GC safe point fails with `snapshot-too-old`.
   *
   * @default the transaction's own start timestamp
   */
  readonly startTs?: Timestamp | undefined;
  /**
   * The commit protocol. `auto` uses one-phase commit (1PC) if all writes fit in one request to one region
   * (see the client's `commitBatchBytes`), async commit for other small transactions, and two-phase commit
   * (2PC) otherwise. `1pc` and `async` enable only that optimization, and fall back to 2PC.
   *
   * @default {"auto"}
   */
  readonly commit?: "auto" | "1pc" | "async" | "2pc" | undefined;
  /**
   * Skips the TSO request before a 1PC or async commit, giving causal consistency instead of linearizability.
   * Transactions that write or lock the same keys remain ordered, but the commit timestamps of others may not
   * follow real-time order.
   *
   * @default {false}
   */
  readonly causalConsistency?: boolean | undefined;
  /** Delays the commit until its timestamp exceeds a given one. */
  readonly commitWait?: CommitWaitOptions | undefined;
  /**
   * Return false to reject the commit timestamp and fail with `txn-aborted`. Forces two-phase commit, the
   * only protocol in which the timestamp is known before the commit point.
   */
  readonly acceptsCommitTs?: ((commitTs: Timestamp) => boolean) | undefined;
  /**
   * Validates a precondition, such as a schema version, at a timestamp. If it throws, the commit fails with
   * that error and writes nothing.
   *
   * Two-phase commit passes the commit timestamp. Async commit and 1PC pass an estimate, which the commit
   * timestamp exceeds by at most `asyncCommitWindowMs`. After an assertion failure the callback is called
   * again with a new timestamp, because a schema change may have caused the failure.
   */
  readonly checkSchema?: ((ts: Timestamp) => void | PromiseLike<void>) | undefined;
  /**
   * Return false to exclude a write from the commit; any lock on its key is released. An exception fails the
   * commit.
   */
  readonly filter?: ((write: PlannedWrite) => boolean) | undefined;
  /**
   * How the commit handles another transaction's lock. `resolve` resolves the lock or waits for it;
   * `conflict` fails immediately with `write-conflict`.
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
   * Whether writes are allowed on almost full disks. TiKV treats `"write-full"` like `"write-almost-full"`: a
   * full disk rejects every write.
   *
   * @default {"reject"} `"refuse"` is a deprecated alias
   */
  readonly onFullDisk?: "reject" | "refuse" | "write-almost-full" | "write-full" | undefined;
  /**
   * Requires stores to sync writes to disk. TiKV 5.0 and later always do.
   *
   * @default {false}
   */
  readonly syncLog?: boolean | undefined;
  /**
   * A source tag visible in change feeds; see `exceptSource` of `client.changes()`. Use 16 to 255: TiCDC
   * reserves lower values, and feeds omit writes with higher ones.
   */
  readonly txnSource?: number | bigint | undefined;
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
   * @default {1000000} each key has about 50 bytes of overhead; client-go has no limit
   */
  readonly maxKeys?: number | undefined;
  /** Collects execution statistics, including reads. */
  readonly details?: TransactionDetails | undefined;
  /** Called with the write buffer's memory use in bytes whenever it changes. Exceptions are ignored. */
  readonly onMemoryChange?: ((memoryBytes: number) => void) | undefined;
  /** Called with the outcome of a non-empty commit. Exceptions are ignored. */
  readonly onCommit?: ((info: CommitInfo) => void) | undefined;
  /**
   * Called just before each background task (committing secondaries or rolling back locks) starts, with a
   * promise for its completion. The client's `close()` waits a few seconds for these tasks.
   */
  readonly onBackground?: ((task: BackgroundTask) => void) | undefined;
}

/** Options of an automatically retried transaction. */
export interface TransactionOptions extends Omit<BeginOptions, "startTs"> {
  /**
   * Maximum number of times the callback runs. Every retry first queues for the keys of the failed attempt.
   *
   * @default {10}
   */
  readonly maxAttempts?: number | undefined;
  /**
   * Number of conflicts after which the transaction is retried in pessimistic mode. Retries converge without
   * it.
   *
   * **It changes the guarantees under load.** In pessimistic mode with snapshot isolation, `lock()`,
   * `getForUpdate()`, `update()` and `increment()` accept a write that an earlier `get()` or `scan()` missed,
   * so a callback that checks a value and then updates it can lose an update.
   *
   * @default never
   */
  readonly pessimisticAfter?: number | undefined;
}

/** Options whose validated type differs from the default mapping of {@linkcode schema.Checked}. */
interface ConvertedBeginOptions extends schema.Call, CheckedReplicaOptions, CheckedContext {
  mode: BeginOptions["mode"];
  isolation: BeginOptions["isolation"];
  /** Undefined unless the transaction is pipelined. */
  pipelined: PipelinedSettings | undefined;
  commitWait: CommitWait | undefined;
  assertions: AssertionLevel;
  onFullDisk: number;
  txnSource: bigint | undefined;
  maxEntryBytes: number | undefined;
}

type ValidatedBeginOptions = schema.Checked<BeginOptions, ConvertedBeginOptions>;

/** Validated {@linkcode BeginOptions}, with defaults and derived settings. */
export interface TxnSettings extends ValidatedBeginOptions {
  readonly isPessimistic: boolean;
  readonly isSerializable: boolean;
  readonly isCausal: boolean;
  readonly noWait: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Fail the prewrite instead of waiting for a lock; see {@linkcode CommitterOptions.abortOnLockWait}. */
  readonly abortOnLockWait?: boolean | undefined;
  readonly rangeLockRole?: RangeLockRole | undefined;
  readonly context: ContextFields | undefined;
  /** Context fields of write requests, which add `diskFullOpt` and `txnSource`. */
  readonly writeContext: ContextFields | undefined;
  /** Undefined if all reads go to the leader. */
  readonly routes: ReplicaPolicy | undefined;
  readonly limits: BufferLimits;
}

/** Validated {@linkcode TransactionOptions}. */
export interface RetriedSettings extends TxnSettings {
  readonly maxAttempts: number;
  readonly pessimisticAfter: number | undefined;
}

type ClientDefaults = Pick<Settings, "maxEntryBytes" | "labels" | "isolation">;

export function checkBeginOptions(options: BeginOptions, client: ClientDefaults): TxnSettings {
  return withDerivedSettings(BEGIN_OPTIONS_SCHEMA.read(OPTIONS_LABEL, options), client);
}

export function checkTransactionOptions(
  options: TransactionOptions,
  client: ClientDefaults,
): RetriedSettings {
  return withDerivedSettings(TRANSACTION_OPTIONS_SCHEMA.read(OPTIONS_LABEL, options), client);
}

export function checkCommitWait(commitWait: CommitWaitOptions): CommitWait {
  return COMMIT_WAIT_SCHEMA.check("commitWait", commitWait);
}

function withDerivedSettings<
  T extends Omit<ValidatedBeginOptions, "startTs"> & Pick<BeginOptions, "startTs">,
>(
  checked: T,
  client: ClientDefaults,
): T & TxnSettings {
  const { startTs, pipelined, maxEntryBytes = client.maxEntryBytes, maxTotalBytes, maxKeys } = checked;
  const isSerializable = (checked.isolation ?? client.isolation) === "serializable";
  if (pipelined !== undefined) assertPipelineCompatible(checked);
  if (pipelined !== undefined && isSerializable) {
    throw new TypeError('Cannot use "pipelined" in a serializable transaction: pass isolation: "snapshot"');
  }
  const fields: ContextFields = { ...pickContextOptions(checked), syncLog: checked.syncLog };
  return {
    ...checked,
    startTs,
    isPessimistic: checked.mode === "pessimistic",
    isSerializable,
    isCausal: checked.causalConsistency,
    noWait: checked.onLock === "conflict",
    assertionLevel: checked.assertions,
    context: omitIfDefault(fields),
    writeContext: omitIfDefault({
      ...fields,
      diskFullOpt: checked.onFullDisk,
      txnSource: checked.txnSource,
      requestSource: fields.requestSource ?? (pipelined && PIPELINED_SOURCE),
    }),
    routes: createReplicaPolicy(checked, { isStale: false, labels: client.labels }),
    limits: { maxEntryBytes, maxTotalBytes, maxKeys },
  };
}

/** Rejects options that are incompatible with `pipelined`. */
function assertPipelineCompatible(
  { mode, startTs, filter, commit }: Pick<BeginOptions, "mode" | "startTs" | "filter" | "commit">,
): void {
  const conflict = mode === "pessimistic"
    ? ['mode: "pessimistic"', "it takes no pessimistic locks"]
    : startTs !== undefined
    ? ["startTs", "it detects only conflicts after its own start timestamp"]
    : filter !== undefined
    ? ["filter", "its writes are sent before the commit"]
    : commit === "1pc" || commit === "async"
    ? [`commit: "${commit}"`, "a large transaction is committed in two phases"]
    : undefined;
  if (conflict === undefined) return;
  throw new TypeError(`Cannot use "pipelined" together with "${conflict[0]}": ${conflict[1]}`);
}

/** client-go's `PipelinedRequestSource`, by which dashboards identify pipelined transactions. */
const PIPELINED_SOURCE = "external_pdml";

const OPTIONS_LABEL = "the options of the transaction";

const COMMIT_WAIT_SCHEMA = schema.object<CommitWaitOptions>({
  untilTs: schema.timestamp.required(),
  timeoutMs: schema.number(0).default(1_000).orNull(),
}).nested();

const ASSERTION_LEVELS = {
  off: AssertionLevel.Off,
  fast: AssertionLevel.Fast,
  strict: AssertionLevel.Strict,
};
// `kvrpcpb.DiskFullOpt`.
const DISK_FULL_OPTIONS = { "reject": 0, "refuse": 0, "write-almost-full": 1, "write-full": 2 };

/** The schema fields shared by `begin()` and `transaction()`. */
const COMMON_FIELDS: schema.Fields<Omit<BeginOptions, "startTs">, ValidatedBeginOptions> = {
  ...schema.CALL,
  ...REPLICA_READ_FIELDS,
  ...CONTEXT_FIELDS,
  mode: schema.oneOf("optimistic", "pessimistic").orNull(),
  isolation: schema.oneOf("snapshot", "serializable"),
  maxReadSetBytes: schema.number(1).default(100 * 1024 * 1024),
  pipelined: schema.custom(checkPipelined),
  fairLocking: schema.boolean.default(true).orNull(),
  commit: schema.oneOf("auto", "1pc", "async", "2pc").default("auto").orNull(),
  causalConsistency: schema.boolean.default(false).orNull(),
  commitWait: COMMIT_WAIT_SCHEMA,
  acceptsCommitTs: schema.callback(),
  checkSchema: schema.callback(),
  filter: schema.callback(),
  onLock: schema.oneOf("resolve", "conflict").default("resolve").orNull(),
  assertions: schema.lookup(ASSERTION_LEVELS).default(AssertionLevel.Fast).orNull(),
  onFullDisk: schema.lookup(DISK_FULL_OPTIONS).default(DISK_FULL_OPTIONS.refuse).orNull(),
  syncLog: schema.boolean.default(false).orNull(),
  txnSource: schema.uint64,
  maxEntryBytes: schema.number(1).orNull(),
  maxTotalBytes: schema.number(1).default(100 * 1024 * 1024).orNull(),
  maxKeys: schema.number(1).default(1_000_000).orNull(),
  details: schema.asGiven((name, details) => {
    // Not `instanceof`: after a hot reload the class belongs to another copy of the module.
    if (typeof details?.addAttempt === "function") return;
    throw new TypeError(`Cannot use ${describeType(details)} as "${name}": expected TransactionDetails`);
  }),
  onMemoryChange: schema.callback(),
  onCommit: schema.callback(),
  onBackground: schema.callback(),
};

const BEGIN_OPTIONS_SCHEMA = schema.object<BeginOptions, ConvertedBeginOptions>({
  ...COMMON_FIELDS,
  startTs: schema.timestamp,
});

const TRANSACTION_OPTIONS_SCHEMA = schema.object<
  TransactionOptions,
  ConvertedBeginOptions & { pessimisticAfter: number | undefined }
>({
  ...COMMON_FIELDS,
  maxAttempts: schema.number(1).default(10),
  pessimisticAfter: schema.number(1),
});
