// SPDX-License-Identifier: Apache-2.0
// A fixed number of callers replaces each rejected call, so its rejections could sustain themselves. In most scenes,
// the trouble begins before the callers have reached a steady state.

import assert from "node:assert/strict";
import { test } from "node:test";
import { FixedCallers } from "../../src/rpc/admission/fixed_callers.ts";
import { RANKS, type Waiter } from "../../src/rpc/admission/waiter.ts";
import { countOk, medianLatency } from "./contract.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene, type Workload, WORKLOADS } from "./scene.ts";
import { StoreMix } from "./store_mix.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const TROUBLES = ["more callers", "spike", "frozen store", "slow store", "latency step"] as const;

class Pool extends StoreMix {
  readonly workload: Workload = this.draw.pick(["raw put", "write", "optimistic", "long"]);

  constructor(seed: number, timeouts: number) {
    super(seed, (draw) => ({ timeoutMs: draw.log(600, 3_000), perTimeout: draw.log(120, 300), timeouts }));
  }

  /**
   * Callers that have time, and trouble that ends within three timeouts.
   * @param sizes the range of the part of their timeout that they need
   */
  troubled(clients: number, sizes: readonly [number, number] = [0.4, 0.65]): Scene {
    const { draw, timeoutMs, workload } = this;
    const size = draw.between(...sizes) / clients;
    const trouble = draw.pick(TROUBLES);
    const excess = draw.log(1.5, 4) / clients;
    const from = draw.between(0, 1);
    const to = from + draw.between(1, 2);
    const loads = [this.callers(workload, size)];
    if (trouble === "more callers") loads.push(this.callers(workload, excess, from, to));
    if (trouble === "spike") loads.push(this.calls(workload, excess, from, to));
    const scene = {
      ...this.scene(
        Array.from({ length: clients }, (_, client) => loads.map((load) => ({ ...load, client }))).flat(),
      ),
      clients: Array(clients).fill(true),
    };
    if (trouble === "more callers" || trouble === "spike") return scene;
    const period = { from: from * timeoutMs, to: to * timeoutMs };
    return { ...scene, disturbance: { kind: trouble, ...period, delayMs: timeoutMs, slowdown: 4 } };
  }
}

/**
 * Compares the calls that start after `calmAt` with those of the same clients with admission control off.
 * @param mayReject whether to compare only the successes
 */
async function assertRecovers(scene: Scene, calmAt: number, mayReject = false): Promise<void> {
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  const [calls = [], oracle = []] = [on, off].map((run) =>
    run.calls.filter(({ load, startedAt }) => scene.clients[load.client] && startedAt > calmAt)
  );
  // Each caller has one call that could start on either side of `calmAt`.
  const spanning = on.calls.filter(({ load, startedAt, endedAt }) =>
    scene.clients[load.client] && startedAt <= calmAt && endedAt > calmAt
  );
  assert.ok(
    countOk(calls) + spanning.length >= 0.95 * countOk(oracle) &&
      (mayReject || calls.length - countOk(calls) <= oracle.length - countOk(oracle)),
    describeComparison({ scene, on, off }),
  );
}

for (let seed = 1; seed <= 24; seed++) {
  test(`callers that have time all succeed again after trouble (seed ${seed})`, SLOW, async () => {
    const pool = new Pool(seed, 8);
    // The calls of the trouble are pending for another timeout, and the callers must then stay the same for a while.
    await assertRecovers(pool.troubled(1), 5 * pool.timeoutMs);
  });
}

/** These pools of transactions keep being rejected; see "Where it falls short" in the manual. */
const KNOWN_MISSES = [406, 416];

for (let seed = 401; seed <= 416; seed++) {
  test(
    `callers that need most of their timeout succeed again after trouble (seed ${seed})`,
    SLOW,
    async () => {
      const pool = new Pool(seed, 12);
      await assertRecovers(pool.troubled(1, [0.78, 0.9]), 8 * pool.timeoutMs, KNOWN_MISSES.includes(seed));
    },
  );
}

