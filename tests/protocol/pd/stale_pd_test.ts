// SPDX-License-Identifier: Apache-2.0
// PD still reports a region that the stores have split.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

const timeoutMs = 2_000;
const READS: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  "get()": async (client) => (await client.snapshot()).get("a", { timeoutMs }),
  "a scan": async (client) => (await client.snapshot()).scan({}, { timeoutMs }).toArray(),
  "count()": async (client) => (await client.snapshot()).count({}, { timeoutMs }),
  "a commit": (client) => client.transaction((txn) => txn.put("a", "1"), { timeoutMs }),
};

for (const [name, read] of Object.entries(READS)) {
  for (const regionCacheBytes of [undefined, 1]) {
    const cache = regionCacheBytes === undefined ? "" : ", with a cache of one region";
    test(`${name} backs off while PD keeps returning a stale region${cache}`, async () => {
      const clock = new ManualClock();
      await using cluster = await Playground.start({ clock, seed: 1, stores: 1, dataMode: "txn" });
      let requests = 0;
      const client = await clock.run(connect(cluster, {
        regionCacheBytes,
        interceptors: [(call, next) => {
          assert.ok(++requests < 150, "a busy loop");
          return next(call);
        }],
      }));
      try {
        cluster.freezePdRegions(true);
        // EpochNotMatch lists the region that kept the ID and its neighbor, but not the region of "a".
        for (const key of "frwl") await cluster.split(key);
        const callers = Array.from(
          { length: 3 },
          () => assert.rejects(read(client), { kind: "region-unavailable" }),
        );
        await clock.run(Promise.all(callers));
        const callPromise = read(client);
        await clock.advance(100);
        cluster.freezePdRegions(false);
        await clock.run(callPromise);
      } finally {
        await clock.run(client.close());
      }
    });
  }
}
