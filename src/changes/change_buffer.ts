// SPDX-License-Identifier: Apache-2.0

import type { Position } from "./cursor.ts";
import { type CommittedRows, PendingChanges, transactionsAfter } from "./held_changes.ts";
import type { RowChange } from "./row_matcher.ts";
import type { SpillFile } from "./spill_file.ts";
import { SpilledChanges } from "./spilled_changes.ts";

/** A committed transaction or a resolved timestamp. */
export type FeedItem =
  | { readonly kind: "transaction"; readonly txn: CommittedRows }
  | { readonly kind: "resolved"; readonly ts: bigint };

export interface BufferOptions {
  /** The reader's start position. */
  readonly seen: Position;
  readonly maxBytes: number;
  readonly createSpillFile: (() => SpillFile) | undefined;
  /** A spilled transaction may be released in parts that fit `maxBytes`. */
  readonly splitsTransactions: boolean;
}

/** The transactions up to a resolved timestamp. */
interface ResolvedBatch {
  ts: bigint;
  /** Latest first. */
  txns: CommittedRows[];
  /** `txns` is refilled from disk. */
  readonly isSpilled: boolean;
}

/** Sorts one reader's changes by commitTs, and releases them once they are resolved. */
export class ChangeBuffer {
  readonly #options: BufferOptions;
  readonly #pending = new PendingChanges();
  readonly #spilled: SpilledChanges | undefined;
  readonly #ready: ResolvedBatch[] = [];
  #readyBytes = 0;

  constructor(options: BufferOptions) {
    this.#options = options;
    this.#spilled = options.createSpillFile && new SpilledChanges(options.createSpillFile);
  }

  /** Whether {@linkcode take} would return an item. */
  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** The fraction of `maxBytes` in use; always 0 with spilling, where memory does not limit the feed. */
  get pressure(): number {
    return this.#spilled === undefined
      ? (this.#pending.bytes + this.#readyBytes) / this.#options.maxBytes
      : 0;
  }

  /** The reader is the bottleneck, and fetching more would only fill the disk. */
  get isBackedUp(): boolean {
    return this.#spilled !== undefined &&
      (this.#readyBytes > this.#options.maxBytes / 4 || this.#ready.some(({ isSpilled }) => isSpilled));
  }

  add(change: RowChange): void {
    this.#pending.add(change);
    if (this.#pending.bytes > this.#options.maxBytes / 2) this.#spilled?.write(this.#pending.takeAll());
  }

  /**
   * Drops the latest unresolved changes to free half of the memory. Returns the timestamp up to which none
   * was dropped.
   */
  shed(resolvedTs: bigint): bigint {
    const room = this.#options.maxBytes / 2 - this.#readyBytes;
    const last = this.#readyBytes > 0 && room <= 0 ? undefined : this.#pending.shrinkTo(room);
    this.#pending.dropAfter(last ?? resolvedTs);
    return last ?? resolvedTs;
  }

  /** Releases the changes up to `ts`, all of which must have been added. */
  resolve(ts: bigint): void {
    const isSpilled = this.#spilled?.isEmpty === false;
    if (isSpilled) this.#spilled?.write(this.#pending.takeAll());
    const txns = this.#queued(this.#pending.takeUpTo(ts, this.#options.seen));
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
    this.#pending.dropAfter(0n);
    this.#spilled?.close();
  }

  #queued(txns: CommittedRows[]): CommittedRows[] {
    for (const { bytes } of txns) this.#readyBytes += bytes;
    return txns.reverse();
  }
}
