// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type ClientEvent, connect } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";

const KEYS = Array.from({ length: 60 }, (_, i) => `key-${String(i).padStart(2, "0")}`);

async function readAll(clock: ManualClock, { raw }: Client): Promise<void> {
  const values = await clock.run(Promise.all(KEYS.map((key) => raw.get(key))));
  assert.deepEqual(values.map((value) => value === undefined ? undefined : utf8Decode(value)), KEYS);
}

/** Reads all keys concurrently with a cold region cache and returns the number of PD lookups by RPC. */
async function coldReads(clock: ManualClock, cluster: Playground): Promise<Record<string, number>> {
  const client = await clock.run(connect(cluster));
  cluster.calls.clear();
  await readAll(clock, client);
  await clock.run(client.close());
  return Object.fromEntries(
    ["GetRegion", "QueryRegion"].map((method) => [method, cluster.calls.get(method)]),
  );
}

async function startWithData(clock: ManualClock, pdMembers: 1 | 3): Promise<Playground> {
  const cluster = await Playground.start({ clock, pdMembers, stores: 3, dataMode: "raw", splitKeys: KEYS });
  const client = await clock.run(connect(cluster));
  await clock.run(client.raw.batchPut(KEYS.map((key) => [key, key] as const)));
  await clock.run(client.close());
  return cluster;
}

test("[PD-051] concurrent reads with a cold cache load all regions with one GetRegion and one QueryRegion", async () => {
  const clock = new ManualClock();
  const cluster = await startWithData(clock, 1);
  assert.deepEqual(await coldReads(clock, cluster), { GetRegion: 1, QueryRegion: 1 });
  await cluster.close();
});

test("[PD-051] [PD-002] lookups fall back to GetRegion if QueryRegion is unimplemented or fails", async () => {
  const clock = new ManualClock();
  const cluster = await startWithData(clock, 1);
  const faults = [
    [fault.grpcStatus(12, "unknown method QueryRegion for service pdpb.PD"), 1],
    [fault.grpcStatus(), undefined],
    [fault.resetConnection(), undefined],
    [fault.corrupt(), undefined],
    [fault.pdError(2, "cluster is not bootstrapped"), undefined],
    [fault.dropResponse(), undefined],
  ] as const;
  for (const [effect, expectedBatches] of faults) {
    const rule = cluster.faults.add({ method: "QueryRegion" }, effect);
    const { GetRegion: singleLookups = 0, QueryRegion: batchLookups = 0 } = await coldReads(clock, cluster);
    assert.ok(singleLookups >= KEYS.length, `${effect.type}: ${singleLookups}`);
    if (expectedBatches !== undefined) assert.equal(batchLookups, expectedBatches, effect.type);
    rule.remove();
  }
  await cluster.close();
});

test("[PD-051] reads succeed if a former PD leader returns stale regions", async () => {
  const clock = new ManualClock();
  const cluster = await startWithData(clock, 3);
  const client = await clock.run(connect(cluster));
  await clock.run(client.raw.get("a"));
  await clock.run(cluster.transferPdLeader());
  cluster.freezePdRegions(true);
  for (const key of KEYS) await cluster.merge(key);
  clock.timer(50, () => cluster.freezePdRegions(false));
  await readAll(clock, client);
  await clock.run(client.close());
  await cluster.close();
});

test("[OBS-066] [PD-051] the latency of a shared QueryRegion is attributed to each waiting call", async () => {
  const clock = new ManualClock();
  const cluster = await startWithData(clock, 1);
  cluster.faults.add({ method: "QueryRegion" }, fault.delay(100));
  const waits: (number | undefined)[] = [];
  const observe = (event: ClientEvent): void =>
    void (event.type === "slow-call" && waits.push(event.steps.region));
  const client = await clock.run(connect(cluster, { slowCallMs: 50, observe }));
  await readAll(clock, client);
  assert.deepEqual(waits, KEYS.slice(1).map(() => 100));
  await clock.run(client.close());
  await cluster.close();
});
