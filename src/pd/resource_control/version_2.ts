// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import type { Version2Weights } from "../../config/client_options.ts";

/**
 * Returns a request's cost in version 2 RUs, weighted from the store's counters (`config/ruv2.go` of
 * client-go); 0 without counters. PD records them, but throttling uses version 1.
 */
export function version2Of(
  { ruV2: counted }: Pick<ExecDetailsV2, "ruV2">,
  weights: Version2Weights,
  { isWrite }: { readonly isWrite: boolean },
): number {
  if (counted === undefined) return 0;
  let rows = 0;
  for (const [name, count] of Object.entries(counted.executorInputs ?? {})) {
    if (name.startsWith("tikvCoprocessorExecutorWorkTotal")) rows += Number(count);
  }
  const units = Number(counted.kvEngineCacheMiss) * weights.cacheMiss +
    rows * weights.row +
    Number(counted.coprocessorExecutorIterations) * weights.round +
    Number(counted.coprocessorResponseBytes) * weights.answerByte +
    Number(counted.raftstoreStoreWriteTriggerWbBytes) * weights.writeByte +
    Number(counted.storageProcessedKeysBatchGet) * weights.batchKey +
    Number(counted.storageProcessedKeysGet) * weights.key +
    (Number(counted.writeRpcCount) + (isWrite ? 1 : 0)) * weights.write;
  return units * weights.scale;
}
