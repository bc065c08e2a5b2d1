// SPDX-License-Identifier: Apache-2.0
// Sequences that the generated scenes do not reach.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Work } from "../../src/async/operation/work.ts";
import { ManualClock } from "../../src/playground/mod.ts";
import { Budget } from "../../src/rpc/admission/budget.ts";
import { Estimator } from "../../src/rpc/admission/estimator.ts";
import { Flow, type Sample } from "../../src/rpc/admission/flow.ts";
import { FormerLoad } from "../../src/rpc/admission/former_load.ts";
import { Lag } from "../../src/rpc/admission/lag.ts";
import { Limit } from "../../src/rpc/admission/limit.ts";
import type { Attempt } from "../../src/rpc/admission/silence.ts";
import { SteadyState } from "../../src/rpc/admission/steady_state.ts";
import { TransactionProfile } from "../../src/rpc/admission/transaction_profile.ts";
import { Window } from "../../src/rpc/admission/window.ts";
import { KvGet, RawGet } from "../../src/rpc/commands/descriptors.ts";

const NO_BACKLOG = {
  demand: 0,
  pending: 0,
  cleanup: 0,
  isLate: false,
  isShedding: false,
  hasRejected: false,
  isLivelocked: false,
  hasFixedCallers: false,
  roundTrips: 1,
};

function limitOf(estimator: Estimator, { budget, otherLane }: Window): Limit {
  return new Limit({ estimator, budget, otherLane, formerLoad: new FormerLoad() }, 0);
}

function windowWith(inFlight: number): { estimator: Estimator; window: Window; request: Sample & Attempt } {
  const estimator = new Estimator(() => 0, () => 0);
  const window = new Window(estimator, new ManualClock(), () => false);
  const flow = new Flow(false, false);
  const request = {
    flow,
    timeoutMs: 1_000,
    command: RawGet,
    regionId: 1n,
    sequence: 1,
    sentAt: 0,
    load: 1,
    otherLoad: 0,
    flowLoad: 1,
    servedBefore: 0,
    callRate: 0,
  };
  window.budget.add(1_000, 0, 0);
  for (let count = 0; count < inFlight; count++) estimator.onSent(flow, 0);
  return { estimator, window, request };
}

test("a short budget expires in a lane that sees only cleanup", () => {
  const budget = new Budget();
  budget.add(20, 1, 0);
  budget.addCleanup(5_000, 100);
  assert.equal(budget.ms, 20);
  budget.addCleanup(5_000, 3_000);
  assert.equal(budget.ms, 5_000);
});

test("cleanup does not set the budget while calls that are late at the base keep arriving", () => {
  const budget = new Budget();
  budget.add(500, 1, 0);
  for (let now = 100; now < 10_000; now += 100) {
    budget.add(500, 700, now);
    budget.addCleanup(5_000, now);
    assert.equal(budget.ms, 500);
  }
});

test("a call that is late at the base sets the budget only if no other has done so recently", () => {
  const budget = new Budget();
  budget.add(3_000, 700, 0);
  budget.add(500, 700, 4_000);
  assert.equal(budget.ms, 3_000);
  budget.add(500, 700, 6_000);
  assert.equal(budget.ms, 500);
});

test("one very short call does not keep the budget of those that are late at the base", () => {
  const budget = new Budget();
  for (let now = 0; now < 10_000; now += 100) budget.add(now === 5_000 ? 2 : 500, 700, now);
  assert.equal(budget.ms, 500);
});

test("bursts with idle time between them are not a steady state", () => {
  const steady = new SteadyState();
  const estimator = Object.assign(new Estimator(() => 0, () => 0), { intervalMs: 30_000, latencyMs: 100 });
  for (let burst = 0; burst < 3; burst++) steady.observe(estimator, 1_000, 1_000);
  assert.equal(steady.matches(1_000, 100), false);
});

test("the first request of a transaction does not make the earlier ones look shorter", () => {
  const profile = new TransactionProfile();
  const run = (startedAt: number, roundTrips: number): void => {
    const work = new Work({ startedAt, at: startedAt + 1_000 });
    for (let count = 0; count < roundTrips; count++) {
      work.idleSince = startedAt;
      profile.onRequest(work, KvGet, 1, startedAt);
    }
  };
  for (let count = 0; count < 20; count++) run(0, 4);
  run(500, 1);
  assert.equal(Math.round(profile.roundTrips()), 4);
  run(2_000, 1);
  assert.equal(profile.roundTrips(), 1);
});

