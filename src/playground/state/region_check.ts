// SPDX-License-Identifier: Apache-2.0
// Validates the `Context` of a request in TiKV's order (`pre_propose_raft_command` and
// `raftstore/src/store/util.rs`).

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Context } from "../../../gen/kvrpcpb_pb.ts";
import { PeerRole, type RegionSchema } from "../../../gen/metapb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { hex } from "../../bytes/hex.ts";
import { compareEnds, contains, type KeyRange } from "../../bytes/key_range.ts";
import { RaftStoreError } from "../errors.ts";
import { StorageError } from "./api_version.ts";
import type { Cluster } from "./cluster.ts";
import { type Peer, peerOn, type Region } from "./regions.ts";

export interface RegionAccess {
  readonly isWrite: boolean;
}

/** The maximum number of sibling regions in an EpochNotMatch error. */
const MAX_REGIONS_IN_ERROR = 10;

/** Returns the region if this store may serve the request, or throws a {@linkcode RaftStoreError}. */
export function checkRegion(
  cluster: Cluster,
  storeId: bigint,
  context: Context | undefined,
  access: RegionAccess,
): Region {
  const requestStoreId = context?.peer?.storeId ?? 0n;
  if (requestStoreId !== storeId) {
    throw new RaftStoreError({
      message: `to store id ${requestStoreId}, mine ${storeId}`,
      storeNotMatch: { requestStoreId, actualStoreId: storeId },
    });
  }
  const regionId = context?.regionId ?? 0n;
  const region = cluster.regions.byId(regionId);
  const peer = region === undefined ? undefined : peerOn(region, storeId);
  if (region === undefined || peer === undefined) {
    throw new RaftStoreError({ message: `region ${regionId} not found`, regionNotFound: { regionId } });
  }
  const requestPeerId = context?.peer?.id ?? 0n;
  if (requestPeerId !== peer.id) {
    throw new RaftStoreError({
      message: `mismatch peer id ${requestPeerId} != ${peer.id}`,
      mismatchPeerId: { requestPeerId, storePeerId: peer.id },
    });
  }
  const readsReplica = !access.isWrite && (context?.replicaRead === true || context?.staleRead === true);
  if (region.leader?.id !== peer.id && !readsReplica) throw notLeader(region);
  const term = context?.term ?? 0n;
  if (term !== 0n && region.term > term + 1n) {
    throw new RaftStoreError({ message: "stale command", staleCommand: {} });
  }
  checkEpoch(cluster, storeId, region, context);
  if (access.isWrite && cluster.stores.get(storeId)?.isFull === true) {
    const reason =
      "propose failed: tikv disk full, cmd diskFullOpt=AllowedOnAlmostFull, leader diskUsage=AlreadyFull";
    throw new RaftStoreError({
      message: `store ids [${storeId}], errmsg ${reason}`,
      diskFull: { storeId: [storeId], reason },
    });
  }
  return region;
}

/**
 * Throws KeyNotInRegion if the key is outside the region. The error reports the key that `storedKey` returns.
 */
export function checkKeyInRegion(
  region: Region,
  key: Uint8Array,
  storedKey: () => Uint8Array = () => key,
): void {
  if (!contains(region, key)) throw keyNotInRegion(region, storedKey());
}

/**
 * Rejects a point read outside the region. TiKV detects it only in the snapshot, so the error is a string
 * instead of a region error (`get_value_cf_opt` in `components/raftstore/src/store/region_snapshot.rs`).
 * `wrap` adds the error types of the calling layers.
 */
export function checkReadInRegion(
  region: Region,
  key: Uint8Array,
  wrap: (debug: string) => string = (debug) => debug,
): void {
  if (contains(region, key)) return;
  const bounds = `[${hex(region.start)}, ${hex(region.end)})`.toUpperCase();
  const rangeMessage = `Key ${hex(key).toUpperCase()} is out of [region ${region.id}] ${bounds}`;
  const engineMessage = JSON.stringify(
    `[components/raftstore/src/store/region_snapshot.rs:283]: ${rangeMessage}`,
  );
  const wrappedMessage = JSON.stringify(`[components/tikv_kv/src/raftstore_impls.rs:86]: ${engineMessage}`);
  throw new StorageError(`unknown error ${wrappedMessage}`, wrap(`Kv(Error(Other(${wrappedMessage})))`));
}

