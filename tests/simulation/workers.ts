// SPDX-License-Identifier: Apache-2.0
// Concurrent workers, their statistics and their random choices.

import assert from "node:assert/strict";
import { TikvError } from "../../src/errors.ts";
import type { BeginOptions } from "../../src/txn/transaction/options.ts";
import type { SnapshotOptions } from "../../src/txn/snapshot/snapshot_options.ts";
import type { Outcome } from "./recorded.ts";
import type { SimClient, Simulation } from "./simulation.ts";

export type Step = (client: SimClient, worker: number) => Promise<Outcome>;

/** Counts outcomes, so that a test can verify that its workload made progress. */
export class OutcomeStats {
  readonly outcomes: Partial<Record<Outcome, number>> = {};
  readonly paths: Record<string, number> = {};

  add(outcome: Outcome): void {
    this.outcomes[outcome] = (this.outcomes[outcome] ?? 0) + 1;
  }

  /** The fraction of steps that committed. */
  get commitRatio(): number {
    const total = Object.values(this.outcomes).reduce((sum, count) => sum + count, 0);
    return (this.outcomes.committed ?? 0) / total;
  }

  addPath(path: string | undefined): void {
    if (path !== undefined) this.paths[path] = (this.paths[path] ?? 0) + 1;
  }

  toString(): string {
    return `${JSON.stringify(this.outcomes)}, committed by ${JSON.stringify(this.paths)}`;
  }
}

/** Runs the workers concurrently, with random pauses between steps. */
export async function runWorkers(
  sim: Simulation,
  { workers, steps, stats, step, pauseMs = 60 }: {
    readonly workers: number;
    readonly steps: number;
    readonly stats: OutcomeStats;
    readonly step: Step;
    readonly pauseMs?: number | undefined;
  },
): Promise<void> {
  await Promise.all(Array.from({ length: workers }, async (_, worker) => {
    for (let i = 0; i < steps; i++) {
      stats.add(await step(sim.clientOf(worker), worker));
      await sim.sleep(pauseMs * sim.random.next());
    }
  }));
}

/** Picks a random commit protocol, and a random mode unless one is given. */
export function randomOptions(
  { random }: Simulation,
  stats: OutcomeStats,
  mode: "optimistic" | "pessimistic" | "mixed" = "mixed",
): BeginOptions {
  return {
    mode: mode === "mixed" ? random.pick(["optimistic", "pessimistic"] as const) : mode,
    commit: random.pick(["auto", "auto", "1pc", "async", "2pc"] as const),
    onCommit: ({ error, path }) => stats.addPath(error === undefined ? path : undefined),
  };
}

/** Picks a random replica read mode. */
export function randomReplicaRead({ random }: Simulation): SnapshotOptions {
  return { replicaRead: random.pick(["leader", "leader", "follower", "mixed", "prefer-leader"] as const) };
}

/** Samples `count` items without replacement. */
export function sample<T>({ random }: Simulation, list: readonly T[], count: number): T[] {
  const rest = [...list];
  return Array.from({ length: Math.min(count, list.length) }, () => {
    const [picked] = rest.splice(random.int(rest.length), 1);
    assert.ok(picked !== undefined);
    return picked;
  });
}

/** Runs an unrecorded transaction and returns its outcome. */
export async function outcomeOf(client: SimClient, work: () => Promise<void>): Promise<Outcome> {
  try {
    await client.race(work());
    return "committed";
  } catch (error) {
    if (client.isCrashed) return "crashed";
    if (!TikvError.is(error)) throw error;
    return error.kind as Outcome;
  }
}
