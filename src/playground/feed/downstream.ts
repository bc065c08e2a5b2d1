// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type ChangeDataEvent,
  ChangeDataEventSchema,
  type ErrorSchema,
  Event_LogType,
  type EventSchema,
} from "../../../gen/cdcpb_pb.ts";
import type { ResponseStream } from "../service/table.ts";
import { type FeedRow, passesFilter, rowBytes, type RowFilter, type RowInit } from "./rows.ts";

export type EventInit = MessageInitShape<typeof EventSchema>;
export type FeedErrorInit = MessageInitShape<typeof ErrorSchema>;

export interface DownstreamOptions extends RowFilter {
  readonly requestId: bigint;
  readonly regionId: bigint;
  /** Subscribes to raw data instead of transactional data. */
  readonly isRaw: boolean;
  readonly send: (events: readonly EventInit[]) => void;
}

/** One request's subscription to one region (`Downstream` in TiKV's `components/cdc/src/delegate.rs`). */
export class Downstream {
  readonly options: DownstreamOptions;
  /** The incremental scan has finished, so resolved timestamps may be sent. */
  isInitialized = false;
  /** Set by fault injection: the downstream stalls without reporting an error. */
  isStalled = false;
  /** The resolved timestamp, which never decreases. */
  resolvedTs = 0n;
  #isStopped = false;

  constructor(options: DownstreamOptions) {
    this.options = options;
  }

  sendRows(rows: readonly FeedRow[], { isScan = false }: { readonly isScan?: boolean } = {}): void {
    if (this.#isStopped || this.isStalled) return;
    const selectedRows = isScan && this.options.isRaw
      ? rows
      : rows.filter((row) => passesFilter(this.options, row));
    if (selectedRows.length > 0) this.options.send(this.#toEvents(selectedRows.map(({ row }) => row)));
  }

  /** Sends INITIALIZED, which ends the incremental scan. */
  initialize(): void {
    if (this.#isStopped || this.isStalled) return;
    this.isInitialized = true;
    this.options.send(this.#toEvents([{ type: Event_LogType.INITIALIZED }]));
  }

  /** Stops the downstream. The error, if any, is its last event. */
  end(error: FeedErrorInit | undefined): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    if (error === undefined) return;
    const { regionId, requestId, send } = this.options;
    send([{ regionId, requestId, event: { case: "error", value: error } }]);
  }

  #toEvents(rows: readonly RowInit[]): EventInit[] {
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

/**
 * One EventFeed stream (`Conn` in TiKV's `components/cdc/src/service.rs`). The TiCDC version in its first
 * request selects its features.
 */
export class Conn {
  readonly #stream: ResponseStream<ChangeDataEvent>;
  /** Whether a region may be subscribed under several request IDs (`stream-multiplexing`). */
  readonly isMultiplexed: boolean;
  #downstreams = new Map<string, Downstream>();
  readonly #byRegion = new Map<bigint, Set<Downstream>>();
  #version: CdcVersion | undefined;

  constructor(stream: ResponseStream<ChangeDataEvent>, isMultiplexed: boolean) {
    this.#stream = stream;
    this.isMultiplexed = isMultiplexed;
  }

  /** Records the TiCDC version of the first request. An invalid version is treated as 0.0.0. */
  setVersion(version: string): void {
    this.#version ??= parseVersion(version);
  }

  /** Whether the cluster ID of each request is validated. */
  get validatesClusterId(): boolean {
    return isAtLeast(this.#version, [5, 3, 0]);
  }

  /** Whether the client accepts batched `ResolvedTs` events. A multiplexed stream supports no other form. */
  get supportsBatchResolvedTs(): boolean {
    return isAtLeast(this.#version, [4, 0, 8]);
  }

  all(): Downstream[] {
    return [...this.#downstreams.values()];
  }

  ofRegion(regionId: bigint): Downstream[] {
    return [...this.#byRegion.get(regionId) ?? []];
  }

  /** Adds a downstream; returns false if one exists for this region and request ID. */
  add(downstream: Downstream): boolean {
    const { requestId, regionId } = downstream.options;
    const id = `${requestId}/${regionId}`;
    if (this.#downstreams.has(id)) return false;
    this.#downstreams.set(id, downstream);
    this.#byRegion.set(regionId, (this.#byRegion.get(regionId) ?? new Set<Downstream>()).add(downstream));
    return true;
  }

  remove(downstream: Downstream): void {
    const { requestId, regionId } = downstream.options;
    const id = `${requestId}/${regionId}`;
    if (this.#downstreams.get(id) === downstream) this.#downstreams.delete(id);
    const ofRegion = this.#byRegion.get(regionId);
    if (ofRegion?.delete(downstream) === true && ofRegion.size === 0) this.#byRegion.delete(regionId);
  }

  send(events: readonly EventInit[]): void {
    for (let i = 0; i < events.length; i += MAX_EVENTS) {
      this.#stream.send(create(ChangeDataEventSchema, { events: events.slice(i, i + MAX_EVENTS) }));
    }
  }

  /** Sends the minimum resolved timestamp of a group of regions. */
  sendResolvedTs(requestId: bigint, regions: readonly Downstream[], ts: bigint): void {
    const ids = regions.map(({ options }) => options.regionId);
    if (this.supportsBatchResolvedTs) {
      const resolvedTs = { requestId, regions: ids, ts };
      this.#stream.send(create(ChangeDataEventSchema, { resolvedTs }));
    } else if (!this.isMultiplexed) {
      this.send(regions.map(({ options, resolvedTs }) => ({
        regionId: options.regionId,
        requestId: options.requestId,
        event: { case: "resolvedTs", value: resolvedTs },
      })));
    }
  }
}

/** `CDC_MSG_MAX_BATCH_SIZE` of TiKV. */
const MAX_EVENTS = 64;

interface CdcVersion {
  readonly numbers: readonly number[];
  readonly isPreRelease: boolean;
}

function parseVersion(text: string): CdcVersion {
  const match = /^(\d+)\.(\d+)\.(\d+)(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$/.exec(text);
  if (match === null) return { numbers: [0, 0, 0], isPreRelease: false };
  return { numbers: match.slice(1, 4).map(Number), isPreRelease: match[4] !== undefined };
}

function isAtLeast(version: CdcVersion | undefined, minimum: readonly number[]): boolean {
  if (version === undefined) return false;
  for (const [index, number] of version.numbers.entries()) {
    const requiredNumber = minimum[index] ?? 0;
    if (number !== requiredNumber) return number > requiredNumber;
  }
  return !version.isPreRelease;
}

/** `CDC_EVENT_MAX_BYTES` of TiKV. */
const MAX_EVENT_BYTES = 32 * 1024;
