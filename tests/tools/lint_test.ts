// SPDX-License-Identifier: Apache-2.0
// A violating and a conforming sample for each custom lint rule. Deno only.

import assert from "node:assert/strict";
import { test } from "node:test";
import { findCycle } from "../../tools/lint/layers.ts";
import layers, { layerViolation } from "../../tools/lint/layers.ts";
import style from "../../tools/lint/style.ts";

const SPDX = "// SPDX-License-Identifier: Apache-2.0\n";

function idsOf(plugin: Deno.lint.Plugin, file: string, source: string): string[] {
  return Deno.lint.runPlugin(plugin, file, source).map((diagnostic) => diagnostic.id);
}

interface Case {
  readonly rule: string;
  readonly file: string;
  readonly invalid: string;
  readonly valid: string;
}

const STYLE_CASES: readonly Case[] = [
  { rule: "style/spdx", file: "src/raw/raw.ts", invalid: "const a = 1;\n", valid: SPDX },
  {
    rule: "style/explicit-exports",
    file: "src/raw/raw.ts",
    invalid: SPDX + 'export * from "./a.ts";',
    valid: SPDX + 'export { a } from "./a.ts";',
  },
  {
    rule: "style/explicit-exports",
    file: "src/raw/raw.ts",
    invalid: SPDX + "export default 1;",
    valid: SPDX + 'export * as a from "./a.ts";',
  },
  {
    rule: "style/erasable",
    file: "src/raw/raw.ts",
    invalid: SPDX + "enum A { B }",
    valid: SPDX + 'type A = "b";',
  },
  {
    rule: "style/erasable",
    file: "src/raw/raw.ts",
    invalid: SPDX + "namespace A { export const b = 1; }",
    valid: SPDX + "const A = { b: 1 };",
  },
  {
    rule: "style/erasable",
    file: "src/raw/raw.ts",
    invalid: SPDX + "class A { constructor(readonly b: number) {} }",
    valid: SPDX + "class A { constructor(b: number) { b; } }",
  },
  {
    rule: "style/erasable",
    file: "src/raw/raw.ts",
    invalid: SPDX + "@d class A {}",
    valid: SPDX + "class A {}",
  },
  {
    rule: "style/await-property",
    file: "tests/unit/raw/raw_test.ts",
    invalid: SPDX + "fc.assert(property);",
    valid: SPDX + "await fc.assert(property); assert(isTrue);",
  },
  {
    rule: "style/no-runtime",
    file: "src/raw/raw.ts",
    invalid: SPDX + 'import net from "node:net";',
    valid: SPDX + 'import net from "./net.ts";',
  },
  {
    rule: "style/no-runtime",
    file: "src/raw/raw.ts",
    invalid: SPDX + "Deno.exit();",
    valid: SPDX + "a.Deno.exit();",
  },
  {
    rule: "style/no-runtime",
    file: "src/raw/raw.ts",
    invalid: SPDX + "console.log(1);",
    valid: SPDX + "observer.log(1);",
  },
  {
    rule: "style/no-ambient",
    file: "src/raw/raw.ts",
    invalid: SPDX + "const a = Date.now();",
    valid: SPDX + "const a = clock.now();",
  },
  {
    rule: "style/no-ambient",
    file: "src/raw/raw.ts",
    invalid: SPDX + "setTimeout(f, 1);",
    valid: SPDX + "clock.timer(1, f);",
  },
  {
    rule: "style/no-ambient",
    file: "src/raw/raw.ts",
    invalid: SPDX + "Math.random();",
    valid: SPDX + "Math.floor(1);",
  },
  {
    rule: "style/no-message-match",
    file: "src/raw/raw.ts",
    invalid: SPDX + 'if (error.message.includes("x")) f();',
    valid: SPDX + 'if (error.kind === "x") f();',
  },
  {
    rule: "style/no-real-time-tests",
    file: "tests/unit/raw/raw_test.ts",
    invalid: SPDX + "setTimeout(f, 1);",
    valid: SPDX + "clock.timer(1, f);",
  },
  { rule: "style/file-name", file: "src/raw/rawClient.ts", invalid: SPDX, valid: "" },
  { rule: "style/file-name", file: "src/raw/utils.ts", invalid: SPDX, valid: "" },
];

