// SPDX-License-Identifier: Apache-2.0

import { BufferBudget, memoryUsage } from "./buffer_budget.ts";
import type { FeedPosition } from "./cursor.ts";
import type { RowChange } from "./row_matcher.ts";
import { SpilledChanges, type SpillFile } from "./spilled_changes.ts";
import { compareBytes } from "../bytes/compare.ts";

/** A committed transaction or a resolved timestamp. */
export type FeedItem =
  | { readonly kind: "transaction"; readonly txn: CommittedRows }
  | { readonly kind: "resolved"; readonly ts: bigint };

export interface BufferOptions {
  readonly startPosition: FeedPosition;
  readonly maxBytes: number;
  readonly createSpillFile: (() => SpillFile) | undefined;
  /** Whether a spilled transaction may be emitted in chunks of at most `maxBytes`. */
  readonly splitsTransactions: boolean;
}

/** The transactions up to a resolved timestamp. */
interface ResolvedBatch {
  ts: bigint;
  /** In descending commit order, so that `pop()` returns the oldest. */
  txns: CommittedRows[];
  /** Whether the transactions are on disk, and are loaded into `txns` on demand. */
  readonly isSpilled: boolean;
  /** Whether a `resolved` item follows the transactions. */
  isAnnounced: boolean;
}

/** Sorts one reader's changes by commitTs, and emits them once the resolved timestamp reaches them. */
export class ChangeBuffer {
  readonly #options: BufferOptions;
  readonly #budget: BufferBudget;
  readonly #pending: PendingChanges;
  readonly #spilled: SpilledChanges | undefined;
  readonly #ready: ResolvedBatch[] = [];
  #readyBytes = 0;

  constructor(options: BufferOptions, budget: BufferBudget) {
    this.#budget = budget;
    this.#pending = new PendingChanges(budget);
    this.#options = options;
    this.#spilled = options.createSpillFile && new SpilledChanges(options.createSpillFile);
  }

  /** Whether {@linkcode poll} has not reached the resolved timestamp. */
  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Approximate memory use. */
  get bytes(): number {
    return this.#pending.bytes + this.#readyBytes;
  }

  /** The fraction of `maxBytes` in use; always 0 if spilling is enabled. */
  get usageRatio(): number {
    return this.#spilled === undefined ? this.bytes / this.#options.maxBytes : 0;
  }

