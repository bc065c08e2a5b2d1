// SPDX-License-Identifier: Apache-2.0
// ScanLock pagination and error handling in `forceResolveRange`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type LockInfo, LockInfoSchema } from "../../../../gen/kvrpcpb_pb.ts";
import { ALL_KEYS } from "../../../../src/bytes/key_range.ts";
import { utf8Decode, utf8Encode } from "../../../../src/bytes/utf8.ts";
import { STALE } from "../../../../src/region/stale.ts";
import type { BodyOf } from "../../../../src/rpc/commands/table.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { forceResolveRange } from "../../../../src/txn/locks/lock_scan.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { FakeRegions, operationOn } from "../../../helpers/fake_regions.ts";

interface ScanLog {
  /** The range of each ScanLock request. */
  readonly scanned: string[];
  /** Keys whose locks were force-resolved. */
  readonly resolved: string[];
  /** Keys of in-memory locks that were awaited. */
  readonly awaited: string[];
}

/**
 * Resolves the locks of two regions split at "m". `isChanged` selects the pages whose resolution gets a
 * region error.
 */
async function run(
  respond: (start: string, attempt: number) => unknown,
  { isChanged = () => false }: { readonly isChanged?: (page: number) => boolean } = {},
): Promise<ScanLog & { readonly count: number }> {
  const log: ScanLog = { scanned: [], resolved: [], awaited: [] };
  const clock = new ManualClock();
  const { routing } = new FakeRegions(["m"], ({ body }) => {
    const { startKey, endKey, maxVersion } = body as Required<BodyOf<"KvScanLock">>;
    assert.equal(maxVersion, 9n);
    const start = utf8Decode(startKey);
    log.scanned.push(`${start}-${utf8Decode(endKey)}`);
    return respond(start, log.scanned.length);
  });
  const keysOf = (locks: readonly LockInfo[]): string[] => locks.map(({ key }) => utf8Decode(key));
  let pages = 0;
  const locks = {
    forceResolve: (pageLocks: readonly LockInfo[]) => {
      if (isChanged(++pages)) return Promise.resolve(false);
      log.resolved.push(...keysOf(pageLocks));
      return Promise.resolve(true);
    },
    resolveForWrite: (pageLocks: readonly LockInfo[]) => {
      log.awaited.push(...keysOf(pageLocks));
      return Promise.resolve(0);
    },
  };
  const work = forceResolveRange({ routing, locks }, { range: ALL_KEYS, maxTs: 9n }, operationOn(clock));
  return { ...log, count: await clock.run(work) };
}

function lock(key: string): LockInfo {
  return create(LockInfoSchema, { key: utf8Encode(key), lockVersion: 5n });
}

function locksFrom(from: number, to: number): LockInfo[] {
  return Array.from({ length: to - from }, (_, index) => lock(`a${String(from + index).padStart(5, "0")}`));
}

test("[TXN-183] ScanLock requests another page in the same region after a full page", async () => {
  const { count, scanned, resolved } = await run((start) => {
    if (start === "") return { locks: locksFrom(0, 1024) };
    return { locks: start.startsWith("a") ? locksFrom(1024, 1030) : [lock("z")] };
  });
  assert.deepEqual(scanned, ["-m", "a01023\0-m", "m-"]);
  assert.deepEqual([count, resolved.length, new Set(resolved).size], [1031, 1031, 1031]);
});

test("[TXN-183] shared locks count toward the page limit, and the next page rescans the key if a page ends in shared locks", async () => {
  const shared = (key: string, count: number): LockInfo =>
    create(LockInfoSchema, {
      key: utf8Encode(key),
      sharedLockInfos: Array.from({ length: count }, () => lock(key)),
    });
  const pages = [
    { locks: [shared("a", 1_000), lock("b"), shared("c", 23)] },
    { locks: [shared("c", 5), ...locksFrom(0, 1_019)] },
    { locks: [lock("d")] },
    { locks: [] },
  ];
  const { scanned } = await run((_, attempt) => pages[attempt - 1]);
  assert.deepEqual(scanned, ["-m", "c-m", "a01018\0-m", "m-"]);
});

test("[TXN-183] a region is rescanned after a region error in ScanLock or ResolveLock", async () => {
  const { count, scanned, resolved } = await run(
    (start, attempt) => attempt === 1 ? STALE : { locks: [lock(start === "" ? "b" : "z")] },
    { isChanged: (page) => page === 1 },
  );
  assert.deepEqual(scanned, ["-m", "-m", "-m", "m-"]);
  assert.deepEqual([count, resolved], [2, ["b", "z"]]);
});

test("[TXN-183] ScanLock is retried after waiting for an in-memory lock", async () => {
  const { count, resolved, awaited } = await run((start, attempt) => {
    if (start !== "") return { locks: [] };
    return attempt === 1 ? { locks: [], error: { locked: lock("b") } } : { locks: [lock("b"), lock("c")] };
  });
  assert.deepEqual([count, resolved, awaited], [2, ["b", "c"], ["b"]]);
});

test("[TXN-183] any other ScanLock error fails the operation", async () => {
  const error = await rejectsKind(
    run(() => ({ locks: [], error: { abort: "no disk", retryable: "" } })),
    "server",
  );
  assert.match(error.message, /no disk/);
});
