// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Chunks, type EncodedMessage, flatten } from "../../bytes/chunks.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import type { ProtoWriter } from "../../bytes/writer.ts";
import { TikvError } from "../../errors.ts";
import type { Endpoint, Metadata, Transport, WireStatus, WireStream } from "../transport.ts";
import { AbandonedCommands } from "./abandoned_commands.ts";
import { type BatchEntry, type EntryContainer, EntryTable } from "./entry.ts";
import { OversizedBatchFilter } from "./oversized_batch.ts";
import { BatchResponses, writeBatchRequest } from "./wire.ts";
import { LENGTH_DELIMITED } from "../commands/wire_fields.ts";

export interface BatchStreamOwner {
  /** Responses were delivered, which frees in-flight capacity. */
  onResponses(responses: BatchResponses): void;
  /** A response matches neither a pending nor an abandoned command. */
  onUnknownId(id: number): void;
  /** A response arrived for an abandoned command. */
  onLateResponse(): void;
  /** The send buffer has drained. */
  onDrain(): void;
  /** The stream accepts no new commands; in-flight ones continue. */
  onOutdated(stream: BatchStream): void;
  /** The stream has closed, and the owner must settle its commands. */
  onClosed(stream: BatchStream, status: WireStatus, inFlight: InFlightEntries): void;
}

/** The commands in flight when a stream closed. */
export interface InFlightEntries {
  readonly entries: BatchEntry[];
  /**
   * Whether at most one command was in flight, counting abandoned ones. If so, that command caused the
   * status.
   */
  readonly isSingle: boolean;
}

export interface StreamTarget {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly endpoint: Endpoint;
  readonly metadata: Metadata;
  /** The limit for one command's response; a message may contain many. */
  readonly maxMessageBytes: number;
}

export const BATCH_COMMANDS_PATH = "/tikvpb.Tikv/BatchCommands";

/**
 * One BatchCommands stream. Commands are sent in batches, and responses arrive in any order.
 *
 * When the stream breaks, all its commands fail immediately. (client-go does so for only one stream per
 * connection; commands on its other streams time out.)
 */
export class BatchStream implements EntryContainer {
  readonly #clock: Clock;
  readonly #owner: BatchStreamOwner;
  readonly #maxResponseBytes: number;
  readonly #stream: WireStream;
  readonly #pending = new EntryTable();
  readonly #abandoned = new AbandonedCommands();
  readonly #responses = new BatchResponses();
  /**
   * The pooled buffer in which the transport is assembling a message. It is reused once that message has been
   * delivered.
   */
  #assemblyBuffer: Uint8Array | undefined;
  #isBlocked = false;
  #isClosed = false;
  // If set, the stream ends after its last command.
  #isOutdated = false;
  #hasResponded = false;
  // Set if the client cancelled the stream because of a malformed message.
  #corruption: TikvError | undefined;