  /** Whether the reader is the bottleneck, so that fetching more would only fill the disk. */
  get hasBacklog(): boolean {
    return this.#spilled !== undefined &&
      (this.#readyBytes > this.#options.maxBytes / 4 || this.#ready.some(({ isSpilled }) => isSpilled));
  }

  add(change: RowChange): void {
    this.#pending.add(change);
    if (this.#pending.bytes > this.#options.maxBytes / 2) this.spill();
  }

  /** Moves the unresolved changes to disk. Returns false if spilling is not enabled. */
  spill(): boolean {
    if (this.#pending.bytes > 0) this.#spilled?.write(this.#pending.takeAll());
    return this.#spilled !== undefined;
  }

  /**
   * Drops the newest unresolved changes until at most `keptBytes` are in use. Returns the cutoff
   * timestamp, after which changes were dropped.
   */
  evict(resolvedTs: bigint, keptBytes: number): bigint {
    const freeBytes = keptBytes - this.#readyBytes;
    const lastKeptTs = this.#readyBytes > 0 && freeBytes <= 0 ? undefined : this.#pending.shrinkTo(freeBytes);
    this.#pending.dropAfter(lastKeptTs ?? resolvedTs);
    return lastKeptTs ?? resolvedTs;
  }

  /**
   * Advances the resolved timestamp, making the changes up to `ts` ready to emit. All of them must have been
   * added.
   */
  resolve(ts: bigint, { isAnnounced }: { readonly isAnnounced: boolean }): void {
    const isSpilled = this.#spilled?.isEmpty === false;
    if (isSpilled) this.#spilled?.write(this.#pending.takeAll());
    const txns = this.#accountAndReverse(this.#pending.takeUpTo(ts, this.#options.startPosition));
    const lastBatch = this.#ready.at(-1);
    if (txns.length > 0 || isSpilled || (lastBatch === undefined && isAnnounced)) {
      this.#ready.push({ ts, txns, isSpilled, isAnnounced });
    } else if (lastBatch !== undefined && isAnnounced) Object.assign(lastBatch, { ts, isAnnounced });
  }

  poll(): FeedItem | undefined {
    for (let batch = this.#ready[0]; batch !== undefined; batch = this.#ready[0]) {
      const txn = this.#takeOldest(batch);
      if (txn !== undefined) return { kind: "transaction", txn };
      this.#ready.shift();
      if (batch.isAnnounced) return { kind: "resolved", ts: batch.ts };
    }
    return undefined;
  }

  /** Keeps only the oldest ready items, up to `keptBytes` and none on disk. Nothing may be added afterwards. */
  truncate(keptBytes: number): void {
    this.#pending.dropAfter(0n);
    const spilledIndex = this.#ready.findIndex(({ isSpilled }) => isSpilled);
    const keptBatches = spilledIndex < 0 ? Infinity : spilledIndex;
    while (this.#readyBytes > keptBytes || this.#ready.length > keptBatches) {
      const batch = this.#ready.at(-1) as ResolvedBatch;
      // The batch no longer reaches its resolved timestamp.
      batch.isAnnounced = false;
      const isDropped = this.#ready.length > keptBatches;
      let count = 0;
      for (const txn of batch.txns) {
        if (!isDropped && this.#readyBytes <= keptBytes) break;
        this.#release(txn);
        count++;
      }
      batch.txns.splice(0, count);
      if (batch.txns.length === 0) this.#ready.pop();
    }
  }

  close(): void {
    for (const { txns } of this.#ready.splice(0)) for (const txn of txns) this.#release(txn);
    this.#pending.dropAfter(0n);
    this.#spilled?.close();
  }

  #takeOldest(batch: ResolvedBatch): CommittedRows | undefined {
    while (batch.isSpilled && batch.txns.length === 0) {
      const rows = this.#spilled?.takeOldest(batch.ts, { isPartial: this.#options.splitsTransactions }) ?? [];
      if (rows.length === 0) break;
      batch.txns = this.#accountAndReverse(transactionsAfter(rows, this.#options.startPosition));
    }
    const txn = batch.txns.pop();
    if (txn !== undefined) this.#release(txn);
    return txn;
  }

  #release({ bytes, rows }: CommittedRows): void {
    this.#readyBytes -= bytes;
    for (const row of rows) this.#budget.release(row);
  }

  #accountAndReverse(txns: CommittedRows[]): CommittedRows[] {
    for (const { bytes, rows } of txns) {
      this.#readyBytes += bytes;
      for (const row of rows) this.#budget.retain(row);
    }
    return txns.reverse();
  }
}

/** One transaction's changes within the feed's range. */
export interface CommittedRows {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly txnSource: bigint;
  /** Sorted by key. */
  readonly rows: readonly RowChange[];
  readonly bytes: number;
}

/** Committed changes buffered in memory until the resolved timestamp reaches them. */
export class PendingChanges {
  /** Keyed by commitTs, in arrival order; may contain duplicates. */
  readonly #rows = new Map<bigint, RowChange[]>();
  readonly #budget: BufferBudget;
  #bytes = 0;

  constructor(budget: BufferBudget = new BufferBudget()) {
    this.#budget = budget;
  }

  /** Approximate memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  add(change: RowChange): void {
    const group = this.#rows.get(change.commitTs);
    if (group === undefined) this.#rows.set(change.commitTs, [change]);
    else group.push(change);
    this.#bytes += memoryUsage(change);
    this.#budget.retain(change);
  }

  /**
   * Removes and returns the transactions up to `ts` in order, omitting those at or before `startPosition`.
   */
  takeUpTo(ts: bigint, startPosition: FeedPosition): CommittedRows[] {
    const transactions: CommittedRows[] = [];
    for (const commitTs of this.#sortedCommitTs()) {
      if (commitTs > ts) break;
      for (const txn of transactionsAfter(this.#remove(commitTs), startPosition)) transactions.push(txn);
    }
    return transactions;
  }

  /** Removes all rows and returns them grouped by ascending commit timestamp. */
  takeAll(): RowChange[][] {
    return this.#sortedCommitTs().map((commitTs) => this.#remove(commitTs));
  }

  /**
   * Drops the newest commits until at most `bytes` remain, but always keeps the oldest commit. Returns the
   * last commitTs kept.
   */
  shrinkTo(bytes: number): bigint | undefined {
    const sorted = this.#sortedCommitTs();
    while (sorted.length > 1 && this.#bytes > bytes) this.#remove(sorted.pop() ?? 0n);
    return sorted.at(-1);
  }

  dropAfter(ts: bigint): void {
    for (const commitTs of [...this.#rows.keys()]) if (commitTs > ts) this.#remove(commitTs);
  }

  #sortedCommitTs(): bigint[] {
    return [...this.#rows.keys()].sort((a, b) => (a < b ? -1 : 1));
  }

  #remove(commitTs: bigint): RowChange[] {
    const rows = this.#rows.get(commitTs) ?? [];
    this.#rows.delete(commitTs);
    for (const row of rows) {
      this.#bytes -= memoryUsage(row);
      this.#budget.release(row);
    }
    return rows;
  }
}

/**
 * Groups rows with one commitTs into transactions, deduplicates them, and drops those at or before
 * `startPosition`.
 */
function transactionsAfter(rows: RowChange[], startPosition: FeedPosition): CommittedRows[] {
  return groupByTxn(rows).filter(({ commitTs, startTs }) =>
    commitTs > startPosition.commitTs ||
    (commitTs === startPosition.commitTs && startTs > startPosition.startTs)
  );
}

/** Groups rows by startTs: with async commit and 1PC, several transactions can share a commitTs. */
function groupByTxn(rows: RowChange[]): CommittedRows[] {
  rows.sort((a, b) => a.startTs === b.startTs ? compareBytes(a.key, b.key) : a.startTs < b.startTs ? -1 : 1);
  const transactions: (CommittedRows & { readonly rows: RowChange[]; bytes: number })[] = [];
  for (const row of rows) {
    const { startTs, commitTs, txnSource } = row;
    let txn = transactions.at(-1);
    if (txn?.startTs !== startTs) {
      txn = { startTs, commitTs, txnSource, rows: [], bytes: 0 };
      transactions.push(txn);
    }
    const lastRow = txn.rows.at(-1);
    if (lastRow !== undefined && compareBytes(lastRow.key, row.key) === 0) continue;
    txn.rows.push(row);
    txn.bytes += memoryUsage(row);
  }
  return transactions;
}
