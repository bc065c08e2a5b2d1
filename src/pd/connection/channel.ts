// SPDX-License-Identifier: Apache-2.0

import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { ErrorType } from "../../../gen/pdpb_pb.ts";
import { Code, ConnectError, type Transport as ConnectTransport } from "@connectrpc/connect";
import type { IdleDetector } from "../../async/time/idle_detector.ts";
import type { Settings } from "../../config/settings.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Tracing } from "../../async/operation/tracing.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { TikvError } from "../../errors.ts";
import type { PdAddresses } from "./address.ts";
import { serverAttributes } from "../../observe/tracer.ts";
import { decode, encode, pathOf } from "../../rpc/connect_transport.ts";
import { MAX_TIMEOUT_VALUE } from "../../rpc/grpc_metadata.ts";
import { errorOfStatus, GRPC } from "../../rpc/grpc_status.ts";
import type { CachingTransport } from "../../rpc/metadata_cache.ts";
import type { Endpoint, HttpRequest, Metadata, Transport, WireOptions } from "../../rpc/transport.ts";
import { headerToError, parseHttpResponse, type PdHeaderError, withPdKind } from "../errors.ts";
import { generatedMethod } from "../../../gen/lazy.ts";
import type { CallScope } from "./call_scope.ts";
import { RecentLatency } from "./recent_latency.ts";

/** A Connect transport for PD calls, or a function that returns one per address. */
export type ControlTransport = ConnectTransport | ((address: string) => ConnectTransport);

/** The settings and dependencies shared by `PdConnection`, `PdChannel` and `Members`. */
export interface PdConnectionConfig extends Settings {
  readonly endpoints: PdAddresses;
  readonly isTls: boolean;
  /** Carries gRPC calls unless `controlTransport` is set, and all HTTP requests. */
  readonly transport: CachingTransport;
  readonly idleDetector: IdleDetector | undefined;
  readonly tracing: Tracing | undefined;
  /** Lets followers serve region lookups. */
  readonly allowFollowers?: boolean | undefined;
}

export interface PdUnaryOptions {
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
  /** The last response to the same request. If it repeats, it is not decoded again, so it must not be modified. */
  readonly last?: Partial<LastResponse> | undefined;
}

export interface LastResponse {
  bytes: Uint8Array;
  message: object;
}

/** Sends single requests to a given PD member, without retries or routing. */
export class PdChannel {
  /** The latency of the fastest successful call so far. */
  lowestLatencyMs: number | undefined;
  /** The latency of the timestamp requests, whose responses take PD almost no time. */
  readonly timestampLatency: RecentLatency = new RecentLatency();
  readonly #options: PdConnectionConfig;
  readonly #controlTransports = new Map<string, ConnectTransport>();

  constructor(options: PdConnectionConfig) {
    this.#options = options;
  }

