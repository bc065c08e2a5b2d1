// SPDX-License-Identifier: Apache-2.0
// Maps the persistent state of a cluster to log tables. Faults, lag, statistics and state that real servers
// keep only in memory are not persisted.

import { ALL_KEYS, prefixEnd } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { physicalOf } from "../mvcc/records.ts";
import { SortedMap } from "../sorted_map.ts";
import type { Cluster } from "../state/cluster.ts";
import type { GcBarrier } from "../state/gc_states.ts";
import type { ColumnFamily, StoredRawValue } from "../state/raw_engine.ts";
import type { SerializedScheduling } from "../state/scheduling.ts";
import type { WatchedMap } from "../watched_map.ts";
import { BYTES, json, U64, UINT, UNIT_KEY, VALUE } from "./codecs.ts";
import type { BarrierKey, Counters, StoredStore } from "./rows.ts";
import * as rows from "./rows.ts";
import { defineTable, type DiskTable, type Rows } from "./table.ts";

export class StoredCluster {
  /** The tables that any request can change. */
  readonly dataTables: readonly DiskTable[];
  /** The polled tables that only PD requests and the methods of `Playground` change. */
  readonly pdTables: readonly DiskTable[];
  /** The stores restored from the log, for the playground to start. */
  readonly stores: Map<bigint, StoredStore> = new Map();
  readonly #cluster: Cluster;
  /** Earlier releases stored the keys of the etcd API separately from PD's meta storage. */
  readonly #legacyEtcd = new SortedMap<Uint8Array>();
  #restoredCounters: Counters | undefined;
  #physicalMs = 0n;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    const { mvcc, meta, gc, scheduling } = cluster;
    const { cfs } = mvcc;
    this.dataTables = [
      defineTable(1, [UNIT_KEY, rows.COUNTERS], {
        entries: () => [[null, this.#counters()]],
        restore: (_, counters) => this.#restoredCounters = counters,
      }),
      defineTable(2, [BYTES, rows.LOCK_RECORD], sortedRows(cfs.locks)),
      defineTable(3, [rows.VERSION_KEY, rows.WRITE], {
        entries: () => cfs.writesIn(ALL_KEYS),
        restore: ({ key, ts }, write) => cfs.apply([{ column: "write", key, commitTs: ts, write }]),
        watch: (listener) => cfs.onWrite = listener,
      }),
      defineTable(4, [rows.VERSION_KEY, VALUE], {
        entries: () => cfs.valuesIn(ALL_KEYS),
        restore: ({ key, ts }, value) => cfs.apply([{ column: "default", key, startTs: ts, value }]),
        watch: (listener) => cfs.onValue = listener,
      }),
      defineTable(5, [BYTES, rows.RAW_VALUE], rawRows(cluster, "default")),
      defineTable(6, [BYTES, rows.RAW_VALUE], rawRows(cluster, "lock")),
      defineTable(7, [BYTES, rows.RAW_VALUE], rawRows(cluster, "write")),
      defineTable(8, [BYTES, rows.RAW_CHANGE], sortedRows(cluster.rawLog.latest)),
      defineTable(9, [BYTES, rows.REGION], sortedRows(cluster.regions.byStart)),
      defineTable(10, [U64, rows.BUCKETS], watchedRows(cluster.buckets)),
      defineTable(11, [U64, U64], watchedRows(mvcc.flashbacks)),
      defineTable(12, [UINT, rows.KEYSPACE], watchedRows(cluster.keyspaces.all)),
      defineTable(13, [BYTES, rows.META_ENTRY], sortedRows(meta.entries)),
      defineTable(14, [UINT, rows.META_EVENT], watchedRows(meta.history)),
      defineTable(15, [BYTES, BYTES], sortedRows(this.#legacyEtcd)),
    ];
    this.pdTables = [
      defineTable(16, [U64, rows.STORE], {
        entries: () => cluster.stores,
        restore: restoreInto(this.stores),
      }),
      defineTable(17, [UINT, rows.SAFE_POINTS], {
        entries: () => gc.states,
        restore: (keyspaceId, safePoints) => Object.assign(gc.getOrCreate(keyspaceId), safePoints),
      }),
      defineTable(18, [rows.BARRIER_KEY, rows.BARRIER], {
        entries: () => barriersOf(cluster),
        restore: ({ keyspaceId, id }, barrier) =>
          restoreInto(gc.barriersOf(keyspaceId ?? "global"))(id, barrier && { id, ...barrier }),
      }),
      defineTable(19, [UNIT_KEY, json<SerializedScheduling>()], {
        entries: () => [[null, scheduling.serialize()]],
        restore: (_, savedScheduling) => savedScheduling && scheduling.restore(savedScheduling),
      }),
    ];
  }

  /** Rebuilds derived state after the log has been replayed. */
  finishReplay(): void {
    if (this.#restoredCounters === undefined) throw new Error("the log has no counters");
    const { regions, meta } = this.#cluster;
    regions.reindex();
    meta.restoreRevisions(this.#restoredCounters.metaRevision, this.#restoredCounters.oldestMetaRevision);
    this.#cluster.restoreCounters(this.#restoredCounters);
    this.#physicalMs = this.#restoredCounters.physicalMs;
  }

  /** Removes the microservice registrations of the previous run, emulating etcd lease expiry. */
  expireLeases(): void {
    const { meta, clusterId } = this.#cluster;
    const start = utf8Encode(`/ms/${clusterId}/`);
    meta.write(meta.range({ start, end: prefixEnd(start) }).map(({ key }) => ({ key })));
  }

  /** Migrates the etcd keys of an earlier release to meta storage, without overwriting existing keys. */
  migrateEtcd(): void {
    const { meta } = this.#cluster;
    const entries = [...this.#legacyEtcd.ascending(ALL_KEYS)];
    meta.write(entries.filter(({ key }) => meta.get(key) === undefined));
    for (const { key } of entries) this.#legacyEtcd.delete(key);
  }

  #counters(): Counters {
    const { services, meta, lastId, knownMode, externalTimestamp } = this.#cluster;
    for (const { id } of services.groups) {
      const physicalMs = physicalOf(services.group(id)?.oracle.maxAllocatedTs ?? 0n);
      if (physicalMs > this.#physicalMs) this.#physicalMs = physicalMs;
    }
    return {
      physicalMs: this.#physicalMs,
      lastId,
      mode: knownMode,
      externalTimestamp,
      metaRevision: meta.revision,
      oldestMetaRevision: meta.compactRevision,
    };
  }
}

function sortedRows<V>(map: SortedMap<V>): Rows<Uint8Array, V> {
  return {
    *entries(): Iterable<readonly [Uint8Array, V]> {
      for (const { key, value } of map.ascending(ALL_KEYS)) yield [key, value];
    },
    restore: restoreInto(map),
    watch: (listener) => map.onChange = listener,
  };
}

function watchedRows<K, V>(map: WatchedMap<K, V>): Rows<K, V> {
  return { entries: () => map, restore: restoreInto(map), watch: (listener) => map.onChange = listener };
}

/** Snapshots omit expired entries. */
function rawRows({ raw }: Cluster, family: ColumnFamily): Rows<Uint8Array, StoredRawValue> {
  const allRows = sortedRows(raw.cfs[family]);
  return {
    ...allRows,
    *entries(): Iterable<readonly [Uint8Array, StoredRawValue]> {
      for (const row of allRows.entries()) {
        if (row[1].expiresAt === undefined || raw.get(family, row[0]) !== undefined) yield row;
      }
    },
  };
}

function restoreInto<K, V>(
  map: { set(key: K, value: V): unknown; delete(key: K): unknown },
): (key: K, value: V | undefined) => void {
  return (key, value) => void (value === undefined ? map.delete(key) : map.set(key, value));
}

function* barriersOf({ gc }: Cluster): Iterable<readonly [BarrierKey, GcBarrier]> {
  for (const barrier of gc.globalBarriers()) yield [{ keyspaceId: undefined, id: barrier.id }, barrier];
  for (const [keyspaceId, { barriers }] of gc.states) {
    for (const [id, barrier] of barriers) yield [{ keyspaceId, id }, barrier];
  }
}
