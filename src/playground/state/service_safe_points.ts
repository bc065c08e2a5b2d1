// SPDX-License-Identifier: Apache-2.0
// GC state with the semantics of PD 8.5 (`pkg/gc/safepoint.go`, `pkg/storage/endpoint/gc_safe_point.go`). It
// is kept in the `GcState` of unified GC, so a data directory opens under either version: each service safe
// point is stored as a GC barrier, except that of `gc_worker`, which is stored as the transaction safe point.

import { utf8Encode } from "../../bytes/utf8.ts";
import type { Cluster } from "./cluster.ts";
import { FOREVER_SECONDS, GC_WORKER_ID, type GcBarrier, GcError, NULL_KEYSPACE } from "./gc_states.ts";
import { unixSeconds } from "./oracle.ts";

/** An update of a service safe point. A TTL that is not positive removes it. */
export interface ServiceSafePointUpdate {
  readonly id: string;
  readonly ts: bigint;
  readonly ttlSeconds: bigint;
}

/**
 * Updates a service safe point, unless the new value is below the minimum of all services. Returns the
 * resulting minimum.
 */
export function updateServiceSafePoint(
  cluster: Cluster,
  { id, ts, ttlSeconds }: ServiceSafePointUpdate,
): GcBarrier {
  if (ttlSeconds <= 0n) removeServiceSafePoint(cluster, id);
  const minimum = loadMinServiceSafePoint(cluster);
  if (ttlSeconds <= 0n || ts < minimum.ts) return minimum;
  const now = unixSeconds(cluster.environment.clock);
  const expiresAt = FOREVER_SECONDS - now <= ttlSeconds ? undefined : now + ttlSeconds;
  if (id === "") throw new GcError("service id of service safepoint cannot be empty");
  if (id === GC_WORKER_ID && expiresAt !== undefined) {
    throw new GcError("TTL of gc_worker's service safe point must be infinity");
  }
  const state = cluster.gc.getOrCreate(NULL_KEYSPACE);
  const { path, name } = serviceKeyOf(cluster, id);
  if (name === undefined) {
    const value = `{"service_id":${JSON.stringify(id)},"expired_at":${
      expiresAt ?? FOREVER_SECONDS
    },"safe_point":${ts}}`;
    cluster.meta.write([{ key: utf8Encode(path), value: utf8Encode(value) }]);
  } else if (name === GC_WORKER_ID) state.txnSafePoint = ts;
  else state.barriers.set(name, { id, ts, expiresAt });
  return id === minimum.id ? loadMinServiceSafePoint(cluster) : minimum;
}

/**
 * Deletes a service's safe point. As in PD, an ID that contains `..` can resolve to an unrelated etcd key,
 * which is then deleted.
 */
function removeServiceSafePoint(cluster: Cluster, id: string): void {
  if (id === GC_WORKER_ID) throw new GcError("cannot remove service safe point of gc_worker");
  const state = cluster.gc.getOrCreate(NULL_KEYSPACE);
  const { path, name } = serviceKeyOf(cluster, id);
  if (path === gcSafePointPath(cluster)) state.gcSafePoint = 0n;
  if (name === undefined) cluster.meta.write([{ key: utf8Encode(path) }]);
  else if (name !== GC_WORKER_ID) state.barriers.delete(name);
  // PD recreates the `gc_worker` safe point at the minimum of the remaining service safe points.
  else state.txnSafePoint = minSafePoint([...state.barriers.values()])?.ts ?? 0n;
}

/**
 * Returns the GC safe point. As in PD, throws a parse error if the safe point's etcd key was overwritten
 * through a service ID that contains `..`.
 */
export function loadGcSafePoint(cluster: Cluster): bigint {
  if (cluster.meta.get(utf8Encode(gcSafePointPath(cluster))) !== undefined) {
    throw new GcError("[PD:strconv:ErrStrconvParseUint]strconv.ParseUint: invalid syntax");
  }
  return cluster.gc.getOrCreate(NULL_KEYSPACE).gcSafePoint;
}

/** Advances the GC safe point, ignoring service safe points, and returns its new value. */
export function updateGcSafePoint(cluster: Cluster, target: bigint): bigint {
  const currentSafePoint = loadGcSafePoint(cluster);
  if (target <= currentSafePoint) return currentSafePoint;
  cluster.gc.getOrCreate(NULL_KEYSPACE).gcSafePoint = target;
  cluster.gc.onGcSafePoint(NULL_KEYSPACE, target);
  return target;
}

/**
 * Deletes the expired service safe points and returns the lowest remaining one. Ties are broken by key order.
 */
function loadMinServiceSafePoint(cluster: Cluster): GcBarrier {
  const { barriers, txnSafePoint } = cluster.gc.getOrCreate(NULL_KEYSPACE);
  const now = unixSeconds(cluster.environment.clock);
  for (const [name, { expiresAt = now }] of barriers) if (expiresAt < now) barriers.delete(name);
  const gcWorker: GcBarrier = { id: GC_WORKER_ID, ts: txnSafePoint, expiresAt: undefined };
  const byKey = [...barriers, [GC_WORKER_ID, gcWorker] as const].sort(([a], [b]) => a < b ? -1 : 1);
  return minSafePoint(byKey.map(([, barrier]) => barrier)) ?? gcWorker;
}

function minSafePoint(barriers: readonly GcBarrier[]): GcBarrier | undefined {
  return barriers.reduce<GcBarrier | undefined>((a, b) => a === undefined || b.ts < a.ts ? b : a, undefined);
}

/**
 * Returns the etcd key of a service, cleaned as by Go's `path.Join`. `name` is undefined if the cleaned key
 * is outside the service prefix.
 */
function serviceKeyOf(
  cluster: Cluster,
  id: string,
): { readonly path: string; readonly name: string | undefined } {
  const servicePrefix = `${gcSafePointPath(cluster)}/service/`;
  const segments: string[] = [];
  for (const segment of (servicePrefix + id).split("/")) {
    if (segment === "..") segments.pop();
    else if (segment !== "" && segment !== ".") segments.push(segment);
  }
  const path = `/${segments.join("/")}`;
  return { path, name: path.startsWith(servicePrefix) ? path.slice(servicePrefix.length) : undefined };
}

function gcSafePointPath({ clusterId }: Cluster): string {
  return `/pd/${clusterId}/gc/safe_point`;
}
