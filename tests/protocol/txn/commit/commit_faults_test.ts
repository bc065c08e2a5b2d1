// SPDX-License-Identifier: Apache-2.0
// Crashes the client after each request of a commit while the cluster changes. Later readers must see all of
// the transaction or none of it, within a bounded time. A fault-free run of each path counts its requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharding } from "../../../helpers/shard.ts";
import {
  COMMIT_PROTOCOLS,
  type EventName,
  EVENTS,
  type FaultPoint,
  type Outcome,
  runFaultPoint,
} from "./fault_points.ts";

const outcomes = new Map<Outcome, number>();
const isInShard = sharding();
let pointCount = 0;
let committedCount = 0;

/** Runs one fault point and returns the number of requests that it made. */
async function runAndCount(point: FaultPoint): Promise<number> {
  const { requests, outcome, isCommitted } = await runFaultPoint(point);
  pointCount++;
  if (isCommitted) committedCount++;
  outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
  return requests;
}

/**
 * Returns the step to the next crash point, given its `distance` in requests from the event. A client that
 * waits for a leader retries more than 100 times, so only every seventh retry is tested.
 */
function stepAfter(distance: number): number {
  return distance < 30 ? 1 : 7;
}

for (const path of Object.keys(COMMIT_PROTOCOLS)) {
  for (const event of Object.keys(EVENTS) as EventName[]) {
    if (!isInShard()) continue;
    test(`${path} is atomic at every client crash point (${event})`, async () => {
      const isRequestFault = !("act" in EVENTS[event]);
      const totalRequests = await runAndCount({ path, crashesAfter: Infinity, event: "nothing", eventAt: 0 });
      assert.ok(totalRequests > 0);
      for (let eventAt = 0; eventAt < (event === "nothing" ? 1 : totalRequests); eventAt++) {
        const requests = await runAndCount({ path, crashesAfter: Infinity, event, eventAt });
        // A crash before the event is the same as having no event.
        const firstCrashPoint = event === "nothing" ? 0 : isRequestFault ? eventAt + 1 : eventAt;
        for (
          let crashesAfter = firstCrashPoint;
          crashesAfter < requests;
          crashesAfter += stepAfter(crashesAfter - firstCrashPoint)
        ) {
          await runAndCount({ path, crashesAfter, event, eventAt });
        }
      }
    });
  }
}

test("more than 1,000 fault points were run, covering every commit outcome", () => {
  console.log(
    `${pointCount} fault points were run, ${committedCount} were committed: ${JSON.stringify([...outcomes])}`,
  );
  assert.ok(pointCount > 1_000 && committedCount > 100);
  for (const outcome of ["committed", "failed", "undetermined"] as const) {
    assert.ok((outcomes.get(outcome) ?? 0) > 50, `${outcome} is rare`);
  }
});
