// SPDX-License-Identifier: Apache-2.0

import type { Background } from "../../async/operation/background.ts";
import { type Environment, Instant } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { runDetached } from "../../async/context.ts";
import { SnapshotTooOldError, TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import type { SnapshotBound } from "../../pd/api/safe_points.ts";
import { MAX_TS, type Timestamp } from "../../types.ts";

/** The safe point that a client of the same transport loaded last. */
export interface SharedSafePoint {
  safePoint?: LoadedSafePoint;
}

interface LoadedSafePoint extends SnapshotBound {
  readonly at: Instant;
}

export interface SafePointOptions {
  readonly shared?: SharedSafePoint | undefined;
  /** Whether the timestamp is older than the first that PD allocated to this client. */
  readonly predatesClient?: ((ts: bigint) => boolean) | undefined;
  /** Loads the safe point from PD. */
  readonly load: (operation: Operation) => Promise<SnapshotBound>;
  readonly background: Pick<Background, "start" | "signal">;
  readonly environment: Environment;
  readonly observe: Observer;
}

/**
 * Caches the GC safe point, below which GC may remove versions that a snapshot needs. It is checked after
 * each read, because GC may run during the read. GC also removes the commit records that transaction status
 * checks and conflict detection rely on.
 *
 * A GC worker normally publishes its safe point some time before it starts, so a recently loaded value is
 * sufficient. Before PD 9, a worker can start without that delay. In that case the cache is refreshed much
 * more often, and GC is detected at most a few seconds late. The safe point is loaded on demand, so an idle
 * client sends no requests.
 *
 * A new client borrows the value of an earlier one, with its age, for timestamps that PD has allocated since the
 * new client connected. GC cannot have passed those before then, so loading would reveal nothing. An older
 * timestamp needs the client's own load.
 */
export class SafePointCache {
  readonly #options: SafePointOptions;
  #cached: LoadedSafePoint | undefined;
  #isBorrowed = true;
  #loading: Promise<void> | undefined;
  /** The earliest time to retry after a failed load. */
  #retryAt = -Infinity;

  constructor(options: SafePointOptions) {
    this.#options = options;
    this.#cached = options.shared?.safePoint;
    if (this.#ageMs() >= this.#intervals().refreshMs) this.#cached = undefined;
  }

  /** Starts a load if the cache has expired, so that `check()` need not wait. Without `ts`, for a new timestamp. */
  prepare(ts?: Timestamp): void {
    if (ts !== undefined) this.#dropBorrowed(ts);
    if (!this.#isValid()) this.#refresh();
  }

  /** Throws {@linkcode SnapshotTooOldError} if `ts` is below the safe point. */
  check(ts: Timestamp, operation: Operation): void | Promise<void> {
    // GC never removes the latest version.
    if (ts === MAX_TS) return;
    this.#dropBorrowed(ts);
    return this.#check({ ts, maxAgeMs: Infinity, message: readErrorMessage }, operation);
  }

  /**
   * Throws {@linkcode SnapshotTooOldError} if GC may have removed a conflicting write made after `ts`: GC
   * removes all versions of a deleted key (TiKV's `actions/gc.rs`). `ageMs` is the transaction's age.
   *
   * A short transaction never waits for PD. For a longer one, the cached safe point must be younger than
   * `ageMs / 2`; reloading it is cheap relative to the transaction's duration. If PD is unavailable, the
   * cached value is accepted for as long as it is valid for reads.
   */
  checkCommit(ts: Timestamp, ageMs: number, operation: Operation): void | Promise<void> {
    const isShort = ageMs < SHORT_TXN_MS;
    this.#dropBorrowed(ts);
    const cachedAgeMs = this.#ageMs();
    // Skip the load: in practice the safe point is never this recent.
    if (isShort && cachedAgeMs >= this.#intervals().validMs) return;
    const maxAgeMs = isShort ? Infinity : ageMs / 2;
    return this.#check({ ts, maxAgeMs, message: commitErrorMessage }, operation, cachedAgeMs);
  }

  /**
   * Returns whether GC may have removed a transaction's commit record, in which case TiKV reports a committed
   * transaction as not committed. If PD is unavailable, uses the cached value while it is valid, and assumes
   * that a recent transaction is not collected.
   */
  async hasPassed(
    { startTs, ageMs }: { readonly startTs: bigint; readonly ageMs: number },
    operation: Operation,
  ): Promise<boolean> {
    const isRecent = ageMs < RECENT_TXN_MS;
    this.#dropBorrowed(startTs);
    // An in-flight load may predate the store's response, so wait for it and load again.
    if (this.#loading !== undefined) await this.#reload(operation, isRecent);
    await this.#reload(operation, isRecent);
    return this.#cached !== undefined && startTs < this.#cached.ts;
  }

  /**
   * Waits for a safe point load. If `isOptional` is set or the cached value is valid, waits at most
   * `FALLBACK_TIMEOUT_MS`. Otherwise retries transient failures until the caller's deadline.
   */
  async #reload({ deadline, backoffs }: Operation, isOptional = false): Promise<void> {
    for (;;) {
      this.#retryAt = -Infinity;
      try {
        const waitDeadline = isOptional || this.#isValid() ? deadline.within(FALLBACK_TIMEOUT_MS) : deadline;
        return await waitDeadline.race(this.#refresh(), LOAD_ACTION);
      } catch (error) {
        deadline.throwIfExpired(LOAD_ACTION);
        if (isOptional || this.#isValid()) return;
        if (!TikvError.is(error) || !TRANSIENT_ERROR_KINDS.includes(error.kind)) throw error;
        await backoffs.wait("pdRPC", error, { maxMs: MAX_RETRY_BACKOFF_MS });
      }
    }
  }

  #check(check: SafePointCheck, operation: Operation, ageMs = this.#ageMs()): void | Promise<void> {
    const cached = this.#cached;
    if (cached === undefined || ageMs >= Math.min(this.#intervals().validMs, check.maxAgeMs)) {
      return this.#loadAndCheck(check, operation);
    }
    if (ageMs >= this.#intervals().refreshMs) runDetached(() => this.#refresh());
    assertNotBelowSafePoint(check, cached.ts);
  }

  async #loadAndCheck(check: SafePointCheck, operation: Operation): Promise<void> {
    const wasLoading = this.#loading !== undefined;
    await this.#reload(operation);
    // A load that was already in flight can return a value that has since expired.
    if (wasLoading && !this.#isValid()) await this.#reload(operation);
    if (this.#cached !== undefined) assertNotBelowSafePoint(check, this.#cached.ts);
  }

  #dropBorrowed(ts: bigint): void {
    if (this.#isBorrowed && this.#options.predatesClient?.(ts)) this.#cached = undefined;
  }

  #ageMs(): number {
    return this.#cached === undefined ? Infinity : this.#cached.at.ageMs;
  }

  #intervals(): typeof DEFAULT_INTERVALS {
    return this.#cached?.isCollecting === true ? ACTIVE_GC_INTERVALS : DEFAULT_INTERVALS;
  }

  #isValid(): boolean {
    return this.#ageMs() < this.#intervals().validMs;
  }

  /** Starts a load, or joins the one in flight. Callers may ignore the promise. */
  #refresh(): Promise<void> {
    if (this.#loading !== undefined) return this.#loading;
    if (this.#now() < this.#retryAt) return Promise.resolve();
    const loading = this.#load().finally(() => this.#loading = undefined);
    this.#loading = loading;
    loading.catch((error) => {
      this.#retryAt = this.#now() + RETRY_DELAY_MS;
      if (this.#options.background.signal.aborted) return;
      const message = "Failed to read the GC safe point; retrying";
      this.#options.observe({ type: "warning", message, cause: error });
    });
    return loading;
  }

  #load(): Promise<void> {
    const { load, background, environment, observe, shared = {} } = this.#options;
    return new Promise((resolve, reject) => {
      const isStarted = background.start(TASK_NAME, async (signal) => {
        // Taken before the request, so that the age is never underestimated.
        const at = new Instant(environment.clock);
        const deadline = Deadline.after(environment.clock, LOAD_TIMEOUT_MS, signal);
        try {
          const bound = await load(new Operation(TASK_NAME, { deadline, environment, observer: observe }));
          // Keep it monotonic: a new PD leader may return an older value.
          const cached = this.#cached?.ts ?? bound.ts;
          shared.safePoint = this.#cached = { ...bound, ts: cached > bound.ts ? cached : bound.ts, at };
          this.#isBorrowed = false;
          resolve();
        } catch (error) {
          reject(error);
        }
      });
      if (!isStarted) reject(new TikvError("closed", "Cannot read the safe point: the client is closed"));
    });
  }

  #now(): number {
    return this.#options.environment.clock.now();
  }
}

interface SafePointCheck {
  readonly ts: Timestamp;
  /** The maximum age of the cached value, if shorter than its normal validity. */
  readonly maxAgeMs: number;
  readonly message: (ts: Timestamp, detail: string) => string;
}

function assertNotBelowSafePoint({ ts, message }: SafePointCheck, safePoint: Timestamp): void {
  if (ts >= safePoint) return;
  const detail = `the GC safe point is ${safePoint}`;
  throw new SnapshotTooOldError(message(ts, detail), { ts, safePoint });
}

function readErrorMessage(ts: Timestamp, detail: string): string {
  return `Snapshot at ${ts} is too old: ${detail}`;
}

function commitErrorMessage(ts: Timestamp, detail: string): string {
  return `Transaction reading at ${ts} is too old to commit: ${detail}, so conflicts may go undetected`;
}

const TASK_NAME = "txn.safePoint";
const LOAD_ACTION = "read the GC safe point";
/**
 * Matches client-go: `pollTxnSafePointInterval`, and `gcSafePointCacheInterval` minus one poll. GC waits at
 * least that long after publishing a safe point.
 */
const DEFAULT_INTERVALS = { refreshMs: 10_000, validMs: 90_000 };
/** TiKV starts GC within 10 s of a new safe point (`POLL_SAFE_POINT_INTERVAL_SECS`), possibly immediately. */
const ACTIVE_GC_INTERVALS = { refreshMs: 2_000, validMs: 5_000 };
/** client-go's `pollTxnSafePointQuickRepeatInterval`. */
const RETRY_DELAY_MS = 1_000;
const LOAD_TIMEOUT_MS = 10_000;
const MAX_RETRY_BACKOFF_MS = 100;
/** Error kinds that indicate that PD is unavailable. */
const TRANSIENT_ERROR_KINDS: readonly string[] = ["timeout", "connection"];
/** The timeout for PD when a fallback exists. */
const FALLBACK_TIMEOUT_MS = 1_000;
/** A transaction younger than this never waits for a safe point load at commit. */
const SHORT_TXN_MS = 1_000;
/** Far below any practical GC life time; TiDB's minimum is 10 minutes. */
const RECENT_TXN_MS = 60_000;
