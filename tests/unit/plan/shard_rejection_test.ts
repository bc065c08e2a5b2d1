// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Operation } from "../../../src/async/operation/operation.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { runShards } from "../../../src/plan/shard.ts";
import { ManualClock, SeededRandom } from "../../../src/playground/mod.ts";
import { GRPC, unsentError } from "../../../src/rpc/grpc_status.ts";

const CASES = [
  { name: "near the deadline lets the other shard finish", rejectedAt: 700, attempts: 1, endsAt: 900 },
  { name: "long before the deadline cancels the other shard", rejectedAt: 100, attempts: 1, endsAt: 100 },
  {
    name: "of a call that has sent nothing cancels the other shard",
    rejectedAt: 700,
    attempts: 0,
    endsAt: 700,
  },
];

for (const { name, rejectedAt, attempts, endsAt } of CASES) {
  test(`a rejection ${name}`, async () => {
    const clock = new ManualClock();
    const deadline = Deadline.after(clock, 1_000);
    const operation = new Operation("test", {
      deadline,
      environment: { clock, random: new SeededRandom(1) },
    });
    const error = unsentError("overloaded", "No room", { code: GRPC.RESOURCE_EXHAUSTED, context: {} });
    const run = runShards([true, false], async (isRejected, shard) => {
      if (!isRejected) shard.attempts += attempts;
      await shard.deadline.sleep(isRejected ? rejectedAt : 900, "wait");
      if (isRejected) throw error;
      return undefined;
    }, { operation, concurrency: 2 });
    await assert.rejects(clock.run(run), error);
    assert.equal(deadline.elapsedMs(), endsAt);
  });
}
