// SPDX-License-Identifier: Apache-2.0
// HTTP/2 framing (RFC 9113 4.1).

import { H2_ERROR } from "../http2/connector.ts";

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  /** May be a view on the received chunk. */
  readonly payload: Uint8Array;
}

/** Frame types (RFC 9113 6). */
export const FRAME = {
  DATA: 0,
  HEADERS: 1,
  RST_STREAM: 3,
  SETTINGS: 4,
  PUSH_PROMISE: 5,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;

/** Frame flags other than END_STREAM. */
export const FLAG = { ACK: 1, END_HEADERS: 4, PADDED: 8, PRIORITY: 32 } as const;

export const FRAME_HEADER_BYTES = 9;

/**
 * The initial SETTINGS_MAX_FRAME_SIZE, which every peer supports. The client neither sends nor accepts larger
 * frames.
 */
export const MAX_PAYLOAD_BYTES = 16_384;

/** A connection error (RFC 9113 5.4.1). */
export class ProtocolViolation extends Error {
  /** The error code of the GOAWAY. */
  readonly errorCode: number;

  constructor(detail: string, errorCode: number = H2_ERROR.PROTOCOL_ERROR) {
    super(`the peer violated HTTP/2: ${detail}`);
    this.name = "ProtocolViolation";
    this.errorCode = errorCode;
  }
}

/** Splits bytes into frames. It buffers at most one frame. */
export class FrameReader {
  /**
   * Buffers an incomplete frame. Sized for the header at first, then for the whole frame once its length is
   * known.
   */
  #partial: Uint8Array | undefined;
  #filledBytes = 0;

  /** Yields the frames that the chunk completes. Throws a {@linkcode ProtocolViolation} for an oversized one. */
  *read(chunk: Uint8Array): Generator<Frame> {
    let remaining = chunk;
    while (remaining.length > 0) {
      const size = this.#partial === undefined && remaining.length >= FRAME_HEADER_BYTES
        ? frameSize(remaining)
        : Infinity;
      if (size <= remaining.length) {
        yield parseFrame(remaining.subarray(0, size));
        remaining = remaining.subarray(size);
        continue;
      }
      const partial = this.#partial ??= new Uint8Array(FRAME_HEADER_BYTES);
      const fragment = remaining.subarray(0, partial.length - this.#filledBytes);
      partial.set(fragment, this.#filledBytes);
      this.#filledBytes += fragment.length;
      remaining = remaining.subarray(fragment.length);
      if (this.#filledBytes < partial.length) return;
      if (frameSize(partial) > partial.length) {
        this.#partial = new Uint8Array(frameSize(partial));
        this.#partial.set(partial);
        continue;
      }
      this.#partial = undefined;
      this.#filledBytes = 0;
      yield parseFrame(partial);
    }
  }
}

/** Encodes the header of a frame whose payload has `length` bytes. */
export function encodeFrameHeader(
  { type, flags, streamId: id }: Omit<Frame, "payload">,
  length: number,
): Uint8Array {
  return Uint8Array.of(length >>> 16, length >>> 8, length, type, flags, id >>> 24, id >>> 16, id >>> 8, id);
}

/** Returns a payload without its padding (RFC 9113 6.1). */
export function stripPadding({ flags, payload }: Frame): Uint8Array {
  if ((flags & FLAG.PADDED) === 0) return payload;
  const padding = payload[0] ?? 0;
  if (padding >= payload.length) throw new ProtocolViolation("the padding exceeds its frame");
  return payload.subarray(1, payload.length - padding);
}

export function uint32At(bytes: Uint8Array, offset: number): number {
  return ((bytes[offset] ?? 0) << 24 | (bytes[offset + 1] ?? 0) << 16 | (bytes[offset + 2] ?? 0) << 8 |
    (bytes[offset + 3] ?? 0)) >>> 0;
}

/** Reads a stream ID or window increment, ignoring the reserved bit. */
export function uint31At(bytes: Uint8Array, offset: number): number {
  return uint32At(bytes, offset) & 0x7fff_ffff;
}

export function uint32Bytes(value: number): Uint8Array {
  return Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value);
}

function frameSize(header: Uint8Array): number {
  const length = uint32At(header, 0) >>> 8;
  if (length <= MAX_PAYLOAD_BYTES) return FRAME_HEADER_BYTES + length;
  throw new ProtocolViolation(`a frame has ${length} bytes`, H2_ERROR.FRAME_SIZE_ERROR);
}

function parseFrame(bytes: Uint8Array): Frame {
  const payload = bytes.subarray(FRAME_HEADER_BYTES);
  return { type: bytes[3] ?? 0, flags: bytes[4] ?? 0, streamId: uint31At(bytes, 5), payload };
}
