// SPDX-License-Identifier: Apache-2.0
// Peak memory of one very large pipelined transaction. Runs in every runtime:
//
//   deno run -A bench/workloads/pipelined_bench.ts --pd HOST:PORT --keys 10000000
//   bun bench/workloads/pipelined_bench.ts --pd HOST:PORT
//   node bench/workloads/pipelined_bench.ts --pd HOST:PORT

import process from "node:process";
import { parseArgs } from "node:util";
import { connect } from "../../mod.ts";
import { runtimeName } from "../harness/load.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    keys: { type: "string", default: "1000000" },
    /** RSS limit in MiB, which protects the machine from running out of memory. */
    most: { type: "string", default: "1024" },
  },
});
const MIB = 2 ** 20;
const count = Number(options.keys);
const maxBytes = Number(options.most) * MIB;
const value = new Uint8Array(16).fill(7);

const client = await connect(options.pd);
const idleBytes = process.memoryUsage.rss();
let peakBytes = idleBytes;
const beganAt = performance.now();
const cpu = process.cpuUsage();
const txn = await client.begin({ pipelined: true, timeoutMs: 3_600_000 });
for (let id = 0; id < count; id++) {
  txn.put(`reading/${String(id).padStart(12, "0")}`, value);
  await txn.ready();
  if (id % 10_000 === 0) sampleRss();
}
sampleRss();
await txn.commit();
sampleRss();
const { user, system } = process.cpuUsage(cpu);
console.log(JSON.stringify({
  runtime: runtimeName(),
  keys: count,
  seconds: Math.round((performance.now() - beganAt) / 100) / 10,
  cpuMicrosecondsPerKey: Math.round((user + system) / count * 100) / 100,
  idleMib: Math.round(idleBytes / MIB),
  peakMib: Math.round(peakBytes / MIB),
}));
await client.close();

function sampleRss(): void {
  peakBytes = Math.max(peakBytes, process.memoryUsage.rss());
  if (peakBytes <= maxBytes) return;
  console.error(`Memory limit exceeded: RSS is ${Math.round(peakBytes / MIB)} MiB`);
  process.exit(1);
}
