// SPDX-License-Identifier: Apache-2.0

import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { ErrorType } from "../../../gen/pdpb_pb.ts";
import type { Transport as ConnectTransport } from "@connectrpc/connect";
import { Code, ConnectError } from "@connectrpc/connect";
import type { Environment } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Tracing } from "../../async/operation/tracing.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { attributesOfServer } from "../../observe/tracer.ts";
import { createConnectTransport } from "../../rpc/connect_transport.ts";
import { errorOfStatus } from "../../rpc/grpc_status.ts";
import type { HttpRequest, Metadata, Transport } from "../../rpc/transport.ts";
import { withGeneratedMethods } from "../control_transport.ts";
import { answerOfHttp, errorOfRefusal, type PdRefusal, withPdKind } from "../errors.ts";

/** Carries calls to PD: one transport for every address, or one for each. */
export type ControlTransport = ConnectTransport | ((address: string) => ConnectTransport);

/** Options of a new {@linkcode PdChannel}. */
export interface PdChannelOptions {
  readonly transport: Transport;
  /** Used for everything instead of `transport` when given. */
  readonly controlTransport?: ControlTransport | undefined;
  readonly environment: Environment;
  readonly observe: Observer;
  readonly maxResponseBytes: number;
  /** Shows each request. */
  readonly tracing?: Tracing | undefined;
}

/** Options of one call. */
export interface PdUnaryOptions {
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
}

/** What a Connect transport wants to know of a call. */
interface ConnectCall {
  readonly signal: AbortSignal | undefined;
  readonly timeoutMs: number | undefined;
  readonly metadata: Metadata | undefined;
}

/** One request to one member of PD: no retries, no choice of member. */
export class PdChannel {
  readonly #options: PdChannelOptions;
  readonly #connects = new Map<string, ConnectTransport>();

  constructor(options: PdChannelOptions) {
    this.#options = options;
  }

  /**
   * Calls a member. Rejects with the error of the status, with a `PdError` when the answer is a
   * refusal, and with the signal's own reason after an abort.
   */
  unary<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: PdUnaryOptions,
  ): Promise<MessageShape<O>> {
    return this.#ask(address, method, options, async ({ signal, timeoutMs, metadata }) => {
      const { message } = await this.connect(address).unary(method, signal, timeoutMs, metadata, request);
      return message;
    });
  }

  /** Opens a stream for one message there and one back. It rejects as `unary()` does. */
  exchange<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
    options: PdUnaryOptions,
  ): Promise<MessageShape<O>> {
    return this.#ask(address, method, options, async ({ signal, timeoutMs, metadata }) => {
      const connect = this.connect(address);
      const replies = await connect.stream(method, signal, timeoutMs, metadata, once(request));
      for await (const message of replies.message) return message;
      throw new TikvError("connection", `RPC error (${method.name} to ${address}): PD ended the stream`);
    });
  }

  /** Sends a plain HTTP request, and reads the JSON of the answer. It rejects as `unary()` does. */
  async http(address: string, request: HttpRequest, options: PdUnaryOptions): Promise<unknown> {
    const { transport, maxResponseBytes: maxMessageBytes } = this.#options;
    const method = nameOfHttp(request);
    if (transport.http === undefined) {
      throw new TikvError("unsupported", `Cannot call ${method}: the given transport has no plain HTTP`);
    }
    const send = transport.http.bind(transport);
    return await this.#told(address, method, options, async () => {
      const endpoint = { address, kind: "pd" } as const;
      const reply = await send(endpoint, request, { ...options, maxMessageBytes });
      return answerOfHttp(reply, { method, address });
    });
  }

  /** One call over gRPC, with its refusals and errors in our own words. */
  async #ask<T extends object>(
    address: string,
    method: { readonly name: string },
    options: PdUnaryOptions,
    call: (how: ConnectCall) => Promise<T>,
  ): Promise<T> {
    const { deadline, metadata } = options;
    return await this.#told(address, method.name, options, async () => {
      try {
        const remainingMs = deadline.remainingMs();
        const timeoutMs = remainingMs === Infinity ? undefined : remainingMs;
        const message = await call({ signal: deadline.signal, timeoutMs, metadata });
        const refusal = errorOfRefusal(refusalOf(message), { method: method.name, address });
        if (refusal !== undefined) throw refusal;
        return message;
      } catch (error) {
        if (deadline.isAborted) throw deadline.signal?.reason;
        throw withPdKind(errorOfConnect(error, method, address));
      }
    });
  }

  /** Does a call that has time left, and tells how it ended. */
  async #told<T>(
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
      const answer = await (tracing === undefined ? call() : tracing.run(method, {
        isCall: true,
        attributes: { "rpc.method": method, ...attributesOfServer(address) },
        work: call,
      }));
      isError = false;
      return answer;
    } finally {
      const durationMs = clock.now() - startedAt;
      observe({ type: "rpc", method, address, peer: "pd", durationMs, isError });
    }
  }

  /** The Connect transport of a member. */
  connect(address: string): ConnectTransport {
    const { controlTransport, transport, environment, maxResponseBytes } = this.#options;
    let connect = this.#connects.get(address);
    if (connect === undefined) {
      connect = controlTransport === undefined
        ? createConnectTransport(transport, () => ({ address, kind: "pd" }), {
          clock: environment.clock,
          maxMessageBytes: maxResponseBytes,
        })
        : withGeneratedMethods(
          typeof controlTransport === "object" ? controlTransport : controlTransport(address),
        );
      this.#connects.set(address, connect);
    }
    return connect;
  }
}

