// SPDX-License-Identifier: Apache-2.0
// A nearly empty window measures only some of its requests. The stores of `drawScene()` are too slow for that.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../src/async/operation/call_limit.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { Work } from "../../src/async/operation/work.ts";
import { systemRandom } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { TikvError } from "../../src/errors.ts";
import { ManualClock } from "../../src/playground/mod.ts";
import { Admission } from "../../src/rpc/admission/admission.ts";
import type { Lane } from "../../src/rpc/admission/lane.ts";
import type { AdmissionRequest, Permit } from "../../src/rpc/admission/lane_request.ts";
import { Sampler } from "../../src/rpc/admission/sampler.ts";
import { HIGH_PRIORITY } from "../../src/rpc/commands/context.ts";
import { RawGet, RawScan } from "../../src/rpc/commands/descriptors.ts";
import { findBreaches } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Load, type Scene } from "./scene.ts";

const TIMEOUT_MS = 1_000;
const SERVED = { error: "" };

/** A lane whose requests the test sends and settles. */
class Store {
  readonly clock = new ManualClock();
  readonly lane: Lane;
  joined = 0;
  readonly #mayJoin: boolean;

  constructor(mayJoin = true) {
    const { clock } = this;
    const admission = new Admission({
      ...{ clock, observer: undefined, distanceMs: () => 1, pdLatencyMs: () => 1 },
      calls: new CallLimit({ clock, maxPendingCalls: 1_000, onRejected: () => {} }),
      onRejected: () => {},
    });
    this.lane = admission.lane("store", this.request());
    this.#mayJoin = mayJoin;
  }

  request({ timeoutMs = TIMEOUT_MS, work = undefined as Work | undefined } = {}): AdmissionRequest {
    const environment = { clock: this.clock, random: systemRandom };
    const deadline = Deadline.after(this.clock, timeoutMs);
    const operation = new Operation("raw.get", { deadline, environment, work });
    return { command: RawGet, operation, attemptTimeoutMs: TIMEOUT_MS, priority: undefined, bytes: 0 };
  }

