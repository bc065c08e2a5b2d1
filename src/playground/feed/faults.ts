// SPDX-License-Identifier: Apache-2.0

import { checkNames, optionNames } from "../../config/checks.ts";

/** Change feed (CDC) faults to inject. Fractions range from 0 to 1. */
export interface FeedFaults {
  /** Duration of each incremental scan. Concurrent writes are interleaved with its rows. */
  readonly scanMs?: number | undefined;
  /** Fraction of prewrites that are sent twice, the second time without a value. */
  readonly repeats?: number | undefined;
  /** Fraction of resolved timestamps that regress. */
  readonly fallbacks?: number | undefined;
  /** Fraction of regions that stall without an error in each resolved timestamp interval. */
  readonly freezes?: number | undefined;
  /**
   * Fraction of regions that fail with `congested` (CDC memory quota exceeded) in each resolved timestamp
   * interval.
   */
  readonly congestions?: number | undefined;
  /** Fraction of subscriptions rejected because too many scans are queued. */
  readonly busy?: number | undefined;
}

/** Validates the options, so that a typo cannot make a test pass vacuously. */
export function checkFeedFaults(faults: FeedFaults): FeedFaults {
  checkNames("the feed faults", faults, FAULT_NAMES);
  for (const [name, value = 0] of Object.entries(faults)) {
    const max = name === "scanMs" ? Infinity : 1;
    if (typeof value === "number" && value >= 0 && value <= max) continue;
    throw new RangeError(`Cannot set the feed faults: "${name}" is ${String(value)}, expected 0 to ${max}`);
  }
  return faults;
}

const FAULT_NAMES = optionNames<FeedFaults>({
  scanMs: true,
  repeats: true,
  fallbacks: true,
  freezes: true,
  congestions: true,
  busy: true,
});
