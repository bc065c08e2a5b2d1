// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type Codec, codec, type Transaction } from "../../../mod.ts";
import { defineCollection, type TransactionRunner, UniqueIndexError } from "../../../src/collection/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";
import { schemaOf } from "../../helpers/function_schema.ts";
import {
  entriesOf,
  FIRST_SCHEMA,
  normalize,
  SECOND_SCHEMA,
  storedEntries,
  UPGRADES,
  type User,
  usersWith,
  type UserWriter,
} from "../../helpers/user_releases.ts";

const JSON_CODEC = codec.json<User>();
const MODES = ["optimistic", "pessimistic"] as const;
const ADA = { name: " Ada ", email: "Ada@x" };
const UNIQUE_INDEX_ERROR = { name: "UniqueIndexError", message: /reindex\(\)/ };

function mappingCodec(
  inner: Codec<User>,
  read: (user: User) => User,
  write = (user: User): User => user,
): Codec<User> {
  return { encode: (user) => inner.encode(write(user)), decode: (bytes) => read(inner.decode(bytes)) };
}

function xorCodec(inner: Codec<User>): Codec<User> {
  const flip = (bytes: Uint8Array): Uint8Array => bytes.map((byte) => byte ^ 0xaa);
  return { encode: (user) => flip(inner.encode(user)), decode: (bytes) => inner.decode(flip(bytes)) };
}

function saltedCodec(inner: Codec<User>): Codec<User> {
  let salt = 0;
  return {
    encode: (user) => Uint8Array.of(salt++, ...inner.encode(user)),
    decode: (bytes) => inner.decode(bytes.subarray(1)),
  };
}

const reverseEmail = (user: User): User => ({
  ...user,
  email: user.email && [...user.email].reverse().join(""),
});
const NORMALIZING = mappingCodec(JSON_CODEC, normalize);
const CHANGES: Record<string, [from: Codec<User>, to: Codec<User>]> = {
  "JSON to a schema": [JSON_CODEC, codec.json(SECOND_SCHEMA)],
  "JSON to version 2": [JSON_CODEC, codec.json(SECOND_SCHEMA, { upgrades: UPGRADES })],
  "JSON to a custom codec": [JSON_CODEC, NORMALIZING],
  "JSON to a custom codec that drops a field": [
    JSON_CODEC,
    mappingCodec(JSON_CODEC, ({ name }) => ({ name })),
  ],
  "a custom codec to a schema": [NORMALIZING, codec.json(FIRST_SCHEMA)],
  "a custom codec to JSON": [NORMALIZING, JSON_CODEC],
  "one binary codec to another": [xorCodec(JSON_CODEC), xorCodec(NORMALIZING)],
  "one randomized codec to another": [saltedCodec(JSON_CODEC), saltedCodec(NORMALIZING)],
  "a binary codec to one that reads the same bytes differently": [
    xorCodec(JSON_CODEC),
    xorCodec(mappingCodec(JSON_CODEC, reverseEmail, reverseEmail)),
  ],
};

for (const [change, [from, to]] of Object.entries(CHANGES)) {
  test(`after a codec change from ${change}, every write leaves the index entries consistent with the record`, () =>
    withAdapterFixture(async ({ client }) => {
      const [before, after] = [usersWith(from), usersWith(to)];
      for (const mode of MODES) {
        for (const action of ["put", "update", "delete", "reindex", "migrate"] as const) {
          const within = `${mode}/${action}/`;
          await client.transaction((txn) => before.in(txn.sub(within)).put("ada", ADA));
          if (action === "reindex" || action === "migrate") await after[action](client, { within });
          await client.transaction(async (txn) => {
            const items = after.in(txn.sub(within));
            if (action === "put") await items.put("ada", { ...ADA, role: "admin" });
            if (action === "update") await items.update("ada", (user) => user && { ...user, email: "New@x" });
            if (action === "delete") await items.delete("ada");
          }, { mode });
          const view = (await client.snapshot()).sub(within);
          const ada = await after.in(view).get("ada");
          assert.deepEqual(
            await storedEntries(view),
            ada ? entriesOf("ada", ada) : [],
            `${within}: wrong index entries`,
          );
          if (ada?.email === undefined) continue;
          const copy = client.transaction((txn) => after.in(txn.sub(within)).put("eve", ada), { mode });
          await assert.rejects(copy, UniqueIndexError);
        }
      }
    }));
}

