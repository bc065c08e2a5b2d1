// SPDX-License-Identifier: Apache-2.0
// The timestamp oracle (TSO) client. It batches concurrent callers into one request on a long-lived `Tso` stream
// (`stream.ts`) to the PD leader, a follower proxy, or the primary of a TSO microservice group (`source.ts`).
//
// A waiter, one per `timestamp()` call, is in one of three states:
//
// - queued: in `#waiters`. `#send()` moves up to `MAX_BATCH` waiters into a batch, after a microtask or
//   `tsoBatchWaitMs`. At most `tsoConcurrency` batches are in flight, so batches grow with load.
// - sent: in one of `#batches`. The response carries the largest of `count` timestamps, which are assigned to the
//   batch's waiters in order. If the stream is dropped, the waiters return to the front of the queue.
// - done: resolved, rejected, or past its deadline. A timestamp that arrives for it is discarded.
//
// The stream is in one of three states:
//
// - closed: initially and while the client is idle. The next batch opens one on the current route.
// - open: a PD leader change drops it immediately; any other route change lets it drain first. The first
//   streams of a short-lived client close after one response.
// - recovering: after a stream error, or no response within `pdTimeoutMs`. Nothing is sent until the route is
//   refreshed and the backoff has passed. A permanent error, such as a cluster ID mismatch, rejects all waiters.
//
// Invariants:
//
// 1. A caller's timestamp comes from a request that was sent after its call. Timestamps are never cached or
//    prefetched, so a transaction sees every commit that finished before it began.
// 2. Timestamps strictly increase (`#lastTs`). A response that goes backwards is discarded and its batch
//    retried. It fails the batch after `MAX_REGRESSIONS` retries, unless the allocator has just changed and
//    is catching up.
// 3. Responses have no request ID and are matched by order. After an invalid response or a timeout the stream is
//    dropped, so a late response can never be assigned to another batch.
// 4. Retrying is always safe, because an unused timestamp is harmless. Only a waiter's deadline bounds its retries.

import { type Clock, microtask, type Timer } from "../../async/time/clock.ts";
import { type BackoffConfig, nextBackoffMs } from "../../async/operation/backoff.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import type { Tracing } from "../../async/operation/tracing.ts";
import { DeadlineWaiter, SharedDeadlines } from "../../async/time/deadline_timer.ts";
import { SharedTimers } from "../../async/time/shared_timers.ts";
import { WaitQueue } from "../../async/sync/wait_queue.ts";
import { TikvError } from "../../errors.ts";
import { serverAttributes } from "../../observe/tracer.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import { actionOf, hasGenericCode } from "../errors.ts";
import type { PdConnection } from "../connection/connection.ts";
import type { TsoRoute, TsoSource } from "./source.ts";
import { type DecodedTso, openTsoStream, type TsoStream } from "./stream.ts";
import { noopObserver, type Observer } from "../../observe/events.ts";

/** Learns of a timestamp just before its caller does. */
export interface TimestampListener {
  /** `requestedAt` is the local time of the call. */
  onTimestamp(ts: Timestamp, requestedAt: number): void;
}

interface TsoCall {
  readonly operation: Operation | undefined;
  readonly listener: TimestampListener | undefined;
  readonly resolve: (timestamp: Timestamp) => void;
  readonly reject: (error: unknown) => void;
}

class TsoWaiter extends DeadlineWaiter {
  readonly operation: Operation | undefined;
  readonly startedAt: number;
  readonly reject: TsoCall["reject"];
  /** Whether its batch is in flight. */
  isSent = false;
  /** The latest failure, reported as the cause of a timeout. */
  lastError: unknown;
  readonly #queue: WaitQueue<TsoWaiter>;
  readonly #listener: TimestampListener | undefined;
  readonly #resolve: TsoCall["resolve"];

  constructor(
    deadline: Deadline,
    queue: WaitQueue<TsoWaiter>,
    { operation, listener, resolve, reject }: TsoCall,
  ) {
    super(deadline);
    this.operation = operation;
    this.startedAt = deadline.clock.now();
    this.reject = reject;
    this.#queue = queue;
    this.#listener = listener;
    this.#resolve = resolve;
  }

  resolve(ts: Timestamp): void {
    this.#listener?.onTimestamp(ts, this.startedAt);
    this.#resolve(ts);
  }

  onExpired(reason: unknown): void {
    if (!this.isSent) this.#queue.recordDone();
    this.reject(this.deadline.isAborted ? reason : this.deadline.timeoutError(ACTION, this.lastError));
  }
}

