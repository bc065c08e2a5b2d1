// SPDX-License-Identifier: Apache-2.0

import { type Client, type Entry, type RangeInput, TikvError, type Timestamp } from "../../mod.ts";

export interface BarrierScanOptions {
  readonly ts?: Timestamp | undefined;
  readonly limit?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Scans a snapshot page by page under a GC barrier, so that the GC safe point cannot pass its timestamp while
 * the consumer is slow.
 */
export async function* scanWithGcBarrier(
  client: Client,
  range: RangeInput,
  { ts, limit, signal }: BarrierScanOptions = {},
): AsyncGenerator<readonly Entry[], void, undefined> {
  // Do not pass the signal: an aborted barrier write would be reported as undetermined.
  const gcBarrier = await client.acquireGcBarrier({ ts }).catch((error) => {
    // If PD does not support barriers, scan without one. This is safe: the scan fails if GC passes its
    // timestamp.
    if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
  });
  try {
    const snapshot = await client.snapshot({ ts: gcBarrier?.ts ?? ts, cacheBytes: 0 });
    yield* snapshot.scan(range, { limit, signal }).pages();
  } finally {
    await gcBarrier?.[Symbol.asyncDispose]();
  }
}
