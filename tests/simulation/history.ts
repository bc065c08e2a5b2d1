// SPDX-License-Identifier: Apache-2.0
// Records the reads, writes and outcomes of transactions, and checks them for snapshot isolation and
// real-time order.

import assert from "node:assert/strict";

/** The record of a transaction, or of a snapshot, which has no writes. */
export interface TxnRecord {
  readonly id: number;
  readonly description: string;
  /** Logical time from `Simulation.tick()`. */
  readonly startedAt: number;
  readonly startTs: bigint;
  readonly reads: ReadRecord[];
  /** The last write of each key; undefined for a delete. */
  readonly writes: Map<string, string | undefined>;
  /** Written keys that must not exist before the commit. */
  readonly inserted: Set<string>;
  /** Locked keys, which no other transaction may write until this one finishes. */
  readonly locked: Set<string>;
  readonly isCausal: boolean;
  /** Whether reads use an unknown timestamp after `startTs`. */
  readonly readsAfterStartTs: boolean;
  /** Set for an attempt that locked keys before its callback ran. */
  readonly preLocks?: PreLocks | undefined;
  /** Whether the caller received a result or an error that depends on the reads. */
  isReported: boolean;
  /**
   * Other transactions may roll back expired flushed locks, after which this one no longer reads those
   * writes.
   */
  readonly isPipelined: boolean;
  /** A key whose read did not return the transaction's own write. */
  ownWriteMismatchKey: string | undefined;
  /** A key that only this transaction writes; undefined while there is nothing to commit. */
  markerKey: string | undefined;
  outcome: "failed" | "committed" | "unknown";
  commitTs: bigint | undefined;
  commitCalledAt: number | undefined;
  commitResolvedAt: number | undefined;
}

export interface PreLocks {
  readonly readTs: bigint;
  /** The for_update_ts of each lock. */
  readonly lockedAt: ReadonlyMap<string, bigint>;
}

export interface ReadRecord {
  readonly key: string;
  readonly value: string | undefined;
  /**
   * The read timestamp, or `newest` under a lock. A number identifies an unknown timestamp after the start,
   * shared by all reads with that number.
   */
  readonly at: bigint | "newest" | number;
}

interface Version {
  readonly commitTs: bigint;
  readonly value: string | undefined;
  readonly writer: TxnRecord;
}

export class History {
  readonly txns: TxnRecord[] = [];

  add(
    record:
      & Pick<TxnRecord, "description" | "startedAt" | "startTs">
      & Partial<Pick<TxnRecord, "isCausal" | "readsAfterStartTs" | "preLocks" | "isPipelined">>,
  ): TxnRecord {
    const txn: TxnRecord = {
      isCausal: false,
      readsAfterStartTs: false,
      isPipelined: false,
      ownWriteMismatchKey: undefined,
      ...record,
      id: this.txns.length,
      reads: [],
      writes: new Map(),
      inserted: new Set(),
      locked: new Set(),
      markerKey: undefined,
      outcome: "failed",
      isReported: false,
      commitTs: undefined,
      commitCalledAt: undefined,
      commitResolvedAt: undefined,
    };
    this.txns.push(txn);
    return txn;
  }

  get committed(): TxnRecord[] {
    return this.txns.filter(({ outcome, commitTs }) => outcome === "committed" && commitTs !== undefined);
  }

  /** Throws on the first anomaly. */
  check(): void {
    const versions = this.#versions();
    for (const txn of this.txns) {
      for (const read of txn.reads.filter((read) => !isOfLostLock(txn, read, versions))) {
        if (typeof read.at !== "number") this.#checkRead(txn, read.at, { read, versions });
      }
      this.#checkUnknownSnapshots(txn, versions);
    }
    for (const txn of this.committed) {
      assert.equal(
        txn.ownWriteMismatchKey,
        undefined,
        `${nameOf(txn)} has not read its own write of ${txn.ownWriteMismatchKey}`,
      );
    }
    for (const txn of this.committed) this.#checkWriters(txn, versions);
    this.#checkRealTime();
  }

