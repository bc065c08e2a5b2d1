// SPDX-License-Identifier: Apache-2.0

import type { Background } from "../async/operation/background.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import type { Settings } from "../config/settings.ts";
import type { StoreTargets } from "../plan/plan.ts";
import type { Routing, Session } from "../plan/dispatch.ts";
import type { StartQueue } from "../rpc/admission/start_queue.ts";
import type { Timestamp } from "../types.ts";
import type { ClientContention } from "./contention/client_contention.ts";
import type { ContendedKeys } from "./contention/contended_keys.ts";
import type { Latches } from "./commit/latches.ts";
import type { CommitLimits } from "./commit/limits.ts";

export interface Oracle {
  /** Returns a timestamp greater than all allocated before the call. */
  timestamp(operation: Operation): Promise<Timestamp>;
  /** The largest timestamp returned so far; it may be stale. */
  readonly latest?: Timestamp | undefined;
  /** Waits until PD has reached a timestamp, which may come from a fair lock. */
  waitUntilIssued?(ts: Timestamp, operation: Operation): void | Promise<void>;
}

export interface RegionSplitter {
  /** Splits regions at the keys, and waits until they are scattered. */
  split(keys: readonly Uint8Array[], operation: Operation): Promise<void>;
}

/** All that the commit, locking and heartbeat protocols need from the client. */
export interface ProtocolSession {
  readonly routing: Routing;
  readonly oracle: Oracle;
  readonly settings: Pick<
    Settings,
    | "environment"
    | "observe"
    | "tracer"
    | "revealKeys"
    | "maxEntryBytes"
    | "commitBatchBytes"
    | "attemptTimeoutMs"
    | "maxTransactionTtlMs"
  >;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
  /** Runs background tasks, such as committing secondaries. */
  readonly background: Background;
  /** The timers of callbacks and heartbeats; by default, the clock's. */
  readonly timers?: Timers | undefined;
  /** Pre-splits regions for large transactions. */
  readonly splitter?: RegionSplitter | undefined;
  /** The keys on which this client's multi-key lock calls have recently had to wait. */
  readonly contendedLocks?: ContendedKeys | undefined;
  /** Overrides of `COMMIT_LIMITS`, from client options or tests. */
  readonly limits?: Partial<CommitLimits> | undefined;
}

/** The client state that transactions and snapshots share. */
export interface TxnSession extends Session, Omit<ProtocolSession, keyof Session> {
  /** Delays `transaction()` calls during an overload. */
  readonly starts?: StartQueue | undefined;
  /** All stores, for BroadcastTxnStatus. */
  readonly stores?: StoreTargets | undefined;
  /** Schedules the transactions of this client that have conflicted. */
  readonly contention?: ClientContention | undefined;
  /** Detects conflicts between this client's commits locally. */
  readonly latches?: Latches | undefined;
}
