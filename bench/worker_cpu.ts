// SPDX-License-Identifier: Apache-2.0
// The CPU time of a Worker that connects, reads one key and closes, in workerd on Linux.
//   deno run -A bench/worker_cpu.ts [--against CHECKOUT] [--pd HOST:PORT] [--relay] [--rounds 40] [--warm-up 30]
// `--against` measures another checkout in alternating rounds. `--warm-up` is a number of requests.

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { connect } from "../mod.ts";
import { Playground } from "../src/playground/mod.ts";
import { bundle, ROOT, type RunningWorker, startWorker } from "../tests/edge/workerd.ts";
import { temporaryFiles } from "../tests/helpers/command_line.ts";
import { RELAY_TOKEN, startRelay } from "../tests/helpers/relay.ts";

const REQUESTS_PER_ROUND = 10;

/** Milliseconds per request on the thread that runs the isolate. */
async function measure({ url, pid }: RunningWorker, path: string, requests: number): Promise<number> {
  const cpuMs = async (): Promise<number> => parseInt(await readFile(`/proc/${pid}/schedstat`, "utf8")) / 1e6;
  const before = await cpuMs();
  for (let i = 0; i < requests; i++) assert.equal(await (await fetch(url + path)).text(), "hello");
  return (await cpuMs() - before) / requests;
}

/** Unlike the median, the mean includes major GCs and the reloads of shared metadata. */
function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** Bundles this checkout's Worker with the client of the checkout at `root`. */
async function bundleWorker(root: string): Promise<string> {
  await using file = await temporaryFiles();
  const source = await readFile(resolve(ROOT, "bench", "worker_cpu_worker.js"), "utf8");
  await writeFile(file("worker.js"), source.replaceAll('from "../', `from "${resolve(root)}/`));
  return await bundle(file("worker.js"));
}

const { values } = parseArgs({
  options: {
    "against": { type: "string" },
    "pd": { type: "string" },
    "relay": { type: "boolean" },
    "rounds": { type: "string", default: "40" },
    "warm-up": { type: "string", default: "30" },
  },
});
await using stack = new AsyncDisposableStack();
const address = values.pd ??
  stack.use(await Playground.start({ dataMode: "txn", ports: {} })).pdAddresses.join();
await stack.use(await connect(address)).transaction((txn) => txn.put("greeting", "hello"));
const relay = values.relay ? stack.use(await startRelay("--pd", address, "--drain-ms", "0")) : undefined;
const variables = { PD_ADDRESS: address, RELAY_URL: relay?.url ?? "", RELAY_TOKEN };

const subjects = [];
for (const root of [ROOT, ...values.against === undefined ? [] : [values.against]]) {
  const code = await bundleWorker(root);
  const worker = stack.use(await startWorker(code, { variables, compatibilityDate: "2026-12-01" }));
  const firstMs = await measure(worker, "/read", 1);
  await measure(worker, "/read", Number(values["warm-up"]));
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
  for (const route of ["read", "floor", "empty"] as const) {
    for (const subject of round % 2 === 0 ? subjects : subjects.toReversed()) {
      subject[route].push(await measure(subject.worker, `/${route}`, REQUESTS_PER_ROUND));
    }
  }
}
for (const { root, firstMs, read, empty, floor } of subjects) {
  const [warm, bare, none] = [read, floor, empty].map((ms) => mean(ms).toFixed(2));
  console.log(
    `${root}: first ${firstMs.toFixed(0)} ms, warm ${warm} ms, floor ${bare} ms, empty handler ${none} ms`,
  );
}
const [own, other] = subjects;
if (own && other) console.log(`ratio ${(mean(own.read) / mean(other.read)).toFixed(2)}`);
