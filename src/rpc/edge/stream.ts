// SPDX-License-Identifier: Apache-2.0

import { microtask } from "../../async/time/clock.ts";
import { END_STREAM, H2_ERROR, type Http2Stream, type ResponseHeaders } from "../http2/connector.ts";
import { encodeFrameHeader, FRAME, MAX_PAYLOAD_BYTES } from "./frames.ts";
import type { HeaderField } from "./hpack.ts";

export interface StreamHost {
  /** The stream may have data to send. */
  wake(stream: Stream): void;
  /** Called when the stream has closed. If `resetCode` is set, the host must send RST_STREAM with it. */
  remove(stream: Stream, resetCode: number | undefined): void;
}

interface StreamListeners {
  response(headers: ResponseHeaders, flags: number): void;
  trailers(trailers: ResponseHeaders): void;
  data(chunk: Uint8Array): void;
  end(): void;
  error(): void;
  close(): void;
  drain(): void;
}

/**
 * One HTTP/2 stream. Holds its send queue and flow-control windows, and validates the order of response
 * frames.
 */
export class Stream implements Http2Stream {
  readonly id: number;
  rstCode: number | undefined;
  writableLength = 0;
  /** The send window. It can be negative after the peer lowers its initial window size. */
  sendWindow: number;
  /** Received bytes for which no WINDOW_UPDATE was sent yet. */
  unacknowledgedBytes = 0;
  readonly #owner: StreamHost;
  readonly #listeners: Partial<StreamListeners> = {};
  #queue: Uint8Array[] = [];
  #queueStart = 0;
  #sendState: "open" | "ending" | "ended" = "open";
  #hasResponse = false;
  #isClosed = false;

  constructor(owner: StreamHost, { id, sendWindow }: { readonly id: number; readonly sendWindow: number }) {
    this.#owner = owner;
    this.id = id;
    this.sendWindow = sendWindow;
  }

  /** Sets the listener for an event, replacing any previous one. */
  on<E extends keyof StreamListeners>(event: E, listener: StreamListeners[E]): void {
    this.#listeners[event] = listener;
  }

  /** Queues a chunk. Always returns false, and emits `drain` whenever the queue empties. */
  write(chunk: Uint8Array): boolean {
    if (this.#isClosed || this.#sendState !== "open") return false;
    this.#queue.push(chunk);
    this.writableLength += chunk.length;
    this.#owner.wake(this);
    return false;
  }

  end(chunk?: Uint8Array): void {
    if (chunk !== undefined) this.write(chunk);
    if (this.#isClosed || this.#sendState !== "open") return;
    this.#sendState = "ending";
    this.#owner.wake(this);
  }

  // No-ops, because the connection already coalesces writes.
  cork(): void {}
  uncork(): void {}

  close(code: number): void {
    this.#finish(code, code);
  }

  /** Closes the stream without sending RST_STREAM. */
  abort(code: number): void {
    this.#finish(code, undefined);
  }

  /** Appends one DATA frame to `out` and returns its payload size; undefined if nothing can be sent. */
  takeFrame(out: Uint8Array[], connectionWindow: number): number | undefined {
    const size = Math.max(
      0,
      Math.min(this.writableLength, this.sendWindow, connectionWindow, MAX_PAYLOAD_BYTES),
    );
    const isLast = this.#sendState === "ending" && size === this.writableLength;
    if (size === 0 && !isLast) return undefined;
    out.push(
      encodeFrameHeader({ type: FRAME.DATA, flags: isLast ? END_STREAM : 0, streamId: this.id }, size),
    );
    for (let remaining = size; remaining > 0;) {
      const chunk = this.#queue[this.#queueStart] ?? new Uint8Array(0);
      out.push(chunk.subarray(0, remaining));
      if (chunk.length > remaining) this.#queue[this.#queueStart] = chunk.subarray(remaining);
      else this.#queueStart++;
      remaining -= chunk.length;
    }
    if (this.#queueStart * 2 >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#queueStart);
      this.#queueStart = 0;
    }
    this.writableLength -= size;
    this.sendWindow -= size;
    if (isLast) this.#sendState = "ended";
    else if (this.writableLength === 0 && this.#listeners.drain) microtask(this.#listeners.drain);
    return size;
  }

  receiveHeaders(fields: readonly HeaderField[], flags: number): void {
    const isLast = (flags & END_STREAM) !== 0;
    const headerMap: Record<string, string | number> = {};
    for (const [name, value] of fields) {
      headerMap[name] = Object.hasOwn(headerMap, name) ? `${headerMap[name]}, ${value}` : value;
    }
    const status = headerMap[":status"];
    if (this.#hasResponse) {
      if (!isLast || status !== undefined) return this.close(H2_ERROR.PROTOCOL_ERROR);
      this.#listeners.trailers?.(headerMap);
    } else if (!/^[1-9]\d\d$/.test(`${status}`)) {
      return this.close(H2_ERROR.PROTOCOL_ERROR);
    } else if (Number(status) >= 200) {
      this.#hasResponse = true;
      headerMap[":status"] = Number(status);
      this.#listeners.response?.(headerMap, flags);
    }
    if (isLast) this.#onPeerEnd();
  }

  receiveData(chunk: Uint8Array, flags: number): void {
    if (!this.#hasResponse) return this.close(H2_ERROR.PROTOCOL_ERROR);
    this.#listeners.data?.(chunk);
    if ((flags & END_STREAM) !== 0) this.#onPeerEnd();
  }

  /**
   * Handles END_STREAM from the peer. In gRPC this ends the call, so any unsent request data is discarded.
   */
  #onPeerEnd(): void {
    if (this.#isClosed) return;
    this.#listeners.end?.();
    this.#finish(H2_ERROR.NO_ERROR, this.#sendState === "ended" ? undefined : H2_ERROR.CANCEL);
  }

  #finish(code: number, resetCode: number | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.rstCode = code;
    this.#queue = [];
    this.#owner.remove(this, resetCode);
    microtask(() => this.#listeners.close?.());
  }
}