interface Batch {
  readonly waiters: readonly TsoWaiter[];
  readonly timer: Timer;
  readonly sentAt: number;
}

interface OpenStream {
  readonly rpc: TsoStream;
  readonly route: TsoRoute;
  /** Whether the stream carries only one request, and is half-closed with it. */
  readonly isOneShot: boolean;
  hasResponded: boolean;
}

/** Allocates strictly increasing timestamps, batching concurrent callers into one request. */
export class Tso {
  readonly #conn: PdConnection;
  readonly #source: TsoSource;
  readonly #stopListening: () => void;
  readonly #latency: TsoLatencyRecorder;
  readonly #deadlines: SharedDeadlines;
  /** The timeouts of the batches. */
  readonly #timers: SharedTimers;
  readonly #waiters = new WaitQueue<TsoWaiter>();
  /** In-flight batches, in response order. */
  #batches: Batch[] = [];
  #stream: OpenStream | undefined;
  #flush: Timer | "microtask" | undefined;
  #isRecovering = false;
  /** Consecutive failures. */
  #failures = 0;
  /** Consecutive responses whose timestamps went backwards. */
  #regressions = 0;
  #lastTs = 0n;
  /**
   * The allocator of the last response: PD or a keyspace group. After a switch, the new allocator's
   * timestamps may briefly lag behind.
   */
  #lastAllocator = "";
  /** The server of the last response, whose stream may have closed since. */
  #lastAddress = "";
  #openedStreams = 0;
  #isClosed = false;

