// SPDX-License-Identifier: Apache-2.0

import type { Environment } from "../async/time/clock.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import type { EncodedMessage } from "../bytes/chunks.ts";
import type { Observer } from "../observe/events.ts";
import type { RequestTracer } from "../observe/request_trace.ts";
import type { RequestUnits } from "../pd/resource_control/request_units.ts";
import type { Admission } from "../rpc/admission/admission.ts";
import type { AttemptRecord } from "../rpc/attempt_record.ts";
import type { ApiCodec } from "../rpc/commands/keyspace_codec.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import type { ContextFields } from "../rpc/commands/context.ts";
import type { StoreClient } from "../rpc/store/client.ts";
import type { RegionCache } from "./cache/regions.ts";
import type { ReadRoute } from "./replica/selector.ts";
import type { RegionLoader } from "./cache/loader.ts";
import type { StoreCache } from "./cache/stores.ts";

export interface ServedRead {
  readonly isLeader: boolean;
  /** The route requested a stale read. */
  readonly isStale: boolean;
  /** Whether the first attempt succeeded. */
  readonly isFirst: boolean;
}

export interface RequestOptions {
  /** Fields of `kvrpcpb.Context`, such as the priority. */
  readonly context?: ContextFields | undefined;
  /** Overrides the command's timeout for the first attempt. */
  readonly firstAttemptTimeoutMs?: number | undefined;
  /** Enables replica reads. Ignored by commands that only the leader can serve. */
  readonly route?: ReadRoute | undefined;
  /** Called when a read with a `route` succeeds. */
  readonly onServed?: ((response: ServedRead) => void) | undefined;
  /** Whether some of the request's keys were already sent, for example before a region split. */
  readonly isRetry?: boolean | undefined;
  /** Receives responses that arrive after their attempt was abandoned. */
  readonly lateHandler?: LateResponseHandler | undefined;
}

/** Observes the outcome of abandoned attempts, which TiKV keeps executing after the client stops waiting. */
export interface LateResponseHandler {
  /** How long to wait for a response, measured from sending the attempt. */
  readonly timeoutMs: number;
  /** How long a healthy store may hold the request, such as for a lock. */
  readonly storeWaitMs: number;
  /**
   * Called for each abandoned attempt with a promise of its response, with decoded keys. The promise rejects
   * if no response arrives.
   */
  readonly onResponse: (response: Promise<unknown>) => void;
}

/** A request to one region, across all its attempts. */
export interface RegionRequest<I, O> {
  readonly command: Descriptor<I, O>;
  /** The request body, with keyspace-encoded keys. */
  body: I;
  /** Returns the current values of the fields that depend on the time, such as a lock's TTL. They contain no keys. */
  timedFields?: (() => Partial<I>) | undefined;
  readonly options: RequestOptions;
  /** The serialized body, cached by the first attempt. */
  encoded: EncodedMessage | undefined;
  /** Whether the request was sent before, regardless of the outcome. */
  isRetry: boolean;
  /** Clock time of the last attempt. */
  sentAt: number;
  /** The first attempt's read type, such as `stale_follower`. Set only if there is a `request_source`. */
  firstReadType?: string | undefined;
  /** Set if resource control is enabled. */
  units?: ConsumedUnits | undefined;
  /** The encoded `penalty` of the resource control context: the group's consumption on other stores. */
  penalty?: Uint8Array | undefined;
  /** If set, receives a record of each attempt. */
  records?: AttemptRecord[] | undefined;
}

/** The request units charged to a request's resource group. */
export interface ConsumedUnits extends RequestUnits {
  /** Time spent throttled. */
  readonly waitMs: number;
  /** The total in RU v2. */
  readonly version2: number;
}

export interface SenderOptions {
  readonly client: Pick<StoreClient, "call" | "closeAddress">;
  readonly admission?: Pick<Admission, "lane" | "hasRoom"> | undefined;
  readonly regions: Pick<
    RegionCache,
    "peek" | "insert" | "invalidate" | "noteStaleEpoch" | "updateLeader" | "updateBuckets" | "keepContext"
  >;
  readonly stores: Pick<
    StoreCache,
    | "monitor"
    | "hasMoved"
    | "markNeedsCheck"
    | "invalidate"
    | "isSlow"
    | "markSlow"
    | "recordRead"
  >;
  readonly loader: Pick<RegionLoader, "build" | "byRanges" | "leaderStoreId">;
  readonly api: ApiCodec;
  /** Times out the attempts that have a `lateHandler`; by default, the clock. */
  readonly timers?: Timers | undefined;
  /** The least time in which a store can respond. It is 0 if unknown. */
  readonly roundTripMs: (address: string) => number;
  readonly clusterId: bigint;
  readonly settings: {
    readonly environment: Environment;
    readonly observe: Observer;
    readonly attemptTimeoutMs: number;
    readonly longAttemptTimeoutMs: number;
    /** Supplies the trace fields of the request context. */
    readonly requestTrace?: RequestTracer | undefined;
    /** Disables key redaction: errors include TiKV messages that may contain keys. */
    readonly revealKeys?: boolean | undefined;
    /** Lets another store forward requests to a leader that this client cannot reach. */
    readonly allowForwarding?: boolean | undefined;
  };
}

/** V8 would pretenure a function literal that is assigned to the property directly; see `bytes/pretenure.ts`. */
export function setTimedFields<I, O>(request: RegionRequest<I, O>, timedFields: () => Partial<I>): void {
  request.timedFields = timedFields;
}

/** Updates a request that has waited in the client, whose lock could otherwise be expired when it is written. */
export function refreshBody<I, O>(request: RegionRequest<I, O>): void {
  if (request.timedFields === undefined) return;
  request.body = { ...request.body, ...request.timedFields() };
  request.encoded = undefined;
}
