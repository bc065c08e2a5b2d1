// SPDX-License-Identifier: Apache-2.0
// The worker of `threads.ts`: runs each scenario that it receives and posts the result.

import type { RawOperation } from "../../checkers/porcupine.ts";
import { runScenario } from "./run.ts";
import type { Scenario } from "./scenario.ts";

export interface WorkerRequest {
  readonly scenario: Scenario;
  /** Whether to capture stack traces, which is slow. */
  readonly hasStacks: boolean;
}

export type WorkerResponse = { readonly error: string } | { readonly summary: Summary };

/** The result of a scenario that passed. */
export interface Summary {
  readonly trace: string;
  readonly requests: number;
  readonly stats: string;
  readonly transactions: number;
  readonly raw: readonly RawOperation[];
  readonly virtualMs: number;
}

async function handle({ scenario, hasStacks }: WorkerRequest): Promise<WorkerResponse> {
  try {
    const { trace, requests, stats, history, raw, virtualMs } = await runScenario(scenario, { hasStacks });
    const transactions = history.txns.length;
    return { summary: { trace, requests, stats: String(stats), transactions, raw, virtualMs } };
  } catch (error) {
    return { error: error instanceof Error ? error.stack ?? error.message : String(error) };
  }
}

/** `globalThis` is typed as a window, whose `postMessage` has another signature. */
const thread = globalThis as unknown as {
  onmessage: (event: { readonly data: WorkerRequest }) => void;
  postMessage(response: WorkerResponse): void;
};

thread.onmessage = ({ data }) => {
  void handle(data).then((response) => thread.postMessage(response));
};
