// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, TikvError } from "../../../mod.ts";
import { createUnstorageDriver, type UnstorageDriver } from "../../../src/adapters/unstorage.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

function open(client: Client): UnstorageDriver {
  return createUnstorageDriver(client, { sweepEveryMs: 0 });
}

test("a watch survives a throwing callback and an outage, and logs the exception", () =>
  withAdapterFixture(async ({ client, cluster, sleep, warnings }) => {
    const [local, remote] = [open(client), open(client)];
    const events: string[] = [];
    await local.watch((_, key) => {
      events.push(key);
      throw new Error("a bug in the callback");
    });
    await remote.setItem("a", "1");
    await sleep(3_000);
    await cluster.stopStore(1n);
    await sleep(30_000);
    await cluster.startStore(1n);
    await remote.setItem("b", "1");
    await sleep(20_000);
    assert.deepEqual(events, ["a", "b"]);
    assert.equal(warnings.filter((message) => message.includes("watch callback")).length, 2);
    await local.dispose();
  }));

test("a watch resumes from its cursor when the feed fails", () =>
  withAdapterFixture(async ({ client, sleep, warnings }) => {
    const failure = new AbortController();
    const changes = client.changes.bind(client);
    client.changes = (range, options) =>
      changes(range, failure.signal.aborted ? options : { ...options, signal: failure.signal });
    const local = open(client);
    const events: string[] = [];
    await local.watch((_, key) => events.push(key));
    await open(client).setItem("a", "1");
    await sleep(3_000);
    failure.abort(new TikvError("connection", "The feed broke"));
    await open(client).setItem("b", "1");
    await sleep(5_000);
    assert.deepEqual(events, ["a", "b"]);
    assert.match(warnings.join(), /will resume/);
    await local.dispose();
  }));

test("a local write is reported immediately, and the last event for a key reflects its current state", () =>
  withAdapterFixture(async ({ client, sleep }) => {
    const local = open(client);
    const events: string[] = [];
    await local.watch((event) => events.push(event));
    await local.setItem("a", "1");
    await local.removeItem("a");
    assert.deepEqual(events.splice(0), ["update", "remove"]);
    await sleep(3_000);
    assert.equal(events.length, 0);
    await open(client).setItem("a", "2");
    await local.removeItem("a");
    await sleep(3_000);
    assert.deepEqual(events.slice(-2), ["update", "remove"]);
    await local.dispose();
  }));

test("concurrent writes to a key are coalesced in call order and copy their values at call time", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    const driver = open(client);
    const value = new Uint8Array(1);
    const costPromise = countRpcs(() =>
      Promise.all(Array.from({ length: 100 }, (_, i) => driver.setItemRaw("a", value.fill(i))))
    );
    value.fill(0);
    assert.deepEqual(await costPromise, [4, 2]);
    assert.deepEqual(await driver.getItemRaw("a"), Uint8Array.of(99));
    assert.deepEqual(await countRpcs(() => driver.removeItem("a")), [2, 1]);
  }));

test("getKeys() omits expired items and reads only the values that may have expired", () => {
  let values = 0;
  return withAdapterFixture(async ({ client, sleep }) => {
    const driver = open(client);
    const items = Array.from(
      { length: 900 },
      (_, i) => ({ key: `${i}`, value: "x", options: { ttl: [0, 1, 3_600][i % 3] } }),
    );
    await driver.setItems(items);
    await driver.setItem("1", "no longer expires");
    await sleep(2_000);
    const live = items.filter(({ key, options }) => options.ttl !== 1 || key === "1").map(({ key }) => key);
    assert.deepEqual([await driver.getKeys(), values], [live.sort(), 300]);
    assert.deepEqual([await driver.getKeys("100"), await driver.getKeys("101")], [[], ["101"]]);
  }, {
    interceptors: [(call, next) => {
      const request = call.request as { keys: unknown[]; keyOnly: boolean };
      if (call.method === "KvBatchGet") values += request.keys.length;
      if (call.method === "KvScan" && !request.keyOnly) values = Infinity;
      return next(call);
    }],
  });
});

test("closing the client commits the queued writes", () =>
  withAdapterFixture(async ({ client, cluster }) => {
    const driver = open(client);
    await Promise.all([driver.setItem("a", "1"), driver.setItem("a", "2"), client.close()]);
    await using other = await connect(cluster);
    assert.equal(await open(other).getItem("a"), "2");
  }));
