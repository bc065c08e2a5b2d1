// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { Timestamp } from "../../types.ts";
import { NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { isUnimplemented } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";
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

/** Reads the safe point that limits snapshots. */
export class SafePointLoader {
  readonly #link: PdLink;
  /**
   * After UNIMPLEMENTED, `GetGCState` is skipped until this time. PD may be upgraded while the client runs.
   */
  #nextProbeAt = -Infinity;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /** Returns the oldest timestamp at which the keyspace may be read. */
  async txnSafePoint(keyspaceId: number, call: PdCall): Promise<SnapshotBound> {
    const { header, environment: { clock } } = this.#link;
    if (clock.now() >= this.#nextProbeAt) {
      try {
        const keyspaceScope = { keyspace: { case: "keyspaceId", value: keyspaceId } } as const;
        const request = { header, keyspaceScope, excludeGcBarriers: true };
        const { gcState } = await this.#link.call(compact.PD_GetGCState, request, call);
        const keyspaceBound = { ts: (gcState?.txnSafePoint ?? 0n) as Timestamp, isCollecting: false };
        if (!gcState?.isKeyspaceLevelGc || keyspaceId === NULL_KEYSPACE_ID) return keyspaceBound;
        // TiKV applies the unified GC safe point to every keyspace.
        const shared = await this.txnSafePoint(NULL_KEYSPACE_ID, call);
        return shared.ts > keyspaceBound.ts ? shared : keyspaceBound;
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#nextProbeAt = clock.now() + PROBE_INTERVAL_MS;
      }
    }
    return { ts: (await loadSafePoints(this.#link, call)).txnSafePoint, isCollecting: true };
  }
}

// The safe points of a PD without GC states. GC workers publish the transaction safe point in an etcd key
// that readers poll (`tikv/compatible_txn_safe_point_loader.go` of client-go). PD 9 uses the same key.

/** The safe points that all keyspaces share. */
export interface SafePoints {
  readonly txnSafePoint: Timestamp;
  readonly gcSafePoint: Timestamp;
}

/**
 * Loads both safe points. Some GC workers do not publish a transaction safe point, so the GC safe point is
 * used if it is later.
 */
export async function loadSafePoints(link: PdLink, call: PdCall): Promise<SafePoints> {
  const { safePoint } = await link.call(compact.PD_GetGCSafePoint, { header: link.header }, call);
  const published = await loadPublished(link, call);
  return {
    txnSafePoint: (published > safePoint ? published : safePoint) as Timestamp,
    gcSafePoint: safePoint as Timestamp,
  };
}

/**
 * Publishes a transaction safe point. PD has no conditional put, so if the put overwrites a later safe point,
 * the later one is restored.
 */
export async function publishSafePoint(link: PdLink, ts: bigint, call: PdCall): Promise<void> {
  const request = { ...keyRequest(link), value: utf8Encode(String(ts)), prevKv: true };
  const { prevKv } = await link.call(compact.MetaStorage_Put, request, { ...call, isWrite: true });
  const previous = parseSafePoint(prevKv?.value);
  if (previous > ts) await publishSafePoint(link, previous, call);
}

async function loadPublished(link: PdLink, call: PdCall): Promise<bigint> {
  try {
    const { kvs } = await link.call(compact.MetaStorage_Get, keyRequest(link), call);
    return parseSafePoint(kvs[0]?.value);
  } catch (error) {
    // Without the MetaStorage service, readers fall back to the GC safe point.
    if (isUnimplemented(error)) return 0n;
    throw error;
  }
}

function keyRequest(
  { header: { clusterId, callerId } }: PdLink,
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
