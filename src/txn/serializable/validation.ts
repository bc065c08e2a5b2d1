// SPDX-License-Identifier: Apache-2.0
// Re-executes a transaction's read set at commitTs. If no result has changed, the transaction is equivalent
// to one that ran entirely at commitTs, so commitTs order is a serial order.
//
// This requires only that a snapshot read at a timestamp `ts` from PD is repeatable (TiKV at 8e964719):
//
// - A 2PC writer with commitTs <= ts finished its prewrite before PD allocated `ts`, so the read finds its
//   lock or its version (`check_ts_conflict_si` in `components/txn_types/src/lock.rs`).
// - The read raises the store's `max_ts` before it checks memory locks (`prepare_snap_ctx` in
//   `src/storage/mod.rs`), so a later async commit or 1PC gets commitTs > ts.
// - After a leader change or a region merge, a store rejects async commit and 1PC until it has raised
//   `max_ts` to a new timestamp from PD (`require_updating_max_ts` in
//   `components/raftstore/src/store/peer.rs`, and `src/storage/txn/commands/prewrite.rs`). API V2 does the
//   same through its causal timestamp provider.
// - A stale read does not raise `max_ts`, so validation reads from leaders, regardless of `replicaRead`.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes, equalBytes, lowerBound } from "../../bytes/compare.ts";
import { contains, type KeyRange } from "../../bytes/key_range.ts";
import { kindOf } from "../../errors.ts";
import { createNestedScanContext } from "../../plan/scan.ts";
import { runShards, shardRange } from "../../plan/shard.ts";
import { SCAN_OPTIONS_SCHEMA } from "../../plan/scan_options.ts";
import type { Entry, Timestamp } from "../../types.ts";
import type { TxnContext } from "../context.ts";
import type { TxnSession } from "../session.ts";
import type { LockWaitLimit } from "../locks/resolve_pass.ts";
import type { SnapshotSource } from "../transaction/source.ts";
import { readConflictError } from "./conflict.ts";
import { checkSentinelLock, type RangeLockRole } from "./range_queue.ts";
import type { CountRead, KeyRead, RangeRead, Reads } from "./read_set.ts";

/** Opens an uncached snapshot on the leaders that ignores the transaction's own locks. */
export type ValidationSource = (ts: Timestamp, limitLockWait: LockWaitLimit) => SnapshotSource;

export interface Validation extends Reads {
  readonly txn: TxnContext<TxnSession>;
  readonly sourceAt: ValidationSource;
  readonly sizeBytes: number;
  /**
   * Ranges whose sentinel key is checked; validation fails if another transaction has locked one. See
   * `range_queue.ts`.
   */
  readonly sentinelRanges: readonly KeyRange[];
  /** Set for an attempt of `client.transaction()` that pre-locked keys or can be retried. */
  readonly role?: RangeLockRole | undefined;
}

/** Throws a `write-conflict` unless all reads have the same result at `ts`. */
export async function validate(validation: Validation, ts: Timestamp, operation: Operation): Promise<void> {
  const { txn: { session, startTs }, sizeBytes } = validation;
  const { observe, environment: { clock } } = session.settings;
  const [keys, ranges] = [validation.keys.length, validation.ranges.length + validation.counts.length];
  const startedAt = clock.now();
  const report = (error: ReturnType<typeof kindOf> | undefined): void =>
    observe({
      type: "validation",
      startTs,
      keys,
      ranges,
      sizeBytes,
      durationMs: clock.now() - startedAt,
      error,
    });
  // Lock resolution during validation must not make this transaction undetermined.
  const child = operation.fork({ isolatesUndetermined: true });
  const work = (): Promise<void> => new Validator(validation, ts).run(child);
  const attributes = { "tikv.validation.keys": keys, "tikv.validation.ranges": ranges };
  try {
    await (operation.tracing?.run("validate reads", { attributes, work }) ?? work());
    report(undefined);
  } catch (error) {
    report(kindOf(error));
    throw error;
  } finally {
    operation.join(child);
  }
}

/** A concurrent validation task, which may return subtasks. */
type ValidationTask = (operation: Operation) => Promise<ValidationTask[] | undefined>;

/** The expected rows of a range within one region. */
interface RangeCheck extends Omit<RangeRead, "rows"> {
  readonly rows: readonly Entry[];
}

class Validator {
  readonly #validation: Validation;
  readonly #ts: Timestamp;
  readonly #source: SnapshotSource;
  #blockedAt: number | undefined;

  constructor(validation: Validation, ts: Timestamp) {
    this.#validation = validation;
    this.#ts = ts;
    this.#source = validation.sourceAt(ts, (lock) => this.#limitLockWait(lock));
  }

