// SPDX-License-Identifier: Apache-2.0
// Clients of a store that is short of CPU time, whose reads queue briefly and delay its writes. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, goodput, offerLoad, WORKLOADS } from "../../helpers/offered_load.ts";
import { delay, shareCpu, TRANSACTIONS_PER_SECOND } from "../../helpers/shared_cpu.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SEEDS = 12;
const { run } = WORKLOADS["optimistic transactions"];

test(
  "a client that joins does not take the queue of the writes for distance",
  { timeout: 600_000 },
  async () => {
    const results: { readonly goodput: number; readonly undetermined: number }[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      await withVirtualCluster(async (fixture) => {
        const draw = new Draw(seed);
        const clients = [await fixture.open({ timeoutMs: 2_000 }), await fixture.open({ timeoutMs: 2_000 })];
        shareCpu(fixture, draw);
        const rate = draw.between(1.5, 2.5) * TRANSACTIONS_PER_SECOND;
        const records = (await Promise.all(clients.map((client, position) => {
          const idleSeconds = 0.1 + position * draw.between(0.5, 1.5);
          return offerLoad(
            fixture,
            [[10, 1], [1 / idleSeconds, idleSeconds], [rate, 7 - idleSeconds]],
            (index) => run(client, 2 * index + position),
          );
        }))).flat();
        results.push({
          goodput: goodput(records, 4, 8) / TRANSACTIONS_PER_SECOND,
          undetermined: (countOutcomes(records)["undetermined"] ?? 0) / records.length,
        });
      }, { stores: 1 });
    }
    const report = JSON.stringify(results);
    assert.ok(results.reduce((sum, { goodput }) => sum + goodput, 0) / SEEDS >= 0.8, report);
    // A join can still miss rule 4, but must not collapse; see "Where it falls short" in the manual.
    assert.ok(results.every(({ goodput, undetermined }) => goodput >= 0.6 && undetermined < 0.05), report);
  },
);

test("a large surge does not collapse a store that responds in batches", { timeout: 600_000 }, async () => {
  const goodputs: number[] = [];
  for (let seed = 1; seed <= 8; seed++) {
    await withVirtualCluster(async (fixture) => {
      const draw = new Draw(seed);
      const client = await fixture.open({ timeoutMs: 2_000 });
      shareCpu(fixture, draw);
      const rate = draw.between(5, 9) * TRANSACTIONS_PER_SECOND;
      const records = await offerLoad(fixture, [[rate, 6]], (index) => run(client, index));
      goodputs.push(goodput(records, 3, 6) / TRANSACTIONS_PER_SECOND);
    }, { stores: 1 });
  }
  assert.ok(Math.min(...goodputs) >= 0.8, `${goodputs}`);
});

test(
  "an overload is limited although an earlier burst had a similar call rate",
  { timeout: 600_000 },
  async () => {
    const shares: number[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      await withVirtualCluster(async (fixture) => {
        const draw = new Draw(seed);
        const client = await fixture.open({ timeoutMs: 2_000 });
        shareCpu(fixture, draw);
        let calls = 0;
        const call = (): Promise<unknown> => run(client, calls++);
        for (const [callers, ms] of [[60, 2_000], [draw.int(150, 260), 1_000]] as const) {
          const endsAt = fixture.clock.now() + ms;
          await Promise.allSettled(Array.from({ length: callers }, async () => {
            while (fixture.clock.now() < endsAt) await call();
          }));
          await fixture.sleep(200);
        }
        const records = await offerLoad(fixture, [[draw.between(1.5, 2) * TRANSACTIONS_PER_SECOND, 6]], call);
        shares.push((countOutcomes(records)["undetermined"] ?? 0) / records.length);
      }, { stores: 1 });
    }
    // A slowly growing queue can still miss rule 4; see "Where it falls short" in the manual.
    assert.ok(shares.reduce((sum, share) => sum + share) / SEEDS < 0.02, `${shares}`);
  },
);

