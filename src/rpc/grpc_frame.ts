// SPDX-License-Identifier: Apache-2.0
// gRPC's length-prefixed messages: one byte of flags, four bytes of length, then the message.

import { pooledArray } from "../bytes/pool.ts";
import { TikvError } from "../errors.ts";
import type { Gzip } from "./grpc_gzip.ts";

export const FRAME_HEADER_BYTES = 5;

const COMPRESSED_FLAG = 1;

/**
 * The number of bytes by which a compressed message may exceed the size limit when `onLargeMessage` is set. Such a
 * message cannot be streamed, because decompression needs all of it in memory.
 */
const LARGE_COMPRESSED_BYTES = 256 * 1024 * 1024;

export function frameHeader(length: number): Uint8Array {
  const header = new Uint8Array(FRAME_HEADER_BYTES);
  writeLength(header, length);
  return header;
}

/** Encodes a header and message into one array, compressed if `gzip` makes it smaller. */
export function encodeFrame(message: Uint8Array, gzip?: Gzip): Uint8Array {
  const body = gzip?.compress(message) ?? message;
  const frame = pooledArray(FRAME_HEADER_BYTES + body.byteLength);
  frame[0] = body === message ? 0 : COMPRESSED_FLAG;
  writeLength(frame, body.byteLength);
  frame.set(body, FRAME_HEADER_BYTES);
  return frame;
}

/** Returns a sink for the bytes of an oversized message. */
export type LargeMessageHandler = (size: number) => (chunk: Uint8Array) => void;

/**
 * Splits a byte stream into messages. Checks each length prefix against the size limit before buffering, and
 * buffers at most one message.
 */
export class FrameDecoder {
  /** Provides the memory for a message that spans chunks. */
  allocate: (size: number) => Uint8Array = (size) => new Uint8Array(size);
  readonly #maxMessageBytes: number;
  readonly #onMessage: (message: Uint8Array) => void;
  readonly #onLargeMessage: LargeMessageHandler | undefined;
  readonly #gzip: Gzip | undefined;
  #isCompressed = false;
  // Buffers a header that spans chunks.
  readonly #header = new Uint8Array(FRAME_HEADER_BYTES);
  #headerBytes = 0;
  // Buffers a message that spans chunks.
  #body: Uint8Array | undefined;
  #bodyBytes = 0;
  // The sink and remaining length of an oversized message.
  #largeSink: ((chunk: Uint8Array) => void) | undefined;
  #largeBytesRemaining = 0;

  /**
   * @param onMessage receives a view into the chunk, or a buffer from `allocate` if the message spans chunks
   * @param onLargeMessage streams messages over the limit; without it they are rejected
   * @param gzip decompresses messages; without it compressed ones are rejected
   */
  constructor(
    maxMessageBytes: number,
    onMessage: (message: Uint8Array) => void,
    onLargeMessage?: LargeMessageHandler,
    gzip?: Gzip,
  ) {
    this.#maxMessageBytes = maxMessageBytes;
    this.#onMessage = onMessage;
    this.#onLargeMessage = onLargeMessage;
    this.#gzip = gzip;
  }

  /** Buffered bytes of an incomplete frame. */
  get pendingBytes(): number {
    return this.#headerBytes + this.#bodyBytes;
  }

