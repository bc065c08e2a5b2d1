// SPDX-License-Identifier: Apache-2.0

import { RequestOrigin } from "../../gen/kvrpcpb_pb.ts";
import type { Environment } from "../async/clock.ts";
import { Deadline } from "../async/deadline.ts";
import type { Operation } from "../async/operation.ts";
import type { ActiveSpan } from "../async/tracing.ts";
import type { Encoding } from "../bytes/chunks.ts";
import { concatBytes } from "../bytes/concat.ts";
import type { Observer } from "../observe/events.ts";
import type { RequestTraceFields, RequestTracer } from "../observe/request_trace.ts";
import type { RequestUnits } from "../pd/resource_control/request_units.ts";
import type { AttemptRecord } from "../rpc/attempt_record.ts";
import type { ApiCodec } from "../rpc/commands/keyspace_codec.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import { URGENT } from "../rpc/batch/lane.ts";
import {
  type ContextFields,
  encodeFields,
  encodeRegionContext,
  HIGH_PRIORITY,
} from "../rpc/commands/context.ts";
import type { StoreClient } from "../rpc/store/client.ts";
import type { PeerContext, ReadKind, Region, RegionPeer } from "./cache/region.ts";
import type { RegionCache } from "./cache/regions.ts";
import type { ReadRoute } from "./replica/selector.ts";
import type { RegionLoader } from "./cache/loader.ts";
import type { StoreCache } from "./cache/stores.ts";

/** Who has answered a read. */
export interface ReadAnswer {
  readonly isLeader: boolean;
  /** It was one of the past, for which a replica need not ask its leader. */
  readonly isStale: boolean;
  /** Nobody was asked before. */
  readonly isFirst: boolean;
}

/** What a request may say about itself. */
export interface RequestOptions {
  /** Fields of the request's context, for example its priority. */
  readonly context?: ContextFields | undefined;
  /** Time for the first attempt, when it is not the usual one of the command. */
  readonly firstAttemptTimeoutMs?: number | undefined;
  /** Lets a read go to other replicas than the leader; other requests take no notice of it. */
  readonly route?: ReadRoute | undefined;
  /** Is told who has answered a read that had a route. */
  readonly onAnswer?: ((answer: ReadAnswer) => void) | undefined;
  /** A part of it was sent before, for example before its region was split. */
  readonly isRetry?: boolean | undefined;
  /** Hears attempts out that have ended without an answer. */
  readonly late?: LateAnswers | undefined;
}

/**
 * Who wants to know what became of attempts that nobody waits for any more: stores go on with what they
 * have got, whoever has left.
 */
export interface LateAnswers {
  /** How long after an attempt its answer is of interest, in milliseconds. */
  readonly withinMs: number;
  /**
   * Called for each attempt that ends without an answer, with the one that may come, as the store gives
   * it; it rejects when none will.
   */
  readonly take: (answer: Promise<unknown>) => void;
}

/** A request that is sent to one region, perhaps several times. */
export interface RegionRequest<I, O> {
  readonly command: Descriptor<I, O>;
  /** In the keys of the cluster. */
  readonly body: I;
  readonly options: RequestOptions;
  /** The body as bytes, once it was sent. */
  encoded: Encoding | undefined;
  /** It went out before, whatever came of it. */
  isRetry: boolean;
  /** When it went out last, on the clock. */
  sentAt: number;
  /** Who was asked first and how, for the statistics of stores; only known where it has a source. */
  firstRead?: string | undefined;
  /** What it cost its resource group, where somebody keeps account of that. */
  units?: SpentUnits | undefined;
  /** What its resource group has used at other stores, as the message that the store is told. */
  penalty?: Uint8Array | undefined;
  /** If set, receives a record of each attempt. */
  records?: AttemptRecord[] | undefined;
}

/** What a request cost its resource group. */
export interface SpentUnits extends RequestUnits {
  /** Time that it waited for its turn. */
  readonly waitMs: number;
  /** The whole, in units of version 2. */
  readonly version2: number;
}

