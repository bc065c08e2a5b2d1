// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { generateCompact } from "../../tools/gen/main.ts";

test("gen/compact.ts can be rebuilt from the generated modules, without Go", async () => {
  const committed = await readFile(new URL("../../gen/compact.ts", import.meta.url), "utf8");
  assert.ok(await generateCompact() === committed, 'gen/compact.ts is out of date: run "deno task gen"');
});
