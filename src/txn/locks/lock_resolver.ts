// SPDX-License-Identifier: Apache-2.0
// Lock resolution: finishing another transaction whose lock blocks a read or a write.
//
// Every lock names its transaction's primary key, which holds the authoritative status. The resolver sends
// CheckTxnStatus to the primary, once per group of locks, and acts on the result (`lock_decision.ts`):
//
// - Committed or rolled back: ResolveLock applies the same outcome to the lock.
// - Alive: the caller backs off and retries. A reader need not wait if CheckTxnStatus pushed the primary's
//   min_commit_ts past its read timestamp.
// - Expired: CheckTxnStatus itself rolls back the primary, atomically, so that a late Commit fails.
// - Expired async commit: the primary alone cannot decide, so CheckSecondaryLocks checks the other keys. If all
//   are locked, the transaction is committed at their largest min_commit_ts. If one is committed, so is the
//   transaction. A key with neither gets a rollback record, which aborts it. If the owner fell back to 2PC,
//   the primary decides after all (`lock_recovery.ts`).
// - Missing: the primary's Prewrite may be in flight. The resolver waits until the encountered lock expires,
//   and then writes a rollback record on the primary, which makes that Prewrite fail.
//
// A pessimistic lock carries no data, and the primary that it names may be stale. Once its transaction has
// finished or expired, or the primary does not match, it is removed with PessimisticRollback.
//
// A writer waits until the locks are removed. A reader retries immediately with the transaction in
// `resolved_locks` (skip the lock) or `committed_locks` (read its value), while they are removed in the
// background. Small transactions are resolved by key, and large ones by region.
//
// Invariants:
// - A prewritten lock is resolved only to a final status that is already durable in TiKV, so the owner and all
//   resolvers agree. Only final statuses are cached.
// - TTLs are measured from startTs in TSO time, never on the local clock (`lock_clock.ts`). Early expiry can
//   abort a live transaction, but cannot break atomicity.
// - An unexpired transaction is aborted only by GC or flashback (`forceResolve()`), by its owner, when its lock
//   is reported with TTL 0, or by `getOutcome()` if its primary is missing.
// - All requests are idempotent, so resolution never makes the caller's operation undetermined.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Background } from "../../async/operation/background.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Routing } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import type { Settings } from "../../config/settings.ts";
import { MAX_TS, physicalMsOf, type Timestamp } from "../../types.ts";
import { type LockRequestContext, LockRpcs, type ResolvedTxn, toStatusQuery } from "./lock_rpcs.ts";
import { LockCleaner } from "./lock_cleaner.ts";
import type { LockClock } from "./lock_clock.ts";
import { msUntilExpiry } from "./lock_decision.ts";
import { expandSharedLock, groupLocks, isPessimisticLock, LockWaitRegistry } from "./lock.ts";
import { recoverAsyncCommit } from "./lock_recovery.ts";
import {
  LockResolution,
  type ResolveOptions,
  type ResolverDependencies,
  type ResolveResult,
} from "./resolve_pass.ts";
import { asyncCommitKeys, isFinal, type TxnOutcome, TxnStatusCache } from "./txn_status.ts";
import { hex } from "../../bytes/hex.ts";

export type { ResolveOptions, ResolveResult } from "./resolve_pass.ts";

/** The resolver's view of the GC safe point. */
export interface GcSafePoint {
  /** Whether GC may have removed the transaction's commit record. */
  hasPassed(
    txn: { readonly startTs: bigint; readonly ageMs: number },
    operation: Operation,
  ): Promise<boolean>;
}

export interface LockResolverOptions {
  readonly routing: Routing;
  readonly settings: Pick<Settings, "environment" | "observe" | "revealKeys" | "resolveLockLiteThreshold">;
  readonly clock: LockClock;
  readonly background: Pick<Background, "start">;
  readonly safePoint: GcSafePoint;
}

/** The writer that encountered the locks; see {@linkcode ResolveOptions}. */
export interface LockCaller extends Pick<ResolveOptions, "releasesRegion" | "resolvesRegion" | "context"> {
  readonly startTs: bigint;
}

export interface OutcomeQuery {
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  /** The caller owns the transaction and has abandoned it: treat its TTL as expired. */
  readonly isAbandoned?: boolean | undefined;
}

/** Checks the status of the transactions that own blocking locks, and resolves the locks of finished ones. */
export class LockResolver {
  readonly #deps: ResolverDependencies;
  readonly #safePoint: GcSafePoint;
  readonly lockWaits: LockWaitRegistry = new LockWaitRegistry();

