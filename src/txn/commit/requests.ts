// SPDX-License-Identifier: Apache-2.0

import { Assertion, CommitRole, Op, PrewriteRequest_PessimisticAction } from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import type {
  CommitBody,
  ForUpdateTsConstraintBody,
  MutationBody,
  PrewriteBody,
} from "../../rpc/commands/bodies.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import type { CommitRun } from "./run.ts";
import type { CommitMutation } from "./mutation.ts";
import type { Uncertainty } from "../../async/operation/operation.ts";
import type { Region } from "../../region/cache/region.ts";

/** The `txn_size` for an unknown number of keys. */
export const MAX_TXN_SIZE = 0xffff_ffff_ffff_ffffn;

/**
 * The initial lock TTL in milliseconds, which grows with the transaction's size (client-go's `txnLockTTL`).
 */
export function lockTtlMs(sizeBytes: number, elapsedMs: number): number {
  if (sizeBytes < SIZED_TTL_BYTES) return DEFAULT_TTL_MS + elapsedMs;
  const ttlMs = Math.floor(TTL_FACTOR * Math.sqrt(sizeBytes / (1024 * 1024)));
  return Math.min(MAX_TTL_MS, Math.max(DEFAULT_TTL_MS, ttlMs)) + elapsedMs;
}

/** The mutations of one prewrite request. */
export interface PrewriteBatch {
  readonly region: Region;
  readonly mutations: readonly CommitMutation[];
  /** The number of the transaction's keys in the region, or `MAX_TXN_SIZE`. */
  readonly txnSize: bigint;
  /** A request with these keys has been sent. */
  isSent: boolean;
  /** An earlier attempt may have been applied. */
  isRetry: boolean;
  /** Inherited from an earlier attempt that may have committed the transaction. */
  readonly doubt: Uncertainty | undefined;
}

/** Builds a PrewriteRequest. In async commit, the primary's batch lists all secondaries. */
export function prewriteBody(run: CommitRun, batch: PrewriteBatch, hasPrimary: boolean): PrewriteBody {
  const { options } = run;
  const { txn, primary, isPessimistic, assertionLevel } = options;
  const { mutations } = batch;
  const { usesAsyncCommit, triesOnePc } = run;
  return {
    mutations: mutations.map(mutationBody),
    primaryLock: primary,
    startVersion: txn.startTs,
    lockTtl: prewriteTtl(run),
    ...(isPessimistic ? { pessimisticActions: mutations.map(({ check }) => ACTIONS[check]) } : {}),
    txnSize: batch.txnSize,
    forUpdateTs: isPessimistic ? run.forUpdateTs : 0n,
    minCommitTs: options.validate === undefined ? run.minCommitTs : 0n,
    maxCommitTs: usesAsyncCommit || triesOnePc ? run.maxCommitTs : 0n,
    useAsyncCommit: usesAsyncCommit,
    tryOnePc: triesOnePc,
    secondaries: usesAsyncCommit && hasPrimary ? secondariesOf(run) : undefined,
    assertionLevel,
    forUpdateTsConstraints: constraintsOf(run, mutations),
  };
}

function prewriteTtl(run: CommitRun): bigint {
  const { txn, isPessimistic } = run.options;
  const ttlMs = lockTtlMs(run.sizeBytes, run.elapsedMs);
  if (!isPessimistic || !run.usesAsyncCommit) return BigInt(ttlMs);
  // The lock must not expire before max_commit_ts.
  const windowMs = physicalMsOf(run.maxCommitTs as Timestamp) - physicalMsOf(txn.startTs) + 1;
  return BigInt(Math.max(ttlMs, windowMs));
}

function secondariesOf({ options }: CommitRun): Uint8Array[] {
  return options.mutations
    .filter(({ key }) => !equalBytes(key, options.primary))
    .map(({ key }) => key);
}

/**
 * Pins the for_update_ts of each pessimistic lock. Otherwise TiKV accepts any lock of the transaction
 * (`actions/prewrite.rs`), including one that an abandoned request acquired over a version that the
 * transaction has not read.
 */
function constraintsOf(
  { options }: CommitRun,
  mutations: readonly CommitMutation[],
): ForUpdateTsConstraintBody[] | undefined {
  const { held } = options;
  if (held === undefined || held.size === 0) return undefined;
  return mutations.flatMap(({ key }, index) => {
    const lock = held.get(key);
    return lock === undefined ? [] : [{ index, expectedForUpdateTs: lock.forUpdateTs }];
  });
}

export function mutationBody({ op, key, value, assertion }: CommitMutation): MutationBody {
  return { op: OPS[op], key, value, assertion: ASSERTIONS[assertion] };
}

export function commitBody(
  run: CommitRun,
  { keys, commitTs, role }: {
    readonly keys: readonly Uint8Array[];
    readonly commitTs: Timestamp;
    readonly role: "primary" | "secondary";
  },
): CommitBody {
  const { txn, primary } = run.options;
  return {
    startVersion: txn.startTs,
    keys,
    commitVersion: commitTs,
    commitRole: role === "primary" ? CommitRole.Primary : CommitRole.Secondary,
    primaryKey: primary,
    useAsyncCommit: run.usesAsyncCommit,
  };
}

const OPS = {
  "put": Op.Put,
  "insert": Op.Insert,
  "delete": Op.Del,
  "lock": Op.Lock,
  "shared-lock": Op.SharedLock,
  "check-not-exists": Op.CheckNotExists,
} as const satisfies Record<CommitMutation["op"], Op>;

const ASSERTIONS = {
  "none": Assertion.None,
  "exists": Assertion.Exist,
  "not-exists": Assertion.NotExist,
} as const satisfies Record<CommitMutation["assertion"], Assertion>;

const ACTIONS = {
  "none": PrewriteRequest_PessimisticAction.SKIP_PESSIMISTIC_CHECK,
  "lock": PrewriteRequest_PessimisticAction.DO_PESSIMISTIC_CHECK,
  "constraint": PrewriteRequest_PessimisticAction.DO_CONSTRAINT_CHECK,
} as const satisfies Record<CommitMutation["check"], PrewriteRequest_PessimisticAction>;

const DEFAULT_TTL_MS = 3_000;
const MAX_TTL_MS = 20_000;
const TTL_FACTOR = 6_000;
const SIZED_TTL_BYTES = 16 * 1024;
