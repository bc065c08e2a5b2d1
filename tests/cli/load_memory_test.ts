// SPDX-License-Identifier: Apache-2.0
// The CLI's memory use is independent of input size. The heap limit is half the documented one, so that small
// inputs expose growth.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { shell } from "../helpers/shell.ts";

const CASES: Readonly<Record<string, readonly [script: string, output: RegExp]>> = {
  "long keys": [
    `seq -f '{"key":"%08000.0f","value":"v"}' 9000 | tikv load - --dry-run --json`,
    /"rows":9000/,
  ],
  "long rows in a pipe": [
    `seq -f '{"key":"a","value":"v","pad":"%0100000.0f"}' 700 | tikv load -`,
    /700 rows loaded/,
  ],
  "an endless row of cells": [
    `{ echo key,value; yes ab, | tr -d '\\n'; } | tikv load -`,
    /more than 100000 cells/,
  ],
  "a row of small objects": [
    `{ echo '{"key":"a","value":"v","pad":['; yes '{},' | head -1500000; echo '0]}'; } | tikv load -`,
    /1 row loaded/,
  ],
  "a cell of quotes": [
    `{ printf 'key,value\\na,'; head -c 12000000 /dev/zero | tr '\\0' '"'; } | tikv load - --dry-run --json`,
    /"rows":1/,
  ],
  "an oversized value": [
    "head -c 50000000 /dev/zero | tikv put a - || echo ${PIPESTATUS[0]}",
    /^141\n.*size limit/,
  ],
};

for (const [name, [script, output]] of Object.entries(CASES)) {
  test(`the CLI handles ${name} within a 64 MB heap`, async () => {
    await using cluster = await Playground.start({ stores: 1, ports: {} });
    const { out, err } = await shell(
      cluster,
      "deno",
      `export DENO_V8_FLAGS=--max-old-space-size=64; ${script}`,
    );
    assert.match(out + err, output);
  });
}
