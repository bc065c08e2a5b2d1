// SPDX-License-Identifier: Apache-2.0

import type { Buckets, Peer, Region, Store } from "../../../gen/metapb_pb.ts";
import { NodeState, PeerRole, StoreState } from "../../../gen/metapb_pb.ts";
import type { PeerStats, StoreStats } from "../../../gen/pdpb_pb.ts";
import type { ApiKeyCodec } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";

/** A replica in a region's Raft group. */
export interface PdPeer {
  /** The peer ID, which is never reused. */
  readonly id: bigint;
  /** The store that hosts the peer. */
  readonly storeId: bigint;
  /** The Raft role; the last two occur during membership changes. */
  readonly role: "voter" | "learner" | "incoming-voter" | "demoting-voter";
  /** Whether the peer is a witness, which votes but holds no data. */
  readonly isWitness: boolean;
}

/** Region metadata from PD. */
export interface PdRegion {
  /** The region ID. After a split, one of the resulting regions keeps it. */
  readonly id: bigint;
  /** The epoch's `conf_ver`, incremented by membership changes. */
  readonly confVer: bigint;
  /** The epoch's `version`, incremented by splits and merges. */
  readonly version: bigint;
  /** The start key, decoded as a user key. */
  readonly start: Uint8Array;
  /** The exclusive end key; empty for the last region visible to this client. */
  readonly end: Uint8Array;
  /** The region's peers. */
  readonly peers: readonly PdPeer[];
  /** The leader last reported to PD; undefined if unknown. */
  readonly leader?: PdPeer | undefined;
  /** IDs of peers reported as down. */
  readonly downPeers: readonly bigint[];
  /** IDs of peers whose Raft log is lagging. */
  readonly pendingPeers: readonly bigint[];
  /** Bucket boundaries, which divide the region into parts of similar size. */
  readonly buckets?: { readonly version: bigint; readonly keys: readonly Uint8Array[] } | undefined;
}

/** Store metadata from PD. */
export interface PdStore {
  /** The store ID, which stays the same if the address changes. */
  readonly id: bigint;
  /** The advertised `host:port` for clients. */
  readonly address: string;
  /** `"offline"`: the store is being decommissioned. `"tombstone"`: it was removed. */
  readonly state: "up" | "offline" | "tombstone";
  /** Topology labels, such as `zone` and `host`. */
  readonly labels: ReadonlyMap<string, string>;
  /** The TiKV version, such as `"8.5.0"`. */
  readonly version: string;
  /** The HTTP status address; empty if not reported. */
  readonly statusAddress: string;
  /** The address for Raft traffic; empty if the same as `address`. */
  readonly peerAddress: string;
  /** The latest heartbeat statistics. Returned only by `pd.store()`, and absent for a new store. */
  readonly report?: PdStoreReport | undefined;
}

/** Statistics from a store's heartbeat to PD. Counts cover `intervalMs`. */
export interface PdStoreReport {
  /** Time of the heartbeat. */
  readonly at: Date;
  /** The interval that the counts cover; 0 if there are none yet. */
  readonly intervalMs: number;
  /** Disk capacity. */
  readonly capacityBytes: number;
  /** Free disk space. */
  readonly availableBytes: number;
  /** Number of regions with a peer on the store. */
  readonly regions: number;
  /** Bytes of keys and values that were read. */
  readonly readBytes: number;
  /** Bytes of keys and values that were written. */
  readonly writtenBytes: number;
  /** Number of data requests. */
  readonly queries: number;
  /** Whether the store reports itself as busy. */
  readonly isBusy: boolean;
  /** The slow score, from 1 (healthy) to 100. */
  readonly slowScore: number;
  /** Regions whose files on this store are corrupt; absent if there are none. */
  readonly damagedRegionIds?: readonly bigint[];
  /** Present while its gRPC service is paused. */
  readonly isPaused?: true;
  /** Present while it shuts down gracefully. */
  readonly isStopping?: true;
}

/** The fields common to PD's region responses. */
export interface WireRegion {
  readonly region?: Region | undefined;
  readonly leader?: Peer | undefined;
  readonly downPeers: readonly PeerStats[];
  readonly pendingPeers: readonly Peer[];
  readonly buckets?: Buckets | undefined;
}

/**
 * Decodes a region; undefined if the response has none or it is outside the codec's keyspace. Undecodable
 * boundaries are a permanent error.
 */
