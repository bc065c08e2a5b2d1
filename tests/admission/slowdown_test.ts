// SPDX-License-Identifier: Apache-2.0
// Transactions on a store that slows down under an unchanged load. Their timeouts must not be taken for those of the
// stalls in `stalls_test.ts`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };

function slowdownOf(seed: number, loop: "open" | "closed"): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["optimistic", "pessimistic", "long", "two regions"] as const);
  const timeoutMs = draw.log(800, 4_000);
  const clients = Array<boolean>(draw.pick([1, 1, 3, 6])).fill(true);
  const slowdown = draw.log(2, 20);
  const to = 14 * timeoutMs;
  const roundTripMs = timeoutMs * draw.log(0.001, 0.03);
  const { pace, slowRate } = loop === "open"
    ? drawOpenLoop(draw, clients.length, slowdown, timeoutMs)
    : drawClosedLoop(draw, clients.length, timeoutMs);
  const capacity = slowRate * WORKLOADS[workload].requests * slowdown;
  const loads = clients.map((_, client) => ({ ...LOAD, client, workload, timeoutMs, from: 0, to, pace }));
  return {
    ...sceneOf({ seed, roundTripMs, capacity, clients, loads }),
    hasRandomArrivals: draw.chance(0.5),
    variability: draw.pick([0, 0, 0.7]),
    disturbance: { kind: "slow store", from: 3 * timeoutMs, to, delayMs: 0, slowdown },
  };
}

interface Loop {
  /** That of each client. */
  readonly pace: Load["pace"];
  /** The calls per second that the slow store can serve. */
  readonly slowRate: number;
}

function drawOpenLoop(draw: Draw, clients: number, slowdown: number, timeoutMs: number): Loop {
  const overload = slowdown * draw.between(Math.min(0.8, 1.3 / slowdown), 0.85);
  const rate = draw.log(40, 100) * 1_000 / timeoutMs;
  return { pace: { rate: rate / clients }, slowRate: rate / overload };
}

/** On the slow store, a call needs 1.1 to 4 timeouts. */
function drawClosedLoop(draw: Draw, clients: number, timeoutMs: number): Loop {
  const callers = Math.ceil(draw.log(24, 90) / clients);
  return { pace: { callers }, slowRate: callers * clients * 1_000 / (draw.log(1.1, 4) * timeoutMs) };
}

const SCENES = [
  // The prewrites stop being served while the reads still are, which is no pause.
  [18, "open"],
  [43, "open"],
  // Only the livelock shows the overload.
  [1, "closed"],
] as const;

for (const [seed, loop] of SCENES) {
  test(`a store that slows down keeps serving transactions (seed ${seed}, ${loop} loop)`, SLOW, async () => {
    const scene = slowdownOf(seed, loop);
    const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
    const undetermined = on.calls.filter(({ outcome }) => outcome === "undetermined").length;
    // The client limits itself only after timeouts; see "A store that slows down" in the manual.
    assert.ok(
      undetermined < on.calls.length / 20 && countOk(on.calls) > countOk(off.calls),
      describeComparison({ scene, on, off }),
    );
  });
}
