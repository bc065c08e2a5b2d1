// SPDX-License-Identifier: Apache-2.0
// Crashes one client after each request of its commit, and a second one after each request of its lock
// resolution. A third client must see all of each transaction or none of it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharding } from "../../../helpers/shard.ts";
import { type HelperKind, play } from "./fault_points.ts";

const LEAVE_LOCKS = [
  "optimistic 2PC",
  "optimistic async commit",
  "pessimistic 2PC",
  "pessimistic async commit",
];
const KINDS: readonly HelperKind[] = ["reads", "writes", "locks"];

/** Crash points tested at each end of the second client's requests. */
const EDGE = 10;

const isInShard = sharding();
let sweeps = 0;
let played = 0;

for (const path of LEAVE_LOCKS) {
  for (const kind of KINDS) {
    if (!isInShard()) continue;
    sweeps++;
    test(`[T-21] [T-28] [T-29] ${path} is atomic if the next client, which ${kind}, also crashes`, async () => {
      const whole = { path, event: "nothing", eventAt: 0 } as const;
      const { requests } = await play({ ...whole, diesAfter: Infinity });
      for (let diesAfter = 0; diesAfter < requests; diesAfter++) {
        const { helperRequests } = await play({
          ...whole,
          diesAfter,
          helper: { kind, diesAfter: Infinity },
        });
        played++;
        for (let helperDies = 0; helperDies < helperRequests; helperDies++) {
          // The requests in between are identical retries until the lock expires.
          if (helperDies >= EDGE && helperDies < helperRequests - EDGE) continue;
          await play({ ...whole, diesAfter, helper: { kind, diesAfter: helperDies } });
          played++;
        }
      }
    });
  }
}

test("the fault points with two clients are numerous", () => {
  console.log(`${played} points were played`);
  // More than 300 across all shards.
  assert.ok(played > 300 * sweeps / (LEAVE_LOCKS.length * KINDS.length));
});
