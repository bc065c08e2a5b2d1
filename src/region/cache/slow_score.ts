// SPDX-License-Identifier: Apache-2.0
// Store slow scores, from 1 (healthy) to 100. They decay lazily on access, so idle stores need no timers.

/** A store's self-reported score and the one measured by this client. */
export class Slowness {
  readonly #own: OwnScore = new OwnScore();
  readonly #seen: SeenScore;
  #told = { reported: 1, measured: 1 };

  constructor(nowMs: number) {
    this.#seen = new SeenScore(nowMs);
  }

  /** Returns whether either score is high enough for reads to prefer other replicas. */
  isSlow(nowMs: number): boolean {
    return this.#own.at(nowMs) >= SLOW || this.#seen.at(nowMs) >= SLOW;
  }

  /** Returns both scores if either has changed since the last call. */
  news(nowMs: number): { readonly reported: number; readonly measured: number } | undefined {
    const now = { reported: this.#own.at(nowMs), measured: this.#seen.at(nowMs) };
    if (now.reported === this.#told.reported && now.measured === this.#told.measured) return undefined;
    return this.#told = now;
  }

  /** Records a score from TiKV's health feedback. */
  report(score: number, nowMs: number): void {
    this.#own.set(score, nowMs);
  }

  /**
   * Returns true, at most once per tick, if a high reported score is old enough to request health feedback.
   */
  takeQuestion(nowMs: number): boolean {
    return this.#own.takeQuestion(nowMs);
  }

  /** Records the latency of a read, successful or not. */
  record(durationMs: number, nowMs: number): void {
    this.#seen.record(durationMs, nowMs);
  }

  /**
   * Sets the measured score to the maximum, for an unreachable store or ServerIsBusy without a wait estimate.
   */
  markSlow(nowMs: number): void {
    this.#seen.mark(nowMs);
  }
}

/** The score from TiKV's health feedback. It decays unless refreshed. */
class OwnScore {
  #score = 1;
  #setAt: number | undefined;
  #askedAt = -Infinity;

  at(nowMs: number): number {
    if (this.#setAt === undefined || this.#score <= 1) return 1;
    const elapsed = nowMs - this.#setAt;
    return elapsed < TICK_MS ? this.#score : Math.max(1, Math.round(this.#score - elapsed * FADE_PER_MS));
  }

  set(score: number, nowMs: number): void {
    const isChange = score !== this.#score;
    // Several connections deliver feedback at about the same time, in any order.
    if (isChange && this.#setAt !== undefined && nowMs - this.#setAt < SETTLE_MS) return;
    this.#score = score;
    if (isChange || score > 1) this.#setAt = nowMs;
  }

  takeQuestion(nowMs: number): boolean {
    if (this.#setAt === undefined || this.#score <= 1) return false;
    if (nowMs - Math.max(this.#setAt, this.#askedAt) < TICK_MS) return false;
    this.#askedAt = nowMs;
    return true;
  }
}

/**
 * The client-side score, which rises when read throughput falls while latency grows. Uses the rule and tick
 * interval of client-go's `internal/locate/slow_score.go`.
 */
class SeenScore {
  readonly #counts: Trend = new Trend();
  readonly #costs: Trend = new Trend();
  #score = 1;
  #tickedAt: number;
  #count = 0;
  #totalMs = 0;

  constructor(nowMs: number) {
    this.#tickedAt = nowMs;
  }

  at(nowMs: number): number {
    this.#pass(nowMs);
    return this.#score;
  }

  record(durationMs: number, nowMs: number): void {
    this.#pass(nowMs);
    this.#count++;
    if (durationMs >= HOPELESS_MS) this.#score = WORST;
    else this.#totalMs += durationMs;
  }

  mark(nowMs: number): void {
    this.#pass(nowMs);
    this.#score = WORST;
  }

  #pass(nowMs: number): void {
    const ticks = Math.floor((nowMs - this.#tickedAt) / TICK_MS);
    if (ticks < 1) return;
    this.#tickedAt += ticks * TICK_MS;
    if (this.#count === 0) return this.#recover(ticks * RECOVERY_IN_SILENCE);
    const fewer = this.#counts.add(this.#count);
    const longer = this.#costs.add(this.#totalMs / this.#count);
    this.#count = 0;
    this.#totalMs = 0;
    if (fewer <= -NOTABLE && longer >= NOTABLE) {
      const factor = Math.min(MOST_GROWTH, Math.abs(longer / fewer));
      this.#score = Math.ceil(Math.min(WORST, this.#score * factor + 1));
    } else this.#recover(Math.ceil(Math.min(MOST_RECOVERY, 1 + Math.abs(fewer))));
    this.#recover((ticks - 1) * RECOVERY_IN_SILENCE);
  }

  #recover(points: number): void {
    this.#score = Math.max(1, this.#score - points);
  }
}

/** A moving average over the last `WINDOW` ticks. */
class Trend {
  readonly #values: number[] = [];
  #mean = 0;

  /** Adds a value and returns its relative deviation from the previous mean. */
  add(value: number): number {
    const before = this.#mean;
    this.#values.push(value);
    if (this.#values.length > WINDOW) this.#values.shift();
    this.#mean = this.#values.reduce((sum, one) => sum + one, 0) / this.#values.length;
    return before > 0 ? (value - before) / before : 0;
  }
}

const SLOW = 80;
const WORST = 100;
const TICK_MS = 15_000;
// 20 points a minute.
const FADE_PER_MS = 20 / 60_000;
const SETTLE_MS = 100;
const WINDOW = 10;
// Changes below 10% are noise.
const NOTABLE = 0.1;
const MOST_GROWTH = 5.43;
const MOST_RECOVERY = 2.71;
const RECOVERY_IN_SILENCE = 2;
// client-go's maximum read timeout.
const HOPELESS_MS = 30_000;
