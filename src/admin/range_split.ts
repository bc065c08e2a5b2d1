// SPDX-License-Identifier: Apache-2.0
// Splits a range according to its data distribution, and scatters its regions.

import type { Operation } from "../async/operation/operation.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import { isEmptyRange, keyAfter, type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { compareBytes } from "../bytes/compare.ts";
import { checkNames, checkNumber, optionNames } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { PdOperator } from "../pd/metadata/meta.ts";
import { runPdSubOperation } from "../pd/runner.ts";
import { runSubranges } from "../plan/range_task.ts";
import { admittedSession, longCallOptions, runOperation } from "../observe/lifecycle.ts";
import { openSnapshot } from "../txn/snapshot/snapshot.ts";
import type { CallOptions, Entry, RegionId } from "../types.ts";
import { waitForScatter } from "./region_splitter.ts";
import { splitOnStores } from "./store_split.ts";
import type { AdminContext } from "./context.ts";

/** How to split: into a number of regions with similar entry counts, or into regions of a given size. */
export type SplitTarget =
  | { readonly regions: number; readonly regionBytes?: undefined }
  | { readonly regionBytes: number; readonly regions?: undefined };

/** Options of {@linkcode Ranges.scatter}. */
export interface ScatterRangeOptions extends CallOptions {
  /**
   * Overall timeout.
   *
   * @default {Infinity}
   */
  readonly timeoutMs?: number | undefined;
}

/** Options of {@linkcode Ranges.split}. */
export interface SplitRangeOptions extends ScatterRangeOptions {
  /**
   * Whether to scatter the regions and wait for completion; see {@linkcode Ranges.scatter}.
   *
   * @default {true}
   */
  readonly scatter?: boolean | undefined;
}

/** Result of {@linkcode Ranges.scatter}. */
export interface ScatteredRange {
  /** The number of regions submitted to PD for scattering. */
  readonly regions: number;
  /** Regions that PD could not scatter, for example because they are under-replicated. */
  readonly failedRegionIds: readonly RegionId[];
}

/** Result of {@linkcode Ranges.split}. */
export interface SplitRange extends ScatteredRange {
  /** The region boundaries: the range's start and end keys, and the split keys. */
  readonly boundaries: readonly Uint8Array[];
  /** @deprecated Use `boundaries`. */
  readonly borders: readonly Uint8Array[];
}

/** Implements {@linkcode Ranges.split}. */
export async function splitRange(
  context: AdminContext,
  input: RangeInput,
  splitTarget: SplitTarget,
  options: SplitRangeOptions = {},
): Promise<SplitRange> {
  const { scatter: shouldScatter } = SPLIT_OPTIONS_SCHEMA.ofCall(options);
  const range = toRange(input);
  const target = checkTarget(splitTarget);
  const { session, defaults } = context;
  const start = longCallOptions(session, { name: "ranges.split", options, defaults });
  return await runOperation(session, start, async (operation) => {
    if (isEmptyRange(range)) {
      return attachToJsonDeep({ boundaries: [], borders: [], regions: 0, failedRegionIds: [] });
    }
    const segments = await sampleRange(context, { range, isBySize: target.regions === undefined }, operation);
    const splitKeys = target.regions === undefined
      ? splitKeysBySize(segments, target.regionBytes)
      : splitKeysByCount(segments, target.regions);
    const innerKeys = splitKeys.filter((key) => compareBytes(key, range.start) > 0);
    const boundaries = [range.start, ...innerKeys, range.end].filter((key) => key.length > 0);
    const ids = await splitAt(context, boundaries, operation);
    const failedRegionIds = shouldScatter ? await scatterRegions(context, ids, operation) : [];
    return attachToJsonDeep({
      boundaries,
      borders: boundaries,
      regions: shouldScatter ? ids.length : 0,
      failedRegionIds,
    });
  });
}

/** Implements {@linkcode Ranges.scatter}. */
export async function scatterRange(
  context: AdminContext,
  input: RangeInput,
  options: ScatterRangeOptions = {},
): Promise<ScatteredRange> {
  SCATTER_OPTIONS_SCHEMA.ofCall(options);
  const range = toRange(input);
  const { session, meta, defaults } = context;
  const start = longCallOptions(session, { name: "ranges.scatter", options, defaults });
  return await runOperation(session, start, async (operation) => {
    const failedRegionIds: RegionId[] = [];
    let regions = 0;
    let remainingRange: KeyRange | undefined = isEmptyRange(range) ? undefined : range;
    while (remainingRange !== undefined) {
      const pageRange: KeyRange = remainingRange;
      const page = await runPdSubOperation(
        operation,
        STEP_TIMEOUT_MS,
        (call) => meta.scanRegions(pageRange, PAGE_REGIONS, call),
      );
      failedRegionIds.push(...await scatterRegions(context, page.map(({ id }) => id), operation));
      regions += page.length;
      const end = page.length < PAGE_REGIONS ? undefined : page.at(-1)?.end;
      remainingRange = end === undefined || end.length === 0 || isEmptyRange({ start: end, end: range.end })
        ? undefined
        : { start: end, end: range.end };
    }
    return attachToJsonDeep({ regions, failedRegionIds });
  });
}

