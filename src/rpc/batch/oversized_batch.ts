// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import { LENGTH_DELIMITED, VARINT } from "../commands/wire_fields.ts";

/** A `BatchCommandsResponse` with its oversized responses removed. */
export interface FilteredBatch {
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
export class OversizedBatchFilter {
  readonly #maxResponseBytes: number;
  readonly #onEnd: (batch: FilteredBatch) => void;
  readonly #output = new ProtoWriter(64 * 1024);
  readonly #skipped = new Map<number, number>();
  #responseCount = 0;
  /** Remaining bytes of the message. */
  #remainingBytes: number;
  /** The current field's tag and its length or varint value. */
  #fieldHeader: number[] = [];
  /** Remaining payload bytes of the current field. */
  #fieldRemaining = 0;
  #shouldCopyField = true;

  constructor(size: number, maxResponseBytes: number, onEnd: (batch: FilteredBatch) => void) {
    this.#remainingBytes = size;
    this.#maxResponseBytes = maxResponseBytes;
    this.#onEnd = onEnd;
  }

  /** Consumes a chunk. Throws a `protocol` error if it is malformed. */
  push(chunk: Uint8Array): void {
    let pos = 0;
    while (pos < chunk.length) {
      if (this.#fieldRemaining === 0) {
        this.#fieldHeader.push(chunk[pos++] as number);
        this.#readFieldHeader();
        continue;
      }
      const end = Math.min(chunk.length, pos + this.#fieldRemaining);
      if (this.#shouldCopyField) this.#output.raw(chunk.subarray(pos, end));
      this.#fieldRemaining -= end - pos;
      pos = end;
    }
    this.#remainingBytes -= chunk.length;
    if (this.#remainingBytes > 0) return;
    if (this.#fieldHeader.length > 0 || this.#fieldRemaining > 0) {
      throw malformedError("it ends inside a field");
    }
    this.#onEnd({ message: this.#output.finish(), skipped: this.#skipped });
  }

  /** Starts a field once its tag and length are complete. */
  #readFieldHeader(): void {
    const header = this.#fieldHeader;
    const lastByte = header[header.length - 1] as number;
    if (lastByte >= 0x80) {
      if (header.length > 2 * MAX_VARINT_BYTES) throw malformedError("unterminated varint");
      return;
    }
    const tagBytes = header.findIndex((byte) => byte < 0x80) + 1;
    const tag = decodeVarint(header.slice(0, tagBytes));
    const wireType = tag & 7;
    const hasVarint = header.length > tagBytes;
    if (wireType === FIXED64 || wireType === FIXED32) this.#beginField(wireType === FIXED64 ? 8 : 4);
    else if (wireType !== VARINT && wireType !== LENGTH_DELIMITED) {
      throw malformedError(`it has a field of type ${wireType}`);
    } else if (hasVarint) {
      this.#beginField(wireType === LENGTH_DELIMITED ? decodeVarint(header.slice(tagBytes)) : 0, tag);
    }
  }

  #beginField(length: number, tag?: number): void {
    this.#fieldRemaining = length;
    this.#shouldCopyField = tag !== RESPONSES_TAG || length <= this.#maxResponseBytes;
    if (this.#shouldCopyField) this.#output.raw(Uint8Array.from(this.#fieldHeader));
    else {
      this.#skipped.set(this.#responseCount, length);
      this.#output.varint(RESPONSES_TAG).varint(0);
    }
    if (tag === RESPONSES_TAG) this.#responseCount++;
    this.#fieldHeader = [];
  }
}

function decodeVarint(bytes: readonly number[]): number {
  return bytes.reduceRight((value, byte) => value * 0x80 + (byte & 0x7f), 0);
}

function malformedError(reason: string): TikvError {
  return new TikvError("protocol", `Cannot read the batch: ${reason}`);
}

const FIXED64 = 1;
const FIXED32 = 5;
const MAX_VARINT_BYTES = 10;
/** Field 1 of `BatchCommandsResponse`. */
const RESPONSES_TAG = 1 << 3 | LENGTH_DELIMITED;
