// SPDX-License-Identifier: Apache-2.0
// Transaction bodies that several models share: random operations, and the bank's setup and audit.

import assert from "node:assert/strict";
import type { History } from "./history.ts";
import { type RecordedTxn, runCall, valueOf } from "./recorded.ts";
import type { Simulation } from "./simulation.ts";
import { sample } from "./workers.ts";

export interface KeyValueSource {
  readonly keys: readonly string[];
  /** Returns a value that was never written before. */
  readonly next: () => string;
}

/** Runs one random operation. */
export async function randomOperation(
  sim: Simulation,
  txn: RecordedTxn,
  { keys, next }: KeyValueSource,
): Promise<void> {
  const { random } = sim;
  const sampledKeys = sample(sim, keys, 1 + random.int(3));
  const [key = ""] = sampledKeys;
  switch (random.int(10)) {
    case 0:
    case 1:
      return void await txn.read(sampledKeys, random.int(4));
    case 2:
      return void await txn.getForUpdate(key, random.pick([Infinity, 0, 50]));
    case 3:
      return void await txn.batchGetForUpdate(sampledKeys);
    case 4:
      return await txn.lock(sampledKeys, random.pick([Infinity, Infinity, 100]));
    case 5:
      return txn.delete(key);
    case 6:
      return txn.insert(key, next());
    case 7:
      return await txn.runAndRollBack(async () => {
        txn.put(key, next());
        await txn.get(key);
        txn.delete(sampledKeys.at(-1) ?? "");
      });
    default:
      for (const sampledKey of sampledKeys) txn.put(sampledKey, next());
  }
}

/** Runs one random operation that pipelined transactions support. */
export async function randomPipelinedOperation(
  sim: Simulation,
  txn: RecordedTxn,
  { keys, next }: KeyValueSource,
): Promise<void> {
  const { random } = sim;
  const sampledKeys = sample(sim, keys, 1 + random.int(3));
  const [key = ""] = sampledKeys;
  switch (random.int(8)) {
    case 0:
    case 1:
      return void await txn.read(sampledKeys, random.pick([0, 1, 3]));
    case 2:
      return txn.delete(key);
    case 3:
      return txn.insert(key, next());
    case 4:
      return await txn.txn.ready();
    case 5:
      return await sim.sleep(random.pick([10, 100, 15_000]) * random.next());
    default:
      for (const sampledKey of sampledKeys) txn.put(sampledKey, next());
  }
}

export const ACCOUNTS = ["a", "c", "e", "g", "i", "k", "n", "p"];
const INITIAL_BALANCE = 100;

/** Retrying an undetermined commit is safe here, because no transfer has run yet. */
export async function openAccounts(sim: Simulation, history: History): Promise<void> {
  const body = (txn: RecordedTxn): Promise<void> => {
    for (const key of ACCOUNTS) txn.put(key, String(INITIAL_BALANCE));
    return Promise.resolve();
  };
  while (await runCall(sim, history, { client: sim.clientOf(0), body }) !== "committed") {
    await sim.sleep(1_000);
  }
}

/** Asserts that the total balance is unchanged. */
export async function audit(
  sim: Simulation,
  reads: Pick<RecordedTxn, "read">,
  readMethod = sim.random.int(4),
): Promise<void> {
  const values = await reads.read(ACCOUNTS, readMethod);
  const total = [...values.values()].reduce((sum, value) => sum + Number(valueOf(value)), 0);
  assert.equal(
    total,
    INITIAL_BALANCE * ACCOUNTS.length,
    `the total is wrong: ${JSON.stringify([...values])}`,
  );
}
