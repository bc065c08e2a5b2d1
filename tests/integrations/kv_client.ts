// SPDX-License-Identifier: Apache-2.0
// Exercises a KV Connect server with Deno's client or `@deno/kv`. Arguments: the URL, and optionally the
// package path.

import assert from "node:assert/strict";
import process from "node:process";
import { pathToFileURL } from "node:url";

const [url = "", packageFile] = process.argv.slice(2);
const { openKv, KvU64 }: typeof Deno = packageFile === undefined
  ? Deno
  : await import(pathToFileURL(packageFile).href);
const kv = await openKv(url);
// An earlier client may have set this key.
await kv.delete(["n"]);

// Key and value types.
const value = {
  text: "\u20ac",
  list: [1, 2.5, 3n],
  map: new Map([["a", new Date(5)]]),
  bytes: new Uint8Array([1]),
};
for (const key of [["v", "a"], ["v", 5n], ["v", -1.5, true], ["v", new Uint8Array([0, 255])]]) {
  await kv.set(key, value);
  assert.deepEqual((await kv.get(key)).value, value);
}
const keys: Deno.KvKey[] = [];
for await (const entry of kv.list({ prefix: ["v"] }, { batchSize: 3, reverse: true })) keys.push(entry.key);
assert.deepEqual(keys.map((key) => typeof key[1]), ["number", "bigint", "string", "object"]);

// Concurrent sums, and checks.
await Promise.all(Array.from({ length: 10 }, () => kv.atomic().sum(["n"], 5n).commit()));
const sum = await kv.get<Deno.KvU64>(["n"]);
assert.equal(sum.value?.value, 50n);
assert.ok((await kv.atomic().check(sum).max(["n"], 60n).commit()).ok);
assert.equal((await kv.atomic().check(sum).min(["n"], 1n).commit()).ok, false);
assert.deepEqual((await kv.getMany([["n"], ["none"]])).map((entry: { value: unknown }) => entry.value), [
  new KvU64(60n),
  null,
]);
await kv.set(["n"], "text");
await assert.rejects(kv.atomic().sum(["n"], 1n).commit());

// Expiry and watch.
await kv.set(["short"], 1, { expireIn: 1 });
await kv.set(["w"], "old");
const reader = kv.watch([["w"]]).getReader();
assert.equal((await reader.read()).value?.[0].value, "old");
await kv.set(["w"], "new");
assert.equal((await reader.read()).value?.[0].value, "new");
await reader.cancel();
// Expiry uses the TSO's physical time, which advances in steps of 50 ms.
for (let i = 0; (await kv.get(["short"])).value !== null; i++) {
  assert.ok(i < 100, "the entry did not expire");
  await new Promise((resolve) => setTimeout(resolve, 10));
}
kv.close();
console.log("done");
process.exit();
