// SPDX-License-Identifier: Apache-2.0
// Schedules jobs by CPU load, so that CPU-bound jobs overlap with jobs that mostly wait.

export interface Job {
  readonly name: string;
  /** The number of cores that it keeps busy. @default {1} */
  readonly load?: number | undefined;
  /** Runs exclusively, and is a barrier for the jobs after it. */
  readonly isAlone?: boolean | undefined;
  /** Jobs that must finish first. Names that are not in the list are ignored. */
  readonly needs?: readonly string[] | undefined;
  readonly run: () => Promise<void>;
}

/**
 * Starts each job, in order, as soon as its load fits in the capacity. A small job may overtake one that does
 * not fit. A job's load is capped at the capacity.
 */
export async function runJobs(jobs: readonly Job[], capacity: number): Promise<void> {
  const waiting = [...jobs];
  const unfinished = new Set(jobs.map(({ name }) => name));
  const running = new Map<Job, Promise<void>>();
  const loadOf = ({ load = 1 }: Job): number => Math.min(load, capacity);

  const start = (job: Job): void => {
    waiting.splice(waiting.indexOf(job), 1);
    const end = (): void => {
      running.delete(job);
      unfinished.delete(job.name);
    };
    running.set(job, job.run().finally(end));
  };
  const startWhatFits = (): void => {
    for (const job of [...waiting]) {
      if ([...running.keys()].some(({ isAlone }) => isAlone)) return;
      if (job.isAlone) {
        if (running.size === 0 && job === waiting[0]) start(job);
        return;
      }
      const used = [...running.keys()].reduce((sum, other) => sum + loadOf(other), 0);
      if (used + loadOf(job) <= capacity && !job.needs?.some((name) => unfinished.has(name))) start(job);
    }
  };

  while (waiting.length > 0) {
    startWhatFits();
    if (running.size === 0) {
      throw new Error(`Cannot run "${waiting[0]?.name}": it needs a job that comes after it`);
    }
    await Promise.race(running.values());
  }
  await Promise.all(running.values());
}
