// SPDX-License-Identifier: Apache-2.0
// The congestion window: how many requests may be in flight to a store. It keeps the store's queue long enough
// to use its capacity, and much shorter than the callers' timeouts.
//
// - The window is unlimited until responses are late: slower than the base latency plus a tolerated delay.
// - When most reads or most writes are late, it shrinks to what would have been on time (Little's law). TiKV
//   queues the two separately, so each has its own base latency. A slow minority changes nothing.
// - While requests wait and responses are on time, it grows: exponentially if the store's queue is short, and
//   otherwise by a square root per round trip, so that the clients of a store converge on equal shares.
// - If shrinking does not lower the latency, this client's requests are not its cause. The latency then becomes
//   the base, and the window grows again.

/** A finished request. */
export interface Sample {
  readonly isWrite: boolean;
  readonly work: { readonly isTransaction: boolean };
  readonly sentAt: number;
  /** Requests in flight when it was sent, including itself. */
  readonly inFlight: number;
  /** The time that its call can spend on requests. */
  readonly timeoutMs: number;
  /** The time until the response, without the time for which the event loop was blocked. */
  readonly latencyMs: number;
  /** The size of the request and the response. */
  readonly bytes: number;
  /** `busy` is ServerIsBusy; `abandoned` is a timeout or an abort. */
  readonly outcome: "served" | "busy" | "abandoned";
}

/** The latency of reads or of writes. */
class Latency {
  minMs = Infinity;
  /** The part of the base that decays, because it may be the queue of other clients. */
  extraMs = 0;
  meanMs = 0;
  /** The moving average of the delay, as a fraction of the tolerated delay. */
  load = 0;
  /** Late responses minus timely ones, at least 0, among the requests sent since the window last shrank. */
  lateCount = 0;
  /** When the latest request with a timely response was sent. */
  timelySentAt = -Infinity;
  /** The recent maximum size of a request and its response. */
  bytes = 0;

  /** Clients whose base is small use the same one. The client with the highest would crowd out the others. */
  baseMs(sample: Sample): number {
    const { timeoutMs } = sample;
    const baseMs = Math.min(this.minMs, timeoutMs / 2) + Math.min(this.extraMs, timeoutMs * MAX_DELAY_RATIO);
    return Math.max(baseMs, toleratedDelayMs(sample, 0) / 2);
  }
}

export class CongestionWindow {
  size: number = Infinity;
  /** The time of the latest late response. */
  lateAt: number = -Infinity;
  readonly #reads = new Latency();
  readonly #writes = new Latency();
  #shrunkAt = -Infinity;
  /** The state before a series of decreases without growth in between. */
  #descent: { readonly size: number; readonly latencyMs: number; steps: number } | undefined;

  /**
   * Updates the window. It grows only if `mayGrow`, which requires that it has kept a request waiting.
   * @param inFlight the requests that are in flight now
   */
  record(sample: Sample, now: number, inFlight: number, mayGrow: boolean): void {
    const { latencyMs, outcome } = sample;
    const latency = sample.isWrite ? this.#writes : this.#reads;
    if (outcome === "served") {
      latency.meanMs += latency.minMs === Infinity ? latencyMs : (latencyMs - latency.meanMs) * WEIGHT;
      latency.minMs = Math.min(latency.minMs, latencyMs);
      latency.extraMs = Math.min(latency.extraMs, Math.max(0, latency.meanMs - latency.minMs));
    }
    const baseMs = latency.baseMs(sample);
    const delayMs = toleratedDelayMs(sample, sample.bytes);
    latency.bytes = Math.max(sample.bytes, latency.bytes * (1 - WEIGHT));
    const load = outcome === "busy" ? MAX_LOAD : (latencyMs - baseMs) / delayMs;
    if (outcome === "abandoned" && load <= 1) return;
    latency.load += (Math.min(load, MAX_LOAD) - latency.load) * WEIGHT;
    if (load > 1) this.lateAt = now;
    else latency.timelySentAt = Math.max(latency.timelySentAt, sample.sentAt);
    if (sample.sentAt <= this.#shrunkAt) return;
    if (load <= 1) {
      if (latency.lateCount > 0) latency.lateCount--;
      if (mayGrow && latency.load <= 1) this.grow(Math.max(load, latency.load));
    } else if (
      ++latency.lateCount >=
        Math.min(this.size, inFlight > 2 * sample.inFlight ? SURGE_RESPONSES : LATE_RESPONSES)
    ) {
      const ratio = outcome === "busy" ? BUSY_RATIO : Math.min(SHRINK_RATIO, (baseMs + delayMs) / latencyMs);
      this.#shrink(sample, latency, ratio, inFlight);
      this.#shrunkAt = now;
    }
  }

