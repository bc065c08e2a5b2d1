// SPDX-License-Identifier: Apache-2.0
// Crashes the client after each request of a commit while the cluster changes. Later readers must see all of
// the transaction or none of it, within a bounded time. A fault-free run of each path counts its requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharding } from "../../../helpers/shard.ts";
import { type EventName, EVENTS, type Fate, PATHS, play, type Point } from "./fault_points.ts";

const fates = new Map<Fate, number>();
const isInShard = sharding();
let played = 0;
let committed = 0;

/** Runs one fault point and returns the number of requests that it made. */
async function count(point: Point): Promise<number> {
  const { requests, fate, isCommitted } = await play(point);
  played++;
  if (isCommitted) committed++;
  fates.set(fate, (fates.get(fate) ?? 0) + 1);
  return requests;
}

/**
 * Step to the next crash point, `distance` requests after the event. A client that waits for a leader retries
 * more than 100 times, so only every seventh of those is tested.
 */
function stepAfter(distance: number): number {
  return distance < 30 ? 1 : 7;
}

for (const path of Object.keys(PATHS)) {
  for (const event of Object.keys(EVENTS) as EventName[]) {
    if (!isInShard()) continue;
    test(`[T-01] [T-02] [T-03] [T-20] [T-21] ${path} is atomic wherever the client crashes (${event})`, async () => {
      const isOfRequest = !("act" in EVENTS[event]);
      const all = await count({ path, diesAfter: Infinity, event: "nothing", eventAt: 0 });
      assert.ok(all > 0);
      for (let eventAt = 0; eventAt < (event === "nothing" ? 1 : all); eventAt++) {
        const requests = await count({ path, diesAfter: Infinity, event, eventAt });
        // A crash before the event is the same as having no event.
        const first = event === "nothing" ? 0 : isOfRequest ? eventAt + 1 : eventAt;
        for (let diesAfter = first; diesAfter < requests; diesAfter += stepAfter(diesAfter - first)) {
          await count({ path, diesAfter, event, eventAt });
        }
      }
    });
  }
}

test("the fault points are numerous and cover every outcome", () => {
  console.log(`${played} points were played, ${committed} were committed: ${JSON.stringify([...fates])}`);
  assert.ok(played > 1_000 && committed > 100);
  for (const fate of ["committed", "failed", "undetermined"] as const) {
    assert.ok((fates.get(fate) ?? 0) > 50, `${fate} is rare`);
  }
});
