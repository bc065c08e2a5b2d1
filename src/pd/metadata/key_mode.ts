// SPDX-License-Identifier: Apache-2.0
// Raw data and transactions encode region boundaries differently. In API V1 one raw boundary makes the
// adjacent regions unreadable for every transactional client, so keys are sent to PD only if the data mode is
// known.

import * as compact from "../../../gen/compact.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { decodeBytes } from "../../bytes/memcomparable.ts";
import { TikvError } from "../../errors.ts";
import type { PdMeta } from "./meta.ts";
import type { PdConnection, PdOperationCall } from "../connection/connection.ts";
import type { PdRegion } from "./region.ts";
import { MAX_TS } from "../../types.ts";

/** Rejects unless the view's key encoding is known to match the cluster's data mode. */
export type KeyModeCheck = (call: PdOperationCall) => Promise<void>;

/**
 * Rejects if the cluster holds transactional data. Used by a PD client without `keys`, which defaults to the
 * raw encoding.
 */
export async function assertRawCluster(
  conn: PdConnection,
  meta: PdMeta,
  call: PdOperationCall,
): Promise<void> {
  if (!await isTransactional(conn, meta, call)) return;
  throw new TikvError(
    "misuse",
    `${call.operation.name} would write raw keys to a cluster with transactional data or keyspaces; ` +
      'pass "keys" to Pd.connect(), such as v1Codec("txn")',
  );
}

/** Whether a region boundary is memcomparable-encoded, as those of transactions and of API V2 are. */
export function isEncodedBoundary(key: Uint8Array): boolean {
  try {
    decodeBytes(key);
    return true;
  } catch (error) {
    if (!TikvError.is(error)) throw error;
    return false;
  }
}

/**
 * Detects transactional data from the encoding of the first region boundary that is not a keyspace prefix.
 * Regions before that boundary are probed with a one-key scan.
 */
async function isTransactional(conn: PdConnection, meta: PdMeta, call: PdOperationCall): Promise<boolean> {
  for (let key: Uint8Array = EMPTY;;) {
    const region = await meta.regionByKey(key, call);
    if (region === undefined) return false;
    const { id, end } = region;
    if (end.length > 0 && !isKeyspaceBoundary(end)) return isEncodedBoundary(end);
    const hasTxnKeys = await hasTransactionalKeys({ conn, meta }, region, call);
    if (hasTxnKeys === undefined) {
      const cause = new TikvError("region-unavailable", `Region ${id} has no available leader`);
      await call.operation.backoffs.wait("regionMiss", cause);
    } else if (hasTxnKeys || end.length === 0) return hasTxnKeys;
    else key = end;
  }
}

/**
 * Whether a boundary is a keyspace prefix: "r" or "x" and a 3-byte ID. PD splits at the default keyspace's
 * prefixes even in API V1.
 */
function isKeyspaceBoundary(key: Uint8Array): boolean {
  return (key[0] === 0x72 || key[0] === 0x78) && isEncodedBoundary(key) && decodeBytes(key).length === 4;
}

/**
 * Probes a region for transactional keys with one `KvScan`. The region's boundaries must not have been
 * decoded. Returns undefined if the leader cannot serve the scan.
 */
export async function hasTransactionalKeys(
  { conn, meta }: { readonly conn: PdConnection; readonly meta: PdMeta },
  { id: regionId, start, leader, version, confVer }: PdRegion,
  call: PdOperationCall,
): Promise<boolean | undefined> {
  const store = leader && await meta.store(leader.storeId, call);
  if (leader === undefined || store === undefined) return undefined;
  const context = { regionId, regionEpoch: { version, confVer }, peer: { id: leader.id, storeId: store.id } };
  const startKey = isEncodedBoundary(start) ? decodeBytes(start) : start;
  const request = { context, startKey, limit: 1, keyOnly: true, version: MAX_TS };
  const { regionError, pairs, error } = await conn.channel.unary(
    store.address,
    compact.Tikv_KvScan,
    request,
    call,
  );
  if (regionError !== undefined) return undefined;
  if (error === undefined) return pairs.length > 0;
  // An API V2 store, where all boundaries are encoded, can be recognized only by this error message.
  return error.locked !== undefined ||
    /storage(_api_version)?: V2/.test(error.abort);
}
