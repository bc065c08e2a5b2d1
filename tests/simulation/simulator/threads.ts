// SPDX-License-Identifier: Apache-2.0
// Runs scenarios in isolated worker threads.

import type { Scenario } from "./scenario.ts";
import type { WorkerRequest, WorkerResponse } from "./worker.ts";

/** Runs one scenario at a time. */
export class Thread {
  #worker: Worker | undefined;

  runScenario(
    scenario: Scenario,
    { hasStacks = false }: Partial<Pick<WorkerRequest, "hasStacks">> = {},
  ): Promise<WorkerResponse> {
    const worker = this.#worker ??= new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
    return new Promise((resolve) => {
      worker.onmessage = ({ data }: MessageEvent<WorkerResponse>) => resolve(data);
      // An uncaught error ends the worker, so the next scenario starts a new one.
      worker.onerror = (event) => {
        event.preventDefault();
        this.end();
        resolve({ error: event.message });
      };
      worker.postMessage({ scenario, hasStacks } satisfies WorkerRequest);
    });
  }

  end(): void {
    this.#worker?.terminate();
    this.#worker = undefined;
  }
}

/** Runs scenarios on `jobs` threads and reports the results sequentially, in input order. */
export async function runAll(
  scenarios: Iterator<Scenario>,
  { jobs, report }: {
    readonly jobs: number;
    readonly report: (scenario: Scenario, response: WorkerResponse) => Promise<void>;
  },
): Promise<void> {
  const completed = new Map<number, readonly [Scenario, WorkerResponse]>();
  let [startedCount, reportedCount] = [0, 0];
  let reportQueue = Promise.resolve();
  const work = async (): Promise<void> => {
    const thread = new Thread();
    try {
      for (let next = scenarios.next(); next.done !== true; next = scenarios.next()) {
        const { value } = next;
        const index = startedCount++;
        completed.set(index, [value, await thread.runScenario(value)]);
        for (
          let finished = completed.get(reportedCount);
          finished !== undefined;
          finished = completed.get(reportedCount)
        ) {
          const [scenario, response] = finished;
          completed.delete(reportedCount++);
          reportQueue = reportQueue.then(() => report(scenario, response));
        }
      }
    } finally {
      thread.end();
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  await reportQueue;
}
