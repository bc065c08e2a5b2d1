// SPDX-License-Identifier: Apache-2.0
// Tells a *surge* of this client's calls from a slower store or link. Both raise the latency and the requests in
// flight, but only a surge raises the rate at which calls arrive. See `docs/contributing/admission.md`.

import { HEADROOM, INTERVALS_PER_ROUND_TRIP, MEMORY_BUDGETS, NOISE, PEAK_DEVIATIONS } from "./thresholds.ts";

export class Arrivals {
  /** A moving mean per millisecond. */
  #calls = 0;
  /** The part of its period that follows the first request. It is too low by this factor. */
  #coverage = 0;
  #periodMs = 1;
  #decayedAt = Infinity;
  /** The call rate when the request that was served last was sent, or 0 if it has fallen since. */
  #servedCallRate = 0;
  /** The moving mean of the call rates with which the store has kept up. */
  #meanCallRate = 0;
  /** The highest recent call rate that the store has sustained. */
  #sustainedCallRate = 0;
  /** The share of the proof time that rates above the sustained one have had since a surge was last limited. */
  #proof = 1;
  /** A leaky bucket of the calls above that rate. It has no cap, because a burst is a surge for as long as it waits. */
  #excess = 0;
  /** The pending requests of the latest interval, and their moving mean. */
  #pending = 0;
  #meanPending = 0;

  /** It is too low for at most the proof time after the first request, whatever the period. */
  get callRate(): number {
    return this.#calls / this.#covered;
  }

  /** Whether more calls arrive than the store has sustained, and than chance explains. */
  get isSurge(): boolean {
    return this.#excess >= this.#toleratedExcess();
  }

  /**
   * Whether the call rate is above its earlier mean. Below an earlier peak, that is not a surge. It can still be an
   * overload, because TiKV serves a burst faster than a steady load.
   */
  get hasRisen(): boolean {
    return this.callRate > this.#meanCallRate * HEADROOM;
  }

  /** @param periodMs the time that a call has for all of its round trips */
  onRequest(periodMs: number, now: number): void {
    this.#decayedAt = Math.min(this.#decayedAt, now);
    // The requests of one millisecond share a `Math.exp()`.
    if (now - this.#decayedAt >= 1) this.#decay(now);
    this.#periodMs = Math.max(1, periodMs);
  }

  /**
   * Counts the request as a new call. A slow PD releases the calls of a constant rate in batches, so a call may use
   * what the bucket has leaked since it started.
   */
  onCall(ageMs: number): void {
    this.#calls += 1 / this.#periodMs;
    this.#excess = Math.max(this.#excess, -this.#sustainedCallRate * Math.min(ageMs, this.#periodMs)) + 1;
  }

  /** Records an interval, with the `callRate` at which its last request was sent. */
  onInterval(callRate: number, now: number): void {
    this.#decay(now);
    // A mean that has fallen by a standard deviation is what remains of an earlier load, which may have been rejected.
    this.#servedCallRate = callRate > this.#plausibleRate ? 0 : callRate;
  }

  /** Follows `onInterval()`. Calls that have only added to the backlog, as those of a burst do, prove no rate. */
  onBacklog(pending: number, intervalMs: number): void {
    this.#meanPending += (this.#pending - this.#meanPending) * (1 - Math.exp(-intervalMs / this.#periodMs));
    this.#pending = pending;
    const growthRate = (pending - this.#meanPending) / this.#periodMs / this.#covered;
    if (growthRate <= this.callRate * (NOISE - 1)) return;
    this.#servedCallRate = Math.min(this.#servedCallRate, Math.max(0, this.callRate - growthRate));
  }

  /** Records that the store has kept up in that interval. A long one was a pause, which says little about any rate. */
  onSustained(intervalMs: number): void {
    const periods = Math.min(intervalMs / this.#periodMs, 1 / INTERVALS_PER_ROUND_TRIP);
    // A random dip is not a lower load. If trouble began in one, the usual rate would otherwise be a surge.
    const remembered = Math.max(
      this.#sustainedCallRate * Math.exp(-periods / MEMORY_BUDGETS),
      Math.min(this.#sustainedCallRate, this.#plausibleRate),
    );
    // The first requests of an overload find no queue either, so a rate counts in full only after a while.
    const proof = Math.min(intervalMs / Math.min(this.#periodMs / 2, PROOF_MS), 1 / INTERVALS_PER_ROUND_TRIP);
    this.#meanCallRate += (this.#servedCallRate - this.#meanCallRate) * proof / 2;
    if (this.#servedCallRate > remembered) this.#proof += proof;
    const provenRate = Math.min(
      remembered + this.#servedCallRate * proof,
      this.#servedCallRate * this.#proof,
    );
    this.#sustainedCallRate = Math.max(remembered, Math.min(this.#servedCallRate, provenRate));
    if (this.callRate <= this.#sustainedCallRate * NOISE) this.endSurge();
  }

  /**
   * Records an interval under a limit. The call rate of a surge lingers in the moving mean, so the first intervals of
   * the next overload would otherwise prove it.
   */
  onLimited(): void {
    if (this.isSurge) this.#proof = 0;
  }

  endSurge(): void {
    this.#excess = Math.min(0, this.#excess);
  }

  /** The `coverage` by which a moving mean is corrected. The first few calls say little about a rate. */
  get #covered(): number {
    return Math.max(this.#coverage, Math.min(MIN_COVERAGE, PROOF_MS / this.#periodMs));
  }

  /** The call rate plus a standard deviation. The same load can have had that rate by chance. */
  get #plausibleRate(): number {
    return this.callRate + Math.sqrt(this.callRate / this.#periodMs);
  }

  /** The standard deviation of a Poisson count is its square root. */
  #toleratedExcess(): number {
    const calls = this.#sustainedCallRate * this.#periodMs;
    return Math.max(calls * (NOISE - 1), PEAK_DEVIATIONS * Math.sqrt(calls));
  }

  #decay(now: number): void {
    const elapsedMs = Math.max(0, now - this.#decayedAt);
    const decay = Math.exp(-elapsedMs / this.#periodMs);
    this.#decayedAt = now;
    this.#calls *= decay;
    this.#coverage = 1 - (1 - this.#coverage) * decay;
    this.#excess -= this.#sustainedCallRate * NOISE * elapsedMs;
  }
}

const PROOF_MS = 1_000;
const MIN_COVERAGE = 1 / 3;
