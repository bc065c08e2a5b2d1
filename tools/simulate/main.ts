// SPDX-License-Identifier: Apache-2.0
// `deno task simulate --seed N`: runs a seed's scenario in virtual time. `--seeds M` runs M seeds from N,
// `--hours H` runs further seeds for that long, and `--jobs J` sets the concurrency (default: one per core).
// A failing scenario is shrunk, and printed with the command that reproduces it.

import { availableParallelism } from "node:os";
import { cpuUsage } from "node:process";
import { parseArgs } from "node:util";
import { Porcupine } from "../../tests/checkers/porcupine.ts";
import {
  generateScenario,
  overrideScenario,
  type Scenario,
  shrink,
} from "../../tests/simulation/simulator/scenario.ts";
import { runAll, Thread } from "../../tests/simulation/simulator/threads.ts";
import type { WorkerResponse } from "../../tests/simulation/simulator/worker.ts";
import { goProgram } from "../native_programs.ts";

interface Plan {
  readonly seed: number;
  readonly seeds: number;
  /** No seed starts after this time, in epoch milliseconds. */
  readonly until: number;
  readonly jobs: number;
  readonly changes: Readonly<Record<string, unknown>>;
}

function planOf(args: readonly string[]): Plan {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seed: { type: "string" },
      seeds: { type: "string" },
      hours: { type: "string" },
      jobs: { type: "string" },
      with: { type: "string" },
    },
  });
  const seed = numberOf("--seed", values.seed ?? "1", { min: 0, isWhole: true });
  const hours = numberOf("--hours", values.hours ?? "0", { min: 0, isWhole: false });
  const seeds = numberOf("--seeds", values.seeds ?? "1", { min: 1, isWhole: true });
  const jobs = numberOf("--jobs", values.jobs ?? `${availableParallelism()}`, { min: 1, isWhole: true });
  const changes: unknown = JSON.parse(values.with ?? "{}");
  if (typeof changes !== "object" || changes === null) throw new RangeError(`--with is ${values.with}`);
  overrideScenario(generateScenario(seed), changes as Plan["changes"]);
  return {
    seed,
    seeds: hours > 0 && values.seeds === undefined ? Infinity : seeds,
    until: hours > 0 ? Date.now() + hours * 3_600_000 : Infinity,
    jobs,
    changes: changes as Plan["changes"],
  };
}

function numberOf(
  name: string,
  text: string,
  { min, isWhole }: { readonly min: number; readonly isWhole: boolean },
): number {
  const value = text.trim() === "" ? NaN : Number(text);
  if (value >= min && value < 2 ** 32 && (!isWhole || Number.isInteger(value))) return value;
  throw new RangeError(`${name} is "${text}", expected a ${isWhole ? "whole " : ""}number from ${min}`);
}

/** Yields the scenarios until the seeds or the time run out. */
function* scenariosOf({ seed, seeds, until, changes }: Plan): Generator<Scenario> {
  for (let i = 0; i < seeds && Date.now() < until; i++) {
    yield overrideScenario(generateScenario(seed + i), changes);
  }
}

/** Checks the raw history for linearizability, if Porcupine is available. */
async function checkLinearizable(
  { seed }: Scenario,
  result: WorkerResponse,
  checker: Porcupine | undefined,
): Promise<WorkerResponse> {
  if ("error" in result || checker === undefined || result.summary.raw.length === 0) return result;
  const { illegal } = await checker.check(`seed ${seed}`, result.summary.raw);
  return illegal.length === 0 ? result : { error: `Raw data is not linearizable at ${illegal.join(", ")}` };
}

async function reportFailure(
  scenario: Scenario,
  error: string,
  checker: Porcupine | undefined,
): Promise<void> {
  const { seed } = scenario;
  const thread = new Thread();
  try {
    const again = await checkLinearizable(
      scenario,
      await thread.runScenario(scenario, { hasStacks: true }),
      checker,
    );
    console.error(
      `seed ${seed} FAILS: ${"error" in again ? again.error : `${error}, but not when rerun`}`,
    );
    console.error(`  scenario: ${JSON.stringify(scenario)}`);
    console.error(`  reproduce: deno task simulate --seed ${seed}`);
    const smaller = await shrink(
      scenario,
      async (one) => "error" in await checkLinearizable(one, await thread.runScenario(one), checker),
    );
    const changed = Object.entries(smaller).filter(([name, value]) =>
      value !== scenario[name as keyof Scenario]
    );
    if (changed.length === 0) return;
    const changes = JSON.stringify(Object.fromEntries(changed));
    console.error(`  shrunk scenario: deno task simulate --seed ${seed} --with '${changes}'`);
  } finally {
    thread.end();
  }
}

async function main(): Promise<number> {
  let plan: Plan;
  try {
    plan = planOf(Deno.args);
  } catch (error) {
    console.error(`Cannot simulate: ${error instanceof Error ? error.message : String(error)}`);
    return 2;
  }
  const program = await goProgram("tests/checkers/go");
  if (program.state === "absent") console.error(`Skipping the linearizability check: ${program.reason}`);
  const checker = program.state === "absent" ? undefined : new Porcupine(program.path);
  const sum = { seeds: 0, failed: 0, requests: 0, transactions: 0, raw: 0, virtualMs: 0 };
  const startMs = performance.now();
  const report = async (scenario: Scenario, unchecked: WorkerResponse): Promise<void> => {
    sum.seeds++;
    const result = await checkLinearizable(scenario, unchecked, checker);
    if ("error" in result) {
      sum.failed++;
      return await reportFailure(scenario, result.error, checker);
    }
    const { trace, requests, stats, raw, virtualMs, transactions } = result.summary;
    sum.requests += requests;
    sum.transactions += transactions;
    sum.raw += raw.length;
    sum.virtualMs += virtualMs;
    if (plan.seeds <= MAX_LISTED_SEEDS) {
      console.log(`seed ${scenario.seed}: trace ${trace}, ${requests} requests, ${stats}`);
    }
  };
  try {
    await runAll(scenariosOf(plan), { jobs: Math.min(plan.jobs, plan.seeds), report });
  } finally {
    await checker?.[Symbol.asyncDispose]();
  }
  const seconds = (performance.now() - startMs) / 1_000;
  const { user, system } = cpuUsage();
  console.log(
    `${sum.seeds} seeds, ${sum.failed} failed: ${sum.transactions} transactions and snapshots, ${sum.raw} raw ` +
      `operations, ${sum.requests} requests; ${(sum.virtualMs / 3_600_000).toFixed(1)} hours in ${
        seconds.toFixed(0)
      } seconds, with ${((user + system) / 1e6).toFixed(0)} seconds of CPU`,
  );
  return sum.failed === 0 ? 0 : 1;
}

/** Above this many seeds, only the totals are printed. */
const MAX_LISTED_SEEDS = 20;

Deno.exit(await main());