  constructor(target: StreamTarget, owner: BatchStreamOwner) {
    this.#clock = target.clock;
    this.#owner = owner;
    this.#maxResponseBytes = target.maxMessageBytes;
    this.#stream = target.transport.stream(target.endpoint, BATCH_COMMANDS_PATH, {
      onMessage: (message) => this.#receive(message),
      allocate: (size) => this.#assemblyBuffer = acquireBuffer(size),
      onLargeMessage: (size) => this.#receiveLarge(size),
      onDrain: () => {
        this.#isBlocked = false;
        owner.onDrain();
      },
      onOutdated: () => {
        if (this.#isClosed || this.#isOutdated) return;
        this.#isOutdated = true;
        owner.onOutdated(this);
        this.#endIfDone();
      },
      onClose: (status) => this.#close(status),
    }, {
      // The stream outlives every call; each command has its own deadline.
      deadline: Deadline.never(target.clock),
      metadata: target.metadata,
      maxMessageBytes: target.maxMessageBytes,
    });
  }

  /** Number of commands that the store may be executing, including abandoned ones. */
  get inFlight(): number {
    return this.#pending.size + this.#abandoned.count;
  }

  /** Whether the stream accepts commands. */
  get isReady(): boolean {
    return !this.#isBlocked && !this.#isClosed && !this.#isOutdated;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Whether a response has arrived. If so, UNIMPLEMENTED refers to a command, not to BatchCommands itself.
   */
  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  pending(): readonly BatchEntry[] {
    return this.#pending.values();
  }

  send(entries: readonly BatchEntry[], writer: ProtoWriter): void {
    const now = this.#clock.now();
    for (const entry of entries) {
      entry.container = this;
      entry.isSent = true;
      entry.sentAt = now;
      entry.trace?.onSent?.();
      this.#pending.add(entry);
    }
    this.#isBlocked = !sendMessage(this.#stream, writeBatchRequest(writer, entries, this.#clock.wallNow()));
  }

  abandon(entry: BatchEntry): void {
    if (this.#pending.delete(entry.id)) {
      this.#abandoned.add(entry, this.#clock.now());
    }
    this.#endIfDone();
  }

  /** See {@linkcode AbandonedCommands.expire}. */
  expire(now: number): number {
    return this.#abandoned.expire(now);
  }

  /** Half-closes the stream. */
  retire(): void {
    this.#isClosed = true;
    this.#stream.end();
  }

  /** Cancels the stream; its commands fail with this cause. */
  cancel(cause: unknown): void {
    this.#stream.cancel(cause);
  }

  /** Returns a sink for a message that exceeds the limit for one response. */
  #receiveLarge(size: number): (chunk: Uint8Array) => void {
    const batch = new OversizedBatchFilter(size, this.#maxResponseBytes, ({ message, skipped }) => {
      this.#receive(message, skipped);
    });
    return (chunk) => {
      if (this.#corruption !== undefined) return;
      try {
        batch.push(chunk);
      } catch (cause) {
        this.#failCorrupt(cause);
      }
    };
  }

  #receive(message: Uint8Array, skipped?: ReadonlyMap<number, number>): void {
    if (this.#isClosed && this.#pending.size === 0) return;
    const responses = this.#responses;
    const reader = new ProtoReader(message);
    try {
      responses.read(reader);
    } catch (cause) {
      this.#failCorrupt(cause);
      return;
    }
    this.#hasResponded = true;
    const isPooledBuffer = message === this.#assemblyBuffer;
    this.#assemblyBuffer = undefined;
    const deferredResponses: PendingResponse[] | undefined = isPooledBuffer && message.length > SLICE_BYTES
      ? []
      : undefined;
    const now = this.#clock.now();
    for (let index = 0; index < responses.count; index++) {
      const id = responses.ids[index] as number;
      const entry = this.#pending.get(id);
      reader.pos = responses.starts[index] as number;
      reader.end = responses.ends[index] as number;
      if (entry === undefined) {
        if (this.#abandoned.remove(id, reader)) this.#owner.onLateResponse();
        else this.#owner.onUnknownId(id);
        continue;
      }
      this.#pending.delete(id);
      const size = skipped?.get(index);
      if (size !== undefined) {
        entry.failTooLarge(size, this.#maxResponseBytes);
        continue;
      }
      if (deferredResponses === undefined) deliver(entry, reader, now);
      else deferredResponses.push(new PendingResponse(entry, reader));
    }
    if (deferredResponses !== undefined) {
      void deliverInSlices(deferredResponses, reader).then(() => releaseBuffer(message));
    }
    this.#endIfDone();
    this.#owner.onResponses(responses);
    if (isPooledBuffer && deferredResponses === undefined) releaseBuffer(message);
  }

  // A malformed message may have contained any pending response, so the whole stream must fail.
  #failCorrupt(cause: unknown): void {
    this.#corruption = TikvError.is(cause)
      ? cause
      : new TikvError("protocol", "Cannot read the batch", { cause });
    this.#stream.cancel(this.#corruption);
  }

  #endIfDone(): void {
    if (!this.#isOutdated || this.#isClosed || this.#pending.size > 0) return;
    // Cancel the stream: an abandoned command may be blocked by flow control forever, and a half-close would
    // queue behind it.
    if (this.#abandoned.total > 0) {
      this.#stream.cancel(new TikvError("connection", "The stream was replaced"));
    } else this.retire();
  }

  #close(status: WireStatus): void {
    this.#isClosed = true;
    const entries = this.#pending.values();
    const inFlight: InFlightEntries = { entries, isSingle: entries.length + this.#abandoned.total <= 1 };
    this.#pending.clear();
    this.#abandoned.clear();
    this.#owner.onClosed(this, this.#effectiveStatus(status), inFlight);
  }

  // Cancelling the stream after a malformed message yields `origin: "caller"`; report it as a transport
  // failure.
  #effectiveStatus(status: WireStatus): WireStatus {
    const cause = this.#corruption;
    return cause === undefined ? status : { ...status, origin: "transport", message: cause.message, cause };
  }
}

