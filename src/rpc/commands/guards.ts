// SPDX-License-Identifier: Apache-2.0
// Request checks shared by the descriptors. Some of TiKV's handlers panic on a request instead of rejecting
// it, and any panic crashes the process (`set_panic_hook` in `components/tikv_util/src/lib.rs`); the retry
// would crash the next leader. A guard returns the violated rule, or undefined. Source references are to TiKV
// at 8e964719.

import { Op } from "../../../gen/kvrpcpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeySet } from "../../bytes/key_map.ts";
import type { ApiVersionName } from "../../codec/keyspace.ts";
import { COMMIT_TIMESTAMPS, SHARED_LOCKS } from "../capabilities.ts";
import type { Capability } from "../server_version.ts";
import type { MutationBody, PessimisticLockBody, PrewriteBody } from "./bodies.ts";
import { MAX_TS } from "../../types.ts";

type Mutations = readonly { readonly op?: Op | undefined }[];

/** Returns a read's timestamp, or undefined if it reads the latest data. */
export function readTs({ version }: { readonly version?: bigint | undefined }): bigint | undefined {
  return version === MAX_TS ? undefined : version;
}

/**
 * Returns the largest timestamp that must be checked against PD's TSO. Store-reported timestamps are first
 * reduced by `STORE_TS_TOLERANCE`.
 */
export function maxTsToValidate(
  pdTimestamps: readonly (bigint | undefined)[],
  storeTimestamps: readonly (bigint | undefined)[] = [],
): bigint {
  let maxTsToValidate = 0n;
  for (const ts of pdTimestamps) {
    if (ts !== undefined && ts > maxTsToValidate && ts !== MAX_TS) maxTsToValidate = ts;
  }
  for (const ts of storeTimestamps) {
    if (ts === undefined || ts <= maxTsToValidate || ts === MAX_TS) continue;
    if (ts - STORE_TS_TOLERANCE > maxTsToValidate) maxTsToValidate = ts - STORE_TS_TOLERANCE;
  }
  return maxTsToValidate;
}

export function validPrewrite(body: PrewriteBody): string | undefined {
  const { mutations, forUpdateTs = 0n, pessimisticActions = [], tryOnePc, useAsyncCommit } = body;
  return validStartTs(body.startVersion) ?? notMaxTs("forUpdateTs", forUpdateTs) ?? validWrites(mutations) ??
    // TiKV drops mutations that have no pessimistic action, and a 1PC prewrite with no mutations left fails
    // an assertion (`From<PrewriteRequest>` in `src/storage/txn/commands/mod.rs`).
    (forUpdateTs === 0n || pessimisticActions.length >= mutations.length
      ? undefined
      : "each of its mutations must have a pessimistic action") ??
    (tryOnePc === true || useAsyncCommit === true ? uniqueKeys(mutations) : undefined);
}

export function validPessimisticLock(body: PessimisticLockBody): string | undefined {
  return validStartTs(body.startVersion) ?? notMaxTs("forUpdateTs", body.forUpdateTs) ??
    notEmpty(body.mutations) ??
    allowedOps(body.mutations, LOCK_OPS);
}

export function validWrites(mutations: Mutations = []): string | undefined {
  return notEmpty(mutations) ?? allowedOps(mutations, WRITE_OPS);
}

/**
 * A rollback writes a record at the start timestamp. A record at timestamp 0 makes every later reader of the
 * key fail the assertion in `TimeStamp::prev` (`components/txn_types/src/timestamp.rs`).
 */
export function validStartTs(ts: bigint = 0n): string | undefined {
  return ts === 0n ? "it must have a start timestamp" : notMaxTs("the start timestamp", ts);
}

/** TiKV panics on a write with no keys to latch (`TaskContext::new` in `src/storage/txn/scheduler.rs`). */
export function notEmpty(items: readonly unknown[] | undefined): string | undefined {
  return items === undefined || items.length === 0 ? "it must have at least one key" : undefined;
}

/** TiKV preallocates `limit` results (`Scanner::scan` in `src/storage/txn/store.rs`). */
export function boundedLimit(limit: number | undefined): string | undefined {
  return limit !== undefined && limit > MAX_SCAN_LIMIT
    ? `its limit must be ${MAX_SCAN_LIMIT} or less`
    : undefined;
}

/** `raw_get_key_ttl` panics for `RawStore::V1` (`src/storage/raw/store.rs`). */
export function ttlSupported(apiVersion: ApiVersionName | undefined): string | undefined {
  if (apiVersion !== "v1") return undefined;
  return "plain API version 1 does not support TTL; " +
    'set "apiVersion" to "v1ttl" if the stores have "storage.enable-ttl", or use API version 2';
}

export function sharedLockCapability(
  { mutations = [] }: { readonly mutations?: Mutations | undefined },
): Capability | undefined {
  const isShared = mutations.some(({ op }) => op === Op.SharedLock || op === Op.SharedPessimisticLock);
  return isShared ? SHARED_LOCKS : undefined;
}

export function commitTsCapability(
  { needCommitTs }: { readonly needCommitTs?: boolean | undefined },
): Capability | undefined {
  return needCommitTs === true ? COMMIT_TIMESTAMPS : undefined;
}

/** `TimeStamp::next` panics for the maximum timestamp. */
function notMaxTs(name: string, ts: bigint | undefined): string | undefined {
  return ts === MAX_TS ? `${name} must be issued by PD` : undefined;
}

/**
 * 1PC and async commit take an in-memory lock per key. A duplicate key self-deadlocks and permanently blocks
 * a scheduler thread (`components/concurrency_manager/src/lock_table.rs`).
 */
function uniqueKeys(mutations: readonly MutationBody[]): string | undefined {
  if (mutations.length < 2) return undefined;
  const isSorted = mutations.every(({ key = EMPTY }, index) =>
    index === 0 || compareBytes(mutations[index - 1]?.key ?? EMPTY, key) < 0
  );
  if (isSorted || new KeySet(mutations.map(({ key = EMPTY }) => key)).size === mutations.length) {
    return undefined;
  }
  return "its keys must be unique";
}

function allowedOps(mutations: Mutations, allowed: ReadonlySet<Op>): string | undefined {
  const invalidMutation = mutations.find(({ op = Op.Put }) => !allowed.has(op));
  if (invalidMutation === undefined) return undefined;
  const [name = String(invalidMutation.op)] =
    Object.entries(Op).find(([, op]) => op === invalidMutation.op) ?? [];
  return `it cannot have a mutation of the kind "${name}"`;
}

/** The maximum scan limit. Even this value makes TiKV preallocate a few GiB. */
const MAX_SCAN_LIMIT = 2 ** 24;

/**
 * One second. Commit timestamps and versions reported by stores may be ahead of this client's last timestamp,
 * but never ahead of PD. Within this margin, they are not validated with PD.
 */
const STORE_TS_TOLERANCE = 1_000n << 18n;

/** The operations accepted by `From<kvrpcpb::Mutation>` in `components/txn_types/src/types.rs`. */
const WRITE_OPS: ReadonlySet<Op> = new Set([
  Op.Put,
  Op.Del,
  Op.Lock,
  Op.SharedLock,
  Op.Insert,
  Op.CheckNotExists,
]);

/** The operations accepted by `From<PessimisticLockRequest>` in `src/storage/txn/commands/mod.rs`. */
const LOCK_OPS: ReadonlySet<Op> = new Set([Op.PessimisticLock, Op.SharedPessimisticLock]);
