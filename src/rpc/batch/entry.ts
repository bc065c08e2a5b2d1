// SPDX-License-Identifier: Apache-2.0

import type { Work } from "../../async/operation/work.ts";
import { type AbortListener, listenToAbort, onListenerDone } from "../../async/sync/abort.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { HeapEntry } from "../../async/time/deadline_heap.ts";
import { afterPendingIo } from "../../async/time/pending_io.ts";
import type { EncodedMessage } from "../../bytes/chunks.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { Permit } from "../admission/lane_request.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { RequestTrace } from "../attempt_record.ts";
import type { BatchItem } from "./wire.ts";

/** Notified when an entry settles. */
export interface EntryOwner {
  readonly address: string;
  /** `outcome` is the response or the error. */
  onSettled(entry: BatchEntry, isError: boolean, outcome: unknown): void;
}

/** The queue or stream that holds a pending entry. */
export interface EntryContainer {
  /** Called when the entry settles without a response. */
  abandon(entry: BatchEntry): void;
}

export interface EntryRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly context: Uint8Array;
  readonly body: EncodedMessage;
  readonly plain?: unknown;
  readonly deadline: Deadline;
  readonly now?: number | undefined;
  /** Priority in the queue; higher goes first. */
  readonly priority: number;
  readonly trace?: RequestTrace | undefined;
  readonly permit?: Permit | undefined;
  readonly writer?: Work | undefined;
}

/**
 * A pending command. It settles on its response, its deadline, the caller's abort or the loss of its stream,
 * whichever comes first.
 */
export class BatchEntry implements BatchItem, AbortListener, HeapEntry {
  readonly id: number;
  readonly command: Descriptor<unknown, unknown>;
  readonly tag: number;
  readonly context: Uint8Array;
  readonly body: EncodedMessage;
  /** The body before serialization. */
  readonly plain: unknown;
  readonly size: number;
  readonly deadline: Deadline;
  readonly priority: number;
  readonly startedAt: number;
  readonly trace: RequestTrace | undefined;
  readonly permit: Permit | undefined;
  readonly writer: Work | undefined;
  container: EntryContainer | undefined;
  heapIndex = -1;
  /** Whether it was written to a stream. */
  isSent = false;
  sentAt = 0;
  receivedAt: number | undefined;
  responseBytes = 0;
  isSettled = false;
  readonly #owner: EntryOwner;
  #resolve: (response: unknown) => void;
  #reject: (reason: unknown) => void;
  readonly #signal: AbortSignal | undefined;

