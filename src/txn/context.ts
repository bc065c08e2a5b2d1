// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { WriteOutcome } from "../errors.ts";
import type { ContextFields } from "../rpc/commands/context.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { LockCaller } from "./locks/lock_resolver.ts";
import type { LockWaitRegistry } from "./locks/lock.ts";
import type { MinCommitTs } from "./commit/limits.ts";
import type { ProtocolSession } from "./session.ts";

/** The state that all requests of a transaction share. Only code that makes public calls needs a wider session. */
export interface TxnContext<S extends ProtocolSession = ProtocolSession> {
  readonly session: S;
  readonly locks: WriteLockResolver;
  readonly startTs: Timestamp;
  /** The start time on the local clock. */
  readonly beganAt: number;
  /** The request context of all requests except data writes. */
  readonly context: ContextFields | undefined;
  /** The request context of data writes, which adds the write options. */
  readonly writeContext: ContextFields | undefined;
  /** Shared with the heartbeat. */
  readonly minCommitTs: MinCommitTs;
  /** If set, pessimistic locks have no `min_commit_ts`; see `CommitterOptions.validate`. */
  readonly isSerializable?: boolean | undefined;
  /** The TTL of pessimistic locks. @default {MANAGED_LOCK_TTL_MS} */
  readonly lockTtlMs?: number | undefined;
  /** Called when a lock request has used up one wait in TiKV, and is sent again. */
  onLockWait?(): void;
  onBackground?(task: BackgroundTask): void;
  /** Throws if GC may have removed versions that conflict detection needs. */
  checkSafePoint?(operation: Operation): void | Promise<void>;
  /**
   * Runs an independent transaction on the same client. `txn` is a `Transaction`, typed as `object` to avoid
   * an import cycle.
   */
  runInNewTxn?(body: (txn: object) => Promise<void>): Promise<void>;
  /** Implements `UndeterminedError.resolve()`: runs `forceOutcome()` as a public call. */
  resolveOutcome(primary: Uint8Array, options?: CallOptions): Promise<WriteOutcome>;
  /**
   * Makes the outcome of an undetermined commit final, without waiting for the lock TTL: the transaction is
   * rolled back unless it has reached its commit point. Calls `LockResolver.getOutcome()` with `isAbandoned`.
   */
  forceOutcome(primary: Uint8Array, operation: Operation): Promise<WriteOutcome>;
}

/** The part of the lock resolver that writers use. */
export interface WriteLockResolver {
  readonly lockWaits: Pick<LockWaitRegistry, "watch">;
  /**
   * Resolves the locks of finished or expired transactions.
   * @returns milliseconds until the first live lock expires; 0 to retry immediately
   */
  resolveForWrite(
    locks: readonly LockInfo[],
    caller: LockCaller,
    operation: Operation,
  ): Promise<number>;
}

/** Time since a transaction began, in milliseconds. */
export function elapsedMsOf({ session, beganAt }: TxnContext): number {
  return Math.max(0, Math.ceil(session.settings.environment.clock.now() - beganAt));
}

/** A transaction's background task, such as committing secondaries. */
export interface BackgroundTask {
  /**
   * `commit` commits secondaries; `clean-up` rolls back prewrites or resolves an undetermined commit;
   * `release` rolls back pessimistic locks.
   */
  readonly kind: "commit" | "clean-up" | "release";
  /** Resolves when the task ends, even on failure. Other transactions resolve any remaining locks. */
  readonly done: Promise<void>;
}

/** Invokes a user callback. An exception becomes a warning event and does not affect the transaction. */
export function invokeCallback<T>(
  { session }: Pick<TxnContext, "session">,
  { name, callback }: { readonly name: string; readonly callback: ((value: T) => void) | undefined },
  value: T,
): void {
  try {
    callback?.(value);
  } catch (cause) {
    session.settings.observe({ type: "warning", message: `Ignored an error from "${name}"`, cause });
  }
}
