// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { EXPLAINED, explains } from "../../tools/mutate/explained.ts";
import { instrument, mutantsOf } from "../../tools/mutate/mutants.ts";

function changesOf(source: string): string[] {
  return mutantsOf("a.ts", source).map(({ change }) => change);
}

test("mutants negate comparisons and shift their boundary", () => {
  assert.deepEqual(changesOf("const c = () => a < b;"), ["a < b → a <= b", "a < b → a >= b"]);
});

test("mutants remove statements, and awaits whose removal can change behavior", () => {
  assert.deepEqual(changesOf("async function f() { await g(); return await h(); }"), [
    "await g(); → nothing",
    "await g() → g()",
    "return await h(); → return undefined;",
  ]);
  assert.deepEqual(changesOf("async function f() { try { return await h(); } catch {} }"), [
    "return await h(); → return undefined;",
    "await h() → h()",
  ]);
});

test("instrument() embeds all mutants of a source, each behind a switch", () => {
  const source = "(a) => { let b = 0; if (a > 1 && a < 9) b += a - 1; return b; }";
  const mutants = mutantsOf("a.ts", source).map((mutant, id) => ({ id, mutant }));
  const resultsWith = (mutantId: number): unknown[] => {
    const make = new Function("isFaulty", `return ${instrument(source, mutants)}`);
    return [0, 1, 2, 5, 9].map(make((id: number) => id === mutantId));
  };
  assert.deepEqual(resultsWith(-1), [0, 0, 1, 4, 0]);
  const changed = new Map(mutants.map(({ id, mutant }) => [mutant.change, resultsWith(id)]));
  assert.deepEqual(changed.get("a - 1 → a + 1"), [0, 0, 3, 6, 0]);
  assert.deepEqual(changed.get("a < 9 → a <= 9"), [0, 0, 1, 4, 8]);
  assert.deepEqual(changed.get("b += a - 1; → nothing"), [0, 0, 0, 0, 0]);
});

test("types, imports and messages are not mutated", () => {
  assert.deepEqual(changesOf('import a from "a";\ntype B = 1 | 2;\nconst c = () => `${a + 1}`;'), []);
});

test("every entry of EXPLAINED matches mutants on exactly one source line", async () => {
  for (const entry of EXPLAINED) {
    const { file, code, change = "any mutation" } = entry;
    const mutants = mutantsOf(file, await readFile(file, "utf8")).filter((mutant) => explains(entry, mutant));
    const { size } = new Set(mutants.map(({ line }) => line));
    assert.equal(size, 1, `${file}: ${size} lines match "${code}" with "${change}"`);
  }
});
