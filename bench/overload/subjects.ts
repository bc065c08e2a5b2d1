// SPDX-License-Identifier: Apache-2.0
// The client processes that the overload benchmarks compare.

import { join, resolve } from "node:path";
import { goProgram } from "../../tools/native_programs.ts";
import { ROOT, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { BenchProcess } from "../harness/process.ts";
import type { Job, JobResult } from "./job.ts";
import type { Phase } from "./open_loop.ts";

export const CLIENTS = ["deno", "bun", "node", "go"] as const;

export interface Subject {
  readonly name: string;
  readonly admission: "on" | "off" | "none";
  readonly program: string;
  /** The workload and PD's address are appended. */
  readonly args: readonly string[];
}

export interface Capacity {
  /** Calls per second. */
  readonly rate: number;
  readonly callers: number;
}

/** @param against the folder of another checkout to measure as well */
export async function subjectsOf(client: typeof CLIENTS[number], against?: string): Promise<Subject[]> {
  if (client === "go") {
    const go = await goProgram("bench/go");
    if (go.state === "absent") throw new Error(`Cannot run client-go: ${go.reason}`);
    return [{ name: "client-go", admission: "none", program: go.path, args: ["overload"] }];
  }
  const program = await runtimeBinary(client);
  const script = [...SCRIPT_ARGUMENTS[client], join(ROOT, "bench/overload/client.ts")];
  const subject = (suffix: string, admission: "on" | "off", checkout: string): Subject => (
    { name: RUNTIME_NAMES[client] + suffix, admission, program, args: [...script, checkout, admission] }
  );
  const subjects = [subject("", "on", ROOT), subject(", off", "off", ROOT)];
  return against === undefined ? subjects : [...subjects, subject(", before", "on", resolve(against))];
}

export class LoadClient implements AsyncDisposable {
  readonly subject: Subject;
  readonly #process: BenchProcess;
  readonly #timeoutMs: number;

  constructor(
    subject: Subject,
    { workload, pd, timeoutMs }: {
      readonly workload: string;
      readonly pd: string;
      readonly timeoutMs: number;
    },
  ) {
    this.subject = subject;
    this.#process = new BenchProcess(subject.name, subject.program, [...subject.args, workload, pd], {
      isPinned: false,
    });
    this.#timeoutMs = timeoutMs;
  }

  /** Warms the process up, and finds the best number of callers unless it is given. */
  async measureCapacity(probeMs: number, knownCallers?: number): Promise<Capacity> {
    await this.closedLoopRate(64, 2 * probeMs);
    let best = { rate: 0, callers: 0 };
    for (const callers of knownCallers === undefined ? [16, 64, 256, 1_024] : [knownCallers]) {
      const rate = await this.closedLoopRate(callers, probeMs);
      if (rate > best.rate) best = { rate, callers };
    }
    if (best.rate === 0) throw new Error(`Cannot measure ${this.subject.name}: no call succeeded`);
    return best;
  }

  /**
   * Returns the successful calls per second. The load's timeout does not apply, because callers that need about that
   * long would all fail on a store that is slightly slower than before.
   */
  async closedLoopRate(callers: number, ms: number): Promise<number> {
    const { samples } = await this.#run({
      callers,
      phases: [{ rate: 0, ms }],
      timeoutMs: CAPACITY_TIMEOUT_MS,
    });
    const endMs = samples.reduce((max, sample) => Math.max(max, sample.endMs), ms);
    return samples.filter(({ outcome }) => outcome === "ok").length / (endMs / 1_000);
  }

  /** Runs an open loop. */
  offer(phases: readonly Phase[]): Promise<JobResult> {
    return this.#run({ callers: 0, phases, timeoutMs: this.#timeoutMs });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#process.close();
  }

  #run(job: Job): Promise<JobResult> {
    const ms = job.phases.reduce((sum, phase) => sum + phase.ms, job.timeoutMs);
    return this.#process.request(JSON.stringify(job), 2 * ms + 60_000);
  }
}

const CAPACITY_TIMEOUT_MS = 60_000;
const RUNTIME_NAMES = { deno: "Deno", bun: "Bun", node: "Node" } as const;
