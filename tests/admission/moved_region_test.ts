// SPDX-License-Identifier: Apache-2.0
// A region splits or gets a new leader while its requests wait in the client. An import causes both.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Rpc } from "../../src/plan/mod.ts";
import { fault } from "../../src/playground/mod.ts";
import { countOutcomes, WORKLOADS as CALLS } from "../helpers/offered_load.ts";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";
import { servedRequests } from "./contract.ts";
import { DEFAULT_TIMEOUT_MS, LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { type Disturbance, Draw, type Scene, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };
const BACKLOG = 800;

for (const [name, { run }] of Object.entries(CALLS)) {
  test(`after a split, only the ${name} in flight get a region error`, SLOW, async () => {
    await withVirtualCluster(async ({ cluster, open, sleep }) => {
      let [regionErrors, window, waiting] = [0, 0, 0];
      const client = await open({
        dataMode: "mixed",
        timeoutMs: 120_000,
        attemptTimeoutMs: 1_000,
        observe: (event) => {
          if (event.type === "region-error") regionErrors++;
          if (event.type === "admission" && event.window !== undefined) ({ window, waiting } = event);
        },
      });
      const job = Promise.all(Array.from({ length: BACKLOG }, (_, index) => run(client, index)));
      await sleep(3_000);
      const inFlight = window;
      assert.ok(waiting > 4 * inFlight && inFlight > 0, `${waiting} wait for a window of ${inFlight}`);
      await cluster.split("key/5");
      await job;
      assert.ok(
        regionErrors > 0 && regionErrors <= 2 * inFlight,
        `${regionErrors} for ${inFlight} in flight`,
      );
    }, { stores: 1, storeCapacity: { serviceMs: 10 } });
  });
}

/** The job takes more than half of its timeout, so it has no time to send each request twice. */
function jobOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["raw put", "raw put", "raw get", "write"]);
  const timeoutMs = draw.chance(0.5) ? DEFAULT_TIMEOUT_MS : draw.log(20_000, 60_000);
  const capacity = draw.log(300, 800) * 1_000 / timeoutMs;
  const calls = capacity * timeoutMs / 1_000 * draw.between(0.5, 0.65) / WORKLOADS[workload].requests;
  const job = { ...LOAD, workload, region: 0, timeoutMs, from: 0, to: 50, pace: { rate: calls * 20 } };
  const from = timeoutMs * draw.between(0.02, 0.1);
  return {
    ...sceneOf({ seed, roundTripMs: draw.log(0.5, 100), capacity, clients: [true], loads: [job] }),
    disturbance: { kind: "split", from, to: from, delayMs: 0, slowdown: 1 },
  };
}

function overloadOf(seed: number, kind: Disturbance["kind"]): Scene {
  const draw = new Draw(seed * 104_729);
  const workload = draw.pick(["raw put", "raw put", "write", "optimistic"]);
  const timeoutMs = draw.log(1_000, 5_000);
  const callRate = draw.log(60, 120) * 1_000 / timeoutMs;
  const capacity = callRate * WORKLOADS[workload].requests;
  const pace = { rate: callRate * draw.log(2, 4) };
  const to = 8 * timeoutMs;
  const loads = [{ ...LOAD, workload, region: 0, timeoutMs, from: 0, to, pace }];
  const scene = sceneOf({ seed, roundTripMs: draw.log(0.5, 20), capacity, clients: [true, true], loads });
  const from = timeoutMs * draw.between(3, 4);
  return {
    ...scene,
    theme: "overload",
    stores: Array(2).fill(scene.stores[0]),
    disturbance: { kind, from, to, changesEveryMs: timeoutMs / 2, delayMs: 0, slowdown: 1 },
  };
}

for (let seed = 1; seed <= 6; seed++) {
  test(`a job that has time finishes although its region splits (seed ${seed})`, SLOW, async () => {
    const { calls } = await runScene(jobOf(seed), true);
    assert.deepEqual(countOutcomes(calls), { ok: calls.length });
  });
}

const RULE_4 = { leastGoodput: 0.8, undeterminedShare: 0.001 };
const MOVES = [
  { ...RULE_4, kind: "split" },
  { ...RULE_4, kind: "leader transfer" },
  // Each split wastes the requests in the store's queue, which is about half of the time until the next.
  { ...RULE_4, kind: "repeated splits", leastGoodput: 0.4 },
  // The start of the new leader's overload misses rule 4.
  { ...RULE_4, kind: "split and transfer", undeterminedShare: 0.0025 },
] as const;

for (const { kind, leastGoodput, undeterminedShare } of MOVES) {
  test(`an overload keeps its goodput, and nearly all writes stay determined: ${kind}`, SLOW, async () => {
    const calls = [];
    for (let seed = 1; seed <= 4; seed++) {
      const scene = overloadOf(seed, kind);
      const run = await runScene(scene, true);
      const goodput = servedRequests(scene, run.calls) / scene.capacity;
      assert.ok(goodput >= leastGoodput, `the goodput of seed ${seed} is ${goodput}`);
      calls.push(...run.calls);
    }
    const { undetermined = 0 } = countOutcomes(calls);
    assert.ok(
      undetermined < calls.length * undeterminedShare,
      `${undetermined} of ${calls.length} are undetermined`,
    );
  });
}

test("plans that do not retry are still sent after their region was only reloaded", SLOW, async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    const client = await open({ dataMode: "raw", timeoutMs: 120_000, attemptTimeoutMs: 1_000 });
    cluster.faults.add({ key: "reload", times: 1 }, fault.regionError({ regionNotFound: {} }));
    const job = Promise.all(
      Array.from(
        { length: BACKLOG },
        (_, index) =>
          client.plan(Rpc.rawGet, {}).toKeys([`key/${index}`], ([key = assert.fail()]) => ({ key })).run(),
      ),
    );
    await sleep(3_000);
    await client.raw.get("reload", { timeoutMs: 10_000 });
    assert.equal((await job).length, BACKLOG);
  }, { stores: 1, storeCapacity: { serviceMs: 10 } });
});

test("a request that is located again records no error in its span", SLOW, async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    const errors: unknown[] = [];
    let spans = 0;
    const span = {
      setAttribute: () => {},
      recordException: (error: unknown) => void errors.push(error),
      end: () => void spans++,
    };
    const { raw } = await open({
      dataMode: "raw",
      timeoutMs: 120_000,
      attemptTimeoutMs: 1_000,
      tracer: { startSpan: () => span, startActiveSpan: (_name, _options, work) => work(span) },
    });
    const job = Promise.all(Array.from({ length: BACKLOG }, (_, index) => raw.put(`key/${index}`, "value")));
    await sleep(3_000);
    await cluster.split("key/5");
    await job;
    assert.ok(spans > 2 * BACKLOG, `${spans} spans`);
    assert.equal(errors.length, 0);
  }, { stores: 1, storeCapacity: { serviceMs: 10 } });
});
