// SPDX-License-Identifier: Apache-2.0

import { type Client, codec } from "@tikv/client";

export interface Order {
  readonly item: string;
  readonly placedAt: Date;
}

export class SoldOutError extends Error {}

const STOCK = { key: codec.utf8, value: codec.json<number>() };
const ORDERS = { key: codec.utf8, value: codec.structured<Order>() };
const PAYMENT_WINDOW_MS = 15 * 60_000;

/** Stock and orders under one key prefix. */
export class Inventory {
  readonly #client: Client;
  readonly #stock: string;
  readonly #orders: string;

  constructor(client: Client, prefix: string) {
    this.#client = client;
    this.#stock = `${prefix}stock/`;
    this.#orders = `${prefix}order/`;
  }

  async restock(item: string, count: number): Promise<void> {
    await this.#client.transaction((txn) => txn.sub(this.#stock, STOCK).increment(item, count));
  }

  async available(item: string): Promise<number> {
    return await (await this.#client.snapshot()).sub(this.#stock, STOCK).get(item) ?? 0;
  }

  /** Takes one item from the stock and records the order, atomically. */
  async order(id: string, item: string): Promise<void> {
    await this.#client.transaction(async (txn) => {
      if (await txn.sub(this.#stock, STOCK).increment(item, -1) < 0) throw new SoldOutError(item);
      txn.sub(this.#orders, ORDERS).insert(id, { item, placedAt: new Date() });
    });
  }

  /** Returns the IDs of the orders that are older than the payment window at a time, by default now. */
  async overdue(nowMs: number = Date.now()): Promise<string[]> {
    const orders = await (await this.#client.snapshot()).sub(this.#orders, ORDERS).scan({}).toArray();
    return orders.filter(({ value }) => nowMs - value.placedAt.getTime() > PAYMENT_WINDOW_MS).map((
      { key },
    ) => key);
  }
}
