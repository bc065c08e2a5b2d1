// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { createNextCacheHandler, type NextCacheEntry } from "../../../src/adapters/next_cache.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

function entry(text: string, fields: Partial<NextCacheEntry> = {}): Promise<NextCacheEntry> {
  const value = new Response(text).body ?? new ReadableStream();
  const timestamp = Date.now() - 1_000;
  return Promise.resolve({
    value,
    tags: ["posts"],
    stale: 1,
    timestamp,
    expire: 60,
    revalidate: 30,
    ...fields,
  });
}

test("handlers share an entry until it expires or one of its tags is invalidated", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const [writer, reader] = [0, 1].map(() => createNextCacheHandler(client, { sweepEveryMs: 0 }));
  assert.ok(writer !== undefined && reader !== undefined);
  const read = async (key: string, softTags: string[] = []): Promise<string | undefined> => {
    const cached = await reader.get(key, softTags);
    return cached === undefined ? undefined : await new Response(cached.value).text();
  };
  await writer.set("a", entry("page a"));
  await writer.set("b", entry("page b", { tags: [] }));
  await writer.set("over", entry("page", { expire: 0 }));
  assert.deepEqual([await read("a"), await read("b"), await read("over")], ["page a", "page b", undefined]);
  assert.equal(await reader.getExpiration(["posts"]), 0);
  await writer.updateTags(["later"], { expire: 3_600 });
  assert.equal(await read("b", ["later"]), "page b");
  await writer.updateTags(["posts", "/b"]);
  assert.deepEqual([await read("a"), await read("b"), await read("b", ["/b"])], [
    undefined,
    "page b",
    undefined,
  ]);
  assert.ok(await reader.getExpiration(["posts", "none"]) > 0);
  // An entry written after the invalidation is valid.
  await reader.set("a", entry("page a2", { timestamp: Date.now() + 1 }));
  assert.equal(await read("a"), "page a2");
});

test("updateTags() marks entries stale if it has a future expiry, and expires them otherwise", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
  const revalidateOf = async (key: string, softTags: string[] = []): Promise<number | undefined> =>
    (await handler.get(key, softTags))?.revalidate;
  await handler.set("a", entry("page"));
  // Equivalent to revalidateTag("posts", "max").
  await handler.updateTags(["posts"], { expire: 31_536_000 });
  assert.equal(await revalidateOf("a"), -1);
  // Next.js treats entries older than the returned time as expired.
  assert.equal(await handler.getExpiration(["posts"]), 0);
  await handler.set("a", entry("page 2", { timestamp: Date.now() + 1 }));
  assert.equal(await revalidateOf("a"), 30);

  await handler.set("b", entry("page", { tags: ["news"] }));
  await handler.updateTags(["news"]);
  await handler.updateTags(["news"], { expire: 3_600 });
  assert.equal(await revalidateOf("b"), undefined, "a later update does not revive an expired entry");
  await handler.set("c", entry("page", { tags: ["short"] }));
  await handler.updateTags(["short"], { expire: 0 });
  assert.equal(await revalidateOf("c"), undefined);
});

test("get() waits for a pending set() of the same key", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
  const pending = Promise.withResolvers<NextCacheEntry>();
  const setPromise = handler.set("a", pending.promise);
  const getPromise = handler.get("a", []);
  pending.resolve(entry("page"));
  assert.equal(await new Response((await getPromise)?.value).text(), "page");
  await setPromise;
  const rejection = assert.rejects(
    handler.set("b", Promise.reject(new Error("it was not rendered"))),
    /not rendered/,
  );
  assert.equal(await handler.get("b", []), undefined);
  await rejection;
});

test("cache keys can exceed TiKV's key size limit", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
  // Next.js includes the function's arguments in the key.
  const key = "argument".repeat(10_000);
  await handler.set(key, entry("page"));
  assert.equal(await new Response((await handler.get(key, []))?.value).text(), "page");
  assert.equal(await handler.get(`${key}2`, []), undefined);
});

test("reads are cache misses and updateTags() rejects once the client is closed", async () => {
  await using cluster = await Playground.start();
  const client = await connect(cluster);
  const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
  await handler.set("a", entry("page"));
  await client.close();
  assert.equal(await handler.get("a", []), undefined);
  assert.equal(await handler.getExpiration(["posts"]), Infinity);
  await assert.rejects(handler.updateTags(["posts"]));
});

test("an entry with the default cacheLife profile is evicted after 30 days", () =>
  withAdapterFixture(async ({ client, clock, cluster }) => {
    const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
    await handler.set("a", entry("page", { timestamp: clock.wallNow(), expire: 0xffff_fffe }));
    for (const [days, expire] of [[29, 0xffff_fffe], [2, undefined]] as const) {
      cluster.jumpTso(days * 86_400_000);
      await client.snapshot();
      assert.equal((await handler.get("a", []))?.expire, expire);
    }
  }));

test("get() and getExpiration() read the soft tags only once on a cache hit", () =>
  withAdapterFixture(async ({ client, clock, countRpcs }) => {
    const handler = createNextCacheHandler(client, { sweepEveryMs: 0 });
    await handler.set("a", entry("page", { timestamp: clock.wallNow() }));
    const softTags = ["/page"];
    assert.deepEqual(
      await countRpcs(() => handler.get("a", softTags).then(() => handler.getExpiration(softTags))),
      [1, 2],
    );
    await handler.get("a", softTags);
    await handler.updateTags(softTags);
    assert.ok(await handler.getExpiration(softTags) > 0);
  }));
