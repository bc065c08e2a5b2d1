// SPDX-License-Identifier: Apache-2.0
// Heap usage of calls. Unlike timings, it does not depend on machine load.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { type Client, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { fullGc } from "../../helpers/heap.ts";

const ROWS = 20_000;
const KEYS: readonly string[] = Array.from({ length: ROWS }, (_, i) => `key-${String(i).padStart(8, "0")}`);

async function connectAndFill(cluster: Playground): Promise<Client> {
  const client = await connect(cluster, { dataMode: "mixed" });
  await client.raw.batchPut(KEYS.map((name) => [name, "v".repeat(40)]));
  return client;
}

/** Returns the heap size after a full garbage collection. */
async function usedBytes(): Promise<number> {
  for (let tick = 0; tick < 3; tick++) {
    await new Promise<void>((resolve) => void setImmediate(resolve));
    fullGc();
  }
  return process.memoryUsage().heapUsed;
}

test("a scanned row retains only its entry object and two byte arrays", async () => {
  await using cluster = await Playground.start();
  await using client = await connectAndFill(cluster);
  const scan = (): Promise<unknown[]> => client.raw.scan({}).toArray();
  // Warm up lazily allocated state, and keep the result so that it is not collected during the measurement.
  const first = await scan();
  const before = await usedBytes();
  const rows = await scan();
  const bytesPerItem = (await usedBytes() - before) / rows.length;
  assert.deepEqual([first.length, rows.length], [ROWS, ROWS]);
  // About 230 bytes in JavaScriptCore and 260 in V8.
  assert.ok(bytesPerItem > 100 && bytesPerItem < 340, `a row has ${bytesPerItem} bytes`);
});

test("completed calls retain no memory", async () => {
  await using cluster = await Playground.start();
  await using client = await connectAndFill(cluster);
  const { raw } = client;
  const calls = async (count: number): Promise<void> => {
    for (let started = 0; started < count; started += 50) {
      const gets = Array.from({ length: 25 }, () => raw.get("none"));
      const scans = Array.from({ length: 25 }, () => raw.scan({}, { limit: 2 }).toArray());
      await Promise.all([...gets, ...scans]);
    }
  };
  await calls(5_000);
  const before = await usedBytes();
  // The heap also holds compiled code, which can grow by a few hundred kilobytes at any time.
  const count = 50_000;
  await calls(count);
  const bytesPerItem = (await usedBytes() - before) / count;
  // One leaked object per call would exceed this.
  assert.ok(bytesPerItem < 24, `a call keeps ${bytesPerItem} bytes`);
});
