// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { connect, KeyExistsError } from "@tikv/client";
import { Playground } from "@tikv/client/playground";
import { Inventory, SoldOutError } from "./inventory.ts";

/** An inventory with three bolts, under its own prefix. Disposal deletes it and disconnects. */
async function openShop(): Promise<AsyncDisposable & { readonly inventory: Inventory }> {
  await using stack = new AsyncDisposableStack();
  const apiVersion = Deno.env.get("TIKV_API_VERSION") === "2" ? "v2" : "v1";
  const cluster = Deno.env.get("TIKV_PD_ADDRS") || stack.use(await Playground.start({ apiVersion }));
  const client = stack.use(await connect(cluster, { apiVersion, dataMode: "txn", timeoutMs: 20_000 }));
  const prefix = `example/${crypto.randomUUID()}/`;
  stack.defer(() =>
    client.transaction(async (txn) => {
      for await (const key of txn.scanKeys({ prefix })) txn.delete(key);
    })
  );
  const inventory = new Inventory(client, prefix);
  await inventory.restock("bolt", 3);
  return Object.assign(stack.move(), { inventory });
}

Deno.test("an order with a duplicate ID is rolled back", async () => {
  await using shop = await openShop();
  const { inventory } = shop;
  await inventory.order("1", "bolt");
  await assert.rejects(() => inventory.order("1", "bolt"), KeyExistsError);
  assert.deepEqual(await inventory.available("bolt"), 2);
});

Deno.test("concurrent orders do not oversell", async () => {
  await using shop = await openShop();
  const { inventory } = shop;
  const outcomes = ["1", "2", "3", "4", "5"].map(async (id) => {
    try {
      await inventory.order(id, "bolt");
      return "sold";
    } catch (error) {
      if (error instanceof SoldOutError) return "sold out";
      throw error;
    }
  });
  const all = await Promise.all(outcomes);
  assert.deepEqual(all.sort(), ["sold", "sold", "sold", "sold out", "sold out"]);
  assert.deepEqual(await inventory.available("bolt"), 0);
});

Deno.test("orders are overdue after 15 minutes", async () => {
  await using shop = await openShop();
  const { inventory } = shop;
  await Promise.all([inventory.order("1", "bolt"), inventory.order("2", "bolt")]);
  assert.deepEqual(await inventory.overdue(), []);
  assert.deepEqual(await inventory.overdue(Date.now() + 16 * 60_000), ["1", "2"]);
});
