// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { type Evidence, unacceptedChanges } from "../../tools/api/accepted.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

const CHANGE = "Sum.keys may be absent";

/** Checks the accepted entries of an API in which `Sum.keys` became optional. */
async function problemsOf(accepted: Record<string, unknown>, program = ""): Promise<string[]> {
  await using file = await temporaryFiles();
  for (const folder of ["released", "current", "programs"]) await mkdir(file(folder));
  await writeFile(file("released/raw.d.ts"), "export interface Sum { keys: number }");
  await writeFile(file("current/raw.d.ts"), "export interface Sum { keys?: number }");
  await writeFile(file("programs/sum.ts"), program);
  return unacceptedChanges([CHANGE], accepted as Record<string, Evidence>, {
    reports: file("."),
    upgrading: "- Timeouts are shorter.\n- `Sum` may\n  lack `keys`. Check for it.\n",
  });
}

test("a change is accepted with a sentence of the upgrade guide that names it", async () => {
  assert.deepEqual(await problemsOf({ [CHANGE]: { upgrading: "`Sum` may lack `keys`." } }), []);
});

test("a change is accepted with a program that compiles against both reports", async () => {
  const program = 'import type { Sum } from "@tikv/client/raw"; export const sum: Sum = { keys: 1 };';
  assert.deepEqual(await problemsOf({ [CHANGE]: { program: "sum.ts" } }, program), []);
});

test("a change without an entry is reported, and so is an entry without a change", async () => {
  assert.deepEqual(await problemsOf({ "Sum.bytes is gone": { upgrading: "`Sum` may lack `keys`." } }), [
    CHANGE,
    'Cannot accept "Sum.bytes is gone": it is no longer reported',
  ]);
});

for (
  const [evidence, program, flaw] of [
    ["No program reads it", "", 'it needs a "program" or an "upgrading" sentence'],
    [{ upgrading: "Timeouts are shorter." }, "", "its sentence does not name Sum"],
    [{ upgrading: "`Sum` changed." }, "", 'upgrading.md lacks the sentence "`Sum` changed."'],
    [{ program: "other.ts" }, "", "programs/other.ts does not exist"],
    [{ program: "sum.ts" }, "export {};", "programs/sum.ts does not use Sum"],
    [
      { program: "sum.ts" },
      'import type { Sum } from "@tikv/client/raw"; export const size = (sum: Sum): number => sum.keys;',
      "programs/sum.ts does not compile against current/",
    ],
    [
      { program: "sum.ts" },
      'import type { Sum } from "@tikv/client/raw"; export const sum: Sum = {};',
      "programs/sum.ts does not compile against released/",
    ],
  ] as const
) {
  test(`a change is not accepted if ${flaw}`, async () => {
    const expected = `Cannot accept "${CHANGE}": ${flaw}`;
    const problems = await problemsOf({ [CHANGE]: evidence }, program);
    assert.deepEqual(problems.map((problem) => problem.slice(0, expected.length)), [expected]);
  });
}
