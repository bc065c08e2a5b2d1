// SPDX-License-Identifier: Apache-2.0
// An in-memory call: a client stream and a server call, joined by two pipes.

import { type Clock, microtask, type Timer } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { TikvError } from "../../errors.ts";
import { GRPC } from "../grpc_status.ts";
import type { ServerCall, ServerHandlers, ServerStatus, Service } from "../server.ts";
import type {
  ConnectionId,
  Metadata,
  StreamHandlers,
  WireOptions,
  WireStatus,
  WireStream,
} from "../transport.ts";

export interface CallNetwork {
  readonly request: PipeConfig;
  readonly response: PipeConfig;
  /** `send` returns false once this many messages are undelivered in one direction. */
  readonly windowMessages: number;
  readonly copiesMessages: boolean;
  /** Looks up the service when the call arrives; undefined if the connection is refused. */
  serviceOf(): Service | undefined;
  onSettled(call: MemoryCall): void;
}

export interface CallTarget {
  readonly address: string;
  readonly path: string;
  readonly connection: ConnectionId;
  readonly connectionCalls: Set<MemoryCall>;
}

type ServerBoundItem = Uint8Array | "open" | "end" | "cancel";
type ClientBoundItem = Uint8Array | { readonly status: ServerStatus };

const NO_METADATA: Metadata = Object.freeze({});

export class MemoryCall implements WireStream {
  readonly connection: ConnectionId;
  readonly #connectionCalls: Set<MemoryCall>;
  readonly #link: CallNetwork;
  readonly #handlers: StreamHandlers;
  readonly #options: WireOptions;
  readonly #toServer: Pipe<ServerBoundItem>;
  readonly #toClient: Pipe<ClientBoundItem>;
  readonly #stopDeadline: () => void;
  readonly #server: MemoryServerCall;
  #hasSent = false;
  #hasEnded = false;
  #isBlocked = false;
  #hasHeaders = false;
  #isClosed = false;