  /**
   * Whether a request in flight shows a queue: it is late already, and no later one has overtaken it. That is
   * known well before enough responses have arrived to shrink the window.
   */
  isStuckInQueue(request: Sample, elapsedMs: number): boolean {
    if (elapsedMs <= MIN_DELAY_MS) return false;
    const latency = request.isWrite ? this.#writes : this.#reads;
    const other = request.isWrite ? this.#reads : this.#writes;
    const baseMs = (latency.minMs === Infinity ? other : latency).baseMs(request);
    return latency.timelySentAt < request.sentAt &&
      elapsedMs > baseMs + toleratedDelayMs(request, Math.max(request.bytes, latency.bytes));
  }

  /** Grows after a request whose delay was this fraction of the tolerated delay. */
  grow(load: number): void {
    this.size += load < IDLE_LOAD ? 1 : 0.5 / Math.sqrt(this.size);
    this.#descent = undefined;
  }

  /** Removes the limit if the store has not been congested for a while. No request may be waiting. */
  relax(now: number): void {
    if (now - this.#shrunkAt > RELAX_AFTER_MS) this.size = Infinity;
  }

  #shrink(sample: Sample, latency: Latency, ratio: number, inFlightNow: number): void {
    const { inFlight, latencyMs, outcome } = sample;
    const before = Math.min(this.size, Math.max(inFlight, inFlightNow));
    this.size = Math.max(MIN_WINDOW, Math.min(before, inFlight) * ratio);
    this.#reads.lateCount = this.#writes.lateCount = 0;
    // A client that joins a congested store mistakes the queue for the base. So the base decays, and a real one
    // is found again below.
    if (latency.minMs !== Infinity) {
      latency.extraMs = (latency.minMs + latency.extraMs) * EXTRA_DECAY;
      latency.minMs = 0;
    }
    const descent = this.#descent;
    const change = latency.meanMs / (descent?.latencyMs ?? 0);
    if (outcome !== "served") this.#descent = undefined;
    else if (descent === undefined || change < SHRINK_RATIO || change > 1 / SHRINK_RATIO) {
      const size = Math.max(descent?.size ?? 0, before);
      this.#descent = { size, latencyMs: Math.max(latency.meanMs, latencyMs * SHRINK_RATIO), steps: 0 };
    } else if (++descent.steps >= (this.size < descent.size / 2 ? FLAT_STEPS : MAX_FLAT_STEPS)) {
      latency.extraMs = latency.meanMs;
      latency.load = 0;
      this.#descent = undefined;
    }
  }
}

export function toleratedDelayMs({ timeoutMs, inFlight, work }: Sample, bytes: number): number {
  const maxMs = work.isTransaction
    ? MAX_DELAY_MS * Math.min(1, MANY_TRANSACTIONS / inFlight) ** 2
    : MAX_DELAY_MS;
  const delayMs = Math.max(Math.min(timeoutMs * DELAY_RATIO, maxMs), MIN_DELAY_MS);
  return Math.max(delayMs, Math.min(delayMs * bytes / LARGE_BYTES, timeoutMs * MAX_DELAY_RATIO));
}

/** Small enough for many clients to share a store. */
export const MIN_WINDOW = 2;

/** The tolerated delay as a fraction of the timeout, which must suffice for a transaction's requests in series. */
const DELAY_RATIO = 1 / 25;
const MIN_DELAY_MS = 50;
const MAX_DELAY_MS = 200;
/** With more in flight, a shorter queue keeps a store busy, and the transactions in a long one fill the heap. */
const MANY_TRANSACTIONS = 96;
/** Above this size, a request may take proportionally longer. */
const LARGE_BYTES = 32 * 1024;
/** The limit, as a fraction of the timeout, for the delay of large requests and for `extraMs`. */
const MAX_DELAY_RATIO = 1 / 5;

const LATE_RESPONSES = 8;
/** Fewer suffice if the requests in flight have doubled meanwhile. */
const SURGE_RESPONSES = 3;
const SHRINK_RATIO = 0.8;
const BUSY_RATIO = 0.5;
/** Decreases without an effect, after which the latency becomes the base. */
const FLAT_STEPS = 3;
/** The same for a window that was too small to halve. */
const MAX_FLAT_STEPS = 12;
const EXTRA_DECAY = 0.75;
/** Below this load, the window doubles in each round trip. */
const IDLE_LOAD = 0.4;
/** Keeps one very late response from dominating the average. */
const MAX_LOAD = 3;
/** The weight of the latest sample in a moving average. */
const WEIGHT = 1 / 8;
const RELAX_AFTER_MS = 10_000;
