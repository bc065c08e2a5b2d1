// SPDX-License-Identifier: Apache-2.0
// Raw data and transactions encode region boundaries differently. In API V1 one raw boundary makes the adjacent
// regions unreadable for every transactional client, so keys are not written to PD on a guess.

import { Tikv } from "../../gen/tikvpb_pb.ts";
import { EMPTY } from "../bytes/concat.ts";
import { decodeBytes } from "../bytes/memcomparable.ts";
import { TikvError } from "../errors.ts";
import type { PdMeta } from "./meta.ts";
import type { PdLink, PdOperationCall } from "./pd_link.ts";
import type { PdRegion } from "./region.ts";

/** Rejects unless keys may be written to PD in the encoding of a view. */
export type KeyModeCheck = (call: PdOperationCall) => Promise<void>;

/** For a PD client without `keys`, which defaults to raw: rejects if the cluster holds transactional data. */
export async function assertRawCluster(link: PdLink, meta: PdMeta, call: PdOperationCall): Promise<void> {
  if (!await isTransactional(link, meta, call)) return;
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

async function isTransactional(link: PdLink, meta: PdMeta, call: PdOperationCall): Promise<boolean> {
  for (;;) {
    const region = await meta.regionByKey(EMPTY, call);
    if (region === undefined) return false;
    if (region.end.length > 0) return isEncodedBoundary(region.end);
    // The only region has no boundary to go by, so its leader is asked for one key.
    const found = await hasTransactionalKeys({ link, meta }, region, call);
    if (found !== undefined) return found;
    const cause = new TikvError("region-unavailable", `Region ${region.id} has no available leader`);
    await call.operation.backoffs.wait("regionMiss", cause);
  }
}

/** Asks the leader of a region, given with undecoded boundaries, once; undefined if it cannot serve the read. */
export async function hasTransactionalKeys(
  { link, meta }: { readonly link: PdLink; readonly meta: PdMeta },
  { id: regionId, start, leader, version, confVer }: PdRegion,
  call: PdOperationCall,
): Promise<boolean | undefined> {
  const store = leader && await meta.store(leader.storeId, call);
  if (leader === undefined || store === undefined) return undefined;
  const context = { regionId, regionEpoch: { version, confVer }, peer: { id: leader.id, storeId: store.id } };
  const startKey = isEncodedBoundary(start) ? decodeBytes(start) : start;
  const request = { context, startKey, limit: 1, keyOnly: true, version: LATEST };
  const { regionError, pairs, error } = await link.channel.unary(
    store.address,
    Tikv.method.kvScan,
    request,
    call,
  );
  return regionError === undefined ? pairs.length > 0 || error?.locked !== undefined : undefined;
}

const LATEST = 0xffff_ffff_ffff_ffffn;
