// SPDX-License-Identifier: Apache-2.0

import { redactKey } from "../../bytes/redact.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnContext } from "../context.ts";
import { formatOwner } from "../locks/lock.ts";

/** A read that is no longer valid, or cannot be validated. */
export interface ReadConflict {
  readonly key: Uint8Array;
  /** The scanned range that contains the key; undefined for a point read. */
  readonly range: KeyRange | undefined;
  /**
   * The kind of change, or the startTs of the transaction that has locked the key. For `count`, the changed
   * key is unknown, so `key` is the start of the range.
   */
  readonly change: "inserted" | "updated" | "deleted" | "count" | bigint;
}

export function readConflictError(
  { session, startTs }: Pick<TxnContext, "session" | "startTs">,
  { key, range, change }: ReadConflict,
): WriteConflictError {
  const formatKey = (bytes: Uint8Array): string => redactKey(bytes, session.settings.revealKeys);
  const bound = (bytes: Uint8Array): string => bytes.length === 0 ? "unbounded" : formatKey(bytes);
  const location = range === undefined
    ? ""
    : ` in the scanned range [${bound(range.start)}, ${bound(range.end)})`;
  const isLocked = typeof change === "bigint";
  const cause = isLocked ? `locked by ${formatOwner(change)}` : `${change} by a concurrent transaction`;
  const detail = change === "count"
    ? `${location}: a concurrent transaction changed its number of keys`
    : ` on key ${formatKey(key)}${location}: ${cause}`;
  return new WriteConflictError(`Serialization conflict${detail}`, {
    key,
    range,
    startTs,
    conflictTs: (isLocked ? change : 0n) as Timestamp,
    conflictCommitTs: 0n as Timestamp,
    reason: "read-validation",
  });
}
