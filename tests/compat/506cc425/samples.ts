// SPDX-License-Identifier: Apache-2.0
// The definitions that record.ts wrote with.

import { fileURLToPath } from "node:url";
import { codec } from "../../../mod.ts";
import { type Collection, defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring, type Expiring } from "../../../src/expiry/mod.ts";
import { defineLog, type Log } from "../../../src/log/mod.ts";
import { schemaOf } from "../../helpers/function_schema.ts";

export interface Order {
  readonly id: string;
  readonly city: string;
  /** The number of upgrades that were applied to the stored value. */
  readonly upgrades: number;
}

export interface Definitions {
  readonly value: codec.Codec<Order>;
  readonly orders: Collection<
    typeof codec.utf8,
    codec.Codec<Order>,
    { byCity: (order: Order) => string },
    { byId: (order: Order) => string }
  >;
  readonly carts: Expiring<typeof codec.utf8, codec.Codec<Order>>;
  readonly events: Log<codec.Codec<Order>>;
}

export const FORMATS = ["json", "structured"] as const;
export const VERSIONS = [1, 2, 10];
export const TENANT = "tenant/";

export function fixture(name: string): string {
  return fileURLToPath(new URL(`data/${name}`, import.meta.url));
}

export function orderOf(version: number, upgrades: number): Order {
  return { id: `é${version}`, city: "Oslo", upgrades };
}

export function definitionsOf(format: typeof FORMATS[number], version: number): Definitions {
  const upgrade = (order: Order): Order => ({ ...order, upgrades: order.upgrades + 1 });
  const upgrades = Array.from({ length: version - 1 }, () => upgrade);
  const value = codec[format](schemaOf((order: Order) => order), { upgrades });
  return {
    value,
    orders: defineCollection({
      prefix: `${format}/order/`,
      key: codec.utf8,
      value,
      indexes: { byCity: (order) => order.city },
      unique: { byId: (order) => order.id },
    }),
    carts: defineExpiring({ prefix: `${format}/cart/`, key: codec.utf8, value }),
    events: defineLog({ prefix: `${format}/event/`, value }),
  };
}
