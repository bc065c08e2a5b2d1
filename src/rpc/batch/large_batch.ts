// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { ProtoWriter } from "../../bytes/writer.ts";

/** A `BatchCommandsResponse` with its oversized responses removed. */
export interface ReducedBatch {
  /** Oversized responses are replaced by empty ones. */
  readonly message: Uint8Array;
  /** Sizes of the oversized responses, by index. */
  readonly skipped: ReadonlyMap<number, number>;
}

/**
 * Incrementally parses a `BatchCommandsResponse` that exceeds the limit for one response. Many callers share
 * the message, so it is not rejected as a whole: responses within the limit are kept, and larger ones are
 * skipped without being buffered.
 */
export class LargeBatch {
  readonly #maxResponseBytes: number;
  readonly #onEnd: (batch: ReducedBatch) => void;
  readonly #kept = new ProtoWriter(64 * 1024);
  readonly #skipped = new Map<number, number>();
  #responses = 0;
  /** Remaining bytes of the message. */
  #left: number;
  /** The current field's tag and its length or varint value. */
  #head: number[] = [];
  /** Remaining payload bytes of the current field. */
  #fieldLeft = 0;
  #isKept = true;

  constructor(size: number, maxResponseBytes: number, onEnd: (batch: ReducedBatch) => void) {
    this.#left = size;
    this.#maxResponseBytes = maxResponseBytes;
    this.#onEnd = onEnd;
  }

  /** Consumes a chunk. Throws a `protocol` error if it is malformed. */
  take(chunk: Uint8Array): void {
    let pos = 0;
    while (pos < chunk.length) {
      if (this.#fieldLeft === 0) {
        this.#head.push(chunk[pos++] as number);
        this.#readHead();
        continue;
      }
      const end = Math.min(chunk.length, pos + this.#fieldLeft);
      if (this.#isKept) this.#kept.raw(chunk.subarray(pos, end));
      this.#fieldLeft -= end - pos;
      pos = end;
    }
    this.#left -= chunk.length;
    if (this.#left > 0) return;
    if (this.#head.length > 0 || this.#fieldLeft > 0) throw unreadable("it ends inside a field");
    this.#onEnd({ message: this.#kept.finish(), skipped: this.#skipped });
  }

  /** Starts a field once its tag and length are complete. */
  #readHead(): void {
    const head = this.#head;
    const last = head[head.length - 1] as number;
    if (last >= 0x80) {
      if (head.length > 2 * MAX_VARINT) throw unreadable("unterminated varint");
      return;
    }
    const tagBytes = head.findIndex((byte) => byte < 0x80) + 1;
    const tag = numberOf(head.slice(0, tagBytes));
    const wireType = tag & 7;
    const hasNumber = head.length > tagBytes;
    if (wireType === FIXED64 || wireType === FIXED32) this.#begin(wireType === FIXED64 ? 8 : 4);
    else if (wireType !== VARINT && wireType !== BYTES) {
      throw unreadable(`it has a field of type ${wireType}`);
    } else if (hasNumber) this.#begin(wireType === BYTES ? numberOf(head.slice(tagBytes)) : 0, tag);
  }

  #begin(length: number, tag?: number): void {
    this.#fieldLeft = length;
    this.#isKept = tag !== RESPONSES || length <= this.#maxResponseBytes;
    if (this.#isKept) this.#kept.raw(Uint8Array.from(this.#head));
    else {
      this.#skipped.set(this.#responses, length);
      this.#kept.varint(RESPONSES).varint(0);
    }
    if (tag === RESPONSES) this.#responses++;
    this.#head = [];
  }
}

function numberOf(bytes: readonly number[]): number {
  return bytes.reduceRight((value, byte) => value * 0x80 + (byte & 0x7f), 0);
}

function unreadable(why: string): TikvError {
  return new TikvError("protocol", `Cannot read the batch: ${why}`);
}

const VARINT = 0;
const FIXED64 = 1;
const BYTES = 2;
const FIXED32 = 5;
const MAX_VARINT = 10;
/** Field 1 of `BatchCommandsResponse`. */
const RESPONSES = 1 << 3 | BYTES;
