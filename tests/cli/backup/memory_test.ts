// SPDX-License-Identifier: Apache-2.0
// Backup and restore under a heap limit, with one transaction that the feed cannot hold in memory.
// TIKV_BACKUP_ROWS and TIKV_BACKUP_VALUE_BYTES set its size; the peak memory of each command is printed.
// It runs on the playground, or on the TiKV of TIKV_CLUSTER_DIR.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import process from "node:process";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { LocalCluster } from "../../../tools/cluster/local_cluster.ts";
import { type CliProcess, readManifest, startCli, untilRestorable } from "../../helpers/backup_fixture.ts";
import { temporaryFiles } from "../../helpers/command_line.ts";

const FOLDER = process.env["TIKV_CLUSTER_DIR"];
const ROWS = Number(process.env["TIKV_BACKUP_ROWS"] ?? 1_000);
const VALUE_BYTES = Number(process.env["TIKV_BACKUP_VALUE_BYTES"] ?? 40_000);
const TIMEOUT_MS = 3_600_000;

/** The heap limit does not cover array buffers, so the process samples them too. */
const SAMPLER = `
const peak = { heap: 0, withBuffers: 0, rss: 0 };
Deno.unrefTimer(setInterval(() => {
  const { heapUsed, external, rss } = Deno.memoryUsage();
  for (const [name, bytes] of Object.entries({ heap: heapUsed, withBuffers: heapUsed + external, rss })) {
    peak[name] = Math.max(peak[name], Math.ceil(bytes / 1e6));
  }
}, 10));
globalThis.addEventListener("unload", () => console.error("peak MB", JSON.stringify(peak)));`;

test(
  "backup and restore of one very large transaction use less than 256 MB of memory",
  { timeout: TIMEOUT_MS },
  async (t) => {
    await using file = await temporaryFiles();
    const realCluster = FOLDER === undefined ? undefined : new LocalCluster(FOLDER);
    await using playground = realCluster
      ? undefined
      : await Playground.start({ dataMode: "txn", ports: {}, splitKeys: ["a/5"] });
    const { pdAddresses } = realCluster ?? playground ?? assert.fail();
    const apiVersion = realCluster?.spec.apiVersion ?? "v1";
    await using client = await connect(playground ?? pdAddresses, {
      apiVersion,
      dataMode: "txn",
      timeoutMs: TIMEOUT_MS,
      attemptTimeoutMs: TIMEOUT_MS,
    });
    await writeFile(file("sampler.js"), SAMPLER);
    const start = (...args: string[]): Promise<CliProcess> =>
      startCli([
        "--pd",
        pdAddresses.join(),
        "--api-version",
        apiVersion,
        "--timeout-ms",
        String(TIMEOUT_MS),
        ...args,
      ], {
        flags: ["--v8-flags=--max-old-space-size=128", `--preload=${file("sampler.js")}`],
      });
    const finish = async (step: string, cli: CliProcess, code: number = 0): Promise<string> => {
      assert.equal(await cli.exited, code, cli.output);
      const [, peak = ""] = /peak MB (.*)/.exec(cli.output) ?? assert.fail(cli.output);
      t.diagnostic(`${step}: ${peak}`);
      assert.ok(JSON.parse(peak).withBuffers < 256, `${step}: ${peak}`);
      return cli.output;
    };
    const directory = file("backup");
    await using runningBackup = await start("backup", directory, "--prefix", "a/");
    await untilRestorable(directory, await client.pd.timestamp(), runningBackup);

    const value = new Uint8Array(VALUE_BYTES).fill(7);
    await client.transaction((txn) => {
      for (let index = 0; index < ROWS; index++) txn.put(`a/${index}`, value);
    }, { maxTotalBytes: Infinity, maxKeys: Infinity });
    const ts = await client.pd.timestamp();
    await untilRestorable(directory, ts, runningBackup, TIMEOUT_MS);
    await runningBackup.kill("SIGTERM");
    await finish("log", runningBackup, 143);

    await using restore = await start("restore", directory, "--until", String(ts), "--to-prefix", "b/");
    assert.match(await finish("restore", restore), RegExp(`^${ROWS} entries restored`, "m"));
    await using snapshot = await start("backup", directory, "--once", "--snapshot", "--hold-gc", "0s");
    await finish("snapshot", snapshot);
    assert.deepEqual((await readManifest(directory)).snapshots.map(({ entries }) => entries), [0, ROWS]);
  },
);