/** What requests to regions are sent with. */
export interface SenderOptions {
  readonly client: Pick<StoreClient, "call" | "closeAddress">;
  readonly regions: Pick<
    RegionCache,
    "insert" | "invalidate" | "noteStaleEpoch" | "updateLeader" | "updateBuckets" | "keepContext"
  >;
  readonly stores: Pick<
    StoreCache,
    "onSendFailure" | "hasMoved" | "markNeedsCheck" | "invalidate" | "isSlow" | "markSlow" | "recordRead"
  >;
  readonly loader: Pick<RegionLoader, "build">;
  readonly api: ApiCodec;
  readonly clusterId: bigint;
  readonly settings: {
    readonly environment: Environment;
    readonly observe: Observer;
    readonly attemptTimeoutMs: number;
    readonly longAttemptTimeoutMs: number;
    /** What requests say of the trace that they belong to. */
    readonly requestTrace?: RequestTracer | undefined;
    /** Shows texts of stores that may name keys. */
    readonly revealKeys?: boolean | undefined;
    /** Lets another store pass requests on to a leader that cannot be reached from here. */
    readonly allowForwarding?: boolean | undefined;
  };
}

/** One attempt. */
export interface Attempt<I, O> {
  readonly region: Region;
  readonly peer: RegionPeer;
  readonly request: RegionRequest<I, O>;
  readonly operation: Operation;
  readonly kind?: ReadKind | undefined;
  readonly busyThresholdMs?: number | undefined;
  /** Passes the request on to the peer's store. */
  readonly proxy?: RegionPeer | undefined;
  /** Shows it to whoever traces the operation. */
  readonly span?: ActiveSpan | undefined;
}

/**
 * Sends one request once. The reply is as it came, in the keys of the cluster. What keeps the
 * request from being sent at all is thrown, not rejected with.
 */
export function attempt<I, O>(
  options: SenderOptions,
  { region, peer, request, operation, kind = "plain", busyThresholdMs = 0, proxy, span }: Attempt<I, O>,
): Promise<O> {
  const { command } = request;
  const { clock } = options.settings.environment;
  const { deadline } = operation;
  const now = clock.now();
  if (deadline.isAborted || now >= deadline.at) deadline.throwIfOver(`send ${command.name}`);
  const first = request.isRetry ? undefined : request.options.firstAttemptTimeoutMs;
  const timeoutMs = first ?? timeoutOf(options, command);
  const endsFirst = now + timeoutMs < deadline.at;
  const body = request.encoded ??= encodeBody(request);
  const { requestTrace } = options.settings;
  const fields = fieldsOf(request, region.leader === peer ? "leader" : "follower", kind);
  const context = contextOf(options, {
    region,
    peer,
    fields: requestTrace === undefined ? fields : withTrace(fields, requestTrace(span?.traceId)),
    // The store stops working on it when nobody waits any more.
    maxExecutionMs: endsFirst ? timeoutMs : Math.max(1, Math.floor(deadline.at - now)),
    isRetry: request.isRetry,
    kind,
    busyThresholdMs,
  });
  // Stores take it as "this may have been executed before", which a region error does not undo.
  request.isRetry = true;
  request.sentAt = now;
  operation.attempts++;
  const address = peer.store.address;
  const ref = proxy === undefined ? peer.store : proxy.store;
  const { late } = request.options;
  const sent = { context, body, plain: request.body };
  const ends = endsFirst
    ? new Deadline(clock, now + timeoutMs, deadline.signal, deadline.startedAt)
    : deadline;
  const answer = options.client.call(ref, command, sent, {
    deadline: late === undefined ? ends : new Deadline(clock, now + late.withinMs, undefined, now),
    signal: deadline.signal,
    operation: operation.name,
    attempt: operation.attempts,
    priority: request.options.context?.priority === HIGH_PRIORITY ? URGENT : 0,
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
    onSent: span === undefined ? undefined : () => span.mark("sent"),
  });
  if (late === undefined) return answer;
  return heardOut(answer, { deadline: ends, what: `call ${command.name} at ${address}`, late });
}

function encodeBody<I, O>({ command, body }: RegionRequest<I, O>): Encoding {
  return command.quirks.encodeInChunks?.(body) ?? command.encode(body);
}

