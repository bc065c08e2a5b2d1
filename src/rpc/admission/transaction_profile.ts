// SPDX-License-Identifier: Apache-2.0
// How the transactions of a lane spend their timeout.

import type { Operation } from "../../async/operation/operation.ts";
import type { Work } from "../../async/operation/work.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { FAST_GAIN, RoundTrips } from "./round_trips.ts";
import type { ShortCalls } from "./short_calls.ts";
import { HEADROOM } from "./thresholds.ts";

export class TransactionProfile {
  /** See `Estimator`. */
  readWeight = 1;
  readonly #roundTrips = new RoundTrips();
  /** Those that write data: the prewrite, and the commit if the caller waits for it. */
  readonly #writes = new RoundTrips();
  /** The mean time that transactions spend elsewhere before they write: at PD and in their callbacks. */
  elsewhereMs = 0;
  /** The base latency of their mean request as a part of the lane's. It is below 1 if only writes are slow. */
  #weight = 1;
  /** The share of the recent round trips that were the first of their call. */
  #firstShare = 1;
  /** The share of the recent transactions that have begun a second round trip, instead of succeeding with their first. */
  #continuedShare = 1;
  #updatedAt = 0;
  /** How many round trips of a transaction have begun in another lane and included this one, and the latest of them. */
  readonly #joined = new WeakMap<Work, { readonly count: number; readonly latest: number }>();

  /** The round trips of the transactions with this timeout; by default, of all. */
  roundTrips(timeoutMs?: number): number {
    return this.#roundTrips.of(timeoutMs);
  }

  /** How many times the lane's latency those round trips take together. */
  weightedRoundTrips(timeoutMs?: number): number {
    const all = this.roundTrips(timeoutMs);
    const writes = this.#writes.of(timeoutMs);
    // A read that bypasses the store's queue can still wait in the client.
    const bypassing = Math.max(writes + (all - writes) * this.readWeight, writes * HEADROOM);
    return Math.max(1, Math.min(all * this.#weight, bypassing));
  }

  /** The round trips of the lane's mean call. Unlike `roundTrips()`, a few long transactions hardly raise it. */
  get meanRoundTrips(): number {
    return Math.min(this.roundTrips(), 1 / this.#firstShare);
  }

  get shortCalls(): ShortCalls {
    if (Math.round(this.roundTrips()) === 1) return "all";
    return this.#continuedShare < 1 / 2 ? "new calls" : "raw writes";
  }

  countRoundTrip(isFirst: boolean): void {
    this.#firstShare += (Number(isFirst) - this.#firstShare) * FIRST_SHARE_GAIN;
  }

  /**
   * Records a new request of a transaction. One that is parallel to another, a retry or cleanup adds no round trip, but
   * each lane that takes part in a round trip learns of it.
   */
  onRequest(work: Work, { cost }: Descriptor<unknown, unknown>, weight: number, now: number): void {
    const { idleSince } = work;
    if ((cost.endsLocks && !cost.writesData) || (idleSince === undefined && work.profile === this)) return;
    work.profile = this;
    work.elsewhereMs += now - (idleSince ?? now);
    work.idleSince = undefined;
    // A transaction without a timeout may stay open for hours.
    if (work.timeoutMs === Infinity) return;
    const timeoutMs = Math.max(work.timeoutMs, 1);
    const age = Math.min(1, (now - this.#updatedAt) / timeoutMs);
    this.#updatedAt = now;
    this.#weight += (weight - this.#weight) * MEAN_GAIN;
    const roundTrips = idleSince === undefined ? this.#countJoined(work) : ++work.roundTrips;
    this.countRoundTrip(roundTrips === 1);
    if (roundTrips === 2) this.#continuedShare = Math.min(1, this.#continuedShare + FIRST_SHARE_GAIN);
    this.#roundTrips.observe(roundTrips, timeoutMs, now);
    this.elsewhereMs *= 1 - age;
    if (!cost.writesData) return;
    this.#writes.observe(cost.endsLocks ? 2 : 1, timeoutMs, now);
    this.elsewhereMs += (work.elsewhereMs - this.elsewhereMs) * FAST_GAIN;
  }

  /** Records a transaction that has succeeded with one round trip. */
  onShortTransaction(): void {
    this.#continuedShare *= 1 - FIRST_SHARE_GAIN;
  }

  /** The time that a call can spend on one round trip. */
  timeoutPerRoundTripMs({ deadline, existingWork: work }: Operation, isHighPriority = false): number {
    const timeoutMs = deadline.at - deadline.startedAt;
    if (work?.deadline === undefined) return timeoutMs;
    const totalMs = work.timeoutMs;
    const margin = isHighPriority ? HIGH_PRIORITY_MARGIN : 1;
    const roundTrips = Math.min(this.weightedRoundTrips(), this.weightedRoundTrips(totalMs) * margin);
    // The slow callbacks may be those of other transactions.
    return Math.min(
      timeoutMs,
      Math.max(totalMs - this.elsewhereMs, totalMs / 2) / roundTrips,
    );
  }

  /** The other round trips do not count, because their stores may be much faster. */
  #countJoined(work: Work): number {
    const joined = this.#joined.get(work);
    const count = (joined?.count ?? 0) + Number(joined?.latest !== work.roundTrips);
    this.#joined.set(work, { count, latest: work.roundTrips });
    return count;
  }
}

/** A small group of timeouts learns its round trips slowly, so its first transactions could time out. */
const HIGH_PRIORITY_MARGIN = 2;
const MEAN_GAIN = 1 / 8;
const FIRST_SHARE_GAIN = 1 / 32;
