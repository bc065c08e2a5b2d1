// SPDX-License-Identifier: Apache-2.0

import type { Environment, Timer } from "../../async/clock.ts";
import { Deadline } from "../../async/deadline.ts";
import type { Idleness } from "../../async/idleness.ts";
import { SingleFlight } from "../../async/single_flight.ts";
import type { Encoding } from "../../bytes/chunks.ts";
import { TikvError } from "../../errors.ts";
import type { DialTimes } from "../../observe/dial_times.ts";
import { noObserver, type Observer } from "../../observe/events.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { BatchWaitSettings } from "../batch/wait.ts";
import type { HealthReport } from "../batch/wire.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { RequestPurpose } from "../batch/request_purpose.ts";
import { intercept, type InterceptedCall, type Interceptor } from "../interceptor.ts";
import { type ChannelRequest, type ChannelShared, type ChannelStats, StoreChannel } from "./channel.ts";
import { isRecorded } from "./ended_request.ts";
import { type Liveness, probeStore } from "./probe.ts";
import { assertReached, type ClusterTime } from "./timestamps.ts";
import { TtlChecks } from "./ttl_checks.ts";
import { type Replicas, versionError } from "./version_check.ts";
import type { Transport } from "../transport.ts";

/** What a client of stores may use; see the options of the client for the reasons. */
export interface StoreClientSettings extends BatchWaitSettings {
  readonly connectionsPerStore: number;
  readonly maxInFlightRequests: number;
  readonly maxResponseBytes: number;
  readonly idleCloseMs: number;
  /** Where this client is; see the option of the client. */
  readonly labels?: ReadonlyMap<string, string> | undefined;
  /** @default {Infinity} requests that hang are not told */
  readonly hungRequestMs?: number | undefined;
  readonly storeLivenessTimeoutMs: number;
  /** What the stores are said to have; see `commands/guards.ts`. */
  readonly apiVersion?: "v1" | "v1ttl" | "v2" | undefined;
  /** @default {67108864} bytes of commands that wait for one store */
  readonly maxQueuedBytes?: number | undefined;
  /** @default {268435456} a request larger than this is never sent */
  readonly maxRequestBytes?: number | undefined;
}

/** What a {@linkcode StoreClient} is made of. */
export interface StoreClientOptions {
  readonly transport: Transport;
  readonly environment: Environment;
  readonly settings: StoreClientSettings;
  readonly idleness?: Idleness | undefined;
  readonly observer?: Observer | undefined;
  readonly dials?: DialTimes | undefined;
  readonly interceptors?: readonly Interceptor[] | undefined;
  /** Keeps requests from stores that are ahead of it; see `timestamps.ts`. */
  readonly time?: ClusterTime | undefined;
  /** Hears what stores say of their own health along with answers. */
  readonly onHealthFeedback?: ((address: string, report: HealthReport) => void) | undefined;
}

/** A store as it is called. */
export interface StoreRef {
  readonly address: string;
  readonly id?: bigint | undefined;
  /** The TiKV version that PD reports. */
  readonly version?: string | undefined;
}

/** A request in the form in which it is sent. */
export interface StoreRequest<I> {
  /** The encoded `Context`, see `context.ts`; not used by commands without one. */
  readonly context: Uint8Array;
  /** What `command.encode(plain)` made; it may be kept and sent again. */
  readonly body: Encoding;
  /** What the body was made of, for interceptors. */
  readonly plain: I;
}

/** Options of one call. */
export interface StoreCallOptions extends RequestPurpose {
  readonly deadline: Deadline;
  /** The signal of the operation, for interceptors, if that does not end the call. */
  readonly signal?: AbortSignal | undefined;
  /** 1 for the first attempt of the operation. */
  readonly attempt?: number | undefined;
  /** In the queue to the store; from 10 on it passes by the limit of requests in flight. */
  readonly priority?: number | undefined;
  /** The target region, for capabilities that all of its replicas need. */
  readonly region?: Replicas | undefined;
}

/** Sends commands to stores. It knows addresses only; regions and retries are above it. */
export class StoreClient {
  readonly #shared: ChannelShared;
  readonly #interceptors: readonly Interceptor[];
  readonly #settings: StoreClientSettings;
  readonly #time: ClusterTime | undefined;
  readonly #channels = new Map<string, StoreChannel>();
  readonly #probes = new SingleFlight<string, Liveness>();
  readonly #resolves = new SingleFlight<string, unknown>();
  readonly #ttlChecks: TtlChecks;
  readonly #idleness: Idleness | undefined;
  #sweeper: Timer | undefined;
  #hungWatch: Timer | undefined;
  /** Ends the calls that are inside interceptors. */
  readonly #intercepted = new Set<(reason: unknown) => void>();
  #isClosed = false;

