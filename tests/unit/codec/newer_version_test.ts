// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, type Transaction } from "../../../mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { inWorld } from "../../helpers/adapter_world.ts";
import { FIRST_SCHEMA, SECOND_SCHEMA, UPGRADES } from "../../helpers/user_releases.ts";

const FIRST = { key: codec.utf8, value: codec.json(FIRST_SCHEMA) };
const SECOND = { key: codec.utf8, value: codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }) };
const [oldSessions, newSessions] = [FIRST, SECOND].map((codecs) =>
  defineExpiring({ prefix: "s/", ...codecs })
);
const ADA = { name: "Ada" };
const MODES = {
  optimistic: {},
  pessimistic: { mode: "pessimistic" },
  serializable: { isolation: "serializable" },
  pipelined: { pipelined: { flushBytes: 1 } },
} as const;

async function everything(client: Client): Promise<unknown> {
  return await (await client.snapshot()).scan({}).toArray();
}

for (const [mode, options] of Object.entries(MODES)) {
  test(`a blind write of a view or an expiring entry does not commit over a later version (${mode})`, () =>
    inWorld(async ({ client }) => {
      await client.transaction((txn) => {
        txn.sub("t/u/", SECOND).put("a", ADA);
        newSessions?.in(txn.sub("t/")).put("a", ADA, { ttlMs: 3_600_000 });
      });
      const before = await everything(client);
      const writes: [string, (txn: Transaction) => void][] = [
        ["t/u/a", (txn) => txn.sub("u/", FIRST).put("a", ADA)],
        ["t/u/a", (txn) => txn.sub("u/", FIRST).delete("a")],
        ["t/s/a", (txn) => oldSessions?.in(txn).put("a", ADA)],
        ["t/s/a", (txn) => oldSessions?.in(txn).delete("a")],
      ];
      for (const [key, write] of writes) {
        const attempt = client.transaction(async (txn) => {
          txn.put("other", "x");
          await txn.ready();
          write(txn.sub("t/"));
        }, options);
        await assert.rejects(attempt, { name: "DecodeError", key: codec.utf8.encode(key) }, "overwritten");
      }
      assert.deepEqual(await everything(client), before);
    }));

  test(`a blind write replaces earlier versions, invalid values and expired entries (${mode})`, () =>
    inWorld(async ({ client, elapse }) => {
      await client.transaction((txn) => {
        txn.sub("u/", FIRST).put("a", ADA);
        txn.put("u/b", "{");
        txn.put("s/b", "no header");
        newSessions?.in(txn).put("a", ADA, { ttlMs: 10 });
      });
      await elapse(1_000);
      await client.transaction(async (txn) => {
        for (const key of ["a", "b", "c", "a"]) {
          txn.sub("u/", SECOND).put(key, ADA);
          oldSessions?.in(txn).put(key, ADA);
          await txn.ready();
        }
      }, options);
      const now = await client.snapshot();
      assert.equal((await now.sub("u/", SECOND).scan({}).toArray()).length, 3);
      assert.equal((await oldSessions?.in(now).scan({}).toArray())?.length, 3);
    }));
}

test("a blind write does not commit over a later version that was written after the transaction began", () =>
  inWorld(async ({ client }) => {
    for (const [key, kind] of [["unlocked", "write-conflict"], ["locked", "codec"]] as const) {
      await using txn = await client.begin({ mode: "pessimistic" });
      await client.transaction((other) => other.sub("u/", SECOND).put(key, ADA));
      if (key === "locked") await txn.lock([`u/${key}`]);
      txn.sub("u/", FIRST).put(key, ADA);
      await assert.rejects(txn.commit(), { kind });
    }
  }));

test("a write that was rolled back is not checked, and a view of bytes replaces any version", () =>
  inWorld(async ({ client }) => {
    await client.transaction((txn) => ["a", "b"].forEach((key) => txn.sub("u/", SECOND).put(key, ADA)));
    await client.transaction((txn) => {
      const before = txn.savepoint();
      txn.sub("u/", FIRST).put("a", ADA);
      txn.rollbackTo(before);
      txn.delete("u/b");
    });
    assert.deepEqual(await (await client.snapshot()).sub("u/", SECOND).scanKeys({}).toArray(), ["a"]);
  }));

test("the check costs one request for all keys, and none for keys that were read or have no schema", () =>
  inWorld(async ({ client, cost }) => {
    const requests = async (body: (txn: Transaction) => unknown): Promise<number> =>
      (await cost(() => client.transaction(body)))[1];
    const keys = ["a", "b", "c"];
    assert.equal(await requests((txn) => keys.forEach((key) => txn.sub("u/", FIRST).put(key, ADA))), 2);
    assert.equal(await requests((txn) => txn.sub("u/", { value: codec.json() }).put("a", ADA)), 1);
    const readAndWrite = async (txn: Transaction): Promise<void> => {
      await txn.sub("u/", FIRST).get("a");
      txn.sub("u/", FIRST).put("a", ADA);
    };
    assert.equal(await requests(readAndWrite), 2);
  }));
