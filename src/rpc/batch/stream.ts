// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Chunks, type Encoding, flatten } from "../../bytes/chunks.ts";
import { Reader } from "../../bytes/reader.ts";
import type { Writer } from "../../bytes/writer.ts";
import { TikvError } from "../../errors.ts";
import type { Endpoint, Metadata, Transport, WireStatus, WireStream } from "../transport.ts";
import { deliver, deliverInSlices, PendingResponse, SLICE_BYTES } from "./delivery.ts";
import type { Entry, EntryHolder } from "./entry.ts";
import { EntryTable } from "./entry_table.ts";
import { GivenUp } from "./given_up.ts";
import { LargeBatch } from "./large_batch.ts";
import { returnBuffer, takeBuffer } from "./spare_buffers.ts";
import { BatchAnswers, writeBatchRequest } from "./wire.ts";

export interface StreamOwner {
  /** Responses were delivered, which frees in-flight capacity. */
  onAnswers(answers: BatchAnswers): void;
  /** A response matches neither a pending nor an abandoned command. */
  onUnknownId(id: number): void;
  /** A response arrived for an abandoned command. */
  onLateAnswer(): void;
  /** The send buffer has drained. */
  onDrain(): void;
  /** The stream accepts no new commands; in-flight ones continue. */
  onOutdated(stream: BatchStream): void;
  /** The stream has closed, and the owner must settle its commands. */
  onBroken(stream: BatchStream, status: WireStatus, carried: Carried): void;
}

/** The commands in flight when a stream closed. */
export interface Carried {
  readonly entries: Entry[];
  /** At most one command was in flight, including abandoned ones, so it caused the status. */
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
 * When the stream breaks, all its commands fail immediately. (client-go does that for only one stream of a
 * connection, and lets the commands of the others time out.)
 */
export class BatchStream implements EntryHolder {
  readonly #clock: Clock;
  readonly #owner: StreamOwner;
  readonly #maxAnswerBytes: number;
  readonly #wire: WireStream;
  readonly #pending = new EntryTable();
  readonly #givenUp = new GivenUp();
  readonly #answers = new BatchAnswers();
  /**
   * The buffer in which the transport is assembling a message. No other message may be read after `onMessage`
   * returns.
   */
  #assembled: Uint8Array | undefined;
  #isBlocked = false;
  #isOver = false;
  // If set, the stream ends after its last command.
  #isOutdated = false;
  #hasAnswered = false;
  // Set if the client cancelled the stream because of a malformed message.
  #corruption: TikvError | undefined;

