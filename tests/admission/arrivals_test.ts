// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../src/async/operation/call_limit.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { Work } from "../../src/async/operation/work.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { ManualClock, SeededRandom } from "../../src/playground/mod.ts";
import { Admission } from "../../src/rpc/admission/admission.ts";
import { Arrivals } from "../../src/rpc/admission/arrivals.ts";
import { KvGet } from "../../src/rpc/commands/descriptors.ts";
import { exponential } from "./run.ts";

function addCall(arrivals: Arrivals, periodMs: number, now: number): void {
  arrivals.onRequest(periodMs, now);
  arrivals.onCall(0);
}

test("a call with a long timeout does not revive the rate of earlier calls", () => {
  const arrivals = new Arrivals();
  for (let now = 0; now < 1_000; now++) addCall(arrivals, 500, now);
  assert.ok(Math.abs(arrivals.callRate - 1) < 0.01, `${arrivals.callRate}`);
  addCall(arrivals, 30_000, 11_000);
  assert.ok(arrivals.callRate < 0.001, `${arrivals.callRate}`);
});

test("a burst after a pause is a surge long before it amounts to the calls of a usual period", () => {
  const arrivals = new Arrivals();
  for (let now = 0; now < 5_000; now++) {
    addCall(arrivals, 1_000, now);
    arrivals.onInterval(arrivals.callRate, now);
    arrivals.onSustained(1);
  }
  assert.equal(arrivals.isSurge, false);
  for (let call = 0; call < 200; call++) addCall(arrivals, 1_000, 10_000);
  assert.equal(arrivals.isSurge, true);
});

test("the call rate that remains from a burst does not count as sustained", () => {
  const arrivals = new Arrivals();
  addCall(arrivals, 2_000, 0);
  for (let call = 0; call < 1_000; call++) addCall(arrivals, 2_000, 10_000);
  for (let now = 10_200; now <= 12_000; now += 200) {
    arrivals.onInterval(arrivals.callRate, now);
    arrivals.onSustained(200);
  }
  arrivals.endSurge();
  for (let now = 12_000; now < 13_000; now += 5) addCall(arrivals, 2_000, now);
  assert.equal(arrivals.isSurge, true);
});

test("the batches in which a slow PD releases calls are a surge only if more calls have started", () => {
  for (const callsPerMs of [1, 2]) {
    const arrivals = new Arrivals();
    for (let now = 0; now < 5_000; now++) {
      addCall(arrivals, 1_000, now);
      arrivals.onInterval(arrivals.callRate, now);
      arrivals.onSustained(1);
    }
    for (let now = 5_400; now < 8_000; now += 400) {
      arrivals.onRequest(1_000, now);
      for (let ageMs = 400; ageMs > 0; ageMs -= 1 / callsPerMs) arrivals.onCall(ageMs);
      assert.equal(arrivals.isSurge, callsPerMs > 1);
    }
  }
});

test("a surge is detected in a lane whose first request was a retry", () => {
  const arrivals = new Arrivals();
  arrivals.onRequest(1_000, 0);
  arrivals.onInterval(arrivals.callRate, 1);
  // The first interval has no start.
  arrivals.onSustained(Infinity);
  for (let call = 0; call < 200; call++) addCall(arrivals, 1_000, 10);
  assert.equal(arrivals.isSurge, true);
});

test("a transaction is a new call at each store that it reaches", () => {
  const clock = new ManualClock();
  const calls = new CallLimit({ clock, maxPendingCalls: 10, onRejected: assert.fail });
  const admission = new Admission({
    clock,
    calls,
    distanceMs: () => 0,
    pdLatencyMs: () => 0,
    observer: undefined,
    onRejected: assert.fail,
  });
  const deadline = Deadline.after(clock, 1_000);
  const environment = { clock, random: new SeededRandom(1) };
  const operation = new Operation("txn.get", { deadline, environment, work: new Work(deadline) });
  const request = { command: KvGet, operation, attemptTimeoutMs: 1_000, priority: 0, bytes: 0 };
  const [first = 0, ...later] = ["a", "b", "b"].map((address) =>
    admission.lane(address, request).tryAcquire(request, clock.now())?.callRate
  );
  assert.ok(first > 0);
  assert.deepEqual(later, [first, first]);
});

/**
 * Offers random arrivals, and returns whether they were a surge at any time. A store that keeps up has about ten
 * intervals per second.
 */
function offerRandomly(arrivals: Arrivals, random: SeededRandom, phase: Phase): boolean {
  const { from, to, perSecond, keepsUp } = phase;
  let [intervalAt, wasSurge] = [from, false];
  for (let now = from; now < to; now += exponential(random) * 1_000 / perSecond) {
    addCall(arrivals, 1_000, now);
    wasSurge ||= arrivals.isSurge;
    if (!keepsUp || now - intervalAt < 100) continue;
    arrivals.onInterval(arrivals.callRate, now);
    arrivals.onSustained(now - intervalAt);
    intervalAt = now;
  }
  return wasSurge;
}

interface Phase {
  readonly from: number;
  readonly to: number;
  readonly perSecond: number;
  readonly keepsUp: boolean;
}

/** Of 500 light loads, counts those that are a surge in eight seconds of trouble, after a peak of twice their rate. */
function countSurges(rise: number): number {
  let count = 0;
  for (let seed = 1; seed <= 500; seed++) {
    const [arrivals, random] = [new Arrivals(), new SeededRandom(seed)];
    const perSecond = 20 + 60 * random.next();
    offerRandomly(arrivals, random, { from: 0, to: 3_000, perSecond: 2 * perSecond, keepsUp: true });
    offerRandomly(arrivals, random, { from: 3_000, to: 20_000, perSecond, keepsUp: true });
    const trouble = { from: 20_000, to: 28_000, perSecond: rise * perSecond, keepsUp: false };
    count += Number(offerRandomly(arrivals, random, trouble));
  }
  return count;
}

test("at most 15% of unchanged random loads become a surge by chance during trouble", () => {
  const count = countSurges(1);
  assert.ok(count <= 75, `${count}`);
});

test("a random load that doubles is a surge, once an earlier peak has been forgotten", () => {
  assert.equal(countSurges(2), 500);
});
