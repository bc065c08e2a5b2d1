// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { TikvError } from "../errors.ts";
import type { PdOperator } from "../pd/metadata/meta.ts";
import { createPdRunner } from "../pd/runner.ts";
import type { PdService } from "../pd/service.ts";
import { splitAndScatter } from "../pd/metadata/split.ts";
import type { RegionCache } from "../region/cache/regions.ts";
import type { RegionSplitter } from "../txn/session.ts";
import type { CallOptions, RegionId } from "../types.ts";

/** Splits regions through PD, and invalidates their cache entries. */
export function createRegionSplitter({ pd: { core, meta }, regions }: {
  readonly pd: PdService;
  readonly regions: Pick<RegionCache, "peek" | "invalidate">;
}): RegionSplitter {
  const run = createPdRunner(core, { isInternal: true });
  return {
    async split(keys, operation): Promise<void> {
      const { deadline } = operation;
      deadline.throwIfExpired("split regions");
      const options = (): CallOptions => ({
        timeoutMs: Math.max(1, deadline.remainingMs()),
        signal: deadline.signal,
      });
      const { regionIds } = await run("pd.split", options(), (call) => splitAndScatter({ meta }, keys, call));
      for (const key of keys) {
        const region = regions.peek(key);
        if (region !== undefined) regions.invalidate(region, "epoch-not-match");
      }
      const getOperator = (id: RegionId) => run("pd.operator", options(), (call) => meta.operator(id, call));
      for (const id of regionIds) await waitForScatter(getOperator, id as RegionId, operation);
    },
  };
}

/** Waits for a region's scatter operator to finish. PD times out slow operators. */
export async function waitForScatter(
  getOperator: (id: RegionId) => Promise<PdOperator | undefined>,
  id: RegionId,
  operation: Operation,
): Promise<void> {
  for (;;) {
    operation.deadline.throwIfExpired("wait for regions to be scattered");
    const operator = await getOperator(id);
    if (operator?.description !== "scatter-region" || operator.status !== "running") return;
    const cause = new TikvError("timeout", `Region ${id} is still being moved`);
    await operation.backoffs.wait("regionMiss", cause, { regionId: id });
  }
}