  /**
   * Makes a unary call. Rejects with the gRPC status error, a `PdError` if the response header has an error,
   * or the abort reason.
   */
  unary<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: PdUnaryOptions,
  ): Promise<MessageShape<O>> {
    const { transport, maxResponseBytes: maxMessageBytes } = this.#options;
    const { deadline, metadata } = options;
    return this.#grpc(address, method, options, async () => {
      const control = this.control(address);
      if (control !== undefined) {
        return (await control.unary(method, deadline.signal, timeoutOf(deadline), metadata, request)).message;
      }
      const endpoint = { address, kind: "pd" } as const;
      const wireOptions = { deadline, metadata, maxMessageBytes };
      const response = await transport.unary(
        endpoint,
        pathOf(method),
        encode(method.input, request),
        wireOptions,
      );
      const { last = {} } = options;
      if (last.bytes === undefined || !equalBytes(last.bytes, response.message)) {
        last.message = decode(method.output, response.message, endpoint);
        last.bytes = response.message;
      }
      return last.message as MessageShape<O>;
    });
  }

  /** Sends one message on a new stream and returns the first response. Rejects like `unary()`. */
  exchange<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
    options: PdUnaryOptions,
  ): Promise<MessageShape<O>> {
    const { transport, maxResponseBytes: maxMessageBytes } = this.#options;
    const { deadline, metadata } = options;
    return this.#grpc(address, method, options, async () => {
      const control = this.control(address);
      if (control === undefined) {
        const endpoint = { address, kind: "pd" } as const;
        const wireOptions = { deadline, metadata, maxMessageBytes };
        const message = encode(method.input, request);
        const response = await firstResponse(
          transport,
          { endpoint, path: pathOf(method), message },
          wireOptions,
        );
        if (response !== undefined) return decode(method.output, response, endpoint);
      } else {
        const input = singleMessage(request);
        const stream = await control.stream(method, deadline.signal, timeoutOf(deadline), metadata, input);
        for await (const message of stream.message) return message;
      }
      throw new TikvError("connection", `RPC error (${method.name} to ${address}): PD ended the stream`);
    });
  }

  /** Sends an HTTP request and parses the JSON response. Rejects like `unary()`. */
  async http(address: string, request: HttpRequest, options: PdUnaryOptions): Promise<unknown> {
    const { transport, maxResponseBytes: maxMessageBytes } = this.#options;
    const method = httpMethodLabel(request);
    if (transport.http === undefined) {
      throw new TikvError("unsupported", `Cannot call ${method}: the given transport has no plain HTTP`);
    }
    const send = transport.http.bind(transport);
    return await this.#instrument(address, method, options, async () => {
      const endpoint = { address, kind: "pd" } as const;
      const response = await send(endpoint, request, { ...options, maxMessageBytes });
      return parseHttpResponse(response, { method, address });
    });
  }

  /** Makes a gRPC call, and converts Connect errors and header errors to `TikvError`s. */
  #grpc<T extends object>(
    address: string,
    method: { readonly name: string },
    options: PdUnaryOptions,
    call: () => Promise<T>,
  ): Promise<T> {
    const { deadline } = options;
    return this.#instrument(address, method.name, options, async () => {
      try {
        const message = await call();
        const headerError = headerToError(responseErrorOf(message), { method: method.name, address });
        if (headerError !== undefined) throw headerError;
        return message;
      } catch (error) {
        if (deadline.isAborted) throw deadline.signal?.reason;
        throw withPdKind(fromConnectError(error, method, address));
      }
    });
  }

  /** Checks the deadline, runs the call in a span and emits an `rpc` event. */
  async #instrument<T>(
    address: string,
    method: string,
    { deadline }: PdUnaryOptions,
    call: () => Promise<T>,
  ): Promise<T> {
    const { observe, environment: { clock }, tracing } = this.#options;
    const startedAt = clock.now();
    let isError = true;
    try {
      deadline.throwIfExpired(`call ${method} at ${address}`);
      const response = await (tracing === undefined ? call() : tracing.run(method, {
        isClient: true,
        attributes: { "rpc.method": method, ...serverAttributes(address) },
        work: call,
      }));
      isError = false;
      return response;
    } finally {
      const durationMs = clock.now() - startedAt;
      if (!isError) this.lowestLatencyMs = Math.min(this.lowestLatencyMs ?? durationMs, durationMs);
      observe({ type: "rpc", method, address, peer: "pd", durationMs, isError });
    }
  }

  /** Returns the user's `controlTransport` for a member, if there is one. */
  control(address: string): ConnectTransport | undefined {
    const { controlTransport } = this.#options;
    if (controlTransport === undefined) return undefined;
    const control = this.#controlTransports.get(address) ??
      withGeneratedMethods(
        typeof controlTransport === "object" ? controlTransport : controlTransport(address),
      );
    this.#controlTransports.set(address, control);
    return control;
  }
}

/** Sends one message on a new stream, and cancels it after the first response. Undefined if none arrives. */
async function firstResponse(
  transport: Transport,
  { endpoint, path, message }: {
    readonly endpoint: Endpoint;
    readonly path: string;
    readonly message: Uint8Array;
  },
  options: WireOptions,
): Promise<Uint8Array | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | undefined>();
  const stream = transport.stream(endpoint, path, {
    // Copy, because a view would retain its whole receive buffer.
    onMessage: (response) => resolve(response.slice()),
    onClose: (status) =>
      status.code === GRPC.OK ? resolve(undefined) : reject(errorOfStatus(status, path, endpoint.address)),
  }, options);
  stream.send(message);
  stream.end();
  const response = await promise;
  stream.cancel(new TikvError("connection", `The reader of ${path} was closed`));
  return response;
}

/** Returns the timeout of a Connect call. It becomes `grpc-timeout`, which must be an integer of at most eight digits. */
function timeoutOf(deadline: Deadline): number | undefined {
  const ms = Math.max(1, Math.ceil(deadline.remainingMs()));
  return ms <= MAX_TIMEOUT_VALUE ? ms : undefined;
}

