// SPDX-License-Identifier: Apache-2.0
// A collection with a plain, a multi-entry and a unique index. Transactions change several records at once.

import assert from "node:assert/strict";
import { type Client, codec, type Transaction } from "../../../mod.ts";
import { defineCollection, UniqueIndexError } from "../../../src/collection/mod.ts";
import type { Simulation } from "../simulation.ts";
import { sample } from "../workers.ts";
import { Journal } from "./journal.ts";
import { randomCallOptions, type Workload } from "./workload.ts";

interface User {
  readonly email: string;
  readonly visits: number;
  readonly tags: string[];
}

const USERS = defineCollection({
  prefix: "u/",
  key: codec.utf8,
  value: codec.json<User>(),
  indexes: { byVisits: ({ visits }) => visits, byTag: { multiEntry: ({ tags }) => tags } },
  unique: { byEmail: ({ email }) => email },
});
const IDS = ["a", "b", "c", "d"];
const EMAILS = ["p", "q", "r", "s", "t", "u", "v", "w"];

/** A record's new value, or null if it was deleted. `before` is set if the change depends on the old one. */
interface Change {
  readonly id: string;
  readonly before?: User | null;
  readonly after: User | null;
}

export class CollectionWorkload implements Workload {
  readonly splitKeys = ["index/u/\x02byT", "u", "u/c"];
  readonly hotPrefix = "u/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<Change[]>();

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async step(client: Client): Promise<void> {
    const sim = this.#sim;
    const kind = sim.random.int(12);
    if (kind === 0) return await assertConsistent(client);
    if (kind === 1) return await assertNothingToRepair(client);
    const plans = sample(sim, IDS, 1 + sim.random.int(3)).map((id) => this.#plan(id));
    try {
      await this.#journal.run(client, async (txn) => {
        const changes: Change[] = [];
        for (const plan of plans) changes.push(await plan(txn));
        return changes;
      }, randomCallOptions(sim));
    } catch (error) {
      if (!(error instanceof UniqueIndexError)) throw error;
    }
  }

  async check(client: Client): Promise<void> {
    const model = new Map<string, User>();
    for (const { value: changes } of await this.#journal.load(client)) {
      for (const { id, before, after } of changes) {
        if (before !== undefined) {
          assert.deepEqual(before, model.get(id) ?? null, `an update of ${id} was lost`);
        }
        if (after === null) model.delete(id);
        else model.set(id, after);
      }
      assert.equal(
        new Set([...model.values()].map(({ email }) => email)).size,
        model.size,
        "an email is not unique",
      );
    }
    const stored = await USERS.in(await client.snapshot()).scan({}).toArray();
    assert.deepEqual(new Map(stored.map(({ key, value }) => [key, value])), model);
    await assertConsistent(client);
    await assertNothingToRepair(client);
  }

  #plan(id: string): (txn: Transaction) => Promise<Change> {
    const sim = this.#sim;
    const user = {
      email: sim.random.pick(EMAILS),
      visits: 0,
      tags: sample(sim, ["x", "y", "z"], sim.random.int(3)),
    };
    const kind = sim.random.int(6);
    return async (txn) => {
      const users = USERS.in(txn);
      if (kind === 0) return await users.delete(id).then(() => ({ id, after: null }));
      if (kind === 1) return await users.put(id, user).then(() => ({ id, after: user }));
      let before: User | null = null;
      const after = await users.update(id, (old) => {
        before = old ?? null;
        return { ...user, email: old?.email ?? user.email, visits: (old?.visits ?? 0) + 1 };
      });
      return { id, before, after: after ?? null };
    };
  }
}

/** Checks that each index has exactly the entries of the records in one snapshot. */
async function assertConsistent(client: Client): Promise<void> {
  const users = USERS.in(await client.snapshot());
  const records = await users.scan({}).toArray();
  const keysBy = (valuesOf: (user: User) => (string | number)[]): string[] =>
    records.flatMap(({ key, value }) => valuesOf(value).map((indexed) => ({ key, indexed })))
      .sort((a, b) => a.indexed < b.indexed ? -1 : a.indexed > b.indexed ? 1 : 0).map(({ key }) => key);
  assert.deepEqual(await users.byEmail.scanKeys({}).toArray(), keysBy(({ email }) => [email]));
  assert.deepEqual(await users.byVisits.scanKeys({}).toArray(), keysBy(({ visits }) => [visits]));
  for (const tag of ["x", "y", "z"]) {
    assert.deepEqual(
      await users.byTag.find(tag).toArray(),
      records.filter(({ value }) => value.tags.includes(tag)),
    );
  }
}

async function assertNothingToRepair(client: Client): Promise<void> {
  const { added, removed } = await USERS.reindex(client);
  assert.deepEqual({ added, removed }, { added: 0, removed: 0 });
}
