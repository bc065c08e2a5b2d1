// SPDX-License-Identifier: Apache-2.0
// Runs seeded random programs on an adapter and on its package's reference store, and compares every outcome.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../src/testing/mod.ts";
import { forEachSeed } from "../simulation/seeds.ts";

/** An object of a package that is loaded without its types. */
// deno-lint-ignore no-explicit-any
export type Untyped = any;

export interface Comparison {
  /** Opens both sides. `id` is unique to the run and ends with a slash. */
  open(id: string): Promise<readonly Untyped[]> | readonly [actual: Untyped, reference: Untyped];
  /** Both sides receive identically seeded generators. */
  readonly steps: Readonly<Record<string, (subject: Untyped, random: SeededRandom) => unknown>>;
  close?(subject: Untyped): Promise<unknown>;
}

let runs = 0;

/** Registers a differential test. */
export function differential(name: string, { open, steps, close }: Comparison): void {
  test(`${name} matches its reference store`, async () => {
    const failedSteps = new Set<string>();
    const succeededSteps = new Set<string>();
    await forEachSeed(2, async (seed) => {
      const subjects = await open(`run${runs++}/`);
      const random = new SeededRandom(seed);
      try {
        for (let i = 0; i < STEPS; i++) {
          const [stepName, step] = random.pick(Object.entries(steps));
          const stepSeed = random.int(2 ** 31);
          const outcomes: object[] = [];
          for (const subject of subjects) {
            try {
              outcomes.push({ value: await step(subject, new SeededRandom(stepSeed)) });
              succeededSteps.add(stepName);
            } catch (error) {
              outcomes.push({ error: String(error) });
              failedSteps.add(stepName);
            }
          }
          assert.deepEqual({ [`${i} ${stepName}`]: outcomes[0] }, { [`${i} ${stepName}`]: outcomes[1] });
        }
      } finally {
        for (const subject of subjects) await close?.(subject);
      }
    });
    assert.deepEqual(
      [...failedSteps].filter((step) => !succeededSteps.has(step)),
      [],
      "steps that always throw compare nothing",
    );
  });
}

/** Returns up to four generated items. */
export function randomList<T>(random: SeededRandom, make: () => T): T[] {
  return Array.from({ length: random.int(5) }, make);
}

const STEPS = 60;
