// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../../src/async/operation/call_limit.ts";
import { InFlightCalls } from "../../../src/async/operation/in_flight_calls.ts";
import { type Clock, systemClock } from "../../../src/async/time/clock.ts";
import { LagMeter } from "../../../src/async/time/lag_meter.ts";
import { resolveSettings } from "../../../src/config/settings.ts";
import { TikvError } from "../../../src/errors.ts";
import { runOperation } from "../../../src/observe/lifecycle.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

/** Each round takes 100 ms. Returns how many of the last round's arrivals were admitted. */
async function admittedPerRound(
  rounds: readonly { readonly arrivals: number; readonly successes: number; readonly timeouts: number }[],
  { isBlocked, backlog = [] }: { readonly isBlocked: boolean; readonly backlog?: unknown[] },
): Promise<number> {
  const base = new ManualClock();
  const clock: Clock = {
    now: () => base.now(),
    wallNow: () => base.wallNow(),
    timer: (ms, callback) => base.timer(isBlocked ? 100 : ms, callback),
    turn: (callback) => void base.timer(0, callback),
  };
  const limit = new CallLimit({
    clock,
    lag: new LagMeter(clock),
    maxPendingCalls: 1e6,
    backlog,
    onRejected: () => {},
  });
  for (let call = 0; call < 5_000; call++) limit.enter();
  let admitted = 0;
  for (const { arrivals, successes, timeouts } of rounds) {
    await base.advance(100);
    for (let call = 0; call < successes + timeouts; call++) {
      limit.leave(call < successes ? undefined : "timeout");
    }
    admitted = 0;
    for (let call = 0; call < arrivals; call++) {
      const error = limit.check("raw.get");
      if (error === undefined) {
        limit.enter();
        admitted++;
        continue;
      }
      assert.ok(error instanceof TikvError && TikvError.is(error));
      const { kind, retry, message } = JSON.parse(JSON.stringify(error));
      assert.deepEqual([kind, retry], ["overloaded", "call"]);
      assert.match(message, /^Cannot start the call/);
      // A caller's change must not reach the errors of other calls.
      error.message = "changed";
    }
  }
  return admitted;
}

const FAILING = Array.from({ length: 12 }, () => ({ arrivals: 1_000, successes: 100, timeouts: 100 }));

test("with a saturated event loop and failing calls, few more calls start than succeed", async () => {
  const admitted = await admittedPerRound(FAILING, { isBlocked: true });
  assert.ok(admitted >= 100 && admitted <= 150, `${admitted}`);
});

test("a throttled client first starts the calls that wait for its event loop", async () => {
  assert.equal(await admittedPerRound(FAILING, { isBlocked: true, backlog: [{}] }), 0);
});

test("neither saturation nor failures alone throttle calls", async () => {
  assert.equal(await admittedPerRound(FAILING, { isBlocked: false }), 1_000);
  const succeeding = FAILING.map((round) => ({ ...round, timeouts: 0 }));
  assert.equal(await admittedPerRound(succeeding, { isBlocked: true }), 1_000);
});

test("throttling ends when the load falls", async () => {
  const calm = Array.from({ length: 6 }, () => ({ arrivals: 50, successes: 50, timeouts: 0 }));
  const burst = { arrivals: 1_000, successes: 0, timeouts: 0 };
  assert.equal(await admittedPerRound([...FAILING, ...calm, burst], { isBlocked: true }), 1_000);
});

test("throttling ends with the saturation, although a third of the calls go to a store that does not respond", async () => {
  const base = new ManualClock();
  let isBlocked = true;
  const clock: Clock = {
    now: () => base.now(),
    wallNow: () => base.wallNow(),
    timer: (ms, callback) => base.timer(isBlocked ? 100 : ms, callback),
    turn: (callback) => void base.timer(0, callback),
  };
  const lag = new LagMeter(clock);
  const limit = new CallLimit({ clock, lag, backlog: [], maxPendingCalls: 1e6, onRejected: () => {} });
  const admitted: number[] = [];
  for (let round = 0; round < 70; round++) {
    isBlocked = round < 30;
    let count = 0;
    for (let call = 0; call < 900; call++) {
      if (limit.check("raw.get") !== undefined) continue;
      limit.enter();
      count++;
    }
    admitted.push(count);
    await base.advance(100);
    for (let call = 0; call < count * 2 / 3; call++) limit.leave(round < 6 ? "timeout" : undefined);
  }
  assert.ok((admitted[29] ?? 0) < 100, `${admitted}`);
  assert.equal(admitted.at(-1), 900);
});

test("a call from another Worker request is a misuse even at the limit, and starts no timer", async () => {
  const clock = { ...systemClock, turn: () => assert.fail("scheduled a turn") };
  const options = { clock, lag: new LagMeter(clock), backlog: [], maxPendingCalls: 1, onRejected: () => {} };
  const running = new InFlightCalls(undefined, new CallLimit(options));
  running.limit?.enter();
  running.isInScope = () => false;
  const start = { name: "get", options: undefined, defaults: {} };
  const call = runOperation({ settings: resolveSettings({}), running }, start, () => Promise.resolve());
  await assert.rejects(call, { kind: "misuse" });
});
