// SPDX-License-Identifier: Apache-2.0

import type { Timer } from "../async/time/clock.ts";
import { WaitQueue } from "../async/sync/wait_queue.ts";
import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import type { RegionSubscription } from "./region_feed.ts";

/**
 * The subscription state of a span:
 * - `idle`: queued for a subscription.
 * - `backoff`: not subscribed after a failure.
 * - `locating`: its region is being looked up.
 * - `active`: subscribed.
 * - `parked`: suspended until the buffer has free capacity.
 * - `merged`: replaced by its predecessor.
 */
export type SpanState = "idle" | "backoff" | "locating" | "active" | "parked" | "merged";

/** A key range of a feed, with its resolved timestamp. */
export class KeySpan {
  readonly start: Uint8Array;
  end: Uint8Array;
  next: KeySpan | undefined;
  /** All changes up to this timestamp have been received. Set it with `Frontier.setTs()`. */
  ts: bigint;
  state: SpanState = "idle";
  /** Consecutive failures since `ts` last advanced. */
  failures = 0;
  /** The number of timeouts among `failures`. */
  timeouts = 0;
  /** Ends the backoff. */
  retryTimer: Timer | undefined;
  /** When `ts` last advanced, or else when the span left the queue for the first time since its start or pause. */
  advancedAt: number = Infinity;
  /** Whether the span was split off at a region boundary, and has not been looked up since. */
  isRemainder = false;
  /** The last failure; cleared when `ts` advances. */
  lastError: string | undefined;
  /** The span's last known region. */
  region: Region | undefined;
  /** Set while the span is active. */
  subscription: RegionSubscription | undefined;

  constructor({ start, end }: KeyRange, ts: bigint) {
    this.start = start;
    this.end = end;
    this.ts = ts;
  }
}

/**
 * The sorted, disjoint spans that cover a feed's ranges, like TiCDC's span frontier. Only `all()` takes time in
 * proportion to their number.
 */
export class Frontier {
  readonly #first: KeySpan | undefined;
  readonly #idleSpans = new WaitQueue<{ readonly span: KeySpan; readonly isDone: false }>();
  /** The number of spans at each timestamp. There are few, because a store resolves many regions at once. */
  readonly #counts = new Map<bigint, number>();

  /** @param ranges sorted and disjoint */
  constructor(ranges: readonly KeyRange[], ts: bigint) {
    const spans = ranges.map((range) => this.#createSpan(range, ts));
    spans.forEach((span, index) => span.next = spans[index + 1]);
    this.#first = spans[0];
  }

  all(): KeySpan[] {
    const spans: KeySpan[] = [];
    for (let span = this.#first; span !== undefined; span = span.next) spans.push(span);
    return spans;
  }

  /** The resolved timestamp of the whole feed. */
  get minTs(): bigint {
    let min = this.#first?.ts ?? 0n;
    for (const ts of this.#counts.keys()) if (ts < min) min = ts;
    return min;
  }

  get maxTs(): bigint {
    let max = 0n;
    for (const ts of this.#counts.keys()) if (ts > max) max = ts;
    return max;
  }

  setTs(span: KeySpan, ts: bigint): void {
    this.#count(ts, 1);
    this.#count(span.ts, -1);
    span.ts = ts;
  }

  /** Queues a span for a subscription. */
  setIdle(span: KeySpan): void {
    span.state = "idle";
    this.#idleSpans.add({ span, isDone: false });
  }

  /** Removes the oldest idle span from the queue. */
  takeIdle(): KeySpan | undefined {
    for (;;) {
      const span = this.#idleSpans.dequeue(1)[0]?.span;
      if (span === undefined || span.state === "idle") return span;
    }
  }

  /**
   * Aligns a span with its region: splits off the part past the region's end, and merges unsubscribed
   * successors within the region, keeping the smaller timestamp.
   */
  alignToRegion(span: KeySpan, region: KeyRange): void {
    this.#splitAt(span, region.end);
    for (;;) {
      const { next } = span;
      const isMergeable = (next?.state === "idle" || next?.state === "backoff") &&
        equalBytes(span.end, next.start);
      if (!isMergeable || span.end.length === 0 || compareEnds(span.end, region.end) >= 0) return;
      this.#splitAt(next, region.end);
      span.end = next.end;
      span.next = next.next;
      if (next.ts < span.ts) this.setTs(span, next.ts);
      this.#count(next.ts, -1);
      next.state = "merged";
      next.retryTimer?.cancel();
    }
  }

  #splitAt(span: KeySpan, key: Uint8Array): void {
    if (key.length === 0 || compareBytes(key, span.start) <= 0 || compareEnds(key, span.end) >= 0) return;
    const rightSpan = this.#createSpan({ start: key, end: span.end }, span.ts);
    rightSpan.failures = span.failures;
    rightSpan.timeouts = span.timeouts;
    rightSpan.isRemainder = true;
    rightSpan.next = span.next;
    span.end = key;
    span.next = rightSpan;
  }

  #createSpan(range: KeyRange, ts: bigint): KeySpan {
    const span = new KeySpan(range, ts);
    this.#count(ts, 1);
    this.setIdle(span);
    return span;
  }

  #count(ts: bigint, delta: number): void {
    const count = (this.#counts.get(ts) ?? 0) + delta;
    if (count === 0) this.#counts.delete(ts);
    else this.#counts.set(ts, count);
  }
}
