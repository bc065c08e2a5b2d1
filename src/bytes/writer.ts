// SPDX-License-Identifier: Apache-2.0

import { copyInto, copyRange, MAX_CHEAP_BYTES } from "./concat.ts";
import { utf8Encode } from "./utf8.ts";

/**
 * A protobuf wire format writer with a growable buffer.
 *
 * Consecutive messages share a chunk, so a small one needs no allocation. {@linkcode ProtoWriter.finish} returns a
 * message that is never overwritten and can be queued on a socket. Copy it for long-term use, because it may
 * retain the whole chunk.
 */
export class ProtoWriter {
  readonly #chunkBytes: number;
  #chunk: ArrayBuffer;
  #buf: Uint8Array;
  #view: DataView | undefined;
  // The current message is [#start, #pos) of the chunk.
  #start = 0;
  #pos = 0;

  /** `chunkBytes` is the minimum chunk size. */
  constructor(chunkBytes: number = 16 * 1024) {
    this.#chunkBytes = chunkBytes;
    this.#chunk = new ArrayBuffer(chunkBytes);
    this.#buf = new Uint8Array(this.#chunk);
  }

  /** Bytes written since the last `finish()` or `reset()`. */
  get length(): number {
    return this.#pos - this.#start;
  }

  tag(field: number, wireType: number): this {
    return this.varint((field << 3 | wireType) >>> 0);
  }

  /** Writes an integer from 0 to 2^53 - 1; otherwise throws a `RangeError`. */
  varint(value: number): this {
    // Most varints are tags and short lengths. This method is inlined at each of them, so it must stay small.
    if ((value & 0x7f) !== value || this.#pos === this.#buf.length) return this.#longVarint(value);
    this.#buf[this.#pos++] = value;
    return this;
  }

  #longVarint(value: number): this {
    this.#reserve(MAX_VARINT_BYTES);
    const buf = this.#buf;
    let pos = this.#pos;
    if (value >>> 0 !== value) {
      if (!Number.isSafeInteger(value) || value < 0) {
        throw new RangeError(`Cannot write ${value} as a varint: expected an integer from 0 to 2^53 - 1`);
      }
      while (value >= 0x1_0000_0000) {
        buf[pos++] = (value % 0x80) | 0x80;
        value = Math.floor(value / 0x80);
      }
    }
    while (value > 0x7f) {
      buf[pos++] = (value & 0x7f) | 0x80;
      value >>>= 7;
    }
    buf[pos++] = value;
    this.#pos = pos;
    return this;
  }

  varint64(value: bigint): this {
    if (value < 0n || value > MAX_UINT64) {
      throw new RangeError(`Cannot write ${value} as a uint64: expected an integer from 0 to 2^64 - 1`);
    }
    SCRATCH.setBigUint64(0, value, true);
    return this.#varintHalves(SCRATCH.getUint32(0, true), SCRATCH.getUint32(4, true));
  }

  /** Writes an `int64`. Negative values take 10 bytes. */
  int64(value: bigint): this {
    if (BigInt.asIntN(64, value) !== value) {
      throw new RangeError(`Cannot write ${value} as an int64: expected an integer from -2^63 to 2^63 - 1`);
    }
    return this.varint64(BigInt.asUintN(64, value));
  }

  /** Writes an `int32` or an enum. Negative values take 10 bytes. */
  int32(value: number): this {
    if ((value | 0) !== value) {
      throw new RangeError(`Cannot write ${value} as an int32: expected an integer from -2^31 to 2^31 - 1`);
    }
    return value >= 0 ? this.varint(value) : this.#varintHalves(value >>> 0, 0xffff_ffff);
  }

  bool(value: boolean): this {
    return this.varint(value ? 1 : 0);
  }

  fixed64(value: bigint): this {
    if (value < 0n || value > MAX_UINT64) {
      throw new RangeError(`Cannot write ${value} as a fixed64: expected an integer from 0 to 2^64 - 1`);
    }
    this.#reserve(8);
    this.#dataView().setBigUint64(this.#pos, value, true);
    this.#pos += 8;
    return this;
  }

  double(value: number): this {
    this.#reserve(8);
    this.#dataView().setFloat64(this.#pos, value, true);
    this.#pos += 8;
    return this;
  }

