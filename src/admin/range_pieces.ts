// SPDX-License-Identifier: Apache-2.0
// How the data of a range is spread over its keys, and where to cut it.

import { keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { Entry } from "../types.ts";

/** Neighbours of which only the first is known, with about what all of them weigh. */
export interface Piece {
  readonly key: Uint8Array;
  readonly weight: number;
}

/** Reads some entries: the first one, and then each `sampleStep`-th, `limit` of them at most. */
export type ReadSamples = (
  range: KeyRange,
  options: { readonly sampleStep: number; readonly limit: number },
) => AsyncIterable<readonly Entry[]>;

/**
 * Weighs the entries of a range. Of a small one every entry is looked at; the further it goes, the more are passed
 * over, so that little is read and kept of a large one.
 */
export async function weighEntries(
  range: KeyRange,
  read: ReadSamples,
  weightOf: (entry: Entry) => number,
): Promise<readonly Piece[]> {
  let pieces: readonly Piece[] = [];
  let rest = range;
  for (let sampleStep = 1;; sampleStep = Math.min(2 * sampleStep, MAX_STEP)) {
    const found: Piece[] = [];
    for await (const page of read(rest, { sampleStep, limit: SAMPLES })) {
      for (const [index, entry] of page.entries()) {
        // The next page begins right behind the last entry of this one.
        const entries = index < page.length - 1 ? sampleStep : 1;
        found.push({ key: entry.key, weight: weightOf(entry) * entries });
      }
    }
    pieces = [...pieces, ...found];
    while (pieces.length > MOST_PIECES) pieces = joinPairs(pieces);
    const last = found.at(-1);
    if (last === undefined || found.length < SAMPLES) return pieces;
    rest = { start: keyAfter(last.key), end: rest.end };
  }
}

/** Half as many pieces, each of two neighbours. */
export function joinPairs(pieces: readonly Piece[]): Piece[] {
  const joined: Piece[] = [];
  for (let at = 0; at < pieces.length; at += 2) {
    const [first, second] = [pieces[at], pieces[at + 1]];
    if (first === undefined) break;
    joined.push({ key: first.key, weight: first.weight + (second?.weight ?? 0) });
  }
  return joined;
}

/** Where to cut pieces into so many parts of about the same weight; fewer where there is not enough. */
export function cutEvenly(pieces: readonly Piece[], parts: number): Uint8Array[] {
  const all = pieces.reduce((sum, { weight }) => sum + weight, 0);
  const cuts: Uint8Array[] = [];
  let before = 0;
  let part = 1;
  for (const [index, { key, weight }] of pieces.entries()) {
    // Before or behind this piece, whichever is nearer.
    const isDue = before + weight / 2 > (all * part) / parts;
    if (isDue && index > 0) cuts.push(key);
    while (part < parts && before + weight / 2 > (all * part) / parts) part++;
    before += weight;
    if (cuts.length === parts - 1) break;
  }
  return cuts;
}

/** Where to cut pieces so that no part weighs more than this, unless a piece does. */
export function cutByWeight(pieces: readonly Piece[], most: number): Uint8Array[] {
  const cuts: Uint8Array[] = [];
  let since = 0;
  for (const [index, { key, weight }] of pieces.entries()) {
    if (index > 0 && since + weight > most) {
      cuts.push(key);
      since = 0;
    }
    since += weight;
  }
  return cuts;
}

const SAMPLES = 1_024;
/** Entries of one request: a store looks at this many for each that it sends. */
const MAX_STEP = 64;
const MOST_PIECES = 1_024;
