// SPDX-License-Identifier: Apache-2.0
// Throughput and abort rate of serializable transactions beside snapshot isolation, in alternating rounds:
//
//   deno run -A bench/workloads/serializable_bench.ts [--pd HOST:PORT] [--callers 8] [--rounds 3] [--seconds 2]
//
// Without --pd it runs on a playground in the same process.

import process from "node:process";
import { parseArgs } from "node:util";
import { connect, TikvError, type Transaction, type TransactionIsolation } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string" },
    /** For a cluster with API V2. */
    keyspace: { type: "string" },
    callers: { type: "string", default: "8" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "2" },
  },
});
const CONTENTION = { low: 10_000, high: 32 };
const VALUE_BYTES = 100;

/** `pick` returns the number of a random row. */
const WORKLOADS: Record<string, (txn: Transaction, pick: () => number) => Promise<void>> = {
  "update 1 key": async (txn, pick) => void await txn.update(keyOf(pick()), newValue),
  "read 4 keys, write 1": async (txn, pick) => {
    await txn.batchGet([pick(), pick(), pick(), pick()].map(keyOf));
    txn.put(keyOf(pick()), newValue());
  },
  "scan 8 rows, write 1": async (txn, pick) => {
    const first = pick() & ~7;
    await txn.scan({ start: keyOf(first), end: keyOf(first + 8) }).toArray();
    txn.put(keyOf(first + pick() % 8), newValue());
  },
};

class Totals {
  commits = 0;
  attempts = 0;
  seconds = 0;

  get rate(): number {
    return this.commits / this.seconds;
  }

  get aborts(): string {
    return `${(100 * (1 - this.commits / this.attempts)).toFixed(1)}%`;
  }
}

const playground = options.pd === undefined ? await Playground.start({ dataMode: "txn" }) : undefined;
const client = await connect(playground ?? options.pd ?? "", {
  dataMode: "txn",
  keyspace: options.keyspace,
  timeoutMs: 120_000,
});
const prefix = `bench-serializable/${Date.now()}/`;
for (let first = 0; first < CONTENTION.low; first += 1_000) {
  await client.transaction((txn) => {
    for (let row = first; row < first + 1_000; row++) txn.put(keyOf(row), newValue());
  });
}
console.log(
  "| workload | contention | snapshot txn/s | serializable txn/s | ratio | snapshot aborts | serializable aborts |",
);
console.log(`|${" --- |".repeat(7)}`);
for (const [name, workload] of Object.entries(WORKLOADS)) {
  for (const [contention, rows] of Object.entries(CONTENTION)) {
    const body = (txn: Transaction): Promise<void> => workload(txn, () => Math.floor(Math.random() * rows));
    const [snapshot, serializable] = [new Totals(), new Totals()];
    // Warm-up.
    await measure(body, "serializable", new Totals());
    for (let round = 0; round < Number(options.rounds); round++) {
      await measure(body, "snapshot", snapshot);
      await measure(body, "serializable", serializable);
    }
    const rates = [
      snapshot.rate.toFixed(0),
      serializable.rate.toFixed(0),
      (serializable.rate / snapshot.rate).toFixed(2),
    ];
    console.log(`| ${[name, contention, ...rates, snapshot.aborts, serializable.aborts].join(" | ")} |`);
  }
}
await client.close();
await playground?.close();

async function measure(
  body: (txn: Transaction) => Promise<void>,
  isolation: TransactionIsolation,
  totals: Totals,
): Promise<void> {
  const beganAt = performance.now();
  await Promise.all(Array.from({ length: Number(options.callers) }, async () => {
    while (performance.now() < beganAt + 1_000 * Number(options.seconds)) {
      try {
        await client.transaction((txn) => (totals.attempts++, body(txn)), { isolation });
        totals.commits++;
      } catch (error) {
        if (!TikvError.is(error) || error.retry !== "transaction") throw error;
      }
    }
  }));
  totals.seconds += (performance.now() - beganAt) / 1_000;
}

function keyOf(row: number): string {
  return prefix + String(row).padStart(5, "0");
}

function newValue(): Uint8Array {
  return crypto.getRandomValues(new Uint8Array(VALUE_BYTES));
}
