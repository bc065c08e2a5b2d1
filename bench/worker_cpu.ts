// SPDX-License-Identifier: Apache-2.0
// The CPU time of a Worker that connects, reads one key and closes, in workerd on Linux.
//   deno run -A bench/worker_cpu.ts [--against CHECKOUT] [--pd HOST:PORT] [--rounds 10]
// `--against` measures another checkout in alternating rounds; it needs a copy of `worker_cpu_worker.js`.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { connect } from "../mod.ts";
import { Playground } from "../src/playground/mod.ts";
import { bundle, ROOT, type RunningWorker, startWorker } from "../tests/edge/workerd.ts";

const WARM_UP_REQUESTS = 30;
const REQUESTS_PER_ROUND = 20;

/** Milliseconds per request on the thread that runs the isolate. */
async function measure({ url, pid }: RunningWorker, path: string, requests: number): Promise<number> {
  const cpuMs = async (): Promise<number> => parseInt(await readFile(`/proc/${pid}/schedstat`, "utf8")) / 1e6;
  const before = await cpuMs();
  for (let i = 0; i < requests; i++) assert.equal(await (await fetch(url + path)).text(), "hello");
  return (await cpuMs() - before) / requests;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

const { values } = parseArgs({
  options: { against: { type: "string" }, pd: { type: "string" }, rounds: { type: "string", default: "10" } },
});
await using stack = new AsyncDisposableStack();
const address = values.pd ??
  stack.use(await Playground.start({ dataMode: "txn", ports: {} })).pdAddresses.join();
await stack.use(await connect(address)).transaction((txn) => txn.put("greeting", "hello"));

const subjects = [];
for (const root of [ROOT, ...values.against === undefined ? [] : [values.against]]) {
  const code = await bundle(resolve(root, "bench", "worker_cpu_worker.js"));
  const worker = stack.use(
    await startWorker(code, { variables: { PD_ADDRESS: address }, compatibilityDate: "2026-12-01" }),
  );
  const firstMs = await measure(worker, "/read", 1);
  await measure(worker, "/read", WARM_UP_REQUESTS);
  subjects.push({
    root,
    worker,
    firstMs,
    read: [] as number[],
    empty: [] as number[],
    floor: [] as number[],
  });
}
for (let round = 0; round < Number(values.rounds); round++) {
  for (const { worker, read, empty, floor } of subjects) {
    read.push(await measure(worker, "/read", REQUESTS_PER_ROUND));
    floor.push(await measure(worker, "/floor", REQUESTS_PER_ROUND));
    empty.push(await measure(worker, "/empty", REQUESTS_PER_ROUND));
  }
}
for (const { root, firstMs, read, empty, floor } of subjects) {
  const [warm, bare, none] = [read, floor, empty].map((ms) => median(ms).toFixed(2));
  console.log(
    `${root}: first ${firstMs.toFixed(0)} ms, warm ${warm} ms, floor ${bare} ms, empty handler ${none} ms`,
  );
}
const [own, other] = subjects;
if (own && other) {
  console.log(`ratio ${median(own.read.map((ms, i) => ms / (other.read[i] ?? NaN))).toFixed(2)}`);
}