  constructor(conn: PdConnection, source: TsoSource) {
    this.#conn = conn;
    this.#source = source;
    this.#latency = new TsoLatencyRecorder(conn.observe, conn.environment.clock);
    this.#deadlines = new SharedDeadlines(conn.environment.clock, ACTION);
    this.#timers = new SharedTimers(conn.environment.clock);
    this.#stopListening = conn.members.onLeader((leader) => this.#onLeaderChange(leader.address));
    conn.options.idleDetector?.onIdle(() => this.#suspend());
  }

  /** The largest timestamp returned so far; 0 before the first. */
  get last(): bigint {
    return this.#lastTs;
  }

  /** Returns a timestamp larger than all earlier ones. */
  timestamp(deadline: Deadline, operation?: Operation, listener?: TimestampListener): Promise<Timestamp> {
    const { tracing } = this.#conn.options;
    const wait = (resolve: TsoCall["resolve"], reject: TsoCall["reject"]): void =>
      this.#enqueue(new TsoWaiter(deadline, this.#waiters, { operation, listener, resolve, reject }));
    return tracing === undefined ? new Promise(wait) : this.#waitInSpan(tracing, () => new Promise(wait));
  }

  #waitInSpan(tracing: Tracing, wait: () => Promise<Timestamp>): Promise<Timestamp> {
    const attributes = { "rpc.method": "Tso" };
    return tracing.run("Tso", {
      isClient: true,
      attributes,
      work: async (span) => {
        const timestamp = await wait();
        span.setAttributes(serverAttributes(this.#lastAddress));
        return timestamp;
      },
    });
  }

  #enqueue(waiter: TsoWaiter): void {
    const { deadline } = waiter;
    if (this.#isClosed) waiter.reject(closedError());
    else if (deadline.isAborted) waiter.reject(deadline.token?.reason);
    else if (waiter.startedAt >= deadline.at) waiter.reject(deadline.timeoutError(ACTION));
    else {
      this.#deadlines.start(waiter);
      this.#waiters.add(waiter);
      this.#schedule();
    }
  }

  /** Rejects all waiters with `closed`. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopListening();
    if (typeof this.#flush === "object") this.#flush.cancel();
    if (this.#batches.length === 0) this.#endStream();
    this.#requeue();
    if (this.#stream !== undefined) this.#dropStream(closedError());
    this.#rejectAll(() => closedError());
    this.#timers.stop();
    this.#deadlines.close();
  }

  /**
   * Closes the stream and cancels the timer when the client is idle, unless a request is pending. The next
   * request opens a new stream.
   */
  #suspend(): void {
    if (this.#batches.length > 0 || this.#waiters.size > 0) return this.#conn.options.idleDetector?.touch();
    this.#endStream();
    this.#dropStream(new TikvError("connection", "The client is idle"));
    this.#timers.stop();
    this.#deadlines.close();
  }

  /** Half-closes the stream if the transport supports it, because PD logs a canceled stream as a failure. */
  #endStream(): void {
    const { transport, controlTransport } = this.#conn.options;
    if (controlTransport === undefined && transport.waitsForEnds === true) this.#stream?.rpc.end();
  }

  #schedule(): void {
    // Drain an outdated stream before switching routes.
    const isDraining = this.#stream !== undefined && this.#source.isOutdated(this.#stream.route);
    const { tsoBatchWaitMs, tsoFollowerProxy, tsoConcurrency } = this.#conn.options;
    // Allow only one batch in flight with batch waiting or follower proxying, since both exist to reduce the
    // request rate (`checkTSORPCConcurrency` of PD's Go client).
    const isSerial = isDraining || this.#stream?.isOneShot || tsoBatchWaitMs > 0 || tsoFollowerProxy;
    if (this.#batches.length >= (isSerial ? 1 : tsoConcurrency) || this.#flush !== undefined) {
      return;
    }
    if (this.#isRecovering || this.#isClosed) return;
    if (this.#waiters.size === 0) return;
    if (tsoBatchWaitMs > 0) {
      this.#flush = this.#conn.environment.clock.timer(tsoBatchWaitMs, this.#send);
    } else {
      this.#flush = "microtask";
      microtask(this.#send);
    }
  }

  readonly #send = (): void => {
    this.#flush = undefined;
    if (this.#isClosed || this.#isRecovering || this.#waiters.size === 0) return;
    this.#source.refreshIfStale();
    if (!this.#source.isRouteKnown) return this.#recover(undefined);
    const waiters = this.#waiters.dequeue(MAX_BATCH);
    for (const waiter of waiters) {
      waiter.isSent = true;
      if (waiter.operation !== undefined) waiter.operation.attempts++;
    }
    const stream = this.#currentStream() ?? this.#open();
    const timer = this.#timers.timer(this.#conn.options.pdTimeoutMs, () => {
      const detail = `no response after ${this.#conn.options.pdTimeoutMs} ms`;
      const error = new TikvError("timeout", `Cannot get timestamps from ${stream.route.address}: ${detail}`);
      this.#source.recordFailure(stream.route, error);
      this.#onStreamError(error);
      // The waiters may all have left, and the next ones would use the same route.
      if (!this.#isRecovering) this.#recover(stream.route);
    });
    this.#batches.push({ waiters, timer, sentAt: this.#conn.environment.clock.now() });
    stream.rpc.request(waiters.length, stream.isOneShot);
    this.#schedule();
  };

  /** Returns the open stream, after dropping it if its route is outdated. */
  #currentStream(): OpenStream | undefined {
    // Keep an outdated stream while responses are pending on it.
    if (
      this.#stream !== undefined && this.#batches.length === 0 && this.#source.isOutdated(this.#stream.route)
    ) {
      this.#dropStream(new TikvError("connection", "The TSO source has changed"));
    }
    return this.#stream;
  }

  #open(): OpenStream {
    this.#conn.options.idleDetector?.touch();
    const route = this.#source.route();
    const { transport, controlTransport } = this.#conn.options;
    const stream: OpenStream = {
      route,
      // A follower responds asynchronously, and drops the response at the end of the request stream (`Tso()` in
      // PD's `server/grpc_service.go`).
      isOneShot: this.#openedStreams++ < ONE_SHOT_STREAMS && transport.isShortLived === true &&
        !(controlTransport ?? route.service ?? route.isFollower),
      hasResponded: false,
      rpc: openTsoStream(this.#conn, route, {
        onResponse: (response) => this.#receive(response, stream),
        onClose: (error) => {
          this.#stream = undefined;
          this.#source.recordFailure(route, error);
          this.#onStreamError(error, route);
        },
      }),
    };
    this.#stream = stream;
    return stream;
  }

