// SPDX-License-Identifier: Apache-2.0
// Calls that are over are freed while they are young. One that has become old must not keep those after it: a busy
// service would collect garbage all the time.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Playground } from "../../src/playground/mod.ts";

const PROGRAM = fileURLToPath(new URL("../helpers/young_garbage.ts", import.meta.url));

// JavaScriptCore does not tell what is young.
if (!("Bun" in globalThis)) {
  test("what a call was made of is freed while it is young", async () => {
    await using cluster = await Playground.start({ ports: {} });
    const prefix = "Deno" in globalThis ? ["run", "-A", "--no-check"] : ["--no-warnings"];
    const args = [...prefix, PROGRAM, cluster.pdAddresses[0] ?? ""];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    const left: Record<string, number> = JSON.parse(stdout);
    assert.equal(Object.keys(left).length, 10);
    // One that is kept has some thousands.
    assert.deepEqual(Object.entries(left).filter(([, bytes]) => bytes > 1_000), []);
  });
}
