// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type Codec, codec, connect, type Transaction } from "../../../mod.ts";
import type { SchemaCodec } from "../../../src/codec/mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";
import { FIRST_SCHEMA, SECOND_SCHEMA, UPGRADES, type User } from "../../helpers/user_releases.ts";

const V1_CODECS = { key: codec.utf8, value: codec.json(FIRST_SCHEMA) };
const V2_CODECS = { key: codec.utf8, value: codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }) };
const [oldSessions, newSessions] = [V1_CODECS, V2_CODECS].map((codecs) =>
  defineExpiring({ prefix: "s/", ...codecs })
);
const ADA = { name: "Ada" };
const MODES = {
  optimistic: {},
  pessimistic: { mode: "pessimistic" },
  serializable: { isolation: "serializable" },
  pipelined: { pipelined: { flushBytes: 1 } },
} as const;

async function scanAll(client: Client): Promise<unknown> {
  return await (await client.snapshot()).scan({}).toArray();
}

for (const [mode, options] of Object.entries(MODES)) {
  test(`a blind write to a view or an expiring entry cannot overwrite a newer schema version (${mode})`, () =>
    withAdapterFixture(async ({ client }) => {
      await client.transaction((txn) => {
        txn.sub("t/u/", V2_CODECS).put("a", ADA);
        newSessions?.in(txn.sub("t/")).put("a", ADA, { ttlMs: 3_600_000 });
      });
      const before = await scanAll(client);
      const writes: [string, (txn: Transaction) => void][] = [
        ["t/u/a", (txn) => txn.sub("u/", V1_CODECS).put("a", ADA)],
        ["t/u/a", (txn) => txn.sub("u/", V1_CODECS).delete("a")],
        ["t/s/a", (txn) => oldSessions?.in(txn).put("a", ADA)],
        ["t/s/a", (txn) => oldSessions?.in(txn).delete("a")],
      ];
      for (const [key, write] of writes) {
        const attempt = client.transaction(async (txn) => {
          txn.put("other", "x");
          await txn.ready();
          write(txn.sub("t/"));
        }, options);
        await assert.rejects(
          attempt,
          { name: "DecodeError", key: codec.utf8.encode(key) },
          "a newer version was overwritten",
        );
      }
      assert.deepEqual(await scanAll(client), before);
    }));

  test(`a blind write replaces older schema versions, invalid values and expired entries (${mode})`, () =>
    withAdapterFixture(async ({ client, sleep }) => {
      await client.transaction((txn) => {
        txn.sub("u/", V1_CODECS).put("a", ADA);
        txn.put("u/b", "{");
        txn.put("s/b", "no header");
        newSessions?.in(txn).put("a", ADA, { ttlMs: 10 });
      });
      await sleep(1_000);
      await client.transaction(async (txn) => {
        for (const key of ["a", "b", "c", "a"]) {
          txn.sub("u/", V2_CODECS).put(key, ADA);
          oldSessions?.in(txn).put(key, ADA);
          await txn.ready();
        }
      }, options);
      const snapshot = await client.snapshot();
      assert.equal((await snapshot.sub("u/", V2_CODECS).scan({}).toArray()).length, 3);
      assert.equal((await oldSessions?.in(snapshot).scan({}).toArray())?.length, 3);
    }));
}

test("a blind write cannot overwrite a newer schema version written after the transaction began", () =>
  withAdapterFixture(async ({ client }) => {
    for (const [key, kind] of [["unlocked", "write-conflict"], ["locked", "codec"]] as const) {
      await using txn = await client.begin({ mode: "pessimistic" });
      await client.transaction((other) => other.sub("u/", V2_CODECS).put(key, ADA));
      if (key === "locked") await txn.lock([`u/${key}`]);
      txn.sub("u/", V1_CODECS).put(key, ADA);
      await assert.rejects(txn.commit(), { kind });
    }
  }));

