// SPDX-License-Identifier: Apache-2.0
// Expiring entries that are written, extended and deleted while every client sweeps. Reads must match a model
// without a sweeper, and in the end the sweeper must leave nothing behind.

import assert from "node:assert/strict";
import { type Client, codec, physicalMsOf, type Timestamp } from "../../../mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import type { Simulation } from "../simulation.ts";
import { sample } from "../workers.ts";
import { Journal } from "./journal.ts";
import { randomCallOptions, type Workload } from "./workload.ts";

const ENTRIES = defineExpiring({
  prefix: "s/",
  indexPrefix: "f/",
  key: codec.utf8,
  value: codec.json<number>(),
});
const KEYS = ["a", "b", "c", "d"];

/** A put, a delete as an expiry time of 0, or without `value` a successful `touch()`. */
interface Change {
  readonly key: string;
  readonly value?: number;
  readonly atMs: number;
  readonly expiresAtMs: number;
}

export class ExpiryWorkload implements Workload {
  readonly splitKeys = ["f/\x08", "s", "s/c"];
  readonly hotPrefix = "s/";
  readonly #sim: Simulation;
  readonly #journal = new Journal<Change[]>();
  readonly #reads: { readonly ts: Timestamp; readonly entries: Map<string, number> }[] = [];

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  async step(client: Client): Promise<void> {
    const sim = this.#sim;
    const plans = sample(sim, KEYS, 2).map((key) => {
      return {
        key,
        kind: sim.random.int(6),
        value: sim.tick(),
        ttlMs: sim.random.pick([20, 300, 2_000, 30_000]),
      };
    });
    await this.#journal.run(client, async (txn) => {
      const [entries, atMs] = [ENTRIES.in(txn), physicalMsOf(txn.readTs)];
      const changes: Change[] = [];
      for (const { key, kind, value, ttlMs } of plans) {
        if (kind === 0) {
          entries.delete(key);
          changes.push({ key, value, atMs, expiresAtMs: 0 });
        } else if (kind > 2) {
          entries.put(key, value, { ttlMs });
          changes.push({ key, value, atMs, expiresAtMs: atMs + ttlMs });
        } else if (await entries.touch(key, { ttlMs })) {
          changes.push({ key, atMs, expiresAtMs: atMs + ttlMs });
        }
      }
      return changes;
    }, randomCallOptions(sim));
    if (sim.random.int(3) === 0) {
      // Let some index keys become due.
      await sim.sleep(2_000 * sim.random.next());
      await ENTRIES.sweep(client);
    }
    const snapshot = await client.snapshot();
    const found = await ENTRIES.in(snapshot).scan({}).toArray();
    this.#reads.push({ ts: snapshot.ts, entries: new Map(found.map(({ key, value }) => [key, value])) });
  }

  async check(client: Client): Promise<void> {
    const records = await this.#journal.load(client);
    for (const { ts, entries } of this.#reads) {
      const model = new Map<string, { value: number | undefined; expiresAtMs: number }>();
      for (const change of records.flatMap(({ commitTs, value }) => commitTs <= ts ? value : [])) {
        const old = model.get(change.key);
        assert.ok("value" in change || (old?.expiresAtMs ?? 0) > change.atMs, "touch() revived an entry");
        model.set(change.key, { value: change.value ?? old?.value, expiresAtMs: change.expiresAtMs });
      }
      const live = [...model].filter(([, { expiresAtMs }]) => expiresAtMs > physicalMsOf(ts));
      assert.deepEqual(
        entries,
        new Map(live.map(([key, { value }]) => [key, value])),
        `the entries at ${ts}`,
      );
    }
    await this.#sim.sleep(60_000);
    await ENTRIES.sweep(client);
    const snapshot = await client.snapshot();
    assert.deepEqual([await snapshot.count({ prefix: "s/" }), await snapshot.count({ prefix: "f/" })], [
      0,
      0,
    ]);
  }
}
