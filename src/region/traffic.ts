// SPDX-License-Identifier: Apache-2.0

import type { AttemptRecord } from "../rpc/attempt_record.ts";

/**
 * Request and response bytes, excluding framing. Cross-zone traffic is counted only if both the client and
 * the store have a zone.
 */
export interface TrafficStats {
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** Cross-zone bytes sent, included in `sentBytes`. */
  readonly otherZoneSentBytes: number;
  /** Cross-zone bytes received, included in `receivedBytes`. */
  readonly otherZoneReceivedBytes: number;
}

/** The store label for the zone (client-go's `DCLabelKey`). */
export const ZONE_LABEL = "zone";

export function sumTraffic(records: readonly AttemptRecord[]): TrafficStats {
  const sum = { sentBytes: 0, receivedBytes: 0, otherZoneSentBytes: 0, otherZoneReceivedBytes: 0 };
  for (const { event: { sentBytes = 0, receivedBytes = 0, isSameZone } } of records) {
    sum.sentBytes += sentBytes;
    sum.receivedBytes += receivedBytes;
    if (isSameZone !== false) continue;
    sum.otherZoneSentBytes += sentBytes;
    sum.otherZoneReceivedBytes += receivedBytes;
  }
  return sum;
}
