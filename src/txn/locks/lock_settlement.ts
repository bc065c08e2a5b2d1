// SPDX-License-Identifier: Apache-2.0
// One call of the lock resolver: checks each transaction's status, applies `LOCK_STEPS`, and resolves the
// locks.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import { runParts } from "../../plan/run.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import { isPessimisticLock, isPrimaryLock, type LockGroup } from "./lock.ts";
import type { CleanRegions, Ending, LockCalls } from "./lock_calls.ts";
import { queryOf } from "./lock_calls.ts";
import { MAX_TS } from "../timestamps.ts";
import type { CleanUp } from "./lock_clean_up.ts";
import type { LockClock } from "./lock_clock.ts";
import { caseOf, LOCK_STEPS, remainingMs, resolveModeOf, verdictOf } from "./lock_decision.ts";
import { keysOf, recover } from "./lock_recovery.ts";
import { type FinalStatus, isFinal, type TxnStatus, type TxnStatusCache } from "./txn_status.ts";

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
  readonly needsCleanUp?: boolean | undefined;
  /** Roll back all of a finished transaction's pessimistic locks in the region. */
  readonly releasesRegion?: boolean | undefined;
  readonly context?: ContextFields | undefined;
  /** The caller repeats its request after a wait, so a missing primary is polled for only briefly. */
  readonly isRepeated?: boolean | undefined;
  /** Limits how long a read waits. With it, a missing primary is reported as a wait and not polled for. */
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

/** The dependencies that all calls of one resolver share. */
export interface ResolverParts {
  readonly calls: LockCalls;
  readonly clock: LockClock;
  readonly known: TxnStatusCache;
  readonly cleanUp: CleanUp;
  readonly concurrency: number;
  /** Transactions with fewer keys in a region are resolved by key. */
  readonly liteThreshold: number;
}

/** The decision for one lock group. */
interface Finding {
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

export class LockSettlement {
  readonly #parts: ResolverParts;
  readonly #options: ResolveOptions;
  readonly #clean: CleanRegions = new Set();
  readonly #lite = new Map<string, { readonly ending: Ending; readonly keys: Uint8Array[] }>();
  readonly #ignored = new Set<bigint>();
  readonly #readThrough = new Set<bigint>();
  #waitMs: number | undefined;

