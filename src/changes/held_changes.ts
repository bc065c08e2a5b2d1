// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../bytes/compare.ts";
import type { Position } from "./cursor.ts";
import type { RowChange } from "./row_matcher.ts";

/** What one transaction has changed in the range of a feed. */
export interface CommittedRows {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly source: bigint;
  /** In the order of their keys. */
  readonly rows: readonly RowChange[];
  readonly bytes: number;
}

/** Changes that wait until all that come before them are there. */
export class HeldChanges {
  /** By commit timestamp, in the order in which they came; some are there twice. */
  readonly #rows = new Map<bigint, RowChange[]>();
  #bytes = 0;

  /** About what they take. */
  get bytes(): number {
    return this.#bytes;
  }

  add(change: RowChange): void {
    const ofTs = this.#rows.get(change.commitTs);
    if (ofTs === undefined) this.#rows.set(change.commitTs, [change]);
    else ofTs.push(change);
    this.#bytes += sizeOf(change);
  }

  /** Takes out the transactions up to a timestamp, in their order, without those that a reader has. */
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

  /** Drops the newest until no more than this is left, but the oldest. Returns the timestamp of the last that stays. */
  shrinkTo(bytes: number): bigint | undefined {
    const sorted = this.#sorted();
    while (sorted.length > 1 && this.#bytes > bytes) this.#remove(sorted.pop() ?? 0n);
    return sorted.at(-1);
  }

  /** Drops what was committed after a timestamp. */
  dropAfter(ts: bigint): void {
    for (const commitTs of [...this.#rows.keys()]) if (commitTs > ts) this.#remove(commitTs);
  }

  #sorted(): bigint[] {
    return [...this.#rows.keys()].sort((a, b) => (a < b ? -1 : 1));
  }

  #remove(commitTs: bigint): RowChange[] {
    const rows = this.#rows.get(commitTs) ?? [];
    this.#rows.delete(commitTs);
    for (const row of rows) this.#bytes -= sizeOf(row);
    return rows;
  }
}

/** The transactions in the rows of one commit timestamp that come after a position, without duplicates. */
export function transactionsAfter(rows: RowChange[], seen: Position): CommittedRows[] {
  return transactionsOf(rows).filter(({ commitTs, startTs }) =>
    commitTs > seen.commitTs || (commitTs === seen.commitTs && startTs > seen.startTs)
  );
}

/** Several transactions may have the same commit timestamp, where stores have chosen it. */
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
    txn.bytes += sizeOf(row);
  }
  return done;
}

function sizeOf({ key, value, oldValue }: RowChange): number {
  return ROW_BYTES + key.length + (value?.length ?? 0) + (oldValue?.length ?? 0);
}

/** Heap of a row besides its bytes: three arrays, three numbers and the object. */
const ROW_BYTES = 400;
