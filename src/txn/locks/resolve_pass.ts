// SPDX-License-Identifier: Apache-2.0
// One call of `LockResolver.resolve()`: checks each transaction's status, applies `LOCK_STEPS`, and resolves
// the locks. See `lock_resolver.ts` for the protocol.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import { runShards } from "../../plan/shard.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import { isPessimisticLock, isPrimaryLock, type LockGroup } from "./lock.ts";
import { type LockRpcs, type ResolvedRegions, type ResolvedTxn, toStatusQuery } from "./lock_rpcs.ts";
import { MAX_TS } from "../../types.ts";
import type { LockCleaner } from "./lock_cleaner.ts";
import type { LockClock } from "./lock_clock.ts";
import { classifyLock, LOCK_STEPS, msUntilExpiry, readActionOf, resolveModeOf } from "./lock_decision.ts";
import { recoverAsyncCommit } from "./lock_recovery.ts";
import {
  asyncCommitKeys,
  type FinalStatus,
  isFinal,
  type TxnStatus,
  type TxnStatusCache,
} from "./txn_status.ts";

export interface ResolveOptions {
  /** The caller's read or start timestamp. 0 does not push min_commit_ts. */
  readonly callerTs: bigint;
  /** A read can proceed before the locks are removed; a write cannot. */
  readonly mode: "read" | "write";
  /** Resolve only the given keys, regardless of the transaction's size. */
  readonly isLite?: boolean | undefined;
  /** Resolve all of a finished transaction's locks in the region, regardless of its size. */
  readonly resolvesRegion?: boolean | undefined;
  /** The read cannot bypass locks, so it waits until they are removed. */
  readonly mustResolve?: boolean | undefined;
  /** Roll back all of a finished transaction's pessimistic locks in the region. */
  readonly releasesRegion?: boolean | undefined;
  readonly context?: ContextFields | undefined;
  /**
   * The caller retries its request after a backoff, so a missing primary is polled at most `MAX_POLLS` times.
   */
  readonly willRetry?: boolean | undefined;
  /** Limits how long a read waits. If set, a missing primary results in a backoff instead of polling. */
  readonly limitWait?: LockWaitLimit | undefined;
}

/** Returns the longest wait for a live lock in milliseconds, or throws to end the read. */
export type LockWaitLimit = (lock: LockInfo) => number;

export interface ResolveResult {
  /** Milliseconds until the first live lock expires; 0 to retry immediately. */
  readonly waitMs: number;
  /** Transactions whose locks the reader may skip (`resolved_locks`). */
  readonly ignored: readonly bigint[];
  /** Committed transactions whose locked values the reader must see (`committed_locks`). */
  readonly readThrough: readonly bigint[];
}

export interface ResolverDependencies {
  readonly rpcs: LockRpcs;
  readonly clock: LockClock;
  readonly statuses: TxnStatusCache;
  readonly cleaner: LockCleaner;
  readonly concurrency: number;
  /** Transactions with fewer keys in a region are resolved by key. */
  readonly liteThreshold: number;
}

interface LockDecision {
  readonly step: "wait" | "resolve" | "release";
  /** Undefined if the primary is missing or mismatched, or was not checked. */
  readonly status: TxnStatus | undefined;
  /** For `wait`: the remaining TTL. */
  readonly waitMs: number;
  /** The status comes from a CheckTxnStatus just sent, which has also resolved the primary lock. */
  readonly isFresh: boolean;
  /** All keys of an async commit, which are resolved together. */
  readonly allKeys: readonly Uint8Array[];
}

export class LockResolution {
  readonly #deps: ResolverDependencies;
  readonly #options: ResolveOptions;
  readonly #resolvedRegions: ResolvedRegions = new Set();
  readonly #liteResolves = new Map<string, { readonly outcome: ResolvedTxn; readonly keys: Uint8Array[] }>();
  readonly #ignored = new Set<bigint>();
  readonly #readThrough = new Set<bigint>();
  #waitMs: number | undefined;

