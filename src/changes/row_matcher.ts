// SPDX-License-Identifier: Apache-2.0
// Converts a registration's rows to committed changes. TiKV sends a 2PC write as a prewrite row with the
// values, and a commit row with the commitTs.

import type { Event_LogType, Event_Row, Event_Row_OpType } from "../../gen/cdcpb_pb.ts";
import { equalBytes } from "../bytes/compare.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { EMPTY } from "../bytes/concat.ts";

// Copies of the generated enums. If lazily loaded code imports protobuf-es, esbuild defers the initialization of
// modules that the client needs at once.
const LOG_TYPE: typeof Event_LogType = {
  UNKNOWN: 0,
  PREWRITE: 1,
  COMMIT: 2,
  ROLLBACK: 3,
  COMMITTED: 4,
  INITIALIZED: 5,
};
const OP_TYPE: typeof Event_Row_OpType = { UNKNOWN: 0, PUT: 1, DELETE: 2 };

/** A committed change of one encoded key. All readers of a client share it. */
export interface RowChange {
  readonly key: Uint8Array;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** Undefined if there was no previous value. */
  readonly oldValue: Uint8Array | undefined;
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly txnSource: bigint;
  /** The number of buffers that hold it; see `BufferBudget`. */
  holders?: number;
}

/** The result of processing a row. After `lost-prewrite` the region must be rescanned. */
export type RowOutcome = "ok" | "initialized" | "lost-prewrite";

/** The memory quota that a client's matchers share for unmatched rows. */
export interface MemoryQuota {
  freeBytes: number;
}

/** Matches the prewrites and commits of one registration. */
export class RowMatcher {
  readonly #checkpointTs: bigint;
  readonly #emit: (change: RowChange) => void;
  readonly #prewrites = new Map<bigint, KeyMap<Event_Row>>();
  /**
   * Commits and rollbacks that are deferred until the incremental scan ends, because the scan may still
   * deliver their prewrites.
   */
  #deferredRows: Event_Row[] | undefined = [];
  readonly #quota: MemoryQuota;
  #bytes = 0;
  /** Start timestamps of transactions that exceeded the memory quota. None of their rows are kept. */
  readonly #droppedTxns = new Set<bigint>();
  /** The earliest commitTs of a dropped transaction. Changes from that timestamp need another scan. */
  minDroppedCommitTs: bigint | undefined;

  /** @param emit receives each change after the checkpoint, at least once */
  constructor(
    checkpointTs: bigint,
    emit: (change: RowChange) => void,
    quota: MemoryQuota = { freeBytes: Infinity },
  ) {
    this.#quota = quota;
    this.#checkpointTs = checkpointTs;
    this.#emit = emit;
  }

  /** Whether the incremental scan has finished. */
  get isInitialized(): boolean {
    return this.#deferredRows === undefined;
  }

  /** The prewrites that have neither committed nor rolled back. */
  *pending(): Generator<Pick<RowChange, "key" | "startTs">, void, undefined> {
    for (const [startTs, txnRows] of this.#prewrites) {
      for (const key of txnRows.keys()) yield { key, startTs };
    }
  }

