// SPDX-License-Identifier: Apache-2.0
// Runs generated Connect clients over a `Transport`: `createClient(PD, createConnectTransport(...))`.

import type {
  DescMessage,
  DescMethodStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { StreamResponse, Transport as ConnectTransport, UnaryResponse } from "@connectrpc/connect";
import type { Clock } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import { TikvError } from "../errors.ts";
import { errorOfStatus, GRPC } from "./grpc_status.ts";
import type { Endpoint, Metadata, Transport, WireOptions, WireStatus, WireStream } from "./transport.ts";

export interface ConnectTransportOptions {
  /** The clock that enforces each call's `timeoutMs`. */
  readonly clock: Clock;
  readonly maxMessageBytes?: number | undefined;
  /**
   * Maximum unread bytes per stream. `Transport` has no receive backpressure, so a reader that lags further
   * fails with `overloaded`.
   * @default {67108864}
   */
  readonly maxQueuedBytes?: number | undefined;
}

/**
 * Adapts a `Transport` to Connect's transport interface.
 *
 * Calls reject with an `RpcError`, or with the signal's reason after an abort. Returning early from a
 * stream's iterator cancels the call, but `createClient` clients do not forward that, so their callers must
 * abort the signal.
 * @param endpoint called for each RPC, so that the service can change address
 */
export function createConnectTransport(
  transport: Transport,
  endpoint: () => Endpoint,
  options: ConnectTransportOptions,
): ConnectTransport {
  const wireOptions = (
    signal: AbortSignal | undefined,
    timeoutMs: number | undefined,
    header: HeadersInit | undefined,
  ): WireOptions => {
    const { clock, maxMessageBytes } = options;
    const deadline = timeoutMs === undefined
      ? new Deadline(clock, Infinity, signal)
      : Deadline.after(clock, timeoutMs, signal);
    return { deadline, metadata: toMetadata(header), maxMessageBytes };
  };
  return {
    async unary<I extends DescMessage, O extends DescMessage>(
      method: DescMethodUnary<I, O>,
      signal: AbortSignal | undefined,
      timeoutMs: number | undefined,
      requestHeader: HeadersInit | undefined,
      input: MessageInitShape<I>,
    ): Promise<UnaryResponse<I, O>> {
      const target = endpoint();
      const callOptions = wireOptions(signal, timeoutMs, requestHeader);
      const response = await transport.unary(
        target,
        pathOf(method),
        encode(method.input, input),
        callOptions,
      );
      let header: Headers | undefined;
      let trailer: Headers | undefined;
      return {
        stream: false,
        service: method.parent,
        method,
        // Built lazily, since few callers read the headers or trailers.
        get header(): Headers {
          return header ??= new Headers(response.headers);
        },
        get trailer(): Headers {
          return trailer ??= new Headers(response.trailers);
        },
        message: decode(method.output, response.message, target),
      };
    },
    stream<I extends DescMessage, O extends DescMessage>(
      method: DescMethodStreaming<I, O>,
      signal: AbortSignal | undefined,
      timeoutMs: number | undefined,
      header: HeadersInit | undefined,
      input: AsyncIterable<MessageInitShape<I>>,
    ): Promise<StreamResponse<I, O>> {
      const target = endpoint();
      const callOptions = wireOptions(signal, timeoutMs, header);
      const call = new StreamCall(
        transport,
        target,
        method,
        callOptions,
        options.maxQueuedBytes ?? 64 * 1024 * 1024,
      );
      call.pump(input);
      return call.response;
    },
  };
}

/**
 * One streaming call. It ends on the peer's status, the reader's `return()`, an input error or the deadline;
 * the first of these stops the input and cancels the call.
 */
class StreamCall<I extends DescMessage, O extends DescMessage> {
  readonly response: Promise<StreamResponse<I, O>>;
  readonly #method: DescMethodStreaming<I, O>;
  readonly #target: Endpoint;
  readonly #deadline: Deadline;
  readonly #maxQueuedBytes: number;
  readonly #stream: WireStream;
  readonly #trailer = new Headers();
  readonly #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #end: { readonly error?: unknown } | undefined;
  #stopInput: (() => void) | undefined;
  #onDrain: (() => void) | undefined;
  #wakeReader: (() => void) | undefined;

  constructor(
    transport: Transport,
    target: Endpoint,
    method: DescMethodStreaming<I, O>,
    options: WireOptions,
    maxQueuedBytes: number,
  ) {
    this.#method = method;
    this.#target = target;
    this.#deadline = options.deadline;
    this.#maxQueuedBytes = maxQueuedBytes;
    const responseResolvers = Promise.withResolvers<StreamResponse<I, O>>();
    this.response = responseResolvers.promise;
    const open = (headers: Metadata): void =>
      responseResolvers.resolve({
        stream: true,
        service: method.parent,
        method,
        header: new Headers(headers),
        trailer: this.#trailer,
        message: { [Symbol.asyncIterator]: () => this.#iterator() },
      });
    this.#stream = transport.stream(target, pathOf(method), {
      onHeaders: open,
      onMessage: (message) => {
        open({});
        this.#receive(message);
      },
      onDrain: () => this.#onDrain?.(),
      onClose: (status) => {
        const error = this.#toError(status);
        for (const [name, value] of Object.entries(status.trailers)) this.#trailer.append(name, value);
        if (error === undefined) open({});
        else responseResolvers.reject(error);
        this.#close(error === undefined ? {} : { error });
      },
    }, options);
  }

  /** Sends the input's messages, with backpressure. */
  pump(input: AsyncIterable<MessageInitShape<I>>): void {
    const iterator = input[Symbol.asyncIterator]();
    this.#stopInput = () => {
      this.#onDrain?.();
      // Errors from the input's cleanup do not affect the call.
      iterator.return?.().then(undefined, () => {});
    };
    const run = async (): Promise<void> => {
      for (;;) {
        const next = await iterator.next();
        if (this.#end !== undefined) return;
        if (next.done === true) return this.#stream.end();
        if (this.#stream.send(encode(this.#method.input, next.value))) continue;
        await new Promise<void>((resolve) => {
          this.#onDrain = resolve;
        });
        if (this.#end !== undefined) return;
      }
    };
    run().catch((error) => this.#fail(error));
  }

  #receive(bytes: Uint8Array): void {
    if (this.#end !== undefined) return;
    this.#queuedBytes += bytes.length;
    if (this.#queuedBytes > this.#maxQueuedBytes) {
      const detail =
        `${this.#queuedBytes} bytes are queued for the reader, ${this.#maxQueuedBytes} are allowed`;
      return this.#fail(new TikvError("overloaded", `Cannot read ${this.#method.name}: ${detail}`));
    }
    // Copy, because a queued view would retain its whole receive buffer.
    this.#queue.push(bytes.slice());
    this.#wakeReader?.();
  }

  #toError(status: WireStatus): unknown {
    if (status.code === GRPC.OK) return undefined;
    if (this.#end?.error !== undefined) return this.#end.error;
    if (status.origin === "caller" && this.#deadline.isAborted) return this.#deadline.signal?.reason;
    return errorOfStatus(status, pathOf(this.#method), this.#target.address);
  }

  #fail(error: unknown): void {
    this.#close({ error });
    this.#stream.cancel(error);
  }

  #close(end: { readonly error?: unknown }): void {
    if (this.#end !== undefined) return;
    this.#end = end;
    this.#stopInput?.();
    this.#wakeReader?.();
  }

  #iterator(): AsyncIterator<MessageShape<O>, undefined> {
    const doneResult = { done: true, value: undefined } as const;
    return {
      next: async () => {
        while (this.#queue.length === 0) {
          if (this.#end?.error !== undefined) throw this.#end.error;
          if (this.#end !== undefined) return doneResult;
          await new Promise<void>((resolve) => {
            this.#wakeReader = resolve;
          });
        }
        const bytes = this.#queue.shift() as Uint8Array;
        this.#queuedBytes -= bytes.length;
        try {
          return { done: false, value: decode(this.#method.output, bytes, this.#target) };
        } catch (error) {
          this.#fail(error);
          throw error;
        }
      },
      return: () => {
        this.#queue.length = 0;
        const isOpen = this.#end === undefined;
        this.#close({});
        if (isOpen) {
          this.#stream.cancel(new TikvError("connection", `The reader of ${this.#method.name} was closed`));
        }
        return Promise.resolve(doneResult);
      },
    };
  }
}

export function pathOf(method: DescMethodUnary | DescMethodStreaming): string {
  return `/${method.parent.typeName}/${method.name}`;
}

export function encode<I extends DescMessage>(desc: I, input: MessageInitShape<I>): Uint8Array {
  return toBinary(desc, create(desc, input));
}

export function decode<O extends DescMessage>(
  desc: O,
  bytes: Uint8Array,
  endpoint: Endpoint,
): MessageShape<O> {
  try {
    return fromBinary(desc, bytes);
  } catch (cause) {
    const detail = `${bytes.length} bytes from ${endpoint.address} are not a valid ${desc.typeName}`;
    throw new TikvError("protocol", `Cannot decode the response: ${detail}`, { cause });
  }
}

function toMetadata(header: HeadersInit | undefined): Metadata {
  const metadata: Record<string, string> = {};
  if (header !== undefined) {
    new Headers(header).forEach((value, name) => {
      metadata[name] = value;
    });
  }
  return metadata;
}
