// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

/** Far more calls than any machine completes before the timer is due. */
const MAX_CALLS = 200_000;

test("a loop of calls to an in-memory cluster does not starve timers", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  let hasFired = false;
  const timer = setTimeout(() => hasFired = true, 1);
  let calls = 0;
  for (; !hasFired && calls < MAX_CALLS; calls++) await client.raw.get("k");
  clearTimeout(timer);
  assert.ok(hasFired, `no timer fired within ${calls} calls`);
});
