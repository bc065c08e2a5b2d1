// SPDX-License-Identifier: Apache-2.0
// One flush of a pipelined transaction: writes its buffered mutations to TiKV as locks.

import { Assertion, type AssertionLevel, type KeyError, type LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import { KeyExistsError, TxnAbortedError } from "../../errors.ts";
import { type RequestSender, sendToKey } from "../../plan/dispatch.ts";
import {
  batchByBytes,
  type ItemsShard,
  type RegionSource,
  runShards,
  shardItems,
  type ShardItemsOptions,
  type ShardSource,
} from "../../plan/shard.ts";
import { setTimedFields } from "../../region/request.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { BodyOf } from "../../rpc/commands/table.ts";
import { assertionOf, type CommitMutation, mutationOpOf } from "../commit/commit_state.ts";
import { mutationBody } from "../commit/prewrite.ts";
import { managedLockTtl } from "../heartbeat.ts";
import type { TxnContext } from "../context.ts";
import { commitLimitsOf, lockSizer } from "../commit/limits.ts";
import { expandSharedLock, type LockWaitHandle } from "../locks/lock.ts";
import { idempotentSender } from "../locks/lock_rpcs.ts";
import { lockConflictError, lockWaitError, toWriteError } from "../locks/write_error.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import type { WriteBuffer } from "../buffer/buffer.ts";
import { contains, keyAfter, type KeyRange } from "../../bytes/key_range.ts";

export interface FlushOptions {
  readonly txn: TxnContext;
  /** Numbers the flushes from 1. TiKV never overwrites a lock with an older generation. */
  readonly generation: bigint;
  readonly primary: Uint8Array;
  readonly mutations: Iterable<CommitMutation, void>;
  readonly concurrency: number;
  readonly noWait: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Records each key before it is sent. */
  readonly ranges: FlushedRanges;
  /** Reads the values of earlier flushes; a delete is an empty value. */
  readonly readFlushed: (keys: readonly Uint8Array[], operation: Operation) => Promise<KeyMap<Uint8Array>>;
  /** An earlier flush has locked the primary. */
  readonly isPrimaryFlushed: boolean;
  readonly onPrimaryLocked: () => void;
}

/** Flushes all mutations. After an error the transaction cannot commit. */
export async function flushWrites(flush: FlushOptions, operation: Operation): Promise<void> {
  const { session } = flush.txn;
  const { regions, sender } = session.routing;
  const { batchBytes } = commitLimitsOf(session);
  // Flush is idempotent: TiKV ignores a repeated generation (`GenerationOutOfOrder`).
  const retryingSender = idempotentSender(sender);
  const sizeOf = lockSizer(flush.primary, { batchBytes, settings: session.settings });
  const toBatches = (items: readonly CommitMutation[]) => batchByBytes(items, sizeOf, batchBytes);
  const batches = new FlushBatches(flush.mutations, { regions, toBatches });
  await runShards<FlushBatch>(batches, async (batch, child) => {
    const staleMutations = await flushBatch(flush, batch, { sender: retryingSender, operation: child });
    if (staleMutations === undefined) return undefined;
    return await shardItems(staleMutations, {
      regions,
      operation: child,
      keyOf: ({ key }) => key,
      toBatches,
    });
  }, { operation, concurrency: flush.concurrency });
}

/** Returns the mutations to regroup after a region error, if any. */
async function flushBatch(
  flush: FlushOptions,
  { region, items }: FlushBatch,
  { sender, operation }: { readonly sender: RequestSender; readonly operation: Operation },
): Promise<readonly CommitMutation[] | undefined> {
  const { txn, primary, onPrimaryLocked } = flush;
  const [first] = items;
  const last = items.at(-1);
  if (first !== undefined && last !== undefined) flush.ranges.add(region.id, first.key, last.key);
  let mutations = items;
  let lockWait: LockWaitHandle | undefined;
  const { clock } = operation.deadline;
  let blockedAt: number | undefined;
  try {
    while (mutations.length > 0) {
      operation.deadline.throwIfExpired("flush the writes");
      if (flush.isPrimaryFlushed && mutations.some(({ key }) => equalBytes(key, primary))) {
        await assertPrimaryLocked(flush, { sender, operation });
      }
      const request = sender.request(COMMANDS.KvFlush, flushBody(flush, mutations), {
        context: txn.writeContext,
      });
      setTimedFields(request, () => ({ lockTtl: managedLockTtl(txn) }));
      const response = await sender.send(region, request, operation);
      if (response === STALE) return mutations;
      const { errors } = response;
      if (errors.length === 0) break;
      const correctedMutations = await correctInsertsAfterDelete(flush, { mutations, errors }, operation);
      if (correctedMutations !== undefined) {
        mutations = correctedMutations;
        continue;
      }
      const locks = extractLocks(flush, { mutations, errors });
      lockWait ??= txn.locks.lockWaits.watch(txn.startTs);
      lockWait.update(locks);
      const { startTs, context } = txn;
      const waitMs = await txn.locks.resolveForWrite(locks, { startTs, context }, operation);
      const [blocker] = locks;
      if (waitMs > 0 && blocker !== undefined) {
        // TiKV does not detect deadlocks between flushes, so the wait is bounded.
        blockedAt ??= clock.now();
        if (clock.now() - blockedAt >= LOCK_WAIT_MS) throw lockConflictError(txn, blocker);
        const cause = lockWaitError(txn, blocker, "the flush is blocked");
        await operation.backoffs.wait("txnLock", cause, { regionId: region.id, maxMs: waitMs });
      }
    }
    if (mutations.some(({ op, key }) => op !== "check-not-exists" && equalBytes(key, primary))) {
      onPrimaryLocked();
    }
    return undefined;
  } finally {
    lockWait?.done();
  }
}

/**
 * Verifies and extends the primary lock before it is rewritten. If the transaction was rolled back, GC may
 * have removed the rollback record, even at the safe point itself. Rewriting the primary would then revive a
 * transaction whose other keys were rolled back.
 */
async function assertPrimaryLocked(
  { txn, primary }: FlushOptions,
  { sender, operation }: { readonly sender: RequestSender; readonly operation: Operation },
): Promise<void> {
  const { startTs, context, session: { routing } } = txn;
  const adviseLockTtl = managedLockTtl(txn);
  const body = { primaryLock: primary, startVersion: startTs, adviseLockTtl };
  const request = sender.request(COMMANDS.KvTxnHeartBeat, body, { context });
  const { error } = await sendToKey({ ...routing, sender }, primary, { request, operation });
  if (error === undefined) return;
  const cause = toWriteError(error, { txn, method: "KvTxnHeartBeat" });
  throw new TxnAbortedError(`Transaction ${startTs} was rolled back: its primary lock is gone`, {
    startTs,
    cause,
  });
}

function flushBody(flush: FlushOptions, mutations: readonly CommitMutation[]): BodyOf<"KvFlush"> {
  const { txn, generation, primary, assertionLevel } = flush;
  return {
    mutations: mutations.map((mutation) => {
      const { op, key, value = EMPTY, assertion = Assertion.None } = mutationBody(mutation);
      return { op, key, value, assertion };
    }),
    primaryKey: primary,
    startTs: txn.startTs,
    minCommitTs: txn.startTs + 1n,
    generation,
    // client-go omits the elapsed time, so its locks can be expired when written.
    lockTtl: managedLockTtl(txn),
    assertionLevel,
  };
}

interface RejectedBatch {
  readonly mutations: readonly CommitMutation[];
  readonly errors: readonly KeyError[];
}

/**
 * Corrects a false AlreadyExist for an insert over the transaction's own flushed delete: TiKV checks only
 * committed versions, and the delete is still a lock (`check_for_newer_version`). Returns undefined if the
 * errors have another cause.
 */
async function correctInsertsAfterDelete(
  { generation, readFlushed }: FlushOptions,
  { mutations, errors }: RejectedBatch,
  operation: Operation,
): Promise<readonly CommitMutation[] | undefined> {
  if (generation === 1n || errors.every(({ alreadyExist }) => alreadyExist === undefined)) return undefined;
  const inserts = mutations.filter(({ op }) => op === "insert" || op === "check-not-exists");
  const flushedValues = await readFlushed(inserts.map(({ key }) => key), operation);
  const isDeleted = ({ key }: CommitMutation): boolean => flushedValues.get(key)?.length === 0;
  if (!inserts.some(isDeleted)) return undefined;
  return mutations.flatMap((mutation): readonly CommitMutation[] => {
    const { op } = mutation;
    if ((op !== "insert" && op !== "check-not-exists") || !isDeleted(mutation)) return [mutation];
    return op === "insert" ? [{ ...mutation, op: "put" }] : [];
  });
}

/** Returns the locks to resolve; throws for any other key error. */
function extractLocks(
  { txn, noWait }: FlushOptions,
  { mutations, errors }: RejectedBatch,
): readonly LockInfo[] {
  const locks: LockInfo[] = [];
  for (const error of errors) {
    if (error.locked === undefined) {
      const failure = toWriteError(error, { txn, method: "KvFlush" });
      if (!(failure instanceof KeyExistsError)) throw failure;
      const { message, key, context } = failure;
      const value = mutations.find((mutation) => equalBytes(mutation.key, key))?.value;
      throw new KeyExistsError(message, { key, value, context });
    }
    for (const lock of expandSharedLock(error.locked)) {
      // Do not wait for a younger transaction: its commit would be a write conflict anyway.
      if (noWait || lock.lockVersion > txn.startTs) throw lockConflictError(txn, lock);
      locks.push(lock);
    }
  }
  return locks;
}

/** The mutations of one Flush request. */
export type FlushBatch = ItemsShard<CommitMutation>;

/** Yields the buffer's mutations in key order. */
export function* iterateMutations(
  writes: WriteBuffer,
  hasAssertions: boolean,
): Generator<CommitMutation, void, undefined> {
  for (const { key, flags, write } of writes.entries()) {
    const op = mutationOpOf({ isPessimistic: false, flags, write, lock: "none", isFiltered: false });
    if (op === undefined) continue;
    yield {
      op,
      key,
      value: op !== "check-not-exists" && write.kind === "value" ? write.value : undefined,
      assertion: hasAssertions ? assertionOf(flags) : "none",
      check: "none",
    };
  }
}

/**
 * Groups mutations by region and size lazily. Materializing a whole flush as objects would take several times
 * its size in memory.
 */
export class FlushBatches implements ShardSource<FlushBatch> {
  readonly #regions: RegionSource;
  readonly #mutations: Iterator<CommitMutation, void>;
  readonly #toBatches: ShardItemsOptions<CommitMutation>["toBatches"];
  /** The last batch, which is not full yet. */
  #partialBatch: FlushBatch | undefined;
  isDone = false;

  constructor(
    mutations: Iterable<CommitMutation, void>,
    { regions, toBatches }: Omit<ShardItemsOptions<CommitMutation>, "operation" | "keyOf">,
  ) {
    this.#regions = regions;
    this.#mutations = mutations[Symbol.iterator]();
    this.#toBatches = toBatches;
  }

  async next(operation: Operation): Promise<FlushBatch[]> {
    const batches: FlushBatch[] = [];
    const timeSlicer = new TimeSlicer(operation.deadline.clock);
    while (batches.length === 0 && !this.isDone) {
      operation.deadline.throwIfExpired("flush the writes");
      const window = this.#nextWindow();
      const groups = await this.#regions.groupKeys(window.map(({ key }) => key), operation);
      for (const { region, indexes } of groups) {
        const items = indexes.map((index) => window[index] as CommitMutation);
        const partialBatch = this.#partialBatch;
        const isSameRegion = partialBatch !== undefined && partialBatch.region === region;
        if (partialBatch !== undefined && !isSameRegion) batches.push(partialBatch);
        const regionMutations = isSameRegion ? [...partialBatch.items, ...items] : items;
        const chunks = this.#toBatches(regionMutations).map((chunk) => ({ region, items: chunk }));
        this.#partialBatch = chunks.pop();
        batches.push(...chunks);
      }
      if (this.isDone && this.#partialBatch !== undefined) batches.push(this.#partialBatch);
      if (timeSlicer.isExpired(WINDOW_MUTATIONS)) await timeSlicer.next();
    }
    return batches;
  }

  #nextWindow(): readonly CommitMutation[] {
    const window: CommitMutation[] = [];
    while (window.length < WINDOW_MUTATIONS) {
      const { done, value } = this.#mutations.next();
      if (done === true) {
        this.isDone = true;
        break;
      }
      window.push(value);
    }
    return window;
  }
}

/**
 * The flushed key range in each region, so that lock resolution skips untouched regions. (client-go keeps one
 * range and visits every region in it.)
 */
export class FlushedRanges {
  readonly #ranges = new Map<bigint, KeyRange>();
  #bounds: KeyRange | undefined;

  /** Whether the key is between the lowest and the highest flushed key. */
  mayContain(key: Uint8Array): boolean {
    return this.#bounds !== undefined && contains(this.#bounds, key);
  }

  /** Records a batch by its first and last key. Must be called before the batch is sent. */
  add(regionId: bigint, first: Uint8Array, last: Uint8Array): void {
    this.#ranges.set(regionId, extendRange(this.#ranges.get(regionId), first, last));
    this.#bounds = extendRange(this.#bounds, first, last);
  }

  /** Returns the sorted ranges, merging those that overlap after a region split or merge. */
  merged(): readonly KeyRange[] {
    const merged: KeyRange[] = [];
    for (const range of [...this.#ranges.values()].sort((a, b) => compareBytes(a.start, b.start))) {
      const last = merged.at(-1);
      if (last === undefined || compareBytes(last.end, range.start) < 0) merged.push(range);
      else if (compareBytes(last.end, range.end) < 0) {
        merged[merged.length - 1] = { start: last.start, end: range.end };
      }
    }
    return merged;
  }
}

/** Copies the keys, which are views of the write buffer. */
function extendRange(range: KeyRange | undefined, first: Uint8Array, last: Uint8Array): KeyRange {
  if (range === undefined) return { start: first.slice(), end: keyAfter(last) };
  const isBefore = compareBytes(first, range.start) < 0;
  const isAfter = compareBytes(last, range.end) >= 0;
  if (!isBefore && !isAfter) return range;
  return { start: isBefore ? first.slice() : range.start, end: isAfter ? keyAfter(last) : range.end };
}

/** The number of mutations grouped between two time slice checks. */
const WINDOW_MUTATIONS = 1_024;

/** client-go's total backoff for a flush. */
const LOCK_WAIT_MS = 20_000;
