// SPDX-License-Identifier: Apache-2.0
// Measures the queue in front of a new request: how many requests it holds, how fast it drains, and whether it
// grows. See `docs/contributing/admission.md`.

import type { Descriptor } from "../commands/descriptor.ts";

/**
 * Requests that a store serves roughly in order. A request that a later one has overtaken waits for something
 * other than the queue, such as a lock or a slow region, so it no longer counts.
 */
export class Flow {
  /** Whether the store responds in batches, as it does to writes that share a Raft log entry or a disk sync. */
  readonly isBatched: boolean;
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
  /** The requests served in the current interval. */
  responses = 0;
  /** The share of the requests that have timed out, over about one round trip. */
  timeoutRatio = 0;

  constructor({ isBatched }: { readonly isBatched: boolean }) {
    this.isBatched = isBatched;
  }

  /** Whether `latencyMs` still holds, although the current interval has no response. */
  isBetweenBatches(now: number): boolean {
    return this.isBatched && now - this.lowestSentAt < 2 * this.latencyMs;
  }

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
  /** The median of the recent intervals' responses per millisecond. A latency step does not change it. */
  usualRate = 0;
  intervalMs = 0;
  /** When the store last responded. */
  respondedAt: number = -Infinity;
  /** Since when requests have been in flight without a response. */
  quietSince = 0;
  readonly #flows: Flow[] = [];
  #startedAt = 0;
  /** The result of `#countResponses()` in the previous interval. */
  #servedBefore = 0;
  /** The slowest request that was recently served in order. */
  readonly #peak = { latencyMs: 0, inFlight: 1, at: -Infinity };
  /** The responses per millisecond of the latest intervals, oldest first. */
  readonly #rates: number[] = [];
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

  /** TiKV queues reads, writes of data and other writes separately, and each of them by priority. */
  flow({ isWrite, cost: { writesData } }: Descriptor<unknown, unknown>, priority = 0): Flow {
    return this.#flows[priority * 3 + (writesData ? 1 : isWrite ? 2 : 0)] ??= new Flow({
      isBatched: writesData,
    });
  }

  /** Counts a request, and returns its sequence number. */
  onSent(flow: Flow, now: number): number {
    if (flow.inFlight === 0) flow.movedAt = now;
    if (this.inFlight++ === 0) this.quietSince = now;
    flow.pending++;
    return ++flow.sent;
  }

  /** Records any response, even an error of the store. */
  onResponse(now: number): void {
    this.respondedAt = this.quietSince = now;
  }

  /** Records a request that timed out before it was overtaken. */
  onTimeout({ flow, sentAt }: Sample, now: number): void {
    flow.timeoutRatio += (1 - flow.timeoutRatio) / (flow.inFlight + MIN_OVERLOAD_REQUESTS);
    // Reads can stay fast while every write times out, and would then be all that is measured.
    if (flow.isBatched && now - sentAt > flow.latencyMs * (1 - NOISE)) {
      flow.latencyMs = Math.max(flow.latencyMs, now - sentAt);
      flow.lowestSentAt = now - flow.latencyMs;
    }
  }

  /** Ends a request whose latency says nothing about the queue. */
  onUnserved({ flow }: Sample): void {
    this.#end(flow, 0);
  }

  /** Ends a request that was served. Returns whether that completed an interval. */
  onServed({ flow, sequence, sentAt, inFlightAtSend }: Sample, now: number): boolean {
    this.#end(flow, sequence);
    flow.responses++;
    flow.timeoutRatio -= flow.timeoutRatio / (flow.inFlight + MIN_OVERLOAD_REQUESTS);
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
    this.#measureLatency(now);
    if (this.latencyMs < this.lowestMs * (1 - NOISE)) this.#intervalsAtLowest = 0;
    this.lowestMs = Math.min(this.lowestMs, this.latencyMs);
    if (this.latencyMs < this.lowestMs * (1 + NOISE)) this.#intervalsAtLowest++;
    if (this.intervalMs > intervalBeforeMs * PAUSE_RATIO) this.#rises = 0;
    this.#rises = this.latencyMs - latencyBeforeMs > this.intervalMs * MIN_SLOPE ? this.#rises + 1 : 0;
    if (this.#rises <= 1) this.restingMs = this.latencyMs;
    const served = this.#countResponses();
    if (this.#rates.push(served / this.intervalMs) > HISTORY) this.#rates.shift();
    this.usualRate = this.#rates.toSorted((a, b) => a - b)[this.#rates.length >> 1] ?? 0;
    // Little's law. It underestimates the rate of a queue that has just formed, which is measured directly.
    this.rate = inFlightAtSend / this.latencyMs;
    if (this.isRising) {
      this.rate = Math.max(this.rate, (served + this.#servedBefore) / (this.intervalMs + intervalBeforeMs));
    }
    this.#servedBefore = served;
  }

  #measureLatency(now: number): void {
    this.latencyMs = MIN_LATENCY_MS;
    this.sentAt = now;
    this.pendingMs = 0;
    const adopt = (flow: Flow): void => {
      this.latencyMs = flow.latencyMs;
      this.sentAt = flow.lowestSentAt;
    };
    const quiet = this.#flows.filter((flow) => flow.lowestMs === Infinity && flow.inFlight > 0);
    this.#flows.forEach((flow) => {
      if (flow.lowestMs === Infinity) return;
      flow.latencyMs = flow.lowestMs;
      flow.lowestMs = Infinity;
      if (flow.latencyMs > this.latencyMs) adopt(flow);
    });
    for (const flow of quiet) {
      this.pendingMs = Math.max(this.pendingMs, flow.latencyMs, now - flow.movedAt);
      // Fast reads do not show that the writes' own queue has gone.
      if (flow.isBetweenBatches(now) && flow.latencyMs > this.latencyMs * OWN_QUEUE) adopt(flow);
    }
  }

  /** Counts the interval's responses. Those of a much faster flow count less, as they do in `inFlight`. */
  #countResponses(): number {
    let count = 0;
    this.#flows.forEach((flow) => {
      count += flow.responses *
        Math.min(1, OWN_QUEUE * Math.max(flow.latencyMs, MIN_LATENCY_MS) / this.latencyMs);
      flow.responses = 0;
    });
    return count;
  }
}

const INTERVALS_PER_ROUND_TRIP = 4;
const MIN_INTERVAL_MS = 5;
/** An emulated store responds in no time. */
const MIN_LATENCY_MS = 0.1;
/** Latencies that differ by less than this fraction are equal. */
export const NOISE = 0.1;
/** A flow that is this many times slower than another does not share its queue. */
const OWN_QUEUE = 2;
const HISTORY = 2 * INTERVALS_PER_ROUND_TRIP + 1;
const SETTLED_INTERVALS = 6;
const PEAK_MS = 2_000;
const RISES = 3;
const MIN_SLOPE = 0.02;
const PAUSE_RATIO = 8;
/** Fewer requests cannot overload a store. */
export const MIN_OVERLOAD_REQUESTS = 8;
