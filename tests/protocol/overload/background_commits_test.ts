// SPDX-License-Identifier: Apache-2.0
// The locks of a transaction that has returned stay until its background commits are sent. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { MAX_BACKGROUND_TASKS } from "../../../src/txn/background.ts";
import { Draw } from "../../admission/scene.ts";
import { offerLoad, spreadOverStores } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };

function writeBoth(client: Client, ...keys: [string, string]): Promise<void> {
  return client.transaction((txn) => keys.forEach((key) => txn.put(key, "value")));
}

for (let seed = 1; seed <= 6; seed++) {
  test(`a lasting overload ends the oldest locks first, and in time (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const timeoutMs = draw.log(500, 4_000);
    const requestsPerTimeout = draw.log(100, 300);
    const callers = Math.round(requestsPerTimeout * draw.log(0.4, 1.5));
    await withVirtualCluster(async ({ cluster, open, clock, sleep }) => {
      const returnedAt = new Map<string, number>();
      const commits: { key: string; sentAt: number }[] = [];
      const client = await open({
        timeoutMs,
        interceptors: [(call, next) => {
          if (call.method === "KvCommit") {
            const [key] = (call.request as { keys: Uint8Array[] }).keys;
            commits.push({ key: new TextDecoder().decode(key), sentAt: clock.now() });
          }
          return next(call);
        }],
      });
      await cluster.split("m");
      cluster.setStoreCapacity(cluster.stores()[0]?.id ?? 0n, { serviceMs: timeoutMs / requestsPerTimeout });
      const endsAt = clock.now() + 10 * timeoutMs;
      let calls = 0;
      await Promise.all(Array.from({ length: callers }, async () => {
        while (clock.now() < endsAt) {
          const key = `z${calls++}`;
          await writeBoth(client, `a${key}`, key).then(() => returnedAt.set(key, clock.now()), () => {});
        }
      }));
      await sleep(3 * timeoutMs);
      assert.ok(returnedAt.size > 2 * requestsPerTimeout && returnedAt.size < calls);
      const sent = commits.filter(({ key }) => returnedAt.has(key));
      assert.equal(sent.length, returnedAt.size);
      let previousAt = 0;
      for (const { key, sentAt } of sent) {
        const at = returnedAt.get(key) ?? 0;
        assert.ok(at >= previousAt, `the commit of ${key} was overtaken`);
        assert.ok(sentAt - at < 1.5 * timeoutMs, `the commit of ${key} waited for ${sentAt - at} ms`);
        previousAt = at;
      }
    }, { stores: 1, dataMode: "txn" });
  });
}

for (const rate of [45, 50, 55, 60]) {
  test(
    `commits that yield do not hold up the rollbacks of two unequal stores (${rate}/s)`,
    SLOW,
    async () => {
      await withVirtualCluster(async (fixture) => {
        await spreadOverStores(fixture, [60, 40]);
        const durations: number[] = [];
        const client = await fixture.open({
          timeoutMs: 1_500,
          observe: (event) => void (event.type === "background" && durations.push(event.durationMs)),
        });
        await offerLoad(
          fixture,
          [[10, 1], [rate, 30]],
          (index) => writeBoth(client, `0/${index}`, `1/${index}`),
        );
        await fixture.sleep(45_000);
        assert.ok(durations.length > 500 && Math.max(...durations) < 4_500, `${Math.max(...durations)} ms`);
      }, { stores: 2, dataMode: "txn" });
    },
  );
}

test("commits stop yielding before the client has to skip any", SLOW, async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    let finished = 0;
    const client = await open({
      timeoutMs: 5_000,
      observe: (event) => {
        if (event.type === "background" && event.kind === "commit" && !event.isError) finished++;
      },
    });
    await cluster.split("m");
    cluster.setStoreCapacity(cluster.stores()[0]?.id ?? 0n, { serviceMs: 1 / 3 });
    const results = await Promise.allSettled(
      Array.from({ length: 10_000 }, (_, index) => writeBoth(client, `a${index}`, `z${index}`)),
    );
    await sleep(10_000);
    const committed = results.filter(({ status }) => status === "fulfilled").length;
    assert.ok(committed > MAX_BACKGROUND_TASKS && finished >= committed, `${finished} of ${committed}`);
  }, { stores: 1, dataMode: "txn" });
});
