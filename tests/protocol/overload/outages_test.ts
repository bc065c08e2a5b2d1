// SPDX-License-Identifier: Apache-2.0
// Rule 3 of the overload contract, for generated outages of stores and PD.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../src/playground/mod.ts";
import { drawOutage, OUTAGES, runOutage } from "../../helpers/outage_scene.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

type Outage = keyof typeof OUTAGES;

/** Known misses of rule 3, as the time that their diagnosis may add. */
const EXTRA_MS: Partial<Record<Outage, number>> = {
  // The address is reloaded only once the store has failed its health checks.
  "a frozen store that moves": 5_000,
  // No transaction reaches the store until the client has found the new PD leader.
  "a frozen host with a store and the PD leader": 5_000,
};

for (const outage of Object.keys(OUTAGES) as Outage[]) {
  test(`calls succeed again after ${outage}`, async () => {
    for (let seed = 101; seed <= 112; seed++) {
      const scene = drawOutage(outage, seed);
      const dueAt = Math.max(3_000, scene.timeoutMs) + (EXTRA_MS[outage] ?? 0);
      const calls = (await runOutage(scene)).filter(({ startedAt }) => startedAt > dueAt);
      assert.ok(calls.length > 0);
      assert.equal(calls.find(({ error }) => error !== undefined), undefined, JSON.stringify(scene));
    }
  });
}

for (
  const [state, isServing, maxLoads] of [["serves some calls", true, 0], ["serves none", false, 10]] as const
) {
  test(`a leader that ${state} keeps its requests, and costs at most ${maxLoads} lookups in 10 s`, async () => {
    await withVirtualCluster(async ({ cluster, open, sleep }) => {
      const events: string[] = [];
      const client = await open({ observe: ({ type }) => void events.push(type) });
      await client.raw.get("fast");
      events.length = 0;
      cluster.faults.add({ method: "RawGet", key: "slow" }, fault.delay(3_000));
      for (let call = 0; call < 100; call++) {
        await assert.rejects(client.raw.get("slow", { timeoutMs: 100 }));
        if (isServing && call % 5 === 0) await client.raw.get("fast");
      }
      await sleep(10_000);
      await client.raw.get("fast");
      assert.ok(events.filter((type) => type === "region-load").length <= maxLoads);
      assert.ok(!events.includes("region-error"));
    });
  });
}
