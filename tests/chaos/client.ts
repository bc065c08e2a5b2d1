// SPDX-License-Identifier: Apache-2.0
// A client process of the chaos test: `client.ts PD_ADDRESSES NAME SEED API_VERSION`. It runs until stdin
// closes, prints one JSON line per call, and exits non-zero if it saw a wrong result.

import assert from "node:assert/strict";
import process from "node:process";
import { type Client, codec, connect, TikvError } from "../../mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { ACCOUNTS, ACCOUNTS_PREFIX, type CallRecord, TIMEOUT_MS, TOTAL } from "./report.ts";

const RAW_WORKERS = 4;
const TXN_WORKERS = 4;
/** Pause between calls, to avoid saturating the CPU. */
const PAUSE_MS = 20;

const [addresses = "", name = "", seed = "1", apiVersion] = process.argv.slice(2);
const COMMITS: readonly ("2pc" | "auto")[] = ["2pc", "auto"];
const violations: string[] = [];
let isStopped = false;

/** Runs a call and prints its outcome. */
async function call(kind: CallRecord["kind"], work: () => Promise<void>): Promise<void> {
  const startedAt = Date.now();
  let outcome = "ok";
  let undeterminedError: string | undefined;
  try {
    await work();
  } catch (error) {
    outcome = TikvError.is(error) ? error.kind : "other";
    if (outcome === "undetermined") undeterminedError = `${error}, caused by ${(error as Error).cause}`;
    if (outcome === "other") violations.push(`${kind}: ${error instanceof Error ? error.stack : error}`);
  }
  console.log(
    JSON.stringify(
      { kind, startedAt, ms: Date.now() - startedAt, outcome, undeterminedError } satisfies CallRecord,
    ),
  );
}

/** Writes an increasing counter to a private key and checks each read against the possible values. */
async function runCounterWorker(client: Client, id: number): Promise<void> {
  const counter = client.raw.sub(`chaos/${name}/`, { key: codec.utf8, value: codec.float64 });
  const key = `${id}`;
  let lastAcknowledged = 0;
  let last = 0;
  // A store may apply an undetermined write after later ones: a frozen store has both in its socket buffers.
  const undetermined = new Set<number>();
  while (!isStopped) {
    await call("raw write", async () => {
      last++;
      await counter.put(key, last).catch((error) => {
        if (TikvError.is(error) && error.kind === "undetermined") undetermined.add(last);
        throw error;
      });
      lastAcknowledged = last;
    });
    await call("raw read", async () => {
      const value = await counter.get(key) ?? 0;
      if ((value < lastAcknowledged && !undetermined.has(value)) || value > last) {
        violations.push(
          `raw ${key} is ${value}, not ${lastAcknowledged} to ${last} or one of [${[...undetermined]}]`,
        );
      }
      lastAcknowledged = value;
    });
    await pause();
  }
}

/** Transfers money between accounts shared by all processes. */
async function transfer(client: Client, random: SeededRandom): Promise<void> {
  while (!isStopped) {
    await call("transaction", () =>
      client.transaction(async (txn) => {
        const accounts = txn.sub(ACCOUNTS_PREFIX, { key: codec.utf8, value: codec.int64 });
        const balances = await accounts.batchGet(ACCOUNTS);
        const sum = ACCOUNTS.reduce((total, key) => total + (balances.get(key) ?? 0n), 0n);
        if (sum !== TOTAL) violations.push(`the accounts hold ${sum}, not ${TOTAL}`);
        const from = random.pick(ACCOUNTS);
        const to = random.pick(ACCOUNTS.filter((key) => key !== from));
        accounts.put(from, (balances.get(from) ?? 0n) - 1n);
        accounts.put(to, (balances.get(to) ?? 0n) + 1n);
        // Widens the window in which a kill interrupts the transaction.
        await new Promise((resolve) => setTimeout(resolve, random.int(5)));
      }, { commit: random.pick(COMMITS) }));
    await pause();
  }
}

async function pause(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
}

process.on("unhandledRejection", (error) => violations.push(`unhandled rejection: ${error}`));
process.stdin.on("end", () => isStopped = true).resume();

const client = await connect(addresses.split(","), {
  apiVersion: apiVersion === "v2" ? 2 : 1,
  timeoutMs: TIMEOUT_MS,
  logger: undefined,
});
await Promise.all([
  ...Array.from({ length: apiVersion === "v2" ? RAW_WORKERS : 0 }, (_, id) => runCounterWorker(client, id)),
  ...Array.from(
    { length: TXN_WORKERS },
    (_, id) => transfer(client, new SeededRandom(Number(seed) * 100 + id)),
  ),
]);
await client.close();
assert.deepEqual(violations, []);
