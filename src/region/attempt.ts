// SPDX-License-Identifier: Apache-2.0
// Sends one attempt of a request to a peer, through admission control.

import { Deadline } from "../async/time/deadline.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { ActiveSpan } from "../async/operation/tracing.ts";
import type { EncodedMessage } from "../bytes/chunks.ts";
import type { Lane } from "../rpc/admission/lane.ts";
import type { AdmissionRequest, Permit } from "../rpc/admission/lane_request.ts";
import type { ApiCodec } from "../rpc/commands/keyspace_codec.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import { HIGH_TASK_PRIORITY } from "../rpc/batch/stream_pool.ts";
import { HIGH_PRIORITY } from "../rpc/commands/context.ts";
import type { ReadType, Region, RegionPeer } from "./cache/region.ts";
import { isReplaced, RegionReplacedError } from "./failure/replaced.ts";
import { buildContextFields, cachedContextOf, encodeContext, withTrace } from "./request_context.ts";
import { type LateResponseHandler, refreshBody, type RegionRequest, type SenderOptions } from "./request.ts";

export interface RegionAttempt<I, O> {
  readonly region: Region;
  readonly peer: RegionPeer;
  readonly request: RegionRequest<I, O>;
  readonly operation: Operation;
  /** The current time, if the caller has just read it. */
  readonly now?: number | undefined;
  readonly kind?: ReadType | undefined;
  readonly busyThresholdMs?: number | undefined;
  /** The peer whose store forwards the request to `peer`. */
  readonly proxy?: RegionPeer | undefined;
  /** Set if the operation is traced. */
  readonly span?: ActiveSpan | undefined;
}

/**
 * Sends one attempt, once the store's admission control lets it, and returns its response with keys still
 * encoded. If nothing was sent, throws synchronously or rejects with an `RpcError` that says so.
 */
export function attempt<I, O>(options: SenderOptions, args: RegionAttempt<I, O>): Promise<O> {
  const { request, request: { command }, operation, operation: { deadline } } = args;
  const now = args.now ?? options.settings.environment.clock.now();
  if (deadline.isAborted || now >= deadline.at) deadline.throwIfExpired(`send ${command.name}`);
  if (isLateWrite(options, args, now)) {
    throw deadline.timeoutError(`send ${command.name} with less than a round trip left`);
  }
  const body = encodeBody(request);
  // A request that processes a whole region takes long without any queue.
  const admission = command.isLong === true ? undefined : options.admission;
  if (admission === undefined) return send(options, args, { now, body, permit: undefined });
  const admissionRequest: AdmissionRequest = {
    command,
    operation,
    attemptTimeoutMs: options.settings.attemptTimeoutMs,
    priority: request.options.context?.priority,
    regionId: args.region.id,
    bytes: body.length,
    maxWaitMs: request.isRetry ? undefined : request.options.firstAttemptTimeoutMs,
  };
  const lane = admission.lane(args.peer.store.address, admissionRequest);
  const permit = lane.tryAcquire(admissionRequest, now);
  if (permit !== undefined) return sendWithPermit(options, args, { now, body, permit });
  request.sentAt = now;
  // If the originals outlived a burst's wait, V8 would pretenure them for every later request.
  return sendAfterWait(options, { ...args }, { lane, request: { ...admissionRequest } });
}

/**
 * Whether no response could arrive in time, so that the write would be undetermined. It is always sent in the first half
 * of its timeout, because only a response can show that the link has become faster.
 */
function isLateWrite<I, O>(
  options: SenderOptions,
  { peer, proxy, request, operation: { deadline } }: RegionAttempt<I, O>,
  now: number,
): boolean {
  const leftMs = deadline.at - now;
  return request.command.cost.writesData && leftMs < now - deadline.startedAt &&
    leftMs < options.roundTripMs((proxy ?? peer).store.address);
}

interface Departure<P extends Permit | undefined> {
  readonly now: number;
  readonly body: EncodedMessage;
  readonly permit: P;
}

/** The attempt's timeout begins when it is sent, so that the store is told the time that really remains. */
async function sendAfterWait<I, O>(
  options: SenderOptions,
  args: RegionAttempt<I, O>,
  { lane, request }: { readonly lane: Lane; readonly request: AdmissionRequest },
): Promise<O> {
  const { region, peer, request: { sentAt: queuedAt }, operation } = args;
  const permit = await lane.wait(request, queuedAt, spareReplicaCheck(options, args));
  const now = options.settings.environment.clock.now();
  operation.times?.addStep("turn", now - queuedAt);
  // A request that is not sent now may still be retried.
  refreshBody(args.request);
  if (permit instanceof Error) throw permit;
  if (operation.deadline.isExpired()) {
    permit.release();
    throw lane.error({ request }, "timeout", "the call has ended");
  }
  if (isReplaced(region, peer, options.regions)) {
    permit.release();
    throw RegionReplacedError.of(request.command.name, region);
  }
  return await sendWithPermit(options, args, { now, body: encodeBody(args.request), permit });
}

/** Returns undefined unless a follower could serve this request to a leader. */
function spareReplicaCheck<I, O>(
  { admission }: SenderOptions,
  { region, peer, request }: RegionAttempt<I, O>,
): (() => boolean) | undefined {
  const isForLeader = peer.store === region.leader.store;
  if (request.command.mayReadReplica !== true || !isForLeader || region.peerCount === 1) return undefined;
  return () =>
    region.peers.some(({ store, role }) =>
      store !== peer.store && role !== "learner" && store.liveness === "reachable" &&
      admission?.hasRoom(store.address) === true
    );
}

