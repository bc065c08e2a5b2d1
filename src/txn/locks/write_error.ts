// SPDX-License-Identifier: Apache-2.0
// Converts the key errors of write requests to client errors.

import type { KeyError, LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { redactKey } from "../../bytes/redact.ts";
import { LockWaitTimeoutError, type TikvError, WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnContext } from "../context.ts";
import { convertKeyError } from "./key_error.ts";
import { formatOwner } from "./lock.ts";

export function toWriteError(error: KeyError, { txn, method }: {
  readonly txn: Pick<TxnContext, "session">;
  readonly method: string;
}): TikvError {
  return convertKeyError(error, { method, revealKeys: txn.session.settings.revealKeys });
}

/** Creates the error for a lock that fails the write immediately, without a lock wait. */
export function lockConflictError(
  { session, startTs }: TxnContext,
  lock: Pick<LockInfo, "lockVersion" | "key">,
  cause: string = `locked by ${formatOwner(lock.lockVersion)}`,
): WriteConflictError {
  const { lockVersion, key } = lock;
  const redactedKey = redactKey(key, session.settings.revealKeys);
  return new WriteConflictError(
    `Write conflict on key ${redactedKey}: ${cause}`,
    {
      key,
      startTs,
      conflictTs: lockVersion as Timestamp,
      conflictCommitTs: 0n as Timestamp,
      reason: "optimistic",
    },
  );
}

export function lockWaitError(
  { session }: TxnContext,
  lock: LockInfo,
  reason: string,
): LockWaitTimeoutError {
  const { lockVersion, key } = lock;
  const redactedKey = redactKey(key, session.settings.revealKeys);
  return new LockWaitTimeoutError(
    `Key ${redactedKey} is locked by ${formatOwner(lockVersion)}: ${reason}`,
    { key, lockTs: lockVersion as Timestamp },
  );
}
