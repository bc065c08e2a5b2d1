// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions } from "../../../mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";

interface Setup {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  readonly warnings: string[];
}

const KEYS = Array.from({ length: 20 }, (_, index) => `k${String(index).padStart(2, "0")}`);
const LOOKUPS = ["GetRegion", "GetPrevRegion", "GetRegionByID", "ScanRegions", "BatchScanRegions"];

async function withClient(options: ConnectOptions, work: (setup: Setup) => Promise<void>): Promise<void> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, stores: 3 });
  const warnings: string[] = [];
  const observe: ConnectOptions["observe"] = (event) =>
    void (event.type === "warning" && warnings.push(event.message));
  const client = await clock.run(connect(cluster, { observe, ...options }));
  await work({ clock, cluster, client, warnings });
  await clock.run(client.close());
  await cluster.close();
  await clock.advance(0);
  assert.equal(clock.pendingTimers, 0);
}

function lookups({ calls }: Playground): number {
  return LOOKUPS.reduce((sum, name) => sum + calls.get(name), 0);
}

/** Reads every key and returns the number of store requests and PD lookups. */
async function readAll({ clock, cluster, client }: Setup): Promise<[reads: number, lookups: number]> {
  cluster.calls.clear();
  for (const key of KEYS) await clock.run(client.raw.get(key));
  return [cluster.calls.get("RawGet"), lookups(cluster)];
}

test("[REG-018] [CFG-027] with regionsRefreshMs, reads after splits and leader transfers need no retry or lookup", async () => {
  for (const regionsRefreshMs of [10_000, undefined]) {
    await withClient({ regionsRefreshMs }, async (setup) => {
      const { clock, cluster, client } = setup;
      await clock.run(client.raw.put("k", "v"));
      for (const key of KEYS) await clock.run(cluster.split(key));
      for (const key of KEYS) await clock.run(cluster.transferLeader(key));
      await clock.advance(11_000);
      const [reads, pdLookups] = await readAll(setup);
      if (regionsRefreshMs === undefined) {
        assert.ok(reads > KEYS.length || pdLookups > 0, `${reads}, ${pdLookups}`);
      } else assert.deepEqual([reads, pdLookups], [KEYS.length, 0]);
    });
  }
});

test("[REG-018] refreshed regions do not expire after regionCacheTtlMs", async () => {
  await withClient({ regionsRefreshMs: 10_000, regionCacheTtlMs: 1_000 }, async (setup) => {
    await setup.clock.run(setup.client.warmUp());
    await setup.clock.advance(65_000);
    assert.deepEqual(await readAll(setup), [KEYS.length, 0]);
  });
});

test("[REG-018] region cache refresh starts after the first region lookup, and recovers from a PD outage", async () => {
  await withClient({ regionsRefreshMs: 10_000 }, async ({ clock, cluster, client, warnings }) => {
    cluster.calls.clear();
    await clock.advance(30_000);
    assert.equal(lookups(cluster), 0);
    await clock.run(client.raw.put("k", "v"));
    const outage = cluster.faults.add({ method: LOOKUPS }, fault.dropResponse());
    await clock.advance(30_000);
    assert.ok(warnings.includes("Failed to refresh the region cache"));
    assert.equal((await clock.run(client.raw.get("k")))?.length, 1);
    outage.remove();
    warnings.length = 0;
    await clock.run(cluster.split("k"));
    await clock.advance(30_000);
    assert.deepEqual(warnings, []);
    assert.equal((await clock.run(client.health())).cachedRegions, 2);
  });
});

test("[REG-018] a refresh does not evict regions in use when the cache is full", async () => {
  await withClient({ regionsRefreshMs: 10_000, regionCacheBytes: 3_000 }, async (setup) => {
    const { clock, cluster, client, warnings } = setup;
    for (const key of KEYS) await clock.run(cluster.split(key));
    await clock.run(client.raw.get("k19"));
    await clock.advance(11_000);
    assert.equal(warnings.length, 1);
    const { cachedRegions, cachedRegionBytes } = await clock.run(client.health());
    assert.ok(cachedRegions > 1 && cachedRegions < KEYS.length && cachedRegionBytes <= 3_000);
    cluster.calls.clear();
    await clock.run(client.raw.get("k19"));
    assert.equal(lookups(cluster), 0);
  });
});
