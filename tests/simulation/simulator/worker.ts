// SPDX-License-Identifier: Apache-2.0
// The worker of `threads.ts`: runs each scenario that it receives and posts the result.

import type { RawOperation } from "../../checkers/porcupine.ts";
import { play } from "./run.ts";
import type { Scenario } from "./scenario.ts";

export interface Order {
  readonly scenario: Scenario;
  /** Whether to capture stack traces, which is slow. */
  readonly hasStacks: boolean;
}

export type Told = { readonly error: string } | { readonly summary: Summary };

/** The result of a scenario that passed. */
export interface Summary {
  readonly trace: string;
  readonly requests: number;
  readonly tally: string;
  readonly transactions: number;
  readonly raw: readonly RawOperation[];
  readonly virtualMs: number;
}

async function toldOf({ scenario, hasStacks }: Order): Promise<Told> {
  try {
    const { trace, requests, tally, history, raw, virtualMs } = await play(scenario, { hasStacks });
    const transactions = history.txns.length;
    return { summary: { trace, requests, tally: String(tally), transactions, raw, virtualMs } };
  } catch (error) {
    return { error: error instanceof Error ? error.stack ?? error.message : String(error) };
  }
}

/** `globalThis` is typed as a window, whose `postMessage` has another signature. */
const thread = globalThis as unknown as {
  onmessage: (event: { readonly data: Order }) => void;
  postMessage(told: Told): void;
};

thread.onmessage = ({ data }) => {
  void toldOf(data).then((told) => thread.postMessage(told));
};
