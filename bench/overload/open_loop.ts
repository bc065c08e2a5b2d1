// SPDX-License-Identifier: Apache-2.0
// Open-loop load: calls start at a fixed rate, whether or not earlier ones have finished, as the requests of a
// web service do. Works in real and in virtual time.

import type { Clock } from "../../src/async/time/clock.ts";

export interface Phase {
  /** Calls per second. */
  readonly rate: number;
  readonly ms: number;
}

/** Calls that began and ended alike. The times count from the start of the load. */
export interface Sample {
  readonly dueMs: number;
  readonly endMs: number;
  /** `"ok"` or an error kind. */
  readonly outcome: string;
  readonly count: number;
}

/** Adds up the calls of the samples that match. */
export function countCalls(samples: readonly Sample[], matches: (sample: Sample) => boolean): number {
  return samples.reduce((sum, sample) => matches(sample) ? sum + sample.count : sum, 0);
}

/** Counts the failed calls by the kind of their error. */
export function describeErrors(samples: readonly Sample[]): string {
  const errors = Map.groupBy(samples.filter(({ outcome }) => outcome !== "ok"), ({ outcome }) => outcome);
  return Array.from(errors, ([kind, group]) => `${countCalls(group, () => true)} ${kind}`).join(", ");
}

/** Calls within this time share a sample. A million samples would add to the memory that is measured. */
const RESOLUTION_MS = 10;

/** Runs the phases in order, and resolves when every call has finished. */
export async function offerLoad(
  clock: Pick<Clock, "now" | "timer">,
  { phases, call }: { readonly phases: readonly Phase[]; readonly call: () => Promise<unknown> },
): Promise<Sample[]> {
  const startedAt = clock.now();
  const elapsedMs = (): number => clock.now() - startedAt;
  const samples: Sample[] = [];
  const latest = new Map<string, Sample & { count: number }>();
  const step = (ms: number): number => ms - ms % RESOLUTION_MS;
  const finished = Promise.withResolvers<void>();
  let pending = 1;
  const leave = (): void => void (--pending === 0 && finished.resolve());
  const start = (dueMs: number): void => {
    const record = (outcome: string): void => {
      const sample = { dueMs: step(dueMs), endMs: step(elapsedMs()), outcome, count: 1 };
      const last = latest.get(outcome);
      if (last?.dueMs === sample.dueMs && last.endMs === sample.endMs) last.count++;
      else {
        latest.set(outcome, sample);
        samples.push(sample);
      }
      leave();
    };
    pending++;
    call().then(() => record("ok"), (error) => record(String(error?.kind ?? error)));
  };
  let phaseStartMs = 0;
  for (const { rate, ms } of phases) {
    const endMs = phaseStartMs + ms;
    // A process that falls behind starts the overdue calls at once, but not after the end of their phase.
    for (let dueMs = phaseStartMs; dueMs < endMs && elapsedMs() < endMs;) {
      const lastMs = Math.min(elapsedMs(), endMs);
      for (; dueMs <= lastMs; dueMs += 1_000 / rate) start(dueMs);
      const waitMs = Math.max(1, Math.min(dueMs, endMs) - elapsedMs());
      await new Promise<void>((resolve) => clock.timer(waitMs, resolve));
    }
    phaseStartMs = endMs;
  }
  leave();
  await finished.promise;
  return samples;
}

export interface OverloadSummary {
  /** Successful calls per second in the second half of the overload. */
  readonly goodput: number;
  /** The share of all calls that ended `undetermined`. */
  readonly undetermined: number;
  /**
   * The time from the end of the overload until the start of the last call that failed; `Infinity` if calls
   * still failed in the last quarter of a second.
   */
  readonly recoveryMs: number;
}

/** Summarizes an overload of `overloadMs` that was followed by a lower load until `totalMs`. */
export function summarize(
  samples: readonly Sample[],
  { overloadMs, totalMs }: { readonly overloadMs: number; readonly totalMs: number },
): OverloadSummary {
  let [successes, undetermined, lastFailureMs] = [0, 0, overloadMs];
  for (const { dueMs, endMs, outcome, count } of samples) {
    if (outcome !== "ok") lastFailureMs = Math.max(lastFailureMs, dueMs);
    else if (endMs >= overloadMs / 2 && endMs < overloadMs) successes += count;
    if (outcome === "undetermined") undetermined += count;
  }
  const isDown = totalMs > overloadMs && lastFailureMs >= totalMs - 250;
  return {
    goodput: successes / (overloadMs / 2_000),
    undetermined: undetermined / countCalls(samples, () => true),
    recoveryMs: isDown ? Infinity : lastFailureMs - overloadMs,
  };
}
