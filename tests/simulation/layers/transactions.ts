// SPDX-License-Identifier: Apache-2.0
// Callbacks whose keys depend on what they read: transfers between accounts, and claims of the first free job.

import assert from "node:assert/strict";
import { type Client, codec, type Transaction } from "../../../mod.ts";
import type { Simulation } from "../simulation.ts";
import { sample } from "../workers.ts";
import { Journal } from "./journal.ts";
import { randomCallOptions, type Workload } from "./workload.ts";

const NUMBERS = { key: codec.utf8, value: codec.int64 };
const ACCOUNTS = ["a", "b", "c", "d"];

export class TransactionsWorkload implements Workload {
  readonly splitKeys = ["e/c", "e/job"];
  readonly hotPrefix = "e/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<number | null>();

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  step(client: Client): Promise<void> {
    const accounts = sample(this.#sim, ACCOUNTS, 2 + this.#sim.random.int(2));
    const transfer = async (txn: Transaction): Promise<null> => {
      for (const [i, account] of accounts.entries()) {
        await txn.sub("e/", NUMBERS).increment(account, i === 0 ? BigInt(accounts.length - 1) : -1n);
      }
      return null;
    };
    return this.#journal.run(
      client,
      this.#sim.random.int(3) === 0 ? claim : transfer,
      randomCallOptions(this.#sim),
    );
  }

  async check(client: Client): Promise<void> {
    const claims = (await this.#journal.load(client)).flatMap(({ value }) => value ?? []);
    assert.deepEqual(claims, claims.map((_, job) => job), "jobs are claimed once each, in order");
    const balances = await (await client.snapshot()).sub("e/", NUMBERS).batchGet(ACCOUNTS);
    assert.equal([...balances.values()].reduce((sum, balance) => sum + balance, 0n), 0n);
  }
}

async function claim(txn: Transaction): Promise<number> {
  const jobs = txn.sub("e/job/", NUMBERS);
  const job = await jobs.count({});
  jobs.put(String(job), 1n);
  return job;
}
