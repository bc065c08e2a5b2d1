// SPDX-License-Identifier: Apache-2.0
// Service safe points, which are the GC barriers of a PD before 9 (`pkg/gc/safepoint.go` of PD 8.5). PD
// ignores an update below the minimum of all services, so that minimum never decreases. A GC worker registers
// as the service `gc_worker`, and may run GC up to the minimum.

import * as compact from "../../../gen/compact.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { TikvError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import { actionOf, PdHttpError } from "../errors.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";

/** A service safe point, with the fields of a PD 9 barrier. */
export interface ServiceSafePoint {
  readonly barrierId: string;
  readonly barrierTs: bigint;
  readonly ttlSeconds: bigint;
}

/**
 * Sets a service safe point and returns the minimum of all services. If the minimum is later than the
 * requested timestamp, PD has ignored the update.
 */
export async function setServiceSafePoint(
  conn: PdConnection,
  safePoint: ServiceSafePoint,
  call: PdCall,
): Promise<Timestamp> {
  return (await update(conn, { ...safePoint, barrierId: escapeId(safePoint.barrierId) }, call)).ts;
}

/** Deletes a service safe point, if it exists. */
export async function deleteServiceSafePoint(conn: PdConnection, name: string, call: PdCall): Promise<void> {
  const remove = (barrierId: string): Promise<unknown> =>
    update(conn, { barrierId, barrierTs: 0n, ttlSeconds: 0n }, call);
  const id = escapeId(name);
  await remove(id);
  // Another client may have stored the name unescaped. Delete the unescaped ID only if PD lists it: its etcd
  // path could otherwise resolve to a different key.
  if (id !== name && (await list(conn, call)).some(({ service_id }) => service_id === name)) {
    await remove(name);
  }
}

/** Lists the service safe points other than `gc_worker`, including expired ones. */
export async function listServiceSafePoints(conn: PdConnection, call: PdCall): Promise<ServiceSafePoint[]> {
  const services = (await list(conn, call)).filter(({ service_id }) => service_id !== GC_WORKER);
  let currentSeconds: bigint | undefined;
  const safePoints: ServiceSafePoint[] = [];
  for (const { service_id, safe_point, expired_at } of services) {
    let ttlSeconds = BigInt(expired_at);
    if (ttlSeconds < FOREVER_SECONDS) {
      currentSeconds ??= await nowSeconds(conn, call);
      ttlSeconds = ttlSeconds > currentSeconds ? ttlSeconds - currentSeconds : 0n;
    }
    safePoints.push({ barrierId: unescapeId(service_id), barrierTs: BigInt(safe_point), ttlSeconds });
  }
  return safePoints;
}

/**
 * Advances `gc_worker` to the target, or to the service safe point that blocks it. GC may proceed up to the
 * returned timestamp.
 */
export async function advanceGcWorkerSafePoint(
  conn: PdConnection,
  target: Timestamp,
  call: PdCall,
): Promise<{ readonly ts: Timestamp; readonly blocker: string | undefined }> {
  const updateGcWorker = (barrierTs: bigint): ReturnType<typeof update> =>
    update(conn, { barrierId: GC_WORKER, barrierTs, ttlSeconds: FOREVER_SECONDS }, call);
  let blocker: string | undefined;
  // If a barrier blocks the target and `gc_worker` stayed there, it would become the minimum once the barrier
  // is removed. PD would then reject barriers for MVCC versions that still exist. So move `gc_worker` back
  // until it equals the minimum.
  for (let ts = target;;) {
    const minSafePoint = await updateGcWorker(ts);
    // Return the target even if the minimum is later: another GC worker set that value, and may itself have
    // been blocked by a barrier.
    if (minSafePoint.ts >= target) return { ts: target, blocker: undefined };
    if (minSafePoint.id !== GC_WORKER) blocker = unescapeId(minSafePoint.id);
    if (minSafePoint.ts === ts) return { ts, blocker };
    ts = minSafePoint.ts;
  }
}

async function update(
  conn: PdConnection,
  { barrierId, barrierTs, ttlSeconds }: ServiceSafePoint,
  call: PdCall,
): Promise<{ readonly id: string; readonly ts: Timestamp }> {
  const request = {
    header: conn.header,
    serviceId: utf8Encode(barrierId),
    TTL: ttlSeconds,
    safePoint: barrierTs,
  };
  const response = await conn.call(compact.PD_UpdateServiceGCSafePoint, request, { ...call, isWrite: true });
  return { id: new TextDecoder().decode(response.serviceId), ts: response.minSafePoint as Timestamp };
}

interface ServiceJson {
  readonly service_id: string;
  readonly safe_point: number | bigint;
  readonly expired_at: number | bigint;
}

/**
 * Lists the service safe points through the HTTP API, since there is no gRPC method. Returns none if a custom
 * transport or a proxy lacks that API.
 */
async function list(conn: PdConnection, call: PdCall): Promise<readonly ServiceJson[]> {
  try {
    const response = await conn.http({ method: "GET", target: "/pd/api/v1/gc/safepoint" }, call);
    return (response as { service_gc_safe_points?: ServiceJson[] | null }).service_gc_safe_points ?? [];
  } catch (cause) {
    const isUnavailable = cause instanceof PdHttpError
      ? cause.status < 500 && actionOf(cause) === "fail"
      : TikvError.is(cause) && cause.kind === "unsupported";
    if (!isUnavailable) throw cause;
    const message = "Cannot list GC barriers: before version 9, this needs the HTTP API of PD";
    conn.observe({ type: "warning", message, cause });
    return [];
  }
}

/** PD expires service safe points by its TSO, which can differ from the local clock. */
async function nowSeconds(conn: PdConnection, call: PdCall): Promise<bigint> {
  const { timestamp } = await conn.call(compact.PD_GetMinTS, { header: conn.header }, call);
  return (timestamp?.physical ?? 0n) / 1000n;
}

/**
 * Escapes a service ID. PD appends the ID to an etcd path and normalizes the result
 * (`GCSafePointServicePath`): "a/" would become "a", and ".." would resolve to the key of the GC safe point.
 * Names that normalization preserves stay unescaped, so that other clients can find them.
 */
function escapeId(name: string): string {
  const isClean = name.split("/").every((segment) => !["", ".", ".."].includes(segment));
  if (isClean && !name.startsWith(ESCAPE_PREFIX)) return name;
  return ESCAPE_PREFIX + name.replaceAll("%", "%25").replaceAll("/", "%2F");
}

function unescapeId(id: string): string {
  return id.startsWith(ESCAPE_PREFIX)
    ? id.slice(ESCAPE_PREFIX.length).replaceAll("%2F", "/").replaceAll("%25", "%")
    : id;
}

/** The GC worker's service ID, which is reserved. */
export const GC_WORKER = "gc_worker";
/** The TTL and expiry time of a safe point that never expires. */
export const FOREVER_SECONDS = 0x7fff_ffff_ffff_ffffn;
const ESCAPE_PREFIX = "tikv-client-escaped:";