  constructor(deps: ResolverDependencies, options: ResolveOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  async run(groups: readonly LockGroup[], operation: Operation): Promise<ResolveResult> {
    await runShards(groups, async (group, child) => {
      await this.#resolveGroup(group, child);
      return undefined;
    }, { operation, concurrency: this.#deps.concurrency });
    await runShards([...this.#liteResolves.values()], async ({ outcome, keys }, child) => {
      await this.#resolveKeys(outcome, keys, child);
      return undefined;
    }, { operation, concurrency: this.#deps.concurrency });
    return {
      waitMs: this.#waitMs ?? 0,
      ignored: [...this.#ignored],
      readThrough: [...this.#readThrough],
    };
  }

  async #resolveGroup(group: LockGroup, operation: Operation): Promise<void> {
    const decision = await this.#decide(group.first, operation);
    if (decision.step === "resolve") await this.#resolve(group, decision, operation);
    else if (decision.step === "release") await this.#rollBackPessimistic(group, decision, operation);
    this.#recordResult(group.first, decision);
    this.#deps.cleaner.emit(operation.name, {
      lockTs: group.first.lockVersion,
      locks: group.locks.length,
      state: decision.status?.state ?? (decision.step === "wait" ? "missing" : "mismatch"),
      action: decision.step,
      waitMs: decision.step === "wait" ? decision.waitMs : 0,
    });
  }

  /** Repeats CheckTxnStatus until the step is `wait`, `resolve` or `release`. */
  async #decide(lock: LockInfo, operation: Operation): Promise<LockDecision> {
    const { rpcs, clock, statuses } = this.#deps;
    const txn = { startTs: lock.lockVersion, primary: lock.primaryLock };
    const { startTs } = txn;
    const cached = statuses.get(txn);
    if (cached !== undefined) {
      return finalDecision(lock, cached.status, { isFresh: false, allKeys: cached.lockedKeys });
    }
    let rollbackIfNotExist = false;
    let forceSyncCommit = false;
    let polls = 0;
    for (;;) {
      operation.deadline.throwIfExpired("resolve a lock");
      const currentTs = await clock.now(operation, startTs);
      if (startTs > currentTs) return futureLockDecision(lock, currentTs);
      // TiKV reports TTL 0 for a lock that blocks a pessimistic prewrite: it must be resolved unconditionally.
      const isUnconditional = lock.lockTtl === 0n;
      const response = await rpcs.checkTxnStatus(
        toStatusQuery(lock, {
          callerTs: this.#options.callerTs,
          currentTs: isUnconditional ? MAX_TS : currentTs,
          rollbackIfNotExist,
          forceSyncCommit,
        }),
        operation,
        this.#options.context,
      );
      if (isFinal(response)) statuses.add(txn, response);
      const lockRemainingMs = isUnconditional ? 0 : msUntilExpiry(startTs, Number(lock.lockTtl), currentTs);
      const primaryRemainingMs = response.state === "alive"
        ? msUntilExpiry(startTs, response.ttlMs, currentTs)
        : 0;
      const lockCase = classifyLock(lock, response, {
        isLockExpired: lockRemainingMs <= 0,
        isPrimaryExpired: primaryRemainingMs <= 0,
        forceSyncCommit,
      });
      const step = LOCK_STEPS[lockCase];
      const status = response.state === "missing" || response.state === "mismatch" ? undefined : response;
      switch (step) {
        case "wait":
          // Use the primary's TTL, not the encountered lock's: heartbeats extend only the primary.
          return { step, status, waitMs: Math.max(1, primaryRemainingMs), isFresh: true, allKeys: [] };
        case "wait-own":
          return { step: "wait", status, waitMs: Math.max(1, lockRemainingMs), isFresh: true, allKeys: [] };
        case "resolve":
        case "release":
          return { step, status, waitMs: 0, isFresh: true, allKeys: [] };
        case "poll":
          if (
            this.#options.limitWait !== undefined ||
            (this.#options.willRetry === true && ++polls > MAX_POLLS)
          ) {
            return { step: "wait", status, waitMs: Math.max(1, lockRemainingMs), isFresh: true, allKeys: [] };
          }
          await operation.backoffs.wait("txnNotFound", unknownStatusError(lock, lockCase), {
            maxMs: Math.max(1, lockRemainingMs),
          });
          break;
        case "roll-back-missing":
          if (rollbackIfNotExist) throw unknownStatusError(lock, lockCase);
          rollbackIfNotExist = true;
          break;
        case "recover": {
          if (response.state !== "alive" || response.asyncPrimary === undefined) {
            throw unknownStatusError(lock, lockCase);
          }
          const { context } = this.#options;
          const outcome = await recoverAsyncCommit(rpcs, response.asyncPrimary, { operation, context });
          if (outcome.state === "sync") {
            forceSyncCommit = true;
            break;
          }
          const allKeys = asyncCommitKeys(lock.primaryLock, response.asyncPrimary.secondaries);
          statuses.add(txn, outcome, allKeys);
          return finalDecision(lock, outcome, { isFresh: false, allKeys });
        }
        case "fail":
          throw unknownStatusError(lock, lockCase);
      }
    }
  }

  async #resolve({ first, locks }: LockGroup, decision: LockDecision, operation: Operation): Promise<void> {
    const outcome = toResolvedTxn(first, decision.status);
    if (decision.allKeys.length > 0) return await this.#resolveAll(first, decision, operation);
    const keys = [];
    const regionKeys = [];
    const { isLite = false, resolvesRegion = false } = this.#options;
    for (const lock of locks) {
      const mode = resolvesRegion
        ? "region"
        : resolveModeOf(lock, isLite ? Infinity : this.#deps.liteThreshold);
      if (mode === "region") regionKeys.push(lock.key);
      else if (mode === "keys" || !decision.isFresh) keys.push(lock.key);
    }
    if (keys.length > 0) this.#addLiteResolve(outcome, keys);
    if (regionKeys.length === 0) return;
    const { rpcs, cleaner } = this.#deps;
    await cleaner.run({
      ...this.#jobOptions(operation),
      id: `region/${idOf(outcome)}`,
      keys: regionKeys,
      work: async (jobOperation, context, jobKeys) => {
        const clean = this.#isAsync ? new Set<string>() : this.#resolvedRegions;
        for (const key of jobKeys) {
          await rpcs.resolveRegion(key, outcome, { operation: jobOperation, context, clean });
        }
      },
    });
  }

  /** Resolves all keys of an async commit, so that other clients need not repeat the recovery. */
  async #resolveAll(lock: LockInfo, { allKeys, status }: LockDecision, operation: Operation): Promise<void> {
    const txn = { startTs: lock.lockVersion, primary: lock.primaryLock };
    const onDone = (): void => this.#deps.statuses.markResolved(txn);
    await this.#resolveKeys(toResolvedTxn(lock, status), allKeys, operation, onDone);
  }

  async #rollBackPessimistic(
    { first, locks }: LockGroup,
    decision: LockDecision,
    operation: Operation,
  ): Promise<void> {
    const { context, releasesRegion } = this.#options;
    if (decision.allKeys.length > 0 && decision.status !== undefined) {
      await this.#resolveAll(first, decision, operation);
    }
    const clean = releasesRegion === true ? this.#resolvedRegions : undefined;
    for (const lock of locks) {
      if (decision.isFresh && isPrimaryLock(lock)) continue;
      await this.#deps.rpcs.rollBack(lock, { operation, context, clean });
    }
  }

  #addLiteResolve(outcome: ResolvedTxn, keys: readonly Uint8Array[]): void {
    const id = idOf(outcome);
    const entry = this.#liteResolves.get(id);
    if (entry === undefined) this.#liteResolves.set(id, { outcome, keys: [...keys] });
    else entry.keys.push(...keys);
  }

  async #resolveKeys(
    outcome: ResolvedTxn,
    keys: readonly Uint8Array[],
    operation: Operation,
    onDone?: () => void,
  ): Promise<void> {
    const { rpcs, cleaner } = this.#deps;
    await cleaner.run({
      ...this.#jobOptions(operation),
      id: `keys/${idOf(outcome)}`,
      keys,
      work: async (jobOperation, context, jobKeys) => {
        await rpcs.resolveKeys(jobKeys, outcome, { operation: jobOperation, context });
        onDone?.();
      },
    });
  }

