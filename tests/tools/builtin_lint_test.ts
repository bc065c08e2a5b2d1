// SPDX-License-Identifier: Apache-2.0
// Checks that the built-in lint rules required by the style guide are enabled. Deno only.

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryFiles } from "../helpers/command_line.ts";

const CASES: readonly (readonly [rule: string, source: string])[] = [
  ["no-slow-types", "export function f() { return [Math.max(1, 2)]; }\n"],
  ["explicit-function-return-type", "export function f() { return 1; }\n"],
  ["no-explicit-any", "export const a: any = 1;\n"],
  ["no-non-null-assertion", "export const a: number = (globalThis as { b?: number }).b!;\n"],
  ["no-unused-vars", "function f(): void { const a = 1; }\nexport const g: () => void = f;\n"],
  ["eqeqeq", "export const a: boolean = (1 as unknown) == 2;\n"],
];

for (const [rule, source] of CASES) {
  test(`deno.json enables the lint rule ${rule}`, async () => {
    await using file = await temporaryFiles();
    const { lint } = JSON.parse(
      await readFile(join(import.meta.dirname ?? ".", "../../deno.json"), "utf8"),
    );
    const manifest = { name: "@a/b", version: "1.0.0", exports: "./mod.ts", lint: { rules: lint.rules } };
    await writeFile(file("deno.json"), JSON.stringify(manifest));
    await writeFile(file("a.ts"), "export type A = number;\n");
    await writeFile(file("mod.ts"), source);
    const command = new Deno.Command(Deno.execPath(), {
      args: ["lint", "--json"],
      cwd: file(""),
      stdin: "null",
    });
    const { stdout } = await command.output();
    const { diagnostics } = JSON.parse(new TextDecoder().decode(stdout)) as {
      diagnostics: { code: string }[];
    };
    assert.ok(diagnostics.some(({ code }) => code === rule), JSON.stringify(diagnostics));
  });
}
