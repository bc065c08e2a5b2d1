// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, physicalMsOf } from "../../../mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";

test("[ORA-013] [ORA-014] [TST-008] the playground's TSO follows the manual clock, and can jump and stall", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const client = await clock.run(connect(cluster));
  const tsoMs = async (): Promise<number> => physicalMsOf(await clock.run(client.pd.timestamp()));
  assert.equal(await tsoMs(), clock.wallNow());
  await clock.advance(1_000);
  assert.equal(await tsoMs(), clock.wallNow());
  const before = await client.pd.timestamp();
  assert.ok(await client.pd.timestamp() > before);

  cluster.jumpTso(60_000);
  assert.equal(await tsoMs(), clock.wallNow() + 60_000);

  cluster.stallTso(500);
  let hasResponse = false;
  const stalledRequest = client.pd.timestamp().then(() => hasResponse = true);
  await clock.advance(499);
  assert.equal(hasResponse, false);
  await clock.advance(1);
  await stalledRequest;
  await clock.run(client.close());
});
