// SPDX-License-Identifier: Apache-2.0
// Runs Keyv's storage adapter suite. `PACKAGES` is the install directory.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import process from "node:process";
import { createKeyvStore, type KeyvStore } from "../../src/adapters/keyv.ts";
import { openCluster } from "./cluster.ts";
import { framework } from "./expectations.ts";
import { compareKeyv } from "./keyv_differential.ts";
import { legacyEntries } from "./legacy_entries.ts";

const require = createRequire(`${process.env["PACKAGES"]}/`);
const { default: Keyv } = require("keyv");
const { default: suite, keyvIteratorTests } = require("@keyv/test-suite");
const { client, prefix, close } = await openCluster();
const store = (): KeyvStore => createKeyvStore(client, { prefix, sweepEveryMs: 0 });

suite(framework, Keyv, store);
keyvIteratorTests(framework, Keyv, store);
after(close);

for (const variant of [{}, { useKeyPrefix: false, ttl: 3_600_000, throwOnErrors: true }]) {
  compareKeyv(Keyv, { client, prefix }, variant);
}

test("legacy entries stored without a namespace stay readable until the namespace is cleared", async () => {
  const open = (namespace: string): typeof Keyv =>
    new Keyv({ store: store(), namespace, useKeyPrefix: false });
  const [a, b] = [open("a"), open("b")];
  const keys = ["kept", "replaced", "deleted", "expired"];
  await client.transaction((txn) => {
    for (const key of keys) legacyEntries(prefix).in(txn).put(key, '{"value":"old"}');
  });
  await a.set("replaced", "new");
  await a.set("expired", "new", -1);
  assert.equal(await a.delete("deleted"), true);
  assert.deepEqual(await a.getMany(keys), ["old", "new", undefined, undefined]);
  await open("a").clear();
  assert.deepEqual([await a.has("kept"), await a.has("replaced"), await a.delete("kept")], [
    false,
    false,
    false,
  ]);
  assert.equal(await b.get("kept"), "old");
});

test("a namespace without key prefixes neither reads nor removes other namespaces' entries", async () => {
  const unprefixedKeyv = new Keyv({ store: store(), namespace: "cache", useKeyPrefix: false });
  const others = [
    [{ namespace: "user" }, "1", "user:1"],
    [{ namespace: "post", useKeyPrefix: false }, "post:1", "post:1"],
    [{ namespace: undefined }, "plain", "plain"],
  ] as const;
  for (const [options, key, storedKey] of others) {
    const other = new Keyv({ ...options, store: store() });
    await other.set(key, "theirs");
    assert.deepEqual([await unprefixedKeyv.get(storedKey), await unprefixedKeyv.delete(storedKey)], [
      undefined,
      false,
    ]);
    await unprefixedKeyv.set(storedKey, "mine");
    assert.deepEqual([await unprefixedKeyv.get(storedKey), await other.get(key)], ["mine", "theirs"]);
    assert.equal(await legacyEntries(prefix).get(client, storedKey), '{"value":"theirs"}');
  }
});

test("clear() rejects on a store shared by two namespaces, but clears a renamed namespace", async () => {
  const sharedStore = store();
  const [a, b] = ["one", "two"].map((namespace) =>
    new Keyv({ store: sharedStore, namespace, throwOnErrors: true })
  );
  await a.set("k", 1);
  await b.set("k", 2);
  await assert.rejects(a.clear(), { kind: "misuse" });
  assert.deepEqual([await a.get("k"), await b.get("k")], [1, 2]);
  const renamed = new Keyv({ store: store(), throwOnErrors: true });
  renamed.namespace = "one";
  await renamed.clear();
  assert.deepEqual([await a.get("k"), await b.get("k")], [undefined, 2]);
});
