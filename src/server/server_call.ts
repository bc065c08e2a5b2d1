// SPDX-License-Identifier: Apache-2.0

import type { IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";
import type { Clock, Timer } from "../async/time/clock.ts";
import { TikvError } from "../errors.ts";
import { encodeFrame, FrameDecoder } from "../rpc/grpc_frame.ts";
import { type Gzip, loadGzip } from "../rpc/grpc_gzip.ts";
import { encodeGrpcMessage, headersToMetadata, parseGrpcTimeout } from "../rpc/grpc_metadata.ts";
import { GRPC } from "../rpc/grpc_status.ts";
import type { ServerCall, ServerHandlers, ServerStatus, Service } from "../rpc/server.ts";
import type { Metadata } from "../rpc/transport.ts";

export interface ServeConfig {
  readonly service: Service;
  readonly localAddress: string;
  readonly clock: Clock;
  readonly maxMessageBytes: number;
  /** See `ListenOptions`. */
  readonly rejectsInvalidTimeout?: boolean | undefined;
  /** Serves non-gRPC requests, which otherwise get status 415. */
  readonly serveHttp?:
    | ((config: ServeConfig, stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void)
    | undefined;
}

/** Serves one HTTP/2 stream as a gRPC call. */
export function serveStream(
  config: ServeConfig,
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
): void {
  const path = String(headers[":path"] ?? "");
  const type = headers["content-type"];
  // Errors are handled by the "close" event that follows.
  stream.on("error", () => {});
  if (headers[":method"] !== "POST" || type === undefined || !type.startsWith("application/grpc")) {
    if (config.serveHttp !== undefined) return config.serveHttp(config, stream, headers);
    stream.respond({ ":status": 415 }, { endStream: true });
    return;
  }
  const timeout = config.rejectsInvalidTimeout === true ? headerValue(headers["grpc-timeout"]) : undefined;
  if (timeout !== undefined && parseGrpcTimeout(timeout) === undefined) {
    const status = { "grpc-status": `${GRPC.INTERNAL}`, "grpc-message": "invalid grpc-timeout" };
    stream.respond({ ":status": 400, "content-type": CONTENT_TYPE, ...status }, { endStream: true });
    return;
  }
  const call = new Http2ServerCall(config, stream, path, headers);
  let handlers: ServerHandlers | undefined;
  try {
    handlers = config.service(call);
  } catch (error) {
    call.end(errorToStatus(error));
    return;
  }
  if (handlers === undefined) {
    call.end({ code: GRPC.UNIMPLEMENTED, message: `unknown method ${path}` });
    return;
  }
  call.receive(handlers);
}

class Http2ServerCall implements ServerCall {
  readonly path: string;
  readonly localAddress: string;
  readonly timeoutMs: number | undefined;
  readonly #config: ServeConfig;
  readonly #stream: ServerHttp2Stream;
  readonly #headers: IncomingHttpHeaders;
  readonly #arrivedAt: number;
  /** Set if the request uses gzip, in which case responses use it too. */
  readonly #gzip: Gzip | undefined;
  #metadata: Metadata | undefined;
  // Created lazily: most services never read the signal, and an AbortController doubles the cost of a small
  // call.
  #abort: AbortController | undefined;
  #timer: Timer | undefined;
  #isClosed = false;
  #hasEnded = false;
  #needsDrain = false;
  #onDrain: (() => void) | undefined;

  constructor(config: ServeConfig, stream: ServerHttp2Stream, path: string, headers: IncomingHttpHeaders) {
    this.path = path;
    this.localAddress = config.localAddress;
    this.timeoutMs = parseGrpcTimeout(headerValue(headers["grpc-timeout"]));
    this.#config = config;
    this.#stream = stream;
    this.#headers = headers;
    this.#arrivedAt = config.clock.now();
    this.#gzip = headers["grpc-encoding"] === "gzip" ? loadGzip() : undefined;
    stream.on("close", () => this.#onClose());
  }

  get metadata(): Metadata {
    this.#metadata ??= headersToMetadata(this.#headers);
    return this.#metadata;
  }

  get signal(): AbortSignal {
    if (this.#abort !== undefined) return this.#abort.signal;
    const abort = new AbortController();
    this.#abort = abort;
    if (this.#isClosed && !this.#hasEnded) abort.abort(cancelledError());
    else if (this.timeoutMs !== undefined && !this.#hasEnded) {
      const remainingMs = this.#arrivedAt + this.timeoutMs - this.#config.clock.now();
      this.#timer = this.#config.clock.timer(remainingMs, () => {
        abort.abort(new TikvError("timeout", "Cannot serve the call: deadline exceeded"));
      }, { background: true });
    }
    return abort.signal;
  }

  receive(handlers: ServerHandlers): void {
    const stream = this.#stream;
    const onMessage = (message: Uint8Array): void => handlers.onMessage(message);
    const decoder = new FrameDecoder(this.#config.maxMessageBytes, onMessage, undefined, this.#gzip);
    this.#onDrain = () => handlers.onDrain?.();
    if (this.#needsDrain) this.#listenForDrain();
    stream.on("data", (chunk: Uint8Array) => {
      try {
        // Convert to a plain Uint8Array, because the decoder expects slice() to copy and Buffer.slice() does
        // not.
        decoder.push(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength));
      } catch (error) {
        this.end(errorToStatus(error));
      }
    });
    stream.on("end", () => {
      // A reset stream also emits "end", which is not a half-close.
      if (stream.rstCode !== 0 && stream.rstCode !== undefined) return;
      try {
        decoder.finish();
        handlers.onEnd?.();
      } catch (error) {
        this.end(errorToStatus(error));
      }
    });
  }

  send(message: Uint8Array): boolean {
    const stream = this.#stream;
    if (this.#isClosed || this.#hasEnded || stream.destroyed) return false;
    if (!stream.headersSent) {
      const encoding = this.#gzip === undefined ? {} : { "grpc-encoding": "gzip" };
      stream.respond({ ":status": 200, "content-type": CONTENT_TYPE, ...encoding }, {
        waitForTrailers: true,
      });
    }
    // Node emits "drain" only after write() returns false. Its high-water mark is well below
    // `SEND_BUFFER_BYTES`, so "drain" will follow.
    if (stream.write(encodeFrame(message, this.#gzip)) || stream.writableLength <= SEND_BUFFER_BYTES) {
      return true;
    }
    if (!this.#needsDrain) {
      this.#needsDrain = true;
      if (this.#onDrain !== undefined) this.#listenForDrain();
    }
    return false;
  }

  end(status?: ServerStatus): void {
    const stream = this.#stream;
    if (this.#isClosed || this.#hasEnded || stream.destroyed) return;
    this.#hasEnded = true;
    this.#timer?.cancel();
    const trailers: Record<string, string> = { ...status?.trailers };
    trailers["grpc-status"] = String(status?.code ?? GRPC.OK);
    if (status !== undefined && status.message !== "") {
      trailers["grpc-message"] = encodeGrpcMessage(status.message);
    }
    if (stream.headersSent) {
      stream.once("wantTrailers", () => stream.sendTrailers(trailers));
      stream.end();
    } else {
      stream.respond({ ":status": 200, "content-type": CONTENT_TYPE, ...trailers }, { endStream: true });
    }
    // Discard further input, so that the stream can close.
    if (!stream.readableFlowing) stream.resume();
  }

  #listenForDrain(): void {
    this.#stream.once("drain", () => {
      this.#needsDrain = false;
      this.#onDrain?.();
    });
  }

  #onClose(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    if (!this.#hasEnded) this.#abort?.abort(cancelledError());
  }
}

function cancelledError(): TikvError {
  return new TikvError("connection", "Cannot serve the call: the caller cancelled it or disconnected");
}

function errorToStatus(error: unknown): ServerStatus {
  const message = error instanceof Error ? error.message : String(error);
  if (!TikvError.is(error)) return { code: GRPC.UNKNOWN, message };
  return { code: error.kind === "too-large" ? GRPC.RESOURCE_EXHAUSTED : GRPC.INTERNAL, message };
}

function headerValue(value: string | readonly string[] | undefined): string | undefined {
  return typeof value === "string" ? value : undefined;
}

const CONTENT_TYPE = "application/grpc";

/** `send` returns false while more than this is buffered. */
const SEND_BUFFER_BYTES = 1024 * 1024;
