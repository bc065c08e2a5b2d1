// SPDX-License-Identifier: Apache-2.0
// The cost of a playground's data directory: `bench/micro/playground_reopen.ts [KEYS]`, in any runtime.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

async function cpuSeconds(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1e6;
}

/** Writes entries of 100 bytes, 100 per transaction. */
async function load(keys: number, dataDir?: string): Promise<void> {
  await using cluster = await Playground.start({ dataDir });
  await using client = await connect(cluster, { timeoutMs: 600_000, attemptTimeoutMs: 600_000 });
  for (let first = 0; first < keys; first += 100) {
    await client.transaction((txn) => {
      for (let id = first; id < first + 100; id++) txn.put(`user/${id * 7_919 % keys}`, "v".repeat(100));
    }, { commit: "2pc" });
  }
}

const [argument = "100000", reopened] = process.argv.slice(2);
if (reopened !== undefined) {
  console.log(await cpuSeconds(async () => await (await Playground.start({ dataDir: reopened })).close()));
} else {
  const keys = Number(argument);
  const dataDir = mkdtempSync(join(tmpdir(), "tikv-reopen-"));
  try {
    await load(5_000);
    const inMemory = await cpuSeconds(() => load(keys));
    const onDisk = await cpuSeconds(() => load(keys, dataDir));
    // In a new process, whose JIT is cold.
    const args = [
      ..."Deno" in globalThis ? ["run", "-A"] : [],
      fileURLToPath(import.meta.url),
      argument,
      dataDir,
    ];
    const reopen = Number.parseFloat(
      execFileSync(process.execPath, args, { encoding: "utf8", env: { ...process.env, NO_COLOR: "1" } }),
    );
    const megabytes = statSync(join(dataDir, "playground.wal")).size / 1e6;
    console.log(
      `${keys} keys: ${megabytes.toFixed(0)} MB; writing takes ${
        (onDisk / inMemory).toFixed(2)
      } times the CPU ` +
        `of a playground in memory; reopening takes ${reopen.toFixed(2)} s of CPU`,
    );
  } finally {
    rmSync(dataDir, { recursive: true });
  }
}
