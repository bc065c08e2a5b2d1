// SPDX-License-Identifier: Apache-2.0
// Adapter tests for packages that publish no conformance suite. `PACKAGES` is the install directory.

import assert from "node:assert/strict";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { defineLevel } from "../../src/adapters/level.ts";
import { defineSessionStore } from "../../src/adapters/express_session.ts";
import { createKeyvStore } from "../../src/adapters/keyv.ts";
import { defineRateLimiter } from "../../src/adapters/rate_limiter.ts";
import { createNextCacheHandler } from "../../src/adapters/next_cache.ts";
import { createUnstorageDriver } from "../../src/adapters/unstorage.ts";
import { fault } from "../../src/playground/mod.ts";
import { withAdapterFixture } from "../helpers/virtual_cluster.ts";
import { until } from "../helpers/until.ts";
import { openCluster } from "./cluster.ts";
import type { Untyped } from "./differential.ts";
import { legacyEntries } from "./legacy_entries.ts";

const require = createRequire(`${process.env["PACKAGES"]}/`);
const { client, prefix, close } = await openCluster();
after(close);

test("unstorage stores, lists, expires and clears every type of value", async () => {
  const { createStorage, snapshot } = require("unstorage");
  const driver = createUnstorageDriver(client, { prefix: `${prefix}storage/` });
  const storage = createStorage({ driver });
  assert.equal(await storage.hasItem("s1:a"), false);
  assert.equal(await storage.getItem("s1:a"), null);
  const values = {
    "s1:a": "text",
    "s2:a": 5,
    "s3:a": { deep: [1, null] },
    "s4/a": true,
    "s5:a": "",
    "s6:a": "5",
  };
  for (const [key, value] of Object.entries(values)) {
    await storage.setItem(key, value);
    assert.deepEqual(await storage.getItem(key), key === "s6:a" ? 5 : value);
  }
  assert.deepEqual((await storage.getKeys()).length, 6);
  assert.deepEqual(await storage.getKeys("s1"), ["s1:a"]);
  assert.deepEqual(await storage.getKeys("", { maxDepth: 0 }), []);
  assert.deepEqual(await snapshot(storage, "s1"), { a: "text" });
  const bytes = new Uint8Array([0, 255, 7]);
  await storage.setItemRaw("raw", bytes);
  assert.deepEqual(new Uint8Array(await storage.getItemRaw("raw")), bytes);
  await storage.setItems([{ key: "many:a", value: "1" }, { key: "many:b", value: { b: 2 } }]);
  const items = await storage.getItems(["many:a", "many:b", "many:c"]);
  assert.deepEqual(items.map(({ value }: { value: unknown }) => value), [1, { b: 2 }, null]);
  await storage.removeItem("s1:a");
  assert.equal(await storage.hasItem("s1:a"), false);
  await storage.setItem("short", "x", { ttl: 0.001 });
  await until(async () => await storage.getItem("short") === null, "it has expired");
  await storage.setItem("long", "x", { ttl: 0 });
  assert.equal(await storage.getItem("long"), "x");
  await storage.setItem("long", "x", { ttl: 100 });
  const { ttl } = await storage.getMeta("long");
  assert.ok(ttl > 90 && ttl <= 100);
  await driver.clear("many:");
  assert.deepEqual(await storage.getKeys("many"), []);
  await storage.clear();
  assert.deepEqual(await storage.getKeys(), []);
  await storage.dispose();
});

test(
  "unstorage's watch() reports changes made by another driver",
  async () => {
    const { createStorage } = require("unstorage");
    const storage = createStorage({ driver: createUnstorageDriver(client, { prefix: `${prefix}watched/` }) });
    await storage.setItem("a", "text");
    const events: unknown[] = [];
    const unwatch = await storage.watch((event: string, key: string) => void events.push([event, key]));
    await createUnstorageDriver(client, { prefix: `${prefix}watched/`, sweepEveryMs: 0 }).removeItem("a");
    await until(() => events.length > 0, "the change is reported", 10_000);
    assert.deepEqual(events, [["remove", "a"]]);
    await unwatch();
    await storage.dispose();
  },
);

