// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";
import { copyRange, EMPTY, IS_ALLOCATION_CHEAP } from "./concat.ts";
import { markUntransferable } from "./ownership.ts";
import { pooledCopy } from "./pool.ts";

/**
 * A bounds-checked protobuf wire format reader.
 *
 * Malformed input or a read past `end` throws a `protocol` error. The usual loop is `while (reader.pos <
 * reader.end) switch (reader.tag()) …`, where a tag is `field << 3 | wireType`.
 */
export class ProtoReader {
  pos: number;
  /** Read limit. {@linkcode ProtoReader.enter} narrows it to a nested message. */
  end: number;
  readonly #buf: Uint8Array;
  // High 32 bits from the last #readVarint64(), stored here to avoid allocating a pair.
  #high = 0;
  // Backs sharedBytes(): a copy of [#blockStart, #blockEnd) of the buffer.
  #block: ArrayBuffer = EMPTY_BLOCK;
  #blockStart = 0;
  #blockEnd = 0;
  #shareEnd = 0;

  constructor(buf: Uint8Array) {
    // bytes() must return plain arrays, but subarray() of a Node Buffer is a Buffer.
    const isPlain = buf.constructor === Uint8Array;
    this.#buf = isPlain ? buf : new Uint8Array(buf.buffer, buf.byteOffset, buf.byteLength);
    this.pos = 0;
    this.end = buf.length;
  }

  /** Field number and wire type of the next field, as `field << 3 | wireType`. */
  tag(): number {
    const tag = this.varint32();
    if (tag < 8) throw malformedError(`field number 0 at byte ${this.pos}`);
    return tag;
  }

