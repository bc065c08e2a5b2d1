// SPDX-License-Identifier: Apache-2.0
// Short calls beside a job of the same client.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { runScene } from "./run.ts";
import type { Load, Scene } from "./scene.ts";
import { StoreMix } from "./store_mix.ts";

const SLOW = { timeout: 300_000 };
/** The requests that the store serves within the timeout of a short call. */
const PER_TIMEOUT = 300;

/** Draws a store, and builds loads whose times are multiples of the short calls' timeout. */
class Mix extends StoreMix {
  constructor(seed: number) {
    super(seed, (draw) => ({ timeoutMs: draw.log(600, 2_000), perTimeout: PER_TIMEOUT, timeouts: 8 }));
  }

  job({ callers, reads, timeouts }: { callers: number; reads: number; timeouts: number }): Load {
    const pace = { callers: Math.round(callers) };
    return {
      ...this.calls("long", 0, 1),
      reads: Math.round(reads),
      timeoutMs: timeouts * this.timeoutMs,
      pace,
    };
  }
}

async function completedShare(scene: Scene, load: Load, isOn: boolean): Promise<number> {
  const calls = (await runScene(scene, isOn)).calls.filter((call) => call.load === load);
  return countOk(calls) / calls.length;
}

async function assertUnharmed(scene: Scene, load: Load): Promise<void> {
  const [on, off] = [await completedShare(scene, load, true), await completedShare(scene, load, false)];
  assert.ok(off > 0 && on >= 0.95 * off, `${on} of the calls complete, and ${off} when off`);
}

for (let seed = 1; seed <= 4; seed++) {
  test(`a job's round trips do not count against short transactions (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const { draw, timeoutMs } = mix;
    const short = mix.calls(draw.pick(["write", "optimistic"]), draw.between(0.2, 0.4));
    const job = mix.job({ callers: draw.log(8, 20), reads: draw.log(20, 50), timeouts: draw.log(20, 60) });
    const delayMs = timeoutMs * draw.between(0.2, 0.4);
    const disturbance = {
      kind: "slow writes",
      from: 3 * timeoutMs,
      to: short.to,
      delayMs,
      slowdown: 1,
    } as const;
    await assertUnharmed({ ...mix.scene([short, job]), disturbance }, short);
  });

  test(`a job that has time does not starve the calls that follow a burst (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const { draw } = mix;
    const workload = draw.pick(["read", "optimistic"]);
    const short = mix.calls(workload, draw.between(0.2, 0.4), 2.5);
    const job = mix.job({ callers: draw.log(80, 120), reads: draw.log(20, 30), timeouts: draw.log(30, 60) });
    await assertUnharmed(mix.scene([short, job, mix.calls(workload, 4, 2, 2.5)]), short);
  });

  test(`an overload of long transactions does not starve writes (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const writes = mix.calls("raw put", mix.draw.between(0.2, 0.5));
    await assertUnharmed(mix.scene([writes, mix.calls("long", mix.draw.log(1.5, 3), 1)]), writes);
  });

  test(`an overload of writes does not starve a few transactions (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const transactions = mix.calls("optimistic", mix.draw.between(0.05, 0.15), 3);
    const scene = mix.scene([transactions, mix.calls("raw put", mix.draw.log(2, 4))]);
    const share = await completedShare(scene, transactions, true);
    assert.ok(share >= 0.8, `${share}`);
  });

  test(`writes that have much time get turns in an overload of reads (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const writes = {
      ...mix.calls("raw put", mix.draw.between(0.05, 0.15), 3),
      timeoutMs: 20 * mix.timeoutMs,
    };
    const { calls } = await runScene(mix.scene([writes, mix.calls("read", mix.draw.log(2, 4))]), true);
    const slow = calls.filter((call) =>
      call.load === writes && call.endedAt - call.startedAt > mix.timeoutMs
    );
    assert.equal(slow.length, 0);
  });
}

// Seeds 8, 34 and 106 fail if a futile waiter stays held. Seeds 65, 91 and 117 fail if a limit ignores the other lane.
for (const seed of [1, 2, 3, 4, 5, 6, 8, 34, 65, 91, 106, 117]) {
  test(`calls recover from a spike beside a job in the other lane (seed ${seed})`, SLOW, async () => {
    const mix = new Mix(seed);
    const { draw } = mix;
    const [workload, other] = draw.pick(
      [["raw get", "raw put"], ["raw put", "raw get"], ["read", "raw get"]] as const,
    );
    const share = draw.between(0.1, 0.35);
    const pace = { callers: Math.round(PER_TIMEOUT * draw.between(0.3, 0.55)) };
    const job = { ...mix.calls(other, 0, 0, 12), timeoutMs: 20 * mix.timeoutMs, pace };
    const spike = mix.calls(workload, draw.between(2, 4), 2, draw.between(2.3, 3));
    const later = mix.calls(workload, share, 8, 12);
    await assertUnharmed(mix.scene([job, mix.calls(workload, share), spike, later]), later);
  });
}