  async run(operation: Operation): Promise<void> {
    const { txn, keys, ranges, counts, sentinelRanges } = this.#validation;
    const tasks = ranges.map((read): ValidationTask => (child) => this.#shard(read, child));
    if (keys.length > 0) tasks.unshift((child) => this.#checkKeys(keys, child));
    for (const read of counts) tasks.push((child) => this.#checkCount(read, child));
    for (const range of sentinelRanges) {
      tasks.unshift((child) => checkSentinelLock(txn, { range, ts: this.#ts }, child));
    }
    const { concurrency } = txn.session.routing;
    await runShards(tasks, (task, child) => task(child), { operation, concurrency });
  }

  async #checkKeys(reads: readonly KeyRead[], operation: Operation): Promise<undefined> {
    const values = await this.#source.batchGet(reads.map(({ key }) => key), operation);
    for (const { key, exists, value } of reads) {
      const current = values.get(key);
      if (current === undefined ? !exists : exists && equalBytes(value ?? current, current)) continue;
      const change = current === undefined ? "deleted" : exists ? "updated" : "inserted";
      throw readConflictError(this.#validation.txn, { key, range: undefined, change });
    }
  }

  async #checkCount({ range, count }: CountRead, operation: Operation): Promise<undefined> {
    if (await this.#source.count(range, operation) === count) return;
    throw readConflictError(this.#validation.txn, { key: range.start, range, change: "count" });
  }

  /**
   * Splits a page's range by region. Its rows come from one region, but the range may also span many empty
   * regions.
   */
  async #shard(read: RangeRead, operation: Operation): Promise<ValidationTask[] | undefined> {
    const shards = await shardRange(read.range, this.#validation.txn.session.routing.regions, operation);
    const allRows = read.rows.unpack();
    const check = (range: KeyRange): ValidationTask => (child) => {
      const end = range.end.length === 0 ? allRows.length : lowerBound(allRows, range.end);
      return this.#checkRange(
        { ...read, range, rows: allRows.slice(lowerBound(allRows, range.start), end) },
        child,
      );
    };
    return shards.length === 1 ? await check(read.range)(operation) : shards.map(({ range }) => check(range));
  }

  async #checkRange(
    { scan: { range: scanRange, isKeysOnly }, range, rows, except }: RangeCheck,
    operation: Operation,
  ): Promise<undefined> {
    // One extra row detects a phantom in the same request.
    const limit = rows.length + (except?.size ?? 0) + 1;
    const scan = {
      ...SCAN_OPTIONS_SCHEMA.read("the validation", {}),
      name: operation.name,
      range,
      limit,
      batchSize: limit,
      isKeysOnly,
    };
    const pages = this.#source.scanPages(
      scan,
      createNestedScanContext(this.#validation.txn.session, operation),
    );
    const conflict = (key: Uint8Array, change: "inserted" | "updated" | "deleted"): Error =>
      readConflictError(this.#validation.txn, { key, range: scanRange, change });
    let rowIndex = 0;
    for await (const page of pages) {
      for (const { key, value } of page) {
        if (except?.has(key) === true) continue;
        const row = rows[rowIndex++];
        const order = row === undefined ? -1 : compareBytes(key, row.key);
        if (row === undefined || order < 0) throw conflict(key, "inserted");
        if (order > 0) throw conflict(row.key, "deleted");
        if (!isKeysOnly && !equalBytes(value, row.value)) throw conflict(key, "updated");
      }
    }
    const missingRow = rows[rowIndex];
    if (missingRow !== undefined) throw conflict(missingRow.key, "deleted");
  }

  /**
   * Returns how long validation may wait for a lock, or throws a conflict. TiKV's deadlock detector does not
   * see these waits, so each role waits in only one direction of startTs, and the timeouts break any other
   * cycle:
   * - An attempt that can be retried does not wait. The lock's owner will probably invalidate the read, and
   *   meanwhile this attempt's prewrite locks would block others.
   * - An attempt with pre-locks waits for younger transactions, which usually abort on those locks.
   * - Any other transaction waits for older ones, as prewrites do.
   */
  #limitLockWait({ key, lockVersion }: LockInfo): number {
    const { txn, ranges, counts, role } = this.#validation;
    const now = txn.session.settings.environment.clock.now();
    const limitMs = lockVersion < txn.startTs
      ? (role === undefined ? MAX_LOCK_WAIT_MS : 0)
      : (role === "holds" ? MAX_YOUNGER_TXN_WAIT_MS : 0);
    const remainingMs = (this.#blockedAt ??= now) + limitMs - now;
    if (remainingMs > 0) return Math.ceil(remainingMs);
    const hasKey = ({ range }: { readonly range: KeyRange }): boolean => contains(range, key);
    const range = ranges.find(hasKey)?.scan.range ?? counts.find(hasKey)?.range;
    throw readConflictError(txn, { key, range, change: lockVersion });
  }
}

/** This wait blocks readers of the prewritten keys, so keep it short and retry the transaction instead. */
export const MAX_LOCK_WAIT_MS = 1_000;
const MAX_YOUNGER_TXN_WAIT_MS = 250;
