// SPDX-License-Identifier: Apache-2.0
// The client measures sizes as TiKV does, and rejects oversized keys and entries before sending them.

import assert from "node:assert/strict";
import type { Client, Transaction } from "../../mod.ts";
import { createKeyvStore } from "../../src/adapters/keyv.ts";
import * as codec from "../../src/codec/mod.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { defineExpiring } from "../../src/expiry/mod.ts";
import { openKv } from "../../src/kv/mod.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";

const ENTRY_BYTES = 8 * 1024 * 1024;
const TOO_LARGE = { kind: "too-large" };

/** The longest transactional key with TiKV's defaults. A keyspace prefix takes four bytes. */
function longestTxnKeyBytes({ cluster }: Fixture): number {
  return cluster.options.apiVersion === 2 ? 7_275 : 7_279;
}

/**
 * Binary-searches the client's value size limit. Asserts that a store rejects the first size above the limit,
 * and accepts a value 40 bytes below it (the margin for variable-length fields of a Raft entry).
 */
async function assertEntryLimit(
  fixture: Fixture,
  { accepts, write }: {
    readonly accepts: (value: Uint8Array) => Promise<boolean>;
    readonly write: (client: Client, value: Uint8Array) => Promise<unknown>;
  },
): Promise<void> {
  const bytes = new Uint8Array(ENTRY_BYTES);
  let [accepted, rejected] = [ENTRY_BYTES - 16_384, ENTRY_BYTES];
  while (rejected - accepted > 1) {
    const middle = (accepted + rejected) >> 1;
    if (await accepts(bytes.subarray(0, middle))) accepted = middle;
    else rejected = middle;
  }
  const uncheckedClient = await fixture.connect({ maxEntryBytes: 2 * ENTRY_BYTES });
  await assert.rejects(write(uncheckedClient, bytes.subarray(0, rejected)), { message: /raftEntryTooLarge/ });
  // On a busy machine, a one-phase commit would fall back to a lock, which also holds the primary key.
  const patientClient = await fixture.connect({ asyncCommitWindowMs: 60_000 });
  await write(patientClient, bytes.subarray(0, accepted - 40));
}

export function rawSizeLimitsSuite(backend: Backend): void {
  contract(backend, "deleteRange() with a bound that is too large deletes nothing", {
    needs: ["split"],
  }, async ({ client, control, prefix }) => {
    const raw = client.raw.sub(prefix);
    await control.split(`${prefix}m`);
    await raw.batchPut([["a", "1"], ["z", "1"]]);
    await assert.rejects(raw.deleteRange({ end: "z".repeat(8_192) }), TOO_LARGE);
    assert.equal(await raw.has("a"), true);
  });

  contract(
    backend,
    "a raw write enforces the same entry size limit as the store",
    {},
    async (fixture) => {
      const key = fixture.prefix.padEnd(4_000, "k");
      const signal = AbortSignal.abort("accepted");
      await assertEntryLimit(fixture, {
        accepts: (value) =>
          fixture.client.raw.put(key, value, { signal }).then(() => true, (e) => e === "accepted"),
        write: ({ raw }, value) => raw.put(key, value),
      });
      await fixture.client.raw.delete(key);
      const entries = [[`${fixture.prefix}a`, "1"], [key, new Uint8Array(ENTRY_BYTES - key.length)]] as const;
      await assert.rejects(fixture.client.raw.batchPut(entries), {
        ...TOO_LARGE,
        message: /"maxEntryBytes"/,
      });
      assert.equal(await fixture.client.raw.has(`${fixture.prefix}a`), false);
    },
  );
}

