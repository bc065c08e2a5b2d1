// SPDX-License-Identifier: Apache-2.0
// The delay of watches and live queries beside the write that causes it, and the log's throughput beside unordered
// inserts in alternating rounds:
//
//   deno run -A bench/workloads/live_bench.ts [--pd HOST:PORT] [--writes 30] [--writers 32] [--rounds 5] [--seconds 2]
//
// Without --pd it runs on a playground in the same process.

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { codec, connect, type Transaction } from "../../mod.ts";
import { openKv } from "../../src/kv/mod.ts";
import { live } from "../../src/live/mod.ts";
import { defineLog } from "../../src/log/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string" },
    writes: { type: "string", default: "30" },
    writers: { type: "string", default: "32" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
  },
});
const playground = options.pd === undefined
  ? await Playground.start({ dataMode: "txn", ports: {} })
  : undefined;
const address = options.pd ?? playground?.pdAddresses[0] ?? "";
// Two clients, so that no write is seen locally.
const [writer, reader] = [
  await connect(address, { dataMode: "txn" }),
  await connect(address, { dataMode: "txn" }),
];
const prefix = `bench/${(await writer.snapshot()).ts}/`;

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

/** Each write waits for the item of the previous one, and the pause avoids the rate limit of live queries. */
async function measureDelay(
  name: string,
  items: AsyncIterable<unknown>,
  write: (value: string) => Promise<unknown>,
): Promise<void> {
  const iterator = items[Symbol.asyncIterator]();
  const [writesMs, delaysMs]: [number[], number[]] = [[], []];
  await iterator.next();
  await sleep(1_000);
  for (let i = 0; i < Number(options.writes); i++) {
    const startedAt = performance.now();
    await Promise.all([
      iterator.next().then(() => delaysMs.push(performance.now() - startedAt)),
      write(`${name} ${i}`).then(() => writesMs.push(performance.now() - startedAt)),
    ]);
    await sleep(60 + 100 * Math.random());
  }
  await iterator.return?.();
  const [writeMs, delayMs] = [median(writesMs), median(delaysMs)];
  console.log(
    `| ${name} | ${writeMs.toFixed(1)} | ${delayMs.toFixed(1)} | ${(delayMs / writeMs).toFixed(2)} |`,
  );
}

async function measureDelays(): Promise<void> {
  const key = `${prefix}key`;
  const put = (value: string): Promise<void> => writer.transaction((txn) => txn.put(key, value));
  async function* changes(): AsyncGenerator<void> {
    const { ts } = await reader.snapshot();
    const feed = reader.changes({ prefix: key }, { since: ts });
    let isFirst = true;
    for await (const { kind } of feed) {
      if (isFirst || kind === "transaction") yield;
      isFirst = false;
    }
  }
  const [kvWriter, kvReader] = [await openKv(writer), await openKv(reader)];
  console.log("| reader | write, ms | delay, ms | ratio |\n| - | - | - | - |");
  await measureDelay("`watch()`", reader.watch([key]), put);
  await measureDelay("`kv.watch()`", kvReader.watch([[prefix]]), (value) => kvWriter.set([prefix], value));
  await measureDelay("`live()`", live(reader, { prefix }, (snapshot) => snapshot.get(key)), put);
  await measureDelay("`changes()`", changes(), put);
  await Promise.all([kvWriter.close(), kvReader.close()]);
}

interface Variant {
  readonly write: (txn: Transaction) => void;
  readonly rates: number[];
  commits: number;
  onePhase: number;
}

async function measureThroughput(): Promise<void> {
  const log = defineLog({ prefix: `${prefix}log/`, value: codec.utf8 });
  const value = "x".repeat(100);
  const variant = (write: Variant["write"]): Variant => ({ write, rates: [], commits: 0, onePhase: 0 });
  const variants = {
    "unordered inserts": variant((txn) => txn.insert(`${prefix}plain/${crypto.randomUUID()}`, value)),
    "log": variant((txn) => log.in(txn).append(value)),
  };
  // Round 0 warms up.
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const totals of round % 2 === 0 ? Object.values(variants) : Object.values(variants).reverse()) {
      const [startedAt, before] = [performance.now(), totals.commits];
      await Promise.all(Array.from({ length: Number(options.writers) }, async () => {
        do {
          await writer.transaction(totals.write, {
            onCommit: ({ path, error }) => void (path === "1pc" && error === undefined && totals.onePhase++),
          });
          totals.commits++;
        } while (performance.now() - startedAt < 1_000 * Number(options.seconds));
      }));
      if (round > 0) totals.rates.push(1_000 * (totals.commits - before) / (performance.now() - startedAt));
    }
  }
  console.log("\n| writes | commits/s | ratio | 1PC |\n| - | - | - | - |");
  const base = variants["unordered inserts"].rates;
  for (const [name, { rates, commits, onePhase }] of Object.entries(variants)) {
    const ratio = median(rates.map((rate, round) => rate / (base[round] ?? NaN)));
    console.log(
      `| ${name} | ${median(rates).toFixed(0)} | ${ratio.toFixed(2)} | ${
        (100 * onePhase / commits).toFixed(0)
      }% |`,
    );
  }
}

await measureDelays();
await measureThroughput();
await Promise.all([writer.close(), reader.close()]);
await playground?.close();
