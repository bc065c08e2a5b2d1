// SPDX-License-Identifier: Apache-2.0
// A burst of appending transactions beside one of plain puts, and the requests of idle followers:
//
//   deno run -A bench/workloads/log_bench.ts [--pd HOST:PORT] [--burst 5000] [--followers 1000] [--seconds 5]
//
// Without --pd it runs on a playground in the same process.

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { codec, connect, physicalMsOf, TikvError, type Transaction } from "../../mod.ts";
import { defineLog } from "../../src/log/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string" },
    burst: { type: "string", default: "5000" },
    followers: { type: "string", default: "1000" },
    seconds: { type: "string", default: "5" },
  },
});
const playground = options.pd === undefined
  ? await Playground.start({ dataMode: "txn", ports: {} })
  : undefined;
const requests = { all: 0, prewrites: 0 };
const client = await connect(options.pd ?? playground?.pdAddresses[0] ?? "", {
  dataMode: "txn",
  observe: (event) => {
    if (event.type !== "rpc" || !event.method.startsWith("Kv")) return;
    requests.all++;
    if (event.method === "KvPrewrite") requests.prewrites++;
  },
});
const prefix = `bench/${(await client.snapshot()).ts}/`;
const log = defineLog({ prefix: `${prefix}log/`, value: codec.utf8 });

async function measureBurst(name: string, write: (txn: Transaction, id: string) => void): Promise<void> {
  const [startedAt, before] = [performance.now(), requests.prewrites];
  const outcomes: Record<string, number> = { committed: 0 };
  await Promise.all(Array.from({ length: Number(options.burst) }, async (_, index) => {
    const outcome = await client.transaction((txn) => {
      txn.put(`${prefix}${name}/${index}`, "x");
      write(txn, String(index));
    }).then(() => "committed", (error) => TikvError.is(error) ? error.kind : String(error));
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
  }));
  const seconds = (performance.now() - startedAt) / 1_000;
  const prewrites = (requests.prewrites - before) / (outcomes["committed"] ?? NaN);
  console.log(`| ${name} | ${JSON.stringify(outcomes)} | ${prewrites.toFixed(2)} | ${seconds.toFixed(1)} |`);
}

/** The delay is measured from the entry's `ts`, so PD must share this machine's clock. */
async function measureFollowers(followers: number, logs: number): Promise<void> {
  const viewOf = (index: number): string => `${prefix}${followers}x${logs}/${index % logs}/`;
  const stop = new AbortController();
  const delays = Array.from({ length: followers }, async (_, index) => {
    for await (const { ts } of log.follow(client, { within: viewOf(index), signal: stop.signal })) {
      return Date.now() - physicalMsOf(ts);
    }
    return NaN;
  });
  await sleep(3_000);
  const [startedAt, before] = [performance.now(), requests.all];
  await sleep(1_000 * Number(options.seconds));
  const rate = 1_000 * (requests.all - before) / (performance.now() - startedAt);
  await client.transaction((txn) => log.in(txn.sub(viewOf(0))).append("x"));
  const delayMs = await delays[0];
  stop.abort();
  await Promise.allSettled(delays);
  console.log(`| ${followers} | ${logs} | ${rate.toFixed(0)} | ${delayMs} |`);
}

console.log("| second write | outcomes | prewrites per commit | seconds |\n| - | - | - | - |");
await measureBurst("append", (txn, id) => log.in(txn).append(id));
await measureBurst("put", (txn, id) => txn.put(`${prefix}plain/${id}`, id));
const followers = Number(options.followers);
if (followers > 0) {
  console.log("\n| followers | logs | requests/s | delay, ms |\n| - | - | - | - |");
  await measureFollowers(1, 1);
  await measureFollowers(followers, 1);
  await measureFollowers(followers, followers);
}
await client.close();
await playground?.close();
