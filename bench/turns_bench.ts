// SPDX-License-Identifier: Apache-2.0
// How long large calls hold up everything else in the process. Each line of the standard input is a
// call ("batchPut 100000": operation, keys); each line out says how it went. `turns_run.ts` drives it.

import process from "node:process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import type { Client, connect as Connect } from "../mod.ts";

/** How one call went. */
export interface TurnsResult {
  /** The longest time in which a timer did not get its turn. */
  readonly longestMs: number;
  /** The most that the process computed before a timer got its turn: other programs do not show in it. */
  readonly longestCpuMs: number;
  /** From the call to its end. */
  readonly totalMs: number;
  /** User and system time of the process. */
  readonly cpuMs: number;
  /** What the process has at its largest, as far as was seen. */
  readonly peakMb: number;
}

/** Begins a call; what is made before it is not measured. */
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
    // The writes are the caller's own loop: only the commit is to be seen.
    if (index % 1_000 === 0) await turn();
  }
  await txn.commit();
}

function turn(): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, 0);
  });
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

async function measure(client: Client, operation: string, count: number): Promise<TurnsResult> {
  const encoder = new TextEncoder();
  const keys = Array.from(
    { length: count },
    (_, i) => encoder.encode(`bench-key-${String(i * 7919 % count).padStart(13, "0")}`),
  );
  const load = LOADS[operation];
  if (load === undefined) throw new RangeError(`Cannot run the load: no operation "${operation}"`);
  const call = load(client, keys);
  await turn();
  // Twice: looking at the clock all the time costs some as well.
  return { ...await watched(call), ...await timed(call) };
}

/** The longest waits of a timer that runs beside the call. */
async function watched(
  call: () => Promise<unknown>,
): Promise<Pick<TurnsResult, "longestMs" | "longestCpuMs">> {
  let longestMs = 0;
  let longestCpuMs = 0;
  let isOver = false;
  let last = performance.now();
  let lastCpuMs = cpuMs();
  const watch = (): void => {
    const [now, nowCpuMs] = [performance.now(), cpuMs()];
    longestMs = Math.max(longestMs, now - last);
    longestCpuMs = Math.max(longestCpuMs, nowCpuMs - lastCpuMs);
    last = now;
    lastCpuMs = nowCpuMs;
    if (!isOver) setTimeout(watch, 0);
  };
  setTimeout(watch, 0);
  await call();
  isOver = true;
  await turn();
  await turn();
  return { longestMs, longestCpuMs };
}

async function timed(call: () => Promise<unknown>): Promise<Omit<TurnsResult, "longestMs" | "longestCpuMs">> {
  let peakBytes = 0;
  const look = (): number => peakBytes = Math.max(peakBytes, process.memoryUsage().rss);
  const memory = setInterval(look, 50);
  const cpuBefore = cpuMs();
  const startedAt = performance.now();
  await call();
  const totalMs = performance.now() - startedAt;
  const usedMs = cpuMs() - cpuBefore;
  clearInterval(memory);
  look();
  return { totalMs, cpuMs: usedMs, peakMb: peakBytes / 2 ** 20 };
}

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    library: { type: "string", default: "mod.ts" },
  },
});
// Of any tree, so that two of them can be compared.
const { connect } = await import(pathToFileURL(options.library).href) as { connect: typeof Connect };
const client = await connect(options.pd, { dataMode: "mixed", timeoutMs: 120_000 });
try {
  for await (const line of createInterface({ input: process.stdin })) {
    const [operation = "", count = "100000"] = line.trim().split(/\s+/);
    console.log(JSON.stringify(await measure(client, operation, Number(count))));
  }
} finally {
  await client.close();
}
