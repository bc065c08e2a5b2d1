// SPDX-License-Identifier: Apache-2.0

import { KeySet } from "../../bytes/key_map.ts";
import { WriteConflictError } from "../../errors.ts";
import { conflictKeysOf, retryReasonOf } from "../retry.ts";
import type { ClientContention } from "./client_contention.ts";
import { isMarked } from "./decisions.ts";
import { LEASE_MS } from "./key_queue.ts";
import type { ReadWriteSet } from "./read_write_set.ts";

/** What a failed attempt passes to its retry. */
export interface Prediction extends ReadWriteSet {
  /** The keys that the attempt before it accessed too; undefined if there was none. */
  readonly stableKeys: KeySet | undefined;
  readonly leaseMs: number;
  /** The error, if the retry will wait in a queue and so needs no backoff. */
  readonly queuedError: unknown;
}

export interface FailedAttempt {
  readonly error: unknown;
  readonly previous: Prediction | undefined;
  readonly accessed: () => ReadWriteSet;
  /** Whether a permit excluded this client's other calls. */
  readonly wasAlone: boolean;
  readonly durationMs: number;
}

/** Thrown instead of sending a commit. */
export class QueuedConflictError extends WriteConflictError {}

/** Returns the prediction for a retry, and marks the keys that other clients contend for. */
export function predict(contention: ClientContention, attempt: FailedAttempt): Prediction | undefined {
  const { error, previous, wasAlone, durationMs } = attempt;
  const reason = retryReasonOf(error);
  const conflictKeys = new KeySet(reason && conflictKeysOf(reason));
  if (conflictKeys.size === 0) return previous;
  const { keys, sentinelKey, ...rest } = attempt.accessed();
  for (const key of conflictKeys) keys.add(key, "update");
  const stableKeys = previous && new KeySet([...keys.keys()].filter((key) => previous.keys.has(key)));
  if (sentinelKey !== undefined) stableKeys?.add(sentinelKey);
  const isRequeued = error instanceof QueuedConflictError;
  const isRemote = reason?.kind !== "write-conflict" ||
    (reason.conflictTs === 0n ? wasAlone && !isRequeued : !contention.isLocalTxn(reason.conflictTs));
  const marked = [...isRemote ? keys : []]
    .filter(([key, access]) => isMarked({ access, isStable: stableKeys?.has(key) }, conflictKeys.has(key)));
  for (const [key] of marked) contention.remoteKeys.add(key);
  const leaseMs = Math.max(previous?.leaseMs ?? 0, LEASE_MS + 2 * durationMs);
  const willQueue = isRequeued || (marked.length > 0 && previous === undefined);
  return { ...rest, keys, sentinelKey, stableKeys, leaseMs, queuedError: willQueue ? reason : undefined };
}
