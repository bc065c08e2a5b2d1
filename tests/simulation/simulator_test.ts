// SPDX-License-Identifier: Apache-2.0
// Runs the scenarios of `deno task simulate` with the gate's seeds.

import assert from "node:assert/strict";
import { test } from "node:test";
import { forEachSeed } from "./seeds.ts";
import { runScenario } from "./simulator/run.ts";
import { generateScenario, overrideScenario, shrink } from "./simulator/scenario.ts";
import { Digest } from "./simulator/trace.ts";

/** Generous, because other tests may load the machine. */
const TIMEOUT_MS = 900_000;

const GUARANTEE = "results are correct under faults, and the cluster recovers afterwards";

// Each runtime runs different seeds, since `tests/tools/simulate_test.ts` shows that traces match across
// runtimes. The gate runs Deno's 100. The nightly workflow runs all 300 and continues from there.
test(`simulator: ${GUARANTEE}`, { timeout: TIMEOUT_MS }, async () => {
  const totals = { committed: 0, raw: 0, requests: 0 };
  const isDefaultSeeds = await forEachSeed(100, async (seed) => {
    const scenario = generateScenario(seed);
    const { stats, raw, requests } = await runScenario(scenario).catch(async (error: unknown) => {
      await runScenario(scenario, { hasStacks: true });
      throw error;
    });
    totals.committed += stats.outcomes.committed ?? 0;
    totals.raw += raw.length;
    totals.requests += requests;
  }, { differByRuntime: true });
  console.log(`simulator: ${JSON.stringify(totals)}`);
  if (isDefaultSeeds) assert.ok(totals.committed > 1_050 && totals.raw > 360);
});

test("Digest distinguishes values, field names, types and order", () => {
  const values: unknown[] = [
    [],
    {},
    "",
    null,
    [1, 2],
    [2, 1],
    [[1], 2],
    [1n, 2],
    ["1", 2],
    ["12"],
    [true],
    [false],
    { a: 1 },
    { b: 1 },
    { a: 1.5 },
    { a: { b: 1 } },
    { a: 1n << 63n },
    { a: 1n << 31n },
    { a: new Uint8Array(1) },
    { a: new Uint8Array(2) },
    new Map([[1, 2]]),
  ];
  const digestOf = (value: unknown): string => {
    const digest = new Digest();
    digest.add(value);
    return digest.toString();
  };
  assert.equal(new Set(values.map(digestOf)).size, values.length);
  assert.equal(digestOf({ a: 1, b: undefined }), digestOf({ a: 1 }));
});

test("shrink() reduces a failing scenario to a minimal one", async () => {
  const scenario = overrideScenario(generateScenario(7), {
    faults: ["split", "merge", "cut-pd", "bounce-pd"],
  });
  const minimalScenario = await shrink(
    scenario,
    ({ faults, workers }) => Promise.resolve(faults.includes("merge") && workers > 1),
  );
  const { faults, workers, steps, stores } = minimalScenario;
  assert.deepEqual({ faults, steps, stores }, { faults: ["merge"], steps: 1, stores: 3 });
  assert.ok(workers === 2 || workers === 3);
});

test("overrideScenario() rejects unknown fields, wrong types and a new seed", () => {
  for (const changes of [{ step: 1 }, { steps: "1" }, { seed: 2 }, { faults: "split" }]) {
    assert.throws(() => overrideScenario(generateScenario(1), changes), RangeError);
  }
});