  constructor(target: CallTarget, link: CallNetwork, handlers: StreamHandlers, options: WireOptions) {
    this.connection = target.connection;
    this.#connectionCalls = target.connectionCalls;
    this.#connectionCalls.add(this);
    this.#link = link;
    this.#handlers = handlers;
    this.#options = options;
    this.#toServer = new Pipe<ServerBoundItem>(link.request, (item) => this.#deliverToServer(item));
    this.#toClient = new Pipe<ClientBoundItem>(link.response, (item) => this.#receive(item));
    this.#server = new MemoryServerCall(target, options, link, this.#toClient);
    this.#toServer.push("open");
    this.#stopDeadline = onExpiredAsync(
      options.deadline,
      `call ${target.path}`,
      (reason) => this.#expire(reason),
    );
  }

  send(message: Uint8Array): boolean {
    if (this.#isClosed || this.#hasEnded) return false;
    this.#hasSent = true;
    this.#toServer.push(this.#link.copiesMessages ? message.slice() : message);
    this.#isBlocked = this.#toServer.length >= this.#link.windowMessages;
    return !this.#isBlocked;
  }

  end(): void {
    if (this.#isClosed || this.#hasEnded) return;
    this.#hasEnded = true;
    this.#toServer.push("end");
  }

  cancel(cause: unknown): void {
    if (this.#isClosed) return;
    this.#toServer.push("cancel");
    this.#close({ code: GRPC.CANCELLED, message: "the caller cancelled", origin: "caller", cause });
  }

  /** Simulates a lost connection: notifies both sides and drops messages in flight. */
  abort(message: string, cause?: unknown): void {
    if (this.#isClosed) return;
    this.#toServer.clear();
    this.#server.disconnect();
    this.#close({ code: GRPC.UNAVAILABLE, message, origin: "transport", cause });
  }

  /** Delivers the messages that were queued while the link state was `"silent"`. */
  resume(): void {
    this.#toServer.resume();
    this.#toClient.resume();
  }

  #expire(reason: unknown): void {
    if (this.#isClosed) return;
    this.#toServer.push("cancel");
    const isAbort = this.#options.deadline.isAborted;
    this.#close({
      code: isAbort ? GRPC.CANCELLED : GRPC.DEADLINE_EXCEEDED,
      message: isAbort ? "the caller aborted" : "deadline exceeded",
      origin: "caller",
      cause: reason,
    });
  }

  #deliverToServer(item: ServerBoundItem): void {
    if (item === "open") {
      const service = this.#link.serviceOf();
      if (service === undefined) return this.#reject();
      this.#server.open(service);
    } else if (item === "end") this.#server.receiveEnd();
    else if (item === "cancel") this.#server.disconnect();
    else this.#server.receive(item);
    if (this.#isBlocked && this.#toServer.length === 0 && !this.#isClosed) {
      this.#isBlocked = false;
      this.#handlers.onDrain?.();
    }
  }

  #reject(): void {
    if (this.#isClosed) return;
    this.#toServer.clear();
    this.#hasSent = false;
    this.#close({
      code: GRPC.UNAVAILABLE,
      message: "connection refused",
      origin: "transport",
      isAbsent: true,
    });
  }

  #receive(item: ClientBoundItem): void {
    if (this.#isClosed) return;
    if (!this.#hasHeaders) {
      this.#hasHeaders = true;
      this.#handlers.onHeaders?.(NO_METADATA);
    }
    if (item instanceof Uint8Array) {
      const limit = this.#options.maxMessageBytes ?? Infinity;
      if (item.length <= limit) this.#handlers.onMessage(item);
      else if (this.#handlers.onLargeMessage === undefined) return this.#failTooLarge(item.length, limit);
      else {
        const sink = this.#handlers.onLargeMessage(item.length);
        for (let pos = 0; pos < item.length; pos += CHUNK_BYTES) sink(item.subarray(pos, pos + CHUNK_BYTES));
      }
      this.#server.onDrained();
      return;
    }
    const { status } = item;
    this.#finish({
      code: status.code,
      message: status.message,
      trailers: status.trailers ?? NO_METADATA,
      origin: "peer",
      // An unimplemented method was not executed.
      isMaybeExecuted: status.code !== GRPC.UNIMPLEMENTED,
      connection: this.connection,
    });
  }

  #failTooLarge(size: number, limit: number): void {
    this.#toServer.push("cancel");
    const message = `a message of ${size} bytes was refused, the limit is ${limit}`;
    const cause = new TikvError("too-large", `Cannot receive: ${message}`);
    this.#toClient.clear();
    this.#finish({
      ...this.#baseStatus(),
      code: GRPC.RESOURCE_EXHAUSTED,
      message,
      origin: "transport",
      cause,
    });
  }

  /** Closes the client side. `onClose` runs in a microtask. */
  #close(status: Pick<WireStatus, "code" | "message" | "origin" | "cause" | "isAbsent">): void {
    this.#isClosed = true;
    this.#stopDeadline();
    this.#toClient.clear();
    this.#settle();
    const end = { ...this.#baseStatus(), ...status };
    microtask(() => this.#handlers.onClose(end));
  }

  #finish(status: WireStatus): void {
    this.#isClosed = true;
    this.#stopDeadline();
    this.#settle();
    this.#handlers.onClose(status);
  }

  #settle(): void {
    this.#connectionCalls.delete(this);
    this.#link.onSettled(this);
  }

  #baseStatus(): Pick<WireStatus, "trailers" | "isMaybeExecuted" | "connection"> {
    return { trailers: NO_METADATA, isMaybeExecuted: this.#hasSent, connection: this.connection };
  }
}

