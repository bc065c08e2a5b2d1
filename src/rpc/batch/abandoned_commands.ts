// SPDX-License-Identifier: Apache-2.0

import type { Work } from "../../async/operation/work.ts";
import { DeadlineHeap, type HeapEntry } from "../../async/time/deadline_heap.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import type { Permit } from "../admission/lane_request.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { LENGTH_DELIMITED } from "../commands/wire_fields.ts";
import type { BatchEntry } from "./entry.ts";

/**
 * Tracks the IDs of sent commands that were cancelled or timed out, so that their responses are recognized.
 * They count as in flight only while TiKV may still be executing them, because some never get a response,
 * such as proposals in a Raft group without a quorum.
 */
export class AbandonedCommands {
  // The commands that count as in flight, by ID and by the time until which they do.
  readonly #inFlight = new Map<number, AbandonedCommand>();
  #expiries = new DeadlineHeap<AbandonedCommand>();
  // IDs that no longer count as in flight: the most recent ones, and the generation before them.
  #expiredIds = new Map<number, AbandonedCommand>();
  #olderIds = new Map<number, AbandonedCommand>();

  /** Number of commands that count as in flight. */
  get count(): number {
    return this.#inFlight.size;
  }

  get total(): number {
    return this.#inFlight.size + this.#expiredIds.size + this.#olderIds.size;
  }

  add({ id, deadline, command: descriptor, writer, permit }: BatchEntry, now: number): void {
    const command = { id, heapIndex: -1, descriptor, writer, permit };
    if (writer !== undefined) writer.abandonedWrites++;
    this.#inFlight.set(id, command);
    const expiresAt = Math.min(deadline.at, now + MAX_EXECUTION_MS) + GRACE_MS;
    this.#expiries.add(command, expiresAt);
  }

  /** Removes a command when its response arrives. Returns false if the ID is unknown. */
  remove(id: number, response: ProtoReader): boolean {
    const command = this.#inFlight.get(id);
    const known = command ?? this.#expiredIds.get(id) ?? this.#olderIds.get(id);
    if (known !== undefined) deliverLate(known, response);
    if (command === undefined) return this.#expiredIds.delete(id) || this.#olderIds.delete(id);
    this.#expiries.remove(command);
    return this.#inFlight.delete(id);
  }

  /** Stops counting expired commands as in flight, and returns the next expiry time. */
  expire(now: number): number {
    const expiries = this.#expiries;
    for (let next = expiries.takeExpired(now); next !== undefined; next = expiries.takeExpired(now)) {
      this.#inFlight.delete(next.id);
      if (this.#expiredIds.set(next.id, next).size < MAX_EXPIRED_IDS) continue;
      this.#olderIds = this.#expiredIds;
      this.#expiredIds = new Map();
    }
    return expiries.earliestAt;
  }

  clear(): void {
    this.#inFlight.clear();
    this.#expiries = new DeadlineHeap();
    this.#expiredIds.clear();
    this.#olderIds.clear();
  }
}

interface AbandonedCommand extends HeapEntry {
  readonly id: number;
  readonly descriptor: Descriptor<unknown, unknown>;
  readonly writer: Work | undefined;
  readonly permit: Permit | undefined;
}

/** Decodes the response only if the command's work or admission control can learn from it. */
function deliverLate({ descriptor, writer, permit }: AbandonedCommand, reader: ProtoReader): void {
  const { hasLeftNoLock } = descriptor.quirks;
  const isNeeded = (writer !== undefined && hasLeftNoLock !== undefined) ||
    permit?.awaitsLateResponse === true;
  const response = isNeeded ? readResponse(descriptor, reader) : undefined;
  if (response !== undefined) permit?.settle(false, response);
  writer?.onLateWriteResponse(response !== undefined && hasLeftNoLock?.(response) === true);
}

/** Reads a `BatchCommandsResponse.Response`. Returns undefined if it is empty or malformed. */
function readResponse(descriptor: Descriptor<unknown, unknown>, reader: ProtoReader): unknown {
  const { batchTag = 0 } = descriptor;
  if (reader.pos === reader.end) return undefined;
  try {
    return reader.tag() === (batchTag << 3 | LENGTH_DELIMITED)
      ? descriptor.decode(reader.bytes())
      : undefined;
  } catch {
    // The call has already failed, and its cleanup assumes that there is a lock.
    return undefined;
  }
}

/**
 * Extra time that an abandoned command counts as in flight. TiKV measures `max_execution_duration_ms` from
 * the command's arrival, so its deadline is later than the client's.
 */
const GRACE_MS = 100;
/** The assumed maximum execution time of an abandoned command whose deadline is later than this. */
const MAX_EXECUTION_MS = 60_000;
/** Expired IDs per generation. Responses to commands of earlier generations are reported as unknown. */
const MAX_EXPIRED_IDS = 16_384;
