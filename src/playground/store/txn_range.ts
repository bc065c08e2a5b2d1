// SPDX-License-Identifier: Apache-2.0
// DeleteRange, UnsafeDestroyRange, flashback and BroadcastTxnStatus.

import { create } from "@bufbuild/protobuf";
import {
  BroadcastTxnStatusResponseSchema,
  DeleteRangeResponseSchema,
  FlashbackToVersionResponseSchema,
  PrepareFlashbackToVersionResponseSchema,
  UnsafeDestroyRangeResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import { finishFlashback, prepareFlashback } from "../mvcc/flashback.ts";
import type { Cluster } from "../state/cluster.ts";
import { checkRangeInRegion, checkRegion } from "../state/region_check.ts";
import { clampToRegion } from "../state/regions.ts";
import type { StoreCommand } from "./command.ts";
import { applyWrites, prepareWrite, txnCommand } from "./txn_access.ts";

export const TXN_RANGE_COMMANDS: readonly StoreCommand[] = [
  txnCommand(Tikv.method.kvDeleteRange, "DeleteRange", (scope, { context, startKey, endKey, notifyOnly }) => {
    const { rules } = scope.cluster;
    rules.checkRanges("delete_range", "txn", context?.apiVersion ?? 0, [{ start: startKey, end: endKey }]);
    const range = { start: encodeBytes(startKey), end: encodeBytes(endKey) };
    const { region } = prepareWrite(scope, context, []);
    checkRegion(scope.cluster, scope.storeId, context, { isWrite: true });
    if (compareBytes(range.start, range.end) >= 0) {
      throw new RaftStoreError({ message: "invalid delete range command, start_key is not before end_key" });
    }
    checkRangeInRegion(region, range);
    if (!notifyOnly) deleteFromAllCfs(scope.cluster, range);
    return create(DeleteRangeResponseSchema);
  }),

  txnCommand(Tikv.method.unsafeDestroyRange, undefined, ({ cluster }, { startKey, endKey }) => {
    // TiKV asserts that both bounds are non-empty, so that an omitted bound cannot destroy all data.
    if (startKey.length === 0) throw new Panic("assertion failed: !req.get_start_key().is_empty()");
    if (endKey.length === 0) throw new Panic("assertion failed: !req.get_end_key().is_empty()");
    // Bypasses Raft and region checks, and deletes both transactional and raw data.
    const range = { start: encodeBytes(startKey), end: encodeBytes(endKey) };
    if (compareBytes(range.start, range.end) < 0) deleteFromAllCfs(cluster, range);
    return create(UnsafeDestroyRangeResponseSchema);
  }),

  txnCommand(Tikv.method.kvPrepareFlashbackToVersion, "PrepareFlashbackToVersion", (scope, request) => {
    const { context, startKey, endKey, startTs, version } = request;
    const { cluster, storeId } = scope;
    const region = checkRegion(cluster, storeId, context, { isWrite: true });
    cluster.mvcc.flashbacks.set(region.id, startTs);
    const end = endKey.length === 0 ? EMPTY : encodeBytes(endKey);
    const range = clampToRegion(region, { start: encodeBytes(startKey), end });
    const txn = cluster.mvcc.begin(storeId, startTs);
    prepareFlashback(txn, { range, version, startTs });
    applyWrites({ ...scope, region, context }, txn, { isSplit: true });
    return create(PrepareFlashbackToVersionResponseSchema);
  }),

  txnCommand(Tikv.method.kvFlashbackToVersion, "FlashbackToVersion", (scope, request) => {
    const { context, startKey, endKey, startTs, version, commitTs } = request;
    const { cluster, storeId } = scope;
    const region = checkRegion(cluster, storeId, context, { isWrite: true });
    const end = endKey.length === 0 ? EMPTY : encodeBytes(endKey);
    const range = clampToRegion(region, { start: encodeBytes(startKey), end });
    const txn = cluster.mvcc.begin(storeId, startTs);
    // A retry of a completed flashback writes nothing and succeeds. Otherwise the region must be in the
    // prepared state.
    const isDone = finishFlashback(txn, { range, version, startTs }, commitTs) &&
      (txn.changes.length === 0 || cluster.mvcc.flashbacks.has(region.id));
    if (!isDone) {
      throw new RaftStoreError({
        message: `region ${region.id} not prepared the flashback`,
        FlashbackNotPrepared: { regionId: region.id },
      });
    }
    applyWrites({ ...scope, region, context }, txn, { isSplit: true, isFlashback: true });
    cluster.mvcc.flashbacks.delete(region.id);
    return create(FlashbackToVersionResponseSchema);
  }),

  txnCommand(Tikv.method.broadcastTxnStatus, "BroadcastTxnStatus", ({ cluster, storeId }, { txnStatus }) => {
    for (const { startTs, commitTs, isCompleted, rolledBack } of txnStatus) {
      if (isCompleted && !rolledBack && commitTs === 0n) {
        throw new Panic("assertion failed: matches!(txn_state, Committed | RolledBack)");
      }
      if (commitTs !== 0n) cluster.mvcc.txnStatusCache(storeId).add(startTs, commitTs);
    }
    return create(BroadcastTxnStatusResponseSchema);
  }),
];

/** TiKV deletes the encoded range from every column family, so on API V1 it deletes raw keys too. */
function deleteFromAllCfs({ mvcc, raw }: Cluster, range: KeyRange): void {
  mvcc.cfs.deleteRange(range);
  for (const cf of Object.values(raw.cfs)) cf.deleteRange(range);
}