function sendWithPermit<I, O>(
  options: SenderOptions,
  args: RegionAttempt<I, O>,
  departure: Departure<Permit>,
): Promise<O> {
  const { permit } = departure;
  let response: Promise<O>;
  try {
    response = send(options, args, departure);
  } catch (error) {
    permit.release();
    throw error;
  }
  // A guard has failed it, or it waits for an interceptor, a check or an identical request.
  if (!permit.isInChannel) releaseAfter(permit, response);
  return response;
}

function releaseAfter(permit: Permit, response: Promise<unknown>): void {
  response.then(() => permit.release(), () => permit.release());
}

function send<I, O>(
  options: SenderOptions,
  { region, peer, request, operation, kind = "plain", busyThresholdMs = 0, proxy, span }: RegionAttempt<I, O>,
  { now, body, permit }: Departure<Permit | undefined>,
): Promise<O> {
  const { command } = request;
  const { clock } = options.settings.environment;
  const { deadline } = operation;
  const firstTimeoutMs = request.isRetry ? undefined : request.options.firstAttemptTimeoutMs;
  const timeoutMs = firstTimeoutMs ?? attemptTimeoutMs(options, command);
  const attemptTimesOutFirst = now + timeoutMs < deadline.at;
  const { requestTrace } = options.settings;
  const ownFields = buildContextFields(request, region.leader === peer ? "leader" : "follower", kind);
  const fields = requestTrace === undefined ? ownFields : withTrace(ownFields, requestTrace(span?.traceId));
  // Lets TiKV drop the request once the client has stopped waiting.
  const maxExecutionMs = attemptTimesOutFirst ? timeoutMs : Math.max(1, Math.floor(deadline.at - now));
  const { isRetry } = request;
  const isCacheable = !isRetry && busyThresholdMs === 0 && fields === undefined;
  // Consecutive requests to a peer usually have the same context, so its encoding is cached.
  const cached = cachedContextOf(region, peer);
  const isCached = isCacheable && cached?.kind === kind && cached.maxExecutionMs === maxExecutionMs &&
    cached.bucketsVersion === region.buckets?.version;
  const context = isCached ? cached.firstAttempt : encodeContext(options, {
    region,
    peer,
    fields,
    maxExecutionMs,
    isRetry,
    kind,
    busyThresholdMs,
    isCacheable,
  });
  // `is_retry_request` means "may have been executed before", which remains true after a region error.
  request.isRetry = true;
  request.sentAt = now;
  operation.attempts++;
  const address = peer.store.address;
  const targetStore = proxy === undefined ? peer.store : proxy.store;
  const { lateHandler } = request.options;
  const attemptDeadline = attemptTimesOutFirst
    ? new Deadline(clock, now + timeoutMs, deadline.token, deadline.startedAt)
    : deadline;
  // One object serves as both arguments, which saves an allocation.
  const call = {
    context,
    body,
    plain: request.body,
    deadline: lateHandler === undefined
      ? attemptDeadline
      : new Deadline(clock, now + lateHandler.timeoutMs, undefined, now),
    now,
    signal: deadline.token,
    operation: operation.name,
    attempt: operation.attempts,
    priority: request.options.context?.priority === HIGH_PRIORITY ? HIGH_TASK_PRIORITY : 0,
    forwardedHost: proxy === undefined ? undefined : address,
    region,
    regionId: region.id,
    storeId: peer.storeId,
    storeLabels: peer.store.labels,
    source: request.options.context?.requestSource,
    reader: command.mayReadReplica !== true ? undefined : region.leader === peer ? "leader" : "follower",
    isStaleRead: kind === "stale",
    times: operation.times,
    records: request.records,
    permit,
    writer: command.isWrite ? operation.existingWork : undefined,
    onSent: span?.addEvent.bind(span, "sent"),
  } as const;
  const response = options.client.call(targetStore, command, call, call);
  if (lateHandler === undefined) return response;
  return raceDeadline(response, {
    deadline: attemptDeadline,
    action: `call ${command.name} at ${address}`,
    lateHandler,
    api: options.api,
    command,
    permit,
    // The handler's spans need the caller's async context, which a shared timer lacks.
    timers: operation.tracing === undefined ? options.timers : undefined,
  });
}

function encodeBody<I, O>(request: RegionRequest<I, O>): EncodedMessage {
  const { command, body } = request;
  return request.encoded ??= command.quirks.encodeInChunks?.(body) ?? command.encode(body);
}

/** Waits for the response until the deadline. On failure, passes the pending response to `lateHandler`. */
function raceDeadline<O>(
  response: Promise<O>,
  { deadline, action, lateHandler, api, command, permit, timers }: {
    readonly deadline: Deadline;
    readonly action: string;
    readonly lateHandler: LateResponseHandler;
    readonly api: ApiCodec;
    readonly command: Descriptor<unknown, O>;
    readonly permit: Permit | undefined;
    readonly timers: Timers | undefined;
  },
): Promise<O> {
  return new Promise((resolve, reject) => {
    let isDone = false;
    const abandon = (reason: unknown): void => {
      if (isDone) return;
      isDone = true;
      // Admission control would otherwise notice a silent store only when the handler gives up.
      if (permit !== undefined && deadline.clock.now() - permit.sentAt > lateHandler.storeWaitMs) {
        permit.settle(true, reason);
      }
      const decoded = response.then((late) => api.decodeResponse(command, late));
      // The handler need not await it.
      decoded.catch(() => {});
      lateHandler.onResponse(decoded);
      reject(reason);
    };
    const stop = deadline.onExpired(action, abandon, timers);
    response.then((result) => {
      stop();
      resolve(result);
    }, (error) => {
      stop();
      abandon(error);
    });
  });
}

function attemptTimeoutMs(
  { settings }: SenderOptions,
  command: { readonly isLong?: boolean | undefined },
): number {
  return command.isLong ? settings.longAttemptTimeoutMs : settings.attemptTimeoutMs;
}
