// SPDX-License-Identifier: Apache-2.0
// The start and idle cost of one change feed over many regions on 50 stores, in virtual time:
//
//   deno run -A bench/workloads/wide_feed_bench.ts [REGIONS...]
//
// The CPU time includes the playground's.

import process from "node:process";
import { connect } from "../../mod.ts";
import { ManualClock, Playground } from "../../src/playground/mod.ts";

const sizes = process.argv.length > 2 ? process.argv.slice(2).map(Number) : [10_000, 100_000];
const IDLE_SECONDS = 5;

function cpuMicroseconds(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

console.log(
  "| regions | lookups | lock scans | warnings | resolved/s | start, µs/region | idle, µs/region/s |",
);
console.log("| - | - | - | - | - | - | - |");
for (const size of sizes) {
  const clock = new ManualClock();
  const splitKeys = Array.from({ length: size }, (_, i) => `user/${String(i).padStart(7, "0")}`);
  const cluster = await clock.run(Playground.start({ stores: 50, dataMode: "txn", splitKeys, clock }));
  // A start then takes 15 s of virtual time, longer than a stall warning does.
  cluster.setFeedFaults({ scanMs: 15_000 * 32 / size });
  const counts = { "region-load": 0, "warning": 0 };
  const client = await clock.run(connect(cluster, {
    observe: ({ type }) => void ((type === "region-load" || type === "warning") && counts[type]++),
  }));
  const feed = client.changes({ prefix: "user/" })[Symbol.asyncIterator]();
  const cpuBefore = cpuMicroseconds();
  await clock.run(feed.next());
  const [cpuStarted, startedAt] = [cpuMicroseconds(), clock.now()];
  let events = 0;
  for (; clock.now() - startedAt < 1_000 * IDLE_SECONDS; events++) await clock.run(feed.next());
  const seconds = (clock.now() - startedAt) / 1_000;
  const cells = [
    size,
    counts["region-load"],
    cluster.calls.get("KvScanLock"),
    counts.warning,
    (events / seconds).toFixed(1),
    ((cpuStarted - cpuBefore) / size).toFixed(0),
    ((cpuMicroseconds() - cpuStarted) / size / seconds).toFixed(1),
  ];
  console.log(`| ${cells.join(" | ")} |`);
  await clock.run(client.close());
  await clock.run(cluster.close());
}
