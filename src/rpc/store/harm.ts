// SPDX-License-Identifier: Apache-2.0
// Requests that end the process of a store, or hang it. Any panic in TiKV does (`set_panic_hook` in
// `components/tikv_util/src/lib.rs`), and some of its handlers panic on what a request says instead of
// refusing it. The next attempt would go to the next leader and end that store as well.

import { Op } from "../../../gen/kvrpcpb_pb.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeySet } from "../../bytes/key_map.ts";
import type { BodyOf, CommandName } from "../commands/types.ts";

/** What the client knows of the stores. */
export interface StoreFacts {
  /** The API version that the stores are said to have. */
  readonly apiVersion?: "v1" | "v1ttl" | "v2" | undefined;
}

/** Why a request must not be sent to any store; undefined for all that are harmless. */
export function harmOf(name: CommandName, body: unknown, facts: StoreFacts): string | undefined {
  // The table is typed by the name of the command, which the sender of just any command does not know.
  const find = HARMS[name] as ((body: unknown, facts: StoreFacts) => string | undefined) | undefined;
  return find?.(body, facts);
}

/** The error of a request that is not sent because of its harm. */
export function harmError(name: CommandName, harm: string, address: string): RpcError {
  const message = `Cannot send ${name}: ${harm}; otherwise TiKV crashes or hangs`;
  return new RpcError(name === "RawGetKeyTTL" ? "unsupported" : "misuse", message, {
    code: GRPC.INVALID_ARGUMENT,
    origin: "caller",
    isMaybeExecuted: false,
    context: { method: name, address },
  });
}

type Harms = { readonly [C in CommandName]?: (body: BodyOf<C>, facts: StoreFacts) => string | undefined };

/** The places are those of TiKV at 8e964719. */
const HARMS: Harms = {
  // `unsafe_destroy_range` in `src/server/service/kv.rs` asserts it.
  UnsafeDestroyRange: ({ startKey, endKey }) =>
    isEmpty(startKey) || isEmpty(endKey) ? "its range must have a start and an end" : undefined,

  // `RawStore::V1` of `raw_get_key_ttl` in `src/storage/raw/store.rs`.
  RawGetKeyTTL: (_, { apiVersion }) =>
    apiVersion === "v1"
      ? "plain API version 1 does not support TTL; " +
        'set "apiVersion" to "v1ttl" if the stores have "storage.enable-ttl", or use API version 2'
      : undefined,

  KvPrewrite: (body) => {
    const { mutations, startVersion, forUpdateTs, pessimisticActions = [], tryOnePc, useAsyncCommit } = body;
    return harmOfStart(startVersion) ?? harmOfEnd("forUpdateTs", forUpdateTs) ?? harmOfNone(mutations) ??
      harmOfOps(mutations, WRITES) ??
      // Mutations without an action are dropped, and a commit in one phase of none of them is asserted away
      // (`From<PrewriteRequest>` in `src/storage/txn/commands/mod.rs`).
      (isZero(forUpdateTs) || pessimisticActions.length >= mutations.length
        ? undefined
        : "each of its mutations must have a pessimistic action") ??
      (tryOnePc === true || useAsyncCommit === true ? harmOfTwins(mutations) : undefined);
  },
  KvFlush: ({ mutations, startTs }) =>
    harmOfStart(startTs) ?? harmOfNone(mutations) ?? harmOfOps(mutations, WRITES),
  KvPessimisticLock: ({ mutations, startVersion, forUpdateTs }) =>
    harmOfStart(startVersion) ?? harmOfEnd("forUpdateTs", forUpdateTs) ?? harmOfNone(mutations) ??
      harmOfOps(mutations, LOCKS),
  KvCommit: ({ keys }) => harmOfNone(keys),

  // `From<ResolveLockRequest>` in `src/storage/txn/commands/mod.rs`.
  KvResolveLock: ({ keys = [], startVersion }) =>
    keys.length > 0 && isZero(startVersion) ? "with keys it must have a start timestamp" : undefined,

  KvCleanup: ({ startVersion }) => harmOfStart(startVersion),
  KvBatchRollback: ({ keys, startVersion }) => harmOfStart(startVersion) ?? harmOfNone(keys),
  KvCheckTxnStatus: ({ lockTs }) => harmOfStart(lockTs),
  KvCheckSecondaryLocks: ({ keys, startVersion }) => harmOfStart(startVersion) ?? harmOfNone(keys),

  RawBatchPut: ({ pairs, forCas }) => forCas === true ? harmOfNone(pairs) : undefined,
  RawBatchDelete: ({ keys, forCas }) => forCas === true ? harmOfNone(keys) : undefined,

  KvScan: ({ limit }) => harmOfLimit(limit),
  KvScanLock: ({ limit }) => harmOfLimit(limit),

  // `update_txn_status_cache` in `src/storage/mod.rs`.
  BroadcastTxnStatus: ({ txnStatus = [] }) =>
    txnStatus.some((one) => one.isCompleted === true && one.rolledBack !== true && isZero(one.commitTs))
      ? "a transaction that is completed must be committed or rolled back"
      : undefined,
};

