// SPDX-License-Identifier: Apache-2.0
// Region traffic statistics, from which PD finds hot regions.

import type { Message } from "@bufbuild/protobuf";
import type { Clock } from "../../async/time/clock.ts";

export type FlowKind = "read" | "write";

/** Traffic of one region in the current one-minute window. */
export interface Flow {
  bytes: number;
  keys: number;
  queries: number;
}

interface FlowWindow {
  readonly sinceMs: number;
  readonly read: Flow;
  readonly write: Flow;
}

/** The statistics window, equal to TiKV's region heartbeat interval. */
export const FLOW_WINDOW_MS = 60_000;

export class Flows {
  readonly #clock: Clock;
  readonly #windows = new Map<bigint, FlowWindow>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records a request and returns its kind and size. Reads are recognized by RPC name. */
  record(
    method: string,
    regionId: bigint,
    exchange: { readonly request: Message; readonly response: Message },
  ): { readonly kind: FlowKind; readonly bytes: number } | undefined {
    if (regionId === 0n) return undefined;
    const isRead = READ_METHODS.test(method);
    const { keys, bytes } = measureMessage(isRead ? exchange.response : exchange.request);
    const flow = this.#currentWindow(regionId)[isRead ? "read" : "write"];
    flow.queries++;
    flow.keys += keys;
    flow.bytes += bytes;
    return { kind: isRead ? "read" : "write", bytes };
  }

  of(regionId: bigint): Readonly<Record<FlowKind, Readonly<Flow>>> {
    return this.#currentWindow(regionId);
  }

  #currentWindow(regionId: bigint): FlowWindow {
    const now = this.#clock.now();
    let window = this.#windows.get(regionId);
    if (window === undefined || now - window.sinceMs >= FLOW_WINDOW_MS) {
      window = {
        sinceMs: now,
        read: { bytes: 0, keys: 0, queries: 0 },
        write: { bytes: 0, keys: 0, queries: 0 },
      };
      this.#windows.set(regionId, window);
    }
    return window;
  }
}

const READ_METHODS = /Get|Scan|Checksum|Coprocessor/;

/** Counts the keys and bytes of a message, or of its pairs or mutations. */
function measureMessage(message: Message): { keys: number; bytes: number } {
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