/** The server side. Converts a service's exceptions to INTERNAL. */
class MemoryServerCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly localAddress: string;
  readonly timeoutMs: number | undefined;
  readonly #link: CallNetwork;
  readonly #toClient: Pipe<ClientBoundItem>;
  #handlers: ServerHandlers | undefined;
  // Created lazily, since most services never read the signal.
  #controller: AbortController | undefined;
  #isFinished = false;
  #isDisconnected = false;
  #isBlocked = false;

  constructor(target: CallTarget, options: WireOptions, link: CallNetwork, toClient: Pipe<ClientBoundItem>) {
    this.path = target.path;
    this.localAddress = target.address;
    this.metadata = options.metadata ?? NO_METADATA;
    this.timeoutMs = options.deadline.at === Infinity ? undefined : options.deadline.remainingMs();
    this.#link = link;
    this.#toClient = toClient;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#isDisconnected) this.#controller.abort(disconnectError());
    return this.#controller.signal;
  }

  send(message: Uint8Array): boolean {
    if (this.#isFinished) return false;
    this.#toClient.push(this.#link.copiesMessages ? message.slice() : message);
    this.#isBlocked = this.#toClient.length >= this.#link.windowMessages;
    return !this.#isBlocked;
  }

  end(status?: ServerStatus): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#toClient.push({ status: status ?? { code: GRPC.OK, message: "" } });
  }

  open(service: Service): void {
    this.#guard(() => {
      this.#handlers = service(this);
      if (this.#handlers === undefined) {
        this.end({ code: GRPC.UNIMPLEMENTED, message: `unknown method ${this.path}` });
      }
    });
  }

  receive(message: Uint8Array): void {
    if (!this.#isFinished) this.#guard(() => this.#handlers?.onMessage(message));
  }

  receiveEnd(): void {
    if (!this.#isFinished) this.#guard(() => this.#handlers?.onEnd?.());
  }

  /** Called when the client cancels or disconnects. */
  disconnect(): void {
    if (this.#isDisconnected) return;
    this.#isDisconnected = true;
    this.#isFinished = true;
    this.#controller?.abort(disconnectError());
  }

  onDrained(): void {
    if (!this.#isBlocked || this.#toClient.length > 0 || this.#isFinished) return;
    this.#isBlocked = false;
    this.#guard(() => this.#handlers?.onDrain?.());
  }

  #guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.end({ code: GRPC.INTERNAL, message: `the service threw: ${String(error)}` });
    }
  }
}

function disconnectError(): TikvError {
  return new TikvError("connection", "Cannot respond: the caller disconnected");
}

/** Like `Deadline.onExpired()`, but never calls back synchronously. */
function onExpiredAsync(deadline: Deadline, action: string, callback: (reason: unknown) => void): () => void {
  if (deadline.at === Infinity && deadline.signal === undefined) return () => {};
  if (!deadline.isExpired()) return deadline.onExpired(action, callback);
  let isStopped = false;
  microtask(() => {
    if (!isStopped) deadline.onExpired(action, callback);
  });
  return () => {
    isStopped = true;
  };
}

export interface PipeConfig {
  readonly clock: Clock;
  /** The next message's latency; with 0 it is delivered through {@linkcode PipeConfig.defer}. */
  delayMs(): number;
  /** Schedules an asynchronous delivery. */
  defer(deliver: () => void): void;
  /** While true, messages stay queued, as in a socket buffer. */
  isPaused(): boolean;
}

/** One direction of an in-memory stream. Delivers items asynchronously and in order. */
class Pipe<T> {
  readonly #link: PipeConfig;
  readonly #deliver: (item: T) => void;
  #queue: T[] = [];
  #head = 0;
  // The arrival time of each queued item.
  #arrivalTimes: number[] = [];
  #lastArrivalAt = -Infinity;
  #isScheduled = false;
  #timer: Timer | undefined;

  constructor(link: PipeConfig, deliver: (item: T) => void) {
    this.#link = link;
    this.#deliver = deliver;
  }

  get length(): number {
    return this.#queue.length - this.#head;
  }

  push(item: T): void {
    const now = this.#link.clock.now();
    // Preserve order even if this item has a shorter delay.
    this.#lastArrivalAt = Math.max(this.#lastArrivalAt, now + this.#link.delayMs());
    this.#queue.push(item);
    this.#arrivalTimes.push(this.#lastArrivalAt);
    this.#schedule();
  }

  /** Resumes paused delivery. */
  resume(): void {
    this.#schedule();
  }

  clear(): void {
    this.#queue = [];
    this.#arrivalTimes = [];
    this.#head = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#timer !== undefined || this.length === 0) return;
    const waitMs = (this.#arrivalTimes[this.#head] ?? 0) - this.#link.clock.now();
    if (waitMs <= 0) {
      this.#isScheduled = true;
      this.#link.defer(this.#run);
    } else {
      this.#timer = this.#link.clock.timer(waitMs, this.#run);
    }
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    this.#timer = undefined;
    try {
      while (this.#head < this.#queue.length && !this.#link.isPaused()) {
        if ((this.#arrivalTimes[this.#head] ?? 0) > this.#link.clock.now()) break;
        const item = this.#queue[this.#head] as T;
        this.#head++;
        if (this.#head === this.#queue.length) {
          this.#queue = [];
          this.#arrivalTimes = [];
          this.#head = 0;
        }
        this.#deliver(item);
      }
    } finally {
      // Keep delivering even if the receiver threw.
      if (!this.#link.isPaused()) this.#schedule();
    }
  };
}

/** Mimics the size of an HTTP/2 DATA frame. */
const CHUNK_BYTES = 16 * 1024;
