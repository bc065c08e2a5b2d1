// SPDX-License-Identifier: Apache-2.0

import { type Client, connect, type ConnectOptions } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { ManualClock } from "../../src/testing/mod.ts";

export interface AdapterFixture {
  readonly cluster: Playground;
  readonly client: Client;
  readonly clock: ManualClock;
  readonly warnings: string[];
  sleep(ms: number): Promise<void>;
  /** Counts the TSO and store requests that `work` sends. */
  cost(work: () => Promise<unknown>): Promise<[timestamps: number, storeRequests: number]>;
}

/**
 * Runs a test of an adapter or collection in virtual time, which advances whenever the test waits for a
 * timer.
 */
export async function withAdapterFixture(
  body: (fixture: AdapterFixture) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  // Ahead of the real clock; otherwise `get()` would treat every entry as possibly expired.
  const clock = new ManualClock(Date.UTC(2200, 0));
  const warnings: string[] = [];
  let [timestamps, requests] = [0, 0];
  const run = async (): Promise<void> => {
    await using cluster = await Playground.start({ clock, seed: 1, dataMode: "txn" });
    await using client = await connect(cluster, {
      ...options,
      observe: (event) => {
        if (event.type === "warning") warnings.push(event.message);
        if (event.type === "timestamps") timestamps++;
        if (event.type === "rpc" && event.method.startsWith("Kv")) requests++;
      },
    });
    await body({
      cluster,
      client,
      clock,
      warnings,
      sleep: (ms) => new Promise((resolve) => clock.timer(ms, resolve)),
      cost: async (work) => {
        [timestamps, requests] = [0, 0];
        await work();
        return [timestamps, requests];
      },
    });
  };
  await clock.run(run(), 3_600_000);
}
