// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { Timestamp } from "../../types.ts";
import { NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { isUnimplemented } from "../errors.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";
import { utf8Encode } from "../../bytes/utf8.ts";

/** The lower bound of readable snapshots. */
export interface SnapshotBound {
  /** The transaction safe point. */
  readonly ts: Timestamp;
  /**
   * Whether GC may be running even if no safe point was published. True before PD 9, which does not enforce
   * the transaction safe point.
   */
  readonly isCollecting: boolean;
}

/** Whether PD has `GetGCState`, which the clients of one cluster may share. */
export interface SharedGcStateSupport {
  /** After UNIMPLEMENTED, the RPC is skipped until this time. PD may be upgraded while the client runs. */
  nextProbeAt?: number;
}

/** Loads the transaction safe point, the lower bound for snapshot reads. */
export class SafePointLoader {
  readonly #conn: PdConnection;
  shared: SharedGcStateSupport = {};

  constructor(conn: PdConnection) {
    this.#conn = conn;
  }

  /** Returns the oldest timestamp at which the keyspace may be read. */
  async txnSafePoint(keyspaceId: number, call: PdCall): Promise<SnapshotBound> {
    const { header, environment: { clock } } = this.#conn;
    if (clock.now() >= (this.shared.nextProbeAt ?? -Infinity)) {
      try {
        const keyspaceScope = { keyspace: { case: "keyspaceId", value: keyspaceId } } as const;
        const request = { header, keyspaceScope, excludeGcBarriers: true };
        const { gcState } = await this.#conn.call(compact.PD_GetGCState, request, call);
        const keyspaceSafePoint = { ts: (gcState?.txnSafePoint ?? 0n) as Timestamp, isCollecting: false };
        if (!gcState?.isKeyspaceLevelGc || keyspaceId === NULL_KEYSPACE_ID) return keyspaceSafePoint;
        // TiKV applies the unified GC safe point to every keyspace.
        const unified = await this.txnSafePoint(NULL_KEYSPACE_ID, call);
        return unified.ts > keyspaceSafePoint.ts ? unified : keyspaceSafePoint;
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.shared.nextProbeAt = clock.now() + PROBE_INTERVAL_MS;
      }
    }
    return { ts: (await loadSafePoints(this.#conn, call)).txnSafePoint, isCollecting: true };
  }
}

// The safe points of a PD without GC states. GC workers publish the transaction safe point in an etcd key
// that readers poll (`tikv/compatible_txn_safe_point_loader.go` of client-go). PD 9 uses the same key.

/** The unified GC safe points. */
export interface SafePoints {
  readonly txnSafePoint: Timestamp;
  readonly gcSafePoint: Timestamp;
}

/**
 * Loads both safe points. Some GC workers do not publish a transaction safe point, so the GC safe point is
 * used if it is later.
 */
export async function loadSafePoints(conn: PdConnection, call: PdCall): Promise<SafePoints> {
  const [{ safePoint }, savedSafePoint] = await Promise.all([
    conn.call(compact.PD_GetGCSafePoint, { header: conn.header }, call),
    loadSavedSafePoint(conn, call),
  ]);
  return {
    txnSafePoint: (savedSafePoint > safePoint ? savedSafePoint : safePoint) as Timestamp,
    gcSafePoint: safePoint as Timestamp,
  };
}

/**
 * Publishes a transaction safe point. PD has no conditional put, so if the put overwrites a later safe point,
 * the later one is restored.
 */
export async function publishSafePoint(conn: PdConnection, ts: bigint, call: PdCall): Promise<void> {
  const request = { ...keyRequest(conn), value: utf8Encode(String(ts)), prevKv: true };
  const { prevKv } = await conn.call(compact.MetaStorage_Put, request, { ...call, isWrite: true });
  const previous = parseSafePoint(prevKv?.value);
  if (previous > ts) await publishSafePoint(conn, previous, call);
}

async function loadSavedSafePoint(conn: PdConnection, call: PdCall): Promise<bigint> {
  try {
    const { kvs } = await conn.call(compact.MetaStorage_Get, keyRequest(conn), call);
    return parseSafePoint(kvs[0]?.value);
  } catch (error) {
    // Without the MetaStorage service, readers fall back to the GC safe point.
    if (isUnimplemented(error)) return 0n;
    throw error;
  }
}

function keyRequest(
  { header: { clusterId, callerId } }: PdConnection,
): { readonly header: { readonly clusterId: bigint; readonly source: string }; readonly key: Uint8Array } {
  return { header: { clusterId, source: callerId }, key: utf8Encode(SAVED_SAFE_POINT_KEY) };
}

/** The value is a decimal timestamp; anything else counts as 0. */
function parseSafePoint(value: Uint8Array | undefined): bigint {
  const text = new TextDecoder().decode(value);
  return /^\d{1,19}$/.test(text) ? BigInt(text) : 0n;
}

const SAVED_SAFE_POINT_KEY = "/tidb/store/gcworker/saved_safe_point";

const PROBE_INTERVAL_MS = 60_000;
