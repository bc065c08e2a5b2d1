// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation.ts";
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

/** Where locks are, and who resolves them. */
export interface LockSpace {
  readonly routing: Routing;
  readonly locks: Pick<LockResolver, "endAll" | "breakLocks">;
}

/** Which locks are looked for. */
export interface LockSearch {
  readonly range: KeyRange;
  /** Those of transactions that began later are left out. */
  readonly maxTs: bigint;
  /**
   * Locks of a page.
   *
   * @default {1024}
   */
  readonly limit?: number | undefined;
}

/** Locks that one region has. */
export interface FoundLocks {
  readonly locks: readonly LockInfo[];
  readonly region: Region;
  /** Where to go on; undefined at the end. */
  readonly rest: KeyRange | undefined;
  /** A key that is locked in share mode, of whose locks there may be more. */
  readonly openKey: Uint8Array | undefined;
}

/** Reads the locks at the beginning of a range: a page of them, from one region. */
export async function scanLocks(
  { routing: { regions, sender }, locks }: Pick<LockSpace, "routing"> & {
    readonly locks: Pick<LockResolver, "breakLocks">;
  },
  { range, maxTs, limit = PAGE }: LockSearch,
  operation: Operation,
): Promise<FoundLocks> {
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
    const reply = await sender.send(region, request, operation);
    if (reply === STALE) continue;
    if (reply.error !== undefined) {
      const { locked } = reply.error;
      if (locked === undefined) {
        throw new TikvError("server", `Lock scan failed: the store returned "${textOf(reply.error)}"`);
      }
      // A lock that is only in memory yet, which stores tell of instead of the others (`scan_lock` in
      // `src/storage/mod.rs` of TiKV). It is on disk, or gone, in a moment.
      const maxMs = await locks.breakLocks([locked], { startTs: 0n }, operation);
      const cause = new TikvError("timeout", `Transaction ${locked.lockVersion} is being written`);
      await operation.backoffs.wait("txnLock", cause, { maxMs: Math.max(1, maxMs) });
      continue;
    }
    const last = reply.locks.at(-1);
    const isLast = last === undefined || limit === NO_LIMIT || countLocks(reply.locks) < limit;
    const next = isLast ? region.end : keyAfter(last.key);
    const isOver = next.length === 0 || compareEnds(next, range.end) >= 0;
    const rest = { start: next, end: range.end };
    return {
      locks: reply.locks,
      region,
      rest: isOver || isEmptyRange(rest) ? undefined : rest,
      openKey: !isLast && last.sharedLockInfos.length > 0 ? last.key : undefined,
    };
  }
}

/** As {@linkcode scanLocks}, with all locks of each key that is locked in share mode. */
export async function scanWholeKeys(
  space: LockSpace,
  search: LockSearch,
  operation: Operation,
): Promise<Pick<FoundLocks, "locks" | "rest">> {
  const { locks, rest, openKey } = await scanLocks(space, search, operation);
  if (openKey === undefined) return { locks, rest };
  // By itself, as one key may have more locks than a page.
  const range = { start: openKey, end: keyAfter(openKey) };
  const ofKey = await scanLocks(space, { range, maxTs: search.maxTs, limit: NO_LIMIT }, operation);
  return { locks: [...locks.slice(0, -1), ...ofKey.locks], rest };
}

/**
 * Ends all transactions that have locks in a range and began no later than a timestamp, whether they live or
 * not. Returns how many locks there were.
 */
export async function endLocks(
  space: LockSpace,
  { range, maxTs }: LockSearch,
  operation: Operation,
): Promise<number> {
  let count = 0;
  let rest: KeyRange | undefined = range;
  while (rest !== undefined) {
    // Of its own time, so that one region that is away does not keep the work for ever.
    const ofPage = operation.fork({ deadline: operation.deadline.within(PAGE_MS) });
    try {
      const { locks, region, rest: next, openKey }: FoundLocks = await scanLocks(
        space,
        { range: rest, maxTs },
        ofPage,
      );
      // What was found in a region that has changed since is looked for again.
      if (locks.length > 0 && !await space.locks.endAll(locks, region, { operation: ofPage })) continue;
      count += locks.length;
      // Those that were found there are gone by then.
      rest = openKey === undefined ? next : { start: openKey, end: rest.end };
    } finally {
      operation.join(ofPage);
    }
  }
  return count;
}

function textOf({ abort, retryable }: { readonly abort: string; readonly retryable: string }): string {
  return abort === "" ? retryable : abort;
}

/** As client-go (`GCScanLockLimit`). */
const PAGE = 1024;
/** As stores take it. */
const NO_LIMIT = 0;
/** As client-go for a region (`GcResolveLockMaxBackoff`). */
const PAGE_MS = 100_000;