  /** The low 32 bits of a varint, unsigned. For `int32` and enums add `| 0`. */
  varint32(): number {
    const buf = this.#buf;
    const end = this.end;
    let pos = this.pos;
    if (pos < end) {
      const byte = buf[pos] as number;
      if (byte < 0x80) {
        this.pos = pos + 1;
        return byte;
      }
    }
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      if (pos >= end) throw truncatedError("a varint", end);
      const byte = buf[pos++] as number;
      // Like other protobuf parsers, drop bits above 32: an int32 of -1 takes 10 bytes.
      if (shift < 32) value |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        this.pos = pos;
        return value >>> 0;
      }
    }
    throw malformedError(`a varint of more than 10 bytes ends at byte ${pos}`);
  }

  /** Reads a `uint64`. */
  varint64(): bigint {
    const low = this.#readVarint64();
    const high = this.#high;
    if (high === 0) return BigInt(low);
    if (high <= MAX_EXACT_HIGH) return BigInt(high * TWO_POW_32 + low);
    SCRATCH.setUint32(0, low, true);
    SCRATCH.setUint32(4, high, true);
    return SCRATCH.getBigUint64(0, true);
  }

  /** Reads a `uint64` as a number. Throws a `protocol` error above 2^53 - 1 instead of rounding. */
  varintNumber(): number {
    const low = this.#readVarint64();
    const high = this.#high;
    if (high === 0) return low;
    if (high > MAX_EXACT_HIGH) throw malformedError(`a number above 2^53 - 1 ends at byte ${this.pos}`);
    return high * TWO_POW_32 + low;
  }

  int64(): bigint {
    return BigInt.asIntN(64, this.varint64());
  }

  bool(): boolean {
    const low = this.#readVarint64();
    return low !== 0 || this.#high !== 0;
  }

  double(): number {
    const offset = this.#consume(8, "a double");
    return this.#view().getFloat64(offset, true);
  }

  /** Reads a `bytes` field as a view into the buffer. Copy it to use it after the buffer is reused. */
  bytes(): Uint8Array {
    const length = this.#readLength();
    const offset = this.#consume(length, "a bytes field");
    return this.#buf.subarray(offset, offset + length);
  }

  /** Reads a `bytes` field into a new array. */
  copyBytes(): Uint8Array {
    const length = this.#readLength();
    if (length === 0) return EMPTY;
    return copyRange(this.#buf, this.#consume(length, "a bytes field"), length);
  }

  /** Like {@linkcode ProtoReader.copyBytes}, for a field that is not returned to users; see `pool.ts`. */
  pooledBytes(): Uint8Array {
    return IS_ALLOCATION_CHEAP ? this.copyBytes() : pooledCopy(EMPTY, this.bytes());
  }

  /** Starts a new block for the {@linkcode ProtoReader.sharedBytes} calls of the current message. */
  startSharing(): void {
    this.#blockEnd = 0;
    this.#shareEnd = this.end;
  }

  /**
   * Like {@linkcode ProtoReader.copyBytes}, but consecutive fields share 8 KiB blocks. An allocation per small
   * field would dominate decoding time, and a retained field holds at most one block.
   */
  sharedBytes(): Uint8Array {
    const length = this.#readLength();
    if (length === 0) return EMPTY;
    const offset = this.#consume(length, "a bytes field");
    const end = offset + length;
    if (length > MAX_SHARED_BYTES || IS_ALLOCATION_CHEAP) return copyRange(this.#buf, offset, length);
    if (end > this.#blockEnd || offset < this.#blockStart) {
      // This is the last field, so a new block would not be shared. A plain copy is also transferable.
      if (end >= this.#shareEnd) return copyRange(this.#buf, offset, length);
      this.#blockStart = offset;
      this.#blockEnd = Math.min(offset + BLOCK_BYTES, this.#shareEnd);
      this.#block = markUntransferable(this.#buf.slice(offset, this.#blockEnd).buffer as ArrayBuffer);
    }
    // The constructor costs half as much as subarray().
    return new Uint8Array(this.#block, offset - this.#blockStart, length);
  }

  /** Reads a `string` field. Malformed UTF-8 is replaced, since server strings are only diagnostic. */
  string(): string {
    return DECODER.decode(this.bytes());
  }

  /** Narrows `end` to a nested message. Returns the outer `end`, to pass to {@linkcode ProtoReader.leave}. */
  enter(): number {
    const outerEnd = this.end;
    const length = this.#readLength();
    if (length > outerEnd - this.pos) throw truncatedError(`a message of ${length} bytes`, outerEnd);
    this.end = this.pos + length;
    return outerEnd;
  }

  /** Skips the rest of a nested message and restores the outer `end`. */
  leave(outerEnd: number): void {
    this.pos = this.end;
    this.end = outerEnd;
  }

  /** Skips a field's value, given its tag or wire type. */
  skip(tag: number): void {
    this.#skip(tag, 0);
  }

  #readVarint64(): number {
    const buf = this.#buf;
    const end = this.end;
    let pos = this.pos;
    let low = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      if (pos >= end) throw truncatedError("a varint", end);
      const byte = buf[pos++] as number;
      low |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        this.pos = pos;
        this.#high = 0;
        return low;
      }
    }
    if (pos >= end) throw truncatedError("a varint", end);
    let byte = buf[pos++] as number;
    low = (low | (byte << 28)) >>> 0; // the fifth byte straddles the two halves
    let high = (byte & 0x7f) >>> 4;
    for (let shift = 3; byte >= 0x80; shift += 7) {
      if (shift > 31) throw malformedError(`a varint of more than 10 bytes ends at byte ${pos}`);
      if (pos >= end) throw truncatedError("a varint", end);
      byte = buf[pos++] as number;
      high |= (byte & 0x7f) << shift;
    }
    this.pos = pos;
    this.#high = high >>> 0;
    return low;
  }

  // Reads a length prefix. All 64 bits are read, because an oversized length that was truncated to 32 bits
  // could pass the bounds check.
  #readLength(): number {
    const byte = this.#buf[this.pos];
    if (byte === undefined || byte >= 0x80) return this.varintNumber();
    // If this moves `pos` past `end`, the caller's bounds check fails.
    this.pos++;
    return byte;
  }

  #consume(length: number, description: string): number {
    const offset = this.pos;
    if (length > this.end - offset) throw truncatedError(`${description} of ${length} bytes`, this.end);
    this.pos = offset + length;
    return offset;
  }

  #view(): DataView {
    const buf = this.#buf;
    return new DataView(buf.buffer, buf.byteOffset, buf.byteLength);
  }

  #skip(tag: number, depth: number): void {
    switch (tag & 7) {
      case WIRE_VARINT:
        this.#readVarint64();
        return;
      case WIRE_FIXED64:
        this.#consume(8, "a fixed64");
        return;
      case WIRE_BYTES:
        this.#consume(this.#readLength(), "a field");
        return;
      case WIRE_FIXED32:
        this.#consume(4, "a fixed32");
        return;
      case WIRE_GROUP_START:
        if (depth >= MAX_DEPTH) throw malformedError(`groups are nested deeper than ${MAX_DEPTH}`);
        for (;;) {
          const innerTag = this.tag();
          if ((innerTag & 7) === WIRE_GROUP_END) {
            // A bare wire type (tag < 8) has no field number to compare.
            if (tag >= 8 && innerTag >>> 3 !== tag >>> 3) {
              throw malformedError(`a group ends as field ${innerTag >>> 3}`);
            }
            return;
          }
          this.#skip(innerTag, depth + 1);
        }
      default:
        throw malformedError(`wire type ${tag & 7} at byte ${this.pos}`);
    }
  }
}

function truncatedError(description: string, end: number): TikvError {
  return malformedError(`${description} does not end before byte ${end}`);
}

function malformedError(description: string): TikvError {
  return new TikvError("protocol", `Cannot read the message: ${description}`);
}

const WIRE_VARINT = 0;
const WIRE_FIXED64 = 1;
const WIRE_BYTES = 2;
const WIRE_GROUP_START = 3;
const WIRE_GROUP_END = 4;
const WIRE_FIXED32 = 5;

const MAX_DEPTH = 100;
const BLOCK_BYTES = 8 * 1024;
// Larger fields get a separate array: the allocation cost is amortized, and they would waste block space.
const MAX_SHARED_BYTES = 1024;
const EMPTY_BLOCK = new ArrayBuffer(0);
const TWO_POW_32 = 0x1_0000_0000;
const MAX_EXACT_HIGH = 0x1f_ffff; // the upper half of 2^53 - 1

// Scratch space that holds no state between calls.
const SCRATCH = new DataView(new ArrayBuffer(8));
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
