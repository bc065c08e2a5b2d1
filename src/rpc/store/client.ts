// SPDX-License-Identifier: Apache-2.0

import type { Work } from "../../async/operation/work.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { onResponseOverdue } from "../../async/time/pending_io.ts";
import type { IdleDetector } from "../../async/time/idle_detector.ts";
import { nativeSignal } from "../../async/sync/abort.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import type { EncodedMessage } from "../../bytes/chunks.ts";
import { TikvError } from "../../errors.ts";
import type { DialTimes } from "../../observe/dial_times.ts";
import { noopObserver, type Observer } from "../../observe/events.ts";
import { GRPC, RpcError, unsentError } from "../grpc_status.ts";
import type { Admission } from "../admission/admission.ts";
import type { Permit } from "../admission/lane_request.ts";
import type { BatchWaitSettings } from "../batch/wait.ts";
import type { HealthFeedback } from "../batch/wire.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { RequestTrace } from "../attempt_record.ts";
import type { InterceptedCall, Interceptor } from "../../observe/interceptor.ts";
import {
  type ChannelDeps,
  type ChannelRequest,
  type ChannelStats,
  isRecorded,
  StoreChannel,
} from "./channel.ts";
import { type Liveness, probeStore } from "./probe.ts";
import { assertNotFutureTs, type ClusterTime, type Replicas, TtlChecks, versionError } from "./preflight.ts";
import type { Transport } from "../transport.ts";

/** See the client options of the same names. */
export interface StoreClientSettings extends BatchWaitSettings {
  readonly connectionsPerStore: number;
  readonly maxInFlightRequests: number;
  readonly maxResponseBytes: number;
  readonly idleCloseMs: number;
  readonly labels?: ReadonlyMap<string, string> | undefined;
  /** @default {Infinity} (disabled) */
  readonly hungRequestMs?: number | undefined;
  readonly storeLivenessTimeoutMs: number;
  /** The configured API version, for `commands/guards.ts`. */
  readonly apiVersion?: "v1" | "v1ttl" | "v2" | undefined;
  /** @default {67108864} per store */
  readonly maxQueuedBytes?: number | undefined;
  /** @default {268435456} */
  readonly maxRequestBytes?: number | undefined;
}

export interface StoreClientOptions {
  readonly transport: Transport;
  /** See {@linkcode ChannelDeps.startsUnary}. */
  readonly startsUnary?: boolean | undefined;
  readonly environment: Environment;
  readonly settings: StoreClientSettings;
  /** Is closed with the client, and forgets idle stores with it. */
  readonly admission?: Admission | undefined;
  readonly idleDetector?: IdleDetector | undefined;
  readonly observer?: Observer | undefined;
  readonly dials?: DialTimes | undefined;
  readonly interceptors?: readonly Interceptor[] | undefined;
  /** Validates request timestamps against PD; see `preflight.ts`. */
  readonly time?: ClusterTime | undefined;
  /** Receives the health feedback that stores attach to batch responses. */
  readonly onHealthFeedback?: ((address: string, report: HealthFeedback) => void) | undefined;
}

export interface StoreRef {
  readonly address: string;
  readonly id?: bigint | undefined;
  /** The TiKV version that PD reports. */
  readonly version?: string | undefined;
}

export interface StoreRequest<I> {
  /** The encoded `Context`. Ignored by commands without one. */
  readonly context: Uint8Array;
  /** The result of `command.encode(plain)`, reusable across attempts. */
  readonly body: EncodedMessage;
  /** The body before serialization, for guards and interceptors. */
  readonly plain: I;
}

export interface StoreCallOptions extends RequestTrace {
  readonly deadline: Deadline;
  /** The time of the call, if known. */
  readonly now?: number | undefined;
  /** The operation's signal, for interceptors. It may differ from the deadline's. */
  readonly signal?: AbortSignal | undefined;
  /** 1 for the first attempt of the operation. */
  readonly attempt?: number | undefined;
  /** Send queue priority. At `HIGH_TASK_PRIORITY` or above, the request bypasses the in-flight limit. */
  readonly priority?: number | undefined;
  /** The target region, for capability checks that cover all of its replicas. */
  readonly region?: Replicas | undefined;
  /** The request's place in the congestion window. The channel settles it, if the request gets that far. */
  readonly permit?: Permit | undefined;
  /** The work of a write. It learns of a response that arrives after the request was abandoned. */
  readonly writer?: Work | undefined;
}

interface StoreCall<I, O> {
  readonly store: StoreRef;
  readonly command: Descriptor<I, O>;
  readonly request: StoreRequest<I>;
  readonly options: StoreCallOptions;
}