  #receive(response: DecodedTso, stream: OpenStream): void {
    const [batch] = this.#batches;
    if (batch === undefined) {
      return this.#onStreamError(protocolError(stream, "it sent an unsolicited response"));
    }
    const { clusterId } = this.#conn.header;
    if (response.clusterId !== 0n && response.clusterId !== clusterId) {
      const detail = `it belongs to cluster ${response.clusterId}, expected ${clusterId}`;
      const error = new TikvError("cluster-mismatch", `Cannot use PD at ${stream.route.address}: ${detail}`);
      return this.#onStreamError(error);
    }
    const count = batch.waiters.length;
    const step = 1n << BigInt(response.suffixBits);
    const firstLogical = response.logical - BigInt(count - 1) * step;
    if (
      response.count !== count || firstLogical < 0n || response.logical > MAX_LOGICAL ||
      response.physicalMs <= 0n
    ) {
      // Responses are matched by order, so after an invalid one the stream cannot be trusted.
      const detail =
        `it returned ${response.count} of ${count} timestamps with logical counter ${response.logical}`;
      return this.#rejectBatch(batch, protocolError(stream, detail));
    }
    const firstTs = timestampOf(response.physicalMs, firstLogical);
    if (firstTs <= this.#lastTs) {
      const detail = `it returned ${firstTs} after ${this.#lastTs}: time went backwards`;
      return this.#onRegression(batch, stream, protocolError(stream, detail));
    }
    this.#lastAllocator = allocatorOf(stream);
    this.#lastAddress = stream.route.address;
    if (stream.route.service !== undefined) this.#source.onResponse(response.groupId);
    batch.timer.cancel();
    this.#batches.shift();
    this.#failures = 0;
    this.#regressions = 0;
    this.#lastTs = timestampOf(response.physicalMs, response.logical);
    const { waiters, sentAt } = batch;
    this.#latency.record({ waiters, sentAt, address: stream.route.address, isFirst: !stream.hasResponded });
    this.#conn.channel.timestampLatency.record(sentAt, this.#conn.environment.clock.now());
    stream.hasResponded = true;
    if (stream.isOneShot) {
      stream.rpc.end();
      this.#stream = undefined;
    }
    let ts: bigint = firstTs;
    for (const waiter of waiters) {
      if (this.#deadlines.stop(waiter)) waiter.resolve(ts as Timestamp);
      ts += step;
    }
    this.#schedule();
  }

  /**
   * Handles a timestamp that is not above the last one, which would break snapshot isolation. The member may
   * have lost its leadership, so the batch is retried; client-go panics instead. After a switch of allocator,
   * retries are unlimited, because the new allocator eventually catches up.
   */
  #onRegression(batch: Batch, stream: OpenStream, error: TikvError): void {
    this.#conn.observe({ type: "warning", message: error.message, cause: error });
    if (allocatorOf(stream) !== this.#lastAllocator || ++this.#regressions <= MAX_REGRESSIONS) {
      return this.#onStreamError(error, undefined, true);
    }
    this.#regressions = 0;
    this.#rejectBatch(batch, error);
  }

  #rejectBatch(batch: Batch, error: TikvError): void {
    batch.timer.cancel();
    this.#batches.shift();
    // Requeue the later batches, whose responses can no longer be matched.
    this.#requeue();
    this.#dropStream(error);
    for (const waiter of batch.waiters) {
      if (this.#deadlines.stop(waiter)) {
        waiter.reject(new TikvError(error.kind, error.message, { cause: error }));
      }
    }
    this.#schedule();
  }

  /** Drops a failed stream. Its waiters are requeued, or rejected if the error is permanent. */
  #onStreamError(
    error: unknown,
    route: TsoRoute | undefined = this.#stream?.route,
    isRetryable = false,
  ): void {
    this.#requeue();
    this.#dropStream(error);
    // PD reports allocation failures, usually caused by a leader change, without a specific code, so retry
    // those.
    if (!isRetryable && actionOf(error) === "fail" && !hasGenericCode(error)) {
      return this.#rejectAll(() =>
        TikvError.is(error) ? new TikvError(error.kind, error.message, { cause: error }) : error
      );
    }
    for (const waiter of this.#waiters) waiter.lastError = error;
    if (this.#waiters.size > 0 && !this.#isRecovering) this.#recover(route);
  }

  /**
   * Refreshes the route and resumes sending. Backs off unless this is the first failure or the route changed.
   */
  #recover(failedRoute: TsoRoute | undefined): void {
    this.#isRecovering = true;
    const { environment, scope, observe } = this.#conn;
    const attempt = ++this.#failures;
    const refresh = async (deadline: Deadline): Promise<void> => {
      let skipsBackoff = false;
      try {
        const hasChanged = await this.#source.refresh(deadline.within(ROUTE_REFRESH_TIMEOUT_MS), failedRoute);
        skipsBackoff = hasChanged || attempt === 1;
      } catch (error) {
        deadline.throwIfExpired(ACTION);
        for (const waiter of this.#waiters) waiter.lastError ??= error;
      }
      const state = { attempts: attempt - 1, lastMs: 0, random: environment.random };
      const waitMs = skipsBackoff && attempt <= MAX_IMMEDIATE_RETRIES
        ? 0
        : nextBackoffMs(RETRY_BACKOFF, state);
      // The initial discovery is not a retry.
      if (failedRoute !== undefined || waitMs > 0) {
        observe({ type: "retry", operation: "pd.timestamp", reason: "tso", attempt, waitMs });
      }
      if (waitMs > 0) await deadline.sleep(waitMs, ACTION);
    };
    scope.run(Deadline.never(environment.clock), ACTION, refresh).catch(() => {
      // Fails only on close, which rejects the waiters.
    }).then(() => {
      this.#isRecovering = false;
      this.#schedule();
    });
  }

  #onLeaderChange(leader: string): void {
    const stream = this.#stream;
    if (stream === undefined || stream.route.service !== undefined || stream.route.leader === leader) return;
    // Resend the in-flight batches to the new leader.
    this.#requeue();
    this.#dropStream(new TikvError("connection", `the PD leader is now ${leader}`));
    this.#schedule();
  }

  /** Moves the waiters of all in-flight batches to the front of the queue. */
  #requeue(): void {
    if (this.#batches.length === 0) return;
    const waiters = this.#batches.flatMap((batch) => batch.waiters);
    for (const { timer } of this.#batches) timer.cancel();
    this.#batches = [];
    for (const waiter of waiters) waiter.isSent = false;
    this.#waiters.requeue(waiters);
  }

  #dropStream(cause: unknown): void {
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.rpc.cancel(cause);
  }

  #rejectAll(error: () => unknown): void {
    for (const waiter of this.#waiters.dequeue(Infinity)) {
      if (this.#deadlines.stop(waiter)) waiter.reject(error());
    }
  }
}

