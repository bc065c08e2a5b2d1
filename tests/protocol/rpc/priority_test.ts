// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

test("[RPC-016] [REG-040] [CFG-013] [CFG-017] a high-priority request bypasses maxInFlightRequests", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, seed: 1, stores: 1 });
  const client = await clock.run(connect(cluster, { maxInFlightRequests: 1 }));
  const snapshotOf = (priority: "high" | "normal") => clock.run(client.snapshot({ priority }));
  const [slow, normal, high] = [
    await snapshotOf("normal"),
    await snapshotOf("normal"),
    await snapshotOf("high"),
  ];
  // Warm up the region cache and the connection.
  for (const snapshot of [normal, high]) await clock.run(snapshot.get("warm"));
  cluster.faults.add({ method: "KvGet", key: "slow", times: 1 }, fault.delay(1_000));
  const completionOrder: string[] = [];
  const recordCompletion = (name: string) => (): void => void completionOrder.push(name);
  const allReads = Promise.all([
    slow.get("slow").then(recordCompletion("slow")),
    normal.get("a").then(recordCompletion("normal")),
    high.get("b").then(recordCompletion("high")),
  ]);
  await clock.run(allReads);
  assert.deepEqual(completionOrder, ["high", "slow", "normal"]);
  await clock.run(client.close());
});
