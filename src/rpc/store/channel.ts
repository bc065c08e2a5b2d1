// SPDX-License-Identifier: Apache-2.0

import type { Work } from "../../async/operation/work.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { EncodedMessage } from "../../bytes/chunks.ts";
import { kindOf, TikvError } from "../../errors.ts";
import type { Permit } from "../admission/lane_request.ts";
import type { BatchEntry } from "../batch/entry.ts";
import {
  type AmbiguousClose,
  type BatchLimits,
  BatchStreamPool,
  MAX_BATCH_BYTES,
  type StreamPoolOwner,
} from "../batch/stream_pool.ts";
import {
  type BatchResponses,
  encodeUnaryRequest,
  type HealthFeedback,
  messageSize,
  readHealthFeedback,
} from "../batch/wire.ts";
import { AttemptRecord, type RequestTrace, type RpcEvent } from "../attempt_record.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import { GRPC, RpcError, unsentError } from "../grpc_status.ts";
import type { Transport } from "../transport.ts";
import { HungRequests, type PendingRequest } from "./hung_requests.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { DialTimes } from "../../observe/dial_times.ts";
import type { Observer } from "../../observe/events.ts";
import { type MeasuredResponse, readCostOf, serverTimeMsOf } from "../commands/exec_details.ts";

export interface ChannelDeps extends Recorders {
  readonly transport: Transport;
  /** Whether the first sequential commands are unary calls, which leave no stream to close. */
  readonly startsUnary?: boolean | undefined;
  readonly limits: BatchLimits;
  readonly maxRequestBytes: number;
  readonly onHealthFeedback: ((address: string, report: HealthFeedback) => void) | undefined;
}

export interface ChannelRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly context: Uint8Array;
  readonly body: EncodedMessage;
  /** The body before serialization. */
  readonly plain?: unknown;
  readonly deadline: Deadline;
  /** The current time, if the caller knows it: reading the clock is 3% of the CPU time of a small read. */
  readonly now?: number | undefined;
  readonly priority: number;
  readonly forwardedHost: string | undefined;
  readonly trace?: RequestTrace | undefined;
  readonly permit?: Permit | undefined;
  readonly writer?: Work | undefined;
}

export interface ChannelStats {
  readonly address: string;
  readonly streams: number;
  readonly inFlight: number;
  readonly queued: number;
  readonly queuedBytes: number;
  readonly batches: number;
  readonly batchedCommands: number;
  readonly unaryCalls: number;
  readonly unknownIds: number;
  /** The store's last reported value, or 0. */
  readonly transportLayerLoad: number;
  /** Whether the store supports BatchCommands. */
  readonly isBatching: boolean;
}

/** The channel to one store address. Routes each command to a batch stream or a unary call. */
export class StoreChannel implements StreamPoolOwner {
  readonly address: string;
  /** The latency of the fastest response so far. */
  lowestLatencyMs: number | undefined;
  readonly #deps: ChannelDeps;
  /** Keyed by size class and forwarded host; "" is for small, direct commands. */
  readonly #pools = new Map<string, BatchStreamPool>();
  #directPool: BatchStreamPool | undefined;
  #isBatchUnsupported = false;
  // Commands that the store does not implement. They are sent as unary calls, because in a batch they would
  // end the whole stream.
  readonly #unaryOnlyCommands = new Set<string>();
  #unaryCalls = 0;
  #unaryInFlight = 0;
  // In-flight unary calls, tracked only if they are recorded.
  readonly #pendingUnary = new Set<PendingRequest>();
  readonly #hungRequests = new HungRequests();
  #unknownIds = 0;
  #unknownSinceWarning = 0;
  #warnedAt = -Infinity;
  #transportLayerLoad = 0;
  #requestCountAtSweep = -1;

  constructor(address: string, deps: ChannelDeps) {
    this.address = address;
    this.#deps = deps;
  }

