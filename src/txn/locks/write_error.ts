// SPDX-License-Identifier: Apache-2.0
// What a write fails with.

import type { KeyError, LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { shortKey } from "../../bytes/redact.ts";
import { LockWaitTimeoutError, type TikvError, WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnIdentity } from "../identity.ts";
import { keyErrorOf } from "./key_error.ts";
import { ownerText } from "./lock.ts";

/** The error of a key, in an answer to a request of a transaction. */
export function writeErrorOf(error: KeyError, { txn, method }: {
  readonly txn: Pick<TxnIdentity, "session">;
  readonly method: string;
}): TikvError {
  return keyErrorOf(error, { method, revealKeys: txn.session.settings.revealKeys });
}

/** The lock of a transaction that is not waited for, as the conflict that it would be anyway. */
export function conflictWithLock(
  { session, startTs }: TxnIdentity,
  lock: Pick<LockInfo, "lockVersion" | "key">,
): WriteConflictError {
  const { lockVersion, key } = lock;
  const shown = shortKey(key, session.settings.revealKeys);
  return new WriteConflictError(
    `Write conflict on key ${shown}: locked by ${ownerText(lockVersion)}`,
    {
      key,
      startTs,
      conflictTs: lockVersion as Timestamp,
      conflictCommitTs: 0n as Timestamp,
      reason: "optimistic",
    },
  );
}

/** A lock that was not free in time. */
export function lockWaitError({ session }: TxnIdentity, lock: LockInfo, why: string): LockWaitTimeoutError {
  const { lockVersion, key } = lock;
  const shown = shortKey(key, session.settings.revealKeys);
  return new LockWaitTimeoutError(
    `Key ${shown} is locked by ${ownerText(lockVersion)}: ${why}`,
    { key, lockTs: lockVersion as Timestamp },
  );
}
