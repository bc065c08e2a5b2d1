// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { waitForScatter } from "../../../src/admin/region_splitter.ts";
import type { PdOperator } from "../../../src/pd/metadata/meta.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import type { RegionId } from "../../../src/types.ts";
import { hasKind } from "../../helpers/error_kind.ts";

const REGION = 7n as RegionId;

function operator(description: string, status: PdOperator["status"]): PdOperator {
  return { regionId: REGION, description, kind: "leader,region", status };
}

/** Runs `waitForScatter` on scripted operators (the last one repeats) and returns the number of polls. */
async function polls(responses: readonly (PdOperator | undefined)[], timeoutMs = Infinity): Promise<number> {
  const clock = new ManualClock();
  const deadline = Deadline.after(clock, timeoutMs);
  const operation = new Operation("ranges.scatter", {
    deadline,
    environment: { clock, random: new SeededRandom(1) },
  });
  let count = 0;
  const next = (): Promise<PdOperator | undefined> =>
    Promise.resolve(responses[Math.min(count++, responses.length - 1)]);
  await clock.run(waitForScatter(next, REGION, operation));
  return count;
}

test("[KV-009] waitForScatter() polls only while the scatter operator is running", async () => {
  const running = operator("scatter-region", "running");
  assert.equal(await polls([running, running, operator("scatter-region", "success")]), 3);
  assert.equal(await polls([running, operator("scatter-region", "timeout")]), 2);
  assert.equal(await polls([operator("balance-leader", "running")]), 1);
  assert.equal(await polls([undefined]), 1);
  await assert.rejects(polls([running], 5_000), hasKind("region-unavailable"));
});
