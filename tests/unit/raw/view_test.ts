// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { json, tuple, uint64, utf8 } from "../../../src/codec/mod.ts";
import { TikvError } from "../../../src/errors.ts";
import { bytes, fakeStore, text } from "../../helpers/fake_store.ts";

interface User {
  readonly name: string;
}

test("[RAW-026] a view adds its prefix to keys and strips it from results", async () => {
  const { raw, data } = fakeStore();
  const view = raw.sub("user/");
  await view.put("ada", "1");
  await view.batchPut([["bob", "2"]]);
  await raw.put("zoe", "3");
  assert.deepEqual([...data.keys()].map(text), ["user/ada", "user/bob", "zoe"]);
  assert.deepEqual(await view.get("ada"), bytes("1"));
  assert.deepEqual((await view.scanKeys({}).toArray()).map(text), ["ada", "bob"]);
  assert.deepEqual((await view.scanKeys({ start: "b" }, { reverse: true }).toArray()).map(text), ["bob"]);
  const results = await view.batchGet(["bob", "missing"]);
  assert.deepEqual([...results].map(([key, value]) => [text(key), text(value)]), [["bob", "2"]]);
  assert.equal(results.has(bytes("bob")), true);
  await raw.put("ada", "4");
  await view.deletePrefix("a");
  assert.deepEqual([...data.keys()].map(text), ["user/bob", "zoe", "ada"]);
  await view.deleteRange({});
  assert.deepEqual([...data.keys()].map(text), ["zoe", "ada"]);
});

test("a view with codecs accepts and returns typed keys and values", async () => {
  const { raw, data } = fakeStore();
  const users = raw.sub("user/", { key: utf8, value: json<User>() });
  await users.put("ada", { name: "Ada" });
  await users.batchPut([["bob", { name: "Bob" }], { key: "cy", value: { name: "Cy" } }]);
  assert.equal(text(data.get("user/ada") ?? bytes("")), '{"name":"Ada"}');
  assert.deepEqual(await users.get("ada"), { name: "Ada" });
  assert.equal(await users.get("missing"), undefined);
  const results = await users.batchGet(["cy", "missing", "ada"]);
  assert.deepEqual([...results], [["cy", { name: "Cy" }], ["ada", { name: "Ada" }]]);
  assert.deepEqual(results.get("ada"), { name: "Ada" });
  const last = await users.scan({ prefix: "" }, { reverse: true, limit: 1 }).toArray();
  assert.deepEqual(last, [{ key: "cy", value: { name: "Cy" } }]);
  assert.deepEqual(await users.scanKeys({ start: "b", end: "c" }).toArray(), ["bob"]);
  assert.deepEqual(await users.batchScanKeys([{ prefix: "a" }, { prefix: "b" }], { eachLimit: 1 }), [
    ["ada"],
    ["bob"],
  ]);
});

test("a view with tuple keys scans by tuple prefix", async () => {
  const { raw } = fakeStore();
  const events = raw.sub("event/", { key: tuple<[string, bigint]>(), value: utf8 });
  await events.batchPut([[["mon", 10n], "b"], [["mon", 9n], "a"], [["tue", 1n], "c"]]);
  const results: [string, bigint, string][] = [];
  for await (const { key: [day, seq], value } of events.scan({ prefix: ["mon"] })) {
    results.push([day, seq, value]);
  }
  assert.deepEqual(results, [["mon", 9n, "a"], ["mon", 10n, "b"]]);
  const byKey = await events.batchGet([["tue", 1n]]);
  assert.equal(byKey.get(["tue", 1n]), "c");
});

test("a nested view concatenates prefixes and inherits codecs", async () => {
  const { raw, data } = fakeStore();
  const users = raw.sub("user/", { key: utf8, value: json<User>() });
  const germanUsers = users.sub("de/");
  await germanUsers.put("max", { name: "Max" });
  const counts = germanUsers.sub("n/", { value: uint64 });
  await counts.put("max", 7n);
  assert.deepEqual([...data.keys()].map(text), ["user/de/max", "user/de/n/max"]);
  assert.equal(await counts.get("max"), 7n);
  assert.deepEqual(await users.get("de/max"), { name: "Max" });
});

test("a view copies its prefix", async () => {
  const { raw, data } = fakeStore();
  const prefix = bytes("a/");
  const view = raw.sub(prefix);
  prefix.fill(0x7a);
  await view.put("k", "v");
  assert.deepEqual([...data.keys()].map(text), ["a/k"]);
});

test("atomic() of a typed view compares and swaps typed values", async () => {
  const { raw } = fakeStore();
  const counters = raw.sub("n/", { key: utf8, value: uint64 }).atomic();
  assert.deepEqual(await counters.compareAndSwap("visits", { expect: null, value: 1n }), {
    swapped: true,
    previous: undefined,
  });
  assert.deepEqual(await counters.compareAndSwap("visits", { expect: 5n, value: 6n }), {
    swapped: false,
    previous: 1n,
  });
  assert.equal(await counters.sub("x/").get("visits"), undefined);
});

test("an undecodable value throws a codec error and leaves the view usable", async () => {
  const { raw, data } = fakeStore();
  data.set("user/ada", bytes("{"));
  const users = raw.sub("user/", { key: utf8, value: json<User>() });
  const isCodecError = (error: unknown): boolean => TikvError.is(error) && error.kind === "codec";
  await assert.rejects(users.get("ada"), isCodecError);
  await assert.rejects(users.scan({}).toArray(), isCodecError);
  await users.put("ada", { name: "Ada" });
  assert.deepEqual(await users.get("ada"), { name: "Ada" });
});

test("with() returns a view with new defaults and does not modify the original", async () => {
  const { raw, regions, clock } = fakeStore();
  const stop = new AbortController();
  const view = raw.with({ timeoutMs: 50, signal: stop.signal }).with({ timeoutMs: 70 });
  await view.get("k");
  await view.get("k", { timeoutMs: 90 });
  await raw.get("k");
  const limits = regions.sent.map(({ operation }) => operation.deadline.at - clock.now());
  assert.deepEqual(limits, [70, 90, 20_000]);
  const reason = new Error("enough");
  stop.abort(reason);
  await assert.rejects(view.get("k"), reason);
  await assert.rejects(view.get("k", { signal: new AbortController().signal }), reason);
  await raw.get("k");
});