test("the schema version check skips rolled-back writes and writes without a codec", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => ["a", "b"].forEach((key) => txn.sub("u/", V2_CODECS).put(key, ADA)));
    await client.transaction((txn) => {
      const before = txn.savepoint();
      txn.sub("u/", V1_CODECS).put("a", ADA);
      txn.rollbackTo(before);
      txn.delete("u/b");
    });
    assert.deepEqual(await (await client.snapshot()).sub("u/", V2_CODECS).scanKeys({}).toArray(), ["a"]);
  }));

test("the schema version check takes one request for all keys, and none for keys already read or without a schema", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    const requests = async (body: (txn: Transaction) => unknown): Promise<number> =>
      (await countRpcs(() => client.transaction(body)))[1];
    const keys = ["a", "b", "c"];
    assert.equal(await requests((txn) => keys.forEach((key) => txn.sub("u/", V1_CODECS).put(key, ADA))), 2);
    assert.equal(await requests((txn) => txn.sub("u/", { value: codec.json() }).put("a", ADA)), 1);
    const readAndWrite = async (txn: Transaction): Promise<void> => {
      await txn.sub("u/", V1_CODECS).get("a");
      txn.sub("u/", V1_CODECS).put("a", ADA);
    };
    assert.equal(await requests(readAndWrite), 2);
  }));

function invertingCodec(inner: SchemaCodec<User, User>): Codec<User> {
  const invert = (bytes: Uint8Array): Uint8Array => bytes.map((byte) => ~byte);
  return { encode: (user) => invert(inner.encode(user)), decode: (bytes) => inner.decode(invert(bytes)) };
}

test("a blind write through a wrapper codec that exposes its schema cannot overwrite a newer schema version", () =>
  withAdapterFixture(async ({ client }) => {
    const [older, newer] = [V1_CODECS, V2_CODECS].map(({ key, value }) => ({
      key,
      value: { ...invertingCodec(value), schema: value.schema },
    })) as [typeof V1_CODECS, typeof V1_CODECS];
    await client.transaction((txn) => {
      txn.sub("u/", newer).put("a", ADA);
      defineExpiring({ prefix: "s/", ...newer }).in(txn).put("a", ADA);
    });
    const writes: ((txn: Transaction) => void)[] = [
      (txn) => txn.sub("u/", older).put("a", ADA),
      (txn) => txn.sub("u/", older).delete("a"),
      (txn) => defineExpiring({ prefix: "s/", ...older }).in(txn).put("a", ADA),
    ];
    for (const write of writes) await assert.rejects(client.transaction(write), codec.DecodeError);
  }));

for (const [mode, options] of Object.entries(MODES)) {
  test(`a collection without indexes or a schema cannot overwrite a newer schema version (${mode})`, () =>
    withAdapterFixture(async ({ client }) => {
      const releases: [Codec<User>, Codec<User>][] = [
        [codec.json(), V2_CODECS.value],
        [codec.structured(), codec.structured(SECOND_SCHEMA, { upgrades: UPGRADES })],
        [invertingCodec(V1_CODECS.value), invertingCodec(V2_CODECS.value)],
      ];
      for (const [i, [older, value]] of releases.entries()) {
        await client.transaction((txn) => txn.sub(`${i}/u/`, { value }).put("a", ADA));
        const users = defineCollection({ prefix: "u/", key: codec.utf8, value: older });
        for (const action of ["put", "delete"]) {
          const write = (key: string): Promise<void> =>
            client.transaction((txn) => {
              const collection = users.in(txn.sub(`${i}/`));
              return action === "put" ? collection.put(key, ADA) : collection.delete(key);
            }, options);
          await assert.rejects(write("a"), { name: "DecodeError", key: codec.utf8.encode(`${i}/u/a`) });
          await write("b");
        }
      }
    }));
}

test("a collection without indexes checks schema versions in one request, and skips the check for a scalar codec", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    const requests = [];
    for (const value of [codec.json<string>(), codec.utf8]) {
      const texts = defineCollection({ prefix: "t/", key: codec.utf8, value });
      const write = async (txn: Transaction): Promise<void> => {
        for (const key of ["a", "b", "c"]) await texts.in(txn).put(key, "v2:x");
      };
      requests.push((await countRpcs(() => client.transaction(write)))[1]);
    }
    assert.deepEqual(requests, [2, 1]);
  }));

