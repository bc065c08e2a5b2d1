// SPDX-License-Identifier: Apache-2.0
// Runs steps concurrently, checks their prerequisites, and prints each step's counts and time.

import { availableParallelism } from "node:os";
import { type Job, runJobs } from "./scheduler.ts";

/** The test counts of a step. */
export interface Outcome {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  /** What was skipped and why, one line each. Absent if nothing was. */
  readonly skips?: readonly string[];
}

/** Collects a step's output, which is printed when the step ends. */
export type Print = (text: string) => void;

/** Something that a step needs and cannot install itself. */
export interface Prerequisite {
  /** Its name in `--require`. */
  readonly name: string;
  readonly remedy: string;
  readonly isPresent: () => Promise<boolean>;
  /** Says why it is missing, if its name does not. */
  readonly reason?: () => Promise<string>;
}

/** One unit of a test run. */
export interface Step extends Omit<Job, "run"> {
  readonly prerequisites?: readonly Prerequisite[] | undefined;
  /** If it fails, no further step starts. */
  readonly isFatal?: boolean | undefined;
  /** The test files that it runs. */
  readonly files?: readonly string[] | undefined;
  readonly run: (print: Print) => Promise<Outcome>;
}

/** Options of {@linkcode runSteps}. */
export interface RunOptions {
  /** Prerequisites whose absence is a failure instead of a skip. */
  readonly required?: readonly string[];
  readonly log?: Print;
}

export const PASSED: Outcome = { passed: 1, failed: 0, skipped: 0 };
export const FAILED: Outcome = { passed: 0, failed: 1, skipped: 0 };

/** Without it, one step that mostly waits would keep a CPU-bound step from using the rest of its core. */
const OVERCOMMIT = 0.75;

/** How much of a failed step's output is repeated at the end, where a truncated log still has it. */
const REPEATED_CHARACTERS = 1_500;

/** Adds up counts. */
export function sum(outcomes: readonly Outcome[]): Outcome {
  const total = (field: "passed" | "failed" | "skipped"): number =>
    outcomes.reduce((count, one) => count + one[field], 0);
  const counts = { passed: total("passed"), failed: total("failed"), skipped: total("skipped") };
  const skips = outcomes.flatMap((one) => one.skips ?? []);
  return skips.length > 0 ? { ...counts, skips } : counts;
}

/** The outcome of one skipped step or test. */
export function skippedOutcome(description: string): Outcome {
  return { passed: 0, failed: 0, skipped: 1, skips: [description] };
}

/** Formats the last lines of a run: everything that was skipped, and then the counts. */
export function finalReport(outcome: Outcome): string {
  return [...(outcome.skips ?? []).map((skip) => `Skipped ${skip}`), summary(outcome)].join("\n");
}

/** Formats the counts. */
export function summary({ passed, failed, skipped }: Outcome): string {
  return `${passed} passed, ${failed} failed, ${skipped} skipped`;
}

/** Returns the steps whose names start with one of the comma-separated prefixes, and the steps they need. */
export function selectSteps(steps: readonly Step[], only: string): Step[] {
  const chosen = only.split(",").flatMap((prefix) => {
    const found = steps.filter(({ name }) => name.startsWith(prefix.trim()));
    if (found.length === 0) throw new TypeError(`Unknown step "${prefix}": see --list`);
    return found;
  });
  return steps.filter((step) => chosen.some((one) => one === step || one.needs?.includes(step.name)));
}

/** Runs steps, and returns the sum of their counts. */
export async function runSteps(
  steps: readonly Step[],
  { required = [], log = console.log }: RunOptions = {},
): Promise<Outcome> {
  const startedAt = performance.now();
  const outcomes: Outcome[] = [];
  const failed: Step[] = [];
  const failures: string[] = [];
  const run = async (step: Step): Promise<void> => {
    if (failed.some(({ isFatal }) => isFatal)) return;
    const start = performance.now();
    const lines: string[] = [];
    const outcome = await attempt(step, required, (text) => void lines.push(text.trimEnd()));
    outcomes.push({ ...outcome, skips: (outcome.skips ?? []).map((skip) => `${step.name}: ${skip}`) });
    const heading = `== ${step.name}: ${summary(outcome)}, ${secondsSince(start)}`;
    const output = [heading, ...lines].filter(Boolean).join("\n");
    log(output);
    if (outcome.failed === 0) return;
    failed.push(step);
    failures.push(output.slice(0, REPEATED_CHARACTERS));
  };
  const capacity = availableParallelism() + OVERCOMMIT;
  await runJobs(steps.map((step) => ({ ...step, run: () => run(step) })), capacity);
  if (failures.length > 0) log(`\nFailures:\n${failures.join("\n")}`);
  log(`\nRan ${outcomes.length} of ${steps.length} steps in ${secondsSince(startedAt)}`);
  if (failed.length > 0) log(`Failed: ${failed.map(({ name }) => name).join("; ")}`);
  return sum(outcomes);
}

/** Formats the time since a value of `performance.now()`. */
export function secondsSince(start: number): string {
  return `${((performance.now() - start) / 1_000).toFixed(1)} s`;
}

async function attempt(step: Step, required: readonly string[], print: Print): Promise<Outcome> {
  try {
    for (const { name, remedy, isPresent, reason } of step.prerequisites ?? []) {
      if (await isPresent()) continue;
      const isRequired = required.includes(name);
      const detail = reason ? ` (${await reason()})` : "";
      const description = `needs ${name}${detail}; ${remedy}`;
      print(`  ${isRequired ? "FAILED" : "skipped"}: ${description}`);
      return isRequired ? FAILED : skippedOutcome(description);
    }
    return await step.run(print);
  } catch (error) {
    print(error instanceof Error ? error.stack ?? error.message : String(error));
    return FAILED;
  }
}
