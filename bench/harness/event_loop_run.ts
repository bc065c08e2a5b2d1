// SPDX-License-Identifier: Apache-2.0
// `deno task bench --turns`: event loop delay during large calls, in three runtimes, optionally relative to
// another checkout.

import { join } from "node:path";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { BenchProcess } from "./process.ts";
import { aligned } from "./table.ts";
import type { DelayResult } from "../workloads/event_loop_bench.ts";

export interface TurnsOptions {
  readonly pd: string;
  readonly runtimes: readonly RuntimeName[];
  readonly operations: readonly string[] | undefined;
  readonly rounds: number;
  /** The folder of another version of the library, to compare with. */
  readonly against: string | undefined;
}

interface Subject {
  readonly runtime: RuntimeName;
  readonly process: BenchProcess;
  /** Whether it runs the `against` checkout. */
  readonly isReference: boolean;
}

/** Measures each call, alternating between the checkouts, and prints a table. */
export async function runTurns(options: TurnsOptions): Promise<void> {
  const calls = options.operations?.map((operation) => [operation, KEYS[operation] ?? 100_000] as const) ??
    Object.entries(KEYS);
  const rows = [["call", "keys", "runtime", ...FIGURES.flatMap(([name]) => [name, "of before"])]];
  for (const runtime of options.runtimes) {
    const subjects = await subjectsOf(runtime, options);
    try {
      for (const [operation, keys] of calls) {
        const results = new Map<Subject, DelayResult[]>(subjects.map((subject) => [subject, []]));
        // The first round warms up the JIT.
        for (let round = 0; round <= options.rounds; round++) {
          for (const [subject, ofSubject] of results) {
            const result = await subject.process.request<DelayResult>(`${operation} ${keys}`, TIMEOUT_MS);
            if (round > 0) ofSubject.push(result);
          }
        }
        rows.push([operation, String(keys), runtime, ...columns(results)]);
      }
    } finally {
      await Promise.all(subjects.map(({ process }) => process.close()));
    }
  }
  console.log(aligned(rows));
}

async function subjectsOf(runtime: RuntimeName, { pd, against }: TurnsOptions): Promise<Subject[]> {
  const binary = await runtimeBinary(runtime);
  const flags = [...SCRIPT_ARGUMENTS[runtime], ...(runtime === "deno" ? ["--no-check"] : [])];
  return [undefined, against].flatMap((folder, index): Subject[] => {
    if (index > 0 && folder === undefined) return [];
    const library = folder === undefined ? "mod.ts" : join(folder, "mod.ts");
    const args = [...flags, "bench/workloads/event_loop_bench.ts", "--pd", pd, "--library", library];
    const process = new BenchProcess(`${runtime} with ${library}`, binary, args);
    return [{ runtime, process, isReference: folder !== undefined }];
  });
}

/** Uses the minimum of the rounds, since machine noise only adds time. */
function columns(results: ReadonlyMap<Subject, readonly DelayResult[]>): string[] {
  return FIGURES.flatMap(([, figure]) => {
    const [now, before] = [false, true].map((isReference) => {
      const [, rounds = []] = [...results].find(([subject]) => subject.isReference === isReference) ?? [];
      return rounds.length === 0 ? undefined : Math.min(...rounds.map((round) => round[figure]));
    });
    if (now === undefined) return ["", ""];
    return [now.toFixed(now < 100 ? 1 : 0), before === undefined ? "" : (now / before).toFixed(2)];
  });
}

const FIGURES = [
  ["longest ms", "longestMs"],
  ["its CPU ms", "longestCpuMs"],
  ["total ms", "totalMs"],
  ["CPU ms", "cpuMs"],
  ["MB", "peakMb"],
] as const satisfies readonly (readonly [string, keyof DelayResult])[];

/** The key count of each call. */
const KEYS: Readonly<Record<string, number>> = {
  batchPut: 100_000,
  batchGet: 100_000,
  batchDelete: 100_000,
  snapshotBatchGet: 100_000,
  commit: 100_000,
  lockAndCommit: 100_000,
  gets: 10_000,
  puts: 10_000,
};

const TIMEOUT_MS = 120_000;
