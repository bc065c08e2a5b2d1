// SPDX-License-Identifier: Apache-2.0
// Watches and queue listeners.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec } from "../../../mod.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { MessageQueue } from "../../../src/kv/queue.ts";
import { encodeV8 } from "../../../src/kv/v8_write.ts";
import { physicalMsOf } from "../../../src/types.ts";
import { withKv } from "./fixture.ts";

/** Buffers a message in the format of earlier releases, and returns the function that commits it. */
async function prepareMessage(client: Client, value: string): Promise<() => Promise<unknown>> {
  const txn = await client.begin();
  txn.sub("queue/kv/", { key: codec.tuple(), value: codec.structured() }).put(
    [BigInt(physicalMsOf(txn.startTs)), txn.startTs, 0n],
    { payload: encodeV8(value), keysIfUndelivered: [], backoffMs: [] },
  );
  return () => txn.commit();
}

test("a local write wakes the watches and queue listeners of every Kv handle on the client", () =>
  withKv(async ({ kv, client, sleep }) => {
    const received = new Set<unknown>();
    const watchPromise = kv.watch([["a"]]).pipeTo(
      new WritableStream({ write: ([a]) => void received.add(a?.value) }),
    );
    const listenPromise = kv.listenQueue((value) => void received.add(value));
    await sleep(8_300);
    using secondKv = openKv(client, { sweepEveryMs: 0 });
    await secondKv.atomic().set(["a"], 1).enqueue(2).commit();
    await sleep(20);
    assert.deepEqual(received, new Set([null, 1, 2]));
    kv.close();
    await Promise.all([watchPromise, listenPromise]);
  }));

for (const server of ["store", "PD"]) {
  test(`watches and listeners survive and log a ${server} outage`, () =>
    withKv(async ({ kv, remote, cluster, sleep, warnings }) => {
      const reader = kv.watch([["a"]]).getReader();
      await reader.read();
      const next = reader.read();
      const message = Promise.withResolvers<unknown>();
      const listenPromise = kv.listenQueue(message.resolve);
      await (server === "PD" ? cluster.stopPd("pd-1") : cluster.stopStore(1n));
      await sleep(20_000);
      await (server === "PD" ? cluster.startPd("pd-1") : cluster.startStore(1n));
      await remote.atomic().set(["a"], 1).enqueue(2).commit();
      assert.deepEqual([(await next).value?.[0]?.value, await message.promise], [1, 2]);
      assert.match(warnings.join(), /Reading watched KV keys failed/);
      assert.match(warnings.join(), /Polling a KV queue failed/);
      kv.close();
      await listenPromise;
    }));
}

test("an idle queue listener sends no requests, but still receives delayed messages and messages committed late", () =>
  withKv(async ({ kv, remote, client, sleep, countRpcs }) => {
    const received: unknown[] = [];
    const listenPromise = kv.listenQueue((value) => void received.push(value));
    const commit = await prepareMessage(client, "late");
    await remote.enqueue("delayed", { delay: 40_000 });
    await sleep(10_000);
    assert.deepEqual(await countRpcs(() => sleep(10_000)), [0, 0]);
    await commit();
    await sleep(19_000);
    assert.deepEqual(received, ["late"]);
    await sleep(2_000);
    assert.deepEqual(received, ["late", "delayed"]);
    kv.close();
    await listenPromise;
  }));

test("on store versions where CDC is unsafe, polling finds messages committed late and then skips their tombstones", (t) =>
  withKv(async ({ kv, client, cluster, sleep }) => {
    const received: unknown[] = [];
    const listenPromise = kv.listenQueue((value) => void received.push(value));
    const commit = await prepareMessage(client, "late");
    await sleep(3_000);
    await commit();
    await sleep(6_000);
    assert.deepEqual(received, ["late"]);
    const deliveredMs = physicalMsOf(await client.pd.timestamp());
    cluster.jumpTso(120_000);
    await sleep(500);
    const { mock } = t.mock.method(MessageQueue.prototype, "poll");
    await sleep(6_000);
    const starts = mock.calls.map((call) => call.arguments[0].fromMs);
    mock.restore();
    assert.ok(starts.length > 0 && Math.min(...starts) > deliveredMs + 15_000);
    kv.close();
    await listenPromise;
  }, { storeVersion: "8.5.1" }));

test("a message whose handler never finishes is redelivered according to its backoff schedule", () =>
  withKv(async ({ kv, client, sleep }) => {
    await kv.enqueue("poison", { backoffSchedule: [1], keysIfUndelivered: [["dead"]] });
    let deliveries = 0;
    for (let worker = 0; worker < 4; worker++) {
      const workerKv = openKv(client, { sweepEveryMs: 0 });
      const listenPromise = workerKv.listenQueue(() => new Promise(() => deliveries++));
      await sleep(500);
      workerKv.close();
      await listenPromise;
      await sleep(16_000);
    }
    assert.deepEqual([deliveries, (await kv.get(["dead"])).value], [2, "poison"]);
  }));

test("a slow handler keeps its lease, and its exception is logged", () =>
  withKv(async ({ kv, sleep, warnings }) => {
    let deliveries = 0;
    const listenPromise = kv.listenQueue(async () => {
      if (++deliveries > 1) return;
      await sleep(25_000);
      throw new Error("failed");
    });
    await kv.enqueue("slow");
    await sleep(24_000);
    assert.equal(deliveries, 1);
    await sleep(2_000);
    assert.deepEqual([deliveries, warnings], [2, ["A KV queue handler threw; retries left: 5"]]);
    kv.close();
    await listenPromise;
  }));

test("closing the client during a poll does not consume a delivery attempt", () =>
  withKv(async ({ kv, client, remote, sleep }) => {
    await kv.enqueue("once", { backoffSchedule: [] });
    const closingListener = kv.listenQueue(() => assert.fail("delivered after close()"));
    kv.close();
    await Promise.all([client.close(), closingListener]);
    const received: unknown[] = [];
    const listenPromise = remote.listenQueue((value) => void received.push(value));
    await sleep(500);
    remote.close();
    await listenPromise;
    assert.deepEqual(received, ["once"]);
  }));

test("closing a listener during a poll does not consume a delivery attempt", () =>
  withKv(async ({ kv, remote }) => {
    await kv.enqueue("once", { backoffSchedule: [] });
    const listenPromise = kv.listenQueue(() => assert.fail("delivered after close()"));
    kv.close();
    await listenPromise;
    const received: unknown[] = [];
    await remote.listenQueue((value) => (received.push(value), remote.close()));
    assert.deepEqual(received, ["once"]);
  }));

test("an idle watch sends no requests, and reports an entry when it expires", () =>
  withKv(async ({ kv, remote, sleep, countRpcs }) => {
    await remote.atomic().set(["a"], 1).set(["b"], 2, { expireIn: 32_000 }).commit();
    const received: unknown[] = [];
    const watchPromise = kv.watch([["a"], ["b"], ["c"]]).pipeTo(
      new WritableStream({ write: (entries) => void received.push(entries.map(({ value }) => value)) }),
    );
    await sleep(10_000);
    assert.deepEqual(await countRpcs(() => sleep(21_000)), [0, 0]);
    await sleep(1_100);
    assert.deepEqual(received, [[1, 2, null], [1, null, null]]);
    assert.deepEqual(await countRpcs(() => sleep(20_000)), [0, 0]);
    kv.close();
    await watchPromise;
  }));
