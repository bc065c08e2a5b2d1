// SPDX-License-Identifier: Apache-2.0

import { type Client, physicalMsOf, type Timestamp } from "../mod.ts";
import { showDuration, showTimestamp } from "./duration.ts";
import { globalBarriersOf } from "./gc.ts";

/** A row; one with advice is a warning. */
export interface GcFinding {
  readonly what: string;
  readonly says: string;
  readonly answer: string;
  readonly advice: string | undefined;
}

/** Reports the age of the GC safe point, and barriers that block GC or hold old history. */
export async function gcFindings(
  client: Client,
  { isTxn }: { readonly isTxn: boolean },
): Promise<GcFinding[]> {
  const { txnSafePoint, gcSafePoint, barriers } = await client.pd.safePoints.state();
  const all = [...barriers, ...await globalBarriersOf(client)];
  const nowMs = physicalMsOf(await client.pd.timestamp());
  const ageOf = (ts: Timestamp): number => Math.max(0, nowMs - physicalMsOf(ts));
  const held = all.filter(({ ts, ttlMs }) => ttlMs > 0 && (ts <= txnSafePoint || ageOf(ts) > OLD_BARRIER_MS));
  const hasRun = physicalMsOf(gcSafePoint) > 0;
  // A cluster with only raw data needs no GC.
  const isLate = hasRun ? ageOf(gcSafePoint) > OLD_SAFE_POINT_MS && held.length === 0 : isTxn;
  return [
    {
      what: "GC safe point",
      says: showTimestamp(gcSafePoint),
      answer: hasRun ? `${showDuration(ageOf(gcSafePoint))} old` : "GC has never run",
      advice: isLate
        ? "old versions accumulate: schedule GC, such as tikv gc --keep 24h --every 10m"
        : undefined,
    },
    ...held.map(({ name, ts, ttlMs }) => ({
      what: `GC barrier ${name}`,
      says: showTimestamp(ts),
      answer: `${ts <= txnSafePoint ? "blocks GC" : "holds history"}, ${showDuration(ageOf(ts))} old, ${
        ttlMs === Infinity ? "never expires" : `expires in ${showDuration(ttlMs)}`
      }`,
      advice: "GC cannot pass it: resume the job that set it, or delete it with client.pd.gc.deleteBarrier()",
    })),
  ];
}

/** A healthy feed or backup moves its barrier every minute. */
const OLD_BARRIER_MS = 3_600_000;
const OLD_SAFE_POINT_MS = 7 * 86_400_000;