const REJECTIONS: Record<string, [from: Codec<User>, to: Codec<User>]> = {
  "a schema": [JSON_CODEC, codec.json(SECOND_SCHEMA)],
  "a custom codec": [JSON_CODEC, NORMALIZING],
  "a binary codec": [xorCodec(JSON_CODEC), xorCodec(NORMALIZING)],
  "a codec of another format": [xorCodec(JSON_CODEC), JSON_CODEC],
};

for (const [name, [from, to]] of Object.entries(REJECTIONS)) {
  test(`a record that ${name} rejects keeps its unique value until it is replaced or deleted`, () =>
    withAdapterFixture(async ({ client }) => {
      const after = usersWith(to);
      const eve = { name: "Eve", email: "a@x", role: "admin" };
      await client.transaction(async (txn) => {
        for (const key of ["a", "b"]) await usersWith(from).in(txn).put(key, { name: "", email: `${key}@x` });
      });
      for (const job of ["reindex", "migrate"] as const) {
        const { removed, skipped } = await after[job](client);
        assert.equal(removed, 0, "entries of a live record were removed");
        assert.deepEqual(skipped?.map(({ key }) => key), ["a", "b"]);
      }
      await client.transaction(async (txn) => {
        await assert.rejects(after.in(txn).put("eve", eve), UniqueIndexError);
        await after.in(txn).delete("a");
        await after.in(txn).put("b", { ...eve, email: "other@x" });
        await after.in(txn).put("eve", eve);
      });
      assert.deepEqual(
        await storedEntries(await client.snapshot()),
        [...entriesOf("b", { ...eve, email: "other@x" }), ...entriesOf("eve", eve)].sort(),
      );
    }));
}

test("a delete removes index entries that reindex() created with an intermediate schema", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => usersWith(JSON_CODEC).in(txn).put("ada", ADA));
    await usersWith(codec.json(SECOND_SCHEMA)).reindex(client);
    const upgrades = [(user: User): User => ({ ...user, role: "guest", email: `3.${user.email}` })];
    await client.transaction((txn) =>
      usersWith(codec.json(FIRST_SCHEMA, { upgrades })).in(txn).delete("ada")
    );
    assert.deepEqual(await storedEntries(await client.snapshot()), []);
  }));

test("a pessimistic delete removes index entries that another release wrote after the transaction began", () =>
  withAdapterFixture(async ({ client }) => {
    await using txn = await client.begin({ mode: "pessimistic" });
    await client.transaction((other) => usersWith(xorCodec(JSON_CODEC)).in(other).put("ada", ADA));
    await usersWith(xorCodec(NORMALIZING)).in(txn).delete("ada");
    await txn.commit();
    assert.deepEqual(await storedEntries(await client.snapshot()), []);
  }));

test("reindex() conflicts with a concurrent delete by a release whose codec yields different index entries", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => txn.put("user/ada", JSON.stringify(ADA)));
    await client.transaction((txn) => txn.put("user/bob", '{"name":"Bob"}'));
    let races = 0;
    const racingRunner: TransactionRunner = {
      snapshot: (options) => client.snapshot(options),
      transaction: (body, options) =>
        client.transaction(async (txn) => {
          assert.deepEqual(
            await storedEntries(txn).then((items) => items.filter((item) => /ada$/.test(item))),
            [],
          );
          const result = await body(txn);
          if (races++ === 0) {
            await client.transaction((other) => usersWith(JSON_CODEC).in(other).delete("ada"));
          }
          return result;
        }, options),
    };
    assert.deepEqual(await usersWith(NORMALIZING).reindex(racingRunner), {
      entries: 1,
      added: 2,
      removed: 0,
    });
  }));

for (const mode of MODES) {
  test(`exactly one of two concurrent writes claims the unique value of an orphaned index entry (${mode})`, () =>
    withAdapterFixture(async ({ client }) => {
      const users = usersWith(JSON_CODEC);
      await client.transaction((txn) => users.in(txn).put("ada", ADA));
      await client.transaction((txn) => txn.delete("user/ada"));
      await client.transaction(async (txn) => {
        const results = await Promise.allSettled(["b", "c"].map((key) => users.in(txn).put(key, ADA)));
        assert.deepEqual(results.map(({ status }) => status), ["fulfilled", "rejected"]);
      }, { mode });
      assert.equal((await users.in(await client.snapshot()).byEmail.get("Ada@x"))?.key, "b");
    }));
}

