// SPDX-License-Identifier: Apache-2.0

import type { Message } from "@bufbuild/protobuf";
import { RaftStoreError } from "../state/region_refusal.ts";
import type { StoreCommand, StoreScope } from "./command.ts";
import { contextOf } from "./command.ts";

/**
 * Rejects a read with ServerIsBusy if the store's estimated wait exceeds the request's `busy_threshold_ms`.
 */
export function checkBusy(
  { cluster, storeId }: StoreScope,
  { usesReadPool }: StoreCommand,
  request: Message,
): void {
  const estimatedWaitMs = cluster.stores.get(storeId)?.estimatedWaitMs ?? 0;
  if (estimatedWaitMs === 0 || !usesReadPool) return;
  const thresholdMs = contextOf(request)?.busyThresholdMs ?? 0;
  if (thresholdMs === 0 || estimatedWaitMs <= thresholdMs) return;
  const reason = "estimated wait time exceeds threshold";
  throw new RaftStoreError({ serverIsBusy: { reason, estimatedWaitMs } });
}
