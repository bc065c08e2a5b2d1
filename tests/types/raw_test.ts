// SPDX-License-Identifier: Apache-2.0
// Compile-time checks of the RawKV API. The functions never run.

import { test } from "node:test";
import type { ByteValues, Client, Entry, Raw, ReadonlyKeyMap, SwapResult } from "../../mod.ts";
import { codec, Rpc } from "../../mod.ts";

interface User {
  readonly name: string;
}

type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends (<T>() => T extends B ? 1 : 2) ? true : false;

/** `expectType<A>()(value, true)` compiles only if the value has exactly this type. */
function expectType<A>(): <B>(value: B, isSame: Equal<A, B>) => void {
  return () => {};
}

function checkByteApi(raw: Raw): void {
  expectType<Promise<Uint8Array | undefined>>()(raw.get("k"), true);
  expectType<Promise<Uint8Array | undefined>>()(raw.get(new Uint8Array(1)), true);
  expectType<Promise<ReadonlyKeyMap<Uint8Array>>>()(raw.batchGet(["a", new Uint8Array(1)]), true);
  expectType<Promise<Entry[]>>()(raw.scan({ prefix: "a" }).toArray(), true);
  expectType<Promise<Uint8Array[]>>()(raw.scanKeys({ start: "a", end: new Uint8Array(1) }).toArray(), true);
  expectType<Promise<SwapResult<ByteValues>>>()(raw.atomic().putIfAbsent("k", "v"), true);
  void raw.batchPut(new Map([["a", "1"]]));
  // @ts-expect-error a number is not a key
  void raw.get(5);
  // @ts-expect-error a number is not a value
  void raw.put("k", 5);
  // @ts-expect-error compare-and-swap is on atomic() only
  void raw.compareAndSwap;
  // @ts-expect-error no such option
  void raw.get("k", { timeout: 5 });
  // @ts-expect-error a range has a prefix or bounds, not both
  void raw.scan({ prefix: "a", start: "b" });
  // @ts-expect-error batchScan() requires eachLimit
  void raw.batchScan([{}], {});
}

function checkViews(raw: Raw): void {
  const users = raw.sub("user/", { key: codec.utf8, value: codec.json<User>() });
  expectType<Promise<User | undefined>>()(users.get("ada"), true);
  expectType<Promise<ReadonlyKeyMap<User, string>>>()(users.batchGet(["ada"]), true);
  expectType<Promise<Entry<string, User>[]>>()(users.scan({}).toArray(), true);
  // @ts-expect-error a key is a string here
  void users.get(new Uint8Array(1));
  // @ts-expect-error a value is a user here
  void users.put("ada", "Ada");
  const germanUsers = users.sub("de/");
  expectType<Promise<User | undefined>>()(germanUsers.get("max"), true);
  const counts = users.sub("n/", { value: codec.uint64 }).atomic();
  expectType<Promise<bigint | undefined>>()(counts.get("max"), true);
  void counts.compareAndSwap("max", { expect: null, value: 1n });
  // @ts-expect-error a value is a bigint here
  void counts.compareAndSwap("max", { expect: 1, value: 2n });
  // @ts-expect-error `expect` is required
  void counts.compareAndSwap("max", { value: 2n });
  const events = raw.sub("event/", { key: codec.tuple<[string, bigint]>(), value: codec.utf8 });
  void events.scan({ prefix: ["2026"] });
  void events.get(["2026", 1n]);
  // @ts-expect-error a key needs every tuple item
  void events.get(["2026"]);
  const numbers = raw.sub("f/", { key: codec.float64 });
  void numbers.scan({ start: 1, end: 2 });
  // @ts-expect-error numbers have no prefixes
  void numbers.scan({ prefix: 1 });
}

function checkPlans(client: Client): void {
  const start = client.plan(Rpc.rawChecksum, { algorithm: 0 });
  // @ts-expect-error a plan without a target cannot be run
  void start.run;
  const plan = start.toRegionsOf({}, ({ start, end }) => ({ ranges: [{ startKey: start, endKey: end }] }));
  expectType<Promise<bigint>>()(plan.merge(0n, (sum, response) => sum ^ response.checksum).run(), true);
  // @ts-expect-error the request has no such field
  client.plan(Rpc.rawChecksum, { algorithms: 0 });
}

test("raw clients, views and plans have the expected types", () => {
  void [checkByteApi, checkViews, checkPlans];
});
