// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/clock.ts";
import { Deadline } from "../../async/deadline.ts";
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

/** What a stream tells the lanes that it belongs to. */
export interface StreamOwner {
  /** Answers were delivered: there may be room for what waits. */
  onAnswers(answers: BatchAnswers): void;
  /** An answer to nothing that is known, not even to a command that was given up. */
  onUnknownId(id: number): void;
  /** The answer to a command that was given up. */
  onLateAnswer(): void;
  /** The peer keeps up again. */
  onDrain(): void;
  /** The stream takes nothing more; what it carries goes on. */
  onOutdated(stream: BatchStream): void;
  /** The stream is gone, with everything that it carried. */
  onBroken(stream: BatchStream, status: WireStatus, carried: Carried): void;
}

/** What a stream carried when it broke. */
export interface Carried {
  /** The commands that wait for their answers. */
  readonly entries: Entry[];
  /** No more than one command was under way, given up ones included: it is the one to blame. */
  readonly isSingle: boolean;
}

/** Where a stream goes. */
export interface StreamTarget {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly endpoint: Endpoint;
  readonly metadata: Metadata;
  /** The largest answer to a command; a message may have many. */
  readonly maxMessageBytes: number;
}

/** `tikvpb.Tikv/BatchCommands` */
export const BATCH_COMMANDS_PATH = "/tikvpb.Tikv/BatchCommands";

/**
 * One BatchCommands stream: commands go out in batches, answers come back in any order.
 *
 * It is one failure domain. When it breaks, everything that it carried fails at once, so that
 * nobody waits for an answer that cannot come. (client-go lets all but one of the streams of a
 * connection leave their commands to time out.)
 */
export class BatchStream implements EntryHolder {
  readonly #clock: Clock;
  readonly #owner: StreamOwner;
  readonly #maxAnswerBytes: number;
  readonly #wire: WireStream;
  readonly #pending = new EntryTable();
  readonly #givenUp = new GivenUp();
  readonly #answers = new BatchAnswers();
  /** The memory of the message that the transport is assembling. Only this one may be read after `onMessage`. */
  #assembled: Uint8Array | undefined;
  #isBlocked = false;
  #isOver = false;
  // Ends with the last command that it carries.
  #isOutdated = false;
  #hasAnswered = false;
  // Why this side ended the stream: what came could not be read.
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

  /** Commands that the store may work on, given up ones included. */
  get inFlight(): number {
    return this.#pending.size + this.#givenUp.count;
  }

  /** Whether commands can be sent at this moment. */
  get isReady(): boolean {
    return !this.#isBlocked && !this.#isOver && !this.#isOutdated;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether the peer ever answered: only then a status "unimplemented" is about something else. */
  get hasAnswered(): boolean {
    return this.#hasAnswered;
  }

  /** The commands that wait for their answers. */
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

  /** Stops waiting for a command that was settled without its answer. */
  abandon(entry: Entry): void {
    if (this.#pending.delete(entry.id)) {
      this.#givenUp.add(entry.id, entry.deadline.at, this.#clock.now());
    }
    this.#endIfDone();
  }

  /** Counts given up commands no longer than the store works on them; returns when to look again. */
  expire(now: number): number {
    return this.#givenUp.expire(now);
  }

  /** Half-closes a stream that is not needed any more. */
  retire(): void {
    this.#isOver = true;
    this.#wire.end();
  }

  /** Ends the stream on both sides; what it carried fails with this cause. */
  cancel(cause: unknown): void {
    this.#wire.cancel(cause);
  }

  /** Takes a message that has more than one answer may have. */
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

  // What was not understood may have held any of the answers: nothing can be trusted here.
  #giveUp(cause: unknown): void {
    this.#corruption = TikvError.is(cause)
      ? cause
      : new TikvError("protocol", "Cannot read the batch", { cause });
    this.#wire.cancel(this.#corruption);
  }

  #endIfDone(): void {
    if (!this.#isOutdated || this.#isOver || this.#pending.size > 0) return;
    // What nobody waits for may still wait for room at the peer, for ever.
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

  // A stream that was ended over its content looks like one that the caller did not want any more.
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