  /** Returns the permits of these requests, as far as they have one. */
  send(count: number): Permit[] {
    return Array.from({ length: count }, () => {
      const request = this.request();
      if (this.#mayJoin && this.joins(request)) return [];
      const permit = this.lane.tryAcquire(request, this.clock.now());
      if (permit === undefined) return [];
      permit.isInChannel = true;
      return [permit];
    }).flat();
  }

  joins(request: AdmissionRequest): boolean {
    const hasJoined = this.lane.sampler.tryJoin(request, this.clock.now());
    this.joined += Number(hasJoined);
    return hasJoined;
  }

  async serve(rounds: number, callers: number, latencyMs: number): Promise<this> {
    for (let round = 0; round < rounds; round++) {
      const permits = this.send(callers);
      await this.clock.advance(latencyMs);
      for (const permit of permits) permit.settle(false, SERVED);
    }
    return this;
  }
}

function assertNear(actual: number, expected: number): void {
  assert.ok(Math.abs(actual / expected - 1) < 0.05, `${actual} instead of ${expected}`);
}

for (let seed = 1; seed <= 8; seed++) {
  test(`groups give the same rates, latency and size as single requests (seed ${seed})`, async () => {
    const draw = new Draw(seed);
    const [callers, latencyMs] = [draw.int(8, 30), draw.log(0.5, 5)];
    const [grouped, single] = [new Store(), new Store(false)];
    for (const store of [grouped, single]) await store.serve(1_500 / latencyMs, callers, latencyMs);
    assert.ok(grouped.joined > 1_500 / latencyMs * callers / 2, `${grouped.joined} joined`);
    const [actual = [], expected = []] = [grouped, single].map(({ lane: { estimator, window } }) => {
      return [estimator.usualRate, estimator.arrivals.callRate, estimator.latencyMs, window.size];
    });
    for (const [index, value] of expected.entries()) assertNear(actual[index] ?? 0, value);
  });

  test(`no request stays in flight, however and whenever the groups end (seed ${seed})`, async () => {
    const draw = new Draw(seed);
    const store = await new Store().serve(200, 20, 1);
    const { estimator } = store.lane;
    const pending: Permit[] = [];
    const end = (permit: Permit): void => {
      if (draw.chance(0.8)) permit.settle(false, SERVED);
      else if (draw.chance(0.4)) permit.settle(false, { regionError: {} });
      else if (draw.chance(0.5)) permit.settle(true, new TikvError("timeout", "No response"));
      else permit.release();
    };
    store.joined = 0;
    for (let step = 0; step < 5_000; step++) {
      // The oldest requests become stragglers.
      if (draw.chance(0.3)) pending.push(...store.send(draw.int(1, 40)));
      else pending.splice(-draw.int(1, 4), 1).forEach(end);
      if (draw.chance(0.3)) await store.clock.advance(draw.log(0.01, 2));
      assert.ok(estimator.inFlight >= 0);
    }
    pending.forEach(end);
    assert.ok(store.joined > 5_000, `${store.joined} joined`);
    assert.deepEqual([estimator.inFlight, estimator.flow(RawGet).inFlight], [0, 0]);
  });
}

test("only a similar request joins a group", async () => {
  const store = await new Store().serve(200, 20, 1);
  store.send(1);
  const retry = store.request();
  retry.operation.attempts++;
  const others = {
    retry,
    "less time": store.request({ timeoutMs: TIMEOUT_MS / 2 }),
    "longer work": store.request({ work: new Work() }),
    "other command": { ...store.request(), command: RawScan },
    "other priority": { ...store.request(), priority: HIGH_PRIORITY },
  };
  for (const [name, request] of Object.entries(others)) assert.equal(store.joins(request), false, name);
  assert.equal(store.joins(store.request()), true);
  await store.clock.advance(0.5);
  assert.equal(store.joins(store.request()), false, "too late");
});

test("a store that stops responding gets only a small part of its window without a permit", async () => {
  const store = await new Store().serve(200, 20, 1);
  const { size } = store.lane.window;
  store.joined = 0;
  const permits = store.send(Math.floor(size / 2));
  assert.ok(store.joined > 0 && store.joined < size * 0.04, `${store.joined} of ${size}`);
  assert.equal(store.lane.estimator.inFlight, permits.length + store.joined);
});

const TROUBLES = ["overload", "burst", "latency step", "slow region", "frozen store"] as const;

function drawFastScene(seed: number, trouble: typeof TROUBLES[number]): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 1_000);
  const perTimeout = draw.log(3_000, 4_000);
  const capacity = perTimeout * 1_000 / timeoutMs;
  const [from, to] = [1.5 * timeoutMs, 4.5 * timeoutMs];
  const main = { ...LOAD, workload: draw.pick(["raw get", "raw put"]), timeoutMs, from, to };
  const usual = { rate: capacity * draw.between(0.45, 0.6) };
  const loads: Load[] = [
    { ...main, role: "before", from: 0, to: from, pace: usual },
    { ...main, pace: trouble === "overload" ? { rate: capacity * draw.between(1.5, 2) } : usual },
  ];
  if (trouble === "burst") {
    loads.push({ ...main, to: from + 1, pace: { rate: perTimeout * draw.between(0.3, 0.6) * 1_000 } });
  }
  const scene = {
    ...sceneOf({ seed, capacity, clients: [true], roundTripMs: draw.log(0.5, 8), loads }),
    from,
  };
  // The last client of an overload is the one that connects later.
  if (trouble === "overload") return { ...scene, theme: "overload", clients: [true, true] };
  if (trouble === "burst") return scene;
  const delayMs = timeoutMs * draw.between(0.1, 0.8);
  return { ...scene, disturbance: { kind: trouble, from, to: from + delayMs, delayMs, slowdown: 1 } };
}

for (const [index, trouble] of TROUBLES.entries()) {
  for (const seed of [2 * index + 1, 2 * index + 2]) {
    test(`the contract holds if trouble begins in a nearly empty window (${trouble}, seed ${seed})`, {
      timeout: 300_000,
    }, async () => {
      const scene = drawFastScene(seed, trouble);
      const { tryJoin } = Sampler.prototype;
      let joined = 0;
      Sampler.prototype.tryJoin = function (request, now): boolean {
        const hasJoined = tryJoin.call(this, request, now);
        joined += Number(hasJoined);
        return hasJoined;
      };
      const on = await runScene(scene, true).finally(() => Sampler.prototype.tryJoin = tryJoin);
      assert.ok(joined > 500, `${joined} joined`);
      assert.deepEqual(findBreaches({ scene, on, off: await runScene(scene, false) }), []);
    });
  }
}
