// SPDX-License-Identifier: Apache-2.0
// Change feed soak test in virtual time: follows many regions under constant writes, and reports delivery
// latency and heap growth.
//
//   deno run -A --v8-flags=--expose-gc bench/soak/changes.ts --seconds 60 --regions 100 --rate 10000

import process from "node:process";
import { parseArgs } from "node:util";
import { connect, physicalMsOf } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../src/testing/mod.ts";

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    regions: { type: "string", default: "100" },
    rate: { type: "string", default: "10000" },
    report: { type: "string", default: "10" },
  },
});
const [seconds, regions, rate, reportEvery] = [values.seconds, values.regions, values.rate, values.report]
  .map(
    Number,
  ) as [number, number, number, number];

/** Transactions per second. */
const TRANSACTIONS = 20;
const KEYS = 50_000;

const clock = new ManualClock(Date.now());
const environment = { clock, random: new SeededRandom(1) };
const keyOf = (n: number): string => `k${String(n).padStart(6, "0")}`;
const splitKeys = Array.from(
  { length: regions - 1 },
  (_, at) => keyOf(Math.floor((at + 1) * KEYS / regions)),
);
const cluster = await clock.run(Playground.start({ stores: 3, dataMode: "txn", environment, splitKeys }));
const client = await clock.run(connect(cluster, { timeoutMs: 60_000 }));
const sleep = (ms: number): Promise<void> => new Promise((resolve) => void clock.timer(ms, resolve));

let written = 0;
let delivered = 0;
const delays: number[] = [];
const stop = new AbortController();

// Taken before the first write, so the feed misses nothing however late it subscribes.
const since = await clock.run(client.pd.timestamp());

async function follow(): Promise<void> {
  const { signal } = stop;
  try {
    for await (
      const { kind, ts, changes } of client.changes({ prefix: "k" }, { since, signal, historyTtlMs: 5_000 })
    ) {
      delivered += changes.length;
      if (kind === "transaction") delays.push(clock.wallNow() - physicalMsOf(ts));
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
}

async function write(): Promise<void> {
  const startedAt = performance.now();
  const following = follow();
  for (let second = 1; second <= seconds; second++) {
    for (let part = 0; part < TRANSACTIONS; part++) {
      const value = `${second}/${part}`.padEnd(100, "x");
      const count = Math.floor(rate / TRANSACTIONS);
      await client.transaction((txn) => {
        for (let i = 0; i < count; i++) txn.put(keyOf((written + i * 7) % KEYS), value);
      });
      written += count;
      await sleep(1_000 / TRANSACTIONS);
    }
    if (second % reportEvery > 0) continue;
    await sleep(3_000);
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    (globalThis as { gc?: () => void }).gc?.();
    delays.sort((a, b) => a - b);
    const at = (share: number): number => Math.round(delays[Math.floor(share * (delays.length - 1))] ?? 0);
    const heap = Math.round(process.memoryUsage().heapUsed / 1e6);
    const spent = Math.round((performance.now() - startedAt) / 1000);
    const delay = `${at(0.5)} ms median, ${at(1)} ms at most`;
    console.log(
      `${second} s: ${delivered} of ${written} changes delivered, ${delay}; heap ${heap} MB; took ${spent} s`,
    );
    delays.length = 0;
  }
  stop.abort();
  await following;
}

await clock.run(write(), Infinity);
await clock.run(client.close());
await clock.run(cluster.close());
if (delivered !== written) process.exitCode = 1;
