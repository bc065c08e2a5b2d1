// SPDX-License-Identifier: Apache-2.0
// Store RPCs for region splits, health feedback and the safe timestamp, and RPCs that TiKV does not
// implement.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  GetHealthFeedbackResponseSchema,
  type HealthFeedbackSchema,
  SplitRegionResponseSchema,
  StoreSafeTSResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import { InternalFailure } from "../service/deliver.ts";
import { checkKeyInRegion, peerMessage, regionMessage } from "../state/region_check.ts";
import { peerOn } from "../state/regions.ts";
import { storeSafeTs } from "../state/replicas.ts";
import { type StoreCommand, storeCommand, type StoreScope } from "./command.ts";
import { checkFlashback } from "./txn_access.ts";

export const ADMIN_COMMANDS: readonly StoreCommand[] = [
  storeCommand(Tikv.method.splitRegion, undefined, (scope, request) => {
    const { cluster, storeId } = scope;
    const regionId = request.context?.regionId ?? 0n;
    const region = cluster.regions.byId(regionId);
    if (region === undefined || peerOn(region, storeId) === undefined) {
      throw new RaftStoreError({ message: `region ${regionId} not found`, regionNotFound: { regionId } });
    }
    if (region.leader?.storeId !== storeId) {
      const leader = region.leader === undefined ? {} : { leader: peerMessage(region.leader) };
      throw new RaftStoreError({ message: `peer is not leader`, notLeader: { regionId, ...leader } });
    }
    const requestedKeys = request.splitKey.length > 0 ? [request.splitKey] : request.splitKeys;
    const keys = requestedKeys.map((key) =>
      request.isRawKv ? cluster.rules.encodeRawKey(key) : encodeBytes(key)
    );
    if (keys.length === 0) throw new RaftStoreError({ message: "no split key is specified" });
    for (const key of keys) {
      if (key.length === 0) throw new RaftStoreError({ message: "split key should not be empty" });
      checkKeyInRegion(region, key);
    }
    if (request.context?.regionEpoch?.version !== region.version) {
      throw new RaftStoreError({
        message: `EpochNotMatch epoch changed, retry later`,
        epochNotMatch: { currentRegions: [regionMessage(region)] },
      });
    }
    checkFlashback(scope, region, 0n);
    const validKeys = keys.filter((key) => compareBytes(key, region.start) !== 0);
    if (validKeys.length === 0) throw new RaftStoreError({ message: "no valid key found for split" });
    const newRegions = cluster.regions.split(regionId, validKeys).map(regionMessage);
    const [left, right] = newRegions;
    return create(
      SplitRegionResponseSchema,
      newRegions.length === 2 && left !== undefined && right !== undefined
        ? { left, right, regions: newRegions }
        : { regions: newRegions },
    );
  }),

  storeCommand(
    Tikv.method.getHealthFeedback,
    "GetHealthFeedback",
    (scope) => create(GetHealthFeedbackResponseSchema, { healthFeedback: healthFeedback(scope) }),
  ),

  storeCommand(Tikv.method.getStoreSafeTS, undefined, ({ cluster, storeId }, { keyRange }) => {
    const range = keyRange === undefined ? ALL_KEYS : { start: keyRange.startKey, end: keyRange.endKey };
    return create(StoreSafeTSResponseSchema, { safeTs: storeSafeTs(cluster, storeId, range) });
  }),

  // Old clients ran GC region by region with this RPC.
  storeCommand(Tikv.method.kvGC, "GC", () => {
    throw new InternalFailure({ code: GRPC.UNIMPLEMENTED, message: "" });
  }),
  storeCommand(Tikv.method.kvImport, "Import", notImplemented),
  storeCommand(Tikv.method.dispatchMPPTask, undefined, notImplemented),
  storeCommand(Tikv.method.cancelMPPTask, undefined, notImplemented),
];

/** TiKV declares these RPCs but panics if they are called. */
function notImplemented(): never {
  throw new Panic("not implemented");
}

/** The store's slow score, with the next sequence number. */
export function healthFeedback(
  { cluster, storeId }: StoreScope,
): MessageInitShape<typeof HealthFeedbackSchema> {
  const store = cluster.stores.get(storeId);
  if (store === undefined) return { storeId };
  store.feedbackCount += 1n;
  return { storeId, feedbackSeqNo: store.feedbackCount, slowScore: store.slowScore };
}
