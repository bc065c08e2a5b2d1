// SPDX-License-Identifier: Apache-2.0
// Lookups in the versions of a key (`src/storage/mvcc/reader/reader.rs`).

import type { ColumnFamilies } from "./column_families.ts";
import { rawKey } from "./lock_info.ts";
import { mvccAbort, MvccError } from "./mvcc_error.ts";
import { isBeforeGcFence, type LastChange, MAX_TS, previousTs, type Version, type Write } from "./records.ts";

/** The outcome of a transaction on a key according to the write CF. */
export type CommitRecord =
  | { readonly kind: "own"; readonly commitTs: bigint; readonly write: Write }
  /** Rolled back: another transaction's commit record has `hasOverlappedRollback` set. */
  | { readonly kind: "overlapped-rollback"; readonly commitTs: bigint }
  /** No record. `overlapped` is set if another transaction committed at exactly this start timestamp. */
  | {
    readonly kind: "none";
    readonly overlapped: { readonly write: Write; readonly gcFence: bigint } | undefined;
  };

/** The put that is visible at `ts`; undefined if the key is absent or deleted. */
export function latestPut(
  cfs: ColumnFamilies,
  key: Uint8Array,
  ts: bigint,
  gcFenceLimit?: bigint,
): Version | undefined {
  let version = cfs.seek(key, ts);
  while (version !== undefined) {
    const { commitTs, write } = version;
    if (gcFenceLimit !== undefined && !isBeforeGcFence(write, gcFenceLimit)) return undefined;
    if (write.kind === "put") return version;
    if (write.kind === "delete" || commitTs === 0n) return undefined;
    version = cfs.seek(key, commitTs - 1n);
  }
  return undefined;
}

/** The value of a put: inlined, or from the default CF. */
export function loadValue(cfs: ColumnFamilies, key: Uint8Array, write: Write): Uint8Array {
  const value = write.shortValue ?? cfs.value(key, write.startTs);
  if (value === undefined) throw mvccAbort("DefaultNotFound", { key });
  return value;
}

/** Finds the commit or rollback record of a transaction on a key (`get_txn_commit_record`). */
export function getTxnCommitRecord(cfs: ColumnFamilies, key: Uint8Array, startTs: bigint): CommitRecord {
  let seekTs = MAX_TS;
  let gcFence = 0n;
  for (;;) {
    const version = cfs.seek(key, seekTs);
    if (version === undefined) break;
    const { commitTs, write } = version;
    if (write.startTs === startTs) return { kind: "own", commitTs, write };
    if (commitTs === startTs) {
      return write.hasOverlappedRollback
        ? { kind: "overlapped-rollback", commitTs }
        : { kind: "none", overlapped: { write, gcFence } };
    }
    if (write.kind === "put" || write.kind === "delete") gcFence = commitTs;
    if (commitTs < startTs || commitTs === 0n) break;
    seekTs = commitTs - 1n;
  }
  return { kind: "none", overlapped: undefined };
}

/** The `last_change` for a new record that follows `version`. */
export function lastChangeAfter(cfs: ColumnFamilies, key: Uint8Array, version: Version): LastChange {
  const { commitTs, write } = version;
  if (write.kind === "put" || write.kind === "delete") return { kind: "exists", ts: commitTs, versions: 1n };
  const { lastChange } = write;
  if (lastChange?.kind === "exists") return { ...lastChange, versions: lastChange.versions + 1n };
  if (lastChange?.kind === "not-exists") return lastChange;
  const lastPut = latestPut(cfs, key, commitTs);
  if (lastPut === undefined) return { kind: "not-exists" };
  const newerVersions = cfs.versions(key).filter((candidate) =>
    candidate.commitTs > lastPut.commitTs && candidate.commitTs <= commitTs
  );
  return { kind: "exists", ts: lastPut.commitTs, versions: BigInt(newerVersions.length) + 1n };
}

/** Throws AlreadyExist if `shouldNotExist` and the key exists as of its newest version. */
export function checkDataConstraint(
  cfs: ColumnFamilies,
  key: Uint8Array,
  { commitTs, write }: Version,
  startTs: bigint,
  shouldNotExist: boolean,
): void {
  const isGcFenced = write.gcFence !== undefined && write.gcFence !== 0n;
  if (!shouldNotExist || write.kind === "delete" || isGcFenced) return;
  const existing = write.kind === "put" ? write : latestPut(cfs, key, previousTs(commitTs), startTs)?.write;
  if (existing === undefined) return;
  throw new MvccError({ kind: "already-exists", key: rawKey(key), existingStartTs: existing.startTs });
}