test("a store that has fallen behind stays so while its pending requests increase", () => {
  const lag = new Lag();
  const estimator = new Estimator(() => 0, () => 0);
  // Growth counts only if the call rate has risen.
  estimator.arrivals.onCall(0);
  const observe = (inFlight: number, load: number, keepsUp: boolean, pending = inFlight): boolean => {
    const estimates = { inFlight, load, latencyMs: load, rate: 1, usualRate: 1 };
    lag.observe(Object.assign(estimator, estimates), { keepsUp, pending }, 1_000, 0);
    return lag.isFallingBehind;
  };
  assert.deepEqual([100, 150, 200].map((load) => observe(2 * load, load, false)), [false, false, true]);
  assert.equal(observe(500, 200, true), true);
  assert.equal(observe(200, 200, true, 500), true);
  assert.equal(observe(200, 200, true), false);
});

test("a full window of the minimum size can become silent", () => {
  const { estimator, window, request } = windowWith(8);
  estimator.onEnded(request);
  window.onTimeout(request, 1_000);
  assert.equal(window.state, "silent");
});

test("the latency of a light load counts as a queue for eight budgets after a timeout among many", () => {
  const { estimator, window, request } = windowWith(4);
  Object.assign(estimator, { latencyMs: 300, baseMs: 200, load: 4, rate: 4 / 300, intervalMs: 60 });
  const stateAt = (now: number): string => {
    window.onInterval(NO_BACKLOG, now);
    return window.state;
  };
  const timeOutWith = (inFlight: number, now: number): void => {
    estimator.inFlight = inFlight;
    window.onTimeout(request, now);
    estimator.inFlight = 4;
  };
  timeOutWith(7, 500);
  assert.equal(stateAt(600), "open");
  timeOutWith(8, 1_000);
  assert.deepEqual([1_300, 8_900, 9_100].map(stateAt), ["queued", "queued", "open"]);
});

test("requests that spent much of their timeout elsewhere do not start a silence", () => {
  const { window, request } = windowWith(32);
  window.onTimeout(request, 600);
  assert.equal(window.state, "open");
});

test("a response that overtakes a burst does not prove that the store can serve it", () => {
  const { window, request } = windowWith(32);
  const sample = { ...request, load: 32, flowLoad: 32 };
  sample.flow.onServed(sample, 250, false, 250);
  window.onServed(sample, 250);
  assert.equal(window.size, 4);
});

test("a backlog without any timeout waits for responses after a silence", () => {
  const { estimator, window, request } = windowWith(32);
  window.onTimeout(request, 1_000);
  window.onResponse(request, 1_500);
  estimator.latencyMs = 500;
  assert.equal(window.nextSendAt({ ...request, timeoutMs: Infinity }, 1_500, Infinity), Infinity);
});

test("a silence sends one request to each of a few other regions", () => {
  const { window, request } = windowWith(32);
  window.onTimeout(request, 1_000);
  const sent = [];
  for (let index = 0; index < 100; index++) {
    const attempt = { ...request, regionId: BigInt(index >> 1) };
    if (!window.sendsAhead(attempt, false, 1_000)) continue;
    window.onSent(attempt, 1_000);
    sent.push(attempt.regionId);
  }
  assert.deepEqual(sent, [0n, 2n, 3n, 4n, 5n, 6n, 7n]);
});

test("a silent window that is full paces the requests that it would spare", () => {
  const { estimator, window, request } = windowWith(32);
  estimator.latencyMs = 900;
  window.onTimeout(request, 1_000);
  const read = { ...request, flow: new Flow(false, false), timeoutMs: 5_000 };
  while (read.flow.inFlight < 100 && window.sendsAhead(read, true, 1_000)) {
    window.onSent(read, 1_000);
    estimator.onSent(read.flow, 1_000);
  }
  assert.equal(read.flow.inFlight, window.size + 1);
});

test("the flows adopt a latency that changes in every interval", () => {
  const { estimator, window } = windowWith(0);
  const { base } = estimator.flow(RawGet);
  const measure = (latencyMs: number, rate: number, now: number): void => {
    Object.assign(estimator, { latencyMs, rate, sentAt: now - latencyMs, intervalMs: 100 });
    base.observe({ latencyMs, load: 1, pauseMs: 0 }, estimator, false);
  };
  measure(1, 1, 0);
  const limit = limitOf(estimator, window);
  let highestBaseMs = 0;
  for (let interval = 1; interval <= 100; interval++) {
    measure(interval % 2 === 0 ? 500 : 800, 0.01, 100 * interval);
    limit.onInterval(100 * interval);
    highestBaseMs = Math.max(highestBaseMs, base.ms);
  }
  assert.ok(highestBaseMs >= 500, `${highestBaseMs}`);
});

