// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, connect } from "../../../mod.ts";
import { contains } from "../../../src/bytes/key_range.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

const OPTIONS = { prefix: "c/", key: codec.utf8, value: codec.utf8 };

async function storedKeys(client: Client): Promise<Uint8Array[]> {
  return await (await client.snapshot()).scanKeys({}).toArray();
}

test("a sweep with no expired entries fetches only one timestamp", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    assert.deepEqual(await countRpcs(() => defineExpiring(OPTIONS).sweep(client)), [1, 16]);
  }));

test("an idle sweeper does not rescan deleted keys, but still finds entries written with a past expiry time", () => {
  const scans: { startKey: Uint8Array; endKey: Uint8Array }[] = [];
  return withAdapterFixture(async ({ client, cluster, sleep }) => {
    const expiringCodes = defineExpiring(OPTIONS);
    await using _sweeper = expiringCodes.startSweeper(client);
    await client.transaction((txn) => expiringCodes.in(txn).put("a", "x", { ttlMs: 1 }));
    const [, indexKey] = await storedKeys(client);
    assert.ok(indexKey !== undefined);
    await sleep(120_000);
    assert.deepEqual(await storedKeys(client), []);
    scans.length = 0;
    await sleep(45_000);
    assert.ok(scans.length >= 16);
    assert.ok(!scans.some(({ startKey: start, endKey: end }) => contains({ start, end }, indexKey)));

    await client.transaction((txn) => expiringCodes.in(txn).put("local", "x", { expiresAtMs: 1 }));
    await sleep(46_000);
    assert.deepEqual(await storedKeys(client), []);
    await client.transaction((txn) => defineExpiring(OPTIONS).in(txn).put("remote", "x", { expiresAtMs: 1 }));
    cluster.jumpTso(3_600_000);
    await sleep(46_000);
    assert.deepEqual(await storedKeys(client), []);
  }, {
    interceptors: [(call, next) => {
      if (call.method === "KvScan") scans.push(call.request as typeof scans[number]);
      return next(call);
    }],
  });
});

test("a sweeper retries an entry that was locked", () =>
  withAdapterFixture(async ({ client, sleep }) => {
    const expiringCodes = defineExpiring(OPTIONS);
    await using _sweeper = expiringCodes.startSweeper(client);
    await client.transaction((txn) => expiringCodes.in(txn).put("a", "x", { ttlMs: 1 }));
    await using holder = await client.begin({ mode: "pessimistic" });
    await holder.lock(["c/a"]);
    await sleep(120_000);
    assert.equal((await storedKeys(client)).length, 2);
    await holder.rollback();
    await sleep(46_000);
    assert.deepEqual(await storedKeys(client), []);
  }));

test("a sweeper logs failures and survives an outage and a throwing onError", () =>
  withAdapterFixture(async ({ client, cluster, sleep, warnings }) => {
    const expiringCodes = defineExpiring(OPTIONS);
    await client.transaction((txn) => expiringCodes.in(txn).put("a", "x", { ttlMs: 1 }));
    const onError = (): never => assert.fail("a bug in the callback");
    await using _sweeper = expiringCodes.startSweeper(client, { onError, timeoutMs: 200 });
    await cluster.stopStore(1n);
    await sleep(46_000);
    assert.match(warnings.join(), /sweep failed.*"onError" callback/);
    await cluster.startStore(1n);
    await sleep(90_000);
    assert.deepEqual(await storedKeys(client), []);
  }));

test("a sweeper stops when its client is closed", () =>
  withAdapterFixture(async ({ client, sleep, warnings }) => {
    const errors: unknown[] = [];
    await using _sweeper = defineExpiring(OPTIONS).startSweeper(client, {
      onError: (error) => errors.push(error),
    });
    await client.close();
    await sleep(300_000);
    assert.deepEqual([errors.length, warnings], [1, []]);
  }));

test("a value without an expiry header is kept and does not block the sweep", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    const expiringCodes = defineExpiring(OPTIONS);
    await client.transaction((txn) => {
      for (const key of ["ab", "ba"]) expiringCodes.in(txn).put(key, "x", { expiresAtMs: 1 });
      txn.put("c/ab", "foreign");
    });
    assert.deepEqual(await expiringCodes.sweep(client), { removed: 1 });
    assert.deepEqual((await storedKeys(client)).map((key) => codec.utf8.decode(key)), ["c/ab"]);
    assert.match(warnings.join(), /no valid expiry header/);
  }));

test("get() uses PD's time for expiry when the local clock is behind", () =>
  withAdapterFixture(async ({ client, cluster, countRpcs, sleep }) => {
    const expiringCodes = defineExpiring(OPTIONS);
    cluster.jumpTso(3_600_000);
    await client.transaction((txn) => expiringCodes.in(txn).put("a", "x", { ttlMs: 1_000 }));
    assert.deepEqual(await countRpcs(async () => assert.equal(await expiringCodes.get(client, "a"), "x")), [
      0,
      1,
    ]);
    await sleep(1_100);
    assert.equal(await expiringCodes.get(client, "a"), undefined);
    await using newClient = await connect(cluster);
    assert.equal(await expiringCodes.get(newClient, "a"), undefined);
  }));