for (let seed = 1; seed <= 6; seed++) {
  test(
    `the fast reads of a burst do not admit too many writes (seed ${seed})`,
    { timeout: 600_000 },
    async () => {
      await withVirtualCluster(async (fixture) => {
        const { clock } = fixture;
        const draw = new Draw(seed);
        const client = await fixture.open({ timeoutMs: 2_000 });
        for (const [method, cost] of [["KvGet", draw.log(0.05, 0.25)], ["KvPrewrite", 1]] as const) {
          let freeAt = 0;
          delay(fixture, method, () => {
            freeAt = Math.max(freeAt, clock.now()) + cost * 1_000 / TRANSACTIONS_PER_SECOND;
            return freeAt - clock.now();
          });
        }
        const before = await offerLoad(fixture, [[draw.log(10, 100), 2]], (index) => run(client, index));
        const rate = draw.log(600, 1_000) / 0.01;
        const outcomes = countOutcomes(
          await offerLoad(fixture, [[rate, 0.01]], (index) => run(client, before.length + index)),
        );
        assert.equal(outcomes["undetermined"], undefined);
        assert.ok((outcomes["ok"] ?? 0) >= 0.8 * 2 * TRANSACTIONS_PER_SECOND, JSON.stringify(outcomes));
      }, { stores: 1 });
    },
  );
}

test("noisy reads do not make slow writes look like a queue", { timeout: 600_000 }, async () => {
  for (let seed = 1; seed <= 6; seed++) {
    await withVirtualCluster(async (fixture) => {
      const draw = new Draw(seed);
      const client = await fixture.open({ timeoutMs: 2_000 });
      const [readMs, writeMs] = [draw.between(100, 300), draw.between(800, 1_200)];
      const slowAt = fixture.clock.now() + 3_000;
      delay(fixture, "KvGet", () => draw.between(2, readMs));
      delay(fixture, "KvPrewrite", () => fixture.clock.now() < slowAt ? 10 : writeMs);
      const records = await offerLoad(fixture, [[100, 10]], (index) => run(client, index));
      assert.deepEqual(countOutcomes(records), { ok: records.length }, `seed ${seed}`);
    }, { stores: 1 });
  }
});

test("slow writes that have ended do not limit later reads", { timeout: 600_000 }, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    const read = (index: number): Promise<unknown> => client.transaction((txn) => txn.get(`r${index}`));
    delay(fixture, "KvGet", () => 300);
    await offerLoad(fixture, [[20, 1]], (index) => run(client, index));
    delay(fixture, "KvPrewrite", () => 1_500);
    await Promise.allSettled(
      Array.from({ length: 100 }, (_, index) => client.transaction((txn) => txn.put(`w${index}`, "v"))),
    );
    const records = await offerLoad(fixture, [[20, 3], [500, 5]], read);
    assert.deepEqual(countOutcomes(records), { ok: records.length });
  }, { stores: 1 });
});

for (let seed = 1; seed <= 6; seed++) {
  test(`earlier hiccups do not hide the queue of an overload (seed ${seed})`, { timeout: 600_000 }, () => {
    return withVirtualCluster(async (fixture) => {
      const { clock } = fixture;
      const draw = new Draw(seed);
      const client = await fixture.open({ timeoutMs: 1_000 });
      const put = (index: number): Promise<void> => client.raw.put(`${index}`, "v");
      let resumesAt = 0;
      delay(fixture, "RawPut", () => Math.max(2, resumesAt - clock.now()));
      await offerLoad(fixture, [[20, 2]], put);
      for (let hiccups = draw.int(2, 3); hiccups > 0; hiccups--) {
        resumesAt = clock.now() + draw.between(400, 800);
        await offerLoad(fixture, [[20, draw.between(1.2, 2)]], put);
      }
      const records = await offerLoad(fixture, [[200 * draw.log(1.5, 5), 4]], put);
      assert.deepEqual(Object.keys(countOutcomes(records)).sort(), ["ok", "overloaded"]);
    }, { stores: 1, storeCapacity: { serviceMs: 10, concurrency: 2 } });
  });
}
