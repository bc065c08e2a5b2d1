// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { openRecipe } from "./recipe.ts";

const SCENARIO = `
import assert from "node:assert/strict";
import { codec, connect } from "@tikv/client";
import { defineLog } from "@tikv/client/log";
import { ManualClock, Playground } from "@tikv/client/playground";
import { consume, lagMs, orders, processBatch, Rejected, trim } from "./consumer.ts";

const clock = new ManualClock();
const cluster = await Playground.start({ clock, dataMode: "txn" });
const sleep = (ms) => new Promise((resolve) => clock.timer(ms, resolve));
await clock.run((async () => {
  const clients = [await connect(cluster), await connect(cluster)];
  const [client] = clients;
  const malformed = defineLog({ prefix: "orders/", value: codec.utf8 });
  const append = (item) => client.transaction((txn) => orders.in(txn).append({ item }));
  assert.equal(await processBatch(client, "slow", () => {}), false);
  await client.transaction((txn) => {
    for (let i = 0; i < 250; i++) orders.in(txn).append({ item: i === 7 ? "poison" : "tea" });
    malformed.in(txn).append("{");
  });
  await sleep(5_000);
  await append("tea");
  await sleep(1_100);
  assert.equal(Math.round(await lagMs(client, "count") / 1_000), 5);
  const count = async (txn, { value }) => {
    await txn.sub("", { value: codec.json() }).increment("total");
    if (value.item === "poison") throw new Rejected();
  };
  await assert.rejects(processBatch(client, "count", async (txn, entry) => {
    await count(txn, entry);
    throw new Error("the mail service is down");
  }), /is down/);

  const stop = new AbortController();
  const consumers = Promise.allSettled(clients.map((client) => consume(client, "count", count, stop.signal)));
  await sleep(5_000);
  await client.transaction((txn) => malformed.in(txn).append("["));
  await append("tea");
  await sleep(5_000);
  stop.abort();
  assert.deepEqual((await consumers).map(({ reason }) => reason), [stop.signal.reason, stop.signal.reason]);
  const state = (await client.snapshot()).sub("", { value: codec.utf8 });
  assert.equal(await state.get("total"), "251");
  const dead = await state.scan({ prefix: "dead/count/" }).toArray();
  assert.deepEqual(dead.map(({ value }) => value), ['{"item":"poison"}', "{", "["]);
  assert.equal(await lagMs(client, "count"), 0);
  assert.equal(await trim(client), 0);
  await processBatch(client, "slow", () => {});
  assert.equal(await trim(client), 100);

  // An order commits, and its entry becomes readable, after the consumer's transaction began.
  let attempts = 0;
  const starved = (callback) => client.transaction(async (txn) => {
    if (attempts++ === 0) {
      await client.transaction((txn) => (txn.put("order/late", "x"), orders.in(txn).append({ item: "late" })));
      await sleep(1_100);
    }
    return await callback(txn);
  });
  const seen = [];
  const readOrder = async (txn, { value }) => seen.push(await txn.has("order/" + value.item));
  const slowClient = new Proxy(client, {
    get: (_, name) => name === "transaction" ? starved : client[name]?.bind?.(client) ?? client[name],
  });
  await processBatch(slowClient, "count", readOrder);
  await processBatch(client, "count", readOrder);
  assert.deepEqual(seen, [true]);

  // The log is trimmed past a consumer, and ends with an empty entry.
  const [last] = await orders.read(client, { reverse: true, limit: 1 });
  await orders.trim(client, { through: last.position });
  await client.transaction((txn) => malformed.in(txn).append(""));
  await sleep(1_100);
  while (await processBatch(client, "slow", () => assert.fail()));
  assert.equal(await lagMs(client, "slow"), 0);
  const gaps = await (await client.snapshot()).sub("dead/slow/", { value: codec.utf8 }).scan({}).toArray();
  assert.deepEqual(gaps.map(({ value }) => value), ["trimmed", "empty"]);
  await Promise.all(clients.map((client) => client.close()));
  await cluster.close();
})(), 600_000);
console.log("passed");
`;

test("two instances of a log consumer process each entry once, with dead letters, lag and trimming", async () => {
  await using recipe = await openRecipe("docs/recipes/log-consumer.md");
  await writeFile(join(recipe.path, "scenario.ts"), SCENARIO);
  const run = recipe.run("scenario.ts");
  assert.equal(await run.exited, 0, run.output());
  assert.match(run.output(), /^passed$/m);
});