/** Samples all regions of a range, and returns the segments in key order. */
async function sampleRange(
  context: AdminContext,
  { range, isBySize }: { readonly range: KeyRange; readonly isBySize: boolean },
  operation: Operation,
): Promise<readonly Segment[]> {
  const { session, defaults } = context;
  const { routing: { regions, concurrency }, settings } = session;
  const layers = { ...context, session: admittedSession(session) };
  let samples: { readonly start: Uint8Array; segments: readonly Segment[] }[] = [];
  let segmentCount = 0;
  await runSubranges(regions, {
    range,
    regionsPerTask: 1,
    concurrency,
    lookupMs: settings.timeoutMs,
    work: async (subrange, { deadline }) => {
      const signal = deadline.signal;
      // One snapshot per region: the whole scan may take longer than the GC life time.
      const snapshot = await openSnapshot(layers, { signal }, {
        defaults,
        timestamp: (child) => session.oracle.timestamp(child),
      });
      const segments = await sampleEntries(
        subrange.range,
        (part, options) =>
          isBySize ? snapshot.scan(part, options).pages() : snapshot.scanKeys(part, options)
            .mapPages((keys) => keys.map((key) => ({ key, value: key }))).pages(),
        ({ key, value }) => isBySize ? key.length + value.length : 1,
      );
      samples.push({ start: subrange.range.start, segments });
      segmentCount += segments.length;
      while (segmentCount > MAX_TOTAL_SEGMENTS && segmentCount > 2 * samples.length) {
        samples = samples.map(({ start, segments }) => ({ start, segments: mergePairs(segments) }));
        segmentCount = samples.reduce((sum, { segments }) => sum + segments.length, 0);
      }
    },
  }, operation);
  return samples.sort((a, b) => compareBytes(a.start, b.start)).flatMap(({ segments }) => segments);
}