test("a release cannot claim a unique value that another release's codec derives from a live record", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => usersWith(NORMALIZING).in(txn).put("ada", ADA));
    const eve = { name: "Eve", email: "ada@x" };
    await assert.rejects(
      client.transaction((txn) => usersWith(JSON_CODEC).in(txn).put("eve", eve)),
      UniqueIndexError,
    );
  }));

const DEFAULTING = mappingCodec(JSON_CODEC, (user) => ({ email: `${user.name}@x`, ...user }));
const WITHOUT_DEFAULT: Record<string, [from: Codec<User>, to: Codec<User>]> = {
  "JSON": [DEFAULTING, JSON_CODEC],
  "a schema": [DEFAULTING, codec.json(FIRST_SCHEMA)],
  "a binary codec": [xorCodec(DEFAULTING), xorCodec(JSON_CODEC)],
  "a randomized codec": [saltedCodec(DEFAULTING), saltedCodec(JSON_CODEC)],
};

for (const [name, [from, to]] of Object.entries(WITHOUT_DEFAULT)) {
  test(`after switching to ${name} without the default, a defaulted unique value stays reserved until a delete or reindex()`, () =>
    withAdapterFixture(async ({ client }) => {
      const eve = { name: "Eve", email: "ada@x" };
      for (const mode of MODES) {
        for (const action of ["none", "put", "update", "delete", "reinsert"] as const) {
          const within = `${mode}/${action}/`;
          const write = (body: (items: UserWriter) => Promise<unknown>): Promise<unknown> =>
            client.transaction((txn) => body(writerOf(to, txn.sub(within))), { mode });
          await client.transaction((txn) => writerOf(from, txn.sub(within)).put("ada", { name: "ada" }));
          await write(async (items) => {
            if (action === "delete" || action === "reinsert") await items.delete("ada");
            if (action === "put" || action === "reinsert") await items.put("ada", { name: "ada" });
            if (action === "update") await items.update("ada", (user) => user && { ...user, visits: 1 });
            assert.equal(await items.byEmail.get("ada@x"), undefined);
          });
          if (action !== "delete") {
            await assert.rejects(write((items) => items.put("eve", eve)), UNIQUE_INDEX_ERROR);
            await usersWith(to).reindex(client, { within });
          }
          await write((items) => items.put("eve", eve));
          await client.transaction((txn) => writerOf(from, txn.sub(within)).delete("ada"));
          await write(async (items) => {
            assert.equal((await items.byEmail.get("ada@x"))?.key, "eve");
            await assert.rejects(items.put("copy", eve), {
              name: "UniqueIndexError",
              message: /same value$/,
            });
          });
        }
      }
    }));
}

test("the previous release cannot claim a unique value that a downgrade omitted from the stored record", () =>
  withAdapterFixture(async ({ client }) => {
    const next = usersWith(codec.json(FIRST_SCHEMA, {
      upgrades: [(user: User): User => ({ ...user, email: user.email ?? `${user.name}@x` })],
      downgrade: ({ name }) => ({ name }),
    }));
    await client.transaction((txn) => next.in(txn).put("ada", { name: "ada", email: "ada@x" }));
    const eve = { name: "Eve", email: "ada@x" };
    for (const value of [JSON_CODEC, codec.json(FIRST_SCHEMA)]) {
      await assert.rejects(
        client.transaction((txn) => writerOf(value, txn).put("eve", eve)),
        UniqueIndexError,
      );
    }
    assert.equal((await next.in(await client.snapshot()).byEmail.get("ada@x"))?.key, "ada");
  }));

test("after an interrupted reindex(), a record keeps the unique values of both releases", () =>
  withAdapterFixture(async ({ client }) => {
    const releases = [xorCodec(JSON_CODEC), xorCodec(NORMALIZING)] as const;
    await client.transaction((txn) => writerOf(releases[0], txn).put("ada", ADA));
    const onProgress = (): never => assert.fail("crashed");
    await assert.rejects(usersWith(releases[1]).reindex(client, { onProgress }), /crashed/);
    for (const value of releases) {
      for (const email of ["Ada@x", "ada@x"]) {
        const write = client.transaction((txn) => writerOf(value, txn).put("eve", { name: "Eve", email }));
        await assert.rejects(write, UniqueIndexError);
      }
    }
  }));

