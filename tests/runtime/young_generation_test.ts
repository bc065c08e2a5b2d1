// SPDX-License-Identifier: Apache-2.0
// Finished calls must be collected in the young generation. If a call promoted to the old generation retained
// later calls, a busy service would run major GCs constantly.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Playground } from "../../src/playground/mod.ts";

const PROGRAM = fileURLToPath(new URL("../helpers/young_garbage.ts", import.meta.url));

// JavaScriptCore has no per-generation heap statistics.
if (!("Bun" in globalThis)) {
  test("a call's allocations are collected in the young generation", async () => {
    await using cluster = await Playground.start({ ports: {} });
    const prefix = "Deno" in globalThis ? ["run", "-A", "--no-check"] : ["--no-warnings"];
    const args = [...prefix, PROGRAM, cluster.pdAddresses[0] ?? ""];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    const retainedBytes: Record<string, number> = JSON.parse(stdout);
    assert.equal(Object.keys(retainedBytes).length, 10);
    // A retained call takes several thousand bytes.
    assert.deepEqual(Object.entries(retainedBytes).filter(([, bytes]) => bytes > 1_000), []);
  });
}
