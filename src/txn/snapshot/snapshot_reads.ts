// SPDX-License-Identifier: Apache-2.0
// Reads at one timestamp, in bytes.

import { isPromise } from "../../async/is_promise.ts";
import type { Operation } from "../../async/operation.ts";
import { Pace } from "../../async/pace.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { PageCalls } from "../../plan/scan.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Timestamp } from "../../types.ts";
import { Moment, type ReadFacts, type SnapshotParts } from "./moment.ts";
import { batchGetFromStores } from "./snapshot_batch.ts";
import { SnapshotCache, type Versioned } from "./snapshot_cache.ts";
import { sumUp } from "./snapshot_checksum.ts";
import { getFromStore } from "./snapshot_get.ts";
import type { SnapshotSettings } from "./snapshot_options.ts";
import { scanSnapshot, type SnapshotScan } from "./snapshot_scan.ts";

export type { ReadFacts, SnapshotParts } from "./moment.ts";
export type { Versioned } from "./snapshot_cache.ts";

/** The reads of one snapshot, and what it has read already. Another timestamp has reads of its own. */
export class SnapshotReads extends Moment {
  /** Absent where what was read need not stay true. */
  readonly cache: SnapshotCache | undefined;

  constructor(parts: SnapshotParts, ts: Timestamp, settings: SnapshotSettings) {
    super(parts, ts, settings);
    this.cache = this.isLatest || settings.cacheBytes === 0
      ? undefined
      : new SnapshotCache(settings.cacheBytes);
  }

  /** The value of a key; undefined if there is none. */
  async get(key: Uint8Array, operation: Operation): Promise<Uint8Array | undefined> {
    return (await this.getVersioned(key, operation))?.value;
  }

  /** The values of keys. Those that do not exist are not in the map. */
  async batchGet(
    keys: readonly Uint8Array[],
    operation: Operation,
    facts?: ReadFacts,
  ): Promise<KeyMap<Uint8Array>> {
    return (await this.batchGetVersioned(keys, operation, facts)).mapDefined((found) => found?.value);
  }

  /** The pages of a range, read one ahead. */
  scanPages(scan: SnapshotScan, calls: PageCalls): Pages {
    return scanSnapshot(this, scan, calls);
  }

  /** The keys in the cache; none if there are more than `limit`. */
  cachedKeys(limit: number): Uint8Array[] {
    return this.cache?.keys(limit) ?? [];
  }

  /** The number of keys in a range. */
  async count(range: KeyRange, operation: Operation): Promise<number> {
    this.assertOneMoment("count");
    return (await sumUp(this, { range, keyPrefix: EMPTY }, operation)).keys;
  }

  /** As {@linkcode SnapshotReads.get}, with the facts that are asked for. */
  async getVersioned(
    key: Uint8Array,
    operation: Operation,
    { needsCommitTs = false }: ReadFacts = {},
  ): Promise<Versioned | undefined> {
    const known = this.cache?.get(key, needsCommitTs);
    if (known !== undefined) {
      this.settings.details?.addCacheHits(1);
      return known.value === undefined ? undefined : { value: known.value, commitTs: known.commitTs };
    }
    const { safePoint } = this.parts;
    try {
      const preparing = this.prepare(operation);
      if (preparing !== undefined) await preparing;
      const found = await getFromStore(this, key, { operation, needsCommitTs });
      const checking = safePoint.check(this.ts, operation);
      if (checking !== undefined) await checking;
      this.cache?.set(key, found);
      return found;
    } finally {
      this.settings.details?.addWaits(operation);
    }
  }

  /**
   * As {@linkcode SnapshotReads.batchGet}, with the facts that are asked for; in the order of the keys, those
   * included that do not exist.
   */
  async batchGetVersioned(
    encoded: readonly Uint8Array[] | Promise<readonly Uint8Array[]>,
    operation: Operation,
    { needsCommitTs = false, hasMetLock }: ReadFacts = {},
  ): Promise<KeyMap<Versioned | undefined>> {
    const keys = isPromise(encoded) ? await encoded : encoded;
    this.assertOneMoment("read several keys");
    const cache = this.cache?.sizeBytes === 0 ? undefined : this.cache;
    // Every key has its place from the start; answers come in any order.
    const found = new KeyMap<Versioned | undefined>().reserve(keys.length);
    const rest: Uint8Array[] = [];
    const pace = new Pace(operation.deadline.clock);
    for (let index = 0; index < keys.length; index++) {
      const key = keys[index] as Uint8Array;
      if (pace.isOver()) await pace.next();
      if (!found.add(key, undefined)) continue;
      const known = cache?.get(key, needsCommitTs);
      if (known === undefined) rest.push(key);
      else if (known.value !== undefined) found.set(key, { value: known.value, commitTs: known.commitTs });
    }
    const { details } = this.settings;
    details?.addCacheHits(found.size - rest.length);
    if (rest.length === 0) return found;
    try {
      const preparing = this.prepare(operation);
      if (preparing !== undefined) await preparing;
      await batchGetFromStores(this, rest, { needsCommitTs, hasMetLock, found }, operation);
      const checking = this.parts.safePoint.check(this.ts, operation);
      if (checking !== undefined) await checking;
    } finally {
      details?.addWaits(operation);
    }
    await this.cache?.setAll(rest, found, new Pace(operation.deadline.clock));
    return found;
  }
}