function writerOf(value: Codec<User>, txn: Transaction): UserWriter {
  return usersWith(value).in(txn);
}

test("replacing a stale unique entry conflicts with a concurrent write that restores the value", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => writerOf(DEFAULTING, txn).put("ada", { name: "ada" }));
    await client.transaction((txn) => writerOf(JSON_CODEC, txn).delete("ada"));
    await using txn = await client.begin();
    await writerOf(JSON_CODEC, txn).put("eve", { name: "Eve", email: "ada@x" });
    await client.transaction((other) =>
      writerOf(JSON_CODEC, other).put("ada", { name: "ada", email: "ada@x" })
    );
    await assert.rejects(txn.commit(), { kind: "write-conflict" });
  }));

test("a live record keeps a stored unique value that the codec strips or the index function rejects", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => writerOf(JSON_CODEC, txn).put("ada", ADA));
    const strip = (user: User): User => user.name === "Eve" ? user : { name: user.name };
    const byEmail = (user: User): string | undefined => user.name === "Eve" ? user.email : assert.fail();
    const strict = defineCollection({
      prefix: "user/",
      key: codec.utf8,
      value: JSON_CODEC,
      unique: { byEmail },
    });
    const eve = { ...ADA, name: "Eve" };
    await client.transaction(async (txn) => {
      for (const value of [mappingCodec(JSON_CODEC, strip), codec.json(schemaOf(strip))]) {
        await assert.rejects(writerOf(value, txn).put("eve", eve), UniqueIndexError);
      }
      await assert.rejects(strict.in(txn).put("eve", eve), UniqueIndexError);
    });
  }));

test("after normalization is removed from a codec, only a delete frees the old unique value if the index is too large to scan", () =>
  withAdapterFixture(async ({ client }) => {
    await fillEmailIndex(client);
    for (const [i, next] of [{ name: "A" }, { name: "A", email: "new@x" }, undefined].entries()) {
      await client.transaction((txn) =>
        writerOf(NORMALIZING, txn).put(`a${i}`, { name: "A", email: `A${i}@x` })
      );
      await client.transaction(async (txn) => {
        const items = writerOf(JSON_CODEC, txn);
        const reuse = (): Promise<void> => items.put(`b${i}`, { name: "B", email: `a${i}@x` });
        if (next !== undefined) {
          await items.put(`a${i}`, next);
          await assert.rejects(reuse, UNIQUE_INDEX_ERROR);
        }
        await items.delete(`a${i}`);
        assert.equal(await items.byEmail.get(`a${i}@x`), undefined);
        await reuse();
        assert.equal((await items.byEmail.get(`a${i}@x`))?.key, `b${i}`);
      });
    }
  }));

test("two writes of a pipelined transaction cannot both claim an orphaned unique value across a flush", async () => {
  let gate: Promise<void> | undefined;
  const responsePaused = Promise.withResolvers<void>();
  await withAdapterFixture(async ({ client }) => {
    const users = usersWith(JSON_CODEC);
    await client.transaction((txn) => users.in(txn).put("ada", ADA));
    await client.transaction((txn) => txn.delete("user/ada"));
    await client.transaction(async (txn) => {
      const release = Promise.withResolvers<void>();
      gate = release.promise;
      const delayedPut = users.in(txn).put("b", ADA);
      await responsePaused.promise;
      await users.in(txn).put("c", ADA);
      await txn.ready();
      release.resolve();
      await assert.rejects(delayedPut, UniqueIndexError);
    }, { pipelined: { flushBytes: 1 } });
    assert.deepEqual(
      await storedEntries(await client.snapshot()).then((items) => items[0]),
      "byEmail Ada@x c",
    );
  }, {
    interceptors: [async (call, next) => {
      const response = await next(call);
      const wait = gate;
      gate = undefined;
      if (wait !== undefined) responsePaused.resolve();
      await wait;
      return response;
    }],
  });
});

