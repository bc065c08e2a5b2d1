// SPDX-License-Identifier: Apache-2.0
// Expired entries are invisible to reads, and sweepers never delete live entries.

import assert from "node:assert/strict";
import { type Client, codec, type Transaction } from "../../mod.ts";
import { defineExpiring, type SweepClient } from "../../src/expiry/mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract } from "./backend.ts";

const sessions = defineExpiring({ prefix: "session/", key: codec.utf8, value: codec.utf8 });

/** Counts all keys under a prefix, including the expiry index. */
async function countKeys(client: Client, prefix: string): Promise<number> {
  return (await (await client.snapshot()).scanKeys({ prefix }).toArray()).length;
}

export function expirySuite(backend: Backend): void {
  contract(backend, "entries are readable until they expire", {}, async ({ client, prefix }) => {
    const write = (body: (txn: Transaction) => unknown): Promise<void> =>
      client.transaction(async (txn) => void await body(txn.sub(prefix)));
    const currentView = async (): Promise<ReturnType<typeof sessions["in"]>> =>
      sessions.in((await client.snapshot()).sub(prefix));
    await write((txn) => {
      const entries = sessions.in(txn);
      entries.put("ada", "1");
      entries.put("bob", "", { ttlMs: 3_600_000 });
      entries.put("cy", "3", { ttlMs: 0 });
      entries.put("dan", "4", { expiresAtMs: 1 });
      entries.put("eve", "5", { ttlMs: 300 });
    });
    await until(async () => !await (await currentView()).has("eve"), "the entry has expired");
    const view = await currentView();
    assert.deepEqual([await view.get("ada"), await view.get("bob"), await view.get("cy")], [
      "1",
      "",
      undefined,
    ]);
    assert.deepEqual([...await view.batchGet(["dan", "bob", "ada"])], [["bob", ""], ["ada", "1"]]);
    const keysOf = async (options: object): Promise<string[]> =>
      (await view.scan({}, options).toArray()).map(({ key }) => key);
    assert.deepEqual(await keysOf({}), ["ada", "bob"]);
    assert.deepEqual(await keysOf({ limit: 1, reverse: true }), ["bob"]);
    assert.deepEqual(await keysOf({ limit: 0 }), []);
    assert.deepEqual(await keysOf({ after: "ada" }), ["bob"]);
    const first = await view.scanKeys({}, { limit: 1, reverse: true }).toPage();
    assert.deepEqual(first.items, ["bob"]);
    assert.deepEqual(await view.scan({}, { limit: 1, reverse: true, cursor: first.cursor }).toPage(), {
      items: [{ key: "ada", value: "1" }],
      cursor: undefined,
    });
    // Only expired entries follow, so there is no next page.
    assert.equal((await view.scan({}, { limit: 2 }).toPage()).cursor, undefined);
    assert.equal(await view.expiresAtMs("ada"), Infinity);
    assert.equal(await view.expiresAtMs("eve"), undefined);
    await write(async (txn) => {
      assert.equal(await sessions.in(txn).touch("eve", { ttlMs: 1_000 }), false);
      assert.equal(await sessions.in(txn).touch("bob", { expiresAtMs: 8_000_000_000_000 }), true);
    });
    assert.equal(await (await currentView()).expiresAtMs("bob"), 8_000_000_000_000);
    // A "latest" snapshot uses the local clock to decide expiry.
    const latest = sessions.in((await client.snapshot({ ts: "latest" })).sub(prefix));
    assert.deepEqual([await latest.get("bob"), await latest.get("dan")], ["", undefined]);
  });

  contract(
    backend,
    "concurrent sweepers delete only expired entries",
    {},
    async ({ client, prefix }) => {
      const names = Array.from({ length: 600 }, (_, i) => `old${i}`);
      await client.transaction((txn) => {
        const entries = sessions.in(txn.sub(prefix));
        for (const name of names) entries.put(name, "x", { expiresAtMs: 1_000 });
        entries.put("again", "x", { expiresAtMs: 1_000 });
        entries.put("lasting", "x", { ttlMs: 3_600_000 });
      });
      await client.transaction((txn) => sessions.in(txn.sub(prefix)).put("again", "y"));
      const concurrentSweeps = await Promise.all(
        [1, 2, 3].map(() => sessions.sweep(client, { within: prefix })),
      );
      const finalSweep = await sessions.sweep(client, { within: prefix });
      assert.equal(
        [...concurrentSweeps, finalSweep].reduce((sum, { removed }) => sum + removed, 0),
        names.length,
      );
      // Two live entries, plus the expiry index key of the one with a TTL.
      assert.equal(await countKeys(client, prefix), 3);
      const remaining = await sessions.in((await client.snapshot()).sub(prefix)).scan({}).toArray();
      assert.deepEqual(remaining.map(({ key }) => key), ["again", "lasting"]);
      assert.deepEqual(await sessions.sweep(client, { within: prefix }), { removed: 0 });
    },
  );

  contract(
    backend,
    "an entry rewritten during a sweep is kept",
    {},
    async ({ client, prefix }) => {
      await client.transaction((txn) =>
        sessions.in(txn.sub(prefix)).put("ada", "old", { expiresAtMs: 1_000 })
      );
      let conflicts = 0;
      const racingClient: SweepClient = {
        transaction: (body, options) =>
          client.transaction(async (txn) => {
            const result = await body(txn);
            if (txn.keyCount > 0 && conflicts++ === 0) {
              await client.transaction((other) =>
                sessions.in(other.sub(prefix)).put("ada", "new", { ttlMs: 3_600_000 })
              );
            }
            return result;
          }, options),
      };
      assert.deepEqual(await sessions.sweep(racingClient, { within: prefix }), { removed: 0 });
      assert.equal(conflicts, 1);
      assert.deepEqual(await sessions.sweep(client, { within: prefix }), { removed: 0 });
      assert.equal(await sessions.in((await client.snapshot()).sub(prefix)).get("ada"), "new");
    },
  );

  contract(
    backend,
    "a contended entry does not block sweeping the others",
    {},
    async ({ client, prefix }) => {
      // Permutations of a key hash to the same index shard.
      const write = (keys: string[]): Promise<void> =>
        client.transaction((txn) => {
          for (const key of keys) sessions.in(txn.sub(prefix)).put(key, "x", { expiresAtMs: 1_000 });
        });
      await write(["abc", "acb", "bac", "bca"]);
      const racingClient: SweepClient = {
        transaction: (body, options) =>
          client.transaction(async (txn) => {
            const result = await body(txn);
            if (txn.keyCount > 0) await write(["abc"]);
            return result;
          }, options),
      };
      assert.deepEqual(await sessions.sweep(racingClient, { within: prefix }), { removed: 3 });
      assert.equal(await countKeys(client, prefix), 2);
    },
  );
}
