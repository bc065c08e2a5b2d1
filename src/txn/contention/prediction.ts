// SPDX-License-Identifier: Apache-2.0

import { KeySet } from "../../bytes/key_map.ts";
import { redactKey } from "../../bytes/redact.ts";
import { WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnContext } from "../context.ts";
import { conflictKeysOf, retryReasonOf } from "../retry.ts";
import type { ClientContention } from "./client_contention.ts";
import { isMarked } from "./decisions.ts";
import { LEASE_MS } from "./key_queue.ts";
import type { ReadWriteSet } from "./read_write_set.ts";

/** What a failed attempt passes to its retry. */
export interface Prediction extends ReadWriteSet {
  /** The keys that two attempts have accessed or conflicted on; undefined after the first attempt. */
  readonly stableKeys: KeySet | undefined;
  readonly conflictKeys: KeySet;
  readonly leaseMs: number;
  /** The error, if the retry will wait in a queue and so needs no backoff. */
  readonly queuedError: unknown;
}

export interface FailedAttempt {
  readonly error: unknown;
  readonly accessed: () => ReadWriteSet;
  readonly hadPermit: boolean;
  readonly durationMs: number;
}

/** Thrown instead of sending a commit. */
export class QueuedConflictError extends WriteConflictError {
  constructor({ startTs, session }: TxnContext, key: Uint8Array) {
    const [text, none] = [redactKey(key, session.settings.revealKeys), 0n as Timestamp];
    const fields = { key, startTs, conflictTs: none, conflictCommitTs: none, reason: "optimistic" } as const;
    super(`Write conflict on key ${text}: other transactions are queued for it`, fields);
  }
}

/** Returns the prediction for a retry, and marks the keys that other clients contend for. */
export function predict(
  { contention, prediction: previous }: { contention: ClientContention; prediction: Prediction | undefined },
  { error, accessed, hadPermit, durationMs }: FailedAttempt,
): Prediction | undefined {
  const reason = retryReasonOf(error);
  const conflictKeys = new KeySet(reason && conflictKeysOf(reason));
  if (conflictKeys.size === 0) return previous;
  const { keys, sentinelKey, ...rest } = accessed();
  for (const key of conflictKeys) keys.add(key, "update");
  const stableKeys = previous && new KeySet([...keys.keys()].filter((key) => previous.keys.has(key)));
  if (sentinelKey !== undefined) stableKeys?.add(sentinelKey);
  const isRequeued = error instanceof QueuedConflictError;
  const isRemote = reason?.kind !== "write-conflict" ||
    (reason.conflictTs === 0n ? hadPermit && !isRequeued : !contention.isLocalTxn(reason.conflictTs));
  const marked = [...isRemote ? keys : []]
    .filter(([key, access]) => isMarked({ access, isStable: stableKeys?.has(key) }, conflictKeys.has(key)));
  for (const [key] of marked) contention.remoteKeys.add(key);
  // Stable keys and those of later conflicts accumulate, so that a callback that picks new keys converges too.
  for (const key of conflictKeys) stableKeys?.add(key);
  for (const [key, access] of previous?.keys ?? []) {
    if (previous?.stableKeys?.has(key) && stableKeys?.tryAdd(key)) keys.add(key, access);
  }
  const leaseMs = Math.max(previous?.leaseMs ?? 0, LEASE_MS + 2 * durationMs);
  const willQueue = isRequeued || (marked.length > 0 && previous === undefined);
  return { ...rest, keys, sentinelKey, stableKeys, conflictKeys, leaseMs, queuedError: willQueue && reason };
}
