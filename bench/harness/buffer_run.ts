// SPDX-License-Identifier: Apache-2.0
// `deno task bench --buffer`: the write buffer of a transaction in three runtimes, next to client-go's.

import { runtimeBinary, type RuntimeName } from "../../tools/runtimes.ts";
import { startServer } from "./process.ts";
import { aligned } from "./table.ts";

interface BufferResult {
  readonly runtime: string;
  readonly order: string;
  readonly keys: number;
  readonly insertsPerSecond: number;
  readonly getsPerSecond: number;
  /** Not measured for client-go. */
  readonly scatteredGetsPerSecond?: number | undefined;
  readonly walkedPerSecond: number;
  readonly overheadBytesPerKey: number;
}

const FLAGS: Readonly<Record<string, readonly string[]>> = {
  deno: ["run", "-A", "--no-check", "--v8-flags=--expose-gc"],
  bun: ["run"],
  node: ["--expose-gc", "--no-warnings"],
};

/** Measures the clients sequentially, and prints a table grouped by key order. */
export async function runBuffers(go: string, runtimes: readonly RuntimeName[]): Promise<void> {
  // client-go exposes its buffer only through a transaction, which needs a cluster.
  const server = await startServer(go, ["serve"]);
  const results: BufferResult[] = [];
  try {
    results.push(...await resultsOf(go, ["buffer", "--pd", server.address]));
  } finally {
    await server.close();
  }
  for (const runtime of runtimes) {
    const args = [...FLAGS[runtime] ?? [], "bench/micro/txn_buffer_bench.ts"];
    results.push(...await resultsOf(await runtimeBinary(runtime), args));
  }
  console.log(tableOf(results));
}

async function resultsOf(program: string, args: readonly string[]): Promise<BufferResult[]> {
  const { success, stdout } = await new Deno.Command(program, {
    args: [...args],
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", GOMAXPROCS: "1" },
    stderr: "inherit",
  }).output();
  if (!success) throw new Error(`Cannot measure the buffer: ${program} failed`);
  return new TextDecoder().decode(stdout).trim().split("\n").map((line) => JSON.parse(line) as BufferResult);
}

function tableOf(results: readonly BufferResult[]): string {
  const us = (perSecond: number | undefined): string =>
    perSecond === undefined ? "" : (1e6 / perSecond).toFixed(2);
  const rows = [[
    "order",
    "client",
    "insert µs",
    "vs. client-go",
    "get µs",
    "random get µs",
    "iterate µs",
    "overhead, bytes/key",
  ]];
  for (const order of new Set(results.map((result) => result.order))) {
    const ofOrder = results.filter((result) => result.order === order);
    const reference = ofOrder.find(({ runtime }) => runtime === "client-go");
    for (const result of ofOrder) {
      const { insertsPerSecond } = result;
      const ratio = reference === undefined ? "" : (reference.insertsPerSecond / insertsPerSecond).toFixed(2);
      rows.push([
        order,
        result.runtime,
        us(insertsPerSecond),
        ratio,
        us(result.getsPerSecond),
        us(result.scatteredGetsPerSecond),
        us(result.walkedPerSecond),
        String(result.overheadBytesPerKey),
      ]);
    }
  }
  return aligned(rows);
}
