// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import type { KeySet } from "../../bytes/key_map.ts";
import type { Timestamp } from "../../types.ts";
import type { WriteBuffer } from "../buffer/buffer.ts";
import type { CommitPath } from "../commit/commit_state.ts";
import type { BackgroundTask, TxnContext } from "../context.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { ValidationSource } from "../serializable/validation.ts";
import type { TxnSession } from "../session.ts";
import type { TxnSettings } from "./options.ts";
import type { TransactionReads } from "./reads.ts";
import type { WriteGuards } from "./write_guards.ts";

/**
 * The transaction state that reads, writes and commit operate on. Only `TransactionCore` changes the
 * lifecycle state.
 */
export interface TransactionData {
  readonly txn: TxnContext<TxnSession>;
  readonly settings: TxnSettings;
  readonly buffer: WriteBuffer;
  readonly locks: PessimisticLocks;
  readonly reads: TransactionReads;
  /** Opens the snapshot in which a serializable commit repeats its reads. */
  readonly validationSource: ValidationSource;
  /** Undefined unless the transaction is pipelined. */
  readonly pipeline: Pipeline | undefined;
  /** Undefined unless a write has a guard. */
  readonly guards: WriteGuards | undefined;
  /** Set for attempts of `client.transaction()`. */
  readonly hooks: AttemptHooks | undefined;
  /** Whether the written keys are pessimistically locked before prewrite. */
  readonly locksWrites: boolean;
  /** Throws `misuse` once commit or rollback has started. */
  assertActive(action: string): void;
}

/** Hooks by which the retry loop observes each attempt. */
export interface AttemptHooks {
  /**
   * Throws a write conflict if the attempt must first queue for a contended key. Returns true if the commit
   * must fail on a lock instead of waiting.
   */
  beforeCommit(data: TransactionData, operation: Operation): boolean | Promise<boolean>;
  /**
   * The keys that the callback locked with a limit on the wait. A retry reserves one only if it could not
   * converge otherwise: after a write conflict on it, or a deadlock on it in the third or a later attempt.
   */
  timedKeys: KeySet | undefined;
  /** Called on rollback, before the writes and the read set are discarded. */
  onRollback(data: TransactionData, cause: unknown): void;
  onBackground(task: BackgroundTask): void;
}

/** The result of a commit. */
export interface CommitResult {
  /** The commit timestamp; undefined if there were no writes. */
  readonly commitTs: Timestamp | undefined;
  /** The commit protocol used. */
  readonly path: CommitPath;
}
