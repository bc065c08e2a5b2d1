// SPDX-License-Identifier: Apache-2.0

import type { Background } from "../../async/background.ts";
import type { Environment } from "../../async/clock.ts";
import { Deadline } from "../../async/deadline.ts";
import { Instant } from "../../async/instant.ts";
import { Operation } from "../../async/operation.ts";
import { outside } from "../../async/outside.ts";
import { SnapshotTooOldError, TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import type { SnapshotBound } from "../../pd/snapshot_bounds.ts";
import type { Timestamp } from "../../types.ts";
import { MAX_TS } from "../timestamps.ts";

/** Options of a new {@linkcode SafePoint}. */
export interface SafePointOptions {
  /** Asks PD. */
  readonly load: (operation: Operation) => Promise<SnapshotBound>;
  readonly background: Pick<Background, "start" | "signal">;
  readonly environment: Environment;
  readonly observe: Observer;
}

/**
 * The timestamp before which garbage collection may remove what a snapshot sees. Checked after
 * each read, because what a store did not find may have been removed while it was asked. What became of a
 * transaction goes as well, and with it what stores find conflicts by.
 *
 * Nobody collects before a safe point has been known for a while, so one that was read a moment
 * ago is good enough. Before PD 9, a collector can skip the announcement, so the safe point is read far
 * more often, and such a collector is noticed a few seconds late at most. It is read when it is needed: a
 * client that does not read asks nothing.
 */
export class SafePoint {
  readonly #options: SafePointOptions;
  #known: (SnapshotBound & { readonly at: Instant }) | undefined;
  #loading: Promise<void> | undefined;
  /** Not before this is it tried again after a failure. */
  #restUntil = -Infinity;

  constructor(options: SafePointOptions) {
    this.#options = options;
  }

  /** Begins to read it, if it is not known, so that the check need not wait for it. */
  prepare(): void {
    if (!this.#isValid) this.#refresh();
  }

  /** Throws a {@linkcode SnapshotTooOldError} when what was read at the timestamp need not be all there was. */
  check(ts: Timestamp, operation: Operation): void | Promise<void> {
    // The newest of each key is never collected.
    if (ts === MAX_TS) return;
    return this.#check({ ts, maxAgeMs: Infinity, errorOf: readError }, operation);
  }

  /**
   * Throws a {@linkcode SnapshotTooOldError} when a transaction that has read at the timestamp, `ageMs`
   * ago, need not have a conflict any more with what others have written since: of a key that was
   * deleted, nothing is left (`actions/gc.rs` of TiKV).
   *
   * Nobody is asked for the sake of a short transaction. One that has lasted wants to know what was true in
   * the second half of its time, which costs little beside that. While PD does not tell, what it has said last
   * is good enough for as long as for reads.
   */
  checkCommit(ts: Timestamp, ageMs: number, operation: Operation): void | Promise<void> {
    const isShort = ageMs < SHORT_MS;
    // Nobody collects what is that new.
    if (isShort && !this.#isValid) return;
    const maxAgeMs = isShort ? Infinity : ageMs / 2;
    return this.#check({ ts, maxAgeMs, errorOf: commitError }, operation);
  }

  /**
   * Tells whether what became of a transaction may have been collected before now: then stores know nothing
   * of one that was committed, and say that it was not. While PD is away, what it has said last is good enough
   * for as long as for reads, and a transaction that began a moment ago has not been collected.
   */
  async hasPassed(
    { startTs, ageMs }: { readonly startTs: bigint; readonly ageMs: number },
    operation: Operation,
  ): Promise<boolean> {
    const isNew = ageMs < NEW_MS;
    // What is under way may have been answered before the store was.
    if (this.#loading !== undefined) await this.#reload(operation, isNew);
    await this.#reload(operation, isNew);
    return this.#known !== undefined && startTs < this.#known.ts;
  }

  /**
   * Waits for a load, but only briefly if it is optional or the cached value is valid. A load is shared and has
   * its own timeout, so it is repeated until the caller's deadline.
   */
  async #reload({ deadline, backoffs }: Operation, isSpare = false): Promise<void> {
    for (;;) {
      this.#restUntil = -Infinity;
      try {
        const until = isSpare || this.#isValid ? deadline.within(PATIENCE_MS) : deadline;
        return await until.race(this.#refresh(), WHAT);
      } catch (error) {
        deadline.throwIfOver(WHAT);
        if (isSpare || this.#isValid) return;
        if (!TikvError.is(error) || !TRANSIENT.includes(error.kind)) throw error;
        await backoffs.wait("pdRPC", error, { maxMs: RETRY_MS });
      }
    }
  }

  #check(use: Use, operation: Operation): void | Promise<void> {
    const known = this.#known;
    const age = this.#age;
    if (known === undefined || age >= Math.min(this.#times.validMs, use.maxAgeMs)) {
      return this.#checkLater(use, operation);
    }
    if (age >= this.#times.refreshMs) outside(() => this.#refresh());
    assertUncollected(use, known.ts);
  }

  async #checkLater(use: Use, operation: Operation): Promise<void> {
    const isJoined = this.#loading !== undefined;
    await this.#reload(operation);
    // A load that was already in flight can return a value that has expired by now.
    if (isJoined && !this.#isValid) await this.#reload(operation);
    if (this.#known !== undefined) assertUncollected(use, this.#known.ts);
  }

  get #age(): number {
    return this.#known === undefined ? Infinity : this.#known.at.ageMs;
  }

  get #times(): typeof STANDING {
    return this.#known?.isCollecting === true ? COLLECTING : STANDING;
  }

  get #isValid(): boolean {
    return this.#age < this.#times.validMs;
  }

  /** Reads it once for all who need it. Rejects for those who wait; nobody else need. */
  #refresh(): Promise<void> {
    if (this.#loading !== undefined) return this.#loading;
    if (this.#now() < this.#restUntil) return Promise.resolve();
    const loading = this.#load().finally(() => this.#loading = undefined);
    this.#loading = loading;
    loading.catch((error) => {
      this.#restUntil = this.#now() + REST_MS;
      if (this.#options.background.signal.aborted) return;
      const message = "Failed to read the GC safe point; retrying";
      this.#options.observe({ type: "warning", message, cause: error });
    });
    return loading;
  }

  #load(): Promise<void> {
    const { load, background, environment, observe } = this.#options;
    return new Promise((resolve, reject) => {
      const isStarted = background.start(NAME, async (signal) => {
        // Before it is asked for, so that the age is never taken for less than it is.
        const at = new Instant(environment.clock);
        const deadline = Deadline.after(environment.clock, LOAD_MS, signal);
        try {
          const bound = await load(new Operation(NAME, { deadline, environment, observer: observe }));
          // It never goes back; a PD that has just taken over may be behind what the last one said.
          const known = this.#known?.ts ?? bound.ts;
          this.#known = { ...bound, ts: known > bound.ts ? known : bound.ts, at };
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

/** What the safe point is to be known for. */
interface Use {
  readonly ts: Timestamp;
  /** How old the reading may be, if that is less than it is good for. */
  readonly maxAgeMs: number;
  readonly errorOf: (ts: Timestamp, seen: string) => string;
}

function assertUncollected({ ts, errorOf }: Use, safePoint: Timestamp): void {
  if (ts >= safePoint) return;
  const seen = `the GC safe point is ${safePoint}`;
  throw new SnapshotTooOldError(errorOf(ts, seen), { ts, safePoint });
}

function readError(ts: Timestamp, seen: string): string {
  return `Snapshot at ${ts} is too old: ${seen}`;
}

function commitError(ts: Timestamp, seen: string): string {
  return `Transaction reading at ${ts} is too old to commit: ${seen}, so conflicts may go undetected`;
}

const NAME = "txn.safePoint";
const WHAT = "read the GC safe point";
/**
 * As often as client-go polls (`pollTxnSafePointInterval`), and as long as it relies on one
 * (`gcSafePointCacheInterval` less one poll): nobody collects before that long after it was set.
 */
const STANDING = { refreshMs: 10_000, validMs: 90_000 };
/** Stores begin to collect within 10 s of it (`POLL_SAFE_POINT_INTERVAL_SECS` of TiKV), or at once. */
const COLLECTING = { refreshMs: 2_000, validMs: 5_000 };
/** As client-go (`pollTxnSafePointQuickRepeatInterval`). */
const REST_MS = 1_000;
const LOAD_MS = 10_000;
const RETRY_MS = 100;
/** The kinds with which a load fails when PD is unavailable for all of its time. */
const TRANSIENT: readonly string[] = ["timeout", "connection"];
/** Time for PD to answer as long as there is an older reading. */
const PATIENCE_MS = 1_000;
/** The age of a transaction from which on the safe point may be read for it alone. */
const SHORT_MS = 1_000;
/** Far below the time that anybody keeps history for; TiDB takes no less than 10 minutes. */
const NEW_MS = 60_000;
