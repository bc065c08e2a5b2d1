// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/client/connect.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";

test("[RPC-017] requests to an unresponsive region do not starve other regions on its store", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, seed: 1, stores: 1, splitKeys: ["m"] });
  const client = await clock.run(connect(cluster, { maxInFlightRequests: 12 }));
  await clock.run(client.raw.put("a", "1"));
  const { id: regionId } = cluster.regionOf("z");
  cluster.faults.add({ method: "RawPut", regionId }, fault.dropRequest());
  const stalledWrites = Array.from(
    { length: 8 },
    () => client.raw.put("z", "1").then(() => assert.fail("expected a rejection"), hasKind("undetermined")),
  );
  for (let second = 0; second < 30; second++) {
    await clock.advance(1_000);
    await clock.run(client.raw.get("a", { timeoutMs: 500 }));
  }
  await clock.run(Promise.all(stalledWrites));
  await clock.run(client.close());
});
