// SPDX-License-Identifier: Apache-2.0

import { type Client, connect } from "../../../mod.ts";
import { type Kv, openKv } from "../../../src/kv/mod.ts";
import { Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

export interface KvFixture {
  readonly cluster: Playground;
  readonly client: Client;
  readonly kv: Kv;
  /** The same database through another client. */
  readonly remote: Kv;
  readonly warnings: string[];
  /** Advances simulated time. */
  sleep(ms: number): Promise<void>;
  /** Counts the TSO and store requests sent during `work`. */
  countRpcs(work: () => Promise<unknown>): Promise<[pd: number, store: number]>;
}

/** Runs a test body, advancing the clock whenever it waits. */
export async function withKv(
  body: (fixture: KvFixture) => Promise<void>,
  options: PlaygroundOptions = {},
): Promise<void> {
  const clock = new ManualClock(Date.now());
  const run = async (): Promise<void> => {
    let storeRequests = 0;
    const warnings: string[] = [];
    await using cluster = await Playground.start({ clock, seed: 1, ...options });
    await using client = await connect(cluster, {
      timeoutMs: 4_000,
      attemptTimeoutMs: 1_000,
      observe: (event) => {
        if (event.type === "warning") warnings.push(event.message);
        if (event.type === "rpc" && event.peer === "store") storeRequests++;
      },
    });
    await using other = await connect(cluster);
    using kv = openKv(client, { sweepEveryMs: 0 });
    using remote = openKv(other, { sweepEveryMs: 0 });
    const countRpcs: KvFixture["countRpcs"] = async (work) => {
      const [pd, store] = [cluster.calls.get("Tso"), storeRequests];
      await work();
      return [cluster.calls.get("Tso") - pd, storeRequests - store];
    };
    const sleep: KvFixture["sleep"] = (ms) => new Promise((resolve) => void clock.timer(ms, resolve));
    await body({ cluster, client, kv, remote, warnings, sleep, countRpcs });
  };
  await clock.run(run());
}
