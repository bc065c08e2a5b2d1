// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import type { TikvError } from "../../errors.ts";
import { errorOfStatus, GRPC, type RpcError } from "../grpc_status.ts";
import type { Metadata, Transport, WireStatus } from "../transport.ts";
import { DeadlineHeap } from "../../async/time/deadline_heap.ts";
import { DeadlineTimer } from "../../async/time/deadline_timer.ts";
import { afterPendingIo } from "../../async/time/pending_io.ts";
import { BatchEntry, type EntryOwner, EntryQueue, type EntryRequest } from "./entry.ts";
import { BATCH_COMMANDS_PATH, BatchStream, type BatchStreamOwner, type InFlightEntries } from "./stream.ts";
import { BatchWaitPolicy, type BatchWaitSettings } from "./wait.ts";
import { type BatchResponses, messageSize } from "./wire.ts";

export interface BatchLimits {
  /** Number of streams, each on a separate connection. */
  readonly poolSize: number;
  /** Maximum commands per message. */
  readonly maxBatchSize: number;
  /** Maximum commands in flight; further ones are queued. */
  readonly maxInFlight: number;
  /** Maximum queue size; further commands are rejected with `overloaded`. */
  readonly maxQueuedBytes: number;
  readonly maxMessageBytes: number;
  /** If absent, a small batch never waits for more commands. */
  readonly wait?: BatchWaitSettings | undefined;
}

export interface StreamPoolOwner {
  onResponses(responses: BatchResponses): void;
  /** A batch was sent; `queued` commands remain in the queue. */
  onBatch(commands: number, queued: number): void;
  /** Called when `queued` commands are blocked by flow control or the in-flight limit. */
  onBlocked?(queued: number): void;
  onLateResponse(): void;
  onUnknownId(id: number): void;
  onSettled(entry: BatchEntry, isError: boolean, outcome: unknown): void;
  /**
   * The store returned UNIMPLEMENTED: for BatchCommands itself or, if `hasResponded`, for one of these
   * commands. They must be resent as unary calls.
   */
  onUnimplemented(
    entries: BatchEntry[],
    details: { readonly hasResponded: boolean; readonly forwardedHost: string | undefined },
  ): void;
  /** The store ended the stream before its first response, with a status that does not identify the cause. */
  onAmbiguousClose(entries: BatchEntry[], details: AmbiguousClose): void;
}

export interface AmbiguousClose {
  readonly forwardedHost: string | undefined;
  /** The error to use if no more specific cause is found. */
  readonly toError: (entry: BatchEntry) => RpcError;
}

export interface StreamPoolTarget {
  readonly address: string;
  readonly transport: Transport;
  readonly clock: Clock;
  /** The store to which `address` forwards the commands. */
  readonly forwardedHost?: string | undefined;
}

/**
 * The send queue and BatchCommands streams of one store. Commands submitted in the same event loop turn are
 * sent in one message at its end, so batches grow with load without added latency.
 *
 * Each stream has a separate connection, and is filled before the next is used, because round-robin would
 * split every batch and lose the CPU savings on both sides.
 */
export class BatchStreamPool implements EntryOwner, BatchStreamOwner {
  readonly address: string;
  readonly #target: StreamPoolTarget;
  readonly #limits: BatchLimits;
  readonly #owner: StreamPoolOwner;
  readonly #streams: (BatchStream | undefined)[] = [];
  // Replaced streams that still have commands in flight.
  readonly #drainingStreams = new Set<BatchStream>();
  readonly #queue = new EntryQueue();
  readonly #deadlineTimer: DeadlineTimer;
  /** Empty, or all pending entries by deadline. It is filled when the timer fires, which most never see. */
  readonly #expiries = new DeadlineHeap<BatchEntry>();
  readonly #wait: BatchWaitPolicy | undefined;
  readonly #writer = new ProtoWriter(64 * 1024);
  // Unique across streams, so that a response on the wrong stream is detected.
  #lastId = 0;
  #pendingCount = 0;
  #isFlushing = false;
  /** Total messages sent. */
  batches = 0;
  /** Total commands sent. */
  commands = 0;

  constructor(target: StreamPoolTarget, limits: BatchLimits, owner: StreamPoolOwner) {
    this.address = target.address;
    this.#target = target;
    this.#limits = limits;
    this.#owner = owner;
    this.#deadlineTimer = new DeadlineTimer(target.clock, (now) => this.#expire(now));
    this.#wait = limits.wait && new BatchWaitPolicy(limits.wait, target.clock, () => this.#flush());
  }

