// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../bytes/compare.ts";
import type { Position } from "./cursor.ts";
import type { RowChange } from "./row_matcher.ts";

/** One transaction's changes within the feed's range. */
export interface CommittedRows {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly source: bigint;
  /** Sorted by key. */
  readonly rows: readonly RowChange[];
  readonly bytes: number;
}

/** Committed changes that wait in memory for the resolved timestamp. */
export class PendingChanges {
  /** Keyed by commitTs, in arrival order; may contain duplicates. */
  readonly #rows = new Map<bigint, RowChange[]>();
  #bytes = 0;

  /** Approximate memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  add(change: RowChange): void {
    const group = this.#rows.get(change.commitTs);
    if (group === undefined) this.#rows.set(change.commitTs, [change]);
    else group.push(change);
    this.#bytes += memoryOf(change);
  }

  /** Removes and returns the transactions up to `ts` in order, omitting those at or before `seen`. */
  takeUpTo(ts: bigint, seen: Position): CommittedRows[] {
    const done: CommittedRows[] = [];
    for (const commitTs of this.#sorted()) {
      if (commitTs > ts) break;
      for (const txn of transactionsAfter(this.#remove(commitTs), seen)) done.push(txn);
    }
    return done;
  }

  /** Removes all rows and returns them grouped by ascending commit timestamp. */
  takeAll(): RowChange[][] {
    return this.#sorted().map((commitTs) => this.#remove(commitTs));
  }

  /**
   * Drops the newest commits until at most `bytes` remain, but always keeps the oldest. Returns the last
   * commitTs kept.
   */
  shrinkTo(bytes: number): bigint | undefined {
    const sorted = this.#sorted();
    while (sorted.length > 1 && this.#bytes > bytes) this.#remove(sorted.pop() ?? 0n);
    return sorted.at(-1);
  }

  /** Drops the changes committed after `ts`. */
  dropAfter(ts: bigint): void {
    for (const commitTs of [...this.#rows.keys()]) if (commitTs > ts) this.#remove(commitTs);
  }

  #sorted(): bigint[] {
    return [...this.#rows.keys()].sort((a, b) => (a < b ? -1 : 1));
  }

  #remove(commitTs: bigint): RowChange[] {
    const rows = this.#rows.get(commitTs) ?? [];
    this.#rows.delete(commitTs);
    for (const row of rows) this.#bytes -= memoryOf(row);
    return rows;
  }
}

/** The transactions in the rows of one commit timestamp that come after a position, without duplicates. */
export function transactionsAfter(rows: RowChange[], seen: Position): CommittedRows[] {
  return transactionsOf(rows).filter(({ commitTs, startTs }) =>
    commitTs > seen.commitTs || (commitTs === seen.commitTs && startTs > seen.startTs)
  );
}

/** Groups rows by startTs: with async commit and 1PC, several transactions can share a commitTs. */
function transactionsOf(rows: RowChange[]): CommittedRows[] {
  rows.sort((a, b) => a.startTs === b.startTs ? compareBytes(a.key, b.key) : a.startTs < b.startTs ? -1 : 1);
  const done: (CommittedRows & { readonly rows: RowChange[]; bytes: number })[] = [];
  for (const row of rows) {
    const { startTs, commitTs, source } = row;
    let txn = done.at(-1);
    if (txn?.startTs !== startTs) {
      txn = { startTs, commitTs, source, rows: [], bytes: 0 };
      done.push(txn);
    }
    const last = txn.rows.at(-1);
    if (last !== undefined && compareBytes(last.key, row.key) === 0) continue;
    txn.rows.push(row);
    txn.bytes += memoryOf(row);
  }
  return done;
}

function memoryOf({ key, value, oldValue }: RowChange): number {
  return ROW_OVERHEAD_BYTES + key.length + (value?.length ?? 0) + (oldValue?.length ?? 0);
}

/** The heap overhead of a row: three arrays, three bigints and the object. */
const ROW_OVERHEAD_BYTES = 400;