export function regionFromProto(wire: WireRegion, keys: ApiKeyCodec): PdRegion | undefined {
  const { region, leader, buckets } = wire;
  if (region === undefined) return undefined;
  const range = decodeBoundaries(region, keys);
  if (range === undefined) return undefined;
  return {
    id: region.id,
    confVer: region.regionEpoch?.confVer ?? 0n,
    version: region.regionEpoch?.version ?? 0n,
    // Copy the keys, which would otherwise retain the whole response.
    start: range.start.slice(),
    end: range.end.slice(),
    peers: region.peers.map(peerFromProto),
    // PD sends an empty peer if the leader is unknown.
    leader: leader === undefined || leader.id === 0n ? undefined : peerFromProto(leader),
    downPeers: wire.downPeers.map(({ peer }) => peer?.id ?? 0n).filter((id) => id !== 0n),
    pendingPeers: wire.pendingPeers.map(({ id }) => id),
    buckets: buckets === undefined || buckets.keys.length === 0 ? undefined : {
      version: buckets.version,
      keys: keys.decodeBucketKeys(buckets.keys).map((key) => key.slice()),
    },
  };
}

/** Whether the store is a TiFlash node, which does not serve KV requests. */
export function isTiFlash({ labels }: Pick<PdStore, "labels">): boolean {
  const engine = labels.get("engine");
  return engine === "tiflash" || engine === "tiflash_compute";
}

export function storeFromProto(store: Store): PdStore {
  return {
    id: store.id,
    address: store.address,
    state: stateOf(store),
    labels: new Map(store.labels.map(({ key, value }) => [key, value])),
    version: store.version,
    statusAddress: store.statusAddress,
    peerAddress: store.peerAddress,
  };
}

/** Adds the latest heartbeat statistics, if any. */
export function withStoreStats(store: PdStore, stats: StoreStats | undefined): PdStore {
  const { startTimestamp: start = 0n, endTimestamp: end = 0n } = stats?.interval ?? {};
  if (stats === undefined || end === 0n) return store;
  const counts = Object.values(stats.queryStats ?? {}).filter((count) => typeof count === "bigint");
  const report: PdStoreReport = {
    at: new Date(Number(end) * 1_000),
    intervalMs: Math.max(0, Number(end - start) * 1_000),
    capacityBytes: Number(stats.capacity),
    availableBytes: Number(stats.available),
    regions: stats.regionCount,
    readBytes: Number(stats.bytesRead),
    writtenBytes: Number(stats.bytesWritten),
    queries: counts.reduce((sum, count) => sum + Number(count), 0),
    isBusy: stats.isBusy,
    slowScore: Number(stats.slowScore),
    ...stats.damagedRegionsId.length > 0 && { damagedRegionIds: stats.damagedRegionsId },
    ...stats.isGrpcPaused && { isPaused: true },
    ...stats.isStopping && { isStopping: true },
  };
  return { ...store, report };
}

function stateOf(store: Store): PdStore["state"] {
  if (store.state === StoreState.Tombstone || store.nodeState === NodeState.Removed) return "tombstone";
  return store.state === StoreState.Offline || store.nodeState === NodeState.Removing ? "offline" : "up";
}

function decodeBoundaries(
  region: Region,
  keys: ApiKeyCodec,
): { start: Uint8Array; end: Uint8Array } | undefined {
  try {
    return keys.decodeRegionRange({ start: region.startKey, end: region.endKey });
  } catch (cause) {
    if (!TikvError.is(cause)) throw cause;
    const message = `Cannot read the boundaries of region ${region.id}: ${cause.message}`;
    if (keys.apiVersion === "v1" && keys.mode === "txn") {
      // Raw data splits regions at plain keys, and transactional data at memcomparable-encoded keys.
      const hint = "raw and transactional data were mixed in one cluster of API version 1";
      throw new TikvError("mixed-mode", `${message}; ${hint}`, { cause, context: { regionId: region.id } });
    }
    throw new TikvError("codec", message, { cause, context: { regionId: region.id } });
  }
}

function peerFromProto(peer: Peer): PdPeer {
  return {
    id: peer.id,
    storeId: peer.storeId,
    role: ROLES[peer.role] ?? "voter",
    isWitness: peer.isWitness,
  };
}

const ROLES: Readonly<Record<number, PdPeer["role"]>> = {
  [PeerRole.Voter]: "voter",
  [PeerRole.Learner]: "learner",
  [PeerRole.IncomingVoter]: "incoming-voter",
  [PeerRole.DemotingVoter]: "demoting-voter",
};
