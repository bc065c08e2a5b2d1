// SPDX-License-Identifier: Apache-2.0

import { microtask } from "../../async/time/clock.ts";
import { onResponseOverdue } from "../../async/time/pending_io.ts";
import { captureContext, type ContextRunner, runDetached } from "../../async/context.ts";
import { Chunks, chunksOf, type EncodedMessage, flatten, MIN_CHUNK_BYTES } from "../../bytes/chunks.ts";
import { TikvError } from "../../errors.ts";
import { encodeFrame, FRAME_HEADER_BYTES, FrameDecoder, frameHeader } from "../grpc_frame.ts";
import type { Gzip } from "../grpc_gzip.ts";
import { formatGrpcTimeout, headersToMetadata, parseGrpcStatus } from "../grpc_metadata.ts";
import { GRPC } from "../grpc_status.ts";
import type {
  ConnectionId,
  Metadata,
  StreamHandlers,
  WireOptions,
  WireStatus,
  WireStream,
} from "../transport.ts";
import type { ConnectionLost } from "./connection_lost.ts";
import { toConnectionLost } from "./connection_lost.ts";
import { END_STREAM, H2_ERROR, type Http2Stream, type ResponseHeaders } from "./connector.ts";
import type { Subchannel, SubchannelWaiter } from "./subchannel.ts";
import type { Http2ClientSession, SessionCall } from "./session.ts";

export interface CallConfig {
  readonly path: string;
  readonly isUnary: boolean;
  readonly scheme: "http" | "https";
  readonly userAgent: string;
  readonly maxMessageBytes: number;
  /** `send` returns false while more than this is buffered. */
  readonly sendBufferBytes: number;
  /** Compresses requests, and lets the peer compress responses. */
  readonly gzip?: Gzip | undefined;
}

/** One gRPC call. It waits in its subchannel for a session, then runs on one HTTP/2 stream. */
export class Http2Call implements WireStream, SubchannelWaiter, SessionCall {
  readonly #subchannel: Subchannel;
  readonly #config: CallConfig;
  readonly #handlers: StreamHandlers;
  readonly #options: WireOptions;
  readonly #decoder: FrameDecoder;
  readonly #stopDeadline: () => void;
  /** Messages sent before the stream opened. */
  #backlog: EncodedMessage[] = [];
  #backlogBytes = 0;
  #session: Http2ClientSession | undefined;
  #stream: Http2Stream | undefined;
  #isHalfClosed = false;
  #needsDrain = false;
  #hasDrainListener = false;
  #hasHeaders = false;
  /**
   * A decoding error, held until the headers arrive. Deno can deliver data first, and the HTTP status gives a
   * better error for a non-gRPC body.
   */
  #earlyError: unknown;
  /** The header block with the gRPC status: the trailers, or the headers of a trailers-only response. */
  #statusHeaders: ResponseHeaders | undefined;
  #hasEnded = false;
  #isFinished = false;
  /** The async context in which to open the stream; by default the current one. */
  #runInContext: ContextRunner | undefined;

