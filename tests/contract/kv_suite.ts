// SPDX-License-Identifier: Apache-2.0
// The Deno KV API under concurrency and lost responses.

import assert from "node:assert/strict";
import type { Client } from "../../mod.ts";
import { type Kv, type KvKey, KvU64, openKv } from "../../src/kv/mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract } from "./backend.ts";

function open(client: Client, prefix: string): Kv {
  return openKv(client, { prefix: `${prefix}kv/`, sweepEveryMs: 0 });
}

async function keysOf(kv: Kv, prefix: KvKey): Promise<KvKey[]> {
  const keys: KvKey[] = [];
  for await (const { key } of kv.list({ prefix }, { batchSize: 2 })) keys.push(key);
  return keys;
}

export function kvSuite(backend: Backend): void {
  contract(backend, "KV lists keys of every type in order", {}, async ({ client, prefix }) => {
    using kv = open(client, prefix);
    const parts = [new Uint8Array([1]), "", "a", "b\0", -5n, 0n, 2n ** 70n, -1.5, 0, 3, false, true];
    const write = kv.atomic();
    for (const part of parts.toReversed()) write.set(["p", part], part);
    assert.ok((await write.commit()).ok);
    assert.deepEqual(await keysOf(kv, ["p"]), parts.map((part) => ["p", part]));
    assert.deepEqual(await keysOf(kv, ["p", "a"]), []);
    const [first, missingEntry] = await kv.getMany([["p", 0], ["p", 0n, "x"]]);
    assert.deepEqual([first.value, missingEntry.value], [0, null]);
    const list = kv.list({ start: ["p", "a"], end: ["p", 1] }, { limit: 3, reverse: true });
    assert.deepEqual([(await list.next()).value?.value, (await list.next()).value?.value], [0, -1.5]);
    const resumedList = kv.list({ start: ["p", "a"], end: ["p", 1] }, { cursor: list.cursor, reverse: true });
    assert.equal((await resumedList.next()).value?.value, 2n ** 70n);
  });

  contract(
    backend,
    "concurrent KV sum mutations lose no update and get increasing versionstamps",
    {},
    async ({ client, prefix, connect }) => {
      const databases = [open(client, prefix), open(await connect(), prefix), open(client, prefix)];
      const versionstamps: string[] = [];
      await Promise.all(databases.map(async (kv) => {
        for (let i = 0; i < 5; i++) {
          const result = await kv.atomic().sum(["n"], 2n).set(["log", kv.commitVersionstamp()], i).commit();
          assert.ok(result.ok);
          versionstamps.push(result.versionstamp);
        }
      }));
      const [kv] = databases;
      assert.ok(kv !== undefined);
      const sum = await kv.get<KvU64>(["n"]);
      assert.deepEqual([sum.value?.value, sum.versionstamp], [30n, versionstamps.toSorted().at(-1)]);
      assert.deepEqual(
        await keysOf(kv, ["log"]),
        versionstamps.toSorted().map((versionstamp) => ["log", versionstamp]),
      );
      for (const database of databases) database.close();
    },
  );

  contract(
    backend,
    "KV versionstamps increase per key when clients write overlapping pairs of keys",
    {},
    async ({ prefix, connect }) => {
      const keys = [["a"], ["b"], ["c"], ["d"]];
      const versionstamps = new Map<string, string[]>();
      await Promise.all(Array.from({ length: 6 }, async (_, caller) => {
        using kv = open(await connect(), prefix);
        for (let i = 0; i < 8; i++) {
          const pair = [keys[(caller + i) % 4], keys[(caller + i + 1 + caller % 3) % 4]] as KvKey[];
          assert.ok((await pair.reduce((write, key) => write.sum(key, 1n), kv.atomic()).commit()).ok);
          for (const { key: [name], value, versionstamp } of await kv.getMany<KvU64[]>(keys)) {
            const byValue = versionstamps.get(name as string) ?? [];
            if (value !== null) byValue[Number(value.value)] = versionstamp;
            versionstamps.set(name as string, byValue);
          }
        }
      }));
      for (const byValue of versionstamps.values()) {
        assert.deepEqual(Object.values(byValue), Object.values(byValue).sort());
      }
    },
  );

  contract(
    backend,
    "only one of several KV commits that check the same entry succeeds",
    {},
    async ({ client, prefix }) => {
      using kv = open(client, prefix);
      const absentCheck = { key: ["seat"], versionstamp: null };
      const results = await Promise.all(
        [1, 2, 3, 4].map((clientId) =>
          kv.atomic().check(absentCheck).set(["by", clientId], clientId).set(["seat"], clientId).commit()
        ),
      );
      assert.equal(results.filter(({ ok }) => ok).length, 1);
      const { value } = await kv.get(["seat"]);
      assert.deepEqual(await keysOf(kv, ["by"]), [["by", value]]);
      // A key that is checked but not written is also protected from concurrent writes.
      const seat = await kv.get(["seat"]);
      const checkedCommit = kv.atomic().check(seat).set(["x"], 1).commit();
      const other = kv.set(["seat"], "taken");
      const [{ ok }, setResult] = await Promise.all([checkedCommit, other]);
      const x = await kv.get(["x"]);
      assert.equal(x.value, ok ? 1 : null);
      assert.equal((await kv.get(["seat"])).versionstamp, setResult.versionstamp);
    },
  );

  contract(
    backend,
    "concurrent KV writes to one key apply in call order, each with its own result",
    {},
    async ({ client, prefix }) => {
      using kv = open(client, prefix);
      const add = () => kv.atomic().sum(["n"], 1n).set(["log", kv.commitVersionstamp()], 0).commit();
      const before = [add(), add()];
      const staleResult = kv.atomic().check({ key: ["n"], versionstamp: null }).delete(["n"]).commit();
      const rejection = assert.rejects(kv.atomic().set(["n"], "text").sum(["n"], 1n).commit(), TypeError);
      const versionstamps = (await Promise.all([...before, add(), add()])).map((result) =>
        result.ok && result.versionstamp
      );
      await rejection;
      assert.deepEqual(await staleResult, { ok: false });
      assert.deepEqual(await keysOf(kv, ["log"]), versionstamps.map((versionstamp) => ["log", versionstamp]));
      assert.deepEqual(await kv.get(["n"]), {
        key: ["n"],
        value: new KvU64(4n),
        versionstamp: versionstamps[3],
      });
    },
  );

  contract(
    backend,
    "a KV set-if-absent succeeds for only one of two clients",
    {},
    async ({ client, prefix, connect }) => {
      using first = open(client, prefix);
      using other = open(await connect(), prefix);
      const claim = async (kv: Kv, clientId: number): Promise<boolean> =>
        (await kv.atomic().check({ key: ["seat"], versionstamp: null }).set(["seat"], clientId).set([
          "by",
          clientId,
        ], 0)
          .commit()).ok;
      const outcomes = await Promise.all([first, other].map(claim));
      assert.equal(await claim(first, 2), false);
      assert.deepEqual(outcomes.toSorted(), [false, true]);
      assert.deepEqual(await keysOf(first, ["by"]), [["by", outcomes.indexOf(true)]]);
      await other.delete(["seat"]);
      assert.equal(await claim(first, 3), true);
    },
  );

  contract(
    backend,
    "KV checks prevent write skew between clients",
    {},
    async ({ client, prefix, connect }) => {
      using first = open(client, prefix);
      using other = open(await connect(), prefix);
      for (let round = 0; round < 3; round++) {
        const results = await Promise.all(
          [first, other].map((kv, clientId) =>
            kv.atomic().check({ key: [round, 1 - clientId], versionstamp: null }).set([round, clientId], 0)
              .commit()
          ),
        );
        assert.equal(results.filter(({ ok }) => ok).length, 1);
      }
    },
  );

  contract(backend, "entries of a KV database expire", {}, async ({ client, prefix }) => {
    using kv = open(client, prefix);
    await kv.set(["a"], 1, { expireIn: 200 });
    await kv.set(["b"], 1, { expireIn: 3_600_000 });
    assert.equal((await kv.get(["b"])).value, 1);
    await until(async () => (await kv.get(["a"])).value === null, "the entry has expired");
    assert.deepEqual(await keysOf(kv, []), [["b"]]);
    assert.ok((await kv.atomic().check({ key: ["a"], versionstamp: null }).set(["a"], 2).commit()).ok);
  });

  contract(
    backend,
    "a KV queue message is delivered to one listener and redelivered on failure",
    {},
    async ({ client, prefix }) => {
      const messages: unknown[] = [];
      const databases = [open(client, prefix), open(client, prefix)];
      const [kv] = databases;
      assert.ok(kv !== undefined);
      const listeners = databases.map((database) =>
        database.listenQueue((value) => {
          messages.push(value);
          if (value === "bad" || messages.filter((first) => first === "twice").length === 1) {
            throw new Error("no");
          }
        })
      );
      await kv.atomic().set(["order"], 1).enqueue({ order: 1 }).commit();
      await until(() => messages.length === 1, "the first message");
      await kv.enqueue("bad", { backoffSchedule: [1], keysIfUndelivered: [["undelivered"]] });
      await until(
        async () => (await kv.get(["undelivered"])).value === "bad",
        "the message is undeliverable",
      );
      await kv.enqueue("twice", { delay: 10, backoffSchedule: [1, 1] });
      await until(
        () => messages.filter((first) => first === "twice").length === 2,
        "the message is redelivered",
      );
      for (const database of databases) database.close();
      await Promise.all(listeners);
      assert.deepEqual(messages, [{ order: 1 }, "bad", "bad", "twice", "twice"]);
      assert.deepEqual(await (await client.snapshot()).scanKeys({ prefix: `queue/${prefix}` }).toArray(), []);
    },
  );

  contract(
    backend,
    "a KV write whose response is lost is applied once",
    { needs: ["faults"] },
    async ({ client, prefix, control }) => {
      using kv = open(client, prefix);
      await kv.atomic().sum(["n"], 1n).commit();
      control.fail("KvPrewrite", "cut-executed", { times: 1 });
      const result = await kv.atomic().sum(["n"], 1n).commit();
      assert.ok(result.ok);
      const entry = await kv.get<KvU64>(["n"]);
      assert.deepEqual([entry.value?.value, entry.versionstamp], [2n, result.versionstamp]);
    },
  );

  contract(backend, "KV rejects oversized and invalid arguments", {}, async ({ client, prefix }) => {
    const kv = open(client, prefix);
    await assert.rejects(kv.set(["a".repeat(2_048)], 1), TypeError);
    await assert.rejects(kv.set(["a"], new Uint8Array(65_537)), TypeError);
    await assert.rejects(kv.getMany(Array.from({ length: 11 }, (_, i) => [i])), TypeError);
    await assert.rejects(kv.set([], 1), TypeError);
    await assert.rejects(kv.set([null as never], 1), TypeError);
    await assert.rejects(kv.set(["a"], () => 1), TypeError);
    await assert.rejects(kv.set(["a"], 1, { expireIn: -1 }), TypeError);
    await kv.set(["a"], "text");
    await assert.rejects(kv.atomic().set(["b"], 1).sum(["a"], 1n).commit(), TypeError);
    assert.equal((await kv.get(["b"])).value, null);
    assert.throws(() => kv.atomic().sum(["a"], -1n), RangeError);
    await assert.rejects(kv.list({ prefix: ["a"], start: ["b"] }).next(), TypeError);
    kv.close();
    await assert.rejects(kv.get(["a"]), /closed/);
  });
}