  constructor(options: StoreClientOptions) {
    const { transport, environment, settings, observer, interceptors = [], onHealthFeedback } = options;
    this.#settings = settings;
    this.#interceptors = interceptors;
    this.#time = options.time;
    this.#idleness = options.idleness;
    this.#idleness?.onIdle(() => this.#suspend());
    this.#shared = {
      transport,
      clock: environment.clock,
      limits: {
        lanes: settings.connectionsPerStore,
        maxBatchSize: settings.maxBatchSize,
        maxInFlight: settings.maxInFlightRequests,
        maxQueuedBytes: settings.maxQueuedBytes ?? 64 * 1024 * 1024,
        maxMessageBytes: settings.maxResponseBytes,
        wait: settings.batchPolicy === "none" ? undefined : settings,
      },
      maxRequestBytes: settings.maxRequestBytes ?? 256 * 1024 * 1024,
      observer: observer === noObserver ? undefined : observer,
      dials: options.dials,
      zone: settings.labels?.get("zone"),
      onHealthFeedback,
    };
    this.#ttlChecks = new TtlChecks((address, request) => this.#channelOf(address).send(request));
  }

  /**
   * Sends a command and waits for its reply.
   *
   * Rejects with an `RpcError`, which says whether the store may have executed the command, or with
   * the signal's own reason. A reply that tells of a region error is a reply like any other.
   */
  call<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    const shared = command.quirks.collapseKey?.(request.plain);
    if (shared !== undefined && options.regionId !== undefined && !this.#isClosed) {
      const key = [command.name, store.address, options.forwardedHost, options.regionId, shared].join(" ");
      const call = (own: StoreCallOptions): Promise<O> => this.#callOnce(store, command, request, own);
      return this.#collapse(key, { what: `call ${command.name} at ${store.address}`, options, call });
    }
    return this.#callOnce(store, command, request, options);
  }

  /** Asks a store whether it serves; calls at the same time share one question. */
  async probe(address: string, deadline: Deadline): Promise<Liveness> {
    if (this.#isClosed) throw closedError();
    const { storeLivenessTimeoutMs } = this.#settings;
    const task = {
      deadline,
      what: `probe ${address}`,
      run: (signal: AbortSignal) =>
        probeStore(this.#shared, { address, signal, timeoutMs: storeLivenessTimeoutMs }),
    };
    return await this.#probes.run(address, task);
  }

  /** Closes the connections to an address; with a version, only those that are not newer. */
  closeAddress(address: string, version?: number): void {
    this.#shared.transport.closeAddress(address, version);
  }

  /** What goes on, by store. */
  stats(): ChannelStats[] {
    return [...this.#channels.values()].map((channel) => channel.stats());
  }

  /** Fails everything that is under way. The transport is left to whoever made it. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#sweeper?.cancel();
    this.#hungWatch?.cancel();
    const cause = closedError();
    for (const channel of this.#channels.values()) channel.close(cause);
    this.#channels.clear();
    for (const end of [...this.#intercepted]) end(cause);
  }

  #callOnce<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    if (this.#interceptors.length > 0) return this.#callIntercepted(store, command, request, options);
    return this.#send(store, command, request, options);
  }

  #send<I, O>(
    store: StoreRef,
    command: Descriptor<I, O>,
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    if (this.#isClosed) return Promise.reject(closedError());
    // Here, where all requests come by, with what interceptors made of them.
    const harm = command.guard?.(request.plain, this.#settings.apiVersion);
    if (harm !== undefined) return Promise.reject(harmError(command, harm, store.address));
    const needed = command.needs?.(request.plain);
    if (needed !== undefined) {
      const route = { store, region: options.region, isForwarded: options.forwardedHost !== undefined };
      const error = versionError(command.name, needed, route);
      if (error !== undefined) return Promise.reject(error);
    }
    const time = this.#time;
    if (time !== undefined) {
      const ts = command.timestamp?.(request.plain) ?? 0n;
      if (ts > time.last) {
        this.#shared.observer?.({ type: "timestamp-check", operation: options.operation });
        const what = { name: command.name, ts, address: store.address };
        return assertReached(time, what, options.deadline)
          .then(() => this.#send(store, command, request, options));
      }
    }
    const sent: ChannelRequest = {
      command,
      context: command.hasContext ? request.context : NO_CONTEXT,
      body: request.body,
      plain: request.plain,
      deadline: options.deadline,
      priority: options.priority ?? 0,
      forwardedHost: options.forwardedHost,
      // Retained for the whole request, V8 would pretenure it.
      purpose: isRecorded(this.#shared, options) || options.onSent !== undefined ? options : undefined,
    };
    if (command.quirks.needsTtl && this.#settings.apiVersion === "v1ttl") {
      return this.#sendTtlQuestion(store.address, sent) as Promise<O>;
    }
    const channel = this.#channelOf(store.address);
    return channel.send(sent) as Promise<O>;
  }

  async #sendTtlQuestion(address: string, request: ChannelRequest): Promise<unknown> {
    await this.#ttlChecks.before(address, request);
    return await this.#channelOf(address).send(request);
  }

  /** One request for all who resolve the same transaction in the same region at the same time. */
  #collapse<O>(
    key: string,
    { what, options, call }: {
      readonly what: string;
      readonly options: StoreCallOptions;
      readonly call: (options: StoreCallOptions) => Promise<O>;
    },
  ): Promise<O> {
    return this.#resolves.run(key, {
      deadline: options.deadline,
      what,
      // It ends when all who wait have left, not when the first one does.
      run: (signal) =>
        call({ ...options, deadline: Deadline.after(this.#shared.clock, COLLAPSED_TIMEOUT_MS, signal) }),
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
      signal: options.signal ?? options.deadline.signal,
    };
    const send = intercept(this.#interceptors, (seen) => {
      const plain = seen.request as I;
      // An interceptor may pass on another body than the one that was encoded.
      const sent = plain === request.plain ? request : { ...request, plain, body: command.encode(plain) };
      return this.#send(store, command, sent, options);
    });
    return this.#inTime(startIntercepted(send, call) as Promise<O>, command, { store, options });
  }

  // Interceptors are foreign code, which may never settle: the time limit, the signal and closing end
  // the call around them. Whether it was sent is not known then.
  #inTime<I, O>(
    answer: Promise<O>,
    command: Descriptor<I, O>,
    { store, options }: { readonly store: StoreRef; readonly options: StoreCallOptions },
  ): Promise<O> {
    return new Promise((resolve, reject) => {
      const end = (reason: unknown): void => {
        leave();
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
      const leave = (): void => {
        stop();
        this.#intercepted.delete(end);
      };
      let stop = (): void => {};
      this.#intercepted.add(end);
      // A little later than the request itself, which knows better what became of it.
      const { clock, at, signal, startedAt } = options.deadline;
      const late = new Deadline(clock, at + GRACE_MS, signal, startedAt);
      stop = late.onExpired("wait for an interceptor", end);
      answer.then((reply) => {
        leave();
        if (reply !== undefined) return resolve(reply);
        reject(
          new TikvError("misuse", `Invalid response to ${command.name}: an interceptor returned none`),
        );
      }, (error) => {
        leave();
        reject(error);
      });
    });
  }

  #channelOf(address: string): StoreChannel {
    if (this.#isClosed) throw closedError();
    return this.#channels.get(address) ?? this.#open(address);
  }

  #open(address: string): StoreChannel {
    this.#idleness?.touch();
    const channel = new StoreChannel(address, this.#shared);
    this.#channels.set(address, channel);
    this.#sweepLater();
    this.#watchHung();
    return channel;
  }

  /** Looks for requests that hang, as long as there are stores and somebody listens. */
  #watchHung(): void {
    const { hungRequestMs = Infinity } = this.#settings;
    if (this.#hungWatch !== undefined || hungRequestMs === Infinity) return;
    if (this.#shared.observer === undefined) return;
    this.#hungWatch = this.#shared.clock.timer(hungRequestMs / 2, () => {
      this.#hungWatch = undefined;
      for (const channel of this.#channels.values()) channel.tellHung(hungRequestMs);
      if (this.#channels.size > 0 && !this.#isClosed) this.#watchHung();
    }, { background: true });
  }

  #sweepLater(): void {
    if (this.#sweeper !== undefined || this.#settings.idleCloseMs === Infinity) return;
    this.#sweeper = this.#shared.clock.timer(this.#settings.idleCloseMs, () => this.#sweep(), {
      background: true,
    });
  }

  /** Lets go of stores that nothing was sent to since the last time. */
  #sweep(): void {
    this.#sweeper = undefined;
    this.#retire([...this.#channels.values()].filter((channel) => channel.sweep()));
    if (this.#channels.size > 0) this.#sweepLater();
  }

  #retire(idle: readonly StoreChannel[]): void {
    const { clock, observer } = this.#shared;
    const startedAt = clock.now();
    for (const channel of idle) {
      this.#channels.delete(channel.address);
      channel.retire();
    }
    if (idle.length > 0) {
      observer?.({ type: "idle-close", stores: idle.length, durationMs: clock.now() - startedAt });
    }
  }

  /** Drops the streams and timers, unless a request is pending. The next one opens a new channel. */
  #suspend(): void {
    if (this.stats().some(({ inFlight, queued }) => inFlight + queued > 0)) return this.#idleness?.touch();
    this.#retire([...this.#channels.values()]);
    this.#sweeper?.cancel();
    this.#hungWatch?.cancel();
    this.#sweeper = this.#hungWatch = undefined;
  }
}

/** Also turns what an interceptor throws into a rejection. */
async function startIntercepted(
  send: (call: InterceptedCall) => Promise<unknown>,
  call: InterceptedCall,
): Promise<unknown> {
  return await send(call);
}

function harmError({ name, quirks }: Descriptor<unknown, unknown>, harm: string, address: string): RpcError {
  const message = `Cannot send ${name}: ${harm}; otherwise TiKV crashes or hangs`;
  return new RpcError(quirks.needsTtl ? "unsupported" : "misuse", message, {
    code: GRPC.INVALID_ARGUMENT,
    origin: "caller",
    isMaybeExecuted: false,
    context: { method: name, address },
  });
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot send the request: the client is closed");
}

const NO_CONTEXT = new Uint8Array(0);

// `ReadTimeoutShort` of client-go; it ends before that when all who wait have left.
const COLLAPSED_TIMEOUT_MS = 30_000;

const GRACE_MS = 5;
