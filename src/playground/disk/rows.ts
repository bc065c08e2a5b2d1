// SPDX-License-Identifier: Apache-2.0
// The stored form of each row type. Any change here, including the order of fields, is a new format version.

import type { KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import type { VersionKey } from "../mvcc/column_families.ts";
import { isShared, type LastChange, type Lock, type LockRecord, type Write } from "../mvcc/records.ts";
import type { Buckets, ClusterMode, StoreState } from "../state/cluster.ts";
import type { GcBarrier, GcState } from "../state/gc_states.ts";
import type { Keyspace } from "../state/keyspaces.ts";
import type { MetaEvent, MetaKeyValue } from "../state/meta_storage.ts";
import type { StoredRawValue } from "../state/raw_engine.ts";
import type { RawChange } from "../state/raw_log.ts";
import type { Peer, Region } from "../state/regions.ts";
import {
  BOOL,
  BYTES,
  enumCodec,
  json,
  list,
  mapCodec,
  optional,
  type RecordCodec,
  struct,
  U64,
  UINT,
  VALUE,
} from "./codecs.ts";

export interface Counters {
  /** An upper bound on the physical part of all allocated timestamps. */
  readonly physicalMs: bigint;
  readonly lastId: bigint;
  readonly mode: ClusterMode | undefined;
  readonly externalTimestamp: bigint;
  readonly metaRevision: bigint;
  readonly oldestMetaRevision: bigint;
}

export type StoredStore = Pick<StoreState, "nodeState" | "labels">;

/** Identifies a GC barrier. `keyspaceId` is undefined for a global barrier. */
export interface BarrierKey {
  readonly keyspaceId: number | undefined;
  readonly id: string;
}

export const COUNTERS: RecordCodec<Counters> = struct<Counters>({
  physicalMs: U64,
  lastId: U64,
  mode: optional(enumCodec({ raw: 0, txn: 1 })),
  externalTimestamp: U64,
  metaRevision: U64,
  oldestMetaRevision: U64,
});

const LAST_CHANGE: RecordCodec<LastChange> = mapCodec(
  optional(struct<{ ts: bigint; versions: bigint }>({ ts: U64, versions: U64 })),
  {
    encode: (change: LastChange) => change.kind === "exists" ? change : undefined,
    decode: (stored) => stored === undefined ? { kind: "not-exists" } : { kind: "exists", ...stored },
  },
);

const LOCK: RecordCodec<Lock> = struct<Lock>({
  kind: enumCodec({ put: 0, delete: 1, lock: 2, pessimistic: 3 }),
  primary: BYTES,
  startTs: U64,
  ttlMs: U64,
  shortValue: optional(VALUE),
  forUpdateTs: U64,
  txnSize: U64,
  minCommitTs: U64,
  usesAsyncCommit: BOOL,
  usesOnePc: BOOL,
  secondaries: list(BYTES),
  rollbackTs: list(U64),
  lastChange: optional(LAST_CHANGE),
  txnSource: U64,
  isLockedWithConflict: BOOL,
  generation: U64,
});
const LOCKS = list(LOCK);

export const LOCK_RECORD: RecordCodec<LockRecord> = {
  write: (writer, record) => {
    writer.bool(isShared(record));
    if (!isShared(record)) return LOCK.write(writer, record);
    LOCKS.write(writer.bool(record.isShrinkOnly), [...record.locks.values()]);
  },
  read: (reader) =>
    reader.bool()
      ? {
        isShrinkOnly: reader.bool(),
        locks: new Map(LOCKS.read(reader).map((lock) => [lock.startTs, lock])),
      }
      : LOCK.read(reader),
};

export const VERSION_KEY: RecordCodec<VersionKey> = struct<VersionKey>({ key: BYTES, ts: U64 });

export const WRITE: RecordCodec<Write> = struct<Write>({
  kind: enumCodec({ put: 0, delete: 1, lock: 2, rollback: 3 }),
  startTs: U64,
  shortValue: optional(VALUE),
  hasOverlappedRollback: BOOL,
  gcFence: optional(U64),
  lastChange: optional(LAST_CHANGE),
  txnSource: U64,
});

export const RAW_VALUE: RecordCodec<StoredRawValue> = struct<StoredRawValue>({
  value: VALUE,
  expiresAt: optional(U64),
});

export const RAW_CHANGE: RecordCodec<RawChange> = struct<RawChange>({
  key: BYTES,
  value: optional(VALUE),
  expiresAt: U64,
  ts: U64,
});

const PEER: RecordCodec<Peer> = struct<Peer>({
  id: U64,
  storeId: U64,
  role: enumCodec({ voter: 0, learner: 1 }),
});

export const REGION: RecordCodec<Region> = struct<Region>({
  id: U64,
  start: BYTES,
  end: BYTES,
  confVer: U64,
  version: U64,
  peers: list(PEER),
  leader: optional(PEER),
  reportedLeader: optional(PEER),
  term: U64,
});

export const BUCKETS: RecordCodec<Buckets> = struct<Buckets>({ version: U64, keys: list(BYTES) });

export const KEYSPACE: RecordCodec<Keyspace> = struct<Keyspace>({
  id: UINT,
  name: json(),
  state: UINT as RecordCodec<KeyspaceState>,
  createdAt: U64,
  stateChangedAt: U64,
  config: json(),
});

export const META_ENTRY: RecordCodec<MetaKeyValue> = struct<MetaKeyValue>({
  key: BYTES,
  value: BYTES,
  createRevision: U64,
  modRevision: U64,
  version: U64,
});

export const META_EVENT: RecordCodec<MetaEvent> = struct<MetaEvent>({
  key: BYTES,
  revision: U64,
  entry: optional(META_ENTRY),
  previous: optional(META_ENTRY),
});

export const STORE: RecordCodec<StoredStore> = struct<StoredStore>({
  nodeState: enumCodec({ serving: 0, removing: 1, removed: 2 }),
  labels: mapCodec(json<[string, string][]>(), {
    encode: (labels: ReadonlyMap<string, string>) => [...labels],
    decode: (entries): ReadonlyMap<string, string> => new Map(entries),
  }),
});

export const SAFE_POINTS: RecordCodec<Omit<GcState, "barriers">> = struct({
  txnSafePoint: U64,
  gcSafePoint: U64,
});

export const BARRIER_KEY: RecordCodec<BarrierKey> = struct<BarrierKey>({
  keyspaceId: optional(UINT),
  id: json(),
});

export const BARRIER: RecordCodec<Omit<GcBarrier, "id">> = struct({ ts: U64, expiresAt: optional(U64) });
