// SPDX-License-Identifier: Apache-2.0
// Prints the bytes per call that survive a minor GC. It runs as a separate process because the hooks of
// Node's test runner retain promises.

import process from "node:process";
import { type Client, connect } from "../../mod.ts";
import { freeHeap, freeYoung } from "./heap.ts";

const CALLS = 1_000;
const TOGETHER = 20;

async function leftOf(call: (turn: number) => Promise<unknown>): Promise<number> {
  const some = (turn: number): Promise<unknown> =>
    Promise.all(Array.from({ length: TOGETHER }, (_, i) => call(turn + i)));
  const many = async (): Promise<void> => {
    for (let turn = 0; turn < CALLS; turn += TOGETHER) await some(turn);
  };
  await many();
  // Objects of calls in flight during a full GC are promoted to the old generation.
  const old = some(0);
  freeHeap();
  await old;
  const before = process.memoryUsage().heapUsed;
  await many();
  freeYoung();
  return Math.round((process.memoryUsage().heapUsed - before) / CALLS);
}

const { signal } = new AbortController();
const CASES: Readonly<Record<string, (client: Client, turn: number) => Promise<unknown>>> = {
  "a read": (client, turn) => client.raw.get(`k${turn}`),
  "a read with the signal of a service": (client, turn) => client.raw.get(`k${turn}`, { signal }),
  "a transaction": (client, turn) => client.transaction((txn) => txn.put(`k${turn}`, "v")),
  "a pessimistic transaction": (client, turn) =>
    client.transaction((txn) => txn.put(`k${turn}`, "v"), { mode: "pessimistic" }),
  "a batch read": (client, turn) => client.raw.batchGet([`k${turn}`, `k${turn + 1}`]),
  "a scan": (client) => client.raw.scan({ prefix: "row" }).toArray(),
  "a scan by entry": async (client) => {
    for await (const _ of client.raw.scan({ prefix: "row" }));
  },
  "a scan of a snapshot": async (client) => await (await client.snapshot()).scan({ prefix: "row" }).toArray(),
  "a batch read of a snapshot": async (client) => await (await client.snapshot()).batchGet(["row1", "row2"]),
  "a snapshot": async (client, turn) => await (await client.snapshot()).get(`k${turn}`),
};

const client = await connect(process.argv[2] ?? "", { dataMode: "mixed" });
const rows = Array.from({ length: 10 }, (_, row): [string, string] => [`row${row}`, "v"]);
await client.raw.batchPut(rows);
await client.transaction((txn) => {
  for (const [key, value] of rows) txn.put(key, value);
});
const left: Record<string, number> = {};
for (const [name, call] of Object.entries(CASES)) left[name] = await leftOf((turn) => call(client, turn));
console.log(JSON.stringify(left));
await client.close();
