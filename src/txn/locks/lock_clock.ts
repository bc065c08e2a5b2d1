// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import type { TimestampListener } from "../../pd/tso/tso.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import type { Oracle } from "../session.ts";

/** A timestamp and the local time at which it was requested. */
export interface TsoSample {
  readonly ts: Timestamp;
  readonly at: number;
}

/** Fetches a new timestamp, and passes it to the listener before it resolves. */
export type TimestampSource = (operation: Operation, listener: TimestampListener) => Promise<Timestamp>;

/**
 * The clock for lock TTL checks. It uses TSO time, never local time, and briefly caches the last timestamp. A
 * cached timestamp can lag, which only delays expiry; it is never ahead, which would expire a live lock.
 */
export class LockClock implements Oracle, TimestampListener {
  readonly #source: TimestampSource;
  readonly #observe: Observer;
  #last: TsoSample | undefined;
  /** The first timestamp received. */
  first: Timestamp | undefined;

  constructor(source: TimestampSource, observe: Observer) {
    this.#source = source;
    this.#observe = observe;
  }

  /** The largest timestamp seen; it may be stale. */
  get latest(): Timestamp | undefined {
    return this.#last?.ts;
  }

  get last(): TsoSample | undefined {
    return this.#last;
  }

  /** Fetches a new timestamp and caches it. */
  timestamp(operation: Operation): Promise<Timestamp> {
    return this.#source(operation, this);
  }

  /** `at` precedes the request, so that the age is never underestimated. */
  onTimestamp(ts: Timestamp, at: number): void {
    this.first ??= ts;
    if (this.#last === undefined || ts > this.#last.ts) this.#last = { ts, at };
  }

  /** Like {@linkcode LockClock.assertIssued}, but also rejects a Unix time passed as a timestamp. */
  assertPast(ts: Timestamp, operation: Operation, action: string = READ_ACTION): void | Promise<void> {
    const pendingCheck = this.assertIssued(ts, operation, action);
    if (pendingCheck === undefined) return this.#assertNotUnixTime(ts, action);
    return pendingCheck.then(() => this.#assertNotUnixTime(ts, action));
  }

  /**
   * Rejects a timestamp that PD has not allocated yet. A read at it would not be repeatable, and would push
   * later commits past it. Contacts PD only if `ts` exceeds every timestamp seen.
   * @param action a verb phrase for the error message
   */
  assertIssued(ts: Timestamp, operation: Operation, action: string): void | Promise<void> {
    if (this.#last !== undefined && ts <= this.#last.ts) return;
    return this.#validateWithPd(ts, operation, action);
  }

  /**
   * Waits until PD has allocated a timestamp that a store calculated. Each async commit or 1PC on a key
   * exceeds the previous one, so a series with `causalConsistency` can overtake the TSO.
   */
  waitUntilIssued(ts: Timestamp, operation: Operation): void | Promise<void> {
    if (this.#last === undefined || ts > this.#last.ts) return this.#pollPd(ts, operation);
  }

  async #pollPd(ts: Timestamp, operation: Operation): Promise<void> {
    while (await this.timestamp(operation) < ts) {
      const cause = new TikvError("timeout", "The TSO is behind a version that was locked");
      await operation.backoffs.wait("commitTSLag", cause);
    }
  }

  /**
   * Rejects Unix time in seconds or milliseconds. Read as a TSO timestamp, it falls on January 1, 1970, so
   * the read would silently find no data.
   */
  #assertNotUnixTime(ts: Timestamp, action: string): void {
    if (ts < YEAR_2001_SECONDS || ts >= YEAR_2286_MS) return;
    // A simulated clock may really be in 1970.
    if (physicalMsOf(this.#last?.ts ?? ts) < YEAR_2001_SECONDS * 1_000n) return;
    throw new RangeError(
      `Cannot ${action} ${ts}: it looks like Unix time; convert milliseconds with timestampOf()`,
    );
  }

  async #validateWithPd(ts: Timestamp, operation: Operation, action: string): Promise<void> {
    this.#observe({ type: "timestamp-check", operation: operation.name });
    const now = await this.timestamp(operation);
    if (ts <= now) return;
    const aheadMs = physicalMsOf(ts) - physicalMsOf(now);
    const detail = `it is ${aheadMs} ms ahead of the cluster, whose newest is ${now}`;
    const hint = action === READ_ACTION ? '; "latest" reads the newest version of one key' : "";
    throw new RangeError(`Cannot ${action} ${ts}: ${detail}${hint}`);
  }

  /**
   * Returns a timestamp at most `MAX_AGE_MS` old, or an older one if PD is unavailable. A cached timestamp
   * below `minTs` is refreshed.
   */
  async now(operation: Operation, minTs: bigint = 0n): Promise<Timestamp> {
    const last = this.#last;
    const { clock } = operation.environment;
    if (last !== undefined && last.ts >= minTs && clock.now() - last.at < MAX_AGE_MS) return last.ts;
    if (last === undefined) return await this.timestamp(operation);
    try {
      return await this.timestamp(operation.fork({ deadline: operation.deadline.within(TSO_TIMEOUT_MS) }));
    } catch (error) {
      operation.deadline.throwIfExpired("get a timestamp");
      // An old timestamp is safe: locks of finished transactions are still resolved, and other locks only
      // expire later.
      const message = "Failed to get a timestamp for lock TTL checks; using an older one";
      this.#observe({ type: "warning", message, cause: error });
      return last.ts;
    }
  }
}

const READ_ACTION = "read at";
const YEAR_2001_SECONDS = 1_000_000_000n;
const YEAR_2286_MS = 10_000_000_000_000n;
/** Far below the minimum lock TTL of 3 s. client-go's cached timestamp is up to 2 s old. */
const MAX_AGE_MS = 200;
/** The TSO timeout when a cached timestamp is available as a fallback. */
const TSO_TIMEOUT_MS = 1_000;