  constructor(parts: ResolverParts, options: ResolveOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  async run(groups: readonly LockGroup[], operation: Operation): Promise<ResolveResult> {
    await runParts(groups, async (group, ofGroup) => {
      await this.#settle(group, ofGroup);
      return undefined;
    }, { operation, concurrency: this.#parts.concurrency });
    await runParts([...this.#lite.values()], async ({ ending, keys }, ofPart) => {
      await this.#cleanUpKeys(ending, keys, ofPart);
      return undefined;
    }, { operation, concurrency: this.#parts.concurrency });
    return {
      waitMs: this.#waitMs ?? 0,
      ignored: [...this.#ignored],
      readThrough: [...this.#readThrough],
    };
  }

  async #settle(group: LockGroup, operation: Operation): Promise<void> {
    const finding = await this.#find(group.first, operation);
    if (finding.step === "resolve") await this.#resolve(group, finding, operation);
    else if (finding.step === "release") await this.#release(group, finding, operation);
    this.#judge(group.first, finding);
    this.#parts.cleanUp.tell(operation.name, {
      lockTs: group.first.lockVersion,
      locks: group.locks.length,
      state: finding.status?.state ?? (finding.step === "wait" ? "missing" : "mismatch"),
      action: finding.step,
      waitMs: finding.step === "wait" ? finding.waitMs : 0,
    });
  }

  /** Repeats CheckTxnStatus until the step is `wait`, `resolve` or `release`. */
  async #find(lock: LockInfo, operation: Operation): Promise<Finding> {
    const { calls, clock, known } = this.#parts;
    const txn = { startTs: lock.lockVersion, primary: lock.primaryLock };
    const { startTs } = txn;
    const before = known.get(txn);
    if (before !== undefined) {
      return over(lock, before.status, { isFresh: false, allKeys: before.lockedKeys });
    }
    let rollsBackIfMissing = false;
    let forcesSyncCommit = false;
    let polls = 0;
    for (;;) {
      operation.deadline.throwIfExpired("resolve a lock");
      const now = await clock.now(operation, startTs);
      if (startTs > now) return ofFuture(lock, now);
      // TiKV reports TTL 0 for a pessimistic lock that blocks a pessimistic prewrite: it must be resolved
      // unconditionally.
      const isUnconditional = lock.lockTtl === 0n;
      const response = await calls.askPrimary(
        queryOf(lock, {
          callerTs: this.#options.callerTs,
          currentTs: isUnconditional ? MAX_TS : now,
          rollsBackIfMissing,
          forcesSyncCommit,
        }),
        operation,
        this.#options.context,
      );
      if (isFinal(response)) known.add(txn, response);
      const ownMs = isUnconditional ? 0 : remainingMs(startTs, Number(lock.lockTtl), now);
      const primaryMs = response.state === "alive" ? remainingMs(startTs, response.ttlMs, now) : 0;
      const found = caseOf(lock, response, {
        isLockExpired: ownMs <= 0,
        isPrimaryExpired: primaryMs <= 0,
        isSyncForced: forcesSyncCommit,
      });
      const step = LOCK_STEPS[found];
      const status = response.state === "missing" || response.state === "mismatch" ? undefined : response;
      switch (step) {
        case "wait":
          // Heartbeats extend only the primary's TTL, so that one applies.
          return { step, status, waitMs: Math.max(1, primaryMs), isFresh: true, allKeys: [] };
        case "wait-own":
          return { step: "wait", status, waitMs: Math.max(1, ownMs), isFresh: true, allKeys: [] };
        case "resolve":
        case "release":
          return { step, status, waitMs: 0, isFresh: true, allKeys: [] };
        case "ask-again":
          if (
            this.#options.limitWait !== undefined ||
            (this.#options.isRepeated === true && ++polls > MAX_POLLS)
          ) {
            return { step: "wait", status, waitMs: Math.max(1, ownMs), isFresh: true, allKeys: [] };
          }
          await operation.backoffs.wait("txnNotFound", unfound(lock, found), { maxMs: Math.max(1, ownMs) });
          break;
        case "ask-to-roll-back":
          if (rollsBackIfMissing) throw unfound(lock, found);
          rollsBackIfMissing = true;
          break;
        case "recover": {
          if (response.state !== "alive" || response.asyncPrimary === undefined) throw unfound(lock, found);
          const { context } = this.#options;
          const end = await recover(calls, response.asyncPrimary, { operation, context });
          if (end.state === "sync") {
            forcesSyncCommit = true;
            break;
          }
          const allKeys = keysOf(response.asyncPrimary, lock.primaryLock);
          known.add(txn, end, allKeys);
          return over(lock, end, { isFresh: false, allKeys });
        }
        case "fail":
          throw unfound(lock, found);
      }
    }
  }

  async #resolve({ first, locks }: LockGroup, finding: Finding, operation: Operation): Promise<void> {
    const ending = endingOf(first, finding.status);
    if (finding.allKeys.length > 0) return await this.#resolveAll(first, finding, operation);
    const keys = [];
    const inRegions = [];
    const { isLite = false, resolvesRegion = false } = this.#options;
    for (const lock of locks) {
      const mode = resolvesRegion
        ? "region"
        : resolveModeOf(lock, isLite ? Infinity : this.#parts.liteThreshold);
      if (mode === "region") inRegions.push(lock.key);
      else if (mode === "keys" || !finding.isFresh) keys.push(lock.key);
    }
    if (keys.length > 0) this.#addLite(ending, keys);
    if (inRegions.length === 0) return;
    const { calls, cleanUp } = this.#parts;
    await cleanUp.run({
      ...this.#howToCleanUp(operation),
      id: `region/${idOf(ending)}`,
      keys: inRegions,
      work: async (ofWork, context, rest) => {
        const clean = this.#isDetached ? new Set<string>() : this.#clean;
        for (const key of rest) await calls.resolveRegion(key, ending, { operation: ofWork, context, clean });
      },
    });
  }

  /** Resolves all keys of an async commit, so that other clients need not repeat the recovery. */
  async #resolveAll(lock: LockInfo, { allKeys, status }: Finding, operation: Operation): Promise<void> {
    const txn = { startTs: lock.lockVersion, primary: lock.primaryLock };
    const onDone = (): void => this.#parts.known.settle(txn);
    await this.#cleanUpKeys(endingOf(lock, status), allKeys, operation, onDone);
  }

  async #release({ first, locks }: LockGroup, finding: Finding, operation: Operation): Promise<void> {
    const { context, releasesRegion } = this.#options;
    if (finding.allKeys.length > 0 && finding.status !== undefined) {
      await this.#resolveAll(first, finding, operation);
    }
    const clean = releasesRegion === true ? this.#clean : undefined;
    for (const lock of locks) {
      if (finding.isFresh && isPrimaryLock(lock)) continue;
      await this.#parts.calls.release(lock, { operation, context, clean });
    }
  }

  #addLite(ending: Ending, keys: readonly Uint8Array[]): void {
    const id = idOf(ending);
    const one = this.#lite.get(id);
    if (one === undefined) this.#lite.set(id, { ending, keys: [...keys] });
    else one.keys.push(...keys);
  }

  async #cleanUpKeys(
    ending: Ending,
    keys: readonly Uint8Array[],
    operation: Operation,
    onDone?: () => void,
  ): Promise<void> {
    const { calls, cleanUp } = this.#parts;
    await cleanUp.run({
      ...this.#howToCleanUp(operation),
      id: `keys/${idOf(ending)}`,
      keys,
      work: async (ofWork, context, rest) => {
        await calls.resolveKeys(rest, ending, { operation: ofWork, context });
        onDone?.();
      },
    });
  }

