// SPDX-License-Identifier: Apache-2.0
// Data and cursors that released commits stored; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, Kv, type Timestamp } from "../../mod.ts";
import { createNextCacheHandler } from "../../src/adapters/next_cache.ts";
import { UniqueIndexError } from "../../src/collection/mod.ts";
import { openKv } from "../../src/kv/mod.ts";
import { until } from "../helpers/until.ts";
import { RELEASES, replay, token } from "./954aacd/replay.ts";
import {
  expiringCodes,
  FILE_ENTRIES,
  HOUR_MS,
  KV_ENTRIES,
  LONG_KEY,
  PAGE,
  START_MS,
  USERS,
  users,
  VALUES,
} from "./954aacd/samples.ts";

const LONG_TIMEOUT = { timeout: 120_000 };

function assertValues(values: Record<string, unknown>): void {
  assert.deepEqual(values, VALUES);
  const { cycle, error } = values as { cycle: Record<string, unknown>; error: Error };
  assert.equal(cycle["self"], cycle);
  assert.equal(cycle["left"], cycle["right"]);
  assert.deepEqual([error.stack, error.cause], ["TypeError: No address\n at f", "empty"]);
}

for (const release of RELEASES) {
  test(`${release}: structured values decode`, LONG_TIMEOUT, async () => {
    await using replayFixture = await replay({}, release);
    const view = (await replayFixture.client.snapshot()).sub("value/", {
      key: codec.utf8,
      value: codec.structured(),
    });
    assertValues(Object.fromEntries((await view.scan({}).toArray()).map(({ key, value }) => [key, value])));
  });

  test(
    `${release}: a collection keeps its entries, indexes, unique constraints and cursors`,
    LONG_TIMEOUT,
    async () => {
      await using replayFixture = await replay({}, release);
      const { client } = replayFixture;
      const collection = users.in(await client.snapshot());
      const [ada, bob, zoe] = USERS;
      assert.deepEqual(await collection.scan({}).toArray(), USERS);
      assert.deepEqual(await collection.byCity.scan({}).toArray(), [zoe, bob, ada]);
      assert.deepEqual(await collection.byEmail.scan({}).toArray(), [ada, zoe]);
      assert.deepEqual(
        await collection.byCity.scan({}, { cursor: token("index forward", release) }).toArray(),
        [
          ada,
        ],
      );
      assert.deepEqual(
        await collection.byCity.scan({}, { cursor: token("index reverse", release), reverse: true })
          .toArray(),
        [
          zoe,
        ],
      );
      const duplicate = { city: "", age: 0, email: "ada@example.org" };
      await assert.rejects(
        client.transaction((txn) => users.in(txn).insert("eve", duplicate)),
        UniqueIndexError,
      );
      await client.transaction((txn) => users.in(txn).delete("ada"));
      const { entries, added, removed } = await users.reindex(client);
      assert.deepEqual([entries, added, removed], [2, 0, 0]);
    },
  );

  test(`${release}: expiring entries keep their TTL and are swept`, LONG_TIMEOUT, async () => {
    await using replayFixture = await replay({}, release);
    const { client, cluster } = replayFixture;
    const codes = expiringCodes.in(await client.snapshot());
    assert.deepEqual(await codes.scan({}).toArray(), [{ key: "forever", value: "" }, {
      key: "hour",
      value: "4711",
    }]);
    assert.deepEqual([await codes.expiresAtMs("forever"), await codes.expiresAtMs("hour")], [
      Infinity,
      START_MS + HOUR_MS,
    ]);
    cluster.jumpTso(2 * HOUR_MS);
    assert.equal((await expiringCodes.sweep(client)).removed, 1);
    const stored = (await client.snapshot()).sub("code/", { key: codec.utf8 });
    assert.deepEqual(await stored.scanKeys({}).toArray(), ["forever"]);
  });

  test(
    `${release}: a KV database keeps its keys, values, versionstamps, TTLs and list cursors`,
    LONG_TIMEOUT,
    async () => {
      await using replayFixture = await replay({}, release);
      await using kv = await openKv(replayFixture.client);
      const values = await Array.fromAsync(kv.list({ prefix: ["value"] }));
      assertValues(Object.fromEntries(values.map(({ key, value }) => [key[1], value])));
      const list = (options: { cursor?: string; reverse?: boolean }): Promise<unknown[]> =>
        Array.fromAsync(kv.list({ prefix: ["part"] }, options), ({ key, value }) => [key, value]);
      assert.deepEqual(await list({}), KV_ENTRIES);
      assert.deepEqual(await list({ cursor: token("list forward", release) }), KV_ENTRIES.slice(2));
      assert.deepEqual(
        await list({ cursor: token("list reverse", release), reverse: true }),
        KV_ENTRIES.toReversed().slice(2),
      );
      const check = { key: ["expiring"], versionstamp: token("versionstamp", release) };
      assert.deepEqual(await kv.get(check.key), { ...check, value: 1 });
      const result = await kv.atomic().check(check).set(["new"], 1).commit();
      assert.ok(result.ok && result.versionstamp > check.versionstamp);
      replayFixture.cluster.jumpTso(2 * HOUR_MS);
      // get() does not contact PD, so fetch a timestamp first to make the client observe the TSO jump.
      await replayFixture.client.snapshot();
      assert.equal((await kv.get(check.key)).value, null);
    },
  );

  test(
    `${release}: queued messages keep their delay, backoff schedule and undelivered keys`,
    LONG_TIMEOUT,
    async () => {
      await using replayFixture = await replay({}, release);
      await using kv = await openKv(replayFixture.client);
      const received: unknown[] = [];
      const listenPromise = kv.listenQueue((message) => {
        received.push(message);
        if (message === "failing") throw new Error("Expected failure");
      });
      await until(async () => (await kv.get(["undelivered"])).value === "failing", "undelivered key", 60_000);
      assert.deepEqual(received.filter((message) => message !== "failing"), [{ job: 1n }]);
      assert.equal(received.length, 3);
      replayFixture.cluster.jumpTso(2 * HOUR_MS);
      await until(() => received.includes("delayed"), "delayed message", 60_000);
      await kv.close();
      await listenPromise;
    },
  );

  test(`${release}: the Next.js cache keeps its entries and revalidated tags`, LONG_TIMEOUT, async () => {
    await using replayFixture = await replay({}, release);
    const cache = createNextCacheHandler(replayFixture.client, { sweepEveryMs: 0 });
    for (const key of ["fresh", LONG_KEY, "stale"]) {
      const entry = await cache.get(key, []);
      assert.deepEqual({ ...entry, value: await new Response(entry?.value).text() }, {
        ...PAGE,
        revalidate: key === "stale" ? -1 : PAGE.revalidate,
        tags: [key.slice(0, 7)],
        value: "<html>",
      });
    }
    assert.equal(await cache.get("expired", []), undefined);
  });

  test(`${release}: scan and job cursors resume`, LONG_TIMEOUT, async () => {
    await using replayFixture = await replay({}, release);
    const range = { prefix: "file/" };
    const snapshot = await replayFixture.client.snapshot();
    assert.deepEqual(
      await snapshot.scan(range, { cursor: token("scan forward", release) }).toArray(),
      FILE_ENTRIES.slice(2),
    );
    assert.deepEqual(
      await snapshot.scan(range, { cursor: token("scan reverse", release), reverse: true }).toArray(),
      FILE_ENTRIES.toReversed().slice(2),
    );
    const bounds: Uint8Array[] = [];
    await replayFixture.client.ranges.run(range, ({ range }) => bounds.push(range.start, range.end), {
      cursor: token("job", release),
    });
    assert.deepEqual(bounds.map(codec.utf8.decode), ["file/g", "file0"]);
  });

  test(`${release}: change feed cursors resume without a gap or a duplicate`, LONG_TIMEOUT, async () => {
    await using replayFixture = await replay({}, release);
    await replayFixture.client.transaction((txn) => txn.put("feed/a", "4"));
    const valuesSince = async (name: string): Promise<unknown[]> => {
      const values: unknown[] = [];
      for await (
        const { changes } of replayFixture.client.changes({ prefix: "feed/" }, {
          since: token(name, release),
        })
      ) {
        values.push(...changes.map(({ value }) => value && codec.utf8.decode(value)));
        if (values.includes("4")) break;
      }
      return values;
    };
    assert.deepEqual(await Promise.all(["feed transaction", "feed resolved"].map(valuesSince)), [[
      "2",
      "3",
      "4",
    ], ["4"]]);
  });

  test(
    `${release}: an unfinished flashback resumes from its cursor and completes`,
    LONG_TIMEOUT,
    async () => {
      await using replayFixture = await replay({}, release);
      const { client } = replayFixture;
      const range = { prefix: "flash/" };
      const to = BigInt(token("flashback to", release)) as Timestamp;
      await client.plan(Kv.kvPrepareFlashbackToVersion, {
        version: to,
        startTs: BigInt(token("flashback startTs", release)),
      })
        .toRegionsOf(range, ({ start, end }) => ({ startKey: start, endKey: end })).run();
      await client.ranges.flashback(range, { to, cursor: token("flashback", release) });
      assert.deepEqual(await (await client.snapshot()).get("flash/a"), codec.utf8.encode("old"));
    },
  );
}
