// SPDX-License-Identifier: Apache-2.0

import type { Position } from "./cursor.ts";
import { type CommittedRows, HeldChanges, transactionsAfter } from "./held_changes.ts";
import type { RowChange } from "./row_matcher.ts";
import type { SpillFile } from "./spill_file.ts";
import { SpilledChanges } from "./spilled_changes.ts";

/** A transaction, or the resolved timestamp that follows some. */
export type FeedItem =
  | { readonly kind: "transaction"; readonly txn: CommittedRows }
  | { readonly kind: "resolved"; readonly ts: bigint };

/** Options of {@linkcode ChangeBuffer}. */
export interface BufferOptions {
  /** Where the reader starts. */
  readonly seen: Position;
  readonly maxBytes: number;
  readonly createSpillFile: (() => SpillFile) | undefined;
  /** A spilled transaction may be released in parts that fit `maxBytes`. */
  readonly splitsTransactions: boolean;
}

/** The transactions up to a resolved timestamp. */
interface Batch {
  ts: bigint;
  /** Latest first. */
  txns: CommittedRows[];
  /** `txns` is refilled from disk. */
  readonly isSpilled: boolean;
}

/** The changes between the stores and one reader: sorts them, and releases them once they are resolved. */
export class ChangeBuffer {
  readonly #options: BufferOptions;
  readonly #held = new HeldChanges();
  readonly #spilled: SpilledChanges | undefined;
  readonly #ready: Batch[] = [];
  #readyBytes = 0;

  constructor(options: BufferOptions) {
    this.#options = options;
    this.#spilled = options.createSpillFile && new SpilledChanges(options.createSpillFile);
  }

  /** Whether {@linkcode take} would return an item. */
  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** The share of `maxBytes` in use. Spilling keeps it from limiting the feed, so it is 0 then. */
  get pressure(): number {
    return this.#spilled === undefined ? (this.#held.bytes + this.#readyBytes) / this.#options.maxBytes : 0;
  }

  /** The reader is the bottleneck, and fetching more would only fill the disk. */
  get isBackedUp(): boolean {
    return this.#spilled !== undefined &&
      (this.#readyBytes > this.#options.maxBytes / 4 || this.#ready.some(({ isSpilled }) => isSpilled));
  }

  add(change: RowChange): void {
    this.#held.add(change);
    if (this.#held.bytes > this.#options.maxBytes / 2) this.#spilled?.write(this.#held.takeAll());
  }

  /** Drops the latest unresolved changes to free half of the memory. Returns up to where none was dropped. */
  shed(resolvedTs: bigint): bigint {
    const room = this.#options.maxBytes / 2 - this.#readyBytes;
    const last = this.#readyBytes > 0 && room <= 0 ? undefined : this.#held.shrinkTo(room);
    this.#held.dropAfter(last ?? resolvedTs);
    return last ?? resolvedTs;
  }

  /** Every change up to `ts` has been added. */
  resolve(ts: bigint): void {
    const isSpilled = this.#spilled?.isEmpty === false;
    if (isSpilled) this.#spilled?.write(this.#held.takeAll());
    const txns = this.#queued(this.#held.takeUpTo(ts, this.#options.seen));
    const last = this.#ready.at(-1);
    if (last !== undefined && txns.length === 0 && !isSpilled) last.ts = ts;
    else this.#ready.push({ ts, txns, isSpilled });
  }

  take(): FeedItem | undefined {
    const [batch] = this.#ready;
    if (batch === undefined) return undefined;
    while (batch.isSpilled && batch.txns.length === 0) {
      const rows = this.#spilled?.takeOldest(batch.ts, { isPartial: this.#options.splitsTransactions }) ?? [];
      if (rows.length === 0) break;
      batch.txns = this.#queued(transactionsAfter(rows, this.#options.seen));
    }
    const txn = batch.txns.pop();
    if (txn === undefined) {
      this.#ready.shift();
      return { kind: "resolved", ts: batch.ts };
    }
    this.#readyBytes -= txn.bytes;
    return { kind: "transaction", txn };
  }

  close(): void {
    this.#ready.length = 0;
    this.#held.dropAfter(0n);
    this.#spilled?.close();
  }

  #queued(txns: CommittedRows[]): CommittedRows[] {
    for (const { bytes } of txns) this.#readyBytes += bytes;
    return txns.reverse();
  }
}