  constructor(subchannel: Subchannel, config: CallConfig, handlers: StreamHandlers, options: WireOptions) {
    this.#subchannel = subchannel;
    this.#config = config;
    this.#handlers = handlers;
    this.#options = options;
    // A stream without a deadline outlives the operation that opened it.
    if (options.deadline.at === Infinity) this.#runInContext = runDetached;
    const onMessage = (message: Uint8Array): void => {
      if (!this.#isFinished) handlers.onMessage(message);
    };
    const onLargeMessage = handlers.onLargeMessage?.bind(handlers);
    this.#decoder = new FrameDecoder(
      options.maxMessageBytes ?? config.maxMessageBytes,
      onMessage,
      onLargeMessage,
      config.gzip,
    );
    if (handlers.allocate !== undefined) this.#decoder.allocate = handlers.allocate.bind(handlers);
    let isConstructed = false;
    // A stream must not deliver messages after an abort.
    const isSent = (): boolean => config.isUnary && this.#stream !== undefined;
    const stop = onResponseOverdue(options.deadline, { action: `call ${config.path}`, isSent }, (reason) => {
      // Report an already expired deadline asynchronously, like every other status.
      if (isConstructed) this.#abandon(reason);
      else microtask(() => this.#abandon(reason));
    });
    isConstructed = true;
    this.#stopDeadline = stop;
  }

  get isEnding(): boolean {
    return this.#isHalfClosed && this.#options.deadline.at === Infinity;
  }

  get isRead(): boolean {
    return READ_PATH.test(this.#config.path);
  }

  sendChunks(chunks: readonly Uint8Array[]): boolean {
    return this.send(new Chunks(chunks));
  }

  send(message: EncodedMessage): boolean {
    if (this.#isFinished || this.#isHalfClosed) return false;
    const stream = this.#stream;
    if (stream === undefined) {
      this.#backlog.push(message);
      this.#backlogBytes += message.length + FRAME_HEADER_BYTES;
      if (this.#backlogBytes <= this.#config.sendBufferBytes) return true;
    } else {
      // Node emits "drain" only after write() returns false. Its high-water mark is well below
      // `sendBufferBytes`, so "drain" will follow.
      if (
        writeFrame(stream, message, this.#config.gzip) ||
        stream.writableLength <= this.#config.sendBufferBytes
      ) return true;
      this.#listenForDrain(stream);
    }
    this.#needsDrain = true;
    return false;
  }

  end(): void {
    if (this.#isFinished || this.#isHalfClosed) return;
    this.#isHalfClosed = true;
    this.#stream?.end();
  }

  cancel(cause: unknown): void {
    if (this.#isFinished) return;
    this.#abandon(cause);
  }

  onQueued(): void {
    this.#runInContext ??= captureContext();
  }

  start(session: Http2ClientSession): boolean {
    if (this.#isFinished) return true;
    this.#session = session;
    const open = (): boolean => session.open(this, this.#headers(session.id.address));
    if (this.#runInContext === undefined ? open() : this.#runInContext(open)) return true;
    this.#session = undefined;
    return false;
  }

  onOpen(stream: Http2Stream): void {
    const session = this.#session;
    if (session === undefined) return;
    this.#stream = stream;
    stream.on("response", (headers, flags) => this.#onHeaders(headers, flags));
    stream.on("data", (chunk: Uint8Array) => {
      session.recordRead(stream);
      this.#onData(chunk);
    });
    stream.on("trailers", (trailers) => {
      session.recordRead(stream);
      this.#statusHeaders ??= trailers;
      if (this.#hasEnded) this.#finishWithPeerStatus();
    });
    stream.on("end", () => {
      this.#hasEnded = true;
      if (this.#statusHeaders !== undefined) this.#finishWithPeerStatus();
    });
    // Ignore "error": "close" always follows, and its handler determines the status.
    stream.on("error", () => {});
    stream.on("close", () => this.#onStreamClosed(session, stream));
    // The call was cancelled while the stream was opening.
    if (this.#isFinished) stream.close(H2_ERROR.CANCEL);
    else this.#flushBacklog(stream);
  }

  onOpenFailed(): void {
    if (this.#isFinished) return;
    this.#session = undefined;
    this.#subchannel.submit(this);
  }

  reject(connectionError: ConnectionLost, connection: ConnectionId | undefined): void {
    this.#finish(connectionError.status(connection, false));
  }

  onWindowUpdate(): void {
    if (!this.#isFinished && !this.#isHalfClosed) this.#handlers.onOutdated?.();
  }

  onLost(connectionError: ConnectionLost): void {
    this.#finish(connectionError.status(this.#session?.id, this.#mayHaveExecuted()));
  }

  #headers(address: string): Metadata {
    const { deadline, metadata } = this.#options;
    const headers: Record<string, string> = {
      ":method": "POST",
      ":scheme": this.#config.scheme,
      ":authority": address,
      ":path": this.#config.path,
      "content-type": "application/grpc",
      "te": "trailers",
      "user-agent": this.#config.userAgent,
    };
    if (deadline.at !== Infinity) headers["grpc-timeout"] = formatGrpcTimeout(deadline.remainingMs());
    if (this.#config.gzip !== undefined) headers["grpc-encoding"] = headers["grpc-accept-encoding"] = "gzip";
    return metadata === undefined ? headers : { ...headers, ...metadata };
  }

  #flushBacklog(stream: Http2Stream): void {
    const backlog = this.#backlog;
    let isWritable = true;
    const first = backlog[0];
    if (backlog.length === 1 && first !== undefined && this.#isHalfClosed) {
      // A unary call: send headers, message and END_STREAM together.
      if (first.length <= COALESCE_BYTES) stream.end(encodeFrame(flatten(first), this.#config.gzip));
      else {
        writeFrame(stream, first, this.#config.gzip);
        stream.end();
      }
    } else {
      for (const message of backlog) isWritable = writeFrame(stream, message, this.#config.gzip);
      if (this.#isHalfClosed) stream.end();
    }
    this.#backlog = [];
    if (!this.#needsDrain) return;
    if (!isWritable) this.#listenForDrain(stream);
    else microtask(() => this.#onDrained());
  }

  #listenForDrain(stream: Http2Stream): void {
    if (this.#hasDrainListener) return;
    this.#hasDrainListener = true;
    stream.on("drain", () => this.#onDrained());
  }

  #onDrained(): void {
    if (!this.#needsDrain || this.#isFinished) return;
    this.#needsDrain = false;
    this.#handlers.onDrain?.();
  }

  #onHeaders(headers: ResponseHeaders, flags: number): void {
    if (this.#stream !== undefined) this.#session?.recordRead(this.#stream);
    if (this.#isFinished) return;
    if (headers["grpc-status"] !== undefined) {
      this.#statusHeaders = headers;
      if ((flags & END_STREAM) !== 0) this.#finishWithPeerStatus();
      return;
    }
    const status = headers[":status"];
    const type = headers["content-type"];
    if (status !== 200 || type === undefined || !type.startsWith("application/grpc")) {
      this.#fail(
        status === undefined ? GRPC.UNKNOWN : CODE_BY_HTTP_STATUS[status] ?? GRPC.UNKNOWN,
        `Invalid response: it has HTTP status ${status}, content type "${type ?? ""}" and no gRPC status`,
      );
      return;
    }
    this.#hasHeaders = true;
    if (this.#earlyError) return this.#failWithCause(this.#earlyError);
    this.#handlers.onHeaders?.(headersToMetadata(headers));
  }

  #onData(chunk: Uint8Array): void {
    if (this.#isFinished || this.#earlyError) return;
    try {
      // Convert to a plain Uint8Array, because Buffer.slice() does not copy.
      this.#decoder.push(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength));
    } catch (error) {
      if (this.#hasHeaders) this.#failWithCause(error);
      else this.#earlyError = error;
    }
  }

  #finishWithPeerStatus(): void {
    if (this.#isFinished || this.#statusHeaders === undefined) return;
    const { code, message } = parseGrpcStatus(this.#statusHeaders) ?? NO_STATUS;
    if (code === NO_STATUS.code) return this.#fail(GRPC.UNKNOWN, MISSING_STATUS);
    if (code === GRPC.OK) {
      try {
        this.#decoder.finish();
      } catch (error) {
        return this.#failWithCause(error);
      }
    }
    const stream = this.#stream;
    if (stream !== undefined && !this.#isHalfClosed) {
      // Unsent data would keep the stream open until the peer reads it.
      stream.close(stream.writableLength > 0 ? H2_ERROR.CANCEL : H2_ERROR.NO_ERROR);
    }
    this.#finish({
      code,
      message,
      trailers: headersToMetadata(this.#statusHeaders),
      origin: "peer",
      isMaybeExecuted: true,
      connection: this.#session?.id,
    });
  }

  /** Handles the stream's final event. */
  #onStreamClosed(session: Http2ClientSession, stream: Http2Stream): void {
    if (!this.#isFinished && this.#statusHeaders === undefined) {
      // Wait one event loop turn: the session may report a lost connection just after its streams close.
      this.#options.deadline.clock.timer(0, () => {
        if (!this.#isFinished) this.#failOnReset(session, stream);
        session.release(this);
      });
      return;
    }
    session.release(this);
    this.#finishWithPeerStatus();
  }

  #failOnReset(session: Http2ClientSession, stream: Http2Stream): void {
    const { connectionError } = session;
    if (connectionError !== undefined) return this.onLost(connectionError);
    const code = stream.rstCode ?? H2_ERROR.NO_ERROR;
    if (!session.isUsable()) return this.onLost(toConnectionLost("the connection broke"));
    if (code === H2_ERROR.NO_ERROR && this.#hasHeaders) return this.#fail(GRPC.UNKNOWN, MISSING_STATUS);
    this.onLost(toConnectionLost(`the peer reset the stream with ${resetCodeName(code)}`));
  }

  /** False only if the peer certainly did not process the request. */
  #mayHaveExecuted(): boolean {
    const stream = this.#stream;
    if (stream === undefined) return false;
    // Response headers prove that the request was processed, even if a REFUSED_STREAM or GOAWAY follows.
    if (this.#hasHeaders) return true;
    if (stream.rstCode === H2_ERROR.REFUSED_STREAM) return false;
    return this.#session?.isBeyondGoaway(stream.id) !== true;
  }

  /** Fails the call with a `protocol` error. */
  #fail(code: number, text: string): void {
    this.#failWithCause(new TikvError("protocol", text), code);
  }

  #failWithCause(cause: unknown, code: number = GRPC.INTERNAL): void {
    this.#endStream();
    this.#finish({
      code: TikvError.is(cause) && cause.kind === "too-large" ? GRPC.RESOURCE_EXHAUSTED : code,
      message: cause instanceof Error ? cause.message : String(cause),
      trailers: {},
      origin: "transport",
      isMaybeExecuted: true,
      cause,
      connection: this.#session?.id,
    });
  }

  /** Cancels the call after an abort or an expired deadline. */
  #abandon(cause: unknown): void {
    if (this.#isFinished) return;
    const { deadline } = this.#options;
    const isTimeout = !deadline.isAborted && TikvError.is(cause) && cause.kind === "timeout";
    const dialStage = (this.#session ?? this.#subchannel).dialStage;
    const timeoutMessage = dialStage === undefined ? "deadline exceeded" : `deadline exceeded, ${dialStage}`;
    const status: WireStatus = {
      code: isTimeout ? GRPC.DEADLINE_EXCEEDED : GRPC.CANCELLED,
      message: isTimeout ? timeoutMessage : "the caller cancelled the call",
      trailers: {},
      origin: "caller",
      isMaybeExecuted: this.#mayHaveExecuted(),
      cause,
      connection: this.#session?.id,
    };
    this.#endStream();
    this.#finish(status);
  }

  #endStream(): void {
    if (this.#stream === undefined) this.#subchannel.dequeue(this);
    else this.#stream.close(H2_ERROR.CANCEL);
  }

  /** Calls `onClose` exactly once, in a microtask to prevent reentrancy. */
  #finish(status: WireStatus): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#stopDeadline();
    this.#backlog = [];
    microtask(() => this.#handlers.onClose(status));
  }
}

/**
 * Writes a gRPC frame. A small message is copied into one buffer with its header; a large one is not copied.
 */
function writeFrame(stream: Http2Stream, message: EncodedMessage, gzip: Gzip | undefined): boolean {
  if (message.length <= COALESCE_BYTES || gzip !== undefined) {
    return stream.write(encodeFrame(flatten(message), gzip));
  }
  stream.cork();
  let isWritable = stream.write(frameHeader(message.length));
  for (const chunk of chunksOf(message)) isWritable = stream.write(chunk);
  stream.uncork();
  return isWritable;
}

function resetCodeName(code: number): string {
  return RESET_NAMES[code] ?? `code ${code}`;
}

/** The reads that a new client starts with: PD's members, and point reads. */
const READ_PATH = /\/(GetMembers|(Kv|Raw)(Batch)?Get)$/;
const COALESCE_BYTES = MIN_CHUNK_BYTES;
const MISSING_STATUS = "Invalid response: it ended without a gRPC status";
const NO_STATUS = { code: -1, message: "" };

/** Names of the HTTP/2 error codes, by value (RFC 9113, section 7). */
const RESET_NAMES: readonly string[] = [
  "NO_ERROR",
  "PROTOCOL_ERROR",
  "INTERNAL_ERROR",
  "FLOW_CONTROL_ERROR",
  "SETTINGS_TIMEOUT",
  "STREAM_CLOSED",
  "FRAME_SIZE_ERROR",
  "REFUSED_STREAM",
  "CANCEL",
  "COMPRESSION_ERROR",
  "CONNECT_ERROR",
  "ENHANCE_YOUR_CALM",
  "INADEQUATE_SECURITY",
  "HTTP_1_1_REQUIRED",
];

/** gRPC's mapping for responses without a gRPC status (doc/http-grpc-status-mapping.md of grpc). */
const CODE_BY_HTTP_STATUS: Readonly<Record<number, number>> = {
  400: GRPC.INTERNAL,
  401: GRPC.UNAUTHENTICATED,
  403: GRPC.PERMISSION_DENIED,
  404: GRPC.UNIMPLEMENTED,
  429: GRPC.UNAVAILABLE,
  502: GRPC.UNAVAILABLE,
  503: GRPC.UNAVAILABLE,
  504: GRPC.UNAVAILABLE,
};
