// SPDX-License-Identifier: Apache-2.0
// RawKV read-modify-write operations, default TTLs and bulk loads.

import assert from "node:assert/strict";
import { codec, type PutEntry } from "../../mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract } from "./backend.ts";

const NUMBERS = { key: codec.utf8, value: codec.uint64 };
const TEXTS = { key: codec.utf8, value: codec.utf8 };

export function rawChangeSuite(backend: Backend): void {
  contract(
    backend,
    "raw update() loses no write under contention",
    { needs: ["atomic"] },
    async ({ client, prefix, connect }) => {
      const otherClient = await connect();
      const names = Array.from({ length: 12 }, (_, i) => `n${i}`);
      await Promise.all(names.map((name, i) => {
        const lists = (i % 2 === 0 ? client : otherClient).raw.sub(prefix, {
          key: codec.utf8,
          value: codec.json<string[]>(),
        });
        return lists.atomic().update("all", async (list = []) => [...await Promise.resolve(list), name]);
      }));
      const texts = client.raw.sub(prefix, { key: codec.utf8, value: codec.json<string[]>() }).atomic();
      assert.deepEqual((await texts.get("all"))?.toSorted(), names.toSorted());
      assert.deepEqual(await texts.update("all", () => []), []);
      assert.deepEqual(await texts.update("all", () => undefined), []);
      assert.equal(await texts.update("absent", () => undefined), undefined);
      assert.equal(await texts.has("absent"), false);
      const callbackError = new Error("not today");
      await assert.rejects(
        texts.update("all", () => Promise.reject(callbackError)),
        (error) => error === callbackError,
      );
      const bytes = client.raw.sub(prefix).atomic();
      assert.deepEqual(await bytes.update("b", (value) => value ?? "1"), new TextEncoder().encode("1"));
      // The callback mutates its argument in place.
      const updatedValue = await bytes.update("b", (value = new Uint8Array(1)) => value.fill(7));
      assert.deepEqual([updatedValue, await bytes.get("b")], [Uint8Array.of(7), Uint8Array.of(7)]);
    },
  );

  contract(
    backend,
    "a raw feed emits every write after `since`",
    { needs: ["change-feed", "prefixes"] },
    async ({ client, prefix }) => {
      const since = await client.pd.timestamp();
      await client.raw.sub(prefix).put("a", "1");
      await client.raw.sub(prefix).put("b", "1");
      await client.raw.sub(prefix).delete("b");
      const end = await client.pd.timestamp();
      const existsByKey = new Map<string, boolean>();
      const read = client.changes({ prefix }, { dataMode: "raw", since }).sub(prefix, TEXTS);
      for await (const { kind, ts, changes } of read) {
        for (const { key, value } of changes) existsByKey.set(key, value !== undefined);
        // No earlier change can arrive after this resolved timestamp.
        if (existsByKey.get("b") === false || (kind === "resolved" && ts >= end)) break;
      }
      assert.deepEqual([...existsByKey].sort(), [["a", true], ["b", false]]);
    },
  );

  contract(
    backend,
    "raw increment() loses no update across clients",
    { needs: ["atomic"] },
    async ({ client, prefix, connect }) => {
      const clients = [client, await connect()];
      const sums = await Promise.all(
        Array.from({ length: 20 }, (_, i) => {
          const { raw } = clients[i % 2] ?? client;
          return raw.sub(prefix, NUMBERS).atomic().increment("visits");
        }),
      );
      assert.deepEqual(
        sums.sort((a, b) => Number(a - b)),
        Array.from({ length: 20 }, (_, i) => BigInt(i + 1)),
      );
      const counters = client.raw.atomic().sub(prefix, NUMBERS);
      assert.equal(await counters.increment("visits", -5n), 15n);
      await assert.rejects(counters.increment("visits", -16n), RangeError);
      assert.equal(await counters.get("visits"), 15n);
      const floats = client.raw.sub(prefix, { key: codec.utf8, value: codec.float64 }).atomic();
      assert.equal(await floats.increment("f", 0.5), 0.5);
      assert.equal(await floats.increment("f"), 1.5);
      await assert.rejects(client.raw.sub(prefix).atomic().increment("visits"), TypeError);
    },
  );

  contract(
    backend,
    "an increment whose response is lost is undetermined and applied once",
    { needs: ["atomic", "faults"] },
    async ({ client, prefix, control }) => {
      const counters = client.raw.sub(prefix, NUMBERS).atomic();
      await counters.increment("a");
      control.fail("RawCompareAndSwap", "cut-executed", { times: 1 });
      await rejectsKind(counters.increment("a"), "undetermined");
      assert.equal(await counters.get("a"), 2n);
      assert.equal(await counters.increment("a"), 3n);
    },
  );

  contract(
    backend,
    "a view's TTL applies to every write unless the call overrides it",
    { needs: ["ttl"] },
    async ({ client, prefix }) => {
      const view = client.raw.with({ ttlSeconds: 600 }).sub(prefix, TEXTS);
      await view.put("put", "1");
      await view.put("own", "1", { ttlSeconds: 100_000 });
      await view.put("never", "1", { ttlSeconds: 0 });
      await view.batchPut([["batch", "1"], { key: "entry", value: "1", ttlSeconds: Infinity }]);
      await view.load([["load", "1"]]);
      await view.atomic().putIfAbsent("absent", "1");
      await view.atomic().update("update", () => "1");
      await view.with({ timeoutMs: 10_000 }).put("with", "1");
      for (const key of ["put", "batch", "load", "absent", "update", "with"]) {
        const remainingTtl = await view.ttl(key) ?? 0;
        assert.ok(remainingTtl > 0 && remainingTtl <= 600, `${key}: ${remainingTtl}`);
      }
      assert.ok((await view.ttl("own") ?? 0) > 600);
      assert.equal(await view.ttl("never"), Infinity);
      assert.equal(await view.ttl("entry"), Infinity);
    },
  );

  contract(
    backend,
    "touch() resets the TTL and does not recreate a deleted key",
    { needs: ["ttl", "atomic"] },
    async ({ client, prefix }) => {
      const view = client.raw.sub(prefix, TEXTS).atomic();
      await view.put("s", "ada", { ttlSeconds: 60 });
      assert.equal(await view.touch("s", 5_000), true);
      assert.ok((await view.ttl("s") ?? 0) > 4_000);
      assert.equal(await view.get("s"), "ada");
      assert.equal(await view.with({ ttlSeconds: 60 }).touch("s"), true);
      assert.ok((await view.ttl("s") ?? 0) <= 60);
      await view.delete("s");
      assert.equal(await view.touch("s", 60), false);
      assert.equal(await view.has("s"), false);
      await assert.rejects(view.touch("s"), TypeError);
    },
  );

  contract(
    backend,
    "touch() is idempotent and is retried after a lost response",
    { needs: ["ttl", "atomic", "faults"] },
    async ({ client, prefix, control }) => {
      const view = client.raw.sub(prefix, TEXTS).atomic();
      await view.put("s", "ada", { ttlSeconds: 60 });
      const before = control.calls("RawCompareAndSwap");
      control.fail("RawCompareAndSwap", "cut-executed", { times: 1 });
      assert.equal(await view.touch("s", 5_000), true);
      assert.equal(control.calls("RawCompareAndSwap"), before + 2);
      assert.ok((await view.ttl("s") ?? 0) > 4_000);
    },
  );

  contract(
    backend,
    "load() writes every entry, keeps the last value of a duplicate key and applies backpressure",
    {},
    async ({ client, prefix }) => {
      const view = client.raw.sub(prefix, TEXTS);
      let yieldedCount = 0;
      let isSourceClosed = false;
      async function* source(): AsyncGenerator<PutEntry<typeof codec.utf8, typeof codec.utf8>> {
        try {
          for (; yieldedCount < 9_000; yieldedCount++) {
            yield [`k${yieldedCount % 8_500}`, String(yieldedCount)];
          }
        } finally {
          isSourceClosed = true;
        }
      }
      const entryCounts: number[] = [];
      const readAheadCounts: number[] = [];
      const summary = await view.load(source(), {
        onProgress: ({ entries }) => {
          entryCounts.push(entries);
          readAheadCounts.push(yieldedCount - entries);
        },
      });
      assert.equal(summary.entries, 9_000);
      assert.deepEqual(entryCounts, entryCounts.toSorted((a, b) => a - b));
      assert.equal(entryCounts.at(-1), 9_000);
      assert.ok(Math.max(...readAheadCounts) <= 8_193, String(Math.max(...readAheadCounts)));
      assert.equal(isSourceClosed, true);
      assert.equal((await view.scanKeys({}).toArray()).length, 8_500);
      assert.equal(await view.get("k0"), "8500");
      assert.equal((await view.load(new Map([["m", "1"]]))).entries, 1);
      assert.deepEqual(await view.load([]), { entries: 0, bytes: 0 });
    },
  );

  contract(backend, "load() closes a stalled source on failure or abort", {}, async ({ client, prefix }) => {
    const view = client.raw.sub(prefix, TEXTS);
    let closeCount = 0;
    const stalledSource = (first: readonly [string, string][]): AsyncIterable<readonly [string, string]> => ({
      [Symbol.asyncIterator]: () => {
        const iterator = first[Symbol.iterator]();
        return {
          next: () => {
            const { done: summary, value } = iterator.next();
            return summary === true ? new Promise(() => {}) : Promise.resolve({ done: false, value });
          },
          return: () => {
            closeCount++;
            return Promise.resolve({ done: true, value: undefined });
          },
        };
      },
    });
    const abort = new AbortController();
    const reason = new Error("enough");
    const loadPromise = view.load(stalledSource([["a", "1"], ["b", "2"]]), {
      signal: abort.signal,
      onProgress: ({ entries }) => entries === 2 && abort.abort(reason),
    });
    await assert.rejects(loadPromise, (error) => error === reason);
    assert.equal(closeCount, 1);
    assert.equal(await view.get("b"), "2");
    const oversizedLoad = view.load(stalledSource([["x", "x".repeat(9_000_000)]]));
    await rejectsKind(oversizedLoad, "too-large");
    assert.equal(closeCount, 2);
    const callbackError = new Error("full");
    const failedLoad = view.load(stalledSource([["a", "1"]]), {
      onProgress: () => {
        throw callbackError;
      },
    });
    await assert.rejects(failedLoad, (error) => error === callbackError);
    assert.equal(closeCount, 3);
    await assert.rejects(view.load("abc" as never), TypeError);
    const closed = view.load(stalledSource([["a", "1"]]), {
      onProgress: () => void client.close({ timeoutMs: 100 }),
    });
    await rejectsKind(closed, "closed");
    assert.equal(closeCount, 4);
  });
}