  /** Number of unsettled commands. */
  get size(): number {
    return this.#pendingCount;
  }

  get queued(): number {
    return this.#queue.length;
  }

  get queuedBytes(): number {
    return this.#queue.bytes;
  }

  /** Number of commands that the store may be executing. */
  get inFlight(): number {
    this.#expireAbandoned();
    return this.#countInFlight();
  }

  get openStreams(): number {
    return this.#streams.filter((stream) => stream !== undefined).length + this.#drainingStreams.size;
  }

  /** Returns all unsettled entries, queued or in flight. */
  pending(): BatchEntry[] {
    return this.#entries();
  }

  /** Whether the queue accepts a command with a context and body of this size. */
  canQueue(bytes: number): boolean {
    return this.#queue.bytes + bytes + 2 * ENVELOPE_BYTES <= this.#limits.maxQueuedBytes;
  }

  /** Queues a command. `resolve` and `reject` settle the caller's promise. */
  submit(
    request: EntryRequest,
    resolve: (response: unknown) => void,
    reject: (reason: unknown) => void,
  ): void {
    const now = request.now ?? this.#target.clock.now();
    const size = messageSize(request.context, request.body) + ENVELOPE_BYTES;
    const entry = new BatchEntry(++this.#lastId, request, { size, now, owner: this }, resolve, reject);
    this.#pendingCount++;
    if (request.deadline.isAborted) {
      entry.reject(request.deadline.signal?.reason);
      return;
    }
    if (request.deadline.at <= now) {
      entry.reject(entry.error("timeout", "timed out before it was sent", GRPC.DEADLINE_EXCEEDED));
      return;
    }
    if (this.#queue.length > 0 && this.#queue.bytes + size > this.#limits.maxQueuedBytes) {
      const reason =
        `${this.#queue.bytes} bytes are queued for the store, the limit is ${this.#limits.maxQueuedBytes}`;
      entry.reject(entry.error("overloaded", reason, GRPC.RESOURCE_EXHAUSTED));
      return;
    }
    this.#queue.push(entry);
    if (this.#expiries.size > 0) this.#expiries.add(entry, request.deadline.at);
    this.#deadlineTimer.arm(request.deadline.at);
    if (!this.#isFlushing) this.#wait?.recordArrival(now);
    this.#scheduleFlush();
  }

  /** Half-closes the streams. All commands must have settled. */
  retire(): void {
    for (const stream of this.#streams) stream?.retire();
    for (const stream of this.#drainingStreams) stream.cancel(undefined);
    this.#streams.length = 0;
    this.#deadlineTimer.stop();
  }

  /** Rejects all commands with this cause and ends the streams. */
  close(cause: TikvError): void {
    for (const entry of this.#entries()) {
      entry.reject(entry.error("closed", cause.message, GRPC.CANCELLED, cause));
    }
    for (const stream of [...this.#streams, ...this.#drainingStreams]) {
      // Prefer a half-close: servers and tracers report a cancelled stream as a failure.
      if (stream?.inFlight === 0 && this.#target.transport.waitsForEnds === true) stream.retire();
      else stream?.cancel(cause);
    }
    this.#streams.length = 0;
    this.#deadlineTimer.stop();
  }

  onSettled(entry: BatchEntry, isError: boolean, outcome: unknown): void {
    this.#pendingCount--;
    this.#expiries.remove(entry);
    if (this.#pendingCount === 0) {
      this.#deadlineTimer.unref();
      this.#wait?.cancel();
    } else if (isError && this.#queue.length > 0) this.#scheduleFlush();
    this.#owner.onSettled(entry, isError, outcome);
  }

  onResponses(responses: BatchResponses): void {
    if (this.#wait !== undefined) this.#wait.load = responses.transportLayerLoad;
    if (this.#queue.length > 0) this.#scheduleFlush();
    this.#owner.onResponses(responses);
  }

  onLateResponse(): void {
    this.#owner.onLateResponse();
  }

  onUnknownId(id: number): void {
    this.#owner.onUnknownId(id);
  }

  onDrain(): void {
    if (this.#queue.length > 0) this.#scheduleFlush();
  }

  onOutdated(stream: BatchStream): void {
    const connIndex = this.#streams.indexOf(stream);
    if (connIndex < 0) return;
    this.#streams[connIndex] = undefined;
    this.#drainingStreams.add(stream);
    if (this.#queue.length > 0) this.#scheduleFlush();
  }

  onClosed(stream: BatchStream, status: WireStatus, { entries, isSingle }: InFlightEntries): void {
    this.#drainingStreams.delete(stream);
    const connIndex = this.#streams.indexOf(stream);
    if (connIndex >= 0) this.#streams[connIndex] = undefined;
    const toError = streamErrorFactory(status, stream);
    if (status.code === GRPC.UNIMPLEMENTED && status.origin === "peer") {
      // If only one command was in flight, it caused the error and was not executed. Otherwise some may have
      // been executed, so resend only the idempotent ones.
      const resendable: BatchEntry[] = [];
      for (const entry of entries) {
        if (isSingle || entry.command.isIdempotent) resendable.push(entry);
        else entry.reject(toError(entry, this.address));
      }
      if (!stream.hasResponded) resendable.push(...this.#queue.drain());
      const { hasResponded } = stream;
      this.#owner.onUnimplemented(resendable, { hasResponded, forwardedHost: this.#target.forwardedHost });
    } else if (entries.length > 0 && !stream.hasResponded && isAmbiguousStatus(status)) {
      const { forwardedHost } = this.#target;
      this.#owner.onAmbiguousClose(entries, {
        forwardedHost,
        toError: (entry) => toError(entry, this.address),
      });
    } else {
      for (const entry of entries) entry.reject(toError(entry, this.address));
    }
    if (this.#queue.length > 0) this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    void this.#deferredFlush();
  }

  /**
   * Waits a few microtasks before flushing. Callers woken by the same response submit their next commands a
   * few microtasks apart, so flushing after the first would make the batches smaller in every round.
   */
  async #deferredFlush(): Promise<void> {
    for (let step = 0; step < FLUSH_DELAY_MICROTASKS; step++) await undefined;
    this.#isFlushing = false;
    this.#flush();
  }

  #flush(): void {
    if (this.#wait !== undefined && this.#shouldWait(this.#wait)) return;
    for (let next = this.#queue.peek(); next !== undefined; next = this.#queue.peek()) {
      const stream = this.#pickStream();
      if (stream === undefined) return this.#owner.onBlocked?.(this.#queue.length);
      const batch = this.#buildBatch(next, this.#capacity());
      if (batch.length === 0) return this.#owner.onBlocked?.(this.#queue.length);
      this.batches++;
      this.commands += batch.length;
      stream.send(batch, this.#writer);
      this.#wait?.recordBatch(batch.length);
      this.#owner.onBatch(batch.length, this.#queue.length);
    }
  }

  #shouldWait(wait: BatchWaitPolicy): boolean {
    const isHighPriority = (this.#queue.peek()?.priority ?? 0) >= HIGH_TASK_PRIORITY;
    const isFull = this.#queue.bytes >= MAX_BATCH_BYTES;
    return wait.shouldWait(isHighPriority || isFull ? Infinity : this.#queue.length, this.#countInFlight());
  }

  #countInFlight(): number {
    let inFlight = 0;
    for (const stream of this.#streams) if (stream !== undefined) inFlight += stream.inFlight;
    for (const stream of this.#drainingStreams) inFlight += stream.inFlight;
    return inFlight;
  }

  /**
   * Returns the remaining in-flight capacity. If there is none, schedules a recheck for when an abandoned
   * command expires.
   */
  #capacity(): number {
    const capacity = this.#limits.maxInFlight - this.#countInFlight();
    if (capacity > 0) return capacity;
    this.#deadlineTimer.arm(this.#expireAbandoned());
    return this.#limits.maxInFlight - this.#countInFlight();
  }

  #expireAbandoned(): number {
    const now = this.#target.clock.now();
    let next = Infinity;
    for (const stream of this.#streams) next = Math.min(next, stream?.expire(now) ?? Infinity);
    for (const stream of this.#drainingStreams) next = Math.min(next, stream.expire(now));
    return next;
  }

  /** Dequeues as many commands as the message limits and `capacity` allow. */
  #buildBatch(first: BatchEntry, capacity: number): BatchEntry[] {
    const batch: BatchEntry[] = [];
    let bytes = 0;
    for (let next: BatchEntry | undefined = first; next !== undefined; next = this.#queue.peek()) {
      if (batch.length === this.#limits.maxBatchSize) break;
      // High-priority commands bypass the in-flight limit.
      if (batch.length >= capacity && next.priority < HIGH_TASK_PRIORITY) break;
      if (batch.length > 0 && bytes + next.size > MAX_BATCH_BYTES) break;
      this.#queue.shift();
      batch.push(next);
      bytes += next.size;
    }
    return batch;
  }

  /** Returns the first stream below `STREAM_CAPACITY`, or else the least loaded; undefined if none is ready. */
  #pickStream(): BatchStream | undefined {
    let leastLoaded: BatchStream | undefined;
    for (let connIndex = 0; connIndex < this.#limits.poolSize; connIndex++) {
      const stream = this.#streams[connIndex] ?? this.#open(connIndex);
      if (!stream.isReady) continue;
      if (stream.inFlight < STREAM_CAPACITY) return stream;
      if (leastLoaded === undefined || stream.inFlight < leastLoaded.inFlight) leastLoaded = stream;
    }
    return leastLoaded;
  }

  #open(connIndex: number): BatchStream {
    const { address, forwardedHost, transport, clock } = this.#target;
    const metadata: Metadata = {
      "tikv-batch-conn-index": String(connIndex),
      ...(forwardedHost === undefined ? {} : { "tikv-forwarded-host": forwardedHost }),
    };
    const { maxMessageBytes } = this.#limits;
    const endpoint = { address, kind: "store", lane: connIndex } as const;
    const stream = new BatchStream({ transport, clock, endpoint, metadata, maxMessageBytes }, this);
    this.#streams[connIndex] = stream;
    return stream;
  }

  #expire(now: number): number {
    const expiries = this.#expiries;
    if (expiries.size === 0) { for (const entry of this.#entries()) expiries.add(entry, entry.deadline.at); }
    const overdue: BatchEntry[] = [];
    for (let entry = expiries.takeExpired(now); entry !== undefined; entry = expiries.takeExpired(now)) {
      if (entry.isSent) overdue.push(entry);
      else entry.expire(now);
    }
    if (overdue.length > 0) {
      afterPendingIo(this.#target.clock, () => overdue.forEach((entry) => entry.expire(now)));
    }
    if (this.#queue.length > 0) this.#scheduleFlush();
    const next = expiries.earliestAt;
    // A healthy store never drains a busy pool. Stop maintaining the heap if the next sweep is far away.
    if (next - now > MIN_SWEEP_INTERVAL_MS) { while (expiries.takeExpired(Infinity) !== undefined); }
    return next;
  }

  #entries(): BatchEntry[] {
    const entries = this.#queue.entries();
    for (const stream of [...this.#streams, ...this.#drainingStreams]) {
      if (stream !== undefined) { for (const entry of stream.pending()) entries.push(entry); }
    }
    return entries;
  }
}

/**
 * Returns a function that creates the error for each command of a closed stream. Any status counts as a lost
 * connection, except an authentication or permission error before the first response.
 */
function streamErrorFactory(
  status: WireStatus,
  { hasResponded }: BatchStream,
): (entry: BatchEntry, address: string) => RpcError {
  // After a response, an auth error does not prove that a command was not executed: a proxy can revoke access
  // mid-stream.
  const isAuthError = !hasResponded &&
    (status.code === GRPC.UNAUTHENTICATED || status.code === GRPC.PERMISSION_DENIED);
  const normalizedStatus: WireStatus = {
    ...status,
    code: status.code === GRPC.OK ? GRPC.UNAVAILABLE : status.code,
    message: status.code === GRPC.OK ? "the peer ended the stream" : status.message,
    origin: status.origin === "peer" && !isAuthError ? "transport" : status.origin,
    // UNIMPLEMENTED proves only that one command was not executed; the others on the stream may have been.
    isMaybeExecuted: status.isMaybeExecuted || status.code === GRPC.UNIMPLEMENTED,
  };
  return (entry, address) =>
    errorOfStatus(normalizedStatus, entry.command.path || BATCH_COMMANDS_PATH, address);
}

/**
 * Whether the status may indicate a cluster ID mismatch. TiKV ends a batch stream with these codes, and
 * reports the reason only for a unary call.
 */
function isAmbiguousStatus({ origin, code }: WireStatus): boolean {
  return origin === "peer" && (code === GRPC.CANCELLED || code === GRPC.INVALID_ARGUMENT);
}

/** Commands with at least this priority bypass the in-flight limit. */
export const HIGH_TASK_PRIORITY = 10;

/** Microtasks to wait for more commands: about 1 µs, within the same event loop turn. */
const FLUSH_DELAY_MICROTASKS = 16;

/** The next stream is used once a stream has this many commands in flight (eight full batches). */
const STREAM_CAPACITY = 1024;

/** Bounds head-of-line blocking. A larger command is sent alone. */
export const MAX_BATCH_BYTES = 1024 * 1024;

/** Bounds how often the heap of deadlines is rebuilt. */
const MIN_SWEEP_INTERVAL_MS = 1_000;

/** Overhead per command: tags, lengths and request ID. */
const ENVELOPE_BYTES = 24;