/**
 * Returns a one-message request stream. It must be a generator, because transports call `throw()` on their
 * input.
 */
export async function* singleMessage<T>(message: T): AsyncGenerator<T, void> {
  yield message;
}

/**
 * Names an HTTP request for events and errors. Keys (in the query or after `/key/`) and IDs are removed,
 * because the name is a metric label.
 */
export function httpMethodLabel({ method, target }: HttpRequest): string {
  const path = target.replace(/\?.*/, "").replace(/\/key\/.*/, "/key/{key}").replace(
    /\/\d+(?=\/|$)/g,
    "/{id}",
  );
  return `${method} ${path}`;
}

/** Converts a custom Connect transport's error to a `TikvError`. */
export function fromConnectError(
  error: unknown,
  method: { readonly name: string },
  address: string,
): unknown {
  if (TikvError.is(error) || !(error instanceof ConnectError)) return error;
  // Transports report a lost connection with any of these codes.
  const isConnectionLost = error.code === Code.Canceled || error.code === Code.Aborted ||
    error.code === Code.Unavailable;
  return errorOfStatus(
    {
      code: error.code,
      message: error.rawMessage,
      trailers: {},
      origin: isConnectionLost ? "transport" : "peer",
      isMaybeExecuted: true,
      cause: error,
    },
    method.name,
    address,
  );
}

/** Most responses carry their error in the header; global config responses have a top-level field. */
function responseErrorOf(message: object): PdHeaderError | undefined {
  // The data mode probe sends KvScan to a store. That response's `error` is a key error, which the caller
  // handles.
  if ("$typeName" in message && message.$typeName === "kvrpcpb.ScanResponse") return undefined;
  const headerError = headerErrorOf(message);
  // The TSO microservice numbers its error types differently, so classify by message.
  const isTsoService = "$typeName" in message && String(message.$typeName).startsWith("tsopb.");
  return isTsoService && headerError !== undefined && headerError.type !== ErrorType.OK
    ? { type: ErrorType.UNKNOWN, message: headerError.message }
    : headerError;
}

function headerErrorOf(message: object): PdHeaderError | undefined {
  if ("header" in message) return (message.header as { readonly error?: PdHeaderError } | undefined)?.error;
  return "error" in message ? message.error as PdHeaderError | undefined : undefined;
}

/**
 * Wraps a user's Connect transport and replaces compact method descriptors with the generated ones, because
 * an interceptor may compare them with those of `@tikv/client/proto`.
 */
function withGeneratedMethods(transport: ConnectTransport): ConnectTransport {
  return {
    unary: (method, ...args) => transport.unary(generatedMethod(method), ...args),
    stream: (method, ...args) => transport.stream(generatedMethod(method), ...args),
  };
}

/**
 * Sends reads to every seed in parallel with member discovery, which saves a round trip if one of the seeds
 * is the leader. The next call of the same method consumes the response, so that call must have an identical
 * request.
 */
export class PrefetchedResponses {
  readonly #channel: PdChannel;
  readonly #scope: CallScope;
  readonly #responses = new Map<DescMethodUnary, ReadonlyMap<string, Promise<unknown>>>();

  constructor(channel: PdChannel, scope: CallScope) {
    this.#channel = channel;
    this.#scope = scope;
  }

  /** Sends one attempt to each seed. */
  send<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { seeds, deadline }: { readonly seeds: readonly string[]; readonly deadline: Deadline },
  ): void {
    const sendTo = (address: string): Promise<unknown> =>
      this.#scope.run(
        deadline,
        `call ${method.name} of PD`,
        (deadline) => this.#channel.unary(address, method, request, { deadline }),
      )
        // Ignore errors: followers reject the request. If the leader failed too, the regular call resends it
        // and reports the error.
        .catch(() => undefined);
    this.#responses.set(method, new Map(seeds.map((address) => [address, sendTo(address)])));
  }

  /**
   * Returns the leader's prefetched response and discards all responses for the method. The promise resolves
   * to undefined if the request failed.
   */
  take<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    leader: string,
  ): Promise<MessageShape<O> | undefined> | undefined {
    const response = this.#responses.get(method)?.get(leader);
    this.#responses.delete(method);
    return response as Promise<MessageShape<O> | undefined> | undefined;
  }

  clear(): void {
    this.#responses.clear();
  }
}