for (const { rule, file, invalid, valid } of STYLE_CASES) {
  test(`${rule} fires in ${file} for ${JSON.stringify(invalid.slice(SPDX.length, SPDX.length + 40))}`, () => {
    assert.ok(idsOf(style, file, invalid).includes(rule));
    if (valid !== "") assert.ok(!idsOf(style, file, valid).includes(rule));
  });
}

test("style/no-runtime allows only type imports from node: modules in src/rpc/http2/", () => {
  const file = "src/rpc/http2/session.ts";
  assert.deepEqual(idsOf(style, file, SPDX + 'import type net from "node:net";'), []);
  assert.deepEqual(idsOf(style, file, SPDX + 'import net from "node:net";'), ["style/no-runtime"]);
});

test("layers/no-upward-import fires for an import of a higher layer", () => {
  const source = SPDX + 'import { Raw } from "../../raw/none.ts";';
  assert.deepEqual(idsOf(layers, "src/pd/metadata/meta.ts", source), ["layers/no-upward-import"]);
  assert.deepEqual(idsOf(layers, "src/client/client.ts", SPDX + 'import { Raw } from "../raw/raw.ts";'), []);
});

test("layers/no-cycle reports import cycles, including type-only and transitive ones", () => {
  const invalid = SPDX + 'import type { A } from "./dial.ts";';
  assert.deepEqual(idsOf(layers, "src/rpc/http2/tls.ts", invalid), ["layers/no-cycle"]);
  assert.deepEqual(idsOf(layers, "src/rpc/http2/connection_lost.ts", invalid), ["layers/no-cycle"]);
  assert.deepEqual(idsOf(layers, "src/rpc/http2/tls.ts", SPDX + 'import { readPem } from "./pem.ts";'), []);
});

test("findCycle() returns the shortest import path, or undefined without a cycle", () => {
  const imports: Readonly<Record<string, readonly string[]>> = {
    a: ["b"],
    b: ["c", "d"],
    c: ["d"],
    d: ["a"],
  };
  assert.deepEqual(findCycle("b", "a", (file) => imports[file] ?? []), ["b", "d", "a"]);
  assert.equal(findCycle("b", "x", (file) => imports[file] ?? []), undefined);
});

const LAYER_CASES: readonly (readonly [file: string, imported: string, isAllowed: boolean])[] = [
  ["src/bytes/hex.ts", "src/errors.ts", true],
  ["src/bytes/hex.ts", "src/codec/codec.ts", false],
  ["src/codec/json.ts", "gen/mod.ts", false],
  ["src/rpc/commands/table.ts", "gen/kvrpcpb_pb.ts", true],
  ["src/client/client.ts", "gen/mod.ts", false],
  ["src/region/send.ts", "src/pd/metadata/meta.ts", true],
  ["src/pd/metadata/meta.ts", "src/region/send.ts", false],
  ["src/raw/raw.ts", "src/txn/txn.ts", false],
  ["src/txn/txn.ts", "src/raw/raw.ts", false],
  ["src/playground/store/handlers.ts", "src/rpc/server.ts", true],
  ["src/playground/store/handlers.ts", "src/rpc/commands/table.ts", false],
  ["src/playground/store/handlers.ts", "src/codec/keyspace.ts", false],
  ["src/playground/store/handlers.ts", "src/region/cache/region.ts", false],
  ["src/raw/raw.ts", "src/playground/store/handlers.ts", false],
  ["src/raw/raw.ts", "mod.ts", false],
  ["src/unknown/a.ts", "src/errors.ts", false],
  ["tests/unit/a_test.ts", "src/raw/raw.ts", true],
];

for (const [file, imported, isAllowed] of LAYER_CASES) {
  test(`layerViolation() ${isAllowed ? "allows" : "rejects"} ${file} -> ${imported}`, () => {
    assert.equal(layerViolation(file, imported) === undefined, isAllowed);
  });
}