  /** Processes one row, whose bytes may be views of a shared buffer. */
  processRow(row: Event_Row): RowOutcome {
    const isTwoPhase = row.type === LOG_TYPE.PREWRITE || row.type === LOG_TYPE.COMMIT ||
      row.type === LOG_TYPE.ROLLBACK;
    if (isTwoPhase && this.#droppedTxns.has(row.startTs)) {
      this.#recordDroppedCommit(row);
      return "ok";
    }
    const previousBytes = this.#bytes;
    const outcome = this.#process(row);
    if (this.#bytes > previousBytes && this.#quota.freeBytes < 0) this.#drop(row.startTs);
    return outcome;
  }

  /** Returns this matcher's memory to the quota. No rows may follow. */
  close(): void {
    this.#charge(-this.#bytes);
  }

  #process(row: Event_Row): RowOutcome {
    switch (row.type) {
      case LOG_TYPE.PREWRITE:
        this.#prewrite(row);
        return "ok";
      case LOG_TYPE.COMMITTED:
        this.#commit(row, row);
        return "ok";
      case LOG_TYPE.COMMIT:
        if (this.#deferredRows === undefined) return this.#match(row) ? "ok" : "lost-prewrite";
        this.#deferredRows.push(this.#chargeRow(copyRow(row, false)));
        return "ok";
      case LOG_TYPE.ROLLBACK:
        if (this.#deferredRows === undefined) this.#removePrewrite(row);
        else this.#deferredRows.push(this.#chargeRow(copyRow(row, false)));
        return "ok";
      case LOG_TYPE.INITIALIZED:
        return this.#initialize();
      default:
        // Locks that write no data produce empty rows.
        return "ok";
    }
  }

  #initialize(): RowOutcome {
    const deferredRows = this.#deferredRows ?? [];
    this.#deferredRows = undefined;
    let outcome: RowOutcome = "initialized";
    for (const row of deferredRows) {
      this.#charge(-rowSize(row));
      if (row.type !== LOG_TYPE.COMMIT) continue;
      const isAmbiguous = this.#prewrites.get(row.startTs)?.get(row.key) === AMBIGUOUS;
      // If a commit has no prewrite, it happened before the scan's snapshot, and the scan has already
      // delivered it.
      if (!this.#match(row) && isAmbiguous) outcome = "lost-prewrite";
    }
    for (const row of deferredRows) if (row.type === LOG_TYPE.ROLLBACK) this.#removePrewrite(row);
    return outcome;
  }

  #prewrite(row: Event_Row): void {
    let txnRows = this.#prewrites.get(row.startTs);
    if (txnRows === undefined) {
      txnRows = new KeyMap();
      this.#prewrites.set(row.startTs, txnRows);
    }
    // TiKV resends a rewritten lock without its long value, for example after a heartbeat.
    const previousRow = txnRows.get(row.key);
    if (previousRow !== undefined && isValueMissing(row)) return;
    // A pipelined transaction can rewrite a key, and scan rows can arrive after newer live rows, so the order
    // is unknown.
    const isAmbiguous = this.#deferredRows !== undefined && previousRow !== undefined &&
      !isValueMissing(previousRow) &&
      !isSameWrite(previousRow, row);
    if (previousRow !== undefined) this.#charge(-rowSize(previousRow));
    txnRows.set(row.key, this.#chargeRow(isAmbiguous ? AMBIGUOUS : copyRow(row, true)));
  }

  #drop(startTs: bigint): void {
    this.#droppedTxns.add(startTs);
    for (const row of this.#prewrites.get(startTs)?.values() ?? []) this.#charge(-rowSize(row));
    this.#prewrites.delete(startTs);
    this.#deferredRows = this.#deferredRows?.filter((row) => {
      if (row.startTs !== startTs) return true;
      this.#charge(-rowSize(row));
      this.#recordDroppedCommit(row);
      return false;
    });
  }

  #recordDroppedCommit({ type, commitTs }: Event_Row): void {
    if (type !== LOG_TYPE.COMMIT || commitTs <= this.#checkpointTs) return;
    if (this.minDroppedCommitTs === undefined || commitTs < this.minDroppedCommitTs) {
      this.minDroppedCommitTs = commitTs;
    }
  }

  #chargeRow(row: Event_Row): Event_Row {
    this.#charge(rowSize(row));
    return row;
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#quota.freeBytes -= bytes;
  }

  #match(commit: Event_Row): boolean {
    const prewrite = this.#removePrewrite(commit);
    if (prewrite === undefined || prewrite === AMBIGUOUS) return commit.commitTs <= this.#checkpointTs;
    this.#commit(commit, prewrite);
    return true;
  }

  #removePrewrite({ startTs, key }: Event_Row): Event_Row | undefined {
    const txnRows = this.#prewrites.get(startTs);
    const prewrite = txnRows?.get(key);
    if (txnRows === undefined || prewrite === undefined) return undefined;
    txnRows.delete(key);
    this.#charge(-rowSize(prewrite));
    if (txnRows.size === 0) this.#prewrites.delete(startTs);
    return prewrite;
  }

  #commit({ commitTs, startTs, opType, txnSource }: Event_Row, { key, value, oldValue }: Event_Row): void {
    if (commitTs <= this.#checkpointTs) return;
    this.#emit({
      key: key.slice(),
      value: opType === OP_TYPE.DELETE ? undefined : value.slice(),
      oldValue: oldValue.length === 0 ? undefined : oldValue.slice(),
      startTs,
      commitTs,
      txnSource,
    });
  }
}

function isValueMissing({ opType, value }: Event_Row): boolean {
  return opType === OP_TYPE.PUT && value.length === 0;
}

function isSameWrite(a: Event_Row, b: Event_Row): boolean {
  return a.opType === b.opType && equalBytes(a.value, b.value);
}

function copyRow(row: Event_Row, hasValues: boolean): Event_Row {
  return {
    ...row,
    key: row.key.slice(),
    value: hasValues ? row.value.slice() : EMPTY,
    oldValue: hasValues ? row.oldValue.slice() : EMPTY,
  };
}

function rowSize({ key, value, oldValue }: Event_Row): number {
  return ROW_OVERHEAD_BYTES + 2 * key.length + value.length + oldValue.length;
}

/** The heap overhead of an unmatched row, including its map entry. */
const ROW_OVERHEAD_BYTES = 800;
/** Marks a key with several prewrites whose order is unknown. */
const AMBIGUOUS = {
  opType: OP_TYPE.UNKNOWN,
  key: EMPTY,
  value: EMPTY,
  oldValue: EMPTY,
} as Event_Row;
