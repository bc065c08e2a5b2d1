// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type Client, codec, TikvError, type Transaction, type TransactionOptions } from "../../../mod.ts";

/** What callers were told about their writes. */
export class Outcomes {
  readonly #outcomes: ("applied" | "not applied" | "unknown")[] = [];

  /** Runs a write under a new ID. `isApplied` tells from the result whether it took effect. */
  async track<T>(write: (id: number) => Promise<T>, isApplied = (_: T): boolean => true): Promise<T> {
    const id = this.#outcomes.push("unknown") - 1;
    try {
      const result = await write(id);
      this.#outcomes[id] = isApplied(result) ? "applied" : "not applied";
      return result;
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "undetermined") this.#outcomes[id] = "not applied";
      throw error;
    }
  }

  count(outcome: "applied" | "unknown"): number {
    return this.#outcomes.filter((other) => other === outcome).length;
  }

  /** Compares the outcomes with the IDs of the writes that are stored. */
  check(storedIds: readonly number[]): void {
    assert.equal(new Set(storedIds).size, storedIds.length, "a write was applied twice");
    for (const [id, outcome] of this.#outcomes.entries()) {
      if (outcome === "unknown") continue;
      assert.equal(storedIds.includes(id), outcome === "applied", `write ${id} was reported as ${outcome}`);
    }
    assert.ok(storedIds.length > 0, "no write was applied");
  }
}

/** Transactions that each store a record of what they did, from which a checker learns the commit order. */
export class Journal<T> {
  readonly #outcomes = new Outcomes();
  readonly #codecs = { key: codec.utf8, value: codec.json<T>() };

  async run(
    client: Client,
    body: (txn: Transaction) => Promise<T> | T,
    options?: TransactionOptions,
  ): Promise<void> {
    await this.#outcomes.track((id) =>
      client.transaction(
        async (txn) => txn.sub(PREFIX, this.#codecs).put(String(id), await body(txn)),
        options,
      )
    );
  }

  /** Checks the reported outcomes, and returns the records in commit order. */
  async load(client: Client): Promise<{ readonly commitTs: bigint; readonly value: T }[]> {
    const view = (await client.snapshot()).sub(PREFIX, this.#codecs);
    const ids = await view.scanKeys({}).toArray();
    this.#outcomes.check(ids.map(Number));
    const records = await Promise.all(ids.map((id) => view.getVersioned(id)));
    return records.flatMap((record) => record ?? []).sort((a, b) => Number(a.commitTs - b.commitTs));
  }
}

const PREFIX = "y/journal/";
