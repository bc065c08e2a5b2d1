// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import type { Client, codec } from "../../../mod.ts";
import { type Collection, UniqueIndexError } from "../../../src/collection/mod.ts";
import type { Simulation } from "../simulation.ts";
import { importRecipe } from "./recipe_module.ts";
import { randomCallOptions, type Workload } from "./workload.ts";

// Small pages, so that a fault can interrupt `offboard()` between two transactions.
const { offboard, prefixOf, users } = await importRecipe<{
  prefixOf(tenant: string): string;
  users: Collection<
    typeof codec.utf8,
    ReturnType<typeof codec.json<{ email: string }>>,
    Record<never, never>,
    Record<never, never>
  >;
  offboard(client: Client, tenant: string): Promise<void>;
}>("tenants.md", (code) => code.replaceAll("1_000", "3"));

const IDS = ["1", "2", "3", "4"];
const OPEN = ["ab", "bc"];
const CLOSED = ["a", "b", "c", "d"];

/** The tenants recipe: emails are unique per tenant, and `offboard()` deletes one tenant's keys and no others. */
export class TenantsWorkload implements Workload {
  readonly splitKeys = ["t/a/j", "t/ab/j", "t/bc/j"];
  readonly hotPrefix = "t/";
  readonly #sim: Simulation;

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async start(client: Client): Promise<void> {
    await client.transaction(async (txn) => {
      for (const tenant of [...OPEN, ...CLOSED]) {
        for (const id of IDS) await users.in(txn.sub(prefixOf(tenant))).put(id, { email: id });
      }
    });
  }

  async step(client: Client): Promise<void> {
    const { random } = this.#sim;
    const [prefix, id, email] = [prefixOf(random.pick(OPEN)), random.pick(IDS), `${random.int(7)}`];
    await client.transaction(
      (txn) => users.in(txn.sub(prefix)).put(id, { email }),
      randomCallOptions(this.#sim),
    )
      .catch((error) => {
        if (!(error instanceof UniqueIndexError)) throw error;
      });
    const closed = random.pick(CLOSED);
    await offboard(client, closed);
    const left = await (await client.snapshot()).scanKeys({ prefix: prefixOf(closed) }).toArray();
    assert.deepEqual(left, [], "offboard() left keys behind");
  }

  async check(client: Client): Promise<void> {
    for (const within of OPEN.map(prefixOf)) {
      const records = await users.in((await client.snapshot()).sub(within)).scan({}).toArray();
      assert.equal(new Set(records.map(({ value }) => value.email)).size, IDS.length);
      assert.deepEqual(await users.reindex(client, { within }), {
        entries: IDS.length,
        added: 0,
        removed: 0,
      });
    }
  }
}
