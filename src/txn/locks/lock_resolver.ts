// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Background } from "../../async/operation/background.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Routing } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import type { Settings } from "../../config/settings.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { endAll } from "./lock_batch.ts";
import { LockCalls } from "./lock_calls.ts";
import { MAX_TS } from "../timestamps.ts";
import { CleanUp } from "./lock_clean_up.ts";
import type { LockClock } from "./lock_clock.ts";
import { remainingMs } from "./lock_decision.ts";
import { groupLocks, singleLocksOf } from "./lock.ts";
import { keysOf, recover } from "./lock_recovery.ts";
import { LockRegistry } from "./lock_registry.ts";
import {
  LockSettlement,
  type ResolveOptions,
  type ResolveResult,
  type ResolverParts,
} from "./lock_settlement.ts";
import { isFinal, type TransactionEnd, TxnStatusCache } from "./txn_status.ts";

export type { ResolveOptions, ResolveResult } from "./lock_settlement.ts";

/** The resolver's view of the GC safe point. */
export interface CollectionState {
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
  readonly safePoint: CollectionState;
}

/** The writer that encountered the locks; see {@linkcode ResolveOptions}. */
export interface LockCaller extends Pick<ResolveOptions, "releasesRegion" | "resolvesRegion" | "context"> {
  readonly startTs: bigint;
}

/** A transaction whose outcome is queried. */
export interface AskedTransaction {
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  /** The caller owns the transaction and has abandoned it: treat its TTL as expired. */
  readonly isGivenUp?: boolean | undefined;
}

/** Checks the status of the transactions that own blocking locks, and resolves the locks of finished ones. */
export class LockResolver {
  readonly #parts: ResolverParts;
  readonly #safePoint: CollectionState;
  readonly waits: LockRegistry = new LockRegistry();

  constructor({ routing, settings, clock, background, safePoint }: LockResolverOptions) {
    const { environment, observe } = settings;
    this.#safePoint = safePoint;
    this.#parts = {
      calls: new LockCalls({ routing, settings }),
      clock,
      known: new TxnStatusCache(),
      cleanUp: new CleanUp({ background, environment, observe }),
      concurrency: routing.concurrency,
      liteThreshold: settings.resolveLockLiteThreshold,
    };
  }

  /**
   * Resolves the locks of finished or expired transactions. Never makes the caller's operation undetermined.
   */
  async resolve(
    locks: readonly LockInfo[],
    options: ResolveOptions,
    operation: Operation,
  ): Promise<ResolveResult> {
    const work = (): Promise<ResolveResult> =>
      apart(
        operation,
        (part) => new LockSettlement(this.#parts, options).run(groupLocks(locks), part),
      );
    const { tracing } = operation;
    const attributes = { "tikv.locks": locks.length };
    return await (tracing === undefined ? work() : tracing.run("resolve locks", { attributes, work }));
  }

  /**
   * {@linkcode LockResolver.resolve} for writers. Returns the milliseconds to wait; 0 to retry immediately.
   */
  async breakLocks(
    locks: readonly LockInfo[],
    caller: LockCaller,
    operation: Operation,
  ): Promise<number> {
    const { startTs: callerTs, ...rest } = caller;
    return (await this.resolve(locks, { callerTs, mode: "write", isRepeated: true, ...rest }, operation))
      .waitMs;
  }

  /**
   * Returns a transaction's final outcome, waiting for a live one unless it is abandoned. A missing primary
   * is rolled back, so that the result cannot change. Once GC has passed startTs, a missing record proves
   * nothing, and the outcome is `unknown`.
   */
  async endOf(txn: AskedTransaction, operation: Operation, context?: ContextFields): Promise<TransactionEnd> {
    return await apart(operation, (part) => this.#endOf(txn, part, context));
  }

  /**
   * Resolves locks regardless of TTL, for GC: no transaction before the safe point may remain undecided.
   * Returns false if the region has changed and must be rescanned.
   */
  async endAll(
    locks: readonly LockInfo[],
    region: Region,
    { operation, context }: { readonly operation: Operation; readonly context?: ContextFields | undefined },
  ): Promise<boolean> {
    const found = { locks: locks.flatMap(singleLocksOf), region, context };
    return await apart(operation, (part) => endAll(this.#parts, found, part));
  }

  async #endOf(
    txn: AskedTransaction,
    operation: Operation,
    context: ContextFields | undefined,
  ): Promise<TransactionEnd> {
    const { startTs, primary, isGivenUp = false } = txn;
    const { calls, clock, known } = this.#parts;
    await clock.assertIssued(startTs as Timestamp, operation, "check the status of transaction");
    let forcesSyncCommit = false;
    for (;;) {
      operation.deadline.throwIfExpired("check the status of a transaction");
      const before = known.get(txn);
      if (before !== undefined) return before.status;
      const now = await clock.now(operation);
      const response = await calls.askPrimary(
        {
          primary,
          startTs,
          callerTs: 0n,
          // MAX_TS expires the lock, so that a commit request still in flight fails.
          currentTs: isGivenUp ? MAX_TS : now,
          rollsBackIfMissing: true,
          forcesSyncCommit,
          isPessimistic: false,
          isTxnFile: false,
        },
        operation,
        context,
      );
      if (isFinal(response)) {
        // Check the safe point after CheckTxnStatus: GC may have run just before it.
        const ageMs = physicalMsOf(now) - physicalMsOf(startTs as Timestamp);
        const isUncertain = response.state === "rolled-back" &&
          await this.#safePoint.hasPassed({ startTs, ageMs }, operation);
        if (isUncertain) return { state: "unknown" };
        known.add(txn, response);
        return response;
      }
      if (response.state !== "alive") {
        const seen = `its primary is "${response.state}"`;
        throw new TikvError("protocol", `Cannot determine the status of transaction ${startTs}: ${seen}`);
      }
      const leftMs = isGivenUp ? 0 : remainingMs(startTs, response.ttlMs, now);
      const { asyncPrimary } = response;
      if (asyncPrimary !== undefined && !forcesSyncCommit && leftMs <= 0) {
        const end = await recover(calls, asyncPrimary, { operation, context });
        if (end.state === "sync") {
          forcesSyncCommit = true;
          continue;
        }
        const keys = keysOf(asyncPrimary, primary);
        known.add(txn, end, keys);
        const commitTs = end.state === "committed" ? end.commitTs : 0n;
        await calls.resolveKeys(keys, { startTs, commitTs, isTxnFile: false }, { operation, context });
        known.settle(txn);
        return end;
      }
      const cause = new TikvError("timeout", `Transaction ${startTs} is still running`);
      await operation.backoffs.wait("txnLock", cause, { maxMs: Math.max(1, leftMs) });
    }
  }
}

/** Runs `work` in a child operation whose undetermined state does not propagate to the caller. */
async function apart<T>(operation: Operation, work: (part: Operation) => Promise<T>): Promise<T> {
  const part = operation.fork({ isolatesUndetermined: true });
  try {
    return await work(part);
  } finally {
    operation.join(part);
  }
}
