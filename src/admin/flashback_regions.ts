// SPDX-License-Identifier: Apache-2.0
// The per-region steps of a flashback: enter the flashback state and prewrite (both
// PrepareFlashbackToVersion), then finish or cancel (both FlashbackToVersion). A region in the flashback
// state is called prepared.

import { Deadline } from "../async/time/deadline.ts";
import type { Operation } from "../async/operation/operation.ts";
import { equalBytes } from "../bytes/compare.ts";
import { keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { encodeBytes } from "../bytes/memcomparable.ts";
import { TikvError } from "../errors.ts";
import { runByRegion, runSubranges } from "../plan/range_task.ts";
import { serverError } from "../plan/server_error.ts";
import type { Region } from "../region/cache/region.ts";
import { forkFlashbackProbe } from "../region/failure/flashback.ts";
import { flashbackStartOf, isRegionError } from "../region/failure/region_error.ts";
import { STALE, type Stale } from "../region/stale.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { scanLocks } from "../txn/locks/lock_scan.ts";
import { sendToKey } from "../plan/dispatch.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import { hasLock } from "../txn/snapshot/snapshot_checksum.ts";
import { admittedSession } from "../observe/lifecycle.ts";
import { openSnapshot } from "../txn/snapshot/snapshot.ts";
import type { RangeContext } from "./context.ts";

export interface FlashbackRangeContext extends RangeContext {
  readonly range: KeyRange;
  readonly concurrency: number;
  /** Called with the number of regions just completed. */
  readonly onDone?: ((regions: number) => void) | undefined;
}

/** The timestamp to restore, and the timestamps of the transaction that rewrites the data. */
export interface FlashbackTimestamps {
  readonly to: Timestamp;
  readonly startTs: Timestamp;
  readonly commitTs: Timestamp;
}

/**
 * Puts the regions into the flashback state, in which they reject writes, and reads at or after `startTs`.
 */
export async function enterFlashbackState(
  regions: FlashbackRangeContext,
  startTs: Timestamp,
  operation: Operation,
): Promise<void> {
  await forEachRegion(regions, async (region, { start }, regionOperation) => {
    // The whole region enters the flashback state regardless of the range. Pass an empty range, because TiKV
    // rolls back all locks within the given range.
    const body = { startKey: start, endKey: start, version: startTs, startTs };
    return await sendWithRetry(
      regions,
      { region, command: COMMANDS.KvPrepareFlashbackToVersion, body },
      regionOperation,
    );
  }, operation);
}

/** Whether any prepared region has a write lock with startTs <= `ts`. */
export async function hasWriteLocks(
  regions: FlashbackRangeContext,
  ts: Timestamp,
  operation: Operation,
): Promise<boolean> {
  let isLocked = false;
  await forEachRegion(regions, async (region, range, regionOperation) => {
    const result = isLocked ||
      await hasLock(
        regions.session,
        { region, range, keyPrefix: regions.keyPrefix, ts },
        regionOperation,
      );
    if (result === STALE) return STALE;
    isLocked ||= result;
    return undefined;
  }, operation);
  return isLocked;
}

/**
 * Runs the flashback's prewrite: each prepared region locks its first changed key. Returns false if a
 * response was lost, in which case `startTs` must not be reused. The request could still arrive and lock a
 * key after `startTs` has committed, and resolving that lock crashes TiKV (`rollback_lock` in
 * `check_txn_status.rs`).
 */
export async function prewriteRegions(
  regions: FlashbackRangeContext,
  { to, startTs }: Omit<FlashbackTimestamps, "commitTs">,
  operation: Operation,
): Promise<boolean> {
  let hasAllResponses = true;
  await forEachRegion(regions, async (region, { start, end }, regionOperation) => {
    const body = { startKey: start, endKey: end, version: to, startTs };
    try {
      return await sendWithRetry(
        regions,
        { region, command: COMMANDS.KvPrepareFlashbackToVersion, body },
        regionOperation,
      );
    } finally {
      if (regionOperation.pastUndeterminedReason === "in-flight") hasAllResponses = false;
    }
  }, operation);
  return hasAllResponses;
}

/** A region left the flashback state before it was restored, so the flashback cannot finish. */
export class FlashbackCancelledError extends TikvError {}

/**
 * Sends FlashbackToVersion, which rewrites the old data and clears the flashback state. All regions must have
 * entered that state before commitTs.
 */
export async function restoreRegions(
  regions: FlashbackRangeContext,
  { to, startTs, commitTs }: FlashbackTimestamps,
  operation: Operation,
): Promise<void> {
  await forEachRegion(regions, async (region, range, regionOperation) => {
    // TiKV panics if a key has both the flashback's lock and a newer write
    // (`flashback_to_version_read_write`), so skip regions that have left the flashback state. A region may
    // report an older startTs if a delayed Prepare request reached it; restore that region too.
    const flashbackStartTs = await getFlashbackStartTs(regions, { region, range }, regionOperation);
    if (flashbackStartTs === STALE) return STALE;
    if (flashbackStartTs === undefined) await rollBackFlashbackLocks(regions, range, regionOperation);
    else if (flashbackStartTs <= startTs) {
      const body = { startKey: range.start, endKey: range.end, version: to, startTs, commitTs };
      try {
        return await sendWithRetry(
          regions,
          { region, command: COMMANDS.KvFlashbackToVersion, body },
          regionOperation,
        );
      } catch (error) {
        if (!isRegionError(error, "FlashbackNotPrepared")) throw error;
      }
    }
    // The region was either restored earlier or had its flashback cancelled; compare the data to find out.
    const readOptions = { signal: operation.deadline.signal, timeoutMs: REGION_TIMEOUT_MS };
    const isRestored = await hasSameEntries(regions, { range, timestamps: [to, commitTs] }, readOptions)
      .catch(
        (error) => {
          if (isRegionError(error, "FlashbackInProgress")) return false;
          throw error;
        },
      );
    if (isRestored) return undefined;
    throw new FlashbackCancelledError(
      "server",
      `Region ${region.id} is not closed by this flashback any more; call ranges.cancelFlashback() and start a new flashback`,
      { context: { regionId: region.id } },
    );
  }, operation);
}

/**
 * Takes regions out of the flashback state without changing data. Returns the number of regions that were in
 * that state.
 */
export async function exitFlashbackState(
  regions: FlashbackRangeContext & { readonly onFlashbackFound?: ((startTs: bigint) => void) | undefined },
  operation: Operation,
): Promise<number> {
  const { oracle } = regions.session;
  const cancelledRegionIds = new Set<bigint>();
  await forEachRegion(regions, async (region, range, regionOperation) => {
    for (let round = 0;; round++) {
      const flashbackStartTs = await getFlashbackStartTs(regions, { region, range }, regionOperation);
      if (flashbackStartTs === STALE) return STALE;
      if (flashbackStartTs === undefined) break;
      if (round > 0) {
        const cause = new TikvError(
          "region-unavailable",
          `Region ${region.id} was closed again by a flashback`,
        );
        operation.deadline.throwIfExpired("reopen a range");
        await regionOperation.backoffs.wait("regionMiss", cause);
      }
      regions.onFlashbackFound?.(flashbackStartTs);
      cancelledRegionIds.add(region.id);
      // FlashbackToVersion on an empty range clears the flashback state and changes no data. The bounds need
      // a non-empty key, since empty ones would mean the whole region.
      const start = range.start.length > 0 ? range.start : Uint8Array.of(0);
      const startTs = await oracle.timestamp(regionOperation);
      const commitTs = await oracle.timestamp(regionOperation);
      const body = { startKey: start, endKey: start, version: startTs, startTs, commitTs };
      const sendResult = await sendWithRetry(
        regions,
        { region, command: COMMANDS.KvFlashbackToVersion, body },
        regionOperation,
      );
      if (sendResult === STALE) return STALE;
    }
    await rollBackFlashbackLocks(regions, range, regionOperation);
    return undefined;
  }, operation);
  return cancelledRegionIds.size;
}

/** Returns the startTs of the region's in-progress flashback, or undefined if there is none. */
async function getFlashbackStartTs(
  { session: { oracle, routing: { sender } } }: FlashbackRangeContext,
  { region, range: { start } }: { readonly region: Region; readonly range: KeyRange },
  operation: Operation,
): Promise<bigint | Stale | undefined> {
  const maxVersion = await oracle.timestamp(operation);
  const body = { maxVersion, startKey: start, endKey: keyAfter(start), limit: 1 };
  const probe = forkFlashbackProbe(operation);
  try {
    for (;;) {
      const response = await sender.send(region, sender.request(COMMANDS.KvScanLock, body), probe);
      if (response === STALE) return STALE;
      if (response.error === undefined) return undefined;
      // TiKV reports an in-memory lock before it checks the flashback state, so this error is inconclusive.
      // Retry.
      await operation.backoffs.wait(
        "txnLock",
        serverError("KvScanLock", response.error.abort || "key is locked"),
      );
    }
  } catch (error) {
    const startTs = flashbackStartOf(error);
    if (startTs === undefined) throw error;
    return startTs;
  }
}

/**
 * Rolls back, key by key, the flashback locks in a range that has left the flashback state. Normal lock
 * resolution cannot be used: such a lock names its *encoded* key as the primary (`prewrite_flashback_key` in
 * TiKV), and that key's region may still be in the flashback state.
 */
async function rollBackFlashbackLocks(
  { session: { oracle, routing }, locks, keyPrefix }: FlashbackRangeContext,
  range: KeyRange,
  operation: Operation,
): Promise<void> {
  const withKeyPrefix = (key: Uint8Array): Uint8Array => Uint8Array.from([...keyPrefix, ...key]);
  const maxTs = await oracle.timestamp(operation);
  for (let remainingRange: KeyRange | undefined = range; remainingRange !== undefined;) {
    const result = await scanLocks({ routing, locks }, { range: remainingRange, maxTs }, operation);
    for (const { key, primaryLock, lockTtl, lockVersion } of result.locks) {
      if (lockTtl !== 0n || !equalBytes(withKeyPrefix(primaryLock), encodeBytes(withKeyPrefix(key)))) {
        continue;
      }
      const request = routing.sender.request(COMMANDS.KvBatchRollback, {
        startVersion: lockVersion,
        keys: [key],
      });
      const { error } = await sendToKey(routing, key, { request, operation });
      if (error !== undefined) throw serverError("KvBatchRollback", error.abort || error.retryable);
    }
    remainingRange = result.rest;
  }
}

/**
 * Runs `work` on each region's subrange. In-flight requests are awaited even if the caller aborts: an
 * abandoned Prepare request could put a region back into the flashback state after the cleanup.
 */
async function forEachRegion(
  { session, range, concurrency, onDone }: FlashbackRangeContext,
  work: (region: Region, range: KeyRange, operation: Operation) => Promise<Stale | undefined>,
  operation: Operation,
): Promise<void> {
  const { routing: { regions }, settings } = session;
  await runSubranges(regions, {
    range,
    regionsPerTask: 1,
    concurrency,
    lookupMs: settings.timeoutMs,
    work: async (subrange, child) => {
      child.deadline.throwIfExpired("flash a region back");
      const deadline = Deadline.after(settings.environment.clock, REGION_TIMEOUT_MS);
      const regionOperation = child.fork({ deadline, isolatesUndetermined: true });
      try {
        await runByRegion(regions, { range: subrange.range, work }, regionOperation);
      } finally {
        child.join(regionOperation);
      }
    },
    onDone: (subrange) => onDone?.(subrange.regions),
  }, operation);
}

/**
 * Sends a request, retrying until the deadline while the response has an `error`. Returns `STALE` if the
 * region has changed. On a retry, TiKV resumes where the failed attempt stopped.
 */
async function sendWithRetry<I, O extends { readonly error: string }>(
  { session: { routing: { sender } } }: FlashbackRangeContext,
  { region, command, body }: {
    readonly region: Region;
    readonly command: Descriptor<I, O>;
    readonly body: I;
  },
  operation: Operation,
): Promise<Stale | undefined> {
  for (;;) {
    const response = await sender.send(region, sender.request(command, body), operation);
    if (response === STALE) return STALE;
    if (response.error === "") return undefined;
    await operation.backoffs.wait("tikvRPC", serverError(command.name, response.error));
  }
}

/**
 * Compares a range at two timestamps entry by entry. TiKV's checksum is not sufficient: it is an XOR, so
 * equal changes cancel out.
 */
async function hasSameEntries(
  context: RangeContext,
  { range, timestamps }: { readonly range: KeyRange; readonly timestamps: readonly [Timestamp, Timestamp] },
  defaults: CallOptions,
): Promise<boolean> {
  const session = admittedSession(context.session);
  const scanAt = async (ts: Timestamp) => {
    const snapshot = await openSnapshot({ ...context, session }, { ts, cacheBytes: 0 }, {
      defaults,
      timestamp: (operation) => session.oracle.timestamp(operation),
    });
    return snapshot.scan(range)[Symbol.asyncIterator]();
  };
  const [left, right] = [await scanAt(timestamps[0]), await scanAt(timestamps[1])];
  try {
    for (;;) {
      const [a, b] = [await left.next(), await right.next()];
      if (a.done || b.done) return a.done === b.done;
      if (!equalBytes(a.value.key, b.value.key) || !equalBytes(a.value.value, b.value.value)) return false;
    }
  } finally {
    await left.return?.();
    await right.return?.();
  }
}

/** TiDB's `flashbackTimeout`. */
const REGION_TIMEOUT_MS = 180_000;
