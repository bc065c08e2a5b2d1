// SPDX-License-Identifier: Apache-2.0
// What many live queries and watches cost one process:
//
//   deno run -A --v8-flags=--expose-gc bench/workloads/subscribers_bench.ts [--pd HOST:PORT] [--count 10000]
//     [--rounds 5] [--only live|watch]
//
// "unrelated" is the CPU time and peak memory for a 1 MB commit that no subscriber reads, beyond the idle cost.
// "fan-out" changes a key that k subscribers read, while the same client reads another key.
//
// The subscribers run in a child process, so that the writer and the playground (without --pd) do not count.

import { fork } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { type Client, connect } from "../../mod.ts";
import { live } from "../../src/live/mod.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string" },
    count: { type: "string", default: "10000" },
    rounds: { type: "string", default: "5" },
    only: { type: "string" },
    kind: { type: "string" },
  },
});
const [count, rounds] = [Number(options.count), Number(options.rounds)];
/** Long enough for the commit and its resolved timestamp. */
const WINDOW_MS = 2_000;

/** A write that the child asks its parent for: `count` keys of 1 KB with a prefix. */
interface WriteRequest {
  readonly prefix: string;
  readonly count: number;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

async function runParent(): Promise<void> {
  const { Playground } = await import("../../src/playground/mod.ts");
  const playground = options.pd
    ? undefined
    : await Playground.start({ dataMode: "txn", stores: 1, ports: {} });
  const pd = options.pd ?? playground?.pdAddresses[0] ?? "";
  const writer = await connect(pd, { dataMode: "txn", timeoutMs: 60_000 });
  for (const kind of options.only ? [options.only] : ["live", "watch"]) {
    const costs: { cpuMs: number; peakMib: number }[] = [];
    for (const size of [10, count]) {
      const args = ["--pd", pd, "--kind", kind, "--count", `${size}`, "--rounds", `${rounds}`];
      const child = fork(fileURLToPath(import.meta.url), args);
      child.on("message", async (message: WriteRequest | typeof costs[number]) => {
        if ("cpuMs" in message) costs.push(message);
        else {
          const value = crypto.getRandomValues(new Uint8Array(1_000));
          await writer.transaction((txn) => {
            for (let i = 0; i < message.count; i++) txn.put(`${message.prefix}${i}`, value);
          });
        }
        child.send("done");
      });
      const [code] = await once(child, "exit");
      if (code !== 0) throw new Error(`The subscribers exited with ${code}`);
    }
    const [few, many] = costs;
    if (few === undefined || many === undefined) throw new Error("No result");
    const [cpu, memory] = [many.cpuMs / few.cpuMs, many.peakMib / few.peakMib];
    console.log(`${kind}: ${count} / 10 subscribers: CPU ${cpu.toFixed(2)}, memory ${memory.toFixed(2)}\n`);
  }
  await writer.close();
  await playground?.close();
}

async function ask(message: object): Promise<void> {
  process.send?.(message);
  await once(process, "message");
}

function usedMib(): number {
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / 2 ** 20;
}

/** Returns the CPU time of a window that includes `work`, and how far the memory in use rose. */
async function measure(work: () => Promise<void>): Promise<{ cpuMs: number; peakMib: number; ms: number }> {
  (globalThis as { gc?: () => void }).gc?.();
  await sleep(300);
  const [baseMib, cpu, startedAt] = [usedMib(), process.cpuUsage(), performance.now()];
  let peakMib = 0;
  const sampler = setInterval(() => peakMib = Math.max(peakMib, usedMib() - baseMib), 50);
  await work();
  await sleep(WINDOW_MS - (performance.now() - startedAt) % 1_000);
  clearInterval(sampler);
  const { user, system } = process.cpuUsage(cpu);
  return { cpuMs: (user + system) / 1_000, peakMib, ms: performance.now() - startedAt };
}

/** Each subscriber reads its own key, one that it shares with a hundredth of them, and one that all read. */
function subscribe(client: Client, prefix: string, index: number): AsyncIterable<unknown> {
  const keys = [`${prefix}own/${index}`, `${prefix}group/${index % 100}`, `${prefix}all/0`];
  return options.kind === "live"
    ? live(client, { prefix }, (reader) => reader.batchGet(keys))
    : client.watch(keys);
}

async function runChild(): Promise<void> {
  const counts = { results: 0, reads: 0 };
  const client = await connect(options.pd ?? "", {
    dataMode: "txn",
    observe: (event) => {
      if (event.type === "rpc" && event.method === "KvBatchGet") counts.reads++;
      if (event.type === "warning") console.log(`warning: ${event.message}`);
    },
  });
  const prefix = `bench/${(await client.snapshot()).ts}/`;
  const subscribers = Promise.all(Array.from({ length: count }, async (_, index) => {
    for await (const _ of subscribe(client, prefix, index)) counts.results++;
  })).catch((error) => client.isClosed || Promise.reject(error));
  while (counts.results < count) await sleep(100);
  await sleep(5_000);
  const costs: { cpuMs: number; peakMib: number; idleMs: number }[] = [];
  // Round 0 warms up.
  for (let round = 0; round <= rounds; round++) {
    const idle = await measure(() => Promise.resolve());
    const busy = await measure(() => ask({ prefix: `${prefix}import/${round}/`, count: 1_000 }));
    const idleShare = idle.cpuMs / idle.ms;
    const cost = { cpuMs: busy.cpuMs - idleShare * busy.ms, peakMib: busy.peakMib - idle.peakMib };
    if (round > 0 || rounds === 0) costs.push({ ...cost, idleMs: 1_000 * idleShare });
  }
  const [cpuMs, peakMib, idleMs] = (["cpuMs", "peakMib", "idleMs"] as const).map((name) =>
    median(costs.map((cost) => cost[name]))
  );
  const name = `${options.kind}, ${count} subscribers`;
  console.log(
    `${name}, unrelated: ${cpuMs?.toFixed(0)} ms, ${peakMib?.toFixed(1)} MiB; idle: ${
      idleMs?.toFixed(0)
    } ms/s`,
  );
  for (const [key, k] of count < 100 ? [] : [["group/", Math.ceil(count / 100)], ["all/", count]] as const) {
    const [before, startedAt] = [{ ...counts }, performance.now()];
    let [gets, slowestMs] = [0, 0];
    await ask({ prefix: prefix + key, count: 1 });
    for (; counts.results < before.results + k; gets++) {
      const sentAt = performance.now();
      await (await client.snapshot()).get(`${prefix}other`);
      slowestMs = Math.max(slowestMs, performance.now() - sentAt);
      await sleep(20);
    }
    console.log(
      `${name}, fan-out to ${k}: ${counts.reads - before.reads} reads in ${
        (performance.now() - startedAt).toFixed(0)
      } ms; ` +
        `slowest of ${gets} other reads ${slowestMs.toFixed(0)} ms`,
    );
  }
  await ask({ cpuMs, peakMib });
  await client.close();
  await subscribers;
  process.disconnect?.();
}

await (options.kind === undefined ? runParent() : runChild());
