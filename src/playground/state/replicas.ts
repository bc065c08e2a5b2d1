// SPDX-License-Identifier: Apache-2.0
// Replication lag, safe timestamps and follower reads. All stores share their data, so lag only delays a
// follower's responses and holds back its safe timestamp. A read at or below the safe timestamp returns the
// same data on any replica.

import type { Context } from "../../../gen/kvrpcpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { deadlineExceeded, RaftStoreError } from "../errors.ts";
import type { Cluster, StoreState } from "./cluster.ts";
import { notLeader } from "./region_check.ts";
import type { Region } from "./regions.ts";

export interface ReplicaReadRequest {
  readonly region: Region;
  readonly storeId: bigint;
  readonly ts: bigint;
  readonly context: Context | undefined;
}

/** Sets the replication lag of a store's followers; 0 lets them catch up. */
export function setLag(cluster: Cluster, storeId: bigint, ms: number): void {
  const sinceMs = cluster.environment.clock.now();
  const { oracle } = cluster;
  const now = oracle.physicalMs() << 18n;
  const sinceTs = now > oracle.current() ? now : oracle.current();
  cluster.requireStore(storeId).lag = ms === 0 ? undefined : { ms, sinceMs, sinceTs };
}

/**
 * The safe timestamp of a region's replica on a store. The replica has applied every commit up to that
 * timestamp.
 */
export function safeTsOf(cluster: Cluster, region: Region, storeId: bigint): bigint {
  const safeTs = advanceSafeTs(cluster, region);
  const lag = cluster.stores.get(storeId)?.lag;
  if (lag === undefined || region.leader?.storeId === storeId) return safeTs;
  const laggedTs = lag.ms === Infinity
    ? 0n
    : (cluster.oracle.physicalMs() - BigInt(Math.ceil(lag.ms))) << 18n;
  const safeTsLimit = laggedTs > lag.sinceTs ? laggedTs : lag.sinceTs;
  return safeTsLimit < safeTs ? safeTsLimit : safeTs;
}

/** Advances the safe timestamps of the regions that a store leads, before it loses leadership. */
export function advanceStoreSafeTs(cluster: Cluster, storeId: bigint): void {
  for (const region of cluster.regions.regionsOnStore(storeId)) {
    if (region.leader?.storeId === storeId) advanceSafeTs(cluster, region);
  }
}

/** The minimum safe timestamp of a store's regions in the range. As in TiKV, regions at 0 are ignored. */
export function storeSafeTs(cluster: Cluster, storeId: bigint, range: KeyRange): bigint {
  const safeTimestamps = cluster.regions.regionsOnStore(storeId)
    .filter((region) => overlaps(region, range))
    .map((region) => safeTsOf(cluster, region, storeId))
    .filter((ts) => ts !== 0n);
  return safeTimestamps.reduce((min, ts) => min === 0n || ts < min ? ts : min, 0n);
}

/**
 * Emulates ReadIndex for a follower read. Waits until the follower has applied all writes that were committed
 * when the read arrived, or throws a region error. Returns undefined if no wait is needed.
 */
export function waitForReadIndex(cluster: Cluster, read: ReplicaReadRequest): Promise<void> | undefined {
  const { region, storeId, ts, context } = read;
  if (context?.replicaRead !== true || context.staleRead || region.leader?.storeId === storeId) {
    return undefined;
  }
  // A read at or below the safe timestamp needs no ReadIndex.
  if (ts !== 0n && ts <= safeTsOf(cluster, region, storeId)) return undefined;
  const store = cluster.stores.get(storeId);
  if (store?.isFull === true) {
    const reason = "reject follower read request when self disk is full";
    throw new RaftStoreError({ message: reason, diskFull: { storeId: [storeId], reason } });
  }
  assertLeader(region);
  const requestedAt = cluster.environment.clock.now();
  return isReady(cluster, read, requestedAt) ? undefined : waitUntilReady(cluster, read, requestedAt);
}

/** Whether the leader is reachable and the follower has applied up to the read index. */
function isReady(cluster: Cluster, { region, storeId }: ReplicaReadRequest, requestedAt: number): boolean {
  const leader = cluster.regions.byId(region.id)?.leader;
  if (leader === undefined || cluster.stores.get(leader.storeId)?.isRunning !== true) return false;
  return appliedUpToMs(cluster, cluster.stores.get(storeId)) >= requestedAt;
}

function appliedUpToMs(cluster: Cluster, store: StoreState | undefined): number {
  const now = cluster.environment.clock.now();
  return store?.lag === undefined ? now : Math.max(store.lag.sinceMs, now - store.lag.ms);
}

// The follower retries ReadIndex until the request's `max_execution_duration_ms` expires.
async function waitUntilReady(
  cluster: Cluster,
  read: ReplicaReadRequest,
  requestedAt: number,
): Promise<void> {
  const { clock } = cluster.environment;
  const limitMs = Number(read.context?.maxExecutionDurationMs ?? 0);
  const deadline = requestedAt + (limitMs === 0 ? DEFAULT_MAX_EXECUTION_MS : limitMs);
  while (!isReady(cluster, read, requestedAt)) {
    const remainingMs = deadline - clock.now();
    if (remainingMs <= 0) throw deadlineExceeded();
    await new Promise<void>((resolve) =>
      cluster.schedule(Math.min(remainingMs, READ_INDEX_RETRY_MS), resolve)
    );
    assertLeader(cluster.regions.byId(read.region.id) ?? read.region);
  }
}

// Without a leader there is no read index, and no leader hint to return.
function assertLeader(region: Region): void {
  if (region.leader === undefined) throw notLeader(region);
}

/**
 * Advances and returns a region's safe timestamp. It never decreases, and advances only while the leader is
 * running. The leader's max_ts is raised so that later commits have a greater timestamp.
 */
function advanceSafeTs(cluster: Cluster, region: Region): bigint {
  const { mvcc, safeTs } = cluster;
  const previousSafeTs = safeTs.get(region.id) ?? 0n;
  const leaderId = region.leader?.storeId;
  if (leaderId === undefined || cluster.stores.get(leaderId)?.isRunning !== true) return previousSafeTs;
  const resolved = mvcc.resolvedTs(region);
  mvcc.raiseMaxTs(leaderId, resolved);
  const newSafeTs = resolved > previousSafeTs ? resolved : previousSafeTs;
  safeTs.set(region.id, newSafeTs);
  return newSafeTs;
}

function overlaps(region: Region, { start, end }: KeyRange): boolean {
  const isBefore = region.end.length > 0 && compareBytes(region.end, start) <= 0;
  return !isBefore && (end.length === 0 || compareBytes(region.start, end) < 0);
}

const READ_INDEX_RETRY_MS = 100;
// `max_read_duration` of TiKV.
const DEFAULT_MAX_EXECUTION_MS = 60_000;
