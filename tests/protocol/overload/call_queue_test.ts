// SPDX-License-Identifier: Apache-2.0
// Calls that arrive faster than the process can start them, on a virtual clock whose turns take time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { Draw } from "../../admission/scene.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { countOutcomes, goodput, offerLoad } from "../../helpers/offered_load.ts";
import { openWithTurns } from "../../helpers/slow_turns.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };

function burst(client: Client, length: number): Promise<unknown> {
  return Promise.all(Array.from({ length }, () => client.raw.get("key")));
}

for (const seed of [1, 2, 3]) {
  test(`seed ${seed}: an overloaded process keeps its goodput and its timeouts`, SLOW, async () => {
    const draw = new Draw(seed);
    const cpuMs = draw.log(0.1, 0.5);
    const [capacity, timeoutMs] = [1_000 / cpuMs, cpuMs * draw.between(3_000, 4_000)];
    const seconds = 4 * timeoutMs / 1_000;
    await withVirtualCluster(async (fixture) => {
      const { clock } = fixture;
      let busyUntil = 0;
      const client = await openWithTurns(fixture, () => Math.max(0.01, busyUntil - clock.now()), {
        timeoutMs,
      });
      const run = (priority: "normal" | "high" = "normal") =>
        client.transaction(() => busyUntil = Math.max(busyUntil, clock.now()) + cpuMs, { priority });
      await run();
      const first = Promise.all(Array.from({ length: 3_000 }, () => run()));
      await fixture.sleep(1_100 * cpuMs);
      const phases = [[capacity * draw.between(2, 3), seconds], [capacity / 4, seconds / 2]] as const;
      const [records, urgent] = await Promise.all([
        offerLoad(fixture, phases, () => run()),
        offerLoad(fixture, [[10, seconds]], () => run("high")),
        first,
      ]);
      assert.deepEqual(Object.keys(countOutcomes(records)).sort(), ["ok", "overloaded"]);
      assert.deepEqual(countOutcomes(urgent), { ok: urgent.length });
      assert.ok(goodput(records, seconds / 2, seconds) > 0.8 * capacity);
      // The excess of the first four steps counts as bursts.
      const timed = records.filter(({ startedAt }) => startedAt > 2 * timeoutMs);
      assert.equal(timed.filter(({ startedAt, endedAt }) => endedAt - startedAt > timeoutMs).length, 0);
      const later = records.filter(({ startedAt }) => startedAt > seconds * 1_000 + timeoutMs);
      assert.deepEqual(countOutcomes(later), { ok: later.length });
    });
  });

  test(
    `seed ${seed}: slow calls and the application's errors are not taken for an overload`,
    SLOW,
    async () => {
      const draw = new Draw(seed);
      const turnMs = draw.log(50, 200);
      const timeoutMs = turnMs * draw.log(20, 50);
      const callbackMs = timeoutMs * draw.between(0.3, 0.6);
      await withVirtualCluster(async (fixture) => {
        const client = await openWithTurns(fixture, turnMs, { timeoutMs });
        const error = new Error("not found");
        const records = await offerLoad(
          fixture,
          [[300_000 / turnMs, 50 * turnMs / 1_000]],
          (index) =>
            client.transaction(async () => {
              await fixture.sleep(callbackMs);
              if (index % 2 === 0) {
                throw error;
              }
            }),
        );
        assert.deepEqual(Object.keys(countOutcomes(records)).sort(), ["ok", "other"]);
      });
    },
  );

  test(`seed ${seed}: an application with slow turns can start a thousand calls in each`, SLOW, async () => {
    const draw = new Draw(seed);
    const turnMs = draw.log(50, 200);
    await withVirtualCluster(async (fixture) => {
      const client = await openWithTurns(fixture, turnMs, { timeoutMs: turnMs * draw.log(20, 100) });
      const rate = draw.between(700, 1_000) / turnMs * 1_000;
      const [, records] = await Promise.all([
        burst(client, 1_500),
        offerLoad(fixture, [[rate, 30 * turnMs / 1_000]], () => client.raw.get("key")),
      ]);
      assert.deepEqual(countOutcomes(records), { ok: records.length });
    });
  });
}

test(
  "a burst of tasks with several calls each finishes, although it outlasts their timeout",
  SLOW,
  async () => {
    await withVirtualCluster(async (fixture) => {
      const client = await openWithTurns(fixture, 60, { timeoutMs: 1_000 });
      const startedAt = fixture.clock.now();
      await Promise.all(Array.from({ length: 8_000 }, async () => {
        for (const key of ["a", "b", "c"]) await client.raw.get(key);
      }));
      assert.ok(fixture.clock.now() - startedAt > 1_000);
    });
  },
);

test("a burst that begins during another finishes too", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await openWithTurns(fixture, 60, { timeoutMs: 2_000 });
    const startedAt = fixture.clock.now();
    await Promise.all([burst(client, 5_000), fixture.sleep(200).then(() => burst(client, 50_000))]);
    assert.ok(fixture.clock.now() - startedAt > 2_000);
  });
});

test("without admission control, a call waits behind a burst and is not rejected", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await openWithTurns(fixture, 60, { admissionControl: false });
    const done = burst(client, 10_000);
    await fixture.sleep(200);
    assert.equal(await client.raw.get("a", { timeoutMs: 20 }), undefined);
    await done;
  });
});

test("a new call and a readiness probe do not wait for the end of a burst", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await openWithTurns(fixture, 60, {});
    const done = burst(client, 10_000);
    await fixture.sleep(200);
    const startedAt = fixture.clock.now();
    assert.deepEqual(await Promise.all([client.raw.get("a"), client.isHealthy()]), [undefined, true]);
    assert.ok(fixture.clock.now() - startedAt <= 180);
    await done;
  });
});

test("a waiting write ends with its signal, its timeout or the client, and is not sent", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await openWithTurns(fixture, 60, {});
    const done = rejectsKind(burst(client, 10_000), "closed");
    await fixture.sleep(190);
    const controller = new AbortController();
    const aborted = client.raw.put("a", "value", { signal: controller.signal });
    controller.abort();
    await assert.rejects(aborted, (reason) => reason === controller.signal.reason);
    const error = await rejectsKind(client.raw.put("a", "value", { timeoutMs: 20 }), "overloaded");
    assert.match(error.message, /Cannot run raw.put: calls arrive faster/);
    await assert.rejects(client.raw.put("a", "value", { timeoutMs: -1 }), RangeError);
    const closed = rejectsKind(client.raw.put("a", "value"), "closed");
    await client.close({ timeoutMs: 0 });
    await Promise.all([done, closed]);
    assert.equal(await (await fixture.open()).raw.get("a"), undefined);
  });
});
