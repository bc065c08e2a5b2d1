// SPDX-License-Identifier: Apache-2.0
// A change feed never skips a change, emits a key outside its range, or stalls.

import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { type ChangeEvent, codec } from "../../mod.ts";
import { changesUpTo, leaveStaleLock, startIterator } from "../helpers/feeds.ts";
import { type Backend, contract } from "./backend.ts";
import { namesOf, splitAt, text, write } from "./txn_fixture.ts";

const needs = ["change-feed"] as const;

export function feedSafetySuite(backend: Backend): void {
  contract(backend, "feed: an unbounded range emits no key before its start", { needs }, async (fixture) => {
    const { client } = fixture;
    // The prefix is in the last region, where TiKV ignores both bounds.
    const prefix = `~${fixture.prefix}`;
    const { ts } = await client.snapshot();
    const liveFeed = await startIterator(client.changes({ start: `${prefix}z` }));
    await write({ client, prefix }, { y: "1", z: "1" });
    const end = await client.pd.timestamp();
    for (const feed of [liveFeed, client.changes({ start: `${prefix}z` }, { since: ts })]) {
      assert.deepEqual(await changesUpTo(feed, end), [`${prefix}z=1`]);
    }
  });

  contract(
    backend,
    "feed: a rollback that writes no rollback record does not stall the feed",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      // A second subscriber keeps the store's lock resolver state alive, so resubscribing does not clear the
      // stale lock.
      const other = await fixture.connect();
      const [feed] = await Promise.all([
        startIterator(client.changes({ prefix: `${prefix}s` }).sub(prefix)),
        startIterator(other.changes({ prefix: `${prefix}t` })),
      ]);
      await leaveStaleLock(client, `${prefix}s`);
      await write(fixture, { s2: "2" });
      assert.deepEqual(await changesUpTo(feed, await client.pd.timestamp()), ["s=1", "s2=2"]);
      assert.equal(text(await (await client.snapshot()).get(`${prefix}s`)), "1");
    },
  );

  contract(
    backend,
    'feed: committing a neighboring key that starts with "r" does not stall the feed',
    { needs },
    async (fixture) => {
      const { client } = fixture;
      const prefix = `q${fixture.prefix}`;
      const { ts: since } = await client.snapshot();
      const readers = [client, await fixture.connect()];
      const feeds: AsyncIterator<ChangeEvent, never>[] = [];
      const writer = await fixture.connect({
        interceptors: [async (call, next) => {
          // Both feeds find the lock in their incremental scans. Each subscription keeps the store's lock
          // resolver state alive for the other.
          for (const reader of call.method === "KvCommit" ? readers.splice(0) : []) {
            feeds.push(await startIterator(reader.changes({ prefix }, { since }).sub(prefix)));
          }
          return await next(call);
        }],
      });
      // In API V1, TiKV's CDC mistakes the commit record of an "r" key for raw data if the value ends in a
      // zero byte.
      await writer.transaction((txn) => txn.put(`r${fixture.prefix}`, Uint8Array.of(0)), { commit: "2pc" });
      await write({ client, prefix }, { a: "1" });
      const end = await client.pd.timestamp();
      assert.deepEqual(await Promise.all(feeds.map((feed) => changesUpTo(feed, end))), [["a=1"], ["a=1"]]);
    },
  );

  contract(backend, "feed: a slow flashback is delivered to subscribers of a subrange", {
    needs: ["change-feed", "split"],
  }, async (fixture) => {
    const { client, prefix } = fixture;
    await splitAt(fixture, "p", "q");
    await write(fixture, { pa: "1", pz: "1" });
    const { ts: to } = await client.snapshot();
    await write(fixture, { pa: "2", pz: "2" });
    const [feed, watch] = await Promise.all([
      startIterator(client.changes({ prefix: `${prefix}pz` }).sub(prefix)),
      startIterator(client.watch([`${prefix}pz`], { value: codec.utf8 })),
    ]);
    const slowClient = await fixture.connect({
      interceptors: [async (call, next) => {
        if (call.method === "KvFlashbackToVersion") {
          // Delay until every store has sent a resolved timestamp later than the flashback's commitTs.
          const { commitTs } = call.request as { readonly commitTs: bigint };
          await changesUpTo(
            client.changes({ prefix: `${prefix}q` }, { since: to }),
            commitTs + (1_100n << 18n),
          );
        }
        return await next(call);
      }],
    });
    await slowClient.ranges.flashback({ prefix: `${prefix}p` }, { to });
    assert.deepEqual(await changesUpTo(feed, await client.pd.timestamp()), ["pz=1"]);
    assert.equal((await watch.next()).value.entries.get(`${prefix}pz`), "1");
  });

  contract(
    backend,
    "feed: a backlog larger than maxResponseBytes and maxBufferedBytes is delivered in full",
    { needs },
    async (fixture) => {
      const { prefix } = fixture;
      const client = await fixture.connect({ maxResponseBytes: 65_536 });
      const { ts: since } = await client.snapshot();
      const entries = namesOf(4).reverse().map((key) => [key, key.repeat(40_000)] as const);
      for (const [key, value] of entries) await write(fixture, { [key]: value });
      const feed = client.changes({ prefix }, { since, maxBufferedBytes: 10_000, spillDirectory: tmpdir() });
      const changes = await changesUpTo(feed.sub(prefix), await client.pd.timestamp());
      assert.deepEqual(changes, entries.map((entry) => entry.join("=")));
    },
  );

  contract(backend, "feed: an abort discards buffered events", { needs }, async (fixture) => {
    const { client, prefix } = fixture;
    const { ts: since } = await client.snapshot();
    for (const a of ["1", "2"]) await write(fixture, { a });
    const stop = new AbortController();
    const feed = await startIterator(client.changes({ prefix }, { since, signal: stop.signal }));
    stop.abort(new Error("lease lost"));
    await assert.rejects(feed.next(), stop.signal.reason);
  });

  contract(
    backend,
    "feed: deleting a missing key emits a change with no old or new value",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const { ts: since } = await client.snapshot();
      await client.transaction((txn) => txn.delete(`${prefix}a`));
      for await (
        const { changes } of client.changes({ prefix }, { since }).sub(prefix, { key: codec.utf8 })
      ) {
        if (changes.length === 0) continue;
        return assert.deepEqual(changes, [{ key: "a", value: undefined, oldValue: undefined }]);
      }
    },
  );

  contract(backend, "feed: no change is lost or duplicated when the stores are killed one at a time", {
    needs: ["change-feed", "split", "stores"],
    client: { timeoutMs: 120_000 },
  }, async (fixture) => {
    const { client, control, prefix } = fixture;
    await splitAt(fixture, "m");
    const [feed, watch] = await Promise.all([
      startIterator(client.changes({ prefix }).sub(prefix)),
      startIterator(client.watch([`${prefix}z`], { value: codec.utf8 })),
    ]);
    for (const id of control.storeIds()) {
      await write(fixture, { a: "up", z: "up" });
      await control.stopStore(id);
      try {
        // Use 2PC: an async commit would be undetermined if a prewrite response were lost and the retry hit a
        // lock of the previous write.
        await client.transaction((txn) => {
          for (const key of ["a", "z"]) txn.put(prefix + key, `${id}`);
        }, { commit: "2pc" });
        const changes = await changesUpTo(feed, await client.pd.timestamp());
        assert.deepEqual(changes, ["a=up", "z=up", `a=${id}`, `z=${id}`]);
        while ((await watch.next()).value.entries.get(`${prefix}z`) !== `${id}`);
      } finally {
        await control.startStore(id);
      }
    }
  });
}

export function rawFeedSuite(backend: Backend): void {
  contract(backend, "feed: raw keys that deletePrefix() removed are not replayed", {
    needs: ["change-feed", "prefixes"],
  }, async ({ client, prefix }) => {
    const since = await client.pd.timestamp();
    await client.raw.put(`${prefix}gone`, "1");
    await client.raw.deletePrefix(`${prefix}g`);
    await client.raw.put(`${prefix}kept`, "1");
    for await (const { changes } of client.changes({ prefix }, { since, dataMode: "raw" }).sub(prefix)) {
      if (changes.length > 0) return assert.deepEqual(changes.map(({ key }) => text(key)), ["kept"]);
    }
  });
}
