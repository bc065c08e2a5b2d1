// SPDX-License-Identifier: Apache-2.0
// A snapshot read checks the cache, verifies that its timestamp is not in the future, and sends the request. If it
// encounters locks, it resolves them and retries. The GC safe point is checked last, before the result is cached,
// because GC may have removed versions during the read.

import { isPromise } from "../../async/runtime.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import type { ScanContext } from "../../plan/scan.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Timestamp } from "../../types.ts";
import { type ReadHints, SnapshotContext, type SnapshotDependencies } from "./snapshot_context.ts";
import { SnapshotCache, type VersionedBytes } from "./snapshot_cache.ts";
import { computeChecksum } from "./snapshot_checksum.ts";
import { batchGetFromStores, getFromStore } from "./snapshot_get.ts";
import type { SnapshotSettings } from "./snapshot_options.ts";
import { scanSnapshot, type SnapshotScan } from "./snapshot_scan.ts";

/** The byte-level reads of one snapshot, with its cache. */
export class SnapshotReads extends SnapshotContext {
  /** Undefined if disabled, and at `"latest"`, where results can change. */
  readonly cache: SnapshotCache | undefined;

  constructor(deps: SnapshotDependencies, ts: Timestamp, settings: SnapshotSettings) {
    super(deps, ts, settings);
    this.cache = this.isLatest || settings.cacheBytes === 0
      ? undefined
      : new SnapshotCache(settings.cacheBytes);
  }

  /** Omits missing keys. */
  async batchGet(
    keys: readonly Uint8Array[],
    operation: Operation,
    hints?: ReadHints,
  ): Promise<KeyMap<Uint8Array>> {
    return (await this.batchGetVersioned(keys, operation, hints)).mapDefined((result) => result?.value);
  }

  /** Scans a range, prefetching one page. */
  scanPages(scan: SnapshotScan, scanContext: ScanContext): Pages {
    return scanSnapshot(this, scan, scanContext);
  }

  /** Returns the cached keys, or none if there are more than `limit`. */
  cachedKeys(limit: number): Uint8Array[] {
    return this.cache?.keys(limit) ?? [];
  }

  async count(range: KeyRange, operation: Operation): Promise<number> {
    this.assertFixedTs("count");
    return (await computeChecksum(this, { range, keyPrefix: EMPTY }, operation)).keys;
  }

  async getVersioned(
    key: Uint8Array,
    operation: Operation,
    { needsCommitTs = false }: ReadHints = {},
  ): Promise<VersionedBytes | undefined> {
    const cached = this.cache?.get(key, needsCommitTs);
    if (cached !== undefined) {
      this.settings.details?.addCacheHits(1);
      return cached.value === undefined ? undefined : { value: cached.value, commitTs: cached.commitTs };
    }
    const { safePoint } = this.deps;
    try {
      const pendingPrepare = this.prepare(operation);
      if (pendingPrepare !== undefined) await pendingPrepare;
      const result = await getFromStore(this, key, { ...NO_PRETENURE, operation, needsCommitTs });
      const pendingCheck = safePoint.check(this.ts, operation);
      if (pendingCheck !== undefined) await pendingCheck;
      this.cache?.set(key, result);
      return result;
    } finally {
      this.settings.details?.addWaits(operation);
    }
  }

  /** Returns the keys in request order. Missing keys map to undefined. */
  async batchGetVersioned(
    encodedKeys: readonly Uint8Array[] | Promise<readonly Uint8Array[]>,
    operation: Operation,
    { needsCommitTs = false, isLockRetry }: ReadHints = {},
  ): Promise<KeyMap<VersionedBytes | undefined>> {
    const keys = isPromise(encodedKeys) ? await encodedKeys : encodedKeys;
    this.assertFixedTs("read several keys");
    const cache = this.cache?.sizeBytes === 0 ? undefined : this.cache;
    // Insert every key up front to keep request order, since responses arrive in any order.
    const result = new KeyMap<VersionedBytes | undefined>().reserve(keys.length);
    const cacheMisses: Uint8Array[] = [];
    const timeSlicer = new TimeSlicer(operation.deadline.clock);
    for (let index = 0; index < keys.length; index++) {
      const key = keys[index] as Uint8Array;
      if (timeSlicer.isExpired()) await timeSlicer.next();
      if (!result.add(key, undefined)) continue;
      const cached = cache?.get(key, needsCommitTs);
      if (cached === undefined) cacheMisses.push(key);
      else if (cached.value !== undefined) {
        result.set(key, { value: cached.value, commitTs: cached.commitTs });
      }
    }
    const { details } = this.settings;
    details?.addCacheHits(result.size - cacheMisses.length);
    if (cacheMisses.length === 0) return result;
    try {
      const pendingPrepare = this.prepare(operation);
      if (pendingPrepare !== undefined) await pendingPrepare;
      await batchGetFromStores(this, cacheMisses, { needsCommitTs, isLockRetry, values: result }, operation);
      const pendingCheck = this.deps.safePoint.check(this.ts, operation);
      if (pendingCheck !== undefined) await pendingCheck;
    } finally {
      details?.addWaits(operation);
    }
    await this.cache?.setAll(cacheMisses, result, new TimeSlicer(operation.deadline.clock));
    return result;
  }
}
