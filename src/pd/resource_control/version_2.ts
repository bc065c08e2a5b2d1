// SPDX-License-Identifier: Apache-2.0
// Request units of version 2: stores count what a request did, and clients weigh that (`config/ruv2.go` of client-go).
// PD keeps them beside those of version 1, by which requests are held back.

import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import type { Version2Weights } from "../../config/client_options.ts";

/** What a request cost, by what its store counted; 0 when that tells nothing. */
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
