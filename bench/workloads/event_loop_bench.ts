// SPDX-License-Identifier: Apache-2.0
// Measures the event loop delay that large calls cause. Reads a call per line of stdin ("batchPut 100000":
// operation, keys) and prints a result for each. Driven by `event_loop_run.ts`.

import process from "node:process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import type { Client, connect as Connect } from "../../mod.ts";

export interface DelayResult {
  /** The longest delay of a concurrent timer. */
  readonly longestMs: number;
  /** The most CPU time between two timer ticks, which other processes do not affect. */
  readonly longestCpuMs: number;
  /** Wall time of the call. */
  readonly totalMs: number;
  /** User and system time of the process. */
  readonly cpuMs: number;
  /** Peak sampled RSS. */
  readonly peakMb: number;
}

/** Prepares a call. Only the returned function is measured. */
type Load = (client: Client, keys: readonly Uint8Array[]) => () => Promise<unknown>;

const VALUE = new Uint8Array(100).fill(0x76);

const LOADS: Readonly<Record<string, Load>> = {
  batchPut: ({ raw }, keys) => {
    const entries = keys.map((key) => [key, VALUE] as const);
    return () => raw.batchPut(entries);
  },
  batchGet: ({ raw }, keys) => () => raw.batchGet(keys),
  batchDelete: ({ raw }, keys) => () => raw.batchDelete(keys),
  gets: ({ raw }, keys) => () => Promise.all(keys.map((key) => raw.get(key))),
  puts: ({ raw }, keys) => () => Promise.all(keys.map((key) => raw.put(key, VALUE))),
  snapshotBatchGet: (client, keys) => async () => await (await client.snapshot()).batchGet(keys),
  commit: (client, keys) => () => commit(client, keys, "optimistic"),
  lockAndCommit: (client, keys) => () => commit(client, keys, "pessimistic"),
};

async function commit(
  client: Client,
  keys: readonly Uint8Array[],
  mode: "optimistic" | "pessimistic",
): Promise<void> {
  const txn = await client.begin({ mode });
  for (const [index, key] of keys.entries()) {
    txn.put(key, VALUE);
    // Yield in the caller's own loop, so that only the commit's delay is measured.
    if (index % 1_000 === 0) await yieldToEventLoop();
  }
  await txn.commit();
}

function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, 0);
  });
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

async function measure(client: Client, operation: string, count: number): Promise<DelayResult> {
  const encoder = new TextEncoder();
  const keys = Array.from(
    { length: count },
    (_, i) => encoder.encode(`bench-key-${String(i * 7919 % count).padStart(13, "0")}`),
  );
  const load = LOADS[operation];
  if (load === undefined) throw new RangeError(`Cannot run the load: no operation "${operation}"`);
  const call = load(client, keys);
  await yieldToEventLoop();
  // Two runs, because the timer of the first adds CPU time.
  return { ...await measureDelay(call), ...await measureCost(call) };
}

/** Returns the longest delays of a timer that runs during the call. */
async function measureDelay(
  call: () => Promise<unknown>,
): Promise<Pick<DelayResult, "longestMs" | "longestCpuMs">> {
  let longestMs = 0;
  let longestCpuMs = 0;
  let isDone = false;
  let last = performance.now();
  let lastCpuMs = cpuMs();
  const watch = (): void => {
    const [now, nowCpuMs] = [performance.now(), cpuMs()];
    longestMs = Math.max(longestMs, now - last);
    longestCpuMs = Math.max(longestCpuMs, nowCpuMs - lastCpuMs);
    last = now;
    lastCpuMs = nowCpuMs;
    if (!isDone) setTimeout(watch, 0);
  };
  setTimeout(watch, 0);
  await call();
  isDone = true;
  await yieldToEventLoop();
  await yieldToEventLoop();
  return { longestMs, longestCpuMs };
}

async function measureCost(
  call: () => Promise<unknown>,
): Promise<Omit<DelayResult, "longestMs" | "longestCpuMs">> {
  let peakBytes = 0;
  const sampleRss = (): number => peakBytes = Math.max(peakBytes, process.memoryUsage().rss);
  const memory = setInterval(sampleRss, 50);
  const cpuBefore = cpuMs();
  const startedAt = performance.now();
  await call();
  const totalMs = performance.now() - startedAt;
  const usedMs = cpuMs() - cpuBefore;
  clearInterval(memory);
  sampleRss();
  return { totalMs, cpuMs: usedMs, peakMb: peakBytes / 2 ** 20 };
}

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    library: { type: "string", default: "mod.ts" },
  },
});
// Imported by path, to compare two checkouts. Older ones accept only the `mode` spelling.
const { connect } = await import(pathToFileURL(options.library).href) as { connect: typeof Connect };
const client = await connect(options.pd, { mode: "mixed", timeoutMs: 120_000 });
try {
  for await (const line of createInterface({ input: process.stdin })) {
    const [operation = "", count = "100000"] = line.trim().split(/\s+/);
    console.log(JSON.stringify(await measure(client, operation, Number(count))));
  }
} finally {
  await client.close();
}