export function txnSizeLimitsSuite(backend: Backend): void {
  contract(
    backend,
    "a transaction enforces the same entry size limit as the store",
    {},
    async (fixture) => {
      const key = fixture.prefix.padEnd(4_000, "k");
      await assertEntryLimit(fixture, {
        accepts: async (value) => {
          await using txn = await fixture.client.begin();
          try {
            txn.put(key, value);
            return true;
          } catch {
            return false;
          }
        },
        write: (client, value) => client.transaction((txn) => txn.put(key, value)),
      });
    },
  );

  contract(
    backend,
    "an expiring entry whose index key is too large is not written",
    {},
    async (fixture) => {
      const expiringCodes = defineExpiring({ prefix: fixture.prefix, key: codec.utf8, value: codec.utf8 });
      const key = "k".repeat(longestTxnKeyBytes(fixture) - fixture.prefix.length);
      await using txn = await fixture.client.begin();
      assert.throws(() => expiringCodes.in(txn).put(key, "1", { ttlMs: 60_000 }), TOO_LARGE);
      assert.equal(txn.keyCount, 0);
    },
  );

  contract(
    backend,
    "the Keyv adapter and KV reject an oversized key without failing other writes",
    {},
    async (fixture) => {
      const { client, prefix } = fixture;
      const store = createKeyvStore(client, { prefix: `${prefix}keyv/` });
      const [longResult, shortResult] = await Promise.allSettled([
        store.set("k".repeat(7_500), "1"),
        store.set("k", "1"),
      ]);
      assert.match(
        longResult.status === "rejected" ? longResult.reason.message : "",
        /^Cannot use key .*"maxKeyBytes"/,
      );
      assert.equal(shortResult.status, "fulfilled");
      await store.disconnect();
      using kv = await openKv(client, { prefix: prefix.padEnd(6_000, "p") });
      await assert.rejects(kv.set(["k".repeat(1_500)], 1), { message: /^Cannot use key .*"maxKeyBytes"/ });
      assert.equal((await kv.set(["k"], 1)).ok, true);
    },
  );

  contract(
    backend,
    "a transaction enforces exactly the same key size limit as the store",
    {},
    async (fixture) => {
      const maxLengthKey = fixture.prefix.padEnd(longestTxnKeyBytes(fixture), "k");
      const oversizedKey = `${maxLengthKey}k`;
      const uncheckedClient = await fixture.connect({ maxKeyBytes: 16_384 });
      for (const options of [{}, { mode: "pessimistic" }, { pipelined: { flushBytes: 1 } }] as const) {
        await fixture.client.transaction((txn) => txn.put(maxLengthKey, "1"), options);
        await assert.rejects(
          uncheckedClient.transaction((txn) => txn.put(oversizedKey, "1"), options),
          TOO_LARGE,
        );
      }
      await using txn = await fixture.client.begin({ mode: "pessimistic" });
      const rejected = { ...TOO_LARGE, message: new RegExp(`the limit is ${maxLengthKey.length} .*encod`) };
      assert.throws(() => txn.put(oversizedKey, "1"), rejected);
      assert.throws(() => txn.insert(oversizedKey, "1"), rejected);
      assert.throws(() => txn.delete(oversizedKey), rejected);
      assert.throws(() => txn.sub(maxLengthKey).put("k", "1"), rejected);
      await assert.rejects(txn.lock([oversizedKey]), rejected);
      await assert.rejects(txn.getForUpdate(oversizedKey), rejected);
      await assert.rejects(txn.update(oversizedKey, () => "1"), rejected);
      // Stores do not enforce the key size limit on reads.
      assert.equal(await txn.get(oversizedKey), undefined);
      txn.assertNotExists(oversizedKey);
      txn.delete(maxLengthKey);
      await txn.commit();
    },
  );

  contract(
    backend,
    "a collection rejects an index key that exceeds the store's key size limit",
    {},
    async (fixture) => {
      const names = defineCollection({
        prefix: `${fixture.prefix}name/`,
        key: codec.utf8,
        value: codec.utf8,
        indexes: { byName: (name) => name },
      });
      await fixture.client.transaction(async (txn) => {
        await assert.rejects(names.in(txn).put("a", "n".repeat(7_500)), { ...TOO_LARGE, message: /byName/ });
        await names.in(txn).put("b", "n".repeat(7_200));
      });
      assert.deepEqual(await names.in(await fixture.client.snapshot()).byName.scanKeys({}).toArray(), ["b"]);
    },
  );

  const writes = {
    optimistic: { commit: "2pc" },
    pessimistic: { commit: "2pc", mode: "pessimistic" },
    pipelined: { pipelined: { flushBytes: 20_000 } },
  } as const;
  for (const [name, options] of Object.entries(writes)) {
    contract(
      backend,
      `a transaction with a long primary key and many short keys commits: ${name}`,
      {},
      async (fixture) => {
        // The test prefix makes each key longer, so raise the batch size to fit as many keys per request as
        // without it.
        const client = await fixture.connect({ commitBatchBytes: 64 * 1024 });
        const keys = Array.from({ length: 2_400 }, (_, n) => `w/${n}`);
        await client.transaction(async (root: Transaction) => {
          const txn = root.sub(fixture.prefix);
          const primary = "doc/".padEnd(7_000, "p");
          if (name === "pessimistic") await txn.lock([primary, ...keys]);
          for (const key of [primary, ...keys]) txn.put(key, "1");
          await txn.ready();
        }, { ...options, timeoutMs: 120_000 });
        const storedKeys = await (await client.snapshot()).scanKeys({ prefix: fixture.prefix }).toArray();
        assert.equal(storedKeys.length, keys.length + 1);
      },
    );
  }
}