test("put() on an atomic raw view does not overwrite a newer schema version written concurrently", async () => {
  let isRacing = false;
  await using cluster = await Playground.start();
  await using other = await connect(cluster);
  await using client = await connect(cluster, {
    interceptors: [async (call, next) => {
      if (isRacing && call.method === "RawCompareAndSwap") await newer.put("a", ADA);
      return await next(call);
    }],
  });
  const atomic = client.raw.atomic();
  const [older, newer] = [atomic.sub("u/", V1_CODECS), other.raw.atomic().sub("u/", V2_CODECS)];
  await atomic.put("u/a", "{");
  await older.put("a", ADA);
  assert.deepEqual(await older.get("a"), ADA);
  await atomic.delete("u/a");
  isRacing = true;
  await assert.rejects(older.put("a", ADA), { name: "DecodeError", key: codec.utf8.encode("u/a") });
  assert.deepEqual(await newer.get("a"), { ...ADA, role: "member" });
});

test("an undecodable value can be replaced or deleted if no schema codec could have written it", () =>
  withAdapterFixture(async ({ client }) => {
    const encryptingCodec: Codec<string> = {
      encode: (text) => codec.utf8.encode(`v3:${text}`),
      decode: (bytes) => /^v3:(.*)/.exec(codec.utf8.decode(bytes))?.[1] ?? assert.fail("retired key"),
    };
    for (const value of [encryptingCodec, codec.json<string>(), codec.structured<string>()]) {
      for (const unique of [{}, { once: (text: string): string => text }]) {
        const texts = defineCollection({ prefix: "t/", key: codec.utf8, value, unique });
        await client.transaction((txn) => ["t/a", "t/b"].forEach((key) => txn.put(key, "v2:09af:77c1")));
        await client.transaction(async (txn) => {
          await texts.in(txn).put("a", "text");
          await texts.in(txn).delete("b");
        });
        const stored = await texts.in(await client.snapshot()).scan({}).toArray();
        assert.deepEqual(stored, [{ key: "a", value: "text" }]);
      }
    }
  }));

test("writes skip the version check if the codec's schema property is not a Standard Schema", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    for (const schema of [{ type: "record" }, "user.proto", undefined, null]) {
      const value = { ...codec.json<User>(), schema };
      const write = (txn: Transaction): void => txn.sub("u/", { value }).put("a", ADA);
      assert.equal((await countRpcs(() => client.transaction(write)))[1], 1);
    }
  }));

test("put() on an atomic raw view is not applied twice after a lost response", async () => {
  await using cluster = await Playground.start();
  await using other = await connect(cluster);
  const renamed = { name: "Ada Lovelace" };
  await using client = await connect(cluster, {
    interceptors: [(call, next) =>
      next(call).catch(async (error) => {
        await other.raw.atomic().sub("u/", V1_CODECS).update("a", (user) => user && renamed);
        throw error;
      })],
  });
  const users = client.raw.atomic().sub("u/", V1_CODECS);
  cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, fault.resetConnection({ isExecuted: true }));
  const outcome = await users.put("a", ADA).catch((error) => error.kind);
  assert.deepEqual([outcome, await users.get("a")], ["undetermined", renamed]);
});

for (const isExecuted of [false, true]) {
  test(`put() on an atomic raw view succeeds after a lost response (executed: ${isExecuted})`, async () => {
    await using cluster = await Playground.start();
    await using client = await connect(cluster);
    const users = client.raw.atomic().sub("u/", V1_CODECS);
    for (const name of ["new", "changed", "changed"]) {
      cluster.faults.add({ method: "RawCompareAndSwap", times: 2 }, fault.resetConnection({ isExecuted }));
      await users.put("a", { name });
      assert.deepEqual(await users.get("a"), { name });
    }
  });
}

