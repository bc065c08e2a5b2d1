// SPDX-License-Identifier: Apache-2.0

import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import type { Subscription } from "./region_feed.ts";

/**
 * What happens about a part of a feed's keys.
 *
 * - `free`: nobody tells of it.
 * - `busy`: its region is looked up.
 * - `active`: a store tells of it.
 * - `parked`: it is as far as it may be for now.
 */
export type PieceState = "free" | "busy" | "active" | "parked";

/** A part of the keys of a feed, and up to where everything of it is known. */
export class Piece {
  readonly start: Uint8Array;
  end: Uint8Array;
  /** Every change up to here was told. */
  ts: bigint;
  state: PieceState = "free";
  /** How often it has failed since it last got on. */
  failures = 0;
  /** How often of those it was given up because nothing was heard of it. */
  silences = 0;
  /** Not tried before this point of the clock. */
  notBefore = 0;
  /** When it last advanced, or began to wait for that. */
  movedAt = 0;
  /** Why it last failed, until it advances. */
  lastError: string | undefined;
  /** Where it was last found. */
  region: Region | undefined;
  /** Set while it is active. */
  subscription: Subscription | undefined;

  constructor({ start, end }: KeyRange, ts: bigint) {
    this.start = start;
    this.end = end;
    this.ts = ts;
  }
}

/** All parts of the keys of a feed: without gaps, in order, and never two for one key. */
export class Pieces {
  readonly #all: Piece[];

  /** @param ranges in order, and apart from each other */
  constructor(ranges: readonly KeyRange[], ts: bigint) {
    this.#all = ranges.map((range) => new Piece(range, ts));
  }

  all(): readonly Piece[] {
    return this.#all;
  }

  /** Up to where everything is known of all keys. */
  get minTs(): bigint {
    let min = this.#all[0]?.ts ?? 0n;
    for (const { ts } of this.#all) if (ts < min) min = ts;
    return min;
  }

  /**
   * Makes a piece as large as a region lets it be: what is behind the region becomes a piece of its own, and
   * free neighbours within the region become part of this one, from the older of the two moments.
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