  /** Whether locks are resolved in the background. */
  get #isAsync(): boolean {
    return this.#options.mode === "read" && this.#options.mustResolve !== true;
  }

  #jobOptions(operation: Operation): {
    readonly operation: Operation;
    readonly isAsync: boolean;
    readonly context: ContextFields | undefined;
  } {
    return { operation, isAsync: this.#isAsync, context: this.#options.context };
  }

  #recordResult(lock: LockInfo, { step, status, waitMs }: LockDecision): void {
    const startTs = lock.lockVersion;
    if (this.#options.mode === "write") {
      if (step === "wait") this.#recordWait(waitMs);
      return;
    }
    const action = status === undefined
      ? step === "wait" ? "wait" : "retry"
      : readActionOf(status, this.#options.callerTs);
    if (action === "wait") this.#recordWait(Math.min(waitMs, this.#options.limitWait?.(lock) ?? Infinity));
    else if (action === "ignore") this.#ignored.add(startTs);
    else if (action === "read-through") this.#readThrough.add(startTs);
  }

  #recordWait(ms: number): void {
    this.#waitMs = Math.min(this.#waitMs ?? Infinity, ms);
  }
}

function finalDecision(
  lock: LockInfo,
  status: FinalStatus,
  details: Pick<LockDecision, "isFresh" | "allKeys">,
): LockDecision {
  return { step: isPessimisticLock(lock) ? "release" : "resolve", status, waitMs: 0, ...details };
}

/**
 * Handles a lock whose startTs PD has not allocated yet. CheckTxnStatus with it would crash TiKV, so the lock
 * is treated as live until the TSO catches up.
 */
function futureLockDecision(lock: LockInfo, currentTs: bigint): LockDecision {
  const waitMs = Math.max(1, msUntilExpiry(lock.lockVersion, Number(lock.lockTtl), currentTs));
  return { step: "wait", status: undefined, waitMs, isFresh: false, allKeys: [] };
}

function toResolvedTxn(lock: LockInfo, status: TxnStatus | undefined): ResolvedTxn {
  const commitTs = status?.state === "committed" ? status.commitTs : 0n;
  return { startTs: lock.lockVersion, commitTs, isTxnFile: lock.isTxnFile };
}

/** Includes commitTs, because transactions can share a startTs; see `TxnId`. */
function idOf({ startTs, commitTs }: ResolvedTxn): string {
  return `${startTs}/${commitTs}`;
}

function unknownStatusError(lock: LockInfo, lockCase: string): TikvError {
  const message =
    `Cannot determine the status of transaction ${lock.lockVersion}: its primary is "${lockCase}"`;
  return new TikvError("protocol", message);
}

/**
 * The number of times a missing primary is polled before the caller retries its request, which shows whether
 * the lock still exists. On a hot key, the next rollback removes the primary's rollback record
 * (`collapse_prev_rollback` in TiKV). Without this limit, a transaction that was rolled back long ago would
 * appear pending for its whole TTL.
 */
const MAX_POLLS = 3;