/** Throws KeyNotInRegion unless a scan's start key is in the region or equals its end. */
export function checkSeekInRegion(region: Region, key: Uint8Array): void {
  const isBefore = compareBytes(key, region.start) < 0;
  if (isBefore || (region.end.length > 0 && compareBytes(key, region.end) > 0)) {
    throw keyNotInRegion(region, key);
  }
}

/** Throws KeyNotInRegion if a range to delete extends beyond the region. */
export function checkRangeInRegion(region: Region, range: KeyRange): void {
  checkKeyInRegion(region, range.start);
  if (compareEnds(range.end, region.end) > 0) throw keyNotInRegion(region, range.end);
}

/** Throws RaftEntryTooLarge if a write exceeds `raft-entry-max-size`. */
export function checkEntrySize(cluster: Cluster, region: Region, entryBytes: number): void {
  if (entryBytes <= cluster.limits.maxEntryBytes) return;
  const entrySize = BigInt(entryBytes);
  throw new RaftStoreError({
    message: `raft entry is too large, region ${region.id}, entry size ${entrySize}`,
    raftEntryTooLarge: { regionId: region.id, entrySize },
  });
}

export function regionMessage(region: Region): MessageInitShape<typeof RegionSchema> {
  return {
    id: region.id,
    startKey: region.start,
    endKey: region.end,
    regionEpoch: { confVer: region.confVer, version: region.version },
    peers: region.peers.map(peerMessage),
  };
}

export function peerMessage(peer: Peer): { id: bigint; storeId: bigint; role: PeerRole } {
  const role = peer.role === "learner" ? PeerRole.Learner : PeerRole.Voter;
  return { id: peer.id, storeId: peer.storeId, role };
}

export function notLeader(region: Region): RaftStoreError {
  const { leader } = region;
  const leaderText = leader === undefined ? "None" : `Some(id: ${leader.id} store_id: ${leader.storeId})`;
  return new RaftStoreError({
    message: `peer is not leader for region ${region.id}, leader may ${leaderText}`,
    notLeader: leader === undefined
      ? { regionId: region.id }
      : { regionId: region.id, leader: peerMessage(leader) },
  });
}

function keyNotInRegion(region: Region, key: Uint8Array): RaftStoreError {
  const range = `[${hex(region.start)}, ${hex(region.end)})`.toUpperCase();
  return new RaftStoreError({
    message: `key ${hex(key).toUpperCase()} is not in region key range ${range} for region ${region.id}`,
    keyNotInRegion: { key, regionId: region.id, startKey: region.start, endKey: region.end },
  });
}

/** Data requests check only the epoch's `version`, not its `conf_ver`. */
function checkEpoch(
  cluster: Cluster,
  storeId: bigint,
  region: Region,
  context: Context | undefined,
): void {
  const epoch = context?.regionEpoch;
  if (epoch === undefined) throw new RaftStoreError({ message: `"missing epoch!"` });
  if (epoch.version === region.version) return;
  const currentEpoch = `conf_ver: ${region.confVer} version: ${region.version}`;
  const requestEpoch = `conf_ver: ${epoch.confVer} version: ${epoch.version}`;
  const regions = [region, ...collectSiblings(cluster, storeId, region, epoch.version)];
  throw new RaftStoreError({
    message:
      `EpochNotMatch current epoch of region ${region.id} is ${currentEpoch}, but you sent ${requestEpoch}`,
    epochNotMatch: { currentRegions: regions.map(regionMessage) },
  });
}

/**
 * The left siblings that may have split off since the request's epoch (`collect_sibling_region` in TiKV's
 * `fsm/peer.rs`, for right-derived splits).
 */
function collectSiblings(
  cluster: Cluster,
  storeId: bigint,
  region: Region,
  requestVersion: bigint,
): Region[] {
  let maxVersion = region.version;
  if (requestVersion >= maxVersion) return [];
  let versionGap = maxVersion - requestVersion;
  const storeRegions = cluster.regions.regionsOnStore(storeId);
  const siblings: Region[] = [];
  for (let i = storeRegions.indexOf(region) - 1; i >= 0 && siblings.length < MAX_REGIONS_IN_ERROR; i--) {
    const sibling = storeRegions[i];
    if (sibling === undefined) break;
    versionGap -= 1n;
    if (sibling.version >= maxVersion) {
      versionGap += sibling.version - maxVersion;
      maxVersion = sibling.version;
    }
    siblings.push(sibling);
    if (versionGap === 0n) break;
  }
  return siblings;
}
