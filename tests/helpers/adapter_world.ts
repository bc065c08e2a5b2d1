// SPDX-License-Identifier: Apache-2.0

import type { ConnectOptions } from "../../mod.ts";
import { ManualClock } from "../../src/playground/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "./virtual_cluster.ts";

export interface AdapterFixture extends VirtualCluster {
  readonly warnings: string[];
  /** Counts the TSO and store requests that `work` sends. */
  cost(work: () => Promise<unknown>): Promise<[timestamps: number, storeRequests: number]>;
}

/** Runs a test of an adapter or collection in virtual time, on one store. */
export async function withAdapterFixture(
  body: (fixture: AdapterFixture) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  // Ahead of the real clock; otherwise `get()` would treat every entry as possibly expired.
  const clock = new ManualClock(Date.UTC(2200, 0));
  const warnings: string[] = [];
  let [timestamps, requests] = [0, 0];
  await using base = await startVirtualCluster({ clock, stores: 1, dataMode: "txn" }, {
    ...options,
    observe: (event) => {
      if (event.type === "warning") warnings.push(event.message);
      if (event.type === "timestamps") timestamps++;
      if (event.type === "rpc" && event.method.startsWith("Kv")) requests++;
    },
  });
  const cost: AdapterFixture["cost"] = async (work) => {
    [timestamps, requests] = [0, 0];
    await work();
    return [timestamps, requests];
  };
  await clock.run(body({ ...base, warnings, cost }), 3_600_000);
}