/**
 * A rollback leaves a record at the transaction's start. At 0 nothing can be before it, which readers of
 * the key assert (`TimeStamp::prev` in `components/txn_types/src/timestamp.rs`), for as long as it is there.
 */
function harmOfStart(startTs: bigint | undefined): string | undefined {
  return isZero(startTs) ? "it must have a start timestamp" : harmOfEnd("the start timestamp", startTs);
}

/** Of the largest number there is no next one (`TimeStamp::next`). */
function harmOfEnd(name: string, ts: bigint | undefined): string | undefined {
  return ts === MAX_TS ? `${name} must be issued by PD` : undefined;
}

/** A write that has nothing to lock panics (`TaskContext::new` in `src/storage/txn/scheduler.rs`). */
function harmOfNone(parts: readonly unknown[] | undefined): string | undefined {
  return parts === undefined || parts.length === 0 ? "it must have at least one key" : undefined;
}

/**
 * The command locks each key in memory and then waits for itself, which takes a thread for writes away for
 * good (`components/concurrency_manager/src/lock_table.rs`).
 */
function harmOfTwins(mutations: readonly { readonly key?: Uint8Array | undefined }[]): string | undefined {
  const isRising = mutations.every(({ key = EMPTY }, index) =>
    index === 0 || compareBytes(mutations[index - 1]?.key ?? EMPTY, key) < 0
  );
  if (isRising || new KeySet(mutations.map(({ key = EMPTY }) => key)).size === mutations.length) {
    return undefined;
  }
  return "its keys must be unique";
}

/** Memory for all that could be found is taken at once (`Scanner::scan` in `src/storage/txn/store.rs`). */
function harmOfLimit(limit: number | undefined): string | undefined {
  return limit !== undefined && limit > MAX_LIMIT ? `its limit must be ${MAX_LIMIT} or less` : undefined;
}

interface MutationOp {
  readonly op?: Op | undefined;
}

function harmOfOps(mutations: readonly MutationOp[] = [], allowed: ReadonlySet<Op>): string | undefined {
  const wrong = mutations.find(({ op = Op.Put }) => !allowed.has(op));
  if (wrong === undefined) return undefined;
  const [name = String(wrong.op)] = Object.entries(Op).find(([, op]) => op === wrong.op) ?? [];
  return `it cannot have a mutation of the kind "${name}"`;
}

function isEmpty(key: Uint8Array | undefined): boolean {
  return key === undefined || key.length === 0;
}

function isZero(ts: bigint | undefined): boolean {
  return ts === undefined || ts === 0n;
}

/** Some GiB. */
const MAX_LIMIT = 2 ** 24;

const MAX_TS = 0xffff_ffff_ffff_ffffn;

/** `From<kvrpcpb::Mutation>` in `components/txn_types/src/types.rs`. */
const WRITES: ReadonlySet<Op> = new Set([
  Op.Put,
  Op.Del,
  Op.Lock,
  Op.SharedLock,
  Op.Insert,
  Op.CheckNotExists,
]);

/** `From<PessimisticLockRequest>` in `src/storage/txn/commands/mod.rs`. */
const LOCKS: ReadonlySet<Op> = new Set([Op.PessimisticLock, Op.SharedPessimisticLock]);