/** A stream of one message; a generator, because transports call `throw()` on their input. */
export async function* once<T>(message: T): AsyncGenerator<T, void> {
  yield message;
}

/**
 * What events and errors call a plain HTTP request: without keys, which are in the query or behind `/key/`, and the
 * same for all regions, as what is measured is sorted by it.
 */
export function nameOfHttp({ method, target }: HttpRequest): string {
  const path = target.replace(/\?.*/, "").replace(/\/key\/.*/, "/key/{key}").replace(
    /\/\d+(?=\/|$)/g,
    "/{id}",
  );
  return `${method} ${path}`;
}

/** Turns what a Connect transport of the caller rejects with into our own errors. */
export function errorOfConnect(error: unknown, method: { readonly name: string }, address: string): unknown {
  if (TikvError.is(error) || !(error instanceof ConnectError)) return error;
  // Transports differ in how they name a lost connection (runtimes.md 1.1), so these are all one.
  const isLost = error.code === Code.Canceled || error.code === Code.Aborted ||
    error.code === Code.Unavailable;
  return errorOfStatus(
    {
      code: error.code,
      message: error.rawMessage,
      trailers: {},
      origin: isLost ? "transport" : "peer",
      isMaybeExecuted: true,
      cause: error,
    },
    method.name,
    address,
  );
}

/** Most answers carry the refusal in a header; those about the configuration in a field of their own. */
function refusalOf(message: object): PdRefusal | undefined {
  // The data mode probe goes to a store, whose `error` is a key error for the caller to read.
  if ("$typeName" in message && message.$typeName === "kvrpcpb.ScanResponse") return undefined;
  const refusal = headerErrorOf(message);
  // The timestamp service numbers its errors in another way. Their texts say more than the numbers.
  const isOfService = "$typeName" in message && String(message.$typeName).startsWith("tsopb.");
  return isOfService && refusal !== undefined && refusal.type !== ErrorType.OK
    ? { type: ErrorType.UNKNOWN, message: refusal.message }
    : refusal;
}

function headerErrorOf(message: object): PdRefusal | undefined {
  if ("header" in message) return (message.header as { readonly error?: PdRefusal } | undefined)?.error;
  return "error" in message ? message.error as PdRefusal | undefined : undefined;
}
