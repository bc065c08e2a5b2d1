// SPDX-License-Identifier: Apache-2.0
// Seeds for randomized tests. They are fixed by default: `TIKV_SEED=7` runs one seed, `TIKV_SEEDS=500` runs
// 500, and both together run 500 starting at 7.

import { env, versions } from "node:process";

/**
 * Runs the model with each seed, and names the seed on failure. Returns whether the default seeds ran, in
 * which case the caller may assert on aggregate statistics.
 */
export async function forEachSeed(
  count: number,
  model: (seed: number) => Promise<void>,
  { differByRuntime = false }: {
    /** Gives Deno, Bun and Node different default seeds, for more coverage. */
    readonly differByRuntime?: boolean | undefined;
  } = {},
): Promise<boolean> {
  const first = numberOf("TIKV_SEED");
  const firstDefault = FIRST_SEED + (differByRuntime ? count * runtimeIndex() : 0);
  const seedCount = numberOf("TIKV_SEEDS") ?? (first === undefined ? count : 1);
  for (let i = 0; i < seedCount; i++) {
    const seed = (first ?? firstDefault) + i;
    try {
      await model(seed);
    } catch (error) {
      throw new Error(`seed ${seed} fails, see it again with TIKV_SEED=${seed}: ${String(error)}`, {
        cause: error,
      });
    }
  }
  return first === undefined && seedCount === count;
}

function runtimeIndex(): number {
  if (versions["deno"] !== undefined) return 0;
  return versions["bun"] === undefined ? 1 : 2;
}

function numberOf(name: string): number | undefined {
  const text = env[name];
  if (text === undefined || text === "") return undefined;
  const number = Number(text);
  if (!Number.isSafeInteger(number) || number < 0) {
    throw new RangeError(`Cannot use ${name}="${text}": expected a whole number`);
  }
  return number;
}

// The gate always runs the same seeds, and nightly runs use others.
const FIRST_SEED = 1;