  constructor({ routing, settings, clock, background, safePoint }: LockResolverOptions) {
    const { environment, observe } = settings;
    this.#safePoint = safePoint;
    this.#deps = {
      rpcs: new LockRpcs({ routing, settings }),
      clock,
      statuses: new TxnStatusCache(),
      cleaner: new LockCleaner({ background, environment, observe }),
      concurrency: routing.concurrency,
      liteThreshold: settings.resolveLockLiteThreshold,
    };
  }

  /**
   * Resolves the locks of finished or expired transactions, for a read or a write; client-go's
   * `ResolveLocksWithOpts`.
   */
  async resolve(
    locks: readonly LockInfo[],
    options: ResolveOptions,
    operation: Operation,
  ): Promise<ResolveResult> {
    const work = (): Promise<ResolveResult> =>
      runIsolated(
        operation,
        (child) => new LockResolution(this.#deps, options).run(groupLocks(locks), child),
      );
    const { tracing } = operation;
    const attributes = { "tikv.locks": locks.length };
    return await (tracing === undefined ? work() : tracing.run("resolve locks", { attributes, work }));
  }

  /**
   * Shorthand for `resolve()` in write mode. Returns only the milliseconds to wait; 0 to retry immediately.
   */
  async resolveForWrite(
    locks: readonly LockInfo[],
    caller: LockCaller,
    operation: Operation,
  ): Promise<number> {
    const { startTs: callerTs, ...options } = caller;
    return (await this.resolve(locks, { callerTs, mode: "write", willRetry: true, ...options }, operation))
      .waitMs;
  }

  /**
   * Returns a transaction's final outcome, waiting for a live one unless it is abandoned. This implements
   * `locks.outcome()` and `UndeterminedError.resolve()`. A missing primary is rolled back, so that the result
   * cannot change. Once GC has passed startTs, a missing record proves nothing, and the outcome is `unknown`.
   */
  async getOutcome(txn: OutcomeQuery, operation: Operation, context?: ContextFields): Promise<TxnOutcome> {
    return await runIsolated(operation, (child) => this.#getOutcome(txn, child, context));
  }

  /**
   * Resolves locks regardless of TTL, for GC: no transaction before the safe point may remain undecided.
   * Returns false if the region has changed and must be rescanned.
   */
  async forceResolve(
    locks: readonly LockInfo[],
    region: Region,
    { operation, context }: LockRequestContext,
  ): Promise<boolean> {
    const page = { locks: locks.flatMap(expandSharedLock), region, context };
    return await runIsolated(operation, (child) => batchResolveLocks(this.#deps, page, child));
  }

  async #getOutcome(
    txn: OutcomeQuery,
    operation: Operation,
    context: ContextFields | undefined,
  ): Promise<TxnOutcome> {
    const { startTs, primary, isAbandoned = false } = txn;
    const { rpcs, clock, statuses } = this.#deps;
    await clock.assertIssued(startTs as Timestamp, operation, "check the status of transaction");
    let forceSyncCommit = false;
    for (;;) {
      operation.deadline.throwIfExpired("check the status of a transaction");
      const cached = statuses.get(txn);
      if (cached !== undefined) return cached.status;
      const currentTs = await clock.now(operation);
      const response = await rpcs.checkTxnStatus(
        {
          primary,
          startTs,
          callerTs: 0n,
          // MAX_TS expires the lock, so that a commit request still in flight fails.
          currentTs: isAbandoned ? MAX_TS : currentTs,
          rollbackIfNotExist: true,
          forceSyncCommit,
          isPessimistic: false,
          isTxnFile: false,
        },
        operation,
        context,
      );
      if (isFinal(response)) {
        // Check the safe point after CheckTxnStatus: GC may have run just before it.
        const ageMs = physicalMsOf(currentTs) - physicalMsOf(startTs as Timestamp);
        const mayBeCollected = response.state === "rolled-back" &&
          await this.#safePoint.hasPassed({ startTs, ageMs }, operation);
        if (mayBeCollected) return { state: "unknown" };
        statuses.add(txn, response);
        return response;
      }
      if (response.state !== "alive") {
        const detail = `its primary is "${response.state}"`;
        throw new TikvError("protocol", `Cannot determine the status of transaction ${startTs}: ${detail}`);
      }
      const remainingTtlMs = isAbandoned ? 0 : msUntilExpiry(startTs, response.ttlMs, currentTs);
      const { asyncPrimary } = response;
      if (asyncPrimary !== undefined && !forceSyncCommit && remainingTtlMs <= 0) {
        const outcome = await recoverAsyncCommit(rpcs, asyncPrimary, { operation, context });
        if (outcome.state === "sync") {
          forceSyncCommit = true;
          continue;
        }
        const keys = asyncCommitKeys(primary, asyncPrimary.secondaries);
        statuses.add(txn, outcome, keys);
        const commitTs = outcome.state === "committed" ? outcome.commitTs : 0n;
        await rpcs.resolveKeys(keys, { startTs, commitTs, isTxnFile: false }, { operation, context });
        statuses.markResolved(txn);
        return outcome;
      }
      const cause = new TikvError("timeout", `Transaction ${startTs} is still running`);
      await operation.backoffs.wait("txnLock", cause, { maxMs: Math.max(1, remainingTtlMs) });
    }
  }
}

/** Runs `work` in a child operation whose undetermined state does not propagate to the caller. */
async function runIsolated<T>(operation: Operation, work: (child: Operation) => Promise<T>): Promise<T> {
  const child = operation.fork({ isolatesUndetermined: true });
  try {
    return await work(child);
  } finally {
    operation.join(child);
  }
}

/** A page of ScanLock results from one region, with shared locks expanded. */
export interface LockPage {
  readonly locks: readonly LockInfo[];
  readonly region: Region;
  readonly context: ContextFields | undefined;
}

/** Force-resolves a page of locks for GC, regardless of TTL. Returns false if the region has changed. */
async function batchResolveLocks(
  deps: ResolverDependencies,
  { locks, region, context }: LockPage,
  operation: Operation,
): Promise<boolean> {
  const outcomes = new Map<string, { readonly outcome: ResolvedTxn; readonly keys: Uint8Array[] }>();
  for (const lock of locks) {
    if (isPessimisticLock(lock)) {
      // Send CheckTxnStatus first. If this lock is the primary, removing it directly would leave the
      // transaction's other locks without one.
      await forceCheckTxnStatus(deps, { lock, forceSyncCommit: false, context }, operation);
      // Use PessimisticRollback, not the transaction's status: this lock may name a stale primary.
      await deps.rpcs.rollBack(lock, { operation, context });
      continue;
    }
    const { lockVersion: startTs, isTxnFile, key, primaryLock } = lock;
    const id = `${startTs}/${hex(primaryLock)}`;
    const existing = outcomes.get(id);
    if (existing !== undefined) {
      existing.keys.push(key);
      continue;
    }
    const commitTs = await forceResolveCommitTs(deps, { lock, context }, operation);
    outcomes.set(id, { outcome: { startTs, commitTs, isTxnFile }, keys: [key] });
  }
  const txns = [...outcomes.values()];
  const hasUniqueStartTs = ({ outcome }: typeof txns[number]): boolean =>
    txns.every((other) => other.outcome === outcome || other.outcome.startTs !== outcome.startTs);
  // A batch ResolveLock matches by startTs alone, so transactions that share one are resolved by key; see
  // `TxnId`.
  for (const entry of txns.filter((entry) => !hasUniqueStartTs(entry))) {
    await deps.rpcs.resolveKeys(entry.keys, entry.outcome, { operation, context });
  }
  const uniqueTxns = txns.filter(hasUniqueStartTs).map(({ outcome }) => outcome);
  return uniqueTxns.length === 0 ||
    await deps.rpcs.resolveTransactions(region, uniqueTxns, { operation, context });
}

async function forceResolveCommitTs(
  deps: ResolverDependencies,
  { lock, context }: { readonly lock: LockInfo; readonly context: ContextFields | undefined },
  operation: Operation,
): Promise<bigint> {
  let response = await forceCheckTxnStatus(deps, { lock, forceSyncCommit: false, context }, operation);
  if (response.state === "alive" && response.asyncPrimary !== undefined) {
    const outcome = await recoverAsyncCommit(deps.rpcs, response.asyncPrimary, { operation, context });
    if (outcome.state !== "sync") return outcome.state === "committed" ? outcome.commitTs : 0n;
    response = await forceCheckTxnStatus(deps, { lock, forceSyncCommit: true, context }, operation);
  }
  if (response.state === "committed") return response.commitTs;
  if (response.state === "rolled-back") return 0n;
  const detail = `its primary is "${response.state}" after a forced rollback`;
  throw new TikvError("protocol", `Cannot resolve transaction ${lock.lockVersion}: ${detail}`);
}

function forceCheckTxnStatus(
  { rpcs }: ResolverDependencies,
  { lock, forceSyncCommit, context }: {
    readonly lock: LockInfo;
    readonly forceSyncCommit: boolean;
    readonly context: ContextFields | undefined;
  },
  operation: Operation,
): ReturnType<ResolverDependencies["rpcs"]["checkTxnStatus"]> {
  const query = toStatusQuery(lock, {
    callerTs: 0n,
    currentTs: MAX_TS,
    rollbackIfNotExist: true,
    forceSyncCommit,
  });
  return rpcs.checkTxnStatus(query, operation, context);
}