  constructor(
    id: number,
    request: EntryRequest,
    init: { readonly size: number; readonly now: number; readonly owner: EntryOwner },
    resolve: (response: unknown) => void,
    reject: (reason: unknown) => void,
  ) {
    this.id = id;
    this.command = request.command;
    this.tag = request.command.batchTag ?? 0;
    this.context = request.context;
    this.body = request.body;
    this.plain = request.plain;
    this.size = init.size;
    this.deadline = request.deadline;
    this.priority = request.priority;
    this.startedAt = init.now;
    this.trace = request.trace;
    this.permit = request.permit;
    this.writer = request.writer;
    this.#owner = init.owner;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#signal = request.deadline.token;
    if (this.#signal !== undefined) listenToAbort(this.#signal, this);
  }

  /** Part of `AbortListener`, which the entry implements directly to avoid allocating a closure. */
  get isDone(): boolean {
    return this.isSettled;
  }

  onAbort(): void {
    const reject = (): void => this.reject(this.#signal?.reason);
    if (this.isSent && this.command.isWrite) afterPendingIo(this.deadline.clock, reject);
    else reject();
  }

  /** @param now the current time, which is read once for a batch of responses */
  resolve(response: unknown, now?: number): void {
    if (this.isSettled) return;
    this.receivedAt = now;
    const resolve = this.#resolve;
    this.#settle(false, response);
    resolve(response);
  }

  reject(reason: unknown): void {
    if (this.isSettled) return;
    const reject = this.#reject;
    this.#settle(true, reason);
    reject(reason);
  }

  expire(now: number): void {
    if (this.isSettled) return;
    const elapsed = `${Math.round(now - this.startedAt)} ms`;
    const reason = this.isSent ? `no response within ${elapsed}` : `it could not be sent within ${elapsed}`;
    this.reject(this.error("timeout", reason, GRPC.DEADLINE_EXCEEDED));
  }

  /** Rejects because the response is malformed. The command was executed. */
  failCorrupt(reason: string, cause?: unknown): void {
    this.reject(this.error("protocol", reason, GRPC.INTERNAL, cause));
  }

  /** Rejects because the response exceeds the size limit. The command was executed. */
  failTooLarge(size: number, limit: number): void {
    const reason = `the response has ${size} bytes, the limit is ${limit}; raise "maxResponseBytes"`;
    this.reject(this.error("too-large", reason, GRPC.RESOURCE_EXHAUSTED));
  }

  /**
   * Rejects because the store predates the command. TiKV ignores the unknown field and returns an empty
   * response (`handle_batch_commands_request` in `src/server/service/kv.rs`).
   */
  failUnsupported(since: string): void {
    const { address } = this.#owner;
    const method = this.command.name;
    const reason = `the store does not support it, TiKV ${since} or newer is required`;
    this.reject(
      new RpcError("unsupported", `RPC error (${method} to ${address}): ${reason}`, {
        code: GRPC.UNIMPLEMENTED,
        origin: "peer",
        isMaybeExecuted: false,
        context: { method, address },
      }),
    );
  }

  /** Creates the error for a command sent to a store of another cluster, which does not execute it. */
  mismatchError(cause: unknown): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    const reason = "a store of another cluster has this address";
    return new RpcError("cluster-mismatch", `RPC error (${method} to ${address}): ${reason}`, {
      code: GRPC.INVALID_ARGUMENT,
      origin: "peer",
      isMaybeExecuted: false,
      cause,
      context: { method, address },
    });
  }

  /** Creates a client-side error for this command. */
  error(
    kind: "timeout" | "protocol" | "overloaded" | "closed" | "too-large",
    reason: string,
    code: number,
    cause?: unknown,
  ): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    return new RpcError(kind, `RPC error (${method} to ${address}): ${reason}`, {
      code,
      origin: kind === "protocol" || kind === "too-large" ? "transport" : "caller",
      isMaybeExecuted: this.isSent,
      cause,
      context: { method, address },
    });
  }

  #settle(isError: boolean, outcome: unknown): void {
    this.isSettled = true;
    // Clear the resolvers, which retain the promise and thus the response. An entry promoted to the old
    // generation would keep both alive until the next full GC.
    this.#resolve = noop;
    this.#reject = noop;
    if (this.#signal !== undefined) onListenerDone(this.#signal);
    // On success, the stream already removed the entry before decoding.
    if (isError) this.container?.abandon(this);
    this.#owner.onSettled(this, isError, outcome);
  }
}

function noop(): void {}

/**
 * In-flight entries by request ID, in a hash table with linear probing.
 *
 * V8 links a `Map`'s outgrown tables to their successors, which keeps deleted entries alive until a full GC.
 * This table clears a slot on deletion.
 */
