// SPDX-License-Identifier: Apache-2.0
// A write that is sent with less than a round trip left becomes undetermined, even if the store rejects it. In virtual
// time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../mod.ts";
import { fault, ManualClock } from "../../../src/playground/mod.ts";
import { MemoryNetwork } from "../../../src/rpc/memory/transport.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { Draw } from "../../admission/scene.ts";
import { runOutage } from "../../helpers/outage_scene.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const ROUND_TRIP_MS = 100;

function withDistantCluster(
  dataMode: "raw" | "txn",
  body: (fixture: VirtualCluster, link: { roundTripMs: number }) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock();
  const link = { roundTripMs: ROUND_TRIP_MS };
  const network = new MemoryNetwork({ clock, random: new SeededRandom(1) }, {
    latencyMs: () => link.roundTripMs / 2,
  });
  return withVirtualCluster((fixture) => body(fixture, link), { clock, network, dataMode, stores: 1 });
}

for (
  const outage of ["an election", "a crashed store that is replaced", "a busy store that resumes"] as const
) {
  test(`the writes that time out in an outage are not undetermined: ${outage}`, async () => {
    for (let seed = 1; seed <= 12; seed++) {
      const draw = new Draw(seed);
      const timeoutMs = draw.log(2_000, 5_000);
      const scene = {
        outage,
        seed,
        timeoutMs,
        roundTripMs: draw.log(10, 250),
        durationMs: 3 * timeoutMs,
        intervalMs: draw.log(30, 200),
        regions: Math.round(draw.log(1, 30)),
        workload: draw.pick(["raw put", "two regions"] as const),
        allowForwarding: false,
      };
      // A crash loses the responses of the first calls.
      const failed = (await runOutage(scene, draw.chance(0.5)))
        .filter(({ error, startedAt }) => error !== undefined && startedAt > -2.5 * timeoutMs);
      assert.ok(failed.length > 0);
      const undetermined = failed.filter(({ error }) => error instanceof UndeterminedError);
      assert.equal(
        undetermined.length,
        0,
        `${undetermined.length} of ${failed.length}: ${JSON.stringify(scene)}`,
      );
    }
  });
}

test("the last retry of a distant client has time for its response", async () => {
  await withDistantCluster("raw", async ({ cluster, client, clock }) => {
    await client.raw.put("key", "old");
    for (let timeoutMs = 500; timeoutMs <= 1_500; timeoutMs += 50) {
      cluster.faults.add({ method: "RawPut" }, fault.serverIsBusy());
      clock.timer(timeoutMs - 2.5 * ROUND_TRIP_MS, () => cluster.faults.clear());
      await client.raw.put("key", `${timeoutMs}`, { timeoutMs });
      assert.equal(new TextDecoder().decode(await client.raw.get("key")), `${timeoutMs}`);
    }
  });
});

for (const commit of ["auto", "async", "2pc"] as const) {
  for (const mode of ["optimistic", "pessimistic"] as const) {
    test(`a distant transaction either commits in time or writes nothing (${mode}, ${commit})`, async () => {
      await withDistantCluster("txn", async ({ client, sleep }) => {
        await client.transaction((txn) => txn.put("first", "value"));
        const outcomes = new Set<string>();
        for (let callbackMs = 305; callbackMs < 1_000; callbackMs += 20) {
          const key = `${callbackMs}`;
          const outcome = await client.transaction(async (txn) => {
            await sleep(callbackMs);
            txn.put(key, "value");
          }, { timeoutMs: 1_000, mode, commit }).then(() => "ok", ({ kind }) => kind);
          outcomes.add(outcome);
          await sleep(1_000);
          const value = await client.transaction((txn) => txn.get(key), { timeoutMs: 2.5 * ROUND_TRIP_MS });
          assert.equal(value !== undefined, outcome === "ok", `${key}: ${outcome}`);
        }
        assert.deepEqual([...outcomes], ["ok", "timeout"]);
      });
    });
  }
}

for (const maxBatchSize of [128, 0]) {
  test(`a link that has become faster serves calls with short timeouts (batches of ${maxBatchSize})`, async () => {
    await withDistantCluster("raw", async ({ cluster, open }, link) => {
      const client = await open({ maxBatchSize });
      await client.raw.put("key", "old");
      link.roundTripMs = 2;
      const busy = cluster.faults.add({ method: "RawPut", times: 1 }, fault.serverIsBusy());
      await client.raw.put("key", "new", { timeoutMs: 0.9 * ROUND_TRIP_MS });
      assert.equal(busy.hits, 1);
    });
  });
}

test("a slow response does not prevent a retry with less time", async () => {
  await withDistantCluster("raw", async ({ cluster, client }) => {
    cluster.faults.add({ method: "RawPut", times: 1 }, fault.delay(2_000));
    const busy = cluster.faults.add({ method: "RawPut", times: 1 }, fault.serverIsBusy());
    await client.raw.put("key", "value", { timeoutMs: 3_500 });
    assert.equal(busy.hits, 1);
  });
});

test("a commit that has no time to retry a lost prewrite is resolved without delay", async () => {
  await withDistantCluster("txn", async ({ cluster, client, sleep }) => {
    await client.transaction((txn) => txn.put("first", "value"));
    const checks = cluster.faults.add({ method: "KvCheckTxnStatus" }, fault.delay(0));
    let undetermined = 0;
    for (let callbackMs = 405; callbackMs < 700; callbackMs += 10) {
      cluster.faults.add({ method: "KvPrewrite", times: 1 }, { type: "cut", isExecuted: true });
      const outcome = await client.transaction(async (txn) => {
        await sleep(callbackMs);
        txn.put(`${callbackMs}`, "value");
      }, { timeoutMs: 1_000, commit: "async" }).catch((error: unknown) => error);
      if (outcome instanceof UndeterminedError) undetermined++;
      await sleep(1_500);
      assert.equal(checks.hits, undetermined, `${callbackMs}`);
    }
    assert.ok(undetermined > 0);
  });
});
