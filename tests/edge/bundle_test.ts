// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { bundle } from "./workerd.ts";

/** docs/recipes/bundling.md states the current sizes. */
const PROGRAMS = [
  ["connectTxn()", "tests/edge/one_transaction_edge.js", 550_000],
  ["connect()", "tests/edge/one_transaction.ts", 750_000],
] as const;

for (const [name, file, maxBytes] of PROGRAMS) {
  test(`a program with ${name} and one transaction bundles without Node built-ins, within its limit`, async () => {
    const code = await bundle(file);
    const { length } = new TextEncoder().encode(code);
    console.log(`bundle with ${name}: ${length} bytes`);
    assert.match(code, /KvPrewrite/);
    assert.ok(length <= maxBytes, `The bundle has ${length} bytes; the limit is ${maxBytes}`);
  });
}
