// SPDX-License-Identifier: Apache-2.0
// What stores tell PD about the traffic of regions, from which it finds those that are hot.

import type { Message } from "@bufbuild/protobuf";
import type { Clock } from "../../async/time/clock.ts";

/** Which way data goes. */
export type FlowKind = "read" | "write";

/** Traffic of one region within the last minute. */
export interface Flow {
  bytes: number;
  keys: number;
  queries: number;
}

interface Seen {
  readonly sinceMs: number;
  readonly read: Flow;
  readonly write: Flow;
}

/** How long traffic counts, as the time between two reports of a store about a region. */
export const FLOW_MS = 60_000;

/** The traffic of regions. */
export class Flows {
  readonly #clock: Clock;
  readonly #seen = new Map<bigint, Seen>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts a request with its answer, and returns what it was. Whatever has a name that reads is a read. */
  note(
    method: string,
    regionId: bigint,
    exchange: { readonly request: Message; readonly reply: Message },
  ): { readonly kind: FlowKind; readonly bytes: number } | undefined {
    if (regionId === 0n) return undefined;
    const isRead = READS.test(method);
    const { keys, bytes } = dataOf(isRead ? exchange.reply : exchange.request);
    const flow = this.#current(regionId)[isRead ? "read" : "write"];
    flow.queries++;
    flow.keys += keys;
    flow.bytes += bytes;
    return { kind: isRead ? "read" : "write", bytes };
  }

  /** The traffic of a region. */
  of(regionId: bigint): Readonly<Record<FlowKind, Readonly<Flow>>> {
    return this.#current(regionId);
  }

  #current(regionId: bigint): Seen {
    const now = this.#clock.now();
    let seen = this.#seen.get(regionId);
    if (seen === undefined || now - seen.sinceMs >= FLOW_MS) {
      seen = {
        sinceMs: now,
        read: { bytes: 0, keys: 0, queries: 0 },
        write: { bytes: 0, keys: 0, queries: 0 },
      };
      this.#seen.set(regionId, seen);
    }
    return seen;
  }
}

const READS = /Get|Scan|Checksum|Coprocessor/;

/** Keys and values of a message: its own, or those of its pairs. */
function dataOf(message: Message): { keys: number; bytes: number } {
  const fields = message as unknown as Readonly<Record<string, unknown>>;
  const lists = [fields["pairs"], fields["kvs"], fields["mutations"]].filter((list) => Array.isArray(list));
  const items = lists.length > 0 ? lists.flat() as Readonly<Record<string, unknown>>[] : [fields];
  let bytes = 0;
  for (const { key, value } of items) bytes += lengthOf(key) + lengthOf(value);
  return { keys: items.length, bytes };
}

function lengthOf(value: unknown): number {
  return value instanceof Uint8Array ? value.length : 0;
}
