// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CircuitBreaker, type CircuitOutcome } from "../../src/async/sync/circuit_breaker.ts";
import { ManualClock } from "../../src/testing/mod.ts";

function setup(options: { readonly probes?: number } = {}): {
  readonly clock: ManualClock;
  readonly breaker: CircuitBreaker;
  readonly openCount: () => number;
  /** Attempts `count` calls with this outcome and returns how many were admitted. */
  readonly calls: (outcome: CircuitOutcome, count: number) => number;
} {
  const clock = new ManualClock();
  let openCount = 0;
  const settings = {
    errorPercent: 50,
    windowMs: 10_000,
    minCallsPerSecond: 2,
    coolDownMs: 5_000,
    probes: 1,
    ...options,
  };
  const breaker = new CircuitBreaker(clock, settings, () => void openCount++);
  const calls = (outcome: CircuitOutcome, count: number): number => {
    let admitted = 0;
    for (let i = 0; i < count; i++) {
      const report = breaker.enter();
      report?.(outcome);
      if (report !== undefined) admitted++;
    }
    return admitted;
  };
  return { clock, breaker, openCount: () => openCount, calls };
}

test("[PD-019] the breaker opens after a window that reaches both the call and the error threshold", async () => {
  for (
    const [successCount, overloadCount, isOpen] of [
      [10, 10, true],
      [11, 10, false],
      [0, 19, false],
      [0, 20, true],
      [30, 0, false],
    ] as const
  ) {
    const { clock, calls, openCount } = setup();
    assert.equal(
      calls("served", successCount) + calls("overloaded", overloadCount),
      successCount + overloadCount,
    );
    assert.equal(openCount(), 0, "the error rate is evaluated at the end of the window");
    await clock.advance(10_000);
    assert.deepEqual(
      [calls("served", 1), openCount()],
      isOpen ? [0, 1] : [1, 0],
      `${successCount}, ${overloadCount}`,
    );
  }
});

test("[PD-019] errors do not accumulate across windows", async () => {
  const { clock, calls, openCount } = setup();
  calls("overloaded", 19);
  await clock.advance(10_000);
  calls("overloaded", 19);
  await clock.advance(10_000);
  assert.deepEqual([calls("overloaded", 1), openCount()], [1, 0]);
});

test("[PD-019] after the cooldown, the breaker admits only the configured number of probes", async () => {
  const { clock, breaker, calls, openCount } = setup({ probes: 2 });
  calls("overloaded", 20);
  await clock.advance(10_000);
  assert.equal(calls("served", 3), 0);
  await clock.advance(4_999);
  assert.equal(calls("served", 3), 0);
  await clock.advance(1);
  const [first, second, third] = [breaker.enter(), breaker.enter(), breaker.enter()];
  assert.deepEqual([first === undefined, second === undefined, third === undefined], [false, false, true]);
  first?.("served");
  assert.equal(breaker.enter(), undefined, "a probe is still in flight");
  second?.("overloaded");
  assert.deepEqual([calls("served", 1), openCount()], [0, 2]);
  await clock.advance(5_000);
  assert.equal(calls("served", 9), 9);
});

test("[PD-019] a canceled probe frees its slot, and late responses are ignored", async () => {
  const { clock, breaker, calls, openCount } = setup();
  const reportLateCall = breaker.enter();
  calls("overloaded", 20);
  await clock.advance(10_000);
  assert.equal(breaker.enter(), undefined);
  await clock.advance(5_000);
  const reportProbe = breaker.enter();
  reportLateCall?.("overloaded");
  assert.equal(breaker.enter(), undefined);
  reportProbe?.("canceled");
  assert.deepEqual([calls("served", 2), openCount()], [2, 1]);
});
