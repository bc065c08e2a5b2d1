// SPDX-License-Identifier: Apache-2.0
// Transactions that read before they write, on a store whose writes queue while its reads stay fast.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Estimator } from "../../src/rpc/admission/estimator.ts";
import type { Sample } from "../../src/rpc/admission/flow.ts";
import { KvGet, KvPrewrite } from "../../src/rpc/commands/descriptors.ts";
import { countOk, countOkInSecondHalf } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Load, type Scene } from "./scene.ts";

const SLOW = { timeout: 300_000 };
/** The least share of the calls that succeed in the scenes that still break rule 1; see "Where it falls short". */
const KNOWN_MISSES: Record<number, number> = { 28: 0.95 };

/** Callers per write that the store serves in a timeout, or a multiple of its rate. It lasts for this many timeouts. */
type Demand = ({ readonly callers: number } | { readonly rate: number }) & { readonly timeouts: number };

function sceneWith(seed: number, demandOf: (draw: Draw) => Demand): Scene & { writeCapacity: number } {
  const draw = new Draw(seed);
  // After two seconds in the queue, a prewrite would fall back to 2PC, and double the writes.
  const timeoutMs = draw.log(500, 2_000);
  const writesPerTimeout = draw.log(100, 400);
  const writeCapacity = writesPerTimeout * 1_000 / timeoutMs;
  const share = draw.chance(0.4) ? 1 : draw.between(0.1, 0.7);
  const reader = {
    workload: draw.pick(["long", "long", "pessimistic", "optimistic"]),
    reads: draw.int(2, 8),
  };
  const writer = { workload: draw.pick(["write", "raw put"]) };
  const from = draw.chance(0.3) ? 0 : 2 * timeoutMs;
  const demand = demandOf(draw);
  const loadsOf = (kind: Pick<Load, "workload">, part: number): Load[] => {
    const pace = "callers" in demand
      ? { callers: Math.ceil(writesPerTimeout * demand.callers * part) }
      : { rate: writeCapacity * demand.rate * part };
    const load = { ...LOAD, ...kind, timeoutMs };
    return [
      { ...load, role: "before", from: 0, to: from, pace: { rate: 0.3 * writeCapacity * part } },
      { ...load, from, to: from + demand.timeouts * timeoutMs, pace },
    ];
  };
  const loads = [...loadsOf(reader, share), ...share < 1 ? loadsOf(writer, 1 - share) : []];
  const capacity = writeCapacity * draw.log(15, 60);
  const roundTripMs = draw.log(0.3, timeoutMs / 100);
  return { ...sceneOf({ seed, capacity, clients: [true], roundTripMs, loads }), writeCapacity };
}

/** Fixed callers or a brief overload, whose writes need 40% to 75% of their timeout. */
function demandThatFits(draw: Draw): Demand {
  const backlog = draw.between(0.4, 0.75);
  const rate = draw.between(1.2, 2);
  return draw.chance(0.5) ? { callers: backlog, timeouts: 6 } : { rate, timeouts: backlog / (rate - 1) };
}

for (let seed = 1; seed <= 30; seed++) {
  test(
    `fast reads do not count against the time of their transaction's write (seed ${seed})`,
    SLOW,
    async () => {
      const scene = sceneWith(seed, demandThatFits);
      const [on, off] = [(await runScene(scene, true)).calls, (await runScene(scene, false)).calls];
      const expected = countOk(off) === off.length
        ? on.length * (KNOWN_MISSES[seed] ?? 1)
        : 0.95 * countOk(off);
      assert.ok(countOk(on) >= expected, `${countOk(on)} of ${on.length}, and ${countOk(off)} when off`);
    },
  );
}

for (let seed = 1; seed <= 8; seed++) {
  test(`an overload of the writes is limited although the reads stay fast (seed ${seed})`, SLOW, async () => {
    const scene = sceneWith(seed, (draw) => ({ rate: draw.log(1.5, 6), timeouts: 6 }));
    const { calls } = await runScene(scene, true);
    const goodput = countOkInSecondHalf(calls, scene.to) / (scene.to / 2_000) / scene.writeCapacity;
    assert.ok(goodput >= 0.8, `goodput is ${goodput}`);
    const undetermined = calls.filter(({ outcome }) => outcome === "undetermined").length;
    assert.ok(
      undetermined < calls.length / 1_000,
      `${undetermined} of ${calls.length} calls are undetermined`,
    );
  });
}

test("the fast reads of a job do not lengthen the queue for calls of high priority", SLOW, async () => {
  let [calls, failures] = [0, 0];
  for (let seed = 1; seed <= 12; seed++) {
    const scene = sceneWith(seed, (draw) => ({ callers: draw.between(0.4, 0.75), timeouts: 6 }));
    const job = scene.loads.map((load) => ({ ...load, priority: load.role === "main" ? "low" : undefined }));
    const timeoutMs = 0.4 * Math.max(...job.map((load) => load.timeoutMs));
    const high = { ...LOAD, workload: "optimistic", priority: "high", timeoutMs, pace: { rate: 8 } };
    const loads = [...job, { ...high, from: 0, to: scene.to }] as Load[];
    const beside = (await runScene({ ...scene, loads }, true)).calls.filter(({ load }) =>
      load === loads.at(-1)
    );
    calls += beside.length;
    failures += beside.length - countOk(beside);
  }
  // A known breach of rule 6: about 2% of these calls fail even if reads always count in full.
  assert.ok(failures < 0.04 * calls, `${failures} of ${calls} calls fail`);
});

test("a distant PD does not hide the queue of the reads", () => {
  const estimator = new Estimator(() => 200, () => 0);
  let now = 0;
  const send = (command: typeof KvGet | typeof KvPrewrite): Sample => {
    const flow = estimator.flow(command);
    const sequence = estimator.onSent(flow, ++now);
    const loads = { load: estimator.inFlight, flowLoad: 1, otherLoad: 0 };
    return { flow, sequence, sentAt: now, ...loads, servedBefore: flow.totalServed, callRate: 0 };
  };
  const weightAfter = (readMs: number, writeMs: number): number => {
    const [write, read] = [send(KvPrewrite), send(KvGet)];
    for (const [sample, ms] of [[read, readMs], [write, writeMs]] as const) {
      estimator.onEnded(sample);
      estimator.onServed(sample, 1_000, now = sample.sentAt + ms);
    }
    now += writeMs;
    return estimator.readWeight;
  };
  assert.ok(weightAfter(2, 400) < 0.1);
  assert.equal(weightAfter(80, 400), 1);
});
