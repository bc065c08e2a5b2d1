// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import type { TransactionIsolation } from "../../mod.ts";
import { type Findings, MixedWorkload } from "./mixed_workload.ts";
import { simulate } from "./simulation.ts";

export const TRANSACTIONS_PER_SEED = 100;

/** Simulates the workload under faults and checks it by replay. Even seeds have many workers per client. */
export async function simulateMixed(seed: number, isolation: TransactionIsolation): Promise<Findings> {
  let findings: Findings | undefined;
  const options = { cluster: { apiVersion: seed % 3 === 0 ? 2 : 1 }, limitMs: 3_600_000 } as const;
  await simulate(seed, options, async (sim) => {
    const isHot = seed % 2 === 0;
    const workers = isHot ? 20 : 5;
    const workload = new MixedWorkload(sim.random, { prefix: "", isolation, isHot });
    const pauseMs = sim.random.pick([5, 20, 100]);
    await Promise.all(Array.from({ length: workers }, async (_, worker) => {
      for (let i = 0; i < TRANSACTIONS_PER_SEED / workers; i++) {
        const simClient = sim.clientOf(worker);
        await workload.step(simClient.client, (work) => simClient.race(work));
        await sim.sleep(pauseMs * sim.random.next());
      }
    }));
    return async () => {
      // Delayed requests arrive within 15 s.
      await sim.sleep(16_000);
      findings = await workload.check((await sim.addClient()).client);
    };
  });
  return findings ?? assert.fail("The simulation was not checked");
}
