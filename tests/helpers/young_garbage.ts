// SPDX-License-Identifier: Apache-2.0
// Prints the bytes per call that survive a minor GC. It runs as a separate process because the hooks of
// Node's test runner retain promises.

import process from "node:process";
import { type Client, connect } from "../../mod.ts";
import { fullGc, minorGc } from "./heap.ts";

const CALLS = 1_000;
const CONCURRENCY = 20;

async function survivingBytes(call: (index: number) => Promise<unknown>): Promise<number> {
  const runBatch = (index: number): Promise<unknown> =>
    Promise.all(Array.from({ length: CONCURRENCY }, (_, i) => call(index + i)));
  const runAllBatches = async (): Promise<void> => {
    for (let index = 0; index < CALLS; index += CONCURRENCY) await runBatch(index);
  };
  await runAllBatches();
  // Objects of calls in flight during a full GC are promoted to the old generation.
  const inFlightBatch = runBatch(0);
  fullGc();
  await inFlightBatch;
  const before = process.memoryUsage().heapUsed;
  await runAllBatches();
  minorGc();
  return Math.round((process.memoryUsage().heapUsed - before) / CALLS);
}

const { signal } = new AbortController();
const CASES: Readonly<Record<string, (client: Client, index: number) => Promise<unknown>>> = {
  "a read": (client, index) => client.raw.get(`k${index}`),
  "a read with the signal of a service": (client, index) => client.raw.get(`k${index}`, { signal }),
  "a transaction": (client, index) => client.transaction((txn) => txn.put(`k${index}`, "v")),
  "a pessimistic transaction": (client, index) =>
    client.transaction((txn) => txn.put(`k${index}`, "v"), { mode: "pessimistic" }),
  "a batch read": (client, index) => client.raw.batchGet([`k${index}`, `k${index + 1}`]),
  "a scan": (client) => client.raw.scan({ prefix: "row" }).toArray(),
  "a scan by entry": async (client) => {
    for await (const _ of client.raw.scan({ prefix: "row" }));
  },
  "a scan of a snapshot": async (client) => await (await client.snapshot()).scan({ prefix: "row" }).toArray(),
  "a batch read of a snapshot": async (client) => await (await client.snapshot()).batchGet(["row1", "row2"]),
  "a snapshot": async (client, index) => await (await client.snapshot()).get(`k${index}`),
};

const client = await connect(process.argv[2] ?? "", { dataMode: "mixed" });
const rows = Array.from({ length: 10 }, (_, row): [string, string] => [`row${row}`, "v"]);
await client.raw.batchPut(rows);
await client.transaction((txn) => {
  for (const [key, value] of rows) txn.put(key, value);
});
const retainedBytes: Record<string, number> = {};
for (const [name, call] of Object.entries(CASES)) {
  retainedBytes[name] = await survivingBytes((index) => call(client, index));
}
console.log(JSON.stringify(retainedBytes));
await client.close();