test("a record whose normalized unique value is a duplicate keeps its old index entry, and put() is rejected", () =>
  withAdapterFixture(async ({ client }) => {
    const after = usersWith(codec.json(SECOND_SCHEMA));
    await client.transaction(async (txn) => {
      await usersWith(JSON_CODEC).in(txn).put("ada", ADA);
      await after.in(txn).put("eve", { name: "Eve", email: "ada@x" });
    });
    await assert.rejects(after.reindex(client), UniqueIndexError);
    await assert.rejects(client.transaction((txn) => after.in(txn).put("ada", ADA)), UniqueIndexError);
    assert.deepEqual(await after.in(await client.snapshot()).byEmail.scanKeys({}).toArray(), ["ada", "eve"]);
  }));

test("a release never overwrites or deletes a record with a newer schema version", () =>
  withAdapterFixture(async ({ client }) => {
    const second = usersWith(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }));
    await client.transaction((txn) => second.in(txn).put("ada", ADA));
    const stored = await (await client.snapshot()).scan({}).toArray();
    const first = codec.json(FIRST_SCHEMA);
    const unindexed = defineCollection({ prefix: "user/", key: codec.utf8, value: first });
    await client.transaction(async (txn) => {
      for (
        const items of [
          ...[first, JSON_CODEC, NORMALIZING].map((item) => usersWith(item).in(txn)),
          unindexed.in(txn),
        ]
      ) {
        for (
          const write of [
            () => items.put("ada", ADA),
            () => items.update("ada", () => ADA),
            () => items.delete("ada"),
          ]
        ) {
          await assert.rejects(
            write,
            { name: "DecodeError", key: codec.utf8.encode("user/ada") },
            "a newer version was overwritten",
          );
        }
      }
    });
    assert.match((await usersWith(first).migrate(client)).skipped[0]?.reason ?? "", /version 2.*up to 1/);
    assert.deepEqual(await (await client.snapshot()).scan({}).toArray(), stored);
  }));

test("a release whose codec wraps a schema codec does not overwrite a record with a newer schema version", () =>
  withAdapterFixture(async ({ client }) => {
    const second = usersWith(xorCodec(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES })));
    await client.transaction((txn) => second.in(txn).put("ada", ADA));
    await client.transaction(async (txn) => {
      const first = usersWith(xorCodec(codec.json(FIRST_SCHEMA))).in(txn);
      await assert.rejects(first.put("ada", ADA), codec.DecodeError);
      await assert.rejects(first.delete("ada"), codec.DecodeError);
    });
  }));

test("values that resemble a version header can be replaced and deleted", () =>
  withAdapterFixture(async ({ client }) => {
    for (const value of [codec.utf8, codec.json<string>(), codec.json(schemaOf((text: string) => text))]) {
      const texts = defineCollection({
        prefix: "t/",
        key: codec.utf8,
        value,
        unique: { once: (text) => text },
      });
      for (const text of ['v2:"a"', "v9:{}"]) await client.transaction((txn) => texts.in(txn).put("a", text));
      assert.equal(await texts.in(await client.snapshot()).get("a"), "v9:{}");
      await client.transaction((txn) => texts.in(txn).delete("a"));
      assert.equal(await (await client.snapshot()).count({}), 0);
    }
  }));

test("with opaque codecs and a large index, writes succeed and a delete frees the previous unique value", () =>
  withAdapterFixture(async ({ client }) => {
    await fillEmailIndex(client);
    const before = usersWith(saltedCodec(JSON_CODEC));
    const after = usersWith(saltedCodec(mappingCodec(JSON_CODEC, reverseEmail, reverseEmail)));
    await client.transaction(async (txn) => {
      for (const key of ["a", "b", "c"]) await before.in(txn).put(key, { name: "N", email: `${key}@x` });
    });
    await client.transaction(async (txn) => {
      const items = after.in(txn);
      await items.delete("a");
      await items.put("b", { name: "N", email: "other@x" });
      await items.put("c", { name: "N" });
      for (const key of ["b", "c"]) {
        await assert.rejects(items.put("new", { name: "N", email: `${key}@x` }), UNIQUE_INDEX_ERROR);
        await items.delete(key);
      }
      for (const key of ["a", "b", "c"]) {
        await items.put(`new-${key}`, { name: "N", email: `${key}@x` });
        assert.equal((await items.byEmail.get(`${key}@x`))?.key, `new-${key}`);
      }
    });
  }));

