// SPDX-License-Identifier: Apache-2.0
// Raw writes with a schema codec: the version check, and contention on one key.

import assert from "node:assert/strict";
import { codec } from "../../mod.ts";
import { FIRST_SCHEMA, SECOND_SCHEMA, UPGRADES } from "../helpers/user_releases.ts";
import { type Backend, contract } from "./backend.ts";

const V1_CODECS = { key: codec.utf8, value: codec.json(FIRST_SCHEMA) };
const V2_CODECS = { key: codec.utf8, value: codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }) };
const ADA = { name: "Ada" };
const NEWER = 'v2:{"name":"Ada","role":"member"}';
const NEEDS = { needs: ["atomic"] } as const;

export function rawSchemaSuite(backend: Backend): void {
  contract(
    backend,
    "raw writes by key reject a newer schema version only",
    NEEDS,
    async ({ client, prefix }) => {
      for (const root of [client.raw.sub(prefix), client.raw.atomic().sub(prefix)]) {
        const texts = root.sub("u/", { key: codec.utf8, value: codec.utf8 });
        const older = root.sub("u/", V1_CODECS);
        const writes: Record<string, (key: string) => Promise<unknown>> = {
          put: (key) => older.put(key, ADA),
          batchPut: (key) => older.batchPut([["a", { name: "first" }], ["a", ADA], [key, ADA]]),
          load: (key) => older.load([["a", ADA], [key, ADA]]),
          delete: (key) => older.delete(key),
          batchDelete: (key) => older.batchDelete(["a", key]),
        };
        for (const [name, write] of Object.entries(writes)) {
          await texts.batchPut([["a", "{}"], ["invalid", "{"], ["newer", NEWER]]);
          const key = codec.utf8.encode(`${prefix}u/newer`);
          await assert.rejects(
            write("newer"),
            { name: "DecodeError", key },
            `${name} replaced a newer version`,
          );
          assert.deepEqual([await texts.get("a"), await texts.get("newer")], ["{}", NEWER]);
          for (const key of ["a", "invalid", "missing"]) {
            await write(key);
            assert.deepEqual(await older.get(key), /delete/i.test(name) ? undefined : ADA);
          }
        }
        await older.deleteRange({});
        assert.equal(await texts.get("newer"), undefined);
      }
    },
  );

  contract(
    backend,
    "conditional raw writes keep a newer schema version",
    NEEDS,
    async ({ client, prefix }) => {
      const [older, newer] = [
        client.raw.atomic().sub(prefix, V1_CODECS),
        client.raw.atomic().sub(prefix, V2_CODECS),
      ];
      await newer.put("a", ADA);
      await assert.rejects(older.update("a", () => ADA), codec.DecodeError);
      await assert.rejects(older.putIfAbsent("a", ADA), codec.DecodeError);
      const swap = { expect: { ...ADA, role: "member" }, value: ADA };
      await assert.rejects(older.compareAndSwap("a", swap), codec.DecodeError);
      assert.equal(await client.raw.sub(prefix, { value: codec.utf8 }).get("a"), NEWER);
    },
  );

  for (const count of [1, 16]) {
    const title = `256 atomic puts with a schema on one key all succeed (clients: ${count})`;
    contract(backend, title, NEEDS, async ({ client, connect, prefix }) => {
      const clients = await Promise.all(Array.from({ length: count }, () => connect()));
      const names = Array.from({ length: 256 / count }, (_, i) => `${i}`);
      await Promise.all(
        clients.flatMap((writer) =>
          names.map((name) =>
            writer.with({ timeoutMs: 60_000 }).raw.atomic().sub(prefix, V1_CODECS).put("a", { name })
          )
        ),
      );
      assert.deepEqual(await client.raw.sub(prefix, V1_CODECS).get("a"), { name: names.at(-1) });
    });
  }

  contract(backend, "a queued atomic put is not superseded by an older version", NEEDS, async (fixture) => {
    const root = fixture.client.raw.atomic().sub(fixture.prefix);
    const puts = [V1_CODECS, V2_CODECS, V1_CODECS].map((codecs) => root.sub("", codecs).put("a", ADA));
    await Promise.allSettled(puts);
    await puts[1];
    assert.equal(await root.sub("", { value: codec.utf8 }).get("a"), NEWER);
    const results = await Promise.allSettled(
      [V2_CODECS, V1_CODECS, V2_CODECS].map((codecs) => root.sub("", codecs).put("a", ADA)),
    );
    assert.deepEqual(results.map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  });

  contract(backend, "writes with a schema set their TTL", { needs: ["atomic", "ttl"] }, async (fixture) => {
    const users = fixture.client.raw.atomic().sub(fixture.prefix, V2_CODECS);
    await Promise.all([0, 0, 1_000].map((ttlSeconds) => users.put("a", ADA, { ttlSeconds })));
    await users.batchPut([{ key: "b", value: ADA, ttlSeconds: 1_000 }, ["c", ADA]]);
    const expiring = (): Promise<boolean[]> =>
      Promise.all(["a", "b", "c"].map(async (key) => Number.isFinite(await users.ttl(key))));
    assert.deepEqual(await expiring(), [true, true, false]);
    // touch() keeps the stored bytes, so an older release may call it.
    await users.sub("", V1_CODECS).touch("c", 1_000);
    assert.deepEqual([await expiring(), await users.get("c")], [[true, true, true], {
      ...ADA,
      role: "member",
    }]);
  });
}