for (const [name, latenciesMs] of [["stays the same", [700]], ["keeps changing", [650, 900]]] as const) {
  test(`drains do not close a small window if its latency ${name}`, () => {
    const { estimator, window } = windowWith(0);
    Object.assign(estimator, { latencyMs: 700, rate: 0.05, intervalMs: 100 });
    const limit = limitOf(estimator, window);
    const backlog = { ...NO_BACKLOG, pending: 1_000, isShedding: true, hasRejected: true };
    const sizes: number[] = [];
    for (let now = 100; now <= 60_000; now += 100) {
      const latencyMs = latenciesMs[Math.floor(now / 500) % latenciesMs.length] ?? 0;
      const rate = Math.min(0.05, (sizes.at(-7) ?? Infinity) / latencyMs);
      Object.assign(estimator, { latencyMs, rate, sentAt: now - latencyMs });
      limit.onInterval(now);
      limit.drainIfDue(backlog, now, now);
      sizes.push(Math.ceil(limit.size));
    }
    const closed = sizes.filter((size) => size <= 2).length / sizes.length;
    assert.ok(closed < 0.4, `${closed}`);
  });
}

test("a base that rises from the start settles at its lowest value", () => {
  const { estimator, window } = windowWith(0);
  for (let ms = 300; ms < 900; ms += 50) {
    Object.assign(estimator, { latencyMs: ms, baseMs: ms, intervalMs: 50 });
    window.onInterval(NO_BACKLOG, ms);
  }
  assert.equal(estimator.floorMs, 300);
});

test("the first calls of many callers do not count as a sustained rate", () => {
  const { estimator, estimator: { arrivals }, window } = windowWith(0);
  const backlog = {
    demand: 0,
    cleanup: 0,
    isLate: false,
    isShedding: false,
    hasRejected: false,
    isLivelocked: false,
    hasFixedCallers: false,
    roundTrips: 1,
  };
  let now = 0;
  const arrive = (calls: number): void => {
    arrivals.onRequest(2_000, now);
    for (let call = 0; call < calls; call++) arrivals.onCall(0);
  };
  // The store serves one call per millisecond, and the base has followed its latency.
  for (const [callers, endsAt] of [[10, 6_000], [1_800, 7_000]] as const) {
    arrive(callers);
    Object.assign(estimator, { inFlight: callers, latencyMs: callers, baseMs: callers, intervalMs: 100 });
    for (; now < endsAt; now += 100) {
      arrive(100);
      arrivals.onInterval(arrivals.callRate, now);
      window.onInterval({ ...backlog, pending: callers }, now);
    }
  }
  arrivals.endSurge();
  for (; now < 9_000; now += 100) arrive(150);
  assert.equal(arrivals.isSurge, true);
});

test("the responses of another flow end a silence once the silent flow has been idle for a budget", () => {
  const { estimator, window, request } = windowWith(8);
  const stateAfterResponse = (sentAt: number): string => {
    window.onResponse({ ...request, flow: new Flow(false, false), sentAt }, sentAt + 1);
    return window.state;
  };
  window.onTimeout(request, 1_000);
  assert.equal(stateAfterResponse(2_500), "silent");
  window.onTimeout(request, 3_000);
  while (estimator.inFlight > 0) estimator.onEnded(request);
  assert.deepEqual([stateAfterResponse(3_500), stateAfterResponse(4_100)], ["silent", "open"]);
});

test("a silent flow with nothing in flight is probed at once, even after the probe of another flow", () => {
  const { estimator, window, request } = windowWith(8);
  window.onTimeout(request, 1_000);
  while (estimator.inFlight > 0) estimator.onEnded(request);
  const other = { ...request, flow: new Flow(false, false) };
  estimator.onSent(other.flow, 1_000);
  window.onSent(other, 1_000);
  assert.equal(window.nextSendAt(request, 1_000, 1_000), -Infinity);
  estimator.onSent(request.flow, 1_000);
  assert.ok(window.nextSendAt(request, 1_000, 1_000) > 1_000);
});
