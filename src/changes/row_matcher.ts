// SPDX-License-Identifier: Apache-2.0
// From the rows of one region's feed to its changes. The store tells of a change in two phases as a
// prewrite, which has the values, and a commit, which has the timestamp.

import { create } from "@bufbuild/protobuf";
import * as compact from "../../gen/compact.ts";
import { Event_LogType, type Event_Row, Event_Row_OpType } from "../../gen/cdcpb_pb.ts";
import { equalBytes } from "../bytes/compare.ts";
import { KeyMap } from "../bytes/key_map.ts";

/** A committed change of one key, in the keys of the cluster. */
export interface RowChange {
  readonly key: Uint8Array;
  /** Undefined: the key was deleted. */
  readonly value: Uint8Array | undefined;
  /** Undefined: there was none. */
  readonly oldValue: Uint8Array | undefined;
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly source: bigint;
}

/** What a row has led to. After `lost-prewrite` the region has to be scanned again. */
export type RowOutcome = "ok" | "initialized" | "lost-prewrite";

/** The memory that the matchers of a client may still use for rows that wait for their counterpart. */
export interface MatchBudget {
  freeBytes: number;
}

/** Puts prewrites and commits of one registration together. */
export class RowMatcher {
  readonly #checkpointTs: bigint;
  readonly #emit: (change: RowChange) => void;
  readonly #prewrites = new Map<bigint, KeyMap<Event_Row>>();
  /** What came before the scan was over: its prewrite may still be on the way. */
  #early: Event_Row[] | undefined = [];
  readonly #budget: MatchBudget;
  #bytes = 0;
  /** Start timestamps of transactions that exceeded the budget. None of their rows are kept. */
  readonly #dropped = new Set<bigint>();
  /** The earliest commit of a dropped transaction. Changes from there on need another scan. */
  missedTs: bigint | undefined;

  /** @param emit takes each change above the checkpoint, some of them twice */
  constructor(
    checkpointTs: bigint,
    emit: (change: RowChange) => void,
    budget: MatchBudget = { freeBytes: Infinity },
  ) {
    this.#budget = budget;
    this.#checkpointTs = checkpointTs;
    this.#emit = emit;
  }

  /** Whether the scan is over. */
  get isInitialized(): boolean {
    return this.#early === undefined;
  }

