// SPDX-License-Identifier: Apache-2.0
// Worker pools after a spike, with the kinds of callers that the scenes of `tests/admission/` lack. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, ConnectOptions } from "../../../mod.ts";
import {
  type CallRecord,
  countOutcomes,
  offerLoad,
  percentileMs,
  WORKLOADS,
} from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** Serves 400 requests within the timeout. */
const STORE = { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 4 } };
const TIMEOUT_MS = 2_000;
const put = WORKLOADS["raw writes"].run;

async function putManually(client: Client, index: number): Promise<void> {
  await using txn = await client.begin();
  txn.put(`key/${index}`, "value");
  await txn.commit();
}

const POOLS = {
  "commit their own transactions": { call: putManually, pauseMs: 0 },
  "pause after a failure": { call: put, pauseMs: 50 },
};

for (const [name, { call, pauseMs }] of Object.entries(POOLS)) {
  test(`workers that ${name} all succeed again after a spike`, SLOW, async () => {
    await withVirtualCluster(async (fixture) => {
      const { clock, open, sleep } = fixture;
      const client = await open({ timeoutMs: TIMEOUT_MS });
      const calmAt = clock.now() + 5 * TIMEOUT_MS;
      const later = { calls: 0, failures: 0 };
      let index = 0;
      const work = async (): Promise<void> => {
        while (clock.now() < calmAt + 3 * TIMEOUT_MS) {
          const isLater = clock.now() > calmAt;
          later.calls += Number(isLater);
          await call(client, index++).catch(() => {
            later.failures += Number(isLater);
            return pauseMs > 0 ? sleep(pauseMs) : undefined;
          });
        }
      };
      const [spike] = await Promise.all([
        offerLoad(fixture, [[600, 4]], () => call(client, index++)),
        ...Array.from({ length: 240 }, work),
      ]);
      assert.ok((countOutcomes(spike)["overloaded"] ?? 0) > 0);
      assert.ok(later.calls > 1_000 && later.failures === 0, JSON.stringify(later));
    }, STORE);
  });
}

/** Returns the latency of the successes of a lasting overload at this percentile, once it has settled. */
async function settledMs(
  { options, rate, seconds, call }: {
    readonly options: ConnectOptions;
    readonly rate: number;
    readonly seconds: number;
    readonly call: typeof put;
  },
  fraction: number,
): Promise<number> {
  let records: CallRecord[] = [];
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open(options);
    records = await offerLoad(fixture, [[rate, seconds]], (index) => call(client, index));
  }, STORE);
  const successes = records.filter(({ outcome, startedAt, endedAt }) =>
    outcome === "ok" && startedAt > seconds * 1_000 / 3 && endedAt < seconds * 1_000
  );
  return percentileMs(successes, fraction);
}

test("the memory limit does not make an overload look like a pool", SLOW, async () => {
  const options = { timeoutMs: 10_000, maxPendingCalls: 1_000 };
  const ms = await settledMs({ options, rate: 400, seconds: 45, call: put }, 0.95);
  assert.ok(ms < 1_000, `${ms}`);
});

test("an overload of manual transactions does not look like a pool", SLOW, async () => {
  const options = { timeoutMs: TIMEOUT_MS };
  const ms = await settledMs({ options, rate: 260, seconds: 24, call: putManually }, 0.5);
  assert.ok(ms < 600, `${ms}`);
});

test(
  "a steady overload that is mistaken for a pool does not send calls at their last moment",
  SLOW,
  async () => {
    const ms = await settledMs(
      { options: { timeoutMs: TIMEOUT_MS }, rate: 300, seconds: 24, call: put },
      0.97,
    );
    assert.ok(ms < 0.7 * TIMEOUT_MS, `${ms}`);
  },
);
