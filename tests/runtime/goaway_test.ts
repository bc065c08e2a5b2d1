// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

test("a peer's graceful shutdown with GOAWAY does not crash the process", () => {
  const program = fileURLToPath(new URL("goaway_program.ts", import.meta.url));
  const args = "Deno" in globalThis ? ["run", "-A", program] : [program];
  // Makes glibc overwrite freed memory, so that a use after free crashes every time.
  const env = { ...process.env, MALLOC_PERTURB_: "165" };
  const { stdout, stderr, signal } = spawnSync(process.execPath, args, {
    env,
    encoding: "utf8",
    timeout: 100_000,
  });
  assert.equal(stdout, "survived\n", `${signal} ${stderr}`);
});
