// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import {
  ALL_KEYS,
  compareEnds,
  intersect,
  isEmptyRange,
  keyAfter,
  type KeyRange,
} from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { Routing } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { countLocks } from "./lock.ts";
import type { LockResolver } from "./lock_resolver.ts";

export interface LockScanDependencies {
  readonly routing: Routing;
  readonly locks: Pick<LockResolver, "forceResolve" | "resolveForWrite">;
}

export interface LockScan {
  readonly range: KeyRange;
  /** Locks with a later startTs are omitted. */
  readonly maxTs: bigint;
  /**
   * Locks per page.
   *
   * @default {1024}
   */
  readonly limit?: number | undefined;
}

export interface LockScanPage {
  readonly locks: readonly LockInfo[];
  readonly region: Region;
  /** The range still to scan; undefined at the end. */
  readonly rest: KeyRange | undefined;
  /** The last key, if it has a shared lock whose holders the limit may have truncated. */
  readonly partialKey: Uint8Array | undefined;
}

/** Reads the first page of locks in a range, from one region. */
export async function scanLocks(
  { routing: { regions, sender }, locks }: Pick<LockScanDependencies, "routing"> & {
    readonly locks: Pick<LockResolver, "resolveForWrite">;
  },
  { range, maxTs, limit = SCAN_LOCK_LIMIT }: LockScan,
  operation: Operation,
): Promise<LockScanPage> {
  for (;;) {
    operation.deadline.throwIfExpired("scan locks");
    const region = regions.peek(range.start) ?? await regions.locate(range.start, operation);
    const { start, end } = intersect(region, range) ?? ALL_KEYS;
    const request = sender.request(COMMANDS.KvScanLock, {
      maxVersion: maxTs,
      startKey: start,
      endKey: end,
      limit,
    });
    const response = await sender.send(region, request, operation);
    if (response === STALE) continue;
    if (response.error !== undefined) {
      const { locked } = response.error;
      if (locked === undefined) {
        throw new TikvError("server", `Lock scan failed: the store returned "${errorText(response.error)}"`);
      }
      // TiKV returns an in-memory lock of an async commit or 1PC as an error (`scan_lock` in
      // `src/storage/mod.rs`). It is persisted or released shortly.
      const maxMs = await locks.resolveForWrite([locked], { startTs: 0n }, operation);
      const cause = new TikvError("timeout", `Transaction ${locked.lockVersion} is being written`);
      await operation.backoffs.wait("txnLock", cause, { maxMs: Math.max(1, maxMs) });
      continue;
    }
    const last = response.locks.at(-1);
    const isRegionDone = last === undefined || limit === NO_LIMIT || countLocks(response.locks) < limit;
    const nextKey = isRegionDone ? region.end : keyAfter(last.key);
    const isDone = nextKey.length === 0 || compareEnds(nextKey, range.end) >= 0;
    const rest = { start: nextKey, end: range.end };
    return {
      locks: response.locks,
      region,
      rest: isDone || isEmptyRange(rest) ? undefined : rest,
      partialKey: !isRegionDone && last.sharedLockInfos.length > 0 ? last.key : undefined,
    };
  }
}

/** Like {@linkcode scanLocks}, but never truncates the holders of a shared lock. */
export async function scanLocksUntruncated(
  deps: LockScanDependencies,
  scan: LockScan,
  operation: Operation,
): Promise<Pick<LockScanPage, "locks" | "rest">> {
  const { locks, rest, partialKey } = await scanLocks(deps, scan, operation);
  if (partialKey === undefined) return { locks, rest };
  // Rescan the key without a limit: it may have more holders than fit in a page.
  const range = { start: partialKey, end: keyAfter(partialKey) };
  const holders = await scanLocks(deps, { range, maxTs: scan.maxTs, limit: NO_LIMIT }, operation);
  return { locks: [...locks.slice(0, -1), ...holders.locks], rest };
}

/** Resolves all locks in a range up to `maxTs`, including live ones, and returns their number. */
export async function forceResolveRange(
  deps: LockScanDependencies,
  { range, maxTs }: LockScan,
  operation: Operation,
): Promise<number> {
  let count = 0;
  let rest: KeyRange | undefined = range;
  while (rest !== undefined) {
    // A per-page timeout, so that an unavailable region cannot block the scan forever.
    const pageOperation = operation.fork({ deadline: operation.deadline.within(PAGE_TIMEOUT_MS) });
    try {
      const { locks, region, rest: nextKey, partialKey }: LockScanPage = await scanLocks(
        deps,
        { range: rest, maxTs },
        pageOperation,
      );
      // Rescan if the region has changed.
      if (locks.length > 0 && !await deps.locks.forceResolve(locks, region, { operation: pageOperation })) {
        continue;
      }
      count += locks.length;
      // Resume at the truncated key; the holders seen so far are resolved.
      rest = partialKey === undefined ? nextKey : { start: partialKey, end: rest.end };
    } finally {
      operation.join(pageOperation);
    }
  }
  return count;
}

function errorText({ abort, retryable }: { readonly abort: string; readonly retryable: string }): string {
  return abort === "" ? retryable : abort;
}

/** client-go's `GCScanLockLimit`. */
const SCAN_LOCK_LIMIT = 1024;
/** ScanLock treats 0 as unlimited. */
const NO_LIMIT = 0;
/** client-go's `GcResolveLockMaxBackoff`. */
const PAGE_TIMEOUT_MS = 100_000;
