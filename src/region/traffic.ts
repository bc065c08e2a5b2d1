// SPDX-License-Identifier: Apache-2.0

import type { Descriptor } from "../rpc/commands/descriptor.ts";

/**
 * Request and response bytes, excluding framing. Cross-zone traffic is counted only if both the client and
 * the store have a zone.
 */
export interface TrafficTally {
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** Of the bytes sent, those to stores in other zones. */
  readonly otherZoneSentBytes: number;
  /** Of the bytes received, those from stores in other zones. */
  readonly otherZoneReceivedBytes: number;
}

/** A {@linkcode TrafficTally} that is being counted. */
export type Traffic = { -readonly [N in keyof TrafficTally]: TrafficTally[N] };

/** Nothing yet. */
export function noTraffic(): Traffic {
  return { sentBytes: 0, receivedBytes: 0, otherZoneSentBytes: 0, otherZoneReceivedBytes: 0 };
}

/** The label of stores that names their zone (`DCLabelKey` of client-go). */
export const ZONE_LABEL = "zone";

/** Counts what is sent, and makes the command count the answer when that is decoded. */
export function countTraffic<I, O>(
  command: Descriptor<I, O>,
  traffic: Traffic,
  { sentBytes, isOtherZone }: { readonly sentBytes: number; readonly isOtherZone: boolean },
): Descriptor<I, O> {
  traffic.sentBytes += sentBytes;
  if (isOtherZone) traffic.otherZoneSentBytes += sentBytes;
  const receive = (bytes: number): void => {
    traffic.receivedBytes += bytes;
    if (isOtherZone) traffic.otherZoneReceivedBytes += bytes;
  };
  const { decodeFrom } = command;
  return {
    ...command,
    decode: (bytes) => {
      receive(bytes.length);
      return command.decode(bytes);
    },
    decodeFrom: decodeFrom === undefined ? undefined : (reader) => {
      receive(reader.end - reader.pos);
      return decodeFrom(reader);
    },
  };
}
