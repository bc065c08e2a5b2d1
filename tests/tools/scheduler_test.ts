// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { nextTurn } from "../../src/async/time/clock.ts";
import { type Job, runJobs } from "../../tools/gate/scheduler.ts";

/** Runs jobs that the test finishes manually. */
class Fixture {
  readonly running = new Map<string, () => void>();
  readonly done: Promise<void>;

  constructor(jobs: readonly Omit<Job, "run">[], capacity: number) {
    const run = (name: string): Promise<void> =>
      new Promise((resolve) => void this.running.set(name, resolve));
    this.done = runJobs(jobs.map((job) => ({ ...job, run: () => run(job.name) })), capacity);
  }

  /** Finishes a job and returns the names of the running jobs. */
  async end(name: string): Promise<string[]> {
    const resolve = this.running.get(name);
    assert.ok(resolve !== undefined, `${name} runs`);
    this.running.delete(name);
    resolve();
    await nextTurn();
    return [...this.running.keys()];
  }
}

test("runJobs() runs jobs up to its capacity, and starts small jobs ahead of queued jobs that do not fit", async () => {
  const fixture = new Fixture([
    { name: "a" },
    { name: "waits", load: 0.5 },
    { name: "b" },
    { name: "waits too", load: 0.5 },
    { name: "huge", load: 9 },
  ], 2);
  assert.deepEqual([...fixture.running.keys()], ["a", "waits", "waits too"]);
  assert.deepEqual(await fixture.end("waits"), ["a", "waits too"]);
  assert.deepEqual(await fixture.end("waits too"), ["a", "b"]);
  assert.deepEqual(await fixture.end("a"), ["b"]);
  assert.deepEqual(await fixture.end("b"), ["huge"]);
  assert.deepEqual(await fixture.end("huge"), []);
  await fixture.done;
});

test("runJobs() runs an exclusive job alone, and starts no job before its dependencies", async () => {
  const fixture = new Fixture([
    { name: "a" },
    { name: "needs a", needs: ["a", "not in the list"] },
    { name: "alone", isAlone: true },
    { name: "last" },
  ], 2);
  assert.deepEqual([...fixture.running.keys()], ["a"]);
  assert.deepEqual(await fixture.end("a"), ["needs a"]);
  assert.deepEqual(await fixture.end("needs a"), ["alone"]);
  assert.deepEqual(await fixture.end("alone"), ["last"]);
  await fixture.end("last");
  await fixture.done;
});

test("runJobs() rejects jobs whose dependencies would deadlock", async () => {
  const run = (): Promise<void> => Promise.resolve();
  const jobs = [{ name: "a", needs: ["b"], run }, { name: "b", needs: ["a"], run }];
  await assert.rejects(runJobs(jobs, 2), /Cannot run "a"/);
});
