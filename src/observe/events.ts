// SPDX-License-Identifier: Apache-2.0

import type { StepTimes, StoreTimes } from "../async/operation/latency_breakdown.ts";
import type { ErrorKind, RetryCause } from "../errors.ts";

/**
 * An event emitted by the client. Events never contain keys. Their `toJSON()` writes 64-bit integers as
 * strings. A spread copy loses that method, so nest the event instead: `{ at, event }`.
 */
export type ClientEvent =
  | {
    /** An API call, a commit of `client.transaction()` or a scan page finished. */
    readonly type: "call";
    /** The operation name, such as `raw.get`. */
    readonly operation: string;
    readonly durationMs: number;
    /** The error's `kind`; `other` for errors from outside this library. */
    readonly error?: ErrorKind | "other" | undefined;
  }
  | {
    /** A request will be retried. */
    readonly type: "retry";
    readonly operation: string;
    /** Name of the backoff kind, or of the region error when there was no backoff. */
    readonly reason: string;
    readonly attempt: number;
    readonly waitMs: number;
    readonly regionId?: bigint | undefined;
    readonly storeId?: bigint | undefined;
  }
  | {
    /** One attempt of an RPC ended. */
    readonly type: "rpc";
    readonly method: string;
    readonly address: string;
    /** The type of server called. */
    readonly peer?: "store" | "pd" | undefined;
    readonly durationMs: number;
    readonly isError: boolean;
    /** The error's `kind`; `other` for errors from outside this library, such as an abort. */
    readonly error?: ErrorKind | "other" | undefined;
    /** The public call, such as `raw.get`. */
    readonly operation?: string | undefined;
    readonly storeId?: bigint | undefined;
    readonly regionId?: bigint | undefined;
    /** Time queued before being written to the connection. */
    readonly queueMs?: number | undefined;
    /** Server-side latency, if the response reports it. */
    readonly storeMs?: number | undefined;
    /** Request size, excluding framing. */
    readonly sentBytes?: number | undefined;
    /** Response size, excluding framing. */
    readonly receivedBytes?: number | undefined;
    /** @deprecated Use `receivedBytes`. */
    readonly answerBytes?: number | undefined;
    /** The target store, if `address` acted as a proxy. */
    readonly forwardedTo?: string | undefined;
    /** The request source. */
    readonly source?: string | undefined;
    /** For reads, the role of the replica. */
    readonly reader?: "leader" | "follower" | undefined;
    /** Whether this was a stale read. */
    readonly isStaleRead?: boolean | undefined;
    /** Whether the request used batching. */
    readonly isBatched?: boolean | undefined;
    /** Whether the store is in this client's zone; absent if either has no zone label. */
    readonly isSameZone?: boolean | undefined;
    /** The key size of a `RawPut`. */
    readonly keyBytes?: number | undefined;
    /** The value size of a `RawPut`. */
    readonly valueBytes?: number | undefined;
    /** For `KvGet` and `KvBatchGet`: the number of keys returned. */
    readonly readKeys?: number | undefined;
    /** For `KvGet` and `KvBatchGet`: the bytes that the store read. */
    readonly readBytes?: number | undefined;
    /** For `KvGet` and `KvBatchGet`: the time that the store spent reading. */
    readonly readMs?: number | undefined;
  }
  | {
    /** `ranges.unsafeDestroy()` could not list the stores, or failed on one. */
    readonly type: "destroy-failure";
    /** Absent if the stores could not be listed. */
    readonly storeId?: bigint | undefined;
  }
  | {
    /** A batch was sent to a store. */
    readonly type: "batch";
    readonly address: string;
    readonly commands: number;
    /** Commands queued because of the store's in-flight limit. */
    readonly waiting: number;
  }
  | {
    /** Queued commands could not be sent: no stream is writable, or the store's in-flight limit is reached. */
    readonly type: "batch-blocked";
    readonly address: string;
    readonly waiting: number;
  }
  | {
    /** The state of a store's admission control. Emitted about ten times a second while requests wait. */
    readonly type: "admission";
    /** Empty for the calls that wait to start, whose stores are not known yet. */
    readonly address: string;
    /**
     * `writes` usually also has the reads of transactions. Without an address, `writes` has the transactions that
     * wait for the stores, and `reads` has the calls of any kind that wait for CPU time.
     */
    readonly lane: "reads" | "writes";
    /** How many requests may be in flight; undefined if the store is not congested. */
    readonly window: number | undefined;
    readonly waiting: number;
    /** The longest wait of a request that was sent since the previous event. */
    readonly queueMs: number;
    /** Requests rejected with `overloaded` since the previous event. */
    readonly rejected: number;
  }
  | {
    /** A call was rejected with `overloaded` because of `maxPendingCalls`. */
    readonly type: "call-rejected";
  }
  | {
    /** The streams to idle stores were closed; see `idleCloseMs`. */
    readonly type: "idle-close";
    readonly stores: number;
    readonly durationMs: number;
  }
  | {
    /** A response arrived for an abandoned command. */
    readonly type: "late-answer";
    readonly address: string;
  }
  | {
    /**
     * A region request received a response. Emitted only for retried requests, stale reads and prefer-leader
     * reads.
     */
    readonly type: "region-answer";
    readonly method: string;
    readonly regionId: bigint;
    readonly address: string;
    readonly isLeader: boolean;
    /** Whether the read used `replicaRead: "prefer-leader"`. */
    readonly prefersLeader: boolean;
    readonly attempts: number;
    readonly isStaleRead: boolean;
  }
  | {
    /** A region has no usable replica and will be reloaded. */
    readonly type: "no-replica";
    readonly regionId: bigint;
    /** `exhausted`: all replicas were tried; `invalid`: the region was invalidated concurrently. */
    readonly reason: "exhausted" | "invalid";
  }
  | {
    /** A store health check finished. */
    readonly type: "probe";
    readonly storeId: bigint;
    readonly address: string;
    readonly durationMs: number;
    readonly isReachable: boolean;
  }
  | {
    /** A store's slow score changed. Scores range from 1 (healthy) to 100. */
    readonly type: "store-slowness";
    readonly storeId: bigint;
    readonly address: string;
    /** The score reported by the store. */
    readonly reported: number;
    /** The score measured from this client's reads. */
    readonly measured: number;
  }
  | {
    /** The commit of a transaction with writes finished. */
    readonly type: "commit";
    readonly startTs: bigint;
    readonly path: "1pc" | "async" | "2pc";
    /** Whether one-phase commit fell back to another protocol. */
    readonly hasOnePcFallback: boolean;
    readonly error?: ErrorKind | "other" | undefined;
    readonly keys: number;
    /** Total size of keys and values. */
    readonly sizeBytes: number;
    /** Number of regions written; 0 if the commit failed before they were determined. */
    readonly regions: number;
    /** The number of keys asserted to exist, and asserted not to exist. */
    readonly asserted: readonly [exist: number, notExist: number];
    /** Backoffs by reason. */
    readonly waits: readonly RetryCause[];
    /** Time spent in commit wait; see `commitWait`. */
    readonly lagMs?: number | undefined;
    readonly lagRetries?: number | undefined;
  }
  | {
    /** A serializable transaction repeated its reads at its commit timestamp. */
    readonly type: "validation";
    readonly startTs: bigint;
    /** Number of point reads that were repeated. `ranges` is the number of repeated scan pages and counts. */
    readonly keys: number;
    readonly ranges: number;
    /** Size of the read set; see `maxReadSetBytes`. */
    readonly sizeBytes: number;
    readonly durationMs: number;
    /** `write-conflict` if a read was no longer valid. */
    readonly error?: ErrorKind | "other" | undefined;
  }
  | {
    /** Keys were locked with fair locking. */
    readonly type: "fair-lock";
    readonly keys: number;
    /** The number of keys locked with a conflict: written after the for-update timestamp. */
    readonly conflicts: number;
    /**
     * Number of keys whose locks a retried statement reused from its previous attempt, without a request. Not
     * included in `keys`.
     */
    readonly reused?: number | undefined;
  }
  | {
    /** A task that resolves another transaction's locks in the background started or finished. */
    readonly type: "lock-resolution";
    readonly state: "started" | "finished";
  }
  | {
    /** A transaction's heartbeat stopped. */
    readonly type: "heartbeat-end";
    readonly durationMs: number;
    /** Whether the transaction exceeded its maximum age. */
    readonly isTooOld: boolean;
  }
  | {
    /** A transaction's background task finished; see `onBackground`. */
    readonly type: "background";
    readonly kind: "commit" | "clean-up" | "release";
    readonly durationMs: number;
    readonly isError: boolean;
  }
  | {
    /** A pipelined transaction flushed writes. */
    readonly type: "flush";
    readonly startTs: bigint;
    readonly keys: number;
    /** Total size of keys and values. */
    readonly sizeBytes: number;
    readonly durationMs: number;
    /** Time throttled before the flush; see `writeThrottleRatio`. */
    readonly pausedMs: number;
  }
  | {
    /** A request was charged to a resource group; only with `resourceControl`. */
    readonly type: "units";
    readonly group: string;
    /** The request source. */
    readonly source?: string | undefined;
    /** Read request units. */
    readonly read: number;
    /** Write request units. */
    readonly write: number;
    /** Total request units (RU v2), if reported by the store. */
    readonly version2?: number | undefined;
    /** Time spent throttled. */
    readonly waitMs: number;
    /** Whether the request timed out waiting for RU tokens. */
    readonly isRefused?: boolean | undefined;
  }
  | {
    /** A commit waited for a local latch; see `localLatches`. */
    readonly type: "latch";
    readonly waitMs: number;
  }
  | {
    /** A store's safe timestamp was queried. */
    readonly type: "safe-ts";
    readonly storeId: bigint;
    readonly address: string;
    /** `none` means that the store has no safe timestamp. */
    readonly result: "newer" | "same" | "none" | "failed";
    /** How far the safe timestamp lags behind the local clock. */
    readonly lagMs?: number | undefined;
  }
  | {
    /** The latency breakdown of a call that exceeded `slowCallMs`. Concurrent requests are summed. */
    readonly type: "slow-call";
    readonly operation: string;
    readonly durationMs: number;
    /** The error's `kind`, as in the `call` event; absent on success. */
    readonly error?: ErrorKind | "other" | undefined;
    /** Request latency by store, longest first. */
    readonly requests: readonly StoreTimes[];
    /** Backoffs by reason, longest first. */
    readonly waits: readonly RetryCause[];
    /** Time spent in other steps, in milliseconds. */
    readonly steps: StepTimes;
  }
  | {
    /** Requests to a store have been pending for longer than `hungRequestMs`. They are not cancelled. */
    readonly type: "hung-request";
    readonly method: string;
    readonly address: string;
    /** Number of hung requests of this method. The following fields describe the oldest. */
    readonly requests: number;
    readonly waitedMs: number;
    readonly operation?: string | undefined;
    readonly storeId?: bigint | undefined;
    readonly regionId?: bigint | undefined;
  }
  | {
    /** A batched TSO request finished. */
    readonly type: "timestamps";
    readonly address: string;
    /** Latency of the request. */
    readonly durationMs: number;
    /** Wait time of each caller in the batch. */
    readonly waitsMs: readonly number[];
  }
  | {
    /** A caller-supplied timestamp is being validated with PD. */
    readonly type: "timestamp-check";
    /** The call, such as `snapshot`. */
    readonly operation?: string | undefined;
  }
  | {
    /** A TSO request took more than 30 ms. Emitted at most once a minute. */
    readonly type: "slow-timestamp";
    readonly address: string;
    /** The highest latency since the previous event. */
    readonly durationMs: number;
    /** Number of slow requests since the previous event. */
    readonly requests: number;
  }
  | {
    /** A store returned a region error; a `retry` usually follows. */
    readonly type: "region-error";
    /** The `errorpb.Error` field set in the response, such as `notLeader`. */
    readonly reason: string;
    readonly regionId: bigint;
    readonly storeId: bigint;
    readonly address: string;
  }
  | {
    /** A connection changed its state. */
    readonly type: "connection";
    readonly address: string;
    readonly state: "connecting" | "ready" | "draining" | "closed";
    readonly reason?: string | undefined;
    /** Identifies the connection within the client. */
    readonly connection?: number | undefined;
    /** Time to establish the connection, once it is ready. */
    readonly durationMs?: number | undefined;
    /** Duration of the outage, if this connection replaces a lost one. */
    readonly outageMs?: number | undefined;
    /** Whether the connection was lost or failed, rather than closed normally. */
    readonly isError?: boolean | undefined;
  }
  | {
    /** Regions were loaded from PD. */
    readonly type: "region-load";
    readonly reason: string;
    readonly regions: number;
    readonly durationMs: number;
    readonly isError?: boolean | undefined;
    /** The cause of the cache miss: `missing`, `expired`, or the invalidation reason. */
    readonly why?: string | undefined;
  }
  | {
    /** PD returned a region older than the cached one; the PD leader is queried instead. */
    readonly type: "region-outdated";
    readonly regionId: bigint;
    /** Only the bucket boundaries are stale; they are ignored. */
    readonly isBuckets?: boolean | undefined;
  }
  | {
    /** A cached region was invalidated. */
    readonly type: "region-invalidated";
    readonly regionId: bigint;
    readonly reason: string;
  }
  | {
    /** A region's cached leader changed. */
    readonly type: "region-leader";
    readonly regionId: bigint;
    readonly storeId: bigint;
  }
  | {
    /** A store became unreachable or reachable, moved, or was removed. */
    readonly type: "store";
    readonly storeId: bigint;
    readonly state: "reachable" | "unreachable" | "moved" | "removed";
    readonly address: string;
    /** The address before the move. */
    readonly previousAddress?: string | undefined;
  }
  | {
    /** The PD leader changed. */
    readonly type: "pd-leader";
    readonly address: string;
  }
  | {
    /** Another transaction's locks were encountered, and its status was checked. */
    readonly type: "lock";
    readonly operation: string;
    /** Start timestamp of the lock holder. */
    readonly lockTs: bigint;
    /** Number of that transaction's locks that were encountered. */
    readonly locks: number;
    /**
     * The holder's status: `mismatch` if its primary key changed, `missing` if the primary key has no lock or
     * write record for it.
     */
    readonly state: "alive" | "committed" | "rolled-back" | "released" | "mismatch" | "missing";
    /** The action taken on the locks. */
    readonly action: "wait" | "resolve" | "release";
    /** The holder's remaining TTL; 0 unless the client waits for it. */
    readonly waitMs: number;
  }
  | {
    /** A pipelined transaction, or one with more than 10,000 keys or 4 MiB, is about to be committed. */
    readonly type: "large-commit";
    /** The transaction's start timestamp. */
    readonly startTs: bigint;
    readonly keys: number;
    /** Total size of keys and values. */
    readonly sizeBytes: number;
  }
  | {
    /** A problem that did not fail a call, but should be logged. */
    readonly type: "warning";
    readonly message: string;
    readonly cause?: unknown;
  };

/**
 * Receives every client event synchronously. Exceptions do not fail calls: they are reported to the logger,
 * or to the observer as a `warning`.
 */
export type Observer = (event: ClientEvent) => void;

/**
 * Marks an observer that only aggregates metrics. The `rpc` events it receives lack `toJSON()`, because
 * attaching the method would cost more than the aggregation.
 */
export const METRICS_ONLY: unique symbol = Symbol.for("@tikv/client/onlyCounts");

/** A no-op observer, so that callers can emit without checking for one. */
export const noopObserver: Observer = () => {};

export type EventOf<T extends ClientEvent["type"]> = Extract<ClientEvent, { type: T }>;
