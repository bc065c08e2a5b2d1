// SPDX-License-Identifier: Apache-2.0
// Writes that stall while reads and lock requests are served. Only the response to a probe ends that silence, so a
// probe needs the time for a write, which is slower than those other requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "../../src/errors.ts";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";
import { Draw } from "./scene.ts";

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (let seed = 1; seed <= 4; seed++) {
    test(`${mode} transactions recover from a write stall (seed ${seed})`, { timeout: 300_000 }, async () => {
      const draw = new Draw(seed);
      const timeoutMs = draw.log(600, 2_000);
      const writeMs = timeoutMs * draw.between(0.05, 0.2);
      const callsPerTimeout = draw.int(40, 80);
      const outcomes: Promise<string>[] = [];
      const elapsedTimeouts = (): number => outcomes.length / callsPerTimeout;
      await withVirtualCluster(async (fixture) => {
        const client = await fixture.open();
        fixture.cluster.faults.add({ method: "KvPrewrite" }, {
          type: "delay",
          get ms() {
            return elapsedTimeouts() > 2 && elapsedTimeouts() < 8 ? 2 * timeoutMs : writeMs;
          },
        });
        while (elapsedTimeouts() < 14) {
          const key = `${outcomes.length}`;
          const result = client.transaction(async (txn) => {
            await (mode === "pessimistic" ? txn.getForUpdate(key) : txn.get(key));
            txn.put(key, "1");
          }, { mode, timeoutMs });
          outcomes.push(result.then(() => "ok", kindOf));
          await fixture.sleep(timeoutMs / callsPerTimeout);
        }
        const later = (await Promise.all(outcomes)).slice(9 * callsPerTimeout);
        assert.equal(later.filter((outcome) => outcome === "ok").length, later.length);
      }, { stores: 1, storeCapacity: { serviceMs: 1, concurrency: 8 } });
    });
  }
}

for (let seed = 1; seed <= 6; seed++) {
  test(`the writes that have waited out a freeze are sent oldest first (seed ${seed})`, async () => {
    const draw = new Draw(seed);
    const timeoutMs = draw.log(600, 3_000);
    const intervalMs = timeoutMs / draw.int(100, 200);
    const thawsAt = timeoutMs * draw.between(5.2, 6);
    const storeCapacity = { serviceMs: intervalMs * draw.between(0.2, 0.4), concurrency: 1 };
    await withVirtualCluster(async ({ cluster, client, sleep }) => {
      const { address } = cluster.stores()[0] ?? assert.fail();
      const outcomes: Promise<string>[] = [];
      for (let at = 0; at < thawsAt + timeoutMs; at += intervalMs) {
        cluster.network.setLink(address, at > 3 * timeoutMs && at < thawsAt ? "silent" : "up");
        outcomes.push(client.raw.put(`${at}`, "1", { timeoutMs }).then(() => "ok", kindOf));
        await sleep(intervalMs);
      }
      // The store first executes the requests that were sent before the silence, in at most 0.4 timeouts.
      const withTime = (await Promise.all(outcomes)).slice((thawsAt - timeoutMs * 0.5) / intervalMs);
      assert.deepEqual(withTime.filter((outcome) => outcome !== "ok"), []);
    }, { stores: 1, storeCapacity });
  });
}