test("a write that cannot locate its old entry in a large index is rejected, unless the stored value is undecodable", () =>
  withAdapterFixture(async ({ client }) => {
    await fillEmailIndex(client);
    const after = usersWith(xorCodec(NORMALIZING));
    await client.transaction(async (txn) => {
      const before = usersWith(xorCodec(JSON_CODEC)).in(txn);
      await before.put("ada", ADA);
      await before.put("bad", { name: "", email: "bad@x" });
      await usersWith(JSON_CODEC).in(txn).put("json", { name: "J", email: "Json@x" });
      txn.put("user/unindexed", '{"name":"U","email":"U@x"}');
    });
    await client.transaction(async (txn) => {
      await assert.rejects(after.in(txn).delete("ada"), {
        kind: "misuse",
        message: /"byEmail".*migrate\(\)/,
      });
      await after.in(txn).delete("bad");
      await usersWith(NORMALIZING).in(txn).delete("json");
      await usersWith(codec.json(SECOND_SCHEMA)).in(txn).delete("unindexed");
    });
    const { byEmail } = after.in(await client.snapshot());
    assert.deepEqual(await byEmail.scanKeys({ start: ["A"] }).toArray(), ["ada"]);
  }));

function fillEmailIndex(client: Client): Promise<void> {
  return client.transaction((txn) => {
    const index = txn.sub("index/user/", { key: codec.tuple() });
    for (let i = 0; i <= 10_000; i++) index.put(["byEmail", `${i}`], `\x01u${i}`);
  });
}

test("with a schema, put() takes one read and update() takes two if the index entries are unchanged", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    const users = usersWith(codec.json(SECOND_SCHEMA));
    const put = (): Promise<void> => client.transaction((txn) => users.in(txn).put("bob", { name: "Bob" }));
    assert.deepEqual([(await countRpcs(put))[1], (await countRpcs(put))[1]], [2, 2]);
    const update = (): Promise<unknown> =>
      client.transaction((txn) => users.in(txn).update("bob", (user) => user && { ...user, visits: 1 }));
    assert.equal((await countRpcs(update))[1], 3);
  }));

test("after reverting to a plain codec, update() restores the unique index entry of an unchanged value", () =>
  withAdapterFixture(async ({ client }) => {
    const [normalizing, plain] = [usersWith(NORMALIZING), usersWith(JSON_CODEC)];
    await client.transaction((txn) => plain.in(txn).put("ada", ADA));
    await normalizing.reindex(client);
    await client.transaction((txn) =>
      plain.in(txn).update("ada", (user) => user && { ...user, name: "Ada" })
    );
    await assert.rejects(client.transaction((txn) => plain.in(txn).put("eve", ADA)), UniqueIndexError);
    const entries = await storedEntries(await client.snapshot());
    assert.deepEqual(entries.filter((entry) => entry.startsWith("byEmail")), ["byEmail Ada@x ada"]);
  }));

test("a record that predates a random default of an indexed field can be written", () =>
  withAdapterFixture(async ({ client }) => {
    let next = 0;
    const users = usersWith(codec.json(schemaOf((user: User): User => {
      assert.ok(next < 100, "the write does not terminate");
      return { ...user, email: user.email ?? `${next++}` };
    })));
    await client.transaction(async (txn) => {
      for (const key of ["a", "b", "c"]) await writerOf(JSON_CODEC, txn).put(key, { name: "N" });
    });
    await client.transaction(async (txn) => {
      await users.in(txn).put("a", { name: "A" });
      await users.in(txn).update("b", (user) => user);
      await users.in(txn).delete("c");
    });
    const view = await client.snapshot();
    const records = await users.in(view).scan({}).toArray();
    assert.deepEqual(records.map(({ key }) => key), ["a", "b"]);
    assert.deepEqual(
      await storedEntries(view),
      records.flatMap(({ key, value }) => entriesOf(key, value)).sort(),
    );
  }));

test("an invalid record of the current version can be deleted through a wrapper of the schema codec", () =>
  withAdapterFixture(async ({ client }) => {
    const value = mappingCodec(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }), (user) => user);
    await client.transaction((txn) => txn.put("user/a", 'v2:{"name":""}'));
    await client.transaction((txn) => writerOf(value, txn).delete("a"));
    assert.equal(await (await client.snapshot()).count({}), 0);
  }));