// The order is tried in vain while the callers barely fit, which must not delay it once they have plenty of time.
for (let seed = 1; seed <= 16; seed++) {
  test(`callers succeed again soon after their number is reduced (seed ${seed})`, SLOW, async () => {
    const mix = new StoreMix(
      seed * 7_919,
      (draw) => ({ timeoutMs: draw.log(600, 3_000), perTimeout: draw.log(60, 150), timeouts: 22 }),
    );
    const { draw, timeoutMs } = mix;
    const workload = draw.pick(["raw put", "raw get", "write"]);
    const scene = mix.scene([
      mix.callers(workload, 0.6),
      mix.callers(workload, draw.between(0.28, 0.4), 0, 14),
      mix.calls(workload, 2, 0, 1.5),
    ]);
    await assertRecovers({ ...scene, variability: draw.between(0, 1) }, 18 * timeoutMs);
  });
}

for (let seed = 41; seed <= 48; seed++) {
  test(
    `repeated spikes do not delay the recovery of callers that have time (seed ${seed})`,
    SLOW,
    async () => {
      const pool = new Pool(seed, 28);
      const { workload, draw } = pool;
      const gap = draw.between(3, 4);
      const spikes = [0, 1, 2, 3, 4].map((index) => pool.calls(workload, 2, index * gap, index * gap + 0.8));
      const scene = pool.scene([pool.callers(workload, draw.between(0.5, 0.62)), ...spikes]);
      await assertRecovers(scene, (4 * gap + 5) * pool.timeoutMs);
    },
  );
}

for (let seed = 101; seed <= 112; seed++) {
  test(`the callers of several clients succeed again after trouble (seed ${seed})`, SLOW, async () => {
    const pool = new Pool(seed, 18);
    await assertRecovers(pool.troubled(pool.draw.int(2, 3)), 14 * pool.timeoutMs);
  });
}

for (let seed = 1010; seed <= 1021; seed++) {
  test(`callers regain their share beside a client that never yields (seed ${seed})`, SLOW, async () => {
    const pool = new Pool(seed, 18);
    await assertRecovers({ ...pool.troubled(2), clients: [true, false] }, 14 * pool.timeoutMs);
  });
}

// The latency still rises in the last period before the trouble, which must nevertheless count as a steady state.
for (const seed of [1, 2, 3, 4, 10]) {
  test(`callers recover from trouble soon after a neighbor has joined (seed ${seed})`, SLOW, async () => {
    const mix = new StoreMix(
      seed * 7_919,
      (draw) => ({ timeoutMs: draw.log(1_000, 5_000), perTimeout: draw.log(60, 110), timeouts: 12 }),
    );
    const { draw, timeoutMs } = mix;
    const workload = draw.pick(["raw put", "write", "raw get"]);
    const [size, ownShare, from] = [draw.between(0.7, 0.9), draw.between(0.45, 0.7), draw.between(3.1, 4.1)];
    const neighbor = { ...mix.callers(workload, size * (1 - ownShare), 2), client: 1 };
    const scene = mix.scene([mix.callers(workload, size * ownShare), neighbor]);
    const period = { from: from * timeoutMs, to: (from + draw.between(0.5, 1)) * timeoutMs };
    const step = { ...period, delayMs: timeoutMs * draw.between(0.4, 1.2), slowdown: 1 };
    await assertRecovers(
      { ...scene, clients: [true, false], disturbance: { kind: "latency step", ...step } },
      8 * timeoutMs,
    );
  });
}

// If the calls of an overload arrive at equal intervals, it also has a constant number of pending calls.
for (let seed = 201; seed <= 216; seed++) {
  test(`a mild overload keeps its goodput, and serves most calls early (seed ${seed})`, SLOW, async () => {
    const pool = new Pool(seed, 14);
    const { workload, timeoutMs, perTimeout } = pool;
    const load = pool.calls(workload, pool.draw.between(1.3, 1.9));
    const { calls } = await runScene({ ...pool.scene([load]), hasRandomArrivals: seed % 4 === 0 }, true);
    const successes = calls.filter(({ outcome, endedAt }) =>
      outcome === "ok" && endedAt > 4 * timeoutMs && endedAt < load.to
    );
    const goodput = successes.length * WORKLOADS[workload].requests / (10 * perTimeout);
    const ms = medianLatency(successes);
    assert.ok(goodput >= 0.9 && ms < timeoutMs / 2, `goodput ${goodput}, ${ms} ms of ${timeoutMs}`);
  });
}