/** The answer, if it comes in time. */
function heardOut<O>(
  answer: Promise<O>,
  { deadline, what, late }: {
    readonly deadline: Deadline;
    readonly what: string;
    readonly late: LateAnswers;
  },
): Promise<O> {
  return new Promise((resolve, reject) => {
    let isOver = false;
    const end = (reason: unknown): void => {
      if (isOver) return;
      isOver = true;
      late.take(answer);
      reject(reason);
    };
    const stop = deadline.onOver(what, end);
    answer.then((reply) => {
      stop();
      resolve(reply);
    }, (error) => {
      stop();
      end(error);
    });
  });
}

// Stores count reads by the beginning of the source, and limit them by what is behind it.
function fieldsOf<I, O>(
  request: RegionRequest<I, O>,
  role: "leader" | "follower",
  kind: ReadKind,
): ContextFields | undefined {
  const { penalty, command, options: { context } } = request;
  const own = command.origin === "tidb"
    ? { requestOrigin: RequestOrigin.RequestOriginTiDB, ...context }
    : context;
  const fields = penalty === undefined ? own : { ...own, resourceGroupPenalty: penalty };
  const source = fields?.requestSource;
  if (source === undefined || source === "") return fields;
  const read = kind === "stale" ? `stale_${role}` : role;
  if (!request.isRetry) request.firstRead = read;
  const how = request.isRetry ? `retry_${request.firstRead ?? read}_${role}` : read;
  return { ...fields, requestSource: `${how}_${source}` };
}

function withTrace(
  fields: ContextFields | undefined,
  trace: RequestTraceFields | undefined,
): ContextFields | undefined {
  return trace === undefined ? fields : { ...fields, ...trace };
}

interface ContextParts {
  readonly region: Region;
  readonly peer: RegionPeer;
  readonly fields: ContextFields | undefined;
  readonly maxExecutionMs: number;
  readonly isRetry: boolean;
  readonly kind: ReadKind;
  readonly busyThresholdMs: number;
}

// Most requests to a peer have the same context as the one before: its bytes are kept.
function contextOf(options: SenderOptions, parts: ContextParts): Uint8Array {
  const { region, peer, fields, maxExecutionMs, isRetry, kind, busyThresholdMs } = parts;
  const bucketsVersion = region.buckets?.version;
  const kept = region.atHand?.contexts.find(({ store }) => store === peer.store);
  const isUsual = !isRetry && busyThresholdMs === 0 && fields === undefined;
  if (
    isUsual && kept !== undefined && kept.kind === kind && kept.maxExecutionMs === maxExecutionMs &&
    kept.bucketsVersion === bucketsVersion
  ) {
    return kept.usual;
  }
  const fixed = kept?.fixed ?? encodeRegionContext({
    regionId: region.id,
    confVer: region.confVer,
    version: region.version,
    peer: { ...peer, id: region.peerIdAt(region.indexOfPeer(peer)) },
    clusterId: options.clusterId,
    ...options.api.context,
  });
  const added = encodeFields({
    ...fields,
    maxExecutionDurationMs: Number.isFinite(maxExecutionMs) ? Math.ceil(maxExecutionMs) : 0,
    isRetryRequest: isRetry,
    bucketsVersion,
    replicaRead: kind === "replica",
    staleRead: kind === "stale",
    busyThresholdMs,
  });
  const whole = concatBytes(fixed, added);
  if (kept === undefined || (isUsual && maxExecutionMs === options.settings.attemptTimeoutMs)) {
    const usual = isUsual ? whole : fixed;
    const context: PeerContext = {
      store: peer.store,
      fixed,
      usual,
      kind,
      maxExecutionMs: isUsual ? maxExecutionMs : -1,
      bucketsVersion,
    };
    options.regions.keepContext(region, context);
  }
  return whole;
}

function timeoutOf({ settings }: SenderOptions, command: { readonly isLong?: boolean | undefined }): number {
  return command.isLong ? settings.longAttemptTimeoutMs : settings.attemptTimeoutMs;
}
