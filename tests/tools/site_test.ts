// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { hideDeprecated } from "../../tools/site/api_reference.ts";
import { contentsProblems } from "../../tools/site/contents.ts";
import { deadLinks } from "../../tools/site/build.ts";
import { withHomeLinks } from "../../tools/site/manual.ts";

test("contentsProblems() reports unlisted, missing and repeated pages", () => {
  assert.deepEqual(contentsProblems([{ title: "All", files: ["a.md", "b.md", "a.md"] }], ["a.md", "c.md"]), [
    '"c.md" is not in the contents',
    'the contents name "b.md", which does not exist',
    'the contents name "a.md" twice',
  ]);
  assert.deepEqual(contentsProblems([{ title: "All", files: ["a.md"] }], ["a.md"]), []);
});

test("deadLinks() reports missing pages and anchors, and links that omit the base path", () => {
  const links = (...hrefs: string[]): string => hrefs.map((href) => `<a href="${href}">`).join("");
  const files = new Map([
    ["/base/index.html", links("a/b.html#here", "/base/a/b.html#gone", "/a/b.html")],
    ["/base/a/b.html", `<h1 id="here">${links("../", "https://tikv.org", "#no")}`],
  ]);
  assert.deepEqual(deadLinks(files), [
    'Missing anchor "/base/a/b.html#gone" linked from /base/index.html',
    'Missing page "/a/b.html" linked from /base/index.html',
    'Missing anchor "#no" linked from /base/a/b.html',
  ]);
});

test("withHomeLinks() rewrites links to the top-level README only", () => {
  assert.equal(
    withHomeLinks("docs/a.md", "[a](../README.md#deno) [b](../bench/README.md) [c](README.md)"),
    "[a](/index.md#deno) [b](../bench/README.md) [c](README.md)",
  );
});

test("hideDeprecated() removes deprecated re-exports and hides other deprecated declarations", () => {
  const source =
    `/** A. */ export { A, /** @deprecated Use A. */ A as B, /** @deprecated */ type A as C } from "./a.ts";
/**
 * @deprecated Use A.
 */
export type { A as D } from "./a.ts";
/** @deprecated Use A. */ export type E = A;`;
  assert.equal(
    hideDeprecated(source),
    '/** A. */ export { A,  } from "./a.ts";\n\n/** @hidden Use A. */ export type E = A;',
  );
});
