// SPDX-License-Identifier: Apache-2.0

import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import type { Subscription } from "./region_feed.ts";

/**
 * The subscription state of a span:
 * - `idle`: not subscribed, possibly in backoff.
 * - `locating`: its region is being looked up.
 * - `active`: subscribed.
 * - `parked`: suspended until the buffer has room.
 */
export type PieceState = "free" | "busy" | "active" | "parked";

/** A key range of a feed, with its resolved timestamp. */
export class Piece {
  readonly start: Uint8Array;
  end: Uint8Array;
  /** All changes up to this timestamp have been received. */
  ts: bigint;
  state: PieceState = "free";
  /** Failures since it last advanced. */
  failures = 0;
  /** How many of those were timeouts. */
  silences = 0;
  /** The end of the backoff, on the local clock. */
  notBefore = 0;
  /** When it last advanced or was resumed. */
  movedAt = 0;
  /** The last failure; cleared when it advances. */
  lastError: string | undefined;
  /** Its last known region. */
  region: Region | undefined;
  /** Set while it is active. */
  subscription: Subscription | undefined;

  constructor({ start, end }: KeyRange, ts: bigint) {
    this.start = start;
    this.end = end;
    this.ts = ts;
  }
}

/** The sorted, disjoint spans that cover a feed's ranges, like TiCDC's span frontier. */
export class Pieces {
  readonly #all: Piece[];

  /** @param ranges sorted and disjoint */
  constructor(ranges: readonly KeyRange[], ts: bigint) {
    this.#all = ranges.map((range) => new Piece(range, ts));
  }

  all(): readonly Piece[] {
    return this.#all;
  }

  /** The resolved timestamp of the whole feed. */
  get minTs(): bigint {
    let min = this.#all[0]?.ts ?? 0n;
    for (const { ts } of this.#all) if (ts < min) min = ts;
    return min;
  }

  /**
   * Aligns a span with its region: splits off the part past the region's end, and merges idle successors
   * within the region, keeping the smaller timestamp.
   */
  fit(piece: Piece, region: KeyRange): void {
    const index = this.#all.indexOf(piece);
    this.#cutAt(index, region.end);
    for (;;) {
      const next = this.#all[index + 1];
      const isNext = next !== undefined && next.state === "free" && equalBytes(piece.end, next.start);
      if (!isNext || piece.end.length === 0 || compareEnds(piece.end, region.end) >= 0) return;
      this.#cutAt(index + 1, region.end);
      piece.end = next.end;
      if (next.ts < piece.ts) piece.ts = next.ts;
      this.#all.splice(index + 1, 1);
    }
  }

  #cutAt(index: number, key: Uint8Array): void {
    const piece = this.#all[index];
    if (piece === undefined || key.length === 0 || compareBytes(key, piece.start) <= 0) return;
    if (compareEnds(key, piece.end) >= 0) return;
    const rest = new Piece({ start: key, end: piece.end }, piece.ts);
    rest.failures = piece.failures;
    rest.silences = piece.silences;
    rest.movedAt = piece.movedAt;
    piece.end = key;
    this.#all.splice(index + 1, 0, rest);
  }
}
