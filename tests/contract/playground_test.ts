// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { omittedEverywhere } from "./backend.ts";
import { playgroundBackend } from "./playground_backend.ts";
import { runSuites } from "./suites.ts";

for (const apiVersion of [1, "v1ttl", 2] as const) runSuites(playgroundBackend({ apiVersion }));
for (const apiVersion of [1, 2] as const) runSuites(playgroundBackend({ apiVersion, mode: "txn" }));

test("every contract test runs in memory, unless it needs ports, an old PD or a store without commit timestamps", () => {
  assert.deepEqual(
    omittedEverywhere().filter(([reason]) => !/"(no-commit-ts|old-pd|command-line)"/.test(reason)),
    [],
  );
});
