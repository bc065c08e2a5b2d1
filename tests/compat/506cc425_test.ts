// SPDX-License-Identifier: Apache-2.0
// Versioned records and logs that 506cc425 wrote; see README.md.

import assert from "node:assert/strict";
import { cp, readFile } from "node:fs/promises";
import { test } from "node:test";
import { type Client, codec, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { temporaryFiles } from "../helpers/command_line.ts";
import { definitionsOf, fixture, FORMATS, orderOf, TENANT, VERSIONS } from "./506cc425/samples.ts";

const POSITIONS: Record<string, string[]> = JSON.parse(await readFile(fixture("positions.json"), "utf8"));
const NEXT_VERSION = 11;
const UPGRADED = VERSIONS.map((version) => orderOf(version, NEXT_VERSION - version));

async function withRecordedCluster(body: (client: Client) => Promise<void>): Promise<void> {
  await using file = await temporaryFiles();
  await cp(fixture("playground"), file("playground"), { recursive: true });
  await using cluster = await Playground.start({ apiVersion: "v2", dataDir: file("playground") });
  await using client = await connect(cluster, { apiVersion: "v2", timeoutMs: 60_000 });
  await body(client);
}

for (const format of FORMATS) {
  const { value, orders, carts, events } = definitionsOf(format, NEXT_VERSION);

  test(`506cc425: versioned ${format} values are upgraded as raw, expiring and indexed entries`, () =>
    withRecordedCluster(async (client) => {
      const snapshot = await client.snapshot();
      for (const order of UPGRADED) {
        assert.deepEqual([
          await client.raw.sub(`${format}/`, { key: codec.utf8, value }).get(order.id),
          await carts.in(snapshot).get(order.id),
          (await orders.in(snapshot).byId.get(order.id))?.value,
        ], [order, order, order]);
      }
      assert.equal(await orders.in(snapshot).byCity.count({}), VERSIONS.length);
    }));

  test(`506cc425: a migration of ${format} records rewrites each one and keeps its index entries`, () =>
    withRecordedCluster(async (client) => {
      const { entries, rewritten, added, removed, failed } = await orders.migrate(client);
      assert.deepEqual([entries, rewritten, added, removed, failed], [3, 3, 0, 0, 0]);
      const older = definitionsOf(format, 10).orders.in(await client.snapshot());
      await assert.rejects(older.get("é1"), { kind: "codec" });
    }));

  test(`506cc425: a log of ${format} values keeps its entries and positions, and accepts appends and trims`, () =>
    withRecordedCluster(async (client) => {
      const [trimmed, ...retained] = POSITIONS[format] ?? [];
      const values = UPGRADED.flatMap((order) => [order, order]).slice(1);
      for (const after of [undefined, trimmed]) {
        const entries = await events.read(client, { after });
        assert.deepEqual(entries.map(({ position }) => position), retained);
        assert.deepEqual(entries.map(({ value }) => value), values);
      }
      assert.deepEqual((await events.read(client, { within: TENANT })).map(({ value }) => value), UPGRADED);
      await assert.rejects(events.read(client, { after: "0".repeat(24) }), { kind: "snapshot-too-old" });

      const added = orderOf(NEXT_VERSION, 0);
      await client.transaction((txn) => events.in(txn).append(added));
      assert.equal(await events.trim(client, { through: retained.at(-1) ?? "" }), retained.length);
      for await (const entry of events.follow(client, { after: retained.at(-1) })) {
        assert.deepEqual(entry.value, added);
        break;
      }
    }));
}
