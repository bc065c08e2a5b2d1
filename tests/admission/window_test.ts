// SPDX-License-Identifier: Apache-2.0
// Sequences that the generated scenes do not reach.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../src/playground/mod.ts";
import { Budget } from "../../src/rpc/admission/budget.ts";
import { Estimator } from "../../src/rpc/admission/estimator.ts";
import { Flow, type Sample } from "../../src/rpc/admission/flow.ts";
import type { Attempt } from "../../src/rpc/admission/silence.ts";
import { SteadyState } from "../../src/rpc/admission/steady_state.ts";
import { Window } from "../../src/rpc/admission/window.ts";
import { RawGet } from "../../src/rpc/commands/descriptors.ts";

function windowWith(inFlight: number): { estimator: Estimator; window: Window; request: Sample & Attempt } {
  const estimator = new Estimator(() => 0);
  const window = new Window(estimator, new ManualClock());
  const flow = new Flow(false, false);
  const request = {
    flow,
    timeoutMs: 1_000,
    command: RawGet,
    regionId: 1n,
    sequence: 1,
    sentAt: 0,
    load: 1,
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

test("bursts with idle time between them are not a steady state", () => {
  const steady = new SteadyState();
  const estimator = Object.assign(new Estimator(() => 0), { intervalMs: 30_000, latencyMs: 100 });
  for (let burst = 0; burst < 3; burst++) steady.observe(estimator, 1_000, 1_000);
  assert.equal(steady.matches(1_000, 100), false);
});

test("a full window of the minimum size can become silent", () => {
  const { estimator, window, request } = windowWith(8);
  estimator.onEnded(request);
  window.onTimeout(request, 1_000);
  assert.equal(window.state, "silent");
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