/**
 * Sends a message, as separate chunks if the transport supports that. Returns false if the send buffer is
 * full.
 */
export function sendMessage(stream: WireStream, message: EncodedMessage): boolean {
  return message instanceof Chunks && stream.sendChunks !== undefined
    ? stream.sendChunks(message.list)
    : stream.send(flatten(message));
}

/** The position of an entry's response in a message. */
class PendingResponse {
  readonly entry: BatchEntry;
  readonly start: number;
  readonly end: number;

  constructor(entry: BatchEntry, { pos, end }: ProtoReader) {
    this.entry = entry;
    this.start = pos;
    this.end = end;
  }
}

/** Approximate number of bytes decoded between yields. */
const SLICE_BYTES = 256 * 1024;

/**
 * Delivers responses in slices, and lets each slice's callers resume before decoding the next. If all were
 * decoded at once, the rows of a hundred scans would survive a scavenge, and V8 would start pretenuring the
 * objects that hold them. Only microtasks run between slices.
 */
async function deliverInSlices(responses: readonly PendingResponse[], reader: ProtoReader): Promise<void> {
  let sliceStart = 0;
  for (const { entry, start, end } of responses) {
    if (start - sliceStart >= SLICE_BYTES) {
      for (let step = 0; step < YIELD_MICROTASKS; step++) await undefined;
      sliceStart = start;
    }
    reader.pos = start;
    reader.end = end;
    deliver(entry, reader);
  }
}

/** Decodes a `BatchCommandsResponse.Response` and settles its entry. */
function deliver(entry: BatchEntry, reader: ProtoReader, now?: number): void {
  const expectedTag = (entry.tag << 3 | LENGTH_DELIMITED) >>> 0;
  let response: unknown;
  let hasResponse = false;
  const isEmpty = reader.pos === reader.end;
  try {
    while (reader.pos < reader.end) {
      const tag = reader.tag();
      if (tag !== expectedTag) {
        reader.skip(tag);
        continue;
      }
      const { decodeFrom } = entry.command;
      if (decodeFrom === undefined) {
        const bytes = reader.bytes();
        entry.responseBytes = bytes.length;
        response = entry.command.decode(bytes);
      } else {
        const outerEnd = reader.enter();
        entry.responseBytes = reader.end - reader.pos;
        response = decodeFrom(reader);
        reader.leave(outerEnd);
      }
      hasResponse = true;
    }
  } catch (cause) {
    entry.failCorrupt("the response cannot be decoded", cause);
    return;
  }
  if (hasResponse) entry.resolve(response, now);
  else if (isEmpty && entry.command.since !== undefined) entry.failUnsupported(entry.command.since);
  else entry.failCorrupt("the response is empty or belongs to another command");
}

// Allocating the buffer for a large response costs more than filling it, so all batch streams in the process
// share a small pool.
const MAX_POOLED_BUFFERS = 2;
const MAX_POOLED_BYTES = 4 * 1024 * 1024;

/** Sorted by size, descending. */
const bufferPool: ArrayBufferLike[] = [];

/** Returns a buffer of `size` bytes from the pool, or a new one. Pooled buffers are not zeroed. */
export function acquireBuffer(size: number): Uint8Array {
  const index = bufferPool.findLastIndex(({ byteLength }) => byteLength >= size);
  const [pooledBuffer] = index < 0 ? [] : bufferPool.splice(index, 1);
  return pooledBuffer === undefined ? new Uint8Array(size) : new Uint8Array(pooledBuffer, 0, size);
}

/** Returns a buffer from `acquireBuffer()` to the pool. It must not be read afterwards. */
export function releaseBuffer({ buffer }: Uint8Array): void {
  if (buffer.byteLength > MAX_POOLED_BYTES) return;
  bufferPool.push(buffer);
  bufferPool.sort((a, b) => b.byteLength - a.byteLength).splice(MAX_POOLED_BUFFERS);
}

/** Approximate number of microtasks from resolving a scan response until its caller resumes. */
const YIELD_MICROTASKS = 24;