// In order, the transactions on one key time out, and the writes behind them are then sent too late.
for (let seed = 301; seed <= 308; seed++) {
  test(
    `callers of which some cannot succeed in order rarely get that order (seed ${seed})`,
    SLOW,
    async () => {
      const pool = new Pool(seed, 24);
      const writers = pool.callers("write", pool.draw.between(0.55, 0.7));
      const hot = pool.callers("hot key", pool.draw.between(0.5, 0.8));
      const { calls } = await runScene(pool.scene([writers, hot, pool.calls("write", 2, 0, 1.5)]), true);
      const later = calls.filter(({ startedAt }) => startedAt > 12 * pool.timeoutMs);
      const undetermined = later.filter(({ outcome }) => outcome === "undetermined").length;
      assert.ok(
        countOk(later) > 0 && undetermined < 0.001 * later.length,
        `${undetermined} of ${later.length}`,
      );
    },
  );
}

/** Reports a number of callers whose calls need half a second in order. */
class Callers {
  count = 100;
  now = 0;
  readonly detector = new FixedCallers({
    callers: () => this.count,
    backlog: () => ({ pending: 100, inOrderMs: 500, isPredictable: false }),
  });

  wait(timeouts: number, timeoutMs: number): void {
    for (const to = this.now + timeouts * timeoutMs; this.now < to; this.now += timeoutMs / 8) {
      const { now } = this;
      const waiter = { rank: RANKS.normal, startedAt: now, orderAt: now, expiresAt: now + timeoutMs };
      this.detector.onWait(waiter as Waiter, now);
    }
  }

  /** Waits until the order is confirmed, and then makes its calls late. */
  disproveOrder(timeoutMs: number): void {
    for (let timeouts = 0; timeouts < 20 && !this.detector.isConfirmed; timeouts++) this.wait(1, timeoutMs);
    assert.ok(this.detector.isConfirmed);
    for (let call = 0; call < this.count; call++) this.detector.onLateCall(this.now);
    this.wait(1 / 4, timeoutMs);
    assert.ok(!this.detector.isConfirmed);
  }
}

test("a mistake with short timeouts does not delay a later pool with long ones", () => {
  const callers = new Callers();
  callers.wait(1, 1_000);
  callers.count = 200;
  callers.wait(1 / 2, 1_000);
  callers.wait(9 / 8, 60_000);
  assert.ok(callers.detector.isConfirmed);
});

test("mistakes with short timeouts do not lengthen the backoff of a much later one", () => {
  const callers = new Callers();
  for (let mistake = 0; mistake < 3; mistake++) callers.disproveOrder(1_000);
  callers.wait(5, 60_000);
  callers.disproveOrder(60_000);
  callers.wait(2, 60_000);
  assert.ok(callers.detector.isConfirmed);
});

test("a pool that has grown slightly is confirmed again once it stops growing", () => {
  for (let step = 3; step < 15; step++) {
    const callers = new Callers();
    callers.wait(2, 1_000);
    callers.count += step;
    callers.wait(1 / 4, 1_000);
    assert.ok(!callers.detector.isConfirmed, `just after ${step} more callers`);
    callers.wait(1, 1_000);
    assert.ok(callers.detector.isConfirmed, `one timeout after ${step} more callers`);
  }
});

test("the order and its confirmation each need their own reserve", () => {
  const draw = new Draw(1);
  for (let pool = 0; pool < 400; pool++) {
    const [timeoutMs, usedTime, isPredictable] = [
      draw.log(300, 60_000),
      draw.between(0.6, 1.1),
      draw.chance(0.5),
    ];
    const detector = new FixedCallers({
      callers: () => 100,
      backlog: () => ({ pending: 100, inOrderMs: usedTime * timeoutMs, isPredictable }),
    });
    let isInOrder = false;
    for (let now = 0; now < 20 * timeoutMs; now += timeoutMs / 7) {
      const waiter = { rank: RANKS.normal, startedAt: now, orderAt: now, expiresAt: now + timeoutMs };
      isInOrder = detector.onWait(waiter as Waiter, now) < now;
    }
    const fits = usedTime * (isPredictable ? Math.sqrt(1.15) : 1.3) < 1;
    assert.deepEqual(
      { isInOrder, isConfirmed: detector.isConfirmed },
      { isInOrder: fits, isConfirmed: fits && usedTime * 1.15 < 1 },
      JSON.stringify({ usedTime, isPredictable }),
    );
  }
});
