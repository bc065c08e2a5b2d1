// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../src/testing/mod.ts";

/** Runs 1,000 microtasks, then logs `name`. */
async function chain(log: string[], name: string): Promise<void> {
  for (let tick = 0; tick < 1_000; tick++) await undefined;
  log.push(name);
}

test("advance() drains the microtask queue between timers", async () => {
  const clock = new ManualClock(0);
  const log: string[] = [];
  for (const ms of [1, 2]) {
    clock.timer(ms, () => {
      log.push(`timer ${ms}`);
      void chain(log, `chain ${ms}`);
    });
  }
  await clock.advance(2);
  assert.deepEqual(log, ["timer 1", "chain 1", "timer 2", "chain 2"]);
});

test("run() drains microtasks before advancing time", async () => {
  const clock = new ManualClock(0);
  const log: string[] = [];
  clock.timer(5, () => log.push("timer"));
  await clock.run(chain(log, "chain"));
  assert.deepEqual([log, clock.now()], [["chain"], 0]);
});

test("run() rejects at its time limit or when no timer is pending", async () => {
  const clock = new ManualClock(0);
  const neverSettles = new Promise<never>(() => {});
  await assert.rejects(clock.run(neverSettles), /no timer is left/);
  clock.timer(11, () => {});
  await assert.rejects(clock.run(neverSettles, 10), /pending after 10 ms/);
  assert.equal(clock.now(), 0);
});