  constructor(target: StreamTarget, owner: StreamOwner) {
    this.#clock = target.clock;
    this.#owner = owner;
    this.#maxAnswerBytes = target.maxMessageBytes;
    this.#wire = target.transport.stream(target.endpoint, BATCH_COMMANDS_PATH, {
      onMessage: (message) => this.#receive(message),
      allocate: (size) => this.#assembled = takeBuffer(size),
      onLargeMessage: (size) => this.#receiveLarge(size),
      onDrain: () => {
        this.#isBlocked = false;
        owner.onDrain();
      },
      onOutdated: () => {
        if (this.#isOver || this.#isOutdated) return;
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
    return this.#pending.size + this.#givenUp.count;
  }

  /** Whether the stream accepts commands. */
  get isReady(): boolean {
    return !this.#isBlocked && !this.#isOver && !this.#isOutdated;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** After a response, UNIMPLEMENTED refers to a command and not to BatchCommands itself. */
  get hasAnswered(): boolean {
    return this.#hasAnswered;
  }

  pending(): readonly Entry[] {
    return this.#pending.values();
  }

  send(entries: readonly Entry[], writer: Writer): void {
    const now = this.#clock.now();
    for (const entry of entries) {
      entry.holder = this;
      entry.isSent = true;
      entry.sentAt = now;
      entry.purpose?.onSent?.();
      this.#pending.add(entry);
    }
    this.#isBlocked = !sendMessage(this.#wire, writeBatchRequest(writer, entries, this.#clock.wallNow()));
  }

  abandon(entry: Entry): void {
    if (this.#pending.delete(entry.id)) {
      this.#givenUp.add(entry.id, entry.deadline.at, this.#clock.now());
    }
    this.#endIfDone();
  }

  /** See {@linkcode AbandonedCommands.expire}. */
  expire(now: number): number {
    return this.#givenUp.expire(now);
  }

  /** Half-closes the stream. */
  retire(): void {
    this.#isOver = true;
    this.#wire.end();
  }

  /** Cancels the stream; its commands fail with this cause. */
  cancel(cause: unknown): void {
    this.#wire.cancel(cause);
  }

  /** Returns a sink for a message that exceeds the limit for one response. */
  #receiveLarge(size: number): (chunk: Uint8Array) => void {
    const batch = new LargeBatch(size, this.#maxAnswerBytes, ({ message, refused }) => {
      this.#receive(message, refused);
    });
    return (chunk) => {
      if (this.#corruption !== undefined) return;
      try {
        batch.take(chunk);
      } catch (cause) {
        this.#giveUp(cause);
      }
    };
  }

  #receive(message: Uint8Array, refused?: ReadonlyMap<number, number>): void {
    if (this.#isOver && this.#pending.size === 0) return;
    const answers = this.#answers;
    const reader = new Reader(message);
    try {
      answers.read(reader);
    } catch (cause) {
      this.#giveUp(cause);
      return;
    }
    this.#hasAnswered = true;
    const isOwn = message === this.#assembled;
    this.#assembled = undefined;
    const sliced: PendingResponse[] | undefined = isOwn && message.length > SLICE_BYTES ? [] : undefined;
    for (let index = 0; index < answers.count; index++) {
      const id = answers.ids[index] as number;
      const entry = this.#pending.get(id);
      if (entry === undefined) {
        if (this.#givenUp.answer(id)) this.#owner.onLateAnswer();
        else this.#owner.onUnknownId(id);
        continue;
      }
      this.#pending.delete(id);
      const size = refused?.get(index);
      if (size !== undefined) {
        entry.refuse(size, this.#maxAnswerBytes);
        continue;
      }
      reader.pos = answers.starts[index] as number;
      reader.end = answers.ends[index] as number;
      if (sliced === undefined) deliver(entry, reader);
      else sliced.push(new PendingResponse(entry, reader));
    }
    if (sliced !== undefined) void deliverInSlices(sliced, reader).then(() => returnBuffer(message));
    this.#endIfDone();
    this.#owner.onAnswers(answers);
    if (isOwn && sliced === undefined) returnBuffer(message);
  }

  // A malformed message may have contained any pending response, so the whole stream must fail.
  #giveUp(cause: unknown): void {
    this.#corruption = TikvError.is(cause)
      ? cause
      : new TikvError("protocol", "Cannot read the batch", { cause });
    this.#wire.cancel(this.#corruption);
  }

  #endIfDone(): void {
    if (!this.#isOutdated || this.#isOver || this.#pending.size > 0) return;
    // An abandoned command may be blocked by flow control forever, and a half-close with it.
    if (this.#givenUp.unanswered > 0) {
      this.#wire.cancel(new TikvError("connection", "The stream was replaced"));
    } else this.retire();
  }

  #close(status: WireStatus): void {
    this.#isOver = true;
    const entries = this.#pending.values();
    const carried: Carried = { entries, isSingle: entries.length + this.#givenUp.unanswered <= 1 };
    this.#pending.clear();
    this.#givenUp.clear();
    this.#owner.onBroken(this, this.#reasonOf(status), carried);
  }

  // Cancelling over a malformed message yields `origin: "caller"`; report it as a transport failure.
  #reasonOf(status: WireStatus): WireStatus {
    const cause = this.#corruption;
    return cause === undefined ? status : { ...status, origin: "transport", message: cause.message, cause };
  }
}

/** Sends a message, without joining its chunks if the transport can. Returns false if the stream is full. */
export function sendMessage(wire: WireStream, message: Encoding): boolean {
  return message instanceof Chunks && wire.sendChunks !== undefined
    ? wire.sendChunks(message.list)
    : wire.send(flatten(message));
}
