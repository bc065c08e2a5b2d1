// SPDX-License-Identifier: Apache-2.0
// The reader passed to `statement()`, which hides the statement's own writes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, type Reader } from "../../../mod.ts";
import { startClientFixture } from "./client_fixture.ts";

const texts = { key: codec.utf8, value: codec.utf8 };
type TextReader = Reader<typeof texts.key, typeof texts.value>;

/** Returns all entries, and asserts that every read method agrees. */
async function contentOf(kv: TextReader): Promise<string> {
  const entries = await kv.scan({}).toArray();
  const reversed = await kv.scan({}, { reverse: true, batchSize: 1 }).toArray();
  assert.deepEqual(reversed.reverse(), entries);
  assert.deepEqual(await kv.scanKeys({}).toArray(), entries.map(({ key }) => key));
  const values = await kv.batchGet([..."abcdef"]);
  assert.deepEqual([...values].map(([key, value]) => ({ key, value })), entries);
  for (const key of "abcdef") {
    assert.equal(await kv.get(key), values.get(key));
    assert.equal(await kv.has(key), values.has(key));
  }
  return entries.map(({ key, value }) => key + value).join(" ");
}

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`[TXN-056] a statement's reader sees the state at the start of the statement (${mode})`, async () => {
    await using fixture = await startClientFixture({}, { splitKeys: ["c"] });
    const { client, run } = fixture;
    await run(client.transaction((txn) => {
      const kv = txn.sub("", texts);
      for (const key of "abc") kv.put(key, "0");
    }));
    await run(client.transaction(async (txn) => {
      const kv = txn.sub("", texts);
      kv.put("b", "1");
      kv.delete("c");
      kv.put("d", "1");
      await kv.statement(async (before) => {
        assert.equal(await contentOf(before), "a0 b1 d1");
        kv.put("a", "2");
        kv.put("c", "2");
        kv.delete("d");
        kv.put("e", "2");
        assert.equal(await contentOf(before), "a0 b1 d1");
        assert.equal(await contentOf(kv), "a2 b1 c2 e2");
        assert.equal(await contentOf(before.sub("", texts)), "a0 b1 d1");
        await kv.statement(async (inner) => {
          kv.put("f", "3");
          kv.delete("a");
          assert.equal(await contentOf(inner), "a2 b1 c2 e2");
          assert.equal(await contentOf(before), "a0 b1 d1");
        });
        assert.equal(await contentOf(kv), "b1 c2 e2 f3");
        assert.equal(await contentOf(before), "a0 b1 d1");
      });
      assert.equal(await contentOf(kv), "b1 c2 e2 f3");
    }, { mode }));
  });
}

test("[TXN-056] a scan through a statement's reader skips keys that the statement writes", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction(async (txn) => {
    const kv = txn.sub("", texts);
    for (let index = 0; index < 300; index++) kv.put(`k${String(index).padStart(3, "0")}`, "x");
    let scannedCount = 0;
    await kv.statement(async (before) => {
      for await (const { key, value } of before.scan({ prefix: "k" }, { batchSize: 7 })) {
        scannedCount++;
        kv.put(`${key}+`, value);
      }
    });
    assert.equal(scannedCount, 300);
    assert.equal((await kv.scanKeys({}).toArray()).length, 600);
  }));
});

test("[TXN-056] a statement's reader is invalid after the statement succeeds or fails", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction(async (txn) => {
    const kv = txn.sub("", texts);
    const readers: TextReader[] = [];
    await kv.statement((before) => (kv.put("a", "1"), void readers.push(before)));
    await kv.statement((before) => {
      kv.put("b", "1");
      readers.push(before);
      throw new Error("undone");
    }).catch(() => {});
    for (const reader of readers) {
      await assert.rejects(reader.get("a"), { kind: "misuse" });
      await assert.rejects(reader.batchGet(["a"]), { kind: "misuse" });
      await assert.rejects(reader.scan({}).toArray(), { kind: "misuse" });
    }
    assert.equal(await contentOf(kv), "a1");
  }));
});

test("[TXN-056] [TXN-121] in a current-read statement, the reader sees the latest data without the statement's writes", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction((txn) => txn.put("a", "0")));
  await run(client.transaction(async (txn) => {
    const kv = txn.sub("", texts);
    assert.equal(await kv.get("a"), "0");
    await client.transaction((other) => other.put("a", "theirs"));
    kv.put("b", "own");
    await kv.statement(async (before) => {
      kv.put("c", "new");
      assert.equal(await contentOf(before), "atheirs bown");
    }, { current: true });
    assert.equal(await contentOf(kv), "a0 bown cnew");
  }, { mode: "pessimistic" }));
});
