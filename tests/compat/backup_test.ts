// SPDX-License-Identifier: Apache-2.0
// A backup directory in each format version; see README.md.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { Playground } from "../../src/playground/mod.ts";
import { tikvOk } from "../helpers/command_line.ts";

for (const [version, files] of [[1, 5], [2, 11], [3, 11]]) {
  const FIXTURE = fileURLToPath(new URL(`backup_${version}/`, import.meta.url));

  test(
    `a backup of format version ${version} passes verification and restores each recorded state`,
    { timeout: 120_000 },
    async () => {
      const states = Object.entries(JSON.parse(readFileSync(`${FIXTURE}states.json`, "utf8")));
      assert.equal(states.length, 5);
      assert.match(
        await tikvOk("backup", "verify", `${FIXTURE}backup`),
        RegExp(`^${files} of ${files} files verified`, "m"),
      );
      await using cluster = await Playground.start({ stores: 1, mode: "txn", ports: {} });
      await using client = await connect(cluster, { timeoutMs: 60_000 });
      for (const [ts, state] of states) {
        await tikvOk(
          "--pd",
          cluster.pdAddresses.join(),
          "restore",
          `${FIXTURE}backup`,
          "--until",
          ts,
          "--replace",
        );
        const entries = await (await client.snapshot()).scan({}).toArray();
        assert.deepEqual(
          Object.fromEntries(entries.map(({ key, value }) => [hex(key), hex(value)])),
          state,
          ts,
        );
      }
    },
  );
}
