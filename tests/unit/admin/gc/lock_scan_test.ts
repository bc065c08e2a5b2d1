// SPDX-License-Identifier: Apache-2.0
// Which locks are asked for, and what becomes of answers that are no page of locks.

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

interface Seen {
  /** Where each scan began and ended. */
  readonly asked: string[];
  /** Keys whose transactions were ended. */
  readonly ended: string[];
  /** Keys of locks that were waited for. */
  readonly awaited: string[];
}

/** Ends the locks of two regions, with a border at "m". A region that `isChanged` keeps its locks once. */
async function run(
  answer: (start: string, asked: number) => unknown,
  { isChanged = () => false }: { readonly isChanged?: (page: number) => boolean } = {},
): Promise<Seen & { readonly count: number }> {
  const seen: Seen = { asked: [], ended: [], awaited: [] };
  const clock = new ManualClock();
  const { routing } = new FakeRegions(["m"], ({ body }) => {
    const { startKey, endKey, maxVersion } = body as Required<BodyOf<"KvScanLock">>;
    assert.equal(maxVersion, 9n);
    const start = utf8Decode(startKey);
    seen.asked.push(`${start}-${utf8Decode(endKey)}`);
    return answer(start, seen.asked.length);
  });
  const keysOf = (locks: readonly LockInfo[]): string[] => locks.map(({ key }) => utf8Decode(key));
  let pages = 0;
  const locks = {
    forceResolve: (found: readonly LockInfo[]) => {
      if (isChanged(++pages)) return Promise.resolve(false);
      seen.ended.push(...keysOf(found));
      return Promise.resolve(true);
    },
    resolveLocks: (found: readonly LockInfo[]) => {
      seen.awaited.push(...keysOf(found));
      return Promise.resolve(0);
    },
  };
  const work = forceResolveRange({ routing, locks }, { range: ALL_KEYS, maxTs: 9n }, operationOn(clock));
  return { ...seen, count: await clock.run(work) };
}

function lock(key: string): LockInfo {
  return create(LockInfoSchema, { key: utf8Encode(key), lockVersion: 5n });
}

function locksFrom(from: number, to: number): LockInfo[] {
  return Array.from({ length: to - from }, (_, index) => lock(`a${String(from + index).padStart(5, "0")}`));
}

test("[TXN-183] a page that is full is not the last one of its region", async () => {
  const { count, asked, ended } = await run((start) => {
    if (start === "") return { locks: locksFrom(0, 1024) };
    return { locks: start.startsWith("a") ? locksFrom(1024, 1030) : [lock("z")] };
  });
  assert.deepEqual(asked, ["-m", "a01023\0-m", "m-"]);
  assert.deepEqual([count, ended.length, new Set(ended).size], [1031, 1031, 1031]);
});

test("[TXN-183] [T-34] a page is full by each lock of a shared key, of which the last one may have more", async () => {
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
  const { asked } = await run((_, time) => pages[time - 1]);
  assert.deepEqual(asked, ["-m", "c-m", "a01018\0-m", "m-"]);
});

test("[TXN-183] locks are looked for again when their region has changed before or after", async () => {
  const { count, asked, ended } = await run(
    (start, time) => time === 1 ? STALE : { locks: [lock(start === "" ? "b" : "z")] },
    { isChanged: (page) => page === 1 },
  );
  assert.deepEqual(asked, ["-m", "-m", "-m", "m-"]);
  assert.deepEqual([count, ended], [2, ["b", "z"]]);
});

test("[TXN-183] a lock that a store has only in memory is waited for, and then found", async () => {
  const { count, ended, awaited } = await run((start, time) => {
    if (start !== "") return { locks: [] };
    return time === 1 ? { locks: [], error: { locked: lock("b") } } : { locks: [lock("b"), lock("c")] };
  });
  assert.deepEqual([count, ended, awaited], [2, ["b", "c"], ["b"]]);
});

test("[TXN-183] a store that cannot tell its locks ends the work", async () => {
  const error = await rejectsKind(
    run(() => ({ locks: [], error: { abort: "no disk", retryable: "" } })),
    "server",
  );
  assert.match(error.message, /no disk/);
});