/** Splits regions at the keys, and returns the IDs of the regions that start there. */
export function splitAt(
  { session, meta, regions }: AdminContext,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<RegionId[]> {
  return splitOnStores({ ...session.routing, meta, regions, isRawKv: false }, keys, operation);
}

/** Scatters regions and waits for PD's operators. Returns the regions that PD could not scatter. */
async function scatterRegions(
  context: AdminContext,
  ids: readonly RegionId[],
  operation: Operation,
): Promise<RegionId[]> {
  const failedIds = new Set<RegionId>();
  for (let offset = 0; offset < ids.length; offset += PAGE_REGIONS) {
    const page = ids.slice(offset, offset + PAGE_REGIONS);
    const { failedRegionIds } = await runPdSubOperation(
      operation,
      STEP_TIMEOUT_MS,
      (call) => context.meta.scatterRegions(page, call),
    );
    for (const id of failedRegionIds) failedIds.add(id as RegionId);
  }
  const getOperator = (id: RegionId): Promise<PdOperator | undefined> =>
    runPdSubOperation(operation, STEP_TIMEOUT_MS, (call) => context.meta.operator(id, call));
  for (const id of ids) {
    if (!failedIds.has(id)) await waitForScatter(getOperator, id, operation);
  }
  return [...failedIds];
}

/**
 * Returns split keys for regions of `regionBytes`. Throws if that yields too many regions, which suggests a
 * wrong unit.
 */
function splitKeysBySize(segments: readonly Segment[], regionBytes: number): Uint8Array[] {
  const bytes = segments.reduce((sum, { weight }) => sum + weight, 0);
  const regions = Math.ceil(bytes / regionBytes);
  if (regions <= MAX_REGIONS) return splitKeysByWeight(segments, regionBytes);
  throw new RangeError(
    `Cannot split the range: its ${bytes} bytes would make ${regions} regions, expected at most ${MAX_REGIONS}`,
  );
}

function checkTarget(splitTarget: SplitTarget): SplitTarget {
  checkNames("what the range is split into", splitTarget, TARGET_NAMES);
  const { regions, regionBytes } = splitTarget;
  if ((regions === undefined) === (regionBytes === undefined)) {
    throw new TypeError('Cannot split the range: expected either "regions" or "regionBytes"');
  }
  if (regions !== undefined) {
    return { regions: checkNumber("regions", regions, { min: 1, max: MAX_REGIONS, isWhole: true }) };
  }
  return { regionBytes: checkNumber("regionBytes", regionBytes, { min: 1, max: Number.MAX_SAFE_INTEGER }) };
}

/** A run of adjacent entries: its first key and estimated total weight. */
export interface Segment {
  readonly key: Uint8Array;
  readonly weight: number;
}

/** Scans every `sampleStep`-th entry of a range, starting with the first, up to `limit` entries. */
export type ReadSamples = (
  range: KeyRange,
  options: { readonly sampleStep: number; readonly limit: number },
) => AsyncIterable<readonly Entry[]>;

/**
 * Estimates the weight distribution of a range. The sampling step starts at 1 and doubles after each scan, so
 * the result is exact for a small range and cheap to compute for a large one.
 */
async function sampleEntries(
  range: KeyRange,
  read: ReadSamples,
  weightOf: (entry: Entry) => number,
): Promise<readonly Segment[]> {
  let segments: readonly Segment[] = [];
  let remainingRange = range;
  for (let sampleStep = 1;; sampleStep = Math.min(2 * sampleStep, MAX_SAMPLE_STEP)) {
    const samples: Segment[] = [];
    for await (const page of read(remainingRange, { sampleStep, limit: SAMPLES_PER_SCAN })) {
      for (const [index, entry] of page.entries()) {
        // The next page starts right after this page's last entry, so that entry represents only itself.
        const entries = index < page.length - 1 ? sampleStep : 1;
        samples.push({ key: entry.key, weight: weightOf(entry) * entries });
      }
    }
    segments = [...segments, ...samples];
    while (segments.length > MAX_SEGMENTS) segments = mergePairs(segments);
    const lastSample = samples.at(-1);
    if (lastSample === undefined || samples.length < SAMPLES_PER_SCAN) return segments;
    remainingRange = { start: keyAfter(lastSample.key), end: remainingRange.end };
  }
}

/** Halves the number of segments by merging adjacent pairs. */
function mergePairs(segments: readonly Segment[]): Segment[] {
  const mergedSegments: Segment[] = [];
  for (let offset = 0; offset < segments.length; offset += 2) {
    const [first, second] = [segments[offset], segments[offset + 1]];
    if (first === undefined) break;
    mergedSegments.push({ key: first.key, weight: first.weight + (second?.weight ?? 0) });
  }
  return mergedSegments;
}

/** Returns split keys for `regionCount` subranges of similar weight; fewer if there are too few segments. */
function splitKeysByCount(segments: readonly Segment[], regionCount: number): Uint8Array[] {
  const totalWeight = segments.reduce((sum, { weight }) => sum + weight, 0);
  const splitKeys: Uint8Array[] = [];
  let cumulativeWeight = 0;
  let part = 1;
  for (const [index, { key, weight }] of segments.entries()) {
    // Split before or after this segment, whichever is closer to the target.
    const isPastTarget = cumulativeWeight + weight / 2 > (totalWeight * part) / regionCount;
    if (isPastTarget && index > 0) splitKeys.push(key);
    while (part < regionCount && cumulativeWeight + weight / 2 > (totalWeight * part) / regionCount) part++;
    cumulativeWeight += weight;
    if (splitKeys.length === regionCount - 1) break;
  }
  return splitKeys;
}

/** Returns split keys such that no subrange exceeds `maxWeight`, unless a single segment does. */
function splitKeysByWeight(segments: readonly Segment[], maxWeight: number): Uint8Array[] {
  const splitKeys: Uint8Array[] = [];
  let accumulatedWeight = 0;
  for (const [index, { key, weight }] of segments.entries()) {
    if (index > 0 && accumulatedWeight + weight > maxWeight) {
      splitKeys.push(key);
      accumulatedWeight = 0;
    }
    accumulatedWeight += weight;
  }
  return splitKeys;
}

const SAMPLES_PER_SCAN = 1_024;
/** The largest sampling step: TiKV scans this many entries for each one that it returns. */
const MAX_SAMPLE_STEP = 64;
const MAX_SEGMENTS = 1_024;

/** A sanity limit: a store leads tens of thousands of regions. */
const MAX_REGIONS = 2 ** 17;
const PAGE_REGIONS = 256;
/** client-go's `maxSplitRegionsBackoff`. */
const STEP_TIMEOUT_MS = 120_000;
/** Bounds the segments kept in memory across all regions. */
const MAX_TOTAL_SEGMENTS = 2 ** 18;
const TARGET_NAMES = optionNames<SplitTarget>({ regions: true, regionBytes: true });
const SCATTER_OPTIONS_SCHEMA = schema.call<ScatterRangeOptions>({});
const SPLIT_OPTIONS_SCHEMA = schema.call<SplitRangeOptions>({
  scatter: schema.boolean.default(true).orNull(),
});
