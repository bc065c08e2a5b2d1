// SPDX-License-Identifier: Apache-2.0
// What runs in the threads of `threads.ts`: plays the scenarios that it is sent, and tells what came of each.

import type { RawOperation } from "../../checkers/porcupine.ts";
import { play } from "./play.ts";
import type { Scenario } from "./scenario.ts";

/** What is sent to a thread. */
export interface Order {
  readonly scenario: Scenario;
  /** Whether errors tell where they were made, which takes time. */
  readonly hasStacks: boolean;
}

/** What came of a scenario: the reason if something was wrong. */
export type Told = { readonly error: string } | { readonly summary: Summary };

/** What came of a scenario in which nothing was wrong. */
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

/** The types know a window here, which posts to others. */
const thread = globalThis as unknown as {
  onmessage: (event: { readonly data: Order }) => void;
  postMessage(told: Told): void;
};

thread.onmessage = ({ data }) => {
  void toldOf(data).then((told) => thread.postMessage(told));
};
