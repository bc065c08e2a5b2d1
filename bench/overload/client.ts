// SPDX-License-Identifier: Apache-2.0
// The client process of `overload_bench.ts`. Arguments: the checkout whose client to measure, `on` or `off`
// for admission control, the workload, and PD's address.

import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { systemClock } from "../../src/async/time/clock.ts";
import { dataModeOf, type Job, type JobResult, PREFIX, REGIONS, SCAN_ROWS, VALUE } from "./job.ts";
import { offerLoad, type Sample } from "./open_loop.ts";

const [checkout = ".", admission = "on", workload = "", pd = ""] = process.argv.slice(2);
const { connect }: typeof import("../../mod.ts") = await import(pathToFileURL(join(checkout, "mod.ts")).href);
const client = await connect(pd, {
  dataMode: dataModeOf(workload),
  ...admission === "off" && { admissionControl: false },
});
const runId = `${Date.now()}-${process.pid}`;
let turn = 0;

for await (const line of createInterface({ input: process.stdin })) {
  const job: Job = JSON.parse(line);
  const call = callOf(job);
  // Sampled, because `maxRSS` is inherited from the parent process.
  const rss: JobResult["rss"][number][] = [];
  const startedAt = performance.now();
  const sampleRss = (): void =>
    void rss.push({ atMs: performance.now() - startedAt, mb: process.memoryUsage.rss() / 2 ** 20 });
  const sampler = setInterval(sampleRss, 100);
  const samples = job.callers > 0
    ? await runClosedLoop(job, call)
    : await offerLoad(systemClock, { phases: job.phases, call });
  clearInterval(sampler);
  sampleRss();
  const result: JobResult = { samples, rss };
  console.log(JSON.stringify(result));
}
await client.close();

function callOf({ timeoutMs }: Job): () => Promise<unknown> {
  return () => {
    const region = `${PREFIX}${++turn % REGIONS}`;
    const key = `${region}/${runId}/${turn}`;
    if (workload === "raw-get") return client.raw.get(key, { timeoutMs });
    if (workload === "raw-put") return client.raw.put(key, VALUE, { timeoutMs });
    return client.transaction(async (txn) => {
      if (workload === "get") return void await txn.get(`${region}/row/${turn % SCAN_ROWS}`);
      if (workload === "scan") return void await Array.fromAsync(txn.scan({ prefix: `${region}/row/` }));
      await (workload === "pessimistic" ? txn.getForUpdate(`${key}/a`) : txn.get(`${key}/a`));
      await txn.put(`${key}/a`, VALUE);
      await txn.put(`${key}/b`, VALUE);
    }, { timeoutMs, ...workload === "pessimistic" && { mode: "pessimistic" } });
  };
}

async function runClosedLoop({ callers, phases }: Job, call: () => Promise<unknown>): Promise<Sample[]> {
  const startedAt = performance.now();
  const elapsedMs = (): number => performance.now() - startedAt;
  const samples: Sample[] = [];
  await Promise.all(Array.from({ length: callers }, async () => {
    for (let dueMs = 0; dueMs < (phases[0]?.ms ?? 0); dueMs = elapsedMs()) {
      const outcome = await call().then(() => "ok", () => "error");
      samples.push({ dueMs, endMs: elapsedMs(), outcome, count: 1 });
    }
  }));
  return samples;
}
