// SPDX-License-Identifier: Apache-2.0

import type { Timestamp } from "../../types.ts";
import type { WriteBuffer } from "../buffer/buffer.ts";
import type { CommitPath } from "../commit/run.ts";
import type { TxnIdentity } from "../identity.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { ValidationSource } from "../serializable/validation.ts";
import type { TxnSettings } from "./options.ts";
import type { TransactionReads } from "./reads.ts";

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
  /** Whether its writes have pessimistic locks when it is committed. */
  readonly commitsLocked: boolean;
  /** Throws when the transaction is over, or about to be. */
  assertActive(what: string): void;
}

/** The result of a commit. */
export interface CommitResult {
  /** The commit timestamp; undefined if there were no writes. */
  readonly commitTs: Timestamp | undefined;
  /** The commit protocol used. */
  readonly path: CommitPath;
}
