// SPDX-License-Identifier: Apache-2.0

import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import type { RegionSubscription } from "./region_feed.ts";

/**
 * The subscription state of a span:
 * - `idle`: not subscribed, possibly in backoff.
 * - `locating`: its region is being looked up.
 * - `active`: subscribed.
 * - `parked`: suspended until the buffer has free capacity.
 */
export type SpanState = "idle" | "locating" | "active" | "parked";

/** A key range of a feed, with its resolved timestamp. */
export class KeySpan {
  readonly start: Uint8Array;
  end: Uint8Array;
  /** All changes up to this timestamp have been received. */
  ts: bigint;
  state: SpanState = "idle";
  /** Consecutive failures since `ts` last advanced. */
  failures = 0;
  /** The number of timeouts among `failures`. */
  timeouts = 0;
  /** The backoff deadline, on the monotonic clock. */
  retryAt = 0;
  /** When `ts` last advanced or the span was resumed. */
  advancedAt = 0;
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

/** The sorted, disjoint spans that cover a feed's ranges, like TiCDC's span frontier. */
export class Frontier {
  readonly #spans: KeySpan[];

  /** @param ranges sorted and disjoint */
  constructor(ranges: readonly KeyRange[], ts: bigint) {
    this.#spans = ranges.map((range) => new KeySpan(range, ts));
  }

  all(): readonly KeySpan[] {
    return this.#spans;
  }

  /** The resolved timestamp of the whole feed. */
  get minTs(): bigint {
    let min = this.#spans[0]?.ts ?? 0n;
    for (const { ts } of this.#spans) if (ts < min) min = ts;
    return min;
  }

  /**
   * Aligns a span with its region: splits off the part past the region's end, and merges idle successors
   * within the region, keeping the smaller timestamp.
   */
  alignToRegion(span: KeySpan, region: KeyRange): void {
    const index = this.#spans.indexOf(span);
    this.#splitAt(index, region.end);
    for (;;) {
      const next = this.#spans[index + 1];
      const isMergeable = next !== undefined && next.state === "idle" && equalBytes(span.end, next.start);
      if (!isMergeable || span.end.length === 0 || compareEnds(span.end, region.end) >= 0) return;
      this.#splitAt(index + 1, region.end);
      span.end = next.end;
      if (next.ts < span.ts) span.ts = next.ts;
      this.#spans.splice(index + 1, 1);
    }
  }

  #splitAt(index: number, key: Uint8Array): void {
    const span = this.#spans[index];
    if (span === undefined || key.length === 0 || compareBytes(key, span.start) <= 0) return;
    if (compareEnds(key, span.end) >= 0) return;
    const rightSpan = new KeySpan({ start: key, end: span.end }, span.ts);
    rightSpan.failures = span.failures;
    rightSpan.timeouts = span.timeouts;
    rightSpan.advancedAt = span.advancedAt;
    span.end = key;
    this.#spans.splice(index + 1, 0, rightSpan);
  }
}
