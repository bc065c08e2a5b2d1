// SPDX-License-Identifier: Apache-2.0
// The server side of WebSocket (RFC 6455), used as a byte stream. Message boundaries are ignored, so only
// frame headers and control frames are buffered. It runs on plain sockets, which behave the same in all
// runtimes.

import { createHash } from "node:crypto";
import { concatBytes } from "../bytes/concat.ts";

/** Frame opcodes (RFC 6455 5.2). */
export const OPCODE = { CONTINUATION: 0, BINARY: 2, CLOSE: 8, PING: 9, PONG: 10 } as const;

export interface Upgrade {
  readonly query: URLSearchParams;
  readonly subprotocols: readonly string[];
  /** Returns the HTTP response that accepts the upgrade. */
  accept(subprotocol: string): string;
}

/** Parses the head of a request; undefined if it is not a WebSocket handshake. */
export function parseUpgrade(head: string): Upgrade | undefined {
  const [requestLine = "", ...lines] = head.split("\r\n");
  const headerValues = (name: string): string[] =>
    lines.filter((line) => line.toLowerCase().startsWith(`${name}:`))
      .flatMap((line) => line.slice(name.length + 1).split(",")).map((value) => value.trim());
  const target = /^GET [^ ?]+(\?[^ ]*)? HTTP\/1\.1$/.exec(requestLine);
  const [key = ""] = headerValues("sec-websocket-key");
  // RFC 6455 4.2.1. The key is 16 bytes in base64.
  const isWebSocket = headerValues("upgrade")[0]?.toLowerCase() === "websocket" &&
    headerValues("connection").some((value) => value.toLowerCase() === "upgrade") &&
    headerValues("host").length > 0 &&
    headerValues("sec-websocket-version")[0] === "13" && /^[A-Za-z0-9+/]{22}==$/.test(key);
  if (target === null || !isWebSocket) return undefined;
  return {
    query: new URLSearchParams(target[1]),
    subprotocols: headerValues("sec-websocket-protocol"),
    accept: (subprotocol) =>
      "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
      `Sec-WebSocket-Accept: ${createHash("sha1").update(key + GUID).digest("base64")}\r\n` +
      `Sec-WebSocket-Protocol: ${subprotocol}\r\n\r\n`,
  };
}

/** Encodes one unmasked frame. */
export function encodeFrame(opcode: number, payload: Uint8Array): Uint8Array {
  const { length } = payload;
  const size = length < 126
    ? [length]
    : length < 65_536
    ? [126, length >>> 8, length]
    : [127, 0, 0, 0, 0, length >>> 24, length >>> 16, length >>> 8, length];
  return concatBytes(Uint8Array.of(0x80 | opcode, ...size), payload);
}

/** Encodes a close frame. The reason is converted to printable ASCII and truncated to the 123-byte limit. */
export function encodeClose(code: number, reason: string): Uint8Array {
  const text = new TextEncoder().encode(reason.replace(/[^ -~]/g, "?").slice(0, 123));
  return encodeFrame(OPCODE.CLOSE, Uint8Array.of(code >>> 8, code, ...text));
}

/** Part of a binary message, or a whole control frame. */
export interface FramePart {
  readonly opcode: number;
  readonly payload: Uint8Array;
}

export class WebSocketReader {
  /** An incomplete frame header or control frame. */
  #pending: Uint8Array = new Uint8Array(0);
  #mask: Uint8Array = new Uint8Array(4);
  #offset = 0;
  #remainingPayload = 0;
  #isFragmented = false;

  /** Yields the unmasked payloads in a chunk. Throws for text, unmasked or malformed frames. */
  *read(chunk: Uint8Array): Generator<FramePart> {
    let remaining = this.#pending.length === 0 ? chunk : concatBytes(this.#pending, chunk);
    while (remaining.length > 0) {
      let opcode: number = OPCODE.BINARY;
      if (this.#remainingPayload === 0) {
        const headBytes = this.#readHead(remaining);
        if (headBytes === undefined) break;
        opcode = (remaining[0] ?? 0) & 15 || OPCODE.BINARY;
        remaining = remaining.subarray(headBytes);
      }
      const payload = new Uint8Array(remaining.subarray(0, this.#remainingPayload));
      for (let i = 0; i < payload.length; i++) {
        payload[i] = (payload[i] ?? 0) ^ (this.#mask[this.#offset + i & 3] ?? 0);
      }
      this.#offset = this.#offset + payload.length & 3;
      this.#remainingPayload -= payload.length;
      remaining = remaining.subarray(payload.length);
      yield { opcode, payload };
    }
    this.#pending = new Uint8Array(remaining);
  }

  /** Returns the header's size, or undefined until the header (and a control frame's payload) is complete. */
  #readHead(bytes: Uint8Array): number | undefined {
    const [first = 0, second] = bytes;
    if (second === undefined) return undefined;
    const opcode = first & 0x7f;
    const isFinal = first >= 0x80;
    const shortLength = second & 0x7f;
    const isControl = opcode >= OPCODE.CLOSE && opcode <= OPCODE.PONG;
    const isValid = isControl
      ? isFinal && shortLength < 126
      : opcode === (this.#isFragmented ? OPCODE.CONTINUATION : OPCODE.BINARY);
    if (!isValid || second < 0x80) throw new Error("expected masked binary WebSocket frames");
    const maskOffset = shortLength < 126 ? 2 : shortLength === 126 ? 4 : 10;
    if (bytes.length < maskOffset + 4 + (isControl ? shortLength : 0)) return undefined;
    this.#remainingPayload = shortLength < 126
      ? shortLength
      : bytes.subarray(2, maskOffset).reduce((size, byte) => size * 256 + byte, 0);
    this.#mask = new Uint8Array(bytes.subarray(maskOffset, maskOffset + 4));
    this.#offset = 0;
    if (!isControl) this.#isFragmented = !isFinal;
    return maskOffset + 4;
  }
}

/** RFC 6455 1.3. */
const GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
