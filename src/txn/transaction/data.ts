// SPDX-License-Identifier: Apache-2.0

import type { Timestamp } from "../../types.ts";
import type { WriteBuffer } from "../buffer/buffer.ts";
import type { CommitPath } from "../commit/run.ts";
import type { BackgroundTask, TxnIdentity } from "../identity.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { ValidationSource } from "../serializable/validation.ts";
import type { TxnSettings } from "./options.ts";
import type { TransactionReads } from "./reads.ts";
import type { WriteGuards } from "./write_guards.ts";

/** What a transaction has, for whatever works on it. Its life is not among it: only the core ends it. */
export interface TransactionData {
  readonly txn: TxnIdentity;
  readonly settings: TxnSettings;
  readonly buffer: WriteBuffer;
  readonly locks: PessimisticLocks;
  readonly reads: TransactionReads;
  /** Opens the snapshot in which a serializable commit repeats its reads. */
  readonly validationSource: ValidationSource;
  /** What has left the buffer before the commit; undefined where nothing does. */
  readonly pipeline: Pipeline | undefined;
  /** Undefined unless a write has a guard. */
  readonly guards: WriteGuards | undefined;
  /** Undefined unless it is an attempt of a call that can queue for its keys. */
  readonly hooks: AttemptHooks | undefined;
  /** Whether its writes have pessimistic locks when it is committed. */
  readonly commitsLocked: boolean;
  /** Throws when the transaction is over, or about to be. */
  assertActive(what: string): void;
}

/** What a retried call observes of its attempts. */
export interface AttemptHooks {
  /** Throws a conflict if the commit has no chance. Returns whether it must fail rather than wait for a lock. */
  beforeCommit(data: TransactionData): boolean;
  /** Called while the writes and the read set still exist. */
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
