// SPDX-License-Identifier: Apache-2.0
// Store slow scores, from 1 (healthy) to 100. They decay lazily on access, so idle stores need no timers.

/** A store's self-reported score and the one measured by this client. */
export class SlowScores {
  readonly #reported: ReportedScore = new ReportedScore();
  readonly #measured: MeasuredScore;
  #emitted = { reported: 1, measured: 1 };

  constructor(nowMs: number) {
    this.#measured = new MeasuredScore(nowMs);
  }

  /** Returns whether either score is high enough for reads to prefer other replicas. */
  isSlow(nowMs: number): boolean {
    return this.#reported.at(nowMs) >= SLOW_THRESHOLD || this.#measured.at(nowMs) >= SLOW_THRESHOLD;
  }

  /** Returns both scores if either has changed since the last call. */
  changes(nowMs: number): { readonly reported: number; readonly measured: number } | undefined {
    const scores = { reported: this.#reported.at(nowMs), measured: this.#measured.at(nowMs) };
    if (scores.reported === this.#emitted.reported && scores.measured === this.#emitted.measured) {
      return undefined;
    }
    return this.#emitted = scores;
  }

  /** Records a score from TiKV's health feedback. */
  report(score: number, nowMs: number): void {
    this.#reported.set(score, nowMs);
  }

  /**
   * Returns whether to request health feedback: the reported score is above 1, and neither an update nor a
   * poll happened in the last `TICK_MS`.
   */
  shouldPoll(nowMs: number): boolean {
    return this.#reported.shouldPoll(nowMs);
  }

  /** Records the latency of a read, successful or not. */
  record(durationMs: number, nowMs: number): void {
    this.#measured.record(durationMs, nowMs);
  }

  /**
   * Sets the measured score to the maximum, for an unreachable store or ServerIsBusy without a wait estimate.
   */
  markSlow(nowMs: number): void {
    this.#measured.mark(nowMs);
  }
}

/** The score from TiKV's health feedback. It decays unless refreshed. */
class ReportedScore {
  #score = 1;
  #setAt: number | undefined;
  #polledAt = -Infinity;

  at(nowMs: number): number {
    if (this.#setAt === undefined || this.#score <= 1) return 1;
    const elapsed = nowMs - this.#setAt;
    return elapsed < TICK_MS ? this.#score : Math.max(1, Math.round(this.#score - elapsed * DECAY_PER_MS));
  }

  set(score: number, nowMs: number): void {
    const isChange = score !== this.#score;
    // Debounce: several connections deliver feedback at about the same time, in any order.
    if (isChange && this.#setAt !== undefined && nowMs - this.#setAt < DEBOUNCE_MS) return;
    this.#score = score;
    if (isChange || score > 1) this.#setAt = nowMs;
  }

  shouldPoll(nowMs: number): boolean {
    if (this.#setAt === undefined || this.#score <= 1) return false;
    if (nowMs - Math.max(this.#setAt, this.#polledAt) < TICK_MS) return false;
    this.#polledAt = nowMs;
    return true;
  }
}

/**
 * The client-side score, which rises when read throughput falls while latency grows. Uses the rule and tick
 * interval of client-go's `internal/locate/slow_score.go`.
 */
class MeasuredScore {
  readonly #counts: SlidingWindow = new SlidingWindow();
  readonly #latencies: SlidingWindow = new SlidingWindow();
  #score = 1;
  #tickedAt: number;
  #count = 0;
  #totalMs = 0;

  constructor(nowMs: number) {
    this.#tickedAt = nowMs;
  }

  at(nowMs: number): number {
    this.#tick(nowMs);
    return this.#score;
  }

  record(durationMs: number, nowMs: number): void {
    this.#tick(nowMs);
    this.#count++;
    if (durationMs >= MAX_LATENCY_MS) this.#score = MAX_SCORE;
    else this.#totalMs += durationMs;
  }

  mark(nowMs: number): void {
    this.#tick(nowMs);
    this.#score = MAX_SCORE;
  }

  #tick(nowMs: number): void {
    const ticks = Math.floor((nowMs - this.#tickedAt) / TICK_MS);
    if (ticks < 1) return;
    this.#tickedAt += ticks * TICK_MS;
    if (this.#count === 0) return this.#decay(ticks * IDLE_RECOVERY);
    const countChange = this.#counts.add(this.#count);
    const latencyChange = this.#latencies.add(this.#totalMs / this.#count);
    this.#count = 0;
    this.#totalMs = 0;
    if (countChange <= -MIN_CHANGE && latencyChange >= MIN_CHANGE) {
      const factor = Math.min(MAX_GROWTH, Math.abs(latencyChange / countChange));
      this.#score = Math.ceil(Math.min(MAX_SCORE, this.#score * factor + 1));
    } else this.#decay(Math.ceil(Math.min(MAX_RECOVERY, 1 + Math.abs(countChange))));
    this.#decay((ticks - 1) * IDLE_RECOVERY);
  }

  #decay(points: number): void {
    this.#score = Math.max(1, this.#score - points);
  }
}

/** A moving average over the last `WINDOW` ticks. */
class SlidingWindow {
  readonly #values: number[] = [];
  #mean = 0;

  /** Adds a value and returns its relative deviation from the previous mean. */
  add(value: number): number {
    const previousMean = this.#mean;
    this.#values.push(value);
    if (this.#values.length > WINDOW) this.#values.shift();
    this.#mean = this.#values.reduce((sum, sample) => sum + sample, 0) / this.#values.length;
    return previousMean > 0 ? (value - previousMean) / previousMean : 0;
  }
}

const SLOW_THRESHOLD = 80;
const MAX_SCORE = 100;
const TICK_MS = 15_000;
// 20 points a minute.
const DECAY_PER_MS = 20 / 60_000;
const DEBOUNCE_MS = 100;
const WINDOW = 10;
// Changes below 10% are noise.
const MIN_CHANGE = 0.1;
const MAX_GROWTH = 5.43;
const MAX_RECOVERY = 2.71;
const IDLE_RECOVERY = 2;
// client-go's maximum read timeout.
const MAX_LATENCY_MS = 30_000;