export class EntryTable {
  #slots: (BatchEntry | undefined)[] = emptySlots(MIN_SLOTS);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): BatchEntry | undefined {
    return this.#slots[this.#slotOf(id)];
  }

  /** Adds an entry. Its ID must not be in the table yet. */
  add(entry: BatchEntry): void {
    if (++this.#size * 2 > this.#slots.length) this.#grow();
    this.#slots[this.#slotOf(entry.id)] = entry;
  }

  delete(id: number): boolean {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let hole = this.#slotOf(id);
    if (slots[hole] === undefined) return false;
    this.#size--;
    // Backward-shift deletion: move later entries into the hole, unless that would put them before their home
    // slot.
    for (let index = (hole + 1) & mask;; index = (index + 1) & mask) {
      const entry = slots[index];
      if (entry === undefined) break;
      if (((index - homeSlotOf(entry.id, mask)) & mask) < ((index - hole) & mask)) continue;
      slots[hole] = entry;
      hole = index;
    }
    slots[hole] = undefined;
    return true;
  }

  /** Returns the entries in ID order. */
  values(): BatchEntry[] {
    return this.#slots.filter((entry) => entry !== undefined).sort((a, b) => a.id - b.id);
  }

  clear(): void {
    this.#slots = emptySlots(MIN_SLOTS);
    this.#size = 0;
  }

  /** Returns the slot that holds the ID, or the free slot where it belongs. */
  #slotOf(id: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let index = homeSlotOf(id, mask);
    for (let entry = slots[index]; entry !== undefined && entry.id !== id; entry = slots[index]) {
      index = (index + 1) & mask;
    }
    return index;
  }

  #grow(): void {
    const oldSlots = this.#slots;
    this.#slots = emptySlots(oldSlots.length * 2);
    for (let index = 0; index < oldSlots.length; index++) {
      const entry = oldSlots[index];
      if (entry === undefined) continue;
      this.#slots[this.#slotOf(entry.id)] = entry;
      oldSlots[index] = undefined;
    }
  }
}

/** Fibonacci hashing. Sequential IDs would otherwise form one cluster, which every deletion would scan. */
function homeSlotOf(id: number, mask: number): number {
  return Math.imul(id, 0x9e3779b9) >>> Math.clz32(mask);
}

function emptySlots(count: number): (BatchEntry | undefined)[] {
  return new Array<BatchEntry | undefined>(count).fill(undefined);
}

/**
 * A priority queue of unsent commands, FIFO within a priority. Settled entries are removed lazily, and
 * compacted once they make up half of the queue.
 */
export class EntryQueue implements EntryContainer {
  #entries: BatchEntry[] = [];
  #head = 0;
  #pendingCount = 0;
  #bytes = 0;

  /** Number of unsettled entries. */
  get length(): number {
    return this.#pendingCount;
  }

  /** Total size of the unsettled entries. */
  get bytes(): number {
    return this.#bytes;
  }

  push(entry: BatchEntry): void {
    entry.container = this;
    this.#pendingCount++;
    this.#bytes += entry.size;
    const entries = this.#entries;
    if (entry.priority > 0) {
      let index = entries.length;
      while (index > this.#head && (entries[index - 1] as BatchEntry).priority < entry.priority) index--;
      if (index < entries.length) {
        entries.splice(index, 0, entry);
        return;
      }
    }
    entries.push(entry);
  }

  peek(): BatchEntry | undefined {
    const entries = this.#entries;
    while (this.#head < entries.length) {
      const entry = entries[this.#head] as BatchEntry;
      if (!entry.isSettled) return entry;
      this.#head++;
    }
    this.#reset();
    return undefined;
  }

  /** Removes the entry that `peek()` returned. */
  shift(): void {
    const entry = this.#entries[this.#head] as BatchEntry;
    this.#head++;
    this.#pendingCount--;
    this.#bytes -= entry.size;
    if (this.#head === this.#entries.length) this.#reset();
  }

  abandon(entry: BatchEntry): void {
    this.#pendingCount--;
    this.#bytes -= entry.size;
    const queuedCount = this.#entries.length - this.#head;
    if (queuedCount < MIN_COMPACTION_LENGTH || queuedCount < 2 * this.#pendingCount) return;
    this.#entries = this.#entries.slice(this.#head).filter((queued) => !queued.isSettled);
    this.#head = 0;
  }

  /** Returns the unsettled entries, in order. */
  entries(): BatchEntry[] {
    return this.#entries.slice(this.#head).filter((entry) => !entry.isSettled);
  }

  /** Removes and returns the unsettled entries, in order. */
  drain(): BatchEntry[] {
    const entries = this.entries();
    for (const entry of entries) entry.container = undefined;
    this.#pendingCount = 0;
    this.#bytes = 0;
    this.#reset();
    return entries;
  }

  #reset(): void {
    this.#entries = [];
    this.#head = 0;
  }
}

// Shorter queues are not compacted.
const MIN_COMPACTION_LENGTH = 64;

/** Table sizes must be powers of two. */
const MIN_SLOTS = 64;