  send(request: ChannelRequest): Promise<unknown> {
    const { command, context, body } = request;
    const size = context.length + body.length;
    if (size > this.#deps.maxRequestBytes) return Promise.reject(this.#tooLargeError(request));
    const isBatched = command.batchTag !== undefined && this.#deps.limits.maxBatchSize > 0 &&
      !command.quirks.isUnary && !this.#unaryOnlyCommands.has(command.name);
    const pool = isBatched && !this.#isBatchUnsupported ? this.#selectPool(request, size) : undefined;
    if (request.permit !== undefined) request.permit.isInChannel = true;
    if (pool === undefined) return this.#sendUnary(request);
    return new Promise((resolve, reject) => pool.submit(request, resolve, reject));
  }

  stats(): ChannelStats {
    const pools = [...this.#pools.values()];
    const sum = (select: (pool: BatchStreamPool) => number): number =>
      pools.reduce((total, pool) => total + select(pool), 0);
    return {
      address: this.address,
      streams: sum((pool) => pool.openStreams),
      inFlight: sum((pool) => pool.inFlight) + this.#unaryInFlight,
      queued: sum((pool) => pool.queued),
      queuedBytes: sum((pool) => pool.queuedBytes),
      batches: sum((pool) => pool.batches),
      batchedCommands: sum((pool) => pool.commands),
      unaryCalls: this.#unaryCalls,
      unknownIds: this.#unknownIds,
      transportLayerLoad: this.#transportLayerLoad,
      isBatching: !this.#isBatchUnsupported,
    };
  }

  /** Returns whether the channel has been idle since the previous `sweep()`. */
  sweep(): boolean {
    const { batches, unaryCalls, inFlight, queued } = this.stats();
    const requestCount = batches + unaryCalls;
    const isIdle = requestCount === this.#requestCountAtSweep && inFlight === 0 && queued === 0;
    this.#requestCountAtSweep = requestCount;
    return isIdle;
  }

  /** Half-closes the streams. Requires an idle channel. */
  retire(): void {
    for (const pool of this.#pools.values()) pool.retire();
  }

  /** Fails all batched commands. Unary calls fail when the transport closes. */
  close(createCause: () => TikvError): void {
    for (const pool of this.#pools.values()) pool.close(createCause());
  }

  onResponses(responses: BatchResponses): void {
    if (responses.transportLayerLoad > 0) this.#transportLayerLoad = responses.transportLayerLoad;
    const { onHealthFeedback } = this.#deps;
    if (responses.health === undefined || onHealthFeedback === undefined) return;
    try {
      onHealthFeedback(this.address, readHealthFeedback(responses.health));
    } catch (cause) {
      // Malformed feedback must not fail the responses in the same message.
      this.#warn("a store's health feedback was ignored", cause);
    }
  }

  onBatch(commands: number, queued: number): void {
    this.#deps.observer?.({ type: "batch", address: this.address, commands, waiting: queued });
  }

  onBlocked(queued: number): void {
    this.#deps.observer?.({ type: "batch-blocked", address: this.address, waiting: queued });
  }

  onLateResponse(): void {
    this.#deps.observer?.({ type: "late-answer", address: this.address });
  }

  onUnknownId(): void {
    this.#unknownIds++;
    this.#unknownSinceWarning++;
    const now = this.#deps.clock.now();
    if (now < this.#warnedAt + WARNING_INTERVAL_MS) return;
    this.#warn(`${this.#unknownSinceWarning} responses from ${this.address} match no request`);
    this.#warnedAt = now;
    this.#unknownSinceWarning = 0;
  }

  onSettled(entry: BatchEntry, isError: boolean, outcome: unknown): void {
    const { trace } = entry;
    if (entry.receivedAt !== undefined) this.#recordLatency(entry.receivedAt - entry.sentAt);
    entry.permit?.settle(isError, outcome, entry.receivedAt);
    if (!isRecorded(this.#deps, trace)) return;
    const { command, context, body, plain, startedAt, responseBytes } = entry;
    const sentBytes = context.length + body.length;
    const sentAt = entry.isSent ? entry.sentAt : undefined;
    recordAttempt({
      address: this.address,
      command,
      plain,
      deadline: entry.deadline,
      trace,
      startedAt,
      sentAt,
      sentBytes,
      responseBytes,
      isError,
      isBatched: true,
      outcome,
    }, this.#deps);
  }

  /** Emits `hung-request` events for requests pending longer than the threshold. */
  emitHung(thresholdMs: number): void {
    const { observer, clock } = this.#deps;
    if (observer === undefined) return;
    const pendingRequests: PendingRequest[] = [...this.#pendingUnary];
    for (const pool of this.#pools.values()) pendingRequests.push(...pool.pending());
    for (
      const event of this.#hungRequests.find(pendingRequests, {
        address: this.address,
        now: clock.now(),
        thresholdMs,
      })
    ) {
      observer(event);
    }
  }

  onUnimplemented(
    entries: BatchEntry[],
    { hasResponded, forwardedHost }: {
      readonly hasResponded: boolean;
      readonly forwardedHost: string | undefined;
    },
  ): void {
    if (hasResponded) {
      this.#warn(`${this.address} does not support a batched command: falling back to unary calls`);
    } else {
      this.#isBatchUnsupported = true;
      this.#warn(`${this.address} does not support batching: using unary calls from now on`);
    }
    for (const entry of entries) void this.#resend(entry, forwardedHost);
  }

  onAmbiguousClose(entries: BatchEntry[], close: AmbiguousClose): void {
    void this.#diagnoseClose(entries, close);
  }

  /**
   * Sends a unary probe to find out why the stream ended, then rejects the entries. TiKV reports a cluster ID
   * mismatch explicitly only for unary calls.
   */
  async #diagnoseClose(
    entries: readonly BatchEntry[],
    { toError, forwardedHost }: AmbiguousClose,
  ): Promise<void> {
    const { clock } = this.#deps;
    const context = entries.find((entry) => entry.context.length > 0)?.context ?? NO_BYTES;
    const expiry = Math.min(clock.now() + PROBE_TIMEOUT_MS, ...entries.map(({ deadline }) => deadline.at));
    const deadline = new Deadline(clock, expiry);
    const probe = { command: COMMANDS.RawGet, context, body: NO_BYTES, deadline, priority: 0, forwardedHost };
    let reason: unknown;
    try {
      await this.#unary(probe);
    } catch (error) {
      // Other errors from the probe do not explain the stream's end.
      if (error instanceof RpcError && error.kind === "cluster-mismatch") reason = error;
    }
    for (const entry of entries) {
      entry.reject(reason === undefined ? toError(entry) : entry.mismatchError(reason));
    }
  }

  /**
   * Resends a command from a failed batch as a unary call, which shows whether this command caused
   * UNIMPLEMENTED.
   */
  async #resend(entry: BatchEntry, forwardedHost: string | undefined): Promise<void> {
    const { command, context, body, deadline } = entry;
    try {
      entry.resolve(await this.#unary({ command, context, body, deadline, priority: 0, forwardedHost }));
    } catch (error) {
      const isUnimplemented = error instanceof RpcError && error.code === GRPC.UNIMPLEMENTED;
      if (isUnimplemented && !this.#unaryOnlyCommands.has(command.name)) {
        this.#unaryOnlyCommands.add(command.name);
        // Only this command is unimplemented, so batching stays enabled.
        this.#isBatchUnsupported = false;
      }
      entry.reject(error);
    }
  }

  /** Selects the batch streams for a request of `size` bytes; undefined if it should be a unary call. */
  #selectPool({ command, forwardedHost }: ChannelRequest, size: number): BatchStreamPool | undefined {
    const isSequentialStart = this.#pools.size + this.#unaryInFlight === 0 &&
      this.#unaryCalls < FIRST_UNARY_CALLS;
    if (isSequentialStart && this.#deps.startsUnary && command.path !== "") return undefined;
    if (size <= MAX_SMALL_BYTES || command.path === "") {
      return forwardedHost === undefined
        ? this.#directPool ??= this.#getOrCreatePool("", undefined)
        : this.#getOrCreatePool(forwardedHost, forwardedHost);
    }
    if (size > MAX_BATCH_BYTES || this.#deps.transport.mayStall?.(this.address) === true) return undefined;
    // Large requests have their own streams, so that small ones never queue behind them.
    const pool = this.#getOrCreatePool(`large ${forwardedHost ?? ""}`, forwardedHost);
    return pool.canQueue(size) ? pool : undefined;
  }

  #getOrCreatePool(name: string, forwardedHost: string | undefined): BatchStreamPool {
    let pool = this.#pools.get(name);
    if (pool === undefined) {
      const { transport, clock, limits } = this.#deps;
      pool = new BatchStreamPool({ address: this.address, transport, clock, forwardedHost }, limits, this);
      this.#pools.set(name, pool);
    }
    return pool;
  }

  /** Sends a unary call and records it like a batched command. */
  async #sendUnary(request: ChannelRequest): Promise<unknown> {
    const { clock } = this.#deps;
    const { command, trace, context, body, permit } = request;
    const needsRecord = isRecorded(this.#deps, trace);
    const startedAt = clock.now();
    const pendingRequest: PendingRequest = { command, trace, startedAt };
    if (needsRecord) this.#pendingUnary.add(pendingRequest);
    const received = { bytes: 0 };
    let isError = true;
    let outcome: unknown;
    try {
      outcome = await this.#unary(request, received);
      isError = false;
      this.#recordLatency(clock.now() - startedAt);
      return outcome;
    } catch (error) {
      outcome = error;
      throw error;
    } finally {
      this.#pendingUnary.delete(pendingRequest);
      permit?.settle(isError, outcome);
      if (needsRecord) {
        recordAttempt({
          ...pendingRequest,
          address: this.address,
          plain: request.plain,
          deadline: request.deadline,
          sentAt: startedAt,
          sentBytes: context.length + body.length,
          responseBytes: received.bytes,
          isError,
          isBatched: false,
          outcome,
        }, this.#deps);
      }
    }
  }

  #recordLatency(ms: number): void {
    if (ms < (this.lowestLatencyMs ?? Infinity)) this.lowestLatencyMs = ms;
  }

  /** @param received receives the size of the response */
  async #unary(request: ChannelRequest, received?: { bytes: number }): Promise<unknown> {
    const { command, context, body, deadline, forwardedHost } = request;
    const { transport, limits } = this.#deps;
    if (command.path === "") {
      throw new TikvError(
        "unsupported",
        `RPC error (${command.name} to ${this.address}): the command requires batching`,
      );
    }
    // As with batches, fill one connection before using the next.
    const connIndex = Math.floor(this.#unaryInFlight / UNARY_CALLS_PER_CONNECTION) % limits.poolSize;
    this.#unaryCalls++;
    this.#unaryInFlight++;
    request.trace?.onSent?.();
    try {
      const response = await transport.unary(
        { address: this.address, kind: "store", lane: connIndex },
        command.path,
        encodeUnaryRequest(context, body),
        {
          deadline,
          maxMessageBytes: limits.maxMessageBytes,
          ...(forwardedHost === undefined ? {} : { metadata: { "tikv-forwarded-host": forwardedHost } }),
        },
      );
      if (received !== undefined) received.bytes = response.message.length;
      return this.#decode(command, response.message);
    } finally {
      this.#unaryInFlight--;
    }
  }

  #decode(command: Descriptor<unknown, unknown>, message: Uint8Array): unknown {
    try {
      return command.decode(message);
    } catch (cause) {
      throw new RpcError(
        "protocol",
        `RPC error (${command.name} to ${this.address}): the response cannot be decoded`,
        {
          code: GRPC.INTERNAL,
          origin: "transport",
          isMaybeExecuted: true,
          cause,
          context: { method: command.name, address: this.address },
        },
      );
    }
  }

  #tooLargeError({ command, context, body }: ChannelRequest): RpcError {
    const size = messageSize(context, body);
    return unsentError(
      "too-large",
      `RPC error (${command.name} to ${this.address}): ` +
        `the request has ${size} bytes, the limit is ${this.#deps.maxRequestBytes}`,
      { code: GRPC.RESOURCE_EXHAUSTED, context: { method: command.name, address: this.address } },
    );
  }

  #warn(message: string, cause?: unknown): void {
    this.#deps.observer?.({ type: "warning", message, ...(cause === undefined ? {} : { cause }) });
  }
}

interface FinishedAttempt {
  readonly command: Descriptor<unknown, unknown>;
  readonly address: string;
  readonly plain: unknown;
  readonly deadline: Deadline;
  readonly trace: RequestTrace | undefined;
  readonly startedAt: number;
  /** Absent if it was never sent. */
  readonly sentAt: number | undefined;
  readonly sentBytes: number;
  readonly responseBytes: number;
  readonly isError: boolean;
  readonly isBatched: boolean;
  /** The response or the error. */
  readonly outcome: unknown;
}

/** Client-wide dependencies for building and emitting attempt records. */
export interface Recorders {
  readonly clock: Clock;
  /** Absent if no observer is configured, so that no events are built. */
  readonly observer: Observer | undefined;
  /** Dial intervals, for attributing connect time to requests. */
  readonly dials?: DialTimes | undefined;
  /** The client's zone label. */
  readonly zone?: string | undefined;
}

/** Whether an observer or the request itself needs an attempt record. */
export function isRecorded({ observer }: Recorders, trace: RequestTrace | undefined): boolean {
  return observer !== undefined || trace?.times !== undefined || trace?.records !== undefined;
}

/** Creates the record of an attempt and passes it to its consumers. */
function recordAttempt(attempt: FinishedAttempt, recorders: Recorders): void {
  const { address, startedAt, trace, isError, outcome } = attempt;
  const now = recorders.clock.now();
  const event = createRpcEvent(attempt, { now, zone: recorders.zone });
  trace?.records?.push(new AttemptRecord(event, isError ? undefined : outcome as MeasuredResponse));
  trace?.times?.addRequest({ ...event, connectMs: recorders.dials?.dialMs(address, startedAt, now) });
  recorders.observer?.(event);
}

function createRpcEvent(
  attempt: FinishedAttempt,
  { now, zone }: { readonly now: number; readonly zone: string | undefined },
): RpcEvent {
  const { command, address, trace = EMPTY_TRACE, startedAt, sentAt = now, isError, outcome } = attempt;
  const storeZone = trace.storeLabels?.get("zone");
  const { operation, storeId, regionId, forwardedHost, source, reader, isStaleRead } = trace;
  const readKeys = isError ? undefined : command.quirks.keysRead?.(outcome);
  return {
    type: "rpc",
    method: command.name,
    address,
    peer: "store",
    durationMs: now - startedAt,
    isError,
    error: isError ? errorKindOf(attempt) : undefined,
    operation,
    storeId,
    regionId,
    queueMs: sentAt - startedAt,
    storeMs: isError ? undefined : serverTimeMsOf(outcome),
    sentBytes: attempt.sentBytes,
    receivedBytes: attempt.responseBytes,
    answerBytes: attempt.responseBytes,
    forwardedTo: forwardedHost,
    source,
    reader,
    isStaleRead,
    isBatched: attempt.isBatched,
    isSameZone: zone === undefined || storeZone === undefined ? undefined : zone === storeZone,
    ...(attempt.plain === undefined ? undefined : command.quirks.entrySizes?.(attempt.plain)),
    ...(readKeys === undefined ? undefined : { readKeys, ...readCostOf(outcome as MeasuredResponse) }),
  };
}

/** An abort reason can be any error, such as the `misuse` of an ended transaction, and does not describe the RPC. */
function errorKindOf({ outcome, deadline }: FinishedAttempt): RpcEvent["error"] {
  const isAbort = deadline.isAbortReason(outcome) ||
    (outcome instanceof Error && deadline.isAbortReason(outcome.cause));
  return isAbort ? "other" : kindOf(outcome);
}

const EMPTY_TRACE: RequestTrace = {};

/** Unary calls per connection before the next is used. Servers often limit concurrent streams to 100. */
const UNARY_CALLS_PER_CONNECTION = 100;

const WARNING_INTERVAL_MS = 1_000;

const NO_BYTES = new Uint8Array(0);
const PROBE_TIMEOUT_MS = 1_000;

/** HTTP/2's initial stream window. A larger request may block its stream while it waits for a window update. */
const MAX_SMALL_BYTES = 65_535;

/** A short-lived client sends this many sequential commands as unary calls: enough for a small transaction. */
const FIRST_UNARY_CALLS = 4;
