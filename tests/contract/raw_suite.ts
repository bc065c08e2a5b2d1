// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { codec, type Raw, TikvError } from "../../mod.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { crc64 } from "../../src/bytes/crc64.ts";
import { hasKind, rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract } from "./backend.ts";
import { until } from "../helpers/until.ts";

const TEXT = new TextDecoder();

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

function texts(keys: Iterable<Uint8Array>): string[] {
  return Array.from(keys, (key) => TEXT.decode(key));
}

export function rawSuite(backend: Backend): void {
  contract(
    backend,
    "[RAW-004] [RAW-006] get() returns the value that put() wrote",
    {},
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      assert.equal(await raw.get("k"), undefined);
      await raw.put("k", "v1");
      assert.deepEqual(await raw.get("k"), bytes("v1"));
      await raw.put("k", new Uint8Array([0, 255, 1]));
      assert.deepEqual(await raw.get("k"), new Uint8Array([0, 255, 1]));
    },
  );

  contract(
    backend,
    "[RAW-004] [RAW-006] an empty value is distinct from a missing key",
    {},
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      await raw.put("k", "");
      assert.deepEqual(await raw.get("k"), new Uint8Array(0));
      assert.equal(await raw.has("k"), true);
      assert.equal(await raw.has("absent"), false);
      const values = await raw.batchGet(["k", "absent"]);
      assert.deepEqual(values.get("k"), new Uint8Array(0));
      assert.equal(values.has("absent"), false);
    },
  );

  contract(
    backend,
    "[RAW-004] the empty key can be written, read and scanned",
    { needs: ["own-cluster"] },
    async ({ client }) => {
      await client.raw.put("", "nothing");
      assert.deepEqual(await client.raw.get(""), bytes("nothing"));
      assert.deepEqual(texts(await client.raw.scanKeys({}).toArray()), [""]);
      assert.deepEqual(texts(await client.raw.scanKeys({}, { reverse: true }).toArray()), [""]);
      await client.raw.delete("");
      assert.equal(await client.raw.get(""), undefined);
    },
  );

  contract(
    backend,
    "[RAW-006] large values round-trip sequentially and concurrently",
    {},
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      const valueOf = (seed: number): Uint8Array => new Uint8Array(500_000).fill(seed);
      for (let i = 0; i < 8; i++) await raw.put(`k${i}`, valueOf(i));
      await Promise.all([8, 9, 10, 11].map((i) => raw.put(`k${i}`, valueOf(i))));
      const values = await Promise.all(Array.from({ length: 12 }, (_, i) => raw.get(`k${i}`)));
      values.forEach((value, i) => assert.deepEqual(value, valueOf(i)));
    },
  );

  contract(
    backend,
    "[RAW-008] [RAW-020] an entry near the size limit can be written alone or in a batch",
    {},
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      const large = new Uint8Array(8 * 1024 * 1024 - 2 * 1024);
      await raw.put("alone", large);
      const sizes = { a: 12 * 1024, b: large.length, c: 1, d: large.length };
      await raw.batchPut(Object.entries(sizes).map(([key, size]) => [key, large.subarray(0, size)] as const));
      const values = await raw.batchGet(["alone", ...Object.keys(sizes)]);
      assert.deepEqual(Array.from(values.values(), ({ length }) => length), [
        large.length,
        ...Object.values(sizes),
      ]);
      await raw.batchDelete(["alone", ...Object.keys(sizes)]);
    },
  );

  contract(
    backend,
    "[RAW-005] [RAW-020] batchGet() splits a batch whose response is too large",
    {
      client: { maxResponseBytes: 1_000_000 },
    },
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      const names = Array.from({ length: 40 }, (_, i) => `k${String(i).padStart(2, "0")}`);
      for (const [i, name] of names.entries()) await raw.put(name, new Uint8Array(100_000).fill(i));
      const requested = [...names.toReversed(), "absent", "k00"];
      const values = await raw.batchGet(requested);
      assert.deepEqual(texts(values.keys()), names.toReversed());
      for (const [i, name] of names.entries()) {
        assert.deepEqual(
          values.get(name),
          new Uint8Array(100_000).fill(i),
        );
      }
      await raw.put("large", new Uint8Array(1_000_000));
      await rejectsKind(raw.batchGet(["k00", "large", "k01"]), "too-large");
    },
  );

  contract(backend, "[RAW-009] delete() removes a key and is idempotent", {}, async ({ client, prefix }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("k", "v");
    await raw.delete("k");
    await raw.delete("k");
    assert.equal(await raw.get("k"), undefined);
  });

  contract(
    backend,
    "[RAW-005] [RAW-008] [RAW-010] batchPut(), batchGet() and batchDelete() handle 1,200 keys",
    {},
    async (fixture) => {
      const raw = fixture.client.raw.sub(fixture.prefix);
      const names = Array.from({ length: 1200 }, (_, i) => `k${String(i).padStart(4, "0")}`);
      await raw.batchPut(names.map((name): [string, string] => [name, `value of ${name}`]));
      const requested = ["absent", ...names.toReversed(), "k0000"];
      const values = await raw.batchGet(requested);
      assert.deepEqual(texts(values.keys()), names.toReversed());
      assert.ok(names.every((name) => TEXT.decode(values.get(name)) === `value of ${name}`));
      await raw.batchDelete([...names.slice(1), "absent"]);
      assert.deepEqual(texts((await raw.batchGet(requested)).keys()), ["k0000"]);
    },
  );

  contract(backend, "[RAW-008] the last duplicate key in batchPut() wins", {}, async (fixture) => {
    const raw = fixture.client.raw.sub(fixture.prefix);
    await raw.batchPut([["k", "1"], ["k", "2"], ["k", "3"]]);
    assert.deepEqual(await raw.get("k"), bytes("3"));
  });

  contract(backend, "[RAW-020] [RAW-021] batches are split by region and request size", {
    needs: ["split"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    const names = Array.from({ length: 60 }, (_, i) => `k${String(i).padStart(2, "0")}`);
    await raw.put("warm", "cache");
    for (const splitKey of ["k10", "k20", "k30", "k45"]) await control.split(prefix + splitKey);
    const value = "x".repeat(3000);
    await raw.batchPut(names.map((name): [string, string] => [name, `${name}${value}`]));
    const values = await raw.batchGet(names);
    assert.deepEqual(
      Array.from(values, ([key, stored]) => TEXT.decode(stored) === TEXT.decode(key) + value),
      names.map(() => true),
    );
    await raw.batchDelete(names);
    assert.equal((await raw.batchGet(names)).size, 0);
  });

  contract(
    backend,
    "[RAW-007] [RAW-019] ttl() returns the remaining TTL, or Infinity",
    { needs: ["ttl"] },
    async (fixture) => {
      const raw = fixture.client.raw.sub(fixture.prefix);
      await raw.put("for-ever", "v");
      await raw.put("hour", "v", { ttlSeconds: 3600 });
      await raw.batchPut([["batch", "v"], { key: "own", value: "v", ttlSeconds: 50 }], { ttlSeconds: 7200 });
      assert.equal(await raw.ttl("for-ever"), Infinity);
      assert.equal(await raw.ttl("absent"), undefined);
      for (const [key, limit] of [["hour", 3600], ["batch", 7200], ["own", 50]] as const) {
        const remainingTtl = await raw.ttl(key) ?? 0;
        assert.ok(remainingTtl > limit - 30 && remainingTtl <= limit, `${key}: ${remainingTtl}`);
      }
      await raw.put("hour", "v");
      assert.equal(await raw.ttl("hour"), Infinity, "a put without a TTL clears the old one");
    },
  );

  contract(backend, "[RAW-019] an entry expires after its TTL", { needs: ["ttl"] }, async (fixture) => {
    const raw = fixture.client.raw.sub(fixture.prefix);
    await raw.batchPut([{ key: "short", value: "v", ttlSeconds: 1 }, ["long", "v"]]);
    await until(async () => await raw.get("short") === undefined, "the key expires", 10_000);
    assert.equal(await raw.ttl("short"), undefined);
    assert.deepEqual(texts((await raw.batchGet(["short", "long"])).keys()), ["long"]);
    assert.deepEqual(texts(await raw.scanKeys({}).toArray()), ["long"]);
    const swap = await raw.atomic().compareAndSwap("short", { expect: null, value: "again" });
    assert.deepEqual(swap, { swapped: true, previous: undefined });
  });

  contract(backend, "[RAW-019] a TTL on stores without TTL support is rejected with a hint", {
    needs: ["no-ttl"],
  }, async ({ client, prefix }) => {
    const raw = client.raw.sub(prefix);
    const hasHint = (error: unknown): boolean =>
      hasKind("unsupported")(error) && /v1ttl/.test((error as Error).message);
    await assert.rejects(raw.put("k", "v", { ttlSeconds: 5 }), hasHint);
    const entries = Array.from({ length: 40 }, (_, i): [string, string] => [`k${i}`, "x".repeat(1000)]);
    await assert.rejects(raw.batchPut(entries, { ttlSeconds: 5 }), hasHint);
    await assert.rejects(
      raw.atomic().compareAndSwap("k", { expect: null, value: "v", ttlSeconds: 5 }),
      hasHint,
    );
    await raw.put("k", "v");
    await assert.rejects(raw.atomic().touch("k", 5), hasHint);
    assert.deepEqual(await raw.get("k"), bytes("v"));
  });

  contract(backend, "[RAW-007] ttl() sends no request to V1 stores without TTL support, which would panic", {
    needs: ["plain-v1"],
  }, async ({ client, prefix, control }) => {
    const raw = client.raw.sub(prefix);
    await raw.put("k", "v");
    await assert.rejects(raw.ttl("k"), hasKind("unsupported"));
    assert.equal(control.calls?.("RawGetKeyTTL") ?? 0, 0);
  });

  contract(
    backend,
    "[RAW-016] compareAndSwap() swaps only if the value matches",
    { needs: ["atomic"] },
    async (fixture) => {
      const raw = fixture.client.raw.sub(fixture.prefix).atomic();
      assert.deepEqual(await raw.compareAndSwap("k", { expect: "x", value: "1" }), {
        swapped: false,
        previous: undefined,
      });
      assert.deepEqual(await raw.compareAndSwap("k", { expect: null, value: "1" }), {
        swapped: true,
        previous: undefined,
      });
      assert.deepEqual(await raw.compareAndSwap("k", { expect: null, value: "2" }), {
        swapped: false,
        previous: bytes("1"),
      });
      assert.deepEqual(await raw.compareAndSwap("k", { expect: "1", value: "" }), {
        swapped: true,
        previous: bytes("1"),
      });
      assert.deepEqual(await raw.compareAndSwap("k", { expect: "", value: "3" }), {
        swapped: true,
        previous: bytes(""),
      });
      assert.deepEqual(await raw.putIfAbsent("k", "4"), { swapped: false, previous: bytes("3") });
      assert.deepEqual(await raw.get("k"), bytes("3"));
    },
  );

  contract(
    backend,
    "[RAW-016] [RAW-017] concurrent CAS loops lose no update",
    { needs: ["atomic"] },
    async (fixture) => {
      const counters = fixture.client.raw.sub(fixture.prefix, { key: codec.utf8, value: codec.uint64 })
        .atomic();
      let conflicts = 0;
      const countTo = async (steps: number): Promise<void> => {
        for (let step = 0; step < steps;) {
          const current = await counters.get("n");
          const { swapped } = await counters.compareAndSwap("n", {
            expect: current ?? null,
            value: (current ?? 0n) + 1n,
          });
          if (swapped) step++;
          else conflicts++;
        }
      };
      await Promise.all([countTo(20), countTo(20), countTo(20)]);
      assert.equal(await counters.get("n"), 60n);
      assert.ok(conflicts > 0, "the writers never conflicted");
    },
  );

  contract(
    backend,
    "[RAW-016] compareAndSwap() can set a TTL",
    { needs: ["atomic", "ttl"] },
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix).atomic();
      await raw.compareAndSwap("k", { expect: null, value: "v", ttlSeconds: 3600 });
      const remainingTtl = await raw.ttl("k") ?? 0;
      assert.ok(remainingTtl > 3500 && remainingTtl <= 3600, String(remainingTtl));
    },
  );

  contract(
    backend,
    "[RAW-018] column families are isolated",
    { needs: ["column-families"] },
    async (fixture) => {
      const raw = fixture.client.raw.sub(fixture.prefix);
      const write = raw.columnFamily("write");
      await raw.put("k", "default");
      await write.put("k", "write");
      assert.deepEqual(await raw.get("k"), bytes("default"));
      assert.deepEqual(await raw.columnFamily("default").get("k"), bytes("default"));
      assert.deepEqual(await write.get("k"), bytes("write"));
      await write.delete("k");
      assert.deepEqual(texts(await write.scanKeys({}).toArray()), []);
      assert.deepEqual(texts(await raw.scanKeys({}).toArray()), ["k"]);
    },
  );

  contract(backend, "[RAW-018] an unknown column family is rejected", {
    needs: ["column-families"],
  }, async ({ client, prefix }) => {
    const raw = client.raw.sub(prefix).columnFamily("x");
    await assert.rejects(raw.get("k"), hasKind("unsupported"));
    await assert.rejects(raw.put("k", "v"), hasKind("unsupported"));
    await assert.rejects(raw.batchGet(["k"]), hasKind("unsupported"));
    await assert.rejects(raw.scan({}).toArray(), hasKind("unsupported"));
  });

  contract(backend, "[RAW-015] checksum() is the XOR of CRC64s across regions", {
    needs: ["checksum", "split", "column-families"],
  }, async ({ client, prefix, control }) => {
    const entries: [string, string][] = [["a", "1"], ["b", ""], ["c", "333"], ["d", "4"]];
    const raw = client.raw.sub(prefix);
    await raw.batchPut(entries);
    await control.split(`${prefix}c`);
    let checksum = 0n, totalBytes = 0n;
    for (const [key, value] of entries) {
      const pair = concatBytes(bytes(prefix + key), bytes(value));
      checksum ^= crc64(pair);
      totalBytes += BigInt(pair.length);
    }
    assert.deepEqual(await raw.checksum({}), {
      checksum,
      keys: 4,
      bytes: Number(totalBytes),
      totalKeys: 4n,
      totalBytes,
    });
    assert.deepEqual(await raw.checksum({ start: "x" }), {
      checksum: 0n,
      keys: 0,
      bytes: 0,
      totalKeys: 0n,
      totalBytes: 0n,
    });
  });

  contract(
    backend,
    "[RAW-015] checksum() depends only on the data",
    { needs: ["checksum"] },
    async ({ client, prefix }) => {
      const raw = client.raw.sub(prefix);
      await raw.batchPut([["a", "1"], ["b", "2"]]);
      const before = await raw.checksum({});
      assert.equal(before.keys, 2);
      await raw.put("b", "other");
      assert.notDeepEqual(await raw.checksum({}), before);
      await raw.put("b", "2");
      assert.deepEqual(await raw.checksum({}), before);
    },
  );

  contract(backend, "[RAW-027] calling an unknown coprocessor plugin fails with an unsupported error", {
    needs: ["coprocessor"],
  }, async (fixture) => {
    // Concurrent requests on the same stream must be unaffected.
    const raw = fixture.client.raw.sub(fixture.prefix);
    await raw.put("k", "v");
    const concurrent = [raw.put("a", "1"), raw.get("k")];
    const requested = fixture.client.raw.coprocessor("none", {
      version: "*",
      ranges: [{ prefix: fixture.prefix }],
      data: bytes(""),
    });
    await assert.rejects(requested, hasKind("unsupported"));
    assert.deepEqual((await Promise.all(concurrent))[1], bytes("v"));
  });

  contract(
    backend,
    "[RAW-022] [RAW-023] [RPC-010] [TST-004] keyspaces isolate raw data",
    { needs: ["keyspaces"] },
    async (fixture) => {
      await fixture.control.createKeyspace("other");
      const other = await fixture.connect({ keyspace: "other" });
      await fixture.client.raw.put("k", "default");
      await other.raw.put("k", "other");
      assert.deepEqual(await fixture.client.raw.get("k"), bytes("default"));
      assert.deepEqual(await other.raw.get("k"), bytes("other"));
      assert.deepEqual(texts(await other.raw.scanKeys({}, { reverse: true }).toArray()), ["k"]);
      await other.raw.deleteRange({});
      assert.deepEqual(await fixture.client.raw.get("k"), bytes("default"));
      await assert.rejects(fixture.connect({ keyspace: "nowhere" }), hasKind("keyspace-not-found"));
    },
  );

  contract(
    backend,
    "[RAW-022] a client with the wrong API version gets an error",
    { needs: ["column-families"] },
    async (fixture) => {
      const clientOrError = await fixture.connect({ apiVersion: 2 }).catch((error) => error as unknown);
      // Without keyspaces, PD may reject the connection; otherwise a store rejects the first call.
      const firstCall = TikvError.is(clientOrError)
        ? Promise.reject(clientOrError)
        : (clientOrError as { raw: Raw }).raw.get("k");
      await assert.rejects(firstCall, (error) => {
        assert.ok(TikvError.is(error));
        assert.ok(
          ["unsupported", "keyspace-not-found", "server", "codec"].includes(error.kind),
          `${error.kind}: ${error.message}`,
        );
        return true;
      });
    },
  );
}
