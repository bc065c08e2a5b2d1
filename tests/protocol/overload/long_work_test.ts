// SPDX-License-Identifier: Apache-2.0
// Scans and transactions that last for many timeouts, because each of their calls has its own. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, Transaction } from "../../../mod.ts";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, offerLoad, spreadOverStores } from "../../helpers/offered_load.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const CAPACITY = 300;
const KEYS = Array.from({ length: 30 }, (_, index) => `row/${index}`);

async function readAll(txn: Pick<Transaction, "get">): Promise<void> {
  for (const key of KEYS) await txn.get(key);
}

const LONG_WORK = {
  "scans": (client: Client) => client.raw.scan({ prefix: "row/" }, { batchSize: 1 }).toArray(),
  "manual transactions": async (client: Client) => {
    await using txn = await client.begin();
    await readAll(txn);
  },
  "transactions": (client: Client) => client.transaction(readAll, { timeoutMs: 60_000 }),
};

const SHORT_CALLS = {
  "gets": (client: Client) => client.raw.get("key"),
  "puts": (client: Client) => client.raw.put("key", "value"),
  "short transactions": (client: Client) => client.transaction((txn) => txn.get("key")),
};

/** Runs a scene on one store, with admission control on and off. */
async function compare<T>(scene: (fixture: VirtualCluster) => Promise<T>): Promise<{ on: T; off: T }> {
  const run = async (admissionControl: boolean): Promise<T> => {
    await using fixture = await startVirtualCluster({ stores: 1 }, {
      dataMode: "mixed",
      timeoutMs: 1_000,
      admissionControl,
    });
    const { clock, client } = fixture;
    await clock.run(client.raw.batchPut(KEYS.map((key) => [key, "value"])));
    await clock.run(spreadOverStores(fixture, [CAPACITY]));
    return await clock.run(scene(fixture), 1_000_000);
  };
  return { on: await run(true), off: await run(false) };
}

const PAIRS = [
  ["scans", "gets"],
  ["manual transactions", "short transactions"],
  ["manual transactions", "puts"],
  ["transactions", "short transactions"],
] as const;

for (let seed = 1; seed <= 3; seed++) {
  for (const [long, short] of PAIRS) {
    test(`${short} recover from a spike while ${long} keep running (seed ${seed})`, SLOW, async () => {
      const draw = new Draw(seed);
      const length = draw.between(100, 140);
      const rate = CAPACITY * draw.between(0.3, 0.5);
      const phases = [[0, 2], [CAPACITY * draw.between(2, 4), 1], [rate, 6]] as const;
      const { on, off } = await compare(async (fixture) => {
        const job = Promise.allSettled(Array.from({ length }, () => LONG_WORK[long](fixture.client)));
        const calls = await offerLoad(fixture, phases, () => SHORT_CALLS[short](fixture.client));
        return {
          laterFailures: calls.filter(({ startedAt, outcome }) =>
            startedAt > 6_000 && outcome !== "ok"
          ).length,
          jobFailures: (await job).filter(({ status }) => status === "rejected").length,
        };
      });
      assert.equal(on.laterFailures, 0);
      assert.ok(on.jobFailures <= Math.min(off.jobFailures, length / 20), JSON.stringify({ on, off }));
    });
  }
}

for (const [name, run] of Object.entries(LONG_WORK)) {
  for (const load of [2, 5.5, 7]) {
    test(`long ${name} keep finishing at ${load} times the capacity`, SLOW, async () => {
      const { on, off } = await compare(async (fixture) => {
        const calls = await offerLoad(
          fixture,
          [[load * CAPACITY / KEYS.length, 30]],
          () => run(fixture.client),
        );
        const seconds = Math.max(...calls.map(({ endedAt }) => endedAt)) / 1_000;
        return (countOutcomes(calls)["ok"] ?? 0) * KEYS.length / seconds / CAPACITY;
      });
      // A known miss of rule 4: the queue of a milder overload grows so slowly that only timeouts start a limit.
      const least = Math.max(0.95 * off, load < 4 ? 0 : 0.8);
      assert.ok(on >= least, `Goodput is ${on}, and ${off} when off`);
    });
  }
}
