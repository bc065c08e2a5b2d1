// SPDX-License-Identifier: Apache-2.0
// A log in format version 1; see README.md.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { codec } from "../../mod.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import { defineLog } from "../../src/log/mod.ts";
import { inVirtualTime } from "../helpers/virtual_cluster.ts";

const { stored, entries: [trimmed, ...retained] }: {
  stored: [key: string, value: string][];
  entries: { position: string; value: string }[];
} = JSON.parse(readFileSync(new URL("log_1/log.json", import.meta.url), "utf8"));

const log = defineLog({ prefix: "log/", value: codec.utf8, windowMs: 2_000 });

test("a log in format version 1 keeps its entries, positions, trim position and windowMs, and accepts appends", () =>
  inVirtualTime({ startMs: 1_700_000_010_000 }, async ({ client, sleep }) => {
    await client.transaction((txn) =>
      stored.forEach(([key, value]) => txn.put(parseHex(key), parseHex(value)))
    );
    for (const after of [undefined, trimmed?.position]) {
      assert.deepEqual(
        (await log.read(client, { after })).map(({ position, value }) => ({ position, value })),
        retained,
      );
    }
    await assert.rejects(log.read(client, { after: "0".repeat(24) }), { kind: "snapshot-too-old" });
    const other = defineLog({ prefix: "log/", value: codec.utf8 });
    await assert.rejects(client.transaction((txn) => other.in(txn).append("no")), /created with 2000/);

    await client.transaction((txn) => log.in(txn).append("new"));
    await sleep(2_100);
    const [added] = await log.read(client, { after: retained.at(-1)?.position });
    const storedEntries = await (await client.snapshot()).scan({}).toArray();
    assert.deepEqual(
      storedEntries.map(({ key, value }) => [hex(key), hex(value)]),
      [...stored, [`6c6f672f02${added?.position}`, "016e6577"]],
    );
  }));
