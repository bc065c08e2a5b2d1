// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../async/operation.ts";
import type { WriteOutcome } from "../errors.ts";
import type { ContextFields } from "../rpc/commands/context.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { LockCaller } from "./locks/lock_resolver.ts";
import type { LockRegistry } from "./locks/lock_registry.ts";
import type { MinCommitTs } from "./min_commit_ts.ts";
import type { TxnSession } from "./session.ts";

/** What is the same for all requests of a transaction. */
export interface TxnIdentity {
  readonly session: TxnSession;
  readonly locks: LockBreaker;
  readonly startTs: Timestamp;
  /** When it began, on the clock. */
  readonly beganAt: number;
  /** Of all requests but those that write. */
  readonly context: ContextFields | undefined;
  /** Of requests that write its data: with what changes how they are written. */
  readonly writeContext: ContextFields | undefined;
  /** Shared with whatever keeps it alive. */
  readonly minCommitTs: MinCommitTs;
  /** Its pessimistic locks have no `min_commit_ts`; see `CommitterOptions.validate`. */
  readonly isSerializable?: boolean | undefined;
  /** Hears of work that goes on after the call that started it. */
  readonly onBackground?: ((task: BackgroundTask) => void) | undefined;
  /** Throws when garbage collection may have taken what a conflict would show by. */
  readonly checkCollected?: ((operation: Operation) => void | Promise<void>) | undefined;
  /** Runs a separate transaction of the same client. `txn` is a `Transaction`, whose module imports this one. */
  readonly runSeparately?: ((body: (txn: object) => Promise<void>) => Promise<void>) | undefined;
  /** Finds out, later, what became of it. */
  readonly askFate: (primary: Uint8Array, options?: CallOptions) => Promise<WriteOutcome>;
  /** Ends it, whatever of it has arrived, when nobody does anything for it any more. */
  readonly settle: (primary: Uint8Array, operation: Operation) => Promise<WriteOutcome>;
}

/** Gets locks of other transactions out of the way. */
export interface LockBreaker {
  /** Who waits for which locks. */
  readonly waits: Pick<LockRegistry, "watch">;
  /**
   * Resolves what can be resolved.
   *
   * @returns how long the first of the others lives on, in milliseconds; 0 to try again at once
   */
  breakLocks(
    locks: readonly LockInfo[],
    caller: LockCaller,
    operation: Operation,
  ): Promise<number>;
}

/** Time since a transaction began, in milliseconds. */
export function elapsedMsOf({ session, beganAt }: Pick<TxnIdentity, "session" | "beganAt">): number {
  return Math.max(0, Math.ceil(session.settings.environment.clock.now() - beganAt));
}

/** Work of a transaction that continues after the call that started it. */
export interface BackgroundTask {
  /** `commit` commits the remaining keys; `clean-up` and `release` remove locks. */
  readonly kind: "commit" | "clean-up" | "release";
  /** Resolves when the task ends, even on failure. Other transactions resolve any remaining locks. */
  readonly done: Promise<void>;
}