  /** The prewrites that have neither committed nor rolled back. */
  *pending(): Generator<Pick<RowChange, "key" | "startTs">, void, undefined> {
    for (const [startTs, ofTxn] of this.#prewrites) for (const key of ofTxn.keys()) yield { key, startTs };
  }

  /** Takes one row. Its bytes may be those of a larger buffer. */
  take(row: Event_Row): RowOutcome {
    const isTwoPhase = row.type === Event_LogType.PREWRITE || row.type === Event_LogType.COMMIT ||
      row.type === Event_LogType.ROLLBACK;
    if (isTwoPhase && this.#dropped.has(row.startTs)) {
      this.#miss(row);
      return "ok";
    }
    const before = this.#bytes;
    const outcome = this.#take(row);
    if (this.#bytes > before && this.#budget.freeBytes < 0) this.#drop(row.startTs);
    return outcome;
  }

  /** Returns its memory to the budget. It takes no rows afterwards. */
  close(): void {
    this.#charge(-this.#bytes);
  }

  #take(row: Event_Row): RowOutcome {
    switch (row.type) {
      case Event_LogType.PREWRITE:
        this.#prewrite(row);
        return "ok";
      case Event_LogType.COMMITTED:
        this.#commit(row, row);
        return "ok";
      case Event_LogType.COMMIT:
        if (this.#early === undefined) return this.#match(row) ? "ok" : "lost-prewrite";
        this.#early.push(this.#charged(ownRow(row, false)));
        return "ok";
      case Event_LogType.ROLLBACK:
        if (this.#early === undefined) this.#forget(row);
        else this.#early.push(this.#charged(ownRow(row, false)));
        return "ok";
      case Event_LogType.INITIALIZED:
        return this.#initialize();
      default:
        // Locks without data leave rows without anything in them.
        return "ok";
    }
  }

  #initialize(): RowOutcome {
    const early = this.#early ?? [];
    this.#early = undefined;
    let outcome: RowOutcome = "initialized";
    for (const row of early) {
      this.#charge(-sizeOf(row));
      if (row.type !== Event_LogType.COMMIT) continue;
      const isDoubtful = this.#prewrites.get(row.startTs)?.get(row.key) === DOUBTFUL;
      // A commit whose prewrite is nowhere was there before the scan, which has told of it.
      if (!this.#match(row) && isDoubtful) outcome = "lost-prewrite";
    }
    for (const row of early) if (row.type === Event_LogType.ROLLBACK) this.#forget(row);
    return outcome;
  }

  #prewrite(row: Event_Row): void {
    let ofTxn = this.#prewrites.get(row.startTs);
    if (ofTxn === undefined) {
      ofTxn = new KeyMap();
      this.#prewrites.set(row.startTs, ofTxn);
    }
    // Locks are written again without their long values, for example by heartbeats.
    const before = ofTxn.get(row.key);
    if (before !== undefined && lacksValue(row)) return;
    // Pipelined transactions may write a key several times, and a scan tells late of what it has seen.
    const isDoubtful = this.#early !== undefined && before !== undefined && !lacksValue(before) &&
      !isSameWrite(before, row);
    if (before !== undefined) this.#charge(-sizeOf(before));
    ofTxn.set(row.key, this.#charged(isDoubtful ? DOUBTFUL : ownRow(row, true)));
  }

  #drop(startTs: bigint): void {
    this.#dropped.add(startTs);
    for (const row of this.#prewrites.get(startTs)?.values() ?? []) this.#charge(-sizeOf(row));
    this.#prewrites.delete(startTs);
    this.#early = this.#early?.filter((row) => {
      if (row.startTs !== startTs) return true;
      this.#charge(-sizeOf(row));
      this.#miss(row);
      return false;
    });
  }

  #miss({ type, commitTs }: Event_Row): void {
    if (type !== Event_LogType.COMMIT || commitTs <= this.#checkpointTs) return;
    if (this.missedTs === undefined || commitTs < this.missedTs) this.missedTs = commitTs;
  }

  #charged(row: Event_Row): Event_Row {
    this.#charge(sizeOf(row));
    return row;
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#budget.freeBytes -= bytes;
  }

  #match(commit: Event_Row): boolean {
    const prewrite = this.#forget(commit);
    if (prewrite === undefined || prewrite === DOUBTFUL) return commit.commitTs <= this.#checkpointTs;
    this.#commit(commit, prewrite);
    return true;
  }

  #forget({ startTs, key }: Event_Row): Event_Row | undefined {
    const ofTxn = this.#prewrites.get(startTs);
    const found = ofTxn?.get(key);
    if (ofTxn === undefined || found === undefined) return undefined;
    ofTxn.delete(key);
    this.#charge(-sizeOf(found));
    if (ofTxn.size === 0) this.#prewrites.delete(startTs);
    return found;
  }

  #commit({ commitTs, startTs, opType, txnSource }: Event_Row, { key, value, oldValue }: Event_Row): void {
    if (commitTs <= this.#checkpointTs) return;
    this.#emit({
      key: key.slice(),
      value: opType === Event_Row_OpType.DELETE ? undefined : value.slice(),
      oldValue: oldValue.length === 0 ? undefined : oldValue.slice(),
      startTs,
      commitTs,
      source: txnSource,
    });
  }
}

function lacksValue({ opType, value }: Event_Row): boolean {
  return opType === Event_Row_OpType.PUT && value.length === 0;
}

function isSameWrite(a: Event_Row, b: Event_Row): boolean {
  return a.opType === b.opType && equalBytes(a.value, b.value);
}

function ownRow(row: Event_Row, hasValues: boolean): Event_Row {
  return {
    ...row,
    key: row.key.slice(),
    value: hasValues ? row.value.slice() : NOTHING,
    oldValue: hasValues ? row.oldValue.slice() : NOTHING,
  };
}

function sizeOf({ key, value, oldValue }: Event_Row): number {
  return ROW_BYTES + 2 * key.length + value.length + oldValue.length;
}

/** Heap of a waiting row besides its bytes, with its entry in the map. */
const ROW_BYTES = 800;
const NOTHING = new Uint8Array(0);
/** In place of several prewrites of which nobody knows the last one. */
const DOUBTFUL: Event_Row = create(compact.cdcpb_Event_Row);
