// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import {
  type PageRequest,
  type PartialPage,
  requestBounds,
  type ScanContext,
  scanPages,
  toEntries,
} from "../../plan/scan.ts";
import type { ScanRequest } from "../../plan/scan_options.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import { STALE } from "../../region/stale.ts";
import { type EntriesResponse, SCAN_ENTRIES, type ScannedEntry } from "../../rpc/commands/entry_scans.ts";
import type { Entry } from "../../types.ts";
import { locksInError } from "../locks/key_error.ts";
import type { SnapshotContext } from "./snapshot_context.ts";
import { batchGetFromStores } from "./snapshot_get.ts";
import type { VersionedBytes } from "./snapshot_cache.ts";
import { ReadLockResolver } from "./snapshot_locks.ts";
import type { SnapshotScanOptions } from "./snapshot_options.ts";

export type SnapshotScan = ScanRequest & Pick<SnapshotScanOptions, "sampleStep">;

export function scanSnapshot(snapshot: SnapshotContext, scan: SnapshotScan, scanContext: ScanContext): Pages {
  snapshot.assertFixedTs("scan");
  return scanPages(scan, (page, operation) => loadPage(snapshot, { page, scan }, operation), scanContext);
}

interface ScanPageRequest {
  readonly page: PageRequest;
  readonly scan: SnapshotScan;
}

async function loadPage(
  snapshot: SnapshotContext,
  request: ScanPageRequest,
  operation: Operation,
): Promise<readonly Entry[] | PartialPage<Entry> | typeof STALE> {
  const { safePoint } = snapshot.deps;
  try {
    const pendingPrepare = snapshot.prepare(operation);
    if (pendingPrepare !== undefined) await pendingPrepare;
    const response = await sendScan(snapshot, request, operation);
    if (response === STALE) return STALE;
    const { pairs } = response;
    const page = pairs.some(({ error }) => error !== undefined)
      ? await completePage(snapshot, { ...request, pairs }, operation)
      : toEntries(pairs, snapshot.deps.session.settings);
    const pendingCheck = safePoint.check(snapshot.ts, operation);
    if (pendingCheck !== undefined) await pendingCheck;
    return page;
  } finally {
    snapshot.settings.details?.addWaits(operation);
  }
}

/**
 * Sends a Scan request, retrying after response-level lock errors. Per-key lock errors remain in the result.
 */
async function sendScan(
  snapshot: SnapshotContext,
  { page, scan }: ScanPageRequest,
  operation: Operation,
): Promise<EntriesResponse | typeof STALE> {
  const { routing, settings } = snapshot.deps.session;
  const body = {
    ...requestBounds(page.range, scan.reverse, settings),
    limit: page.limit,
    version: snapshot.ts,
    keyOnly: scan.isKeysOnly,
    reverse: scan.reverse,
    sampleStep: scan.sampleStep,
  };
  let resolver: ReadLockResolver | undefined;
  try {
    for (;;) {
      const request = routing.sender.request(
        SCAN_ENTRIES,
        body,
        snapshot.requestOptions({
          isFirst: operation.attempts === 0,
          keys: page.limit,
          isLockRetry: resolver !== undefined,
        }),
      );
      const response = await snapshot.record(
        request,
        operation,
        () => routing.sender.send(page.region, request, operation),
      );
      if (response === STALE || response.error === undefined) return response;
      const locks = locksInError(response.error);
      if (locks.length === 0) throw snapshot.toError("KvScan", response.error);
      resolver ??= new ReadLockResolver(snapshot);
      await resolver.resolve(locks, operation);
    }
  } finally {
    resolver?.done();
  }
}

/** Completes a page by rereading its locked keys with BatchGet. */
async function completePage(
  snapshot: SnapshotContext,
  { page, scan, pairs }: ScanPageRequest & { readonly pairs: readonly ScannedEntry[] },
  operation: Operation,
): Promise<PartialPage<Entry>> {
  const locks: LockInfo[] = [];
  const lockedKeys: Uint8Array[] = [];
  for (const { error } of pairs) {
    if (error === undefined) continue;
    if (error.locked === undefined) throw snapshot.toError("KvScan", error);
    lockedKeys.push(error.locked.key);
    locks.push(...locksInError(error));
  }
  const values = await readLockedKeys(snapshot, { locks, lockedKeys }, operation);
  const entries = pairs.flatMap((pair): readonly Entry[] => {
    if (pair.error === undefined) return [pair];
    const key = keyOf(pair);
    // Needed even for a key-only scan: the key may not exist at this timestamp.
    const value = values.get(key)?.value;
    return value === undefined ? [] : [{ key, value: scan.isKeysOnly ? EMPTY : value }];
  });
  const last = pairs.at(-1);
  // Locked keys count toward the store's limit, even if they turn out not to exist.
  const lastKey = last === undefined || pairs.length < page.limit ? undefined : keyOf(last);
  return { entries: toEntries(entries, snapshot.deps.session.settings), lastKey };
}

async function readLockedKeys(
  snapshot: SnapshotContext,
  { locks, lockedKeys }: { readonly locks: readonly LockInfo[]; readonly lockedKeys: readonly Uint8Array[] },
  operation: Operation,
): Promise<KeyMap<VersionedBytes>> {
  const resolver = new ReadLockResolver(snapshot);
  try {
    await resolver.resolve(locks, operation);
  } finally {
    resolver.done();
  }
  const values = new KeyMap<VersionedBytes>();
  await batchGetFromStores(snapshot, lockedKeys, { values, isLockRetry: true }, operation);
  return values;
}

function keyOf({ key, error }: ScannedEntry): Uint8Array {
  return error?.locked === undefined ? key : error.locked.key;
}
