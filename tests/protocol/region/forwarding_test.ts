// SPDX-License-Identifier: Apache-2.0
// A partial network partition: the region's leader is alive but unreachable from this client.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, TikvError } from "../../../mod.ts";
import { MemoryNetwork, Playground } from "../../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";

for (const allowForwarding of [true, false]) {
  const expectation = allowForwarding ? "is reached through a follower with" : "fails requests without";
  test(`[RPC-012] [CFG-029] [REG-073] an unreachable leader ${expectation} "allowForwarding"`, async () => {
    const clock = new ManualClock();
    const network = new MemoryNetwork({ clock, random: new SeededRandom(1) });
    await using cluster = await Playground.start({ clock, seed: 1, stores: 3, network });
    const client = await clock.run(connect(cluster, { allowForwarding, timeoutMs: 8_000 }));
    await clock.run(client.raw.put("key", "1"));
    const leader = cluster.regionOf("key").leader?.storeId;
    network.isolate(`store-${leader}.playground:20160`);
    const read = client.raw.get("key").then((value) => value, (error) => error);
    const result = await clock.run(read);
    if (allowForwarding) {
      assert.deepEqual(result, new TextEncoder().encode("1"));
      await clock.run(client.raw.put("key", "2"));
      assert.deepEqual(await clock.run(client.raw.get("key")), new TextEncoder().encode("2"));
    } else {
      assert.ok(TikvError.is(result), `expected an error, got ${result}`);
    }
    assert.equal(cluster.regionOf("key").leader?.storeId, leader);
    await clock.run(client.close());
  });
}