/** Sends commands to store addresses. Region routing and retries belong to `region/`. */
export class StoreClient {
  readonly #deps: ChannelDeps;
  readonly #interceptors: readonly Interceptor[];
  readonly #settings: StoreClientSettings;
  readonly #time: ClusterTime | undefined;
  readonly #channels = new Map<string, StoreChannel>();
  readonly #probes = new SingleFlight<string, Liveness>();
  readonly #collapsedCalls = new SingleFlight<string, unknown>();
  readonly #ttlChecks: TtlChecks;
  readonly #admission: Admission | undefined;
  readonly #idleDetector: IdleDetector | undefined;
  #sweepTimer: Timer | undefined;
  #hungCheckTimer: Timer | undefined;
  /** Callbacks that cancel the calls currently inside interceptors. */
  readonly #interceptedCalls = new Set<(reason: unknown) => void>();
  #isClosed = false;

  constructor(options: StoreClientOptions) {
    const { transport, environment, settings, observer, interceptors = [], onHealthFeedback } = options;
    this.#settings = settings;
    this.#interceptors = interceptors;
    this.#time = options.time;
    this.#admission = options.admission;
    this.#idleDetector = options.idleDetector;
    this.#idleDetector?.onIdle(() => this.#suspend());
    this.#deps = {
      transport,
      startsUnary: options.startsUnary,
      clock: environment.clock,
      limits: {
        poolSize: settings.connectionsPerStore,
        maxBatchSize: settings.maxBatchSize,
        maxInFlight: settings.maxInFlightRequests,
        maxQueuedBytes: settings.maxQueuedBytes ?? 64 * 1024 * 1024,
        maxMessageBytes: settings.maxResponseBytes,
        wait: settings.batchPolicy === "none" ? undefined : settings,
      },
      maxRequestBytes: settings.maxRequestBytes ?? 256 * 1024 * 1024,
      observer: observer === noopObserver ? undefined : observer,
      dials: options.dials,
      zone: settings.labels?.get("zone"),
      onHealthFeedback,
    };
    this.#ttlChecks = new TtlChecks((address, request) => this.#getChannel(address).send(request));
  }

  /**
   * Sends a command and returns its response, which may carry a region error. Rejects with the signal's
   * reason, or with an `RpcError` that reports whether the store may have executed the command.
   */
  call<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    const collapseKey = command.quirks.collapseKey?.(request.plain);
    if (collapseKey !== undefined && options.regionId !== undefined && !this.#isClosed) {
      return this.#collapse(collapseKey, { store, command, request, options });
    }
    return this.#callOnce(store, command, request, options);
  }

  /** Checks a store's liveness. Concurrent calls with the same timeout share one request. */
  async probe(
    address: string,
    deadline: Deadline,
    timeoutMs: number = this.#settings.storeLivenessTimeoutMs,
  ): Promise<Liveness> {
    if (this.#isClosed) throw closedError();
    const task = {
      deadline,
      action: `probe ${address}`,
      run: (signal: AbortSignal) => probeStore(this.#deps, { address, signal, timeoutMs }),
    };
    return await this.#probes.run(`${address} ${timeoutMs}`, task);
  }

  /** Closes the connections to an address, or only those up to `version`. */
  closeAddress(address: string, version?: number): void {
    this.#deps.transport.closeAddress(address, version);
  }

  /** The latency of a store's fastest response, unless it has not responded since its channel was opened. */
  lowestLatencyMs(address: string): number | undefined {
    return this.#channels.get(address)?.lowestLatencyMs;
  }

  stats(): ChannelStats[] {
    return [...this.#channels.values()].map((channel) => channel.stats());
  }

  /** Fails all pending requests, without closing the transport. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#sweepTimer?.cancel();
    this.#hungCheckTimer?.cancel();
    this.#admission?.close();
    for (const channel of this.#channels.values()) channel.close(closedError);
    this.#channels.clear();
    for (const abort of [...this.#interceptedCalls]) abort(closedError());
  }

  #callOnce<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    if (this.#interceptors.length > 0) return this.#callIntercepted(store, command, request, options);
    return this.#send(store, command, request, options, options.now);
  }

  #send<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
    now?: number,
  ): Promise<O> {
    if (this.#isClosed) return Promise.reject(closedError());
    // Run the guards here, so that they see the request as modified by interceptors.
    const violation = command.guard?.(request.plain, this.#settings.apiVersion);
    if (violation !== undefined) return Promise.reject(guardError(command, violation, store.address));
    const capability = command.needs?.(request.plain);
    if (capability !== undefined) {
      const route = { store, region: options.region, isForwarded: options.forwardedHost !== undefined };
      const error = versionError(command.name, capability, route);
      if (error !== undefined) return Promise.reject(error);
    }
    const time = this.#time;
    if (time !== undefined) {
      const ts = command.timestamp?.(request.plain) ?? 0n;
      if (ts > time.last) {
        return this.#sendAfterTimestampCheck({ time, ts }, { store, command, request, options });
      }
    }
    if (options.writer !== undefined && command.quirks.hasLeftNoLock !== undefined) {
      options.writer.sentPrewrites++;
    }
    const outgoing: ChannelRequest = {
      command,
      context: command.hasContext ? request.context : NO_CONTEXT,
      body: request.body,
      plain: request.plain,
      deadline: options.deadline,
      now,
      priority: options.priority ?? 0,
      permit: options.permit,
      writer: options.writer,
      forwardedHost: options.forwardedHost,
      // Keep the options only if needed: if they were retained for every request, V8 would pretenure them.
      trace: isRecorded(this.#deps, options) || options.onSent !== undefined ? options : undefined,
    };
    if (command.quirks.needsTtl && this.#settings.apiVersion === "v1ttl") {
      return this.#sendAfterTtlCheck(store.address, outgoing) as Promise<O>;
    }
    const channel = this.#getChannel(store.address);
    return channel.send(outgoing) as Promise<O>;
  }

  #sendAfterTimestampCheck<I, O>(
    { time, ts }: { readonly time: ClusterTime; readonly ts: bigint },
    { store, command, request, options }: StoreCall<I, O>,
  ): Promise<O> {
    this.#deps.observer?.({ type: "timestamp-check", operation: options.operation });
    return assertNotFutureTs(time, { name: command.name, ts, address: store.address }, options.deadline)
      .then(() => this.#send(store, command, request, options));
  }

  async #sendAfterTtlCheck(address: string, request: ChannelRequest): Promise<unknown> {
    await this.#ttlChecks.assertEnabled(address, request);
    return await this.#getChannel(address).send({ ...request, now: undefined });
  }

  /**
   * Shares one RPC among concurrent identical requests, such as ResolveLock for the same transaction and
   * region.
   */
  #collapse<I, O>(collapseKey: string, { store, command, request, options }: StoreCall<I, O>): Promise<O> {
    const key = [command.name, store.address, options.forwardedHost, options.regionId, collapseKey].join(" ");
    return this.#collapsedCalls.run(key, {
      deadline: options.deadline,
      action: `call ${command.name} at ${store.address}`,
      // The shared RPC is cancelled only when its last waiter cancels.
      run: (signal) => {
        const deadline = Deadline.after(this.#deps.clock, COLLAPSED_TIMEOUT_MS, signal);
        return this.#callOnce(store, command, request, { ...options, deadline });
      },
    }) as Promise<O>;
  }

  #callIntercepted<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    const call: InterceptedCall = {
      method: command.name,
      attempt: options.attempt ?? 1,
      operation: options.operation ?? command.name,
      store,
      regionId: options.regionId,
      request: request.plain,
      signal: nativeSignal(options.signal ?? options.deadline.token),
    };
    const send = intercept(this.#interceptors, (intercepted) => {
      const plain = intercepted.request as I;
      // An interceptor may have replaced the body.
      const outgoing = plain === request.plain ? request : { ...request, plain, body: command.encode(plain) };
      return this.#send(store, command, outgoing, options);
    });
    return this.#withDeadline(startIntercepted(send, call) as Promise<O>, command, { store, options });
  }

  // An interceptor's promise may never settle, so enforce the deadline, the abort signal and `close()` here.
  // The resulting error reports that the request may have been executed.
  #withDeadline<I, O>(
    response: Promise<O>,
    command: Descriptor<I, O>,
    { store, options }: { readonly store: StoreRef; readonly options: StoreCallOptions },
  ): Promise<O> {
    return new Promise((resolve, reject) => {
      const abort = (reason: unknown): void => {
        cleanup();
        if (!TikvError.is(reason) || options.deadline.isAbortReason(reason)) return reject(reason);
        const message = `RPC error (${command.name} to ${store.address}): ${reason.message}`;
        const isTimeout = reason.kind === "timeout";
        reject(
          new RpcError(reason.kind, message, {
            code: isTimeout ? GRPC.DEADLINE_EXCEEDED : GRPC.CANCELLED,
            origin: "caller",
            isMaybeExecuted: true,
            cause: reason,
          }),
        );
      };
      const cleanup = (): void => {
        stop();
        this.#interceptedCalls.delete(abort);
      };
      let stop = (): void => {};
      this.#interceptedCalls.add(abort);
      // Expire slightly later than the request itself, so that its more precise timeout error is reported.
      const { clock, at, signal, startedAt } = options.deadline;
      const graceDeadline = new Deadline(clock, at + GRACE_MS, signal, startedAt);
      stop = onResponseOverdue(graceDeadline, {
        action: "wait for an interceptor",
        isSent: () => command.isWrite,
      }, abort);
      response.then((value) => {
        cleanup();
        if (value !== undefined) return resolve(value);
        reject(
          new TikvError("misuse", `Invalid response to ${command.name}: an interceptor returned none`),
        );
      }, (error) => {
        cleanup();
        reject(error);
      });
    });
  }

  #getChannel(address: string): StoreChannel {
    if (this.#isClosed) throw closedError();
    return this.#channels.get(address) ?? this.#open(address);
  }

  #open(address: string): StoreChannel {
    this.#idleDetector?.touch();
    const channel = new StoreChannel(address, this.#deps);
    this.#channels.set(address, channel);
    this.#scheduleSweep();
    this.#scheduleHungCheck();
    return channel;
  }

  /** Periodically checks for hung requests while there are channels and an observer. */
  #scheduleHungCheck(): void {
    const { hungRequestMs = Infinity } = this.#settings;
    if (this.#hungCheckTimer !== undefined || hungRequestMs === Infinity) return;
    if (this.#deps.observer === undefined) return;
    this.#hungCheckTimer = this.#deps.clock.timer(hungRequestMs / 2, () => {
      this.#hungCheckTimer = undefined;
      for (const channel of this.#channels.values()) channel.emitHung(hungRequestMs);
      if (this.#channels.size > 0 && !this.#isClosed) this.#scheduleHungCheck();
    }, { background: true });
  }

  #scheduleSweep(): void {
    if (this.#sweepTimer !== undefined || this.#settings.idleCloseMs === Infinity) return;
    this.#sweepTimer = this.#deps.clock.timer(this.#settings.idleCloseMs, () => this.#sweep(), {
      background: true,
    });
  }

  /** Retires the channels that were idle since the previous sweep. */
  #sweep(): void {
    this.#sweepTimer = undefined;
    this.#retire([...this.#channels.values()].filter((channel) => channel.sweep()));
    if (this.#channels.size > 0) this.#scheduleSweep();
  }

  #retire(idleChannels: readonly StoreChannel[]): void {
    const { clock, observer } = this.#deps;
    const startedAt = clock.now();
    for (const channel of idleChannels) {
      this.#channels.delete(channel.address);
      channel.retire();
      this.#admission?.forget(channel.address);
    }
    if (idleChannels.length > 0) {
      observer?.({ type: "idle-close", stores: idleChannels.length, durationMs: clock.now() - startedAt });
    }
  }

  /**
   * Closes the streams and cancels the timers when the client is idle, unless a request is pending. The next
   * request opens a new channel.
   */
  #suspend(): void {
    if (this.stats().some(({ inFlight, queued }) => inFlight + queued > 0)) {
      return this.#idleDetector?.touch();
    }
    this.#retire([...this.#channels.values()]);
    this.#sweepTimer?.cancel();
    this.#hungCheckTimer?.cancel();
    this.#sweepTimer = this.#hungCheckTimer = undefined;
  }
}

