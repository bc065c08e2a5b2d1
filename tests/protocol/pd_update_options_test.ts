// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { ManualClock, Playground } from "../../src/playground/mod.ts";

test("[PD-003] connect() accepts tsoBatchWaitMs", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const batches: number[] = [];
  const client = await clock.run(connect(cluster, {
    tsoBatchWaitMs: 5,
    observe: (event) => event.type === "timestamps" && batches.push(event.waitsMs.length),
  }));
  const first = client.pd.timestamp();
  await clock.advance(4);
  await clock.run(Promise.all([first, client.pd.timestamp()]));
  assert.deepEqual(batches, [2]);
  await clock.run(client.close());
});
