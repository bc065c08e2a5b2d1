// SPDX-License-Identifier: Apache-2.0
// Wrote data/playground/ and data/positions.json. Run it only in a checkout of 506cc425; see ../README.md.

import { mkdir, writeFile } from "node:fs/promises";
import { codec, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { START_MS } from "../954aacd/samples.ts";
import { definitionsOf, fixture, FORMATS, orderOf, TENANT, VERSIONS } from "./samples.ts";

Date.now = () => START_MS + Math.floor(performance.now());
await mkdir(fixture(""), { recursive: true });

await using cluster = await Playground.start({ apiVersion: "v2", dataDir: fixture("playground") });
await using client = await connect(cluster, { apiVersion: "v2", timeoutMs: 60_000 });
const positions: Record<string, string[]> = {};
for (const format of FORMATS) {
  for (const version of VERSIONS) {
    const { value, orders, carts, events } = definitionsOf(format, version);
    const order = orderOf(version, 0);
    await client.raw.sub(`${format}/`, { key: codec.utf8, value }).put(order.id, order);
    await client.transaction(async (txn) => {
      await orders.in(txn).put(order.id, order);
      await carts.in(txn).put(order.id, order, { expiresAtMs: Date.UTC(2200, 0) });
      events.in(txn).append(order);
      events.in(txn).append(order);
      events.in(txn.sub(TENANT)).append(order);
    });
  }
  const { events } = definitionsOf(format, 10);
  const found: string[] = positions[format] = [];
  for await (const { position } of events.follow(client)) {
    if (found.push(position) === 2 * VERSIONS.length) break;
  }
  await events.trim(client, { through: found[0] ?? "" });
}
await writeFile(fixture("positions.json"), `${JSON.stringify(positions, undefined, 2)}\n`);
