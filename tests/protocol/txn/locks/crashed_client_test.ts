// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../mod.ts";
import { Playground } from "../../../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../../../src/testing/mod.ts";

test("the locks of a crashed client expire within the default timeout of the next caller", async () => {
  const clock = new ManualClock();
  const cluster = await clock.run(Playground.start({ environment: { clock, random: new SeededRandom(1) } }));
  let hasCrashed = false;
  const crashedClient = await clock.run(connect(cluster, {
    interceptors: [async (call, next) => hasCrashed ? await new Promise<never>(() => {}) : await next(call)],
  }));
  const client = await clock.run(connect(cluster));
  await clock.run((async () => {
    const abandonedTxn = await crashedClient.begin({ mode: "pessimistic" });
    await abandonedTxn.lock(["a"]);
    hasCrashed = true;
    await client.transaction((txn) => txn.put("a", "1"));
    await client.transaction(async (txn) => txn.put("a", await txn.getForUpdate("a") ?? "?"));
    assert.equal(await (await client.snapshot()).has("a"), true);
  })());
  await clock.run(Promise.all([client.close(), crashedClient.close(), cluster.close()]));
});