  /** Writes length-prefixed bytes: a `bytes` field or an encoded message. */
  bytes(bytes: Uint8Array): this {
    this.varint(bytes.length);
    return this.raw(bytes);
  }

  /** Writes a `string` field. Throws a `TypeError` for a lone surrogate. */
  string(text: string): this {
    return this.bytes(utf8Encode(text));
  }

  /** Writes already encoded fields, without a length prefix. */
  raw(bytes: Uint8Array): this {
    this.#reserve(bytes.length);
    copyInto(this.#buf, this.#pos, bytes);
    this.#pos += bytes.length;
    return this;
  }

  /**
   * Starts a nested message and returns a mark for {@linkcode ProtoWriter.join}.
   *
   * Reserves a length prefix for `expectedBytes` (by default one byte). If the actual prefix has another
   * size, `join()` moves the nested message.
   */
  fork(expectedBytes = 0): number {
    const reservedBytes = varintSize(expectedBytes);
    this.#reserve(reservedBytes);
    this.#pos += reservedBytes;
    // The mark is relative to the message start, because the chunk may be replaced before join().
    return (this.#pos - this.#start) * 16 + reservedBytes;
  }

  /** Ends the nested message started at `mark` and writes its length prefix. */
  join(mark: number): this {
    const reservedBytes = mark % 16;
    const offset = (mark - reservedBytes) / 16;
    const length = this.length - offset;
    const size = varintSize(length);
    if (size !== reservedBytes) {
      this.#reserve(MAX_VARINT_BYTES);
      const bodyStart = this.#start + offset;
      this.#buf.copyWithin(bodyStart + size - reservedBytes, bodyStart, this.#pos);
      this.#pos += size - reservedBytes;
    }
    const buf = this.#buf;
    let prefixPos = this.#start + offset - reservedBytes;
    let remainingBits = length;
    while (remainingBits > 0x7f) {
      buf[prefixPos++] = (remainingBits & 0x7f) | 0x80;
      remainingBits >>>= 7;
    }
    buf[prefixPos] = remainingBits;
    return this;
  }

  /** Returns the message, which is never overwritten, and starts the next one. */
  finish(): Uint8Array {
    if (this.length <= MAX_CHEAP_BYTES) {
      const copy = copyRange(this.#buf, this.#start, this.length);
      this.reset();
      return copy;
    }
    const message = new Uint8Array(this.#chunk, this.#start, this.length);
    this.#start = this.#pos;
    return message;
  }

  /** Reserves space, so that a message of this size is not copied as it grows. */
  reserve(bytes: number): this {
    this.#reserve(bytes);
    return this;
  }

  /** Discards the current message. */
  reset(): void {
    this.#pos = this.#start;
  }

  #varintHalves(low: number, high: number): this {
    this.#reserve(MAX_VARINT_BYTES);
    const buf = this.#buf;
    let pos = this.#pos;
    while (high !== 0) {
      buf[pos++] = (low & 0x7f) | 0x80;
      low = (low >>> 7 | high << 25) >>> 0;
      high >>>= 7;
    }
    this.#pos = pos;
    return this.#longVarint(low);
  }

  #reserve(bytes: number): void {
    if (this.#pos + bytes > this.#buf.length) this.#grow(bytes);
  }

  #grow(bytes: number): void {
    const length = this.length;
    this.#chunk = new ArrayBuffer(Math.max(this.#chunkBytes, 2 * length, length + bytes + HEADROOM_BYTES));
    const next = new Uint8Array(this.#chunk);
    next.set(this.#buf.subarray(this.#start, this.#pos));
    this.#buf = next;
    this.#view = undefined;
    this.#start = 0;
    this.#pos = length;
  }

  #dataView(): DataView {
    return this.#view ??= new DataView(this.#chunk);
  }
}

/** Number of bytes of a varint, for an integer from 0 to 2^53 - 1. */
export function varintSize(value: number): number {
  let size = 1;
  while (value >= 0x80) {
    value = Math.floor(value / 0x80);
    size++;
  }
  return size;
}

const MAX_VARINT_BYTES = 10;
const HEADROOM_BYTES = 64; // for the tags and lengths that follow a large value
const MAX_UINT64 = 0xffff_ffff_ffff_ffffn;

// Scratch space that holds no state between calls.
const SCRATCH = new DataView(new ArrayBuffer(8));