test("the Keyv store also works with Keyv 6", async () => {
  const { default: Keyv } = require("keyv");
  const [firstKeyv, secondKeyv] = ["one", "two"].map((namespace) =>
    new Keyv({ store: createKeyvStore(client, { prefix: `${prefix}keyv/`, sweepEveryMs: 0 }), namespace })
  );
  await firstKeyv.set("a", { deep: [1] });
  await secondKeyv.set("a", 2);
  await firstKeyv.set("b", 1, 1);
  await until(async () => await firstKeyv.get("b") === undefined, "it has expired");
  assert.deepEqual(await firstKeyv.get("a"), { deep: [1] });
  assert.deepEqual(await firstKeyv.get(["a", "x"]), [{ deep: [1] }, undefined]);
  await firstKeyv.clear();
  assert.deepEqual([await firstKeyv.get("a"), await secondKeyv.get("a")], [undefined, 2]);
  assert.deepEqual([await secondKeyv.delete("a"), await secondKeyv.delete("a")], [true, false]);
});

test("express-session keeps sessions between requests", async () => {
  const session = require("express-session");
  const store = new (defineSessionStore(session as { Store: abstract new () => object }))(client, {
    prefix: `${prefix}session/`,
  });
  const middleware = session({ store, secret: "secret", resave: false, saveUninitialized: false });
  const server = createServer((
    request: IncomingMessage & { session?: { visits?: number } },
    response: ServerResponse,
  ) =>
    middleware(request, response, (error: unknown) => {
      const own = request.session ?? {};
      own.visits = (own.visits ?? 0) + 1;
      response.end(String(error ?? own.visits));
    })
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const first = await fetch(url);
  const cookie = (first.headers.get("set-cookie") ?? "").split(";")[0] ?? "";
  assert.equal(await first.text(), "1");
  assert.equal(await (await fetch(url, { headers: { cookie } })).text(), "2");
  assert.equal(await (await fetch(url)).text(), "1");
  const count = (): Promise<number | undefined> =>
    new Promise((resolve, reject) =>
      store.length((error, length) => error ? reject(error) : resolve(length))
    );
  assert.equal(await count(), 2);
  const expiredSession = { cookie: { expires: new Date(0) } };
  await new Promise<void>((resolve) => store.set("over", expiredSession, () => resolve()));
  assert.equal(await count(), 2);
  await new Promise<void>((resolve) => store.touch("none", {}, () => resolve()));
  await new Promise<void>((resolve) => store.clear(() => resolve()));
  assert.equal(await count(), 0);
  server.closeAllConnections();
  server.close();
  await store.close();
});

test("rate-limiter-flexible shares counters between limiter instances", async () => {
  const limiters = require("rate-limiter-flexible");
  const { RateLimiterRes } = limiters;
  const RateLimiterStoreAbstract = require("rate-limiter-flexible/lib/RateLimiterStoreAbstract.js");
  const options = { storeClient: client, points: 3, duration: 60, keyPrefix: "login", storePrefix: prefix };
  const Limiter = defineRateLimiter(limiters);
  const LimiterFromParts = defineRateLimiter({ RateLimiterStoreAbstract, RateLimiterRes });
  // The inherited methods are untyped.
  // deno-lint-ignore no-explicit-any
  const [firstInstance, secondInstance]: any[] = [new Limiter(options), new LimiterFromParts(options)];
  const settled = await Promise.allSettled(
    [firstInstance, secondInstance, firstInstance, secondInstance, firstInstance].map((instance) =>
      instance.consume("ada")
    ),
  );
  assert.equal(settled.filter(({ status }) => status === "fulfilled").length, 3);
  const { consumedPoints, remainingPoints, msBeforeNext } = await firstInstance.get("ada");
  assert.deepEqual([consumedPoints, remainingPoints], [5, 0]);
  assert.ok(msBeforeNext > 50_000 && msBeforeNext <= 60_000);
  await secondInstance.reward("ada", 3);
  assert.equal((await firstInstance.get("ada")).consumedPoints, 2);
  await firstInstance.block("bob", 30);
  await assert.rejects(secondInstance.consume("bob"), { consumedPoints: 5 });
  assert.equal(await firstInstance.delete("ada"), true);
  assert.equal(await secondInstance.get("ada"), null);
  for (const instance of [firstInstance, secondInstance]) await instance.close();
});

test("a rate limiter with a prefix reads the counters and blocks of releases that ignored the prefix option", async () => {
  const Limiter: Untyped = defineRateLimiter(require("rate-limiter-flexible"));
  const options = { storeClient: client, points: 3, duration: 3_600, keyPrefix: prefix, sweepEveryMs: 0 };
  await client.transaction((txn) => {
    const legacyView = legacyEntries("limit/").in(txn);
    legacyView.put(`${prefix}:ada`, 1, { ttlMs: 3_600_000 });
    legacyView.put(`${prefix}:eve`, 4);
  });
  await assert.rejects(new Limiter(options).consume("eve"), { msBeforeNext: -1 });
  const [a, b] = ["a/", "b/"].map((name) => new Limiter({ ...options, prefix: prefix + name }));
  for (const limiter of [a, b]) assert.equal((await limiter.consume("ada")).consumedPoints, 2);
  await assert.rejects(a.consume("eve"), { msBeforeNext: -1 });
  assert.deepEqual([await a.delete("eve"), await a.get("eve")], [true, null]);
});

test("a rate limiter with a prefix neither reads nor removes the counters of a limiter without a prefix", async () => {
  const Limiter: Untyped = defineRateLimiter(require("rate-limiter-flexible"));
  const options = { storeClient: client, points: 3, duration: 3_600, keyPrefix: prefix, sweepEveryMs: 0 };
  const [plain, own] = [new Limiter(options), new Limiter({ ...options, prefix: `${prefix}own/` })];
  await plain.block("bob", 0);
  assert.deepEqual([await own.get("bob"), await own.delete("bob")], [null, false]);
  assert.equal((await own.consume("bob")).consumedPoints, 1);
  await own.set("bob", 2, 60);
  await own.delete("bob");
  await assert.rejects(plain.consume("bob"), { msBeforeNext: -1 });
  assert.equal(await legacyEntries("limit/").get(client, `${prefix}:bob`), 5);
});

test("100 concurrent consume() calls on two limiters are coalesced and counted once, even if a response is lost", () =>
  withAdapterFixture(async ({ client, cluster, countRpcs }) => {
    const Limiter: Untyped = defineRateLimiter(require("rate-limiter-flexible"));
    const limiterPair = [0, 1].map(() =>
      new Limiter({ storeClient: client, points: 999, duration: 3_600, sweepEveryMs: 0 })
    );
    const burst = async (before: number): Promise<void> => {
      const results = await Promise.all(
        Array.from({ length: 100 }, (_, i) => limiterPair[i % 2].consume("ada")),
      );
      assert.deepEqual(
        results.map(({ consumedPoints }) => consumedPoints),
        results.map((_, i) => before + i + 1),
      );
    };
    assert.deepEqual(await countRpcs(() => burst(0)), [4, 4]);
    const rule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
    await burst(100);
    rule.remove();
    assert.equal((await limiterPair[0].get("ada")).consumedPoints, 200);
  }));

test("a request that does not modify its session costs one read, unless touch() would extend the TTL by at least 1%", () =>
  withAdapterFixture(async ({ client, countRpcs, sleep }) => {
    const store: Untyped = new (defineSessionStore(require("express-session")))(client, {
      ttlMs: 100_000,
      sweepEveryMs: 0,
    });
    const call = (method: string, ...args: unknown[]): Promise<unknown> =>
      promisify(store[method]).call(store, "sid", ...args);
    const request = async (): Promise<unknown> => await call("touch", await call("get"));
    const session = { cookie: { path: "/" } };
    await call("set", session);
    await sleep(500);
    assert.deepEqual(await countRpcs(request), [0, 1]);
    await sleep(2_000);
    assert.deepEqual(
      await countRpcs(() => Promise.all(Array.from({ length: 100 }, () => call("touch", session)))),
      [3, 3],
    );
    await sleep(99_000);
    assert.deepEqual(await call("get"), session);
    await sleep(2_000);
    assert.equal(await call("get"), null);
  }));

test("a Level database with a prefix migrates the entries of releases that ignored the prefix option, exactly once", () =>
  withAdapterFixture(async ({ client }) => {
    const Level: Untyped = defineLevel(require("abstract-level"));
    const count = async (options: object): Promise<number> =>
      (await new Level(client, options).keys().all()).length;
    await client.transaction((txn) => {
      for (let i = 0; i < 1_100; i++) txn.put(`level/${i}`, "\x01old");
      txn.put("taken/key", "other data");
    });
    await new Level(client).put("new", "belongs to the default database");
    let pages = 0;
    const crashingClient = {
      snapshot: () => client.snapshot(),
      transaction: (body: never) =>
        pages++ === 0 ? client.transaction(body) : Promise.reject(new Error("crash")),
    };
    await assert.rejects(new Level(crashingClient, { prefix: "a/" }).open());
    assert.deepEqual(await Promise.all(["a/", "a/", "b/"].map((prefix) => count({ prefix }))), [
      1_100,
      1_100,
      1_100,
    ]);
    await new Level(client, { prefix: "b/" }).clear();
    assert.deepEqual([
      await count({ prefix: "b/" }),
      await count({ keyPrefix: "c/" }),
      await count({ keysBeginWith: "d/" }),
      await count({}),
    ], [
      0,
      0,
      0,
      1_101,
    ]);
    assert.equal(await new Level(client, { prefix: "a/" }).get("999"), "old");
    await assert.rejects(
      new Level(client, { prefix: "taken/" }).open(),
      (error: Error) => /keyPrefix/.test(`${error.cause}`),
    );
  }));

test("Level databases that open concurrently prewrite each migrated entry only once", () => {
  let mutations = 0;
  return withAdapterFixture(async ({ client }) => {
    const Level: Untyped = defineLevel(require("abstract-level"));
    await client.transaction((txn) => txn.put("level/key", "\x01old"));
    mutations = 0;
    const values = await Promise.all([1, 2, 3].map(() => new Level(client, { prefix: "a/" }).get("key")));
    assert.deepEqual(values, ["old", "old", "old"]);
    assert.equal(mutations, 1);
  }, {
    interceptors: [(call: Untyped, next) => {
      if (call.method !== "KvPrewrite") return next(call);
      for (const { key } of call.request.mutations) {
        if (new TextDecoder().decode(key) === "a/key") mutations++;
      }
      return next(call);
    }],
  });
});

test("Level's keys() requests no values and no more keys than its limit", () => {
  const scans: unknown[] = [];
  return withAdapterFixture(async ({ client }) => {
    const db: Untyped = new (defineLevel(require("abstract-level")))(client);
    await db.batch(["a", "b"].map((key) => ({ type: "put", key, value: "x" })));
    assert.deepEqual([await db.keys({ limit: 1 }).all(), scans], [["a"], [[1, true]]]);
  }, {
    interceptors: [(call: Untyped, next) => {
      if (call.method === "KvScan") scans.push([call.request.limit, call.request.keyOnly]);
      return next(call);
    }],
  });
});

test("Level copies key buffers synchronously, so that the caller can reuse them", async () => {
  const db: Untyped = new (defineLevel(require("abstract-level")))(client, {
    keyPrefix: `${prefix}buffers/`,
    keyEncoding: "view",
  });
  await db.open();
  const withReusedBuffer = (call: (key: Uint8Array) => unknown): unknown => {
    const key = Uint8Array.of(1);
    const result = call(key);
    key.fill(9);
    return result;
  };
  await withReusedBuffer((key) => db.put(key, "x"));
  assert.deepEqual(
    await withReusedBuffer((key) =>
      Promise.all([db.get(key), db.getMany([key]), db.values({ gte: key }).all()])
    ),
    ["x", ["x"], ["x"]],
  );
  await withReusedBuffer((key) => db.clear({ gte: key }));
  assert.deepEqual(await db.keys().all(), []);
});

test("two Next.js handlers share entries and tag invalidations", async () => {
  const [firstInstance, secondInstance] = ["a", "b"].map(() =>
    createNextCacheHandler(client, { prefix: `${prefix}next/`, sweepEveryMs: 0 })
  );
  assert.ok(firstInstance !== undefined && secondInstance !== undefined);
  const value = new Response("page").body ?? new ReadableStream();
  const times = { timestamp: Date.now() - 1_000, stale: 1, revalidate: 30, expire: 60 };
  await firstInstance.set("a", Promise.resolve({ value, tags: ["posts"], ...times }));
  assert.equal(await new Response((await secondInstance.get("a", []))?.value).text(), "page");
  await secondInstance.updateTags(["posts"]);
  assert.equal(await firstInstance.get("a", []), undefined);
});