  /** Consumes a chunk. Throws a {@linkcode TikvError} for an invalid or oversized frame. */
  push(chunk: Uint8Array): void {
    let offset = 0;
    const end = chunk.byteLength;
    while (offset < end) {
      if (this.#largeSink !== undefined) {
        offset = this.#forwardToSink(this.#largeSink, chunk, offset);
        continue;
      }
      if (this.#body !== undefined) {
        offset = this.#fillBody(this.#body, chunk, offset);
        continue;
      }
      let length: number;
      if (this.#headerBytes === 0 && end - offset >= FRAME_HEADER_BYTES) {
        length = this.#lengthAt(chunk, offset);
        offset += FRAME_HEADER_BYTES;
      } else {
        offset = this.#fillHeader(chunk, offset);
        if (this.#headerBytes < FRAME_HEADER_BYTES) return;
        length = this.#lengthAt(this.#header, 0);
        this.#headerBytes = 0;
      }
      if (length > this.#maxMessageBytes && !this.#isCompressed) {
        this.#largeSink = this.#onLargeMessage?.(length);
        this.#largeBytesRemaining = length;
      } else if (end - offset >= length) {
        this.#deliver(chunk.subarray(offset, offset + length));
        offset += length;
      } else {
        this.#body = this.allocate(length);
        this.#bodyBytes = 0;
      }
    }
  }

  /** Throws a {@linkcode TikvError} if the stream ended inside a frame. */
  finish(): void {
    if (this.#largeSink !== undefined) {
      throw new TikvError(
        "protocol",
        `Cannot read the message: the stream ended with ${this.#largeBytesRemaining} bytes to come`,
      );
    }
    if (this.#body !== undefined) {
      const { byteLength } = this.#body;
      throw new TikvError(
        "protocol",
        `Cannot read the message: the stream ended after ${this.#bodyBytes} of ${byteLength} bytes`,
      );
    }
    if (this.#headerBytes > 0) {
      throw new TikvError("protocol", "Cannot read the message: the stream ended inside a frame header");
    }
  }

  get #maxBufferedBytes(): number {
    return this.#maxMessageBytes + (this.#onLargeMessage === undefined ? 0 : LARGE_COMPRESSED_BYTES);
  }

  #deliver(body: Uint8Array): void {
    if (!this.#isCompressed || this.#gzip === undefined) return this.#onMessage(body);
    const message = this.#gzip.decompress(body, this.#maxBufferedBytes);
    if (message.length > this.#maxMessageBytes) this.#onLargeMessage?.(message.length)(message);
    else this.#onMessage(message);
  }

  #fillHeader(chunk: Uint8Array, offset: number): number {
    const count = Math.min(FRAME_HEADER_BYTES - this.#headerBytes, chunk.byteLength - offset);
    this.#header.set(chunk.subarray(offset, offset + count), this.#headerBytes);
    this.#headerBytes += count;
    return offset + count;
  }

  #forwardToSink(sink: (chunk: Uint8Array) => void, chunk: Uint8Array, offset: number): number {
    const count = Math.min(this.#largeBytesRemaining, chunk.byteLength - offset);
    this.#largeBytesRemaining -= count;
    if (this.#largeBytesRemaining === 0) this.#largeSink = undefined;
    sink(chunk.subarray(offset, offset + count));
    return offset + count;
  }

  #fillBody(body: Uint8Array, chunk: Uint8Array, offset: number): number {
    const count = Math.min(body.byteLength - this.#bodyBytes, chunk.byteLength - offset);
    body.set(chunk.subarray(offset, offset + count), this.#bodyBytes);
    this.#bodyBytes += count;
    if (this.#bodyBytes === body.byteLength) {
      this.#body = undefined;
      this.#bodyBytes = 0;
      this.#deliver(body);
    }
    return offset + count;
  }

  #lengthAt(bytes: Uint8Array, offset: number): number {
    const flags = bytes[offset] ?? 0;
    const length = (bytes[offset + 1] ?? 0) * 0x1000000 +
      (((bytes[offset + 2] ?? 0) << 16) | ((bytes[offset + 3] ?? 0) << 8) | (bytes[offset + 4] ?? 0));
    this.#isCompressed = flags === COMPRESSED_FLAG;
    if (this.#isCompressed && this.#gzip === undefined) {
      throw new TikvError(
        "protocol",
        'Cannot read the message: it is compressed, and only the encoding "identity" was offered',
      );
    }
    if (flags > COMPRESSED_FLAG) {
      throw new TikvError("protocol", `Cannot read the message: unknown frame flags ${flags}`);
    }
    const limit = this.#maxBufferedBytes;
    if (length > limit && (this.#isCompressed || this.#onLargeMessage === undefined)) {
      throw new TikvError(
        "too-large",
        `Cannot read the message: it has ${length} bytes, the limit is ${limit}`,
      );
    }
    return length;
  }
}

function writeLength(target: Uint8Array, length: number): void {
  target[1] = length >>> 24;
  target[2] = length >>> 16;
  target[3] = length >>> 8;
  target[4] = length;
}
