// SPDX-License-Identifier: Apache-2.0
// Crashes one client after each request of its commit, and a second one after each request of its lock
// resolution. A third client must see all of each transaction or none of it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharding } from "../../../helpers/shard.ts";
import { type ResolverKind, runFaultPoint } from "./fault_points.ts";

const LOCK_LEAVING_PATHS = [
  "optimistic 2PC",
  "optimistic async commit",
  "pessimistic 2PC",
  "pessimistic async commit",
];
const KINDS: readonly ResolverKind[] = ["reads", "writes", "locks"];

/** The number of crash points tested at the start and at the end of the second client's requests. */
const EDGE_POINTS = 10;

const isInShard = sharding();
let sweeps = 0;
let pointCount = 0;

for (const path of LOCK_LEAVING_PATHS) {
  for (const kind of KINDS) {
    if (!isInShard()) continue;
    sweeps++;
    test(`${path} is atomic even if a second client crashes while resolving its locks (second client ${kind})`, async () => {
      const basePoint = { path, event: "nothing", eventAt: 0 } as const;
      const { requests } = await runFaultPoint({ ...basePoint, crashesAfter: Infinity });
      for (let crashesAfter = 0; crashesAfter < requests; crashesAfter++) {
        const { resolverRequests } = await runFaultPoint({
          ...basePoint,
          crashesAfter,
          resolver: { kind, crashesAfter: Infinity },
        });
        pointCount++;
        for (let resolverCrashesAfter = 0; resolverCrashesAfter < resolverRequests; resolverCrashesAfter++) {
          // The requests in between are identical retries until the lock expires.
          if (resolverCrashesAfter >= EDGE_POINTS && resolverCrashesAfter < resolverRequests - EDGE_POINTS) {
            continue;
          }
          await runFaultPoint({
            ...basePoint,
            crashesAfter,
            resolver: { kind, crashesAfter: resolverCrashesAfter },
          });
          pointCount++;
        }
      }
    });
  }
}

test("enough two-client fault points were run for this shard", () => {
  console.log(`${pointCount} fault points were run`);
  // More than 300 across all shards.
  assert.ok(pointCount > 300 * sweeps / (LOCK_LEAVING_PATHS.length * KINDS.length));
});
