// SPDX-License-Identifier: Apache-2.0

import { assert, assertEquals, assertRejects } from "@std/assert";
import { deadline, pooledMap } from "@std/async";
import { BaseHandler, Logger } from "@std/log";
import { afterEach, beforeEach, describe, it } from "@std/testing/bdd";
import { FakeTime } from "@std/testing/time";
import { type Client, connect, KeyExistsError } from "@tikv/client";
import { Playground } from "@tikv/client/playground";
import { Inventory, SoldOutError } from "./inventory.ts";

class MemoryHandler extends BaseHandler {
  readonly lines: string[] = [];

  override log(line: string): void {
    this.lines.push(line);
  }
}

describe("Inventory", { sanitizeOps: true, sanitizeResources: true }, () => {
  let cluster: Playground | string;
  let client: Client;
  let handler: MemoryHandler;
  let prefix: string;
  let inventory: Inventory;

  beforeEach(async () => {
    const apiVersion = Deno.env.get("TIKV_API_VERSION") === "2" ? "v2" : "v1";
    cluster = Deno.env.get("TIKV_PD_ADDRS") || await Playground.start({ apiVersion });
    handler = new MemoryHandler("DEBUG");
    const logger = new Logger("tikv", "DEBUG", { handlers: [handler] });
    client = await connect(cluster, { apiVersion, dataMode: "txn", logger, timeoutMs: 20_000 });
    prefix = `example/${crypto.randomUUID()}/`;
    inventory = new Inventory(client, prefix);
    await inventory.restock("bolt", 3);
  });

  afterEach(async () => {
    await client.transaction(async (txn) => {
      for await (const key of txn.scanKeys({ prefix })) txn.delete(key);
    });
    await client.close();
    if (cluster instanceof Playground) await cluster.close();
  });

  it("rolls back an order with a duplicate ID", async () => {
    await inventory.order("1", "bolt");
    await assertRejects(() => inventory.order("1", "bolt"), KeyExistsError);
    assertEquals(await inventory.available("bolt"), 2);
  });

  it("does not oversell under concurrency", async () => {
    const outcomes = pooledMap(4, ["1", "2", "3", "4", "5"], async (id) => {
      try {
        await inventory.order(id, "bolt");
        return "sold";
      } catch (error) {
        if (error instanceof SoldOutError) return "sold out";
        throw error;
      }
    });
    const all = await deadline(Array.fromAsync(outcomes), 60_000);
    assertEquals(all.sort(), ["sold", "sold", "sold", "sold out", "sold out"]);
    assertEquals(await inventory.available("bolt"), 0);
  });

  it("reports orders as overdue after 15 minutes", async () => {
    using time = new FakeTime();
    await Promise.all([inventory.order("1", "bolt"), inventory.order("2", "bolt")]);
    time.tick(10 * 60_000);
    await inventory.order("3", "bolt");
    assertEquals(await inventory.overdue(), []);
    time.tick(10 * 60_000);
    assertEquals(await inventory.overdue(), ["1", "2"]);
  });

  it("logs region lookups through @std/log", () => {
    assert(handler.lines.some((line) => /^DEBUG .*region/i.test(line)), handler.lines.join("\n"));
  });
});
