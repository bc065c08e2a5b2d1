// SPDX-License-Identifier: Apache-2.0
// The start of an overload. Clients with different loads and timeouts start their limits at different times, and the
// first to yield still waits behind the queue of the others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene, WORKLOADS } from "./scene.ts";

function unequalClients(seed: number): Scene {
  const draw = new Draw(seed);
  const clients = Array.from({ length: draw.int(2, 5) }, () => true);
  const capacity = draw.log(90, 220);
  const offered = draw.between(1.5, 2);
  const rate = offered * capacity / WORKLOADS.optimistic.requests / clients.length;
  const period = { from: 0, to: 4_000 };
  return {
    ...{ seed, clients, capacity, offered, ...period, theme: "overload", disturbance: undefined },
    ...{ roundTripMs: draw.log(0.5, 5), jitter: 0.2, variability: 0, hasRandomArrivals: false },
    stores: [{ serviceMs: 4_000 / capacity, concurrency: 4 }],
    loads: clients.map((_, client) => ({
      ...{ role: "main", client, ...period, workload: "optimistic", valueBytes: 20, callbackMs: 0 },
      timeoutMs: draw.log(1_900, 2_300),
      pace: { rate: rate * draw.log(0.6, 1.6) },
    })),
  };
}

test("the first client to yield does not send writes that would time out", { timeout: 300_000 }, async () => {
  const outcomes: string[] = [];
  for (let seed = 1; seed <= 16; seed++) {
    outcomes.push(...(await runScene(unequalClients(seed), true)).calls.map(({ outcome }) => outcome));
  }
  const undetermined = outcomes.filter((outcome) => outcome === "undetermined").length;
  assert.ok(undetermined < outcomes.length / 1_000, `${undetermined} of ${outcomes.length}`);
});

for (let seed = 1; seed <= 6; seed++) {
  test(`a store that slows down under an unchanged load is limited once writes time out (seed ${seed})`, {
    timeout: 300_000,
  }, async () => {
    const draw = new Draw(seed);
    const timeoutMs = draw.log(800, 5_000);
    const capacity = draw.log(200, 600) * 1_000 / timeoutMs;
    const period = { from: 0, to: 12 * timeoutMs };
    const slowdown = draw.log(2, 4);
    const { calls } = await runScene({
      ...{ seed, clients: [true], capacity, offered: 0.75, ...period, theme: "free" },
      ...{ roundTripMs: draw.log(0.5, 20), jitter: 0.1, variability: 0, hasRandomArrivals: seed % 2 === 0 },
      stores: [{ serviceMs: 4_000 / capacity, concurrency: 4 }],
      loads: [{
        ...{ role: "main", client: 0, ...period, workload: "raw put", valueBytes: 20, callbackMs: 0 },
        ...{ timeoutMs, pace: { rate: 0.75 * capacity } },
      }],
      disturbance: { kind: "slow store", from: 3 * timeoutMs, to: period.to, slowdown, delayMs: 0 },
    }, true);
    assert.ok(calls.some(({ outcome }) => outcome === "overloaded"));
    // Rule 1 wins until the first timeout, because `ramp_test.ts` has scenes that look the same and lose no call.
    const undetermined = calls.filter(({ outcome }) => outcome === "undetermined");
    const limitedAt = (undetermined[0]?.endedAt ?? 0) + timeoutMs / 4;
    assert.equal(undetermined.filter(({ startedAt }) => startedAt > limitedAt).length, 0);
    const later = calls.filter(({ endedAt }) => endedAt > period.to - 4 * timeoutMs && endedAt < period.to);
    assert.ok(countOk(later) >= 0.8 * capacity / slowdown * 4 * timeoutMs / 1_000, `${countOk(later)}`);
  });
}

for (let seed = 1; seed <= 8; seed++) {
  test(`a mild overload does not make writes time out again and again (seed ${seed})`, {
    timeout: 300_000,
  }, async () => {
    const draw = new Draw(seed);
    const timeoutMs = draw.log(800, 4_000);
    const clients = Array.from({ length: draw.int(1, 6) }, () => true);
    const offered = draw.between(1.15, 1.4);
    const slowdown = draw.between(2, 4);
    const rate = offered * draw.log(100, 200) * 1_000 / timeoutMs;
    const capacity = rate / offered * slowdown;
    const from = 3 * timeoutMs;
    // The first writes time out when the queue reaches the timeout, because a neighbor's queue might have stopped short.
    const limitedAt = from + timeoutMs / (offered - 1) + 3 * timeoutMs;
    const period = { from: 0, to: limitedAt + 8 * timeoutMs };
    const pace = { rate: rate / clients.length };
    const load = { ...LOAD, ...period, workload: "write", timeoutMs, pace } as const;
    const loads = clients.map((_, client) => ({ ...load, client }));
    const { calls } = await runScene({
      ...sceneOf({ seed, clients, capacity, roundTripMs: draw.log(0.5, 20), loads }),
      ...{ offered, jitter: 0.1, hasRandomArrivals: false },
      disturbance: { kind: "slow store", from, to: period.to, slowdown, delayMs: 0 },
    }, true);
    const later = calls.filter(({ startedAt }) => startedAt > limitedAt);
    assert.equal(later.filter(({ outcome }) => outcome === "undetermined").length, 0);
    assert.ok(countOk(later) >= 0.8 * later.length / offered, `${countOk(later)} of ${later.length}`);
  });
}

for (let seed = 1; seed <= 6; seed++) {
  test(`the clients of a store that slows down do not flood it in turns (seed ${seed})`, {
    timeout: 300_000,
  }, async () => {
    const clients = Array.from({ length: 8 }, () => true);
    const load = {
      ...LOAD,
      workload: "raw put",
      timeoutMs: 1_000,
      from: 0,
      to: 18_000,
      pace: { rate: 30 },
    } as const;
    const loads = clients.map((_, client) => ({ ...load, client }));
    const { calls } = await runScene({
      ...sceneOf({ seed, clients, capacity: 480, roundTripMs: 1, loads }),
      disturbance: { kind: "slow store", from: 3_000, to: load.to, slowdown: 4, delayMs: 0 },
    }, true);
    const later = calls.filter(({ startedAt }) => startedAt > 8_000);
    const undetermined = later.filter(({ outcome }) => outcome === "undetermined").length;
    assert.ok(undetermined < later.length / 1_000, `${undetermined} of ${later.length}`);
    assert.ok(countOk(later) >= 0.8 * later.length / 2, `${countOk(later)} of ${later.length}`);
  });
}
