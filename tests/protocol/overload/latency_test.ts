// SPDX-License-Identifier: Apache-2.0
// How admission control tells a store's queue from other latency, with the patterns of a real TiKV. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, ClientEvent } from "../../../mod.ts";
import { ManualClock, MemoryNetwork, SeededRandom } from "../../../src/playground/mod.ts";
import { addQueue } from "../../helpers/method_queue.ts";
import { countOutcomes, goodput, offerLoad, WORKLOADS } from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const WRITES_PER_SECOND = 200;

function update(client: Client, index: number): Promise<unknown> {
  return WORKLOADS["optimistic transactions"].run(client, index);
}

for (const batchMs of [1, 40, 150]) {
  test(`writes in batches of ${batchMs} ms are limited although the reads stay fast`, SLOW, async () => {
    await withVirtualCluster(async (fixture) => {
      const client = await fixture.open({ timeoutMs: 2_000 });
      await update(client, -1);
      addQueue(fixture, { method: "KvPrewrite", perSecond: WRITES_PER_SECOND, batchMs });
      const records = await offerLoad(
        fixture,
        [[1.5 * WRITES_PER_SECOND, 12]],
        (index) => update(client, index),
      );
      assert.ok(goodput(records, 6, 12) >= 0.8 * WRITES_PER_SECOND, `${goodput(records, 6, 12)}`);
      assert.equal(countOutcomes(records)["undetermined"], undefined);
    }, { stores: 1 });
  });
}

test("a store on which every write times out recovers although the reads stay fast", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    await update(client, -1);
    addQueue(fixture, { method: "KvPrewrite", perSecond: WRITES_PER_SECOND, batchMs: 1 }).stall(3_000);
    const records = await offerLoad(
      fixture,
      [[1.5 * WRITES_PER_SECOND, 24]],
      (index) => update(client, index),
    );
    assert.ok(goodput(records, 18, 24) >= 0.8 * WRITES_PER_SECOND, `${goodput(records, 18, 24)}`);
  }, { stores: 1 });
});

/**
 * Gives reads and prewrites a queue each, in which one request in ten overtakes many others, as on a saturated TiKV.
 */
function serveOutOfOrder(
  { cluster, clock }: VirtualCluster,
  random: SeededRandom,
  writesPerSecond = (): number => WRITES_PER_SECOND,
): void {
  for (const [method, speed] of [["KvGet", 3], ["KvPrewrite", 1]] as const) {
    let freeAt = 0;
    cluster.faults.add({ method }, {
      type: "delay",
      get ms(): number {
        freeAt = Math.max(freeAt, clock.now()) + 1_000 / (writesPerSecond() * speed);
        return (freeAt - clock.now()) * (random.next() < 0.1 ? random.next() : 0.9 + 0.3 * random.next());
      },
    });
  }
}

for (const load of [1.5, 2, 4]) {
  test(`a store that serves out of order keeps its goodput at ${load} times its capacity`, SLOW, async () => {
    for (let seed = 1; seed <= 3; seed++) {
      await withVirtualCluster(async (fixture) => {
        const client = await fixture.open({ timeoutMs: 2_000 });
        await update(client, -1);
        serveOutOfOrder(fixture, new SeededRandom(seed));
        const records = await offerLoad(
          fixture,
          [[load * WRITES_PER_SECOND, 10]],
          (index) => update(client, index),
        );
        const report = `seed ${seed}: ${goodput(records, 5, 10)}/s, ${
          JSON.stringify(countOutcomes(records))
        }`;
        assert.ok(goodput(records, 5, 10) >= 0.8 * WRITES_PER_SECOND, report);
        // At four times, the last writes before the limit can time out; see "Where it falls short" in the manual.
        const limited = records.filter(({ startedAt }) => load < 4 || startedAt >= 1_000);
        assert.equal(countOutcomes(limited)["undetermined"], undefined, report);
        assert.ok((countOutcomes(records)["undetermined"] ?? 0) < records.length / 500, report);
      }, { stores: 1 });
    }
  });
}

// Some calls still overtake the queue and succeed, so the store never goes silent.
test("a usual load is limited when a store that serves out of order slows down", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    const slowAt = fixture.clock.now() + 4_000;
    const rate = (): number => WRITES_PER_SECOND * (fixture.clock.now() < slowAt ? 5 : 1);
    serveOutOfOrder(fixture, new SeededRandom(1), rate);
    const records = await offerLoad(
      fixture,
      [[1.5 * WRITES_PER_SECOND, 20]],
      (index) => update(client, index),
    );
    // Rule 1 wins until calls time out, after about ten seconds. This store then serves its whole expired queue.
    assert.ok(goodput(records, 14, 20) >= 0.8 * WRITES_PER_SECOND, `${goodput(records, 14, 20)}`);
    const limited = records.filter(({ startedAt }) => startedAt >= 11_000);
    assert.ok((countOutcomes(limited)["undetermined"] ?? 0) < limited.length / 100);
  }, { stores: 1 });
});

for (const roundTripMs of [100, 125]) {
  test(`a steady load does not wait when the round trip steps to ${roundTripMs} ms`, SLOW, async () => {
    const clock = new ManualClock();
    let latencyMs = 1;
    const network = new MemoryNetwork({ clock, random: new SeededRandom(1) }, { latencyMs: () => latencyMs });
    await withVirtualCluster(async (fixture) => {
      const events: ClientEvent[] = [];
      const observe = (event: ClientEvent): void => void (event.type === "admission" && events.push(event));
      const client = await fixture.open({ timeoutMs: 800, observe });
      await update(client, -1);
      clock.timer(1_000, () => latencyMs = roundTripMs / 2);
      const records = await offerLoad(fixture, [[600, 3]], (index) => update(client, index));
      assert.deepEqual(countOutcomes(records), { ok: records.length });
      assert.deepEqual(events, []);
    }, { stores: 1, clock, network });
  });
}