/** Identifies the allocator behind a stream. */
function allocatorOf({ route: { service } }: OpenStream): string {
  return service === undefined ? "pd" : `group ${service.groupId}`;
}

function protocolError(stream: OpenStream, detail: string): TikvError {
  return new TikvError("protocol", `Cannot use the timestamps of ${stream.route.address}: ${detail}`);
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot get a timestamp: the client is closed");
}

export interface CompletedBatch {
  readonly address: string;
  readonly sentAt: number;
  readonly waiters: readonly { readonly startedAt: number; readonly operation: Operation | undefined }[];
  /** Whether this is the stream's first batch, whose latency includes the connection time. */
  readonly isFirst: boolean;
}

/** Emits the `timestamps` and `slow-timestamp` events. */
export class TsoLatencyRecorder {
  readonly #observe: Observer;
  readonly #clock: Clock;
  #slowCount = 0;
  #longestMs = 0;
  #reportedAt = -Infinity;

  constructor(observe: Observer, clock: Clock) {
    this.#observe = observe;
    this.#clock = clock;
  }

  record({ address, sentAt, waiters, isFirst }: CompletedBatch): void {
    if (this.#observe === noopObserver) return;
    const now = this.#clock.now();
    const durationMs = now - sentAt;
    const waitsMs = waiters.map(({ startedAt, operation }) => {
      operation?.times?.addStep("timestamp", now - startedAt);
      return now - startedAt;
    });
    this.#observe({ type: "timestamps", address, durationMs, waitsMs });
    if (durationMs <= SLOW_MS || isFirst) return;
    this.#slowCount++;
    this.#longestMs = Math.max(this.#longestMs, durationMs);
    if (now < this.#reportedAt + SLOW_EVENT_INTERVAL_MS) return;
    this.#observe({
      type: "slow-timestamp",
      address,
      durationMs: this.#longestMs,
      requests: this.#slowCount,
    });
    this.#reportedAt = now;
    this.#slowCount = 0;
    this.#longestMs = 0;
  }
}

/** client-go's threshold for a slow TSO warning. */
const SLOW_MS = 30;
/** Rate-limits the event, since a distant PD is always slow. */
const SLOW_EVENT_INTERVAL_MS = 60_000;

const ACTION = "get a timestamp";
/** As in PD's Go client (`clients/tso/dispatcher.go` at a186e0cc). */
const MAX_BATCH = 10_000;
/** The logical part of a timestamp has 18 bits. */
const MAX_LOGICAL = 0x3ffffn;
/** Enough for the start and commit timestamps of one transaction. */
const ONE_SHOT_STREAMS = 2;
const MAX_REGRESSIONS = 3;
const MAX_IMMEDIATE_RETRIES = 3;
const ROUTE_REFRESH_TIMEOUT_MS = 1_000;
/**
 * PD's Go client retries every 100 ms. This backoff grows to avoid a retry storm, but stays short, because
 * callers with short deadlines can join at any time.
 */
const RETRY_BACKOFF: BackoffConfig = { baseMs: 100, capMs: 500, jitter: "equal", exhausted: "connection" };