test("batchPut() and load() on an atomic raw view with a schema read and write in batches", async () => {
  await using cluster = await Playground.start();
  const methods: string[] = [];
  await using client = await connect(cluster, {
    observe: (event) =>
      void (event.type === "rpc" && /^Raw/.test(event.method) && methods.push(event.method)),
  });
  const users = client.raw.atomic().sub("u/", V1_CODECS);
  const entries = Array.from({ length: 300 }, (_, i) => [`${i}`, ADA] as const);
  await users.batchPut(entries);
  await users.load(entries);
  assert.deepEqual(methods, ["RawBatchGet", "RawBatchPut", "RawBatchGet", "RawBatchPut"]);
});

test("concurrent atomic puts of one client share their swaps, and the last one wins", async () => {
  await using cluster = await Playground.start();
  await using other = await connect(cluster);
  let swaps = 0;
  await using client = await connect(cluster, {
    interceptors: [async (call, next) => {
      if (call.method === "RawCompareAndSwap" && ++swaps <= 4) {
        await other.raw.atomic().put("u/a", `${swaps}`);
      }
      return await next(call);
    }],
  });
  const users = client.raw.atomic().sub("u/", V1_CODECS);
  await Promise.all(["a", "b", "c"].map((name) => users.put("a", { name })));
  assert.deepEqual([swaps, await users.get("a")], [5, { name: "c" }]);
});

test("a queued atomic put() is unaffected by the failure or cancellation of the others", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const users = client.raw.atomic().sub("u/", V1_CODECS);
  cluster.faults.add({ method: "RawCompareAndSwap", times: 2 }, fault.undeterminedResult());
  const controller = new AbortController();
  const puts = ["a", "b", "c", "d", "e"].map((name) =>
    users.put("a", { name }, { signal: name === "c" ? controller.signal : undefined })
      .then(() => "written", (error) => error.kind ?? error)
  );
  controller.abort("aborted");
  const outcomes = await Promise.all(puts);
  assert.deepEqual(outcomes.toSorted(), ["aborted", "undetermined", "undetermined", "written", "written"]);
  assert.deepEqual(await users.get("a"), { name: "abcde"[outcomes.lastIndexOf("written")] });
});

test("a blind write in a statement or a retried transaction cannot overwrite a newer schema version", () =>
  withAdapterFixture(async ({ client }) => {
    const upgrade = (key: string): Promise<void> =>
      client.transaction((txn) => txn.sub("u/", V2_CODECS).put(key, ADA));
    const inStatement = client.transaction(async (txn) => {
      await upgrade("statement");
      await txn.statement(() => txn.sub("u/", V1_CODECS).put("statement", ADA), { current: true });
    }, { mode: "pessimistic", maxAttempts: 1 });
    await assert.rejects(inStatement, codec.DecodeError);
    for (const [mode, options] of Object.entries(MODES)) {
      let attempts = 0;
      const retried = client.transaction(async (txn) => {
        if (attempts++ === 0) await upgrade(mode);
        txn.sub("u/", V1_CODECS).put(mode, ADA);
      }, { ...options, maxAttempts: 5 });
      await assert.rejects(retried, codec.DecodeError, mode);
    }
  }));

test("update(), insert(), touch() and sweep() of an older release keep a newer schema version", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => {
      txn.sub("u/", V2_CODECS).put("a", ADA);
      newSessions?.in(txn).put("a", ADA, { ttlMs: 3_600_000 });
    });
    const update = client.transaction((txn) => txn.sub("u/", V1_CODECS).update("a", () => ADA));
    await assert.rejects(update, codec.DecodeError);
    await assert.rejects(client.transaction((txn) => txn.sub("u/", V1_CODECS).insert("a", ADA)), {
      kind: "key-exists",
    });
    assert.ok(await client.transaction((txn) => oldSessions?.in(txn).touch("a", { ttlMs: 7_200_000 })));
    await oldSessions?.sweep(client);
    const snapshot = await client.snapshot();
    for (const view of [snapshot.sub("u/", V2_CODECS), newSessions?.in(snapshot)]) {
      assert.deepEqual(await view?.get("a"), { ...ADA, role: "member" });
    }
  }));
