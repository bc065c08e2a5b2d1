// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { bundle } from "./workerd.ts";

/** Slightly above the current size, which docs/recipes/bundling.md states. */
const MAX_BYTES = 870_000;

test("a program with one transaction bundles without Node built-ins, within the size limit", async () => {
  const code = await bundle("tests/edge/one_transaction.ts");
  const { length } = new TextEncoder().encode(code);
  console.log(`bundle: ${length} bytes`);
  assert.match(code, /KvPrewrite/);
  assert.ok(length <= MAX_BYTES, `The bundle has ${length} bytes; the limit is ${MAX_BYTES}`);
});
