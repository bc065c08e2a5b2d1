// SPDX-License-Identifier: Apache-2.0
// A pessimistic transaction reads the latest value of the keys that it has locked.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Transaction } from "../../../../src/txn/mod.ts";
import {
  begin,
  openRecording,
  seed,
  startRecording,
  text,
  type TxnFixture,
  valueOf,
} from "../../../helpers/txn_fixture.ts";

const READS = {
  get: async (txn, key) => text(await txn.get(key)),
  has: async (txn, key) => await txn.has(key) ? "present" : undefined,
  batchGet: async (txn, key) => text((await txn.batchGet([key, "other"])).get(key)),
  scan: async (txn, key) => {
    const results = await txn.scan({ start: "a", end: "z" }).toArray();
    return text(results.find((entry) => text(entry.key) === key)?.value);
  },
  scanKeys: async (txn, key) => {
    const results = await txn.scanKeys({ start: "a", end: "z" }, { reverse: true }).toArray();
    return results.some((result) => text(result) === key) ? "present" : undefined;
  },
} as const satisfies Record<string, (txn: Transaction, key: string) => Promise<string | undefined>>;

for (const [name, read] of Object.entries(READS)) {
  test(`txn.${name}() reads locked keys at their for_update_ts, and other keys at startTs`, async () => {
    await using fixture = await startRecording();
    const { client, clock } = fixture;
    await seed(fixture, client, { changed: "old", deleted: "old", other: "old", unlocked: "old" });
    const txn = await begin(fixture, client);
    const otherClient = await openRecording(fixture);
    await seed(fixture, otherClient, {
      changed: "new",
      made: "new",
      unlocked: "new",
      "made/unlocked": "new",
    });
    await clock.run(otherClient.txns.run((otherTxn) => otherTxn.delete("deleted")));
    await clock.run(txn.lock(["changed", "deleted", "made"]));
    const values: Record<string, string | undefined> = {};
    for (const key of ["changed", "deleted", "made", "unlocked", "made/unlocked"]) {
      values[key] = await clock.run(read(txn, key));
    }
    const [newValue, oldValue] = name === "has" || name === "scanKeys"
      ? ["present", "present"]
      : ["new", "old"];
    assert.deepEqual(values, {
      changed: newValue,
      deleted: undefined,
      made: newValue,
      unlocked: oldValue,
      "made/unlocked": undefined,
    });
    await clock.run(txn.rollback());
  });
}

test("a read-modify-write of a locked key loses no update", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { stock: "1" });
  const txn = await begin(fixture, client);
  await seed(fixture, await openRecording(fixture), { stock: "100" });
  await clock.run(txn.lock(["stock"]));
  txn.put("stock", String(Number(text(await clock.run(txn.get("stock")))) + 1));
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "stock"), "101");
});

test("buffered writes take precedence over the locked value", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await seed(fixture, await openRecording(fixture), { a: "new", b: "new" });
  await clock.run(txn.lock(["a", "b"]));
  txn.put("a", "mine");
  txn.delete("b");
  assert.deepEqual(await entriesOf(fixture, txn), ["a=mine"]);
  assert.equal(text(await clock.run(txn.get("a"))), "mine");
  assert.equal(await clock.run(txn.get("b")), undefined);
  await clock.run(txn.rollback());
});

test("a scan's limit accounts for locked keys that were created or deleted after startTs", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const keys = ["a", "c", "e", "g", "i"];
  await seed(fixture, client, Object.fromEntries(keys.map((key) => [key, "old"])));
  const txn = await begin(fixture, client);
  const otherClient = await openRecording(fixture);
  await clock.run(otherClient.txns.run((otherTxn) => {
    otherTxn.delete("a");
    otherTxn.delete("c");
    otherTxn.put("d", "new");
    otherTxn.put("x", "new");
  }));
  await clock.run(txn.lock(["a", "c", "d", "x"]));
  const range = { start: "a", end: "z" };
  for (const batchSize of [1, 2, 100]) {
    const first = await clock.run(txn.scan(range, { limit: 3, batchSize }).toArray());
    assert.deepEqual(first.map(({ key }) => text(key)), ["d", "e", "g"]);
    const last = await clock.run(txn.scan(range, { limit: 3, batchSize, reverse: true }).toArray());
    assert.deepEqual(last.map(({ key }) => text(key)), ["x", "i", "g"]);
  }
  await clock.run(txn.rollback());
});

test("lock() in an optimistic transaction does not change the read timestamp", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "old" });
  const txn = await begin(fixture, client, { mode: "optimistic" });
  await seed(fixture, await openRecording(fixture), { a: "new" });
  await clock.run(txn.lock(["a"]));
  assert.equal(text(await clock.run(txn.get("a"))), "old");
  await clock.run(txn.rollback());
});

async function entriesOf({ clock }: TxnFixture, txn: Transaction): Promise<string[]> {
  const entries = await clock.run(txn.scan({ start: "a", end: "z" }).toArray());
  return entries.map(({ key, value }) => `${text(key)}=${text(value)}`);
}
