// SPDX-License-Identifier: Apache-2.0
// Open-loop overload of one store, in virtual time. `TIKV_MATRIX=full` runs every combination.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { countOutcomes, goodput, offerLoad, percentileMs, WORKLOADS } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

type Case = readonly [workload: keyof typeof WORKLOADS, load: number, clients: number, timeoutMs: number];

const REQUESTS_PER_SECOND = 200;

const SAMPLE: readonly Case[] = [
  ["gets", 1.5, 16, 20_000],
  ["gets", 10, 1, 2_000],
  ["scans", 2, 1, 20_000],
  ["scans", 4, 16, 2_000],
  ["raw writes", 4, 1, 20_000],
  ["raw writes", 10, 16, 2_000],
  ["optimistic transactions", 1.5, 1, 20_000],
  ["optimistic transactions", 2, 16, 2_000],
  ["optimistic transactions", 4, 1, 2_000],
  ["pessimistic transactions", 1.5, 16, 2_000],
  ["pessimistic transactions", 2, 1, 2_000],
  ["pessimistic transactions", 10, 16, 20_000],
];

const ALL: readonly Case[] = (Object.keys(WORKLOADS) as Case[0][]).flatMap((workload) =>
  [1.5, 2, 4, 10].flatMap((load) =>
    [1, 16].flatMap((clients) =>
      [2_000, 20_000].map((timeoutMs): Case => [workload, load, clients, timeoutMs])
    )
  )
);

for (const [name, load, clientCount, timeoutMs] of process.env["TIKV_MATRIX"] === "full" ? ALL : SAMPLE) {
  const title =
    `${name} at ${load} times the capacity from ${clientCount} clients with a ${timeoutMs} ms timeout`;
  test(`${title} keep the goodput, stay determined and recover`, { timeout: 300_000 }, async () => {
    await withVirtualCluster(async (fixture) => {
      const { requests, run } = WORKLOADS[name];
      const capacity = REQUESTS_PER_SECOND / requests;
      const clients = await Promise.all(
        Array.from({ length: clientCount }, () => fixture.open({ timeoutMs })),
      );
      for (const client of clients) await run(client, -1);
      // Long enough for the queue to outgrow the timeouts.
      const seconds = load < 4 && timeoutMs > 2_000 ? 30 / (load - 1) : 10;
      const records = await offerLoad(
        fixture,
        [[capacity * load, seconds], [capacity / 2, 6]],
        (index) => run(clients[index % clientCount] ?? fixture.client, index),
      );
      const outcomes = countOutcomes(records);
      const ratio = goodput(records, seconds / 2, seconds) / capacity;
      assert.ok(ratio >= 0.8, `goodput ${ratio}`);
      assert.ok((outcomes["overloaded"] ?? 0) > 0, JSON.stringify(outcomes));
      // Many new clients of so small a store send for longer than the timeout before each has had three responses.
      const onset = clientCount > 1 && load === 10 && timeoutMs === 2_000 ? 1_000 : 0;
      const undetermined = records.filter(({ outcome, startedAt }) =>
        outcome === "undetermined" && startedAt >= onset
      );
      assert.ok(undetermined.length < records.length / 1_000, JSON.stringify(outcomes));
      // A client whose backlog fits into the timeout serves it in order, so some of these calls are slow.
      const recovered = records.filter(({ startedAt }) => startedAt > (seconds + 3) * 1_000);
      assert.deepEqual(countOutcomes(recovered), { ok: recovered.length });
      assert.ok(percentileMs(recovered, 0.5) < timeoutMs / 4, `${percentileMs(recovered, 0.5)}`);
      for (let client = 0; client < clientCount; client++) {
        const own = records.filter(({ index }) => index % clientCount === client);
        const share = goodput(own, seconds / 2, seconds) * clientCount / capacity;
        assert.ok(share >= 1 / 3, `client ${client} has ${share} of an equal share`);
      }
    }, { stores: 1, storeCapacity: { serviceMs: 4_000 / REQUESTS_PER_SECOND, concurrency: 4 } });
  });
}
