// SPDX-License-Identifier: Apache-2.0
// A versionstamp is a timestamp from PD that is at least its transaction's readTs, and is taken before the
// commit. It is therefore unique and less than the commitTs. A transaction overwrites only versions that
// committed by its readTs, so a key's versionstamps increase.
//
// The startTs qualifies only if it is the readTs: a retry that waited for locks overwrites versions that are
// newer than its startTs. The readTs of such a retry is not unique, since it can be another's commitTs.

import { WriteConflictError } from "../errors.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { Timestamp } from "../types.ts";

/** Returns `count` increasing versionstamps. `timestamp` returns a new timestamp from PD. */
export async function takeVersionstamps(
  { startTs, readTs }: Transaction,
  { count, timestamp }: { readonly count: number; readonly timestamp: () => Promise<Timestamp> },
): Promise<Timestamp[]> {
  // The client fetches them in one TSO batch.
  const versionstamps = await Promise.all(
    Array.from({ length: count }, (_, i) => i === 0 && startTs === readTs ? startTs : timestamp()),
  );
  if (versionstamps.every((ts) => ts >= readTs)) return versionstamps.sort((a, b) => a < b ? -1 : 1);
  // A store's commit timestamps can be ahead of PD. The retry's backoff lets PD catch up.
  throw new WriteConflictError("Write conflict: a key has a version that is newer than PD's clock", {
    key: new Uint8Array(),
    startTs,
    conflictTs: 0n as Timestamp,
    conflictCommitTs: readTs,
    reason: "optimistic",
  });
}