  /** Whether locks are resolved in the background. */
  get #isDetached(): boolean {
    return this.#options.mode === "read" && this.#options.needsCleanUp !== true;
  }

  #howToCleanUp(operation: Operation): {
    readonly operation: Operation;
    readonly isDetached: boolean;
    readonly context: ContextFields | undefined;
  } {
    return { operation, isDetached: this.#isDetached, context: this.#options.context };
  }

  #judge(lock: LockInfo, { step, status, waitMs }: Finding): void {
    const startTs = lock.lockVersion;
    if (this.#options.mode === "write") {
      if (step === "wait") this.#wait(waitMs);
      return;
    }
    const verdict = status === undefined
      ? step === "wait" ? "wait" : "retry"
      : verdictOf(status, this.#options.callerTs);
    if (verdict === "wait") this.#wait(Math.min(waitMs, this.#options.limitWait?.(lock) ?? Infinity));
    else if (verdict === "ignore") this.#ignored.add(startTs);
    else if (verdict === "read-through") this.#readThrough.add(startTs);
  }

  #wait(ms: number): void {
    this.#waitMs = Math.min(this.#waitMs ?? Infinity, ms);
  }
}

function over(
  lock: LockInfo,
  status: FinalStatus,
  facts: Pick<Finding, "isFresh" | "allKeys">,
): Finding {
  return { step: isPessimisticLock(lock) ? "release" : "resolve", status, waitMs: 0, ...facts };
}

/**
 * Handles a lock whose startTs PD has not allocated yet. CheckTxnStatus with it would crash TiKV, so the lock
 * is treated as live until the TSO catches up.
 */
function ofFuture(lock: LockInfo, now: bigint): Finding {
  const waitMs = Math.max(1, remainingMs(lock.lockVersion, Number(lock.lockTtl), now));
  return { step: "wait", status: undefined, waitMs, isFresh: false, allKeys: [] };
}

function endingOf(lock: LockInfo, status: TxnStatus | undefined): Ending {
  const commitTs = status?.state === "committed" ? status.commitTs : 0n;
  return { startTs: lock.lockVersion, commitTs, isTxnFile: lock.isTxnFile };
}

/** Includes commitTs, because transactions can share a startTs; see `TxnId`. */
function idOf({ startTs, commitTs }: Ending): string {
  return `${startTs}/${commitTs}`;
}

function unfound(lock: LockInfo, found: string): TikvError {
  const message = `Cannot determine the status of transaction ${lock.lockVersion}: its primary is "${found}"`;
  return new TikvError("protocol", message);
}

/**
 * Polls of a missing primary before the caller repeats its own request, which shows whether the lock still exists.
 * On a hot key the next rollback removes the primary's rollback record (`collapse_prev_rollback` in TiKV), so a
 * transaction that has long cleaned up would look pending for its whole TTL.
 */
const MAX_POLLS = 3;
