// SPDX-License-Identifier: Apache-2.0
// Runs the examples of the README and the manual in Node and Bun. `tools/docs/main.ts` type-checks them and
// runs them in Deno.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { expectedOutput, markdownExamples, needsCluster, runExample } from "../../tools/docs/examples.ts";
import { openRecipe } from "./recipe.ts";

const ROOT = join(import.meta.dirname ?? ".", "..", "..");
const PAGES = readdirSync(join(ROOT, "docs"), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".md")).map((name) => `docs/${name.replaceAll("\\", "/")}`);

for (const page of "Deno" in globalThis ? [] : ["README.md", ...PAGES.sort()]) {
  const programs = markdownExamples(page, readFileSync(join(ROOT, page), "utf8"))
    .filter(({ name }) => name === undefined);
  if (programs.length === 0) continue;
  test(`[TST-020] the examples of ${page} print their documented output`, async () => {
    await using folder = await openRecipe(page);
    for (const program of programs) {
      const file = await folder.write(program);
      const run = { needsCluster: needsCluster(program), expected: expectedOutput(program) };
      await runExample(() => import(pathToFileURL(file).href), run);
    }
  });
}
