// SPDX-License-Identifier: Apache-2.0
// Runs many scenes and counts the breaches of each rule: `bun tests/admission/main.ts FIRST_SEED COUNT`.
// With a single seed, it prints the timeline.

import process from "node:process";
import { findBreaches } from "./contract.ts";
import { runScene } from "./run.ts";
import { drawScene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const [first = 1, count = 1] = process.argv.slice(2).map(Number);
const seedsByRule = new Map<number, Set<number>>();
for (let seed = first; seed < first + count; seed++) {
  const scene = drawScene(seed);
  const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
  if (count === 1) console.log(describeComparison(comparison));
  for (const { rule, message } of findBreaches(comparison)) {
    console.log(`Seed ${seed} (${scene.theme}) breaks rule ${rule}: ${message}`);
    seedsByRule.set(rule, (seedsByRule.get(rule) ?? new Set()).add(seed));
  }
}
const counts = [...seedsByRule].sort(([a], [b]) => a - b).map(([rule, { size }]) =>
  `${size} break rule ${rule}`
);
console.log(`Of ${count} scenes, ${counts.join(", ") || "none breaks a rule"}`);
process.exitCode = seedsByRule.size > 0 ? 1 : 0;
