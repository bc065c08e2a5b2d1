// SPDX-License-Identifier: Apache-2.0

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ErrorSchema, EventSchema } from "../../../gen/cdcpb_pb.ts";
import { Event_LogType } from "../../../gen/cdcpb_pb.ts";
import type { FeedRow, RowFilter, RowInit } from "./rows.ts";
import { passesFilter, rowBytes } from "./rows.ts";

export type EventInit = MessageInitShape<typeof EventSchema>;
export type FeedErrorInit = MessageInitShape<typeof ErrorSchema>;

export interface DownstreamOptions extends RowFilter {
  readonly requestId: bigint;
  readonly regionId: bigint;
  /** Subscribes to raw data instead of transactional data. */
  readonly isRaw: boolean;
  readonly send: (events: readonly EventInit[]) => void;
}

/**
 * The subscription of one request ID to one region (`Downstream` in TiKV's `components/cdc/src/delegate.rs`).
 */
export class Downstream {
  readonly options: DownstreamOptions;
  /** The incremental scan has finished, so resolved timestamps may be sent. */
  isInitialized = false;
  /** Injected fault: sends nothing more, without an error. */
  isFrozen = false;
  /** Never decreases. */
  resolvedTs = 0n;
  #hasEnded = false;

  constructor(options: DownstreamOptions) {
    this.options = options;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Sends the rows that pass the filter. */
  sendRows(rows: readonly FeedRow[], { isScan = false }: { readonly isScan?: boolean } = {}): void {
    if (this.#hasEnded || this.isFrozen) return;
    const wanted = isScan && this.options.isRaw
      ? rows
      : rows.filter((row) => passesFilter(this.options, row));
    if (wanted.length > 0) this.options.send(this.#eventsOf(wanted.map(({ row }) => row)));
  }

  /** Sends INITIALIZED, which ends the incremental scan. */
  initialize(): void {
    if (this.#hasEnded || this.isFrozen) return;
    this.isInitialized = true;
    this.options.send(this.#eventsOf([{ type: Event_LogType.INITIALIZED }]));
  }

  /** Stops the downstream. The error, if any, is its last event. */
  end(error: FeedErrorInit | undefined): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    if (error === undefined) return;
    const { regionId, requestId, send } = this.options;
    send([{ regionId, requestId, event: { case: "error", value: error } }]);
  }

  #eventsOf(rows: readonly RowInit[]): EventInit[] {
    const { regionId, requestId } = this.options;
    const groups: RowInit[][] = [[]];
    let bytes = 0;
    for (const row of rows) {
      const size = rowBytes(row);
      if (bytes + size >= MAX_EVENT_BYTES && (groups.at(-1)?.length ?? 0) > 0) {
        groups.push([]);
        bytes = 0;
      }
      bytes += size;
      groups.at(-1)?.push(row);
    }
    return groups.map((entries) => ({
      regionId,
      requestId,
      event: { case: "entries", value: { entries } },
    }));
  }
}

/** `CDC_EVENT_MAX_BYTES` of TiKV. */
const MAX_EVENT_BYTES = 32 * 1024;
