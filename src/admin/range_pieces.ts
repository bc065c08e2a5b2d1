// SPDX-License-Identifier: Apache-2.0
// Samples the data distribution of a range and chooses split keys.

import { keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { Entry } from "../types.ts";

/** A run of adjacent entries: its first key and estimated total weight. */
export interface Segment {
  readonly key: Uint8Array;
  readonly weight: number;
}

/** Reads the first entry and then every `sampleStep`-th, up to `limit`. */
export type ReadSamples = (
  range: KeyRange,
  options: { readonly sampleStep: number; readonly limit: number },
) => AsyncIterable<readonly Entry[]>;

/**
 * Estimates the weight distribution of a range. The sampling step starts at 1 and doubles, so a small range
 * is exact and a large one is cheap.
 */
export async function sampleEntries(
  range: KeyRange,
  read: ReadSamples,
  weightOf: (entry: Entry) => number,
): Promise<readonly Segment[]> {
  let segments: readonly Segment[] = [];
  let rest = range;
  for (let sampleStep = 1;; sampleStep = Math.min(2 * sampleStep, MAX_STEP)) {
    const found: Segment[] = [];
    for await (const page of read(rest, { sampleStep, limit: SAMPLES })) {
      for (const [index, entry] of page.entries()) {
        // The next page starts right after this page's last entry, so that entry represents only itself.
        const entries = index < page.length - 1 ? sampleStep : 1;
        found.push({ key: entry.key, weight: weightOf(entry) * entries });
      }
    }
    segments = [...segments, ...found];
    while (segments.length > MAX_SEGMENTS) segments = joinPairs(segments);
    const last = found.at(-1);
    if (last === undefined || found.length < SAMPLES) return segments;
    rest = { start: keyAfter(last.key), end: rest.end };
  }
}

/** Halves the number of segments by merging adjacent pairs. */
export function joinPairs(segments: readonly Segment[]): Segment[] {
  const joined: Segment[] = [];
  for (let at = 0; at < segments.length; at += 2) {
    const [first, second] = [segments[at], segments[at + 1]];
    if (first === undefined) break;
    joined.push({ key: first.key, weight: first.weight + (second?.weight ?? 0) });
  }
  return joined;
}

/** Returns split keys for `parts` parts of similar weight; fewer if there are too few segments. */
export function cutEvenly(segments: readonly Segment[], parts: number): Uint8Array[] {
  const all = segments.reduce((sum, { weight }) => sum + weight, 0);
  const cuts: Uint8Array[] = [];
  let before = 0;
  let part = 1;
  for (const [index, { key, weight }] of segments.entries()) {
    // Split before or after this segment, whichever is closer to the target.
    const isDue = before + weight / 2 > (all * part) / parts;
    if (isDue && index > 0) cuts.push(key);
    while (part < parts && before + weight / 2 > (all * part) / parts) part++;
    before += weight;
    if (cuts.length === parts - 1) break;
  }
  return cuts;
}

/** Returns split keys such that no part exceeds `most`, unless a single segment does. */
export function cutByWeight(segments: readonly Segment[], maxWeight: number): Uint8Array[] {
  const cuts: Uint8Array[] = [];
  let since = 0;
  for (const [index, { key, weight }] of segments.entries()) {
    if (index > 0 && since + weight > maxWeight) {
      cuts.push(key);
      since = 0;
    }
    since += weight;
  }
  return cuts;
}

const SAMPLES = 1_024;
/** The largest sampling step: TiKV scans this many entries for each one that it returns. */
const MAX_STEP = 64;
const MAX_SEGMENTS = 1_024;
