// SPDX-License-Identifier: Apache-2.0
// Measures the queue in front of a new request: how many requests it holds, how fast it drains, and whether it
// grows. See `docs/contributing/admission.md`.

/**
 * Requests that a store serves roughly in order. A request that a later one has overtaken waits for something
 * other than the queue, such as a lock or a slow region, so it no longer counts.
 */
export class Flow {
  /** The sequence number of the latest request. */
  sent = 0;
  /** The highest sequence number that was served. */
  served = 0;
  /** The requests without a response, error or timeout. */
  pending = 0;
  /** The lowest latency in the current interval, and when that request was sent. */
  lowestMs: number = Infinity;
  lowestSentAt = 0;
  /** The lowest latency in the latest interval that had one. */
  latencyMs = 0;
  /** When a request was last served, or the flow last stopped being empty. */
  movedAt = 0;

  get inFlight(): number {
    return Math.min(this.pending, this.sent - this.served);
  }
}

/** A request that was sent. */
export interface Sample {
  readonly flow: Flow;
  readonly sequence: number;
  readonly sentAt: number;
  /** The requests in flight when it was sent, including itself. */
  readonly inFlightAtSend: number;
}

/** The estimates are updated once per interval, which is about a quarter of a round trip. */
export class Estimator {
  /** The requests in flight that have not been overtaken. */
  inFlight = 0;
  /** The lowest latency of the slowest flow, and when that request was sent. */
  latencyMs = 0;
  sentAt = 0;
  /** The latency to expect in the flows that had no response in the latest interval. It may be a lock wait. */
  pendingMs = 0;
  /** The lowest that `latencyMs` has ever been, and what it was before it began to rise. */
  lowestMs: number = Infinity;
  restingMs = 0;
  /** Responses per millisecond. */
  rate = 0;
  intervalMs = 0;
  /** When the store last responded. */
  respondedAt: number = -Infinity;
  readonly #flows: Flow[] = [];
  #startedAt = 0;
  /** The requests served in the current interval, and in the one before. */
  #served = 0;
  #servedBefore = 0;
  /** The slowest request that was recently served in order. */
  readonly #peak = { latencyMs: 0, inFlight: 1, at: -Infinity };
  #rises = 0;
  #intervalsAtLowest = 0;

  /** A longer route or a pause raises the latency once. A growing queue raises it again and again. */
  get isRising(): boolean {
    return this.#rises >= RISES;
  }

  /**
   * The latency without any queue, or 0 if it is not known. The lowest latency may include the queue of other
   * clients, but it would then not have recurred for long.
   */
  get floorMs(): number {
    return this.#intervalsAtLowest >= SETTLED_INTERVALS ? this.lowestMs : 0;
  }

  /**
   * The latency that a new request may have. A real store's varies widely, so this follows the slowest recent
   * request, and falls as the queue drains.
   */
  get highestMs(): number {
    return this.#peak.latencyMs * Math.min(1, (this.inFlight + 1) / this.#peak.inFlight);
  }

  flow(index: number): Flow {
    return this.#flows[index] ??= new Flow();
  }

  /** Counts a request, and returns its sequence number. */
  onSent(flow: Flow, now: number): number {
    if (flow.inFlight === 0) flow.movedAt = now;
    this.inFlight++;
    flow.pending++;
    return ++flow.sent;
  }

  /** Records any response, even an error of the store. */
  onResponse(now: number): void {
    this.respondedAt = now;
  }

  /** Ends a request whose latency says nothing about the queue. */
  onUnserved({ flow }: Sample): void {
    this.#end(flow, 0);
  }

  /** Ends a request that was served. Returns whether that completed an interval. */
  onServed({ flow, sequence, sentAt, inFlightAtSend }: Sample, now: number): boolean {
    this.#end(flow, sequence);
    this.#served++;
    if (sequence < flow.served) return false;
    flow.movedAt = now;
    const peak = this.#peak;
    if (now - sentAt >= peak.latencyMs || now - peak.at > PEAK_MS) {
      peak.latencyMs = now - sentAt;
      peak.inFlight = inFlightAtSend;
      peak.at = now;
    }
    if (now - sentAt <= flow.lowestMs) {
      flow.lowestMs = now - sentAt;
      flow.lowestSentAt = sentAt;
    }
    if (now - this.#startedAt < Math.max(this.latencyMs / INTERVALS_PER_ROUND_TRIP, MIN_INTERVAL_MS)) {
      return false;
    }
    this.#endInterval(inFlightAtSend, now);
    return true;
  }

  #end(flow: Flow, servedSequence: number): void {
    this.inFlight -= flow.inFlight;
    flow.pending--;
    flow.served = Math.max(flow.served, servedSequence);
    this.inFlight += flow.inFlight;
  }

  #endInterval(inFlightAtSend: number, now: number): void {
    const { latencyMs: latencyBeforeMs, intervalMs: intervalBeforeMs } = this;
    this.intervalMs = now - this.#startedAt;
    this.#startedAt = now;
    this.latencyMs = MIN_LATENCY_MS;
    this.sentAt = now;
    this.pendingMs = 0;
    this.#flows.forEach((flow) => {
      if (flow.lowestMs !== Infinity && flow.lowestMs > this.latencyMs) {
        this.latencyMs = flow.lowestMs;
        this.sentAt = flow.lowestSentAt;
      }
      if (flow.lowestMs !== Infinity) flow.latencyMs = flow.lowestMs;
      else if (flow.inFlight > 0) {
        this.pendingMs = Math.max(this.pendingMs, flow.latencyMs, now - flow.movedAt);
      }
      flow.lowestMs = Infinity;
    });
    if (this.latencyMs < this.lowestMs * (1 - NOISE)) this.#intervalsAtLowest = 0;
    this.lowestMs = Math.min(this.lowestMs, this.latencyMs);
    if (this.latencyMs < this.lowestMs * (1 + NOISE)) this.#intervalsAtLowest++;
    if (this.intervalMs > intervalBeforeMs * PAUSE_RATIO) this.#rises = 0;
    this.#rises = this.latencyMs - latencyBeforeMs > this.intervalMs * MIN_SLOPE ? this.#rises + 1 : 0;
    if (this.#rises <= 1) this.restingMs = this.latencyMs;
    // Little's law. It underestimates the rate of a queue that has just formed, which is measured directly.
    this.rate = inFlightAtSend / this.latencyMs;
    if (this.isRising) {
      this.rate = Math.max(
        this.rate,
        (this.#served + this.#servedBefore) / (this.intervalMs + intervalBeforeMs),
      );
    }
    this.#servedBefore = this.#served;
    this.#served = 0;
  }
}

const INTERVALS_PER_ROUND_TRIP = 4;
const MIN_INTERVAL_MS = 5;
/** An emulated store responds in no time. */
const MIN_LATENCY_MS = 0.1;
/** Latencies that differ by less than this fraction are equal. */
export const NOISE = 0.1;
const SETTLED_INTERVALS = 6;
const PEAK_MS = 2_000;
const RISES = 3;
const MIN_SLOPE = 0.02;
const PAUSE_RATIO = 8;