  #versions(): Map<string, Version[]> {
    const versions = new Map<string, Version[]>();
    for (const txn of this.committed) {
      for (const [key, value] of txn.writes) {
        if (isInsertThenDelete(txn, key)) continue;
        const list = versions.get(key) ?? [];
        list.push({ commitTs: txn.commitTs ?? 0n, value, writer: txn });
        versions.set(key, list);
      }
    }
    for (const [key, list] of versions) {
      list.sort((a, b) => (a.commitTs < b.commitTs ? -1 : 1));
      list.forEach((version, index) => {
        assert.notEqual(
          list[index - 1]?.commitTs,
          version.commitTs,
          `two versions of ${key} at ${version.commitTs}`,
        );
      });
    }
    return versions;
  }

  #checkRead(
    txn: TxnRecord,
    at: bigint | "newest",
    { read: { key, value }, versions }: {
      readonly read: ReadRecord;
      readonly versions: Map<string, Version[]>;
    },
  ): void {
    const list = versions.get(key) ?? [];
    const ownCommitTs = txn.commitTs;
    // A locking read must return the last version before commitTs, so it can be checked only if the
    // transaction committed.
    if (at === "newest" && ownCommitTs === undefined) return;
    const expected = list.findLast(({ commitTs }) =>
      at === "newest" ? commitTs < (ownCommitTs ?? 0n) : commitTs <= at
    );
    const readVersion = list.find((version) => version.value === value);
    assert.equal(
      value,
      expected?.value,
      `${nameOf(txn)} has read ${key} at ${at}: "${value}" of ${
        readVersion === undefined ? "no committed transaction" : nameOf(readVersion.writer)
      } and not "${expected?.value}" of ${
        expected === undefined ? "no transaction" : nameOf(expected.writer)
      }`,
    );
  }

  /**
   * Reads at one unknown timestamp must match a single snapshot. Keys that were also written must be
   * unchanged until the commit.
   */
  #checkUnknownSnapshots(txn: TxnRecord, versions: Map<string, Version[]>): void {
    const snapshots = new Map<number, ReadRecord[]>();
    for (const read of txn.reads) {
      if (typeof read.at !== "number" || isOfLostLock(txn, read, versions)) continue;
      snapshots.set(read.at, [...snapshots.get(read.at) ?? [], read]);
      // A key that was locked later may have a newer version.
      if (txn.writes.has(read.key) && !txn.locked.has(read.key)) {
        this.#checkRead(txn, "newest", { read, versions });
      }
    }
    for (const reads of snapshots.values()) {
      const commitTimestamps = reads.flatMap(({ key }) => versions.get(key) ?? []).map(({ commitTs }) =>
        commitTs
      );
      const candidates = [txn.startTs, ...commitTimestamps.filter((ts) => ts > txn.startTs)];
      const isConsistentAt = (ts: bigint): boolean =>
        reads.every(({ key, value }) =>
          versions.get(key)?.findLast(({ commitTs }) => commitTs <= ts)?.value === value
        );
      assert.ok(
        candidates.some(isConsistentAt),
        `${nameOf(txn)} has reads that fit no snapshot: ${JSON.stringify(reads)}`,
      );
    }
  }

  /**
   * Checks inserts, and that no other transaction commits a written or locked key between `startTs` and
   * `commitTs`.
   */
  #checkWriters(txn: TxnRecord, versions: Map<string, Version[]>): void {
    const { commitTs = 0n } = txn;
    for (const key of txn.inserted) {
      const before = versions.get(key)?.findLast((version) => version.commitTs < commitTs);
      if (!txn.writes.has(key) || isInsertThenDelete(txn, key)) continue;
      assert.equal(before?.value, undefined, `${nameOf(txn)} has inserted ${key}, which was there`);
    }
    for (const key of new Set([...txn.writes.keys(), ...txn.locked])) {
      // `#checkRead` already detects an intervening write after a locking read.
      if (txn.reads.some((read) => read.key === key && read.at === "newest")) continue;
      if (txn.locked.has(key) && txn.description.startsWith("pessimistic")) continue;
      // The keys were locked at an unknown for_update_ts after startTs.
      if (txn.readsAfterStartTs || isInsertThenDelete(txn, key)) continue;
      const conflictingVersion = versions.get(key)?.find((version) =>
        version.writer !== txn && version.commitTs > txn.startTs && version.commitTs < commitTs
      );
      assert.equal(
        conflictingVersion,
        undefined,
        `${nameOf(txn)} writes or locks ${key} over a version of ${
          conflictingVersion && nameOf(conflictingVersion.writer)
        }`,
      );
    }
  }

  /**
   * A transaction that begins after a commit returned must see it, and a later commit must not be ordered
   * before it. The two may tie: 1PC and async commit use max_ts + 1, which PD can allocate next for a 2PC.
   */
  #checkRealTime(): void {
    const { committed } = this;
    const done = committed.filter(({ commitResolvedAt }) => commitResolvedAt !== undefined);
    for (const before of done) {
      const { commitTs = 0n, commitResolvedAt = Infinity } = before;
      for (const after of this.txns) {
        if (after.startedAt > commitResolvedAt) {
          assert.ok(
            after.startTs >= commitTs,
            `${nameOf(after)} began after ${nameOf(before)} was committed`,
          );
        }
        const { commitTs: next, commitCalledAt } = after;
        if (after.isCausal || next === undefined || commitCalledAt === undefined) continue;
        if (commitCalledAt > commitResolvedAt && after.writes.size > 0) {
          assert.ok(next >= commitTs, `${nameOf(after)} is ordered before ${nameOf(before)}`);
        }
      }
    }
  }
}

/** An insert followed by a delete only checks existence and writes nothing. */
function isInsertThenDelete({ inserted, writes }: TxnRecord, key: string): boolean {
  return inserted.has(key) && writes.has(key) && writes.get(key) === undefined;
}

function nameOf({ id, description, startTs, commitTs, outcome }: TxnRecord): string {
  return `#${id} (${description}, ${startTs} to ${commitTs ?? outcome})`;
}

/**
 * Whether a discarded attempt has read the value in the response to a pre-lock that was then lost. The proof
 * of the loss is another transaction's commit to the key between the lock and the attempt's snapshot.
 */
function isOfLostLock(
  { preLocks, outcome, isReported }: TxnRecord,
  { key, value }: ReadRecord,
  versions: Map<string, Version[]>,
): boolean {
  const lockedAt = preLocks?.lockedAt.get(key);
  if (preLocks === undefined || lockedAt === undefined || outcome !== "failed" || isReported) return false;
  const list = versions.get(key) ?? [];
  return list.some(({ commitTs }) => commitTs > lockedAt && commitTs <= preLocks.readTs) &&
    list.findLast(({ commitTs }) => commitTs <= lockedAt)?.value === value;
}