/** Chains interceptors around `send`, the first one outermost. */
function intercept(
  interceptors: readonly Interceptor[],
  send: (call: InterceptedCall) => Promise<unknown>,
): (call: InterceptedCall) => Promise<unknown> {
  let next = send;
  for (let index = interceptors.length - 1; index >= 0; index--) {
    const interceptor = interceptors[index];
    if (interceptor === undefined) continue;
    const inner = next;
    next = (call) => interceptor(call, inner);
  }
  return next;
}

/** Converts an interceptor's synchronous throw into a rejection. */
async function startIntercepted(
  send: (call: InterceptedCall) => Promise<unknown>,
  call: InterceptedCall,
): Promise<unknown> {
  return await send(call);
}

function guardError(
  { name, quirks }: Descriptor<unknown, unknown>,
  violation: string,
  address: string,
): RpcError {
  const message = `Cannot send ${name}: ${violation}; otherwise TiKV crashes or hangs`;
  return unsentError(quirks.needsTtl ? "unsupported" : "misuse", message, {
    code: GRPC.INVALID_ARGUMENT,
    context: { method: name, address },
  });
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot send the request: the client is closed");
}

const NO_CONTEXT = new Uint8Array(0);

// client-go's `ReadTimeoutShort`.
const COLLAPSED_TIMEOUT_MS = 30_000;

const GRACE_MS = 5;
