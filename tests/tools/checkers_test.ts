// SPDX-License-Identifier: Apache-2.0
// Negative controls for the manifest, parity and documentation checks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Manifest, manifestProblems, type NpmFields } from "../../tools/pack/check_manifests.ts";
import { parseParity } from "../../tools/parity/main.ts";
import { idsOf, taggedTests } from "../../tools/parity/tagged_tests.ts";
import {
  expectedOutput,
  fileOf,
  jsdocExamples,
  markdownExamples,
  missingOutput,
  needsCluster,
} from "../../tools/docs/examples.ts";
import { anchorsOf, brokenLinks, missingFiles } from "../../tools/docs/links.ts";
import { parseJunit } from "../../tools/gate/junit.ts";

const DENO: Manifest = {
  name: "@tikv/client",
  version: "1.0.0",
  license: "Apache-2.0",
  exports: { ".": "./mod.ts" },
  imports: { "@bufbuild/protobuf": "npm:@bufbuild/protobuf@2.0.0" },
};
const NPM: NpmFields = {
  name: "@tikv/client",
  version: "1.0.0",
  license: "Apache-2.0",
  exports: {
    ".": { bun: "./mod.ts", types: ["./dist/types/mod.d.ts", "./mod.ts"], default: "./dist/index.js" },
  },
  private: true,
  dependencies: { "@bufbuild/protobuf": "2.0.0" },
};

test("manifestProblems() finds nothing when the manifests agree", () => {
  assert.deepEqual(manifestProblems(DENO, { ...DENO }, NPM), []);
});

test("manifestProblems() reports each field that differs", () => {
  for (const field of ["name", "version", "license", "exports", "imports"] as const) {
    const problems = manifestProblems(DENO, { ...DENO, [field]: field === "name" ? "x" : {} }, NPM);
    assert.equal(problems.length, 1, field);
    assert.ok(problems[0]?.includes(`"${field}"`), field);
  }
});

test("manifestProblems() rejects an unexpected runtime dependency", () => {
  const deno = { ...DENO, imports: { ...DENO.imports, "left-pad": "npm:left-pad@1.0.0" } };
  const npm = { ...NPM, dependencies: { ...NPM.dependencies, "left-pad": "1.0.0" } };
  assert.equal(manifestProblems(deno, deno, npm).length, 1);
});

test("manifestProblems() requires a dependency used by only one entry point to be an optional peer at the tested version", () => {
  const name = "@connectrpc/connect-node";
  const deno = { ...DENO, imports: { ...DENO.imports, [name]: `npm:${name}@2.2.0` } };
  const npm = { ...NPM, devDependencies: { [name]: "2.2.0" }, peerDependencies: { [name]: "^2.2.0" } };
  const optional = { peerDependenciesMeta: { [name]: { optional: true } } };
  assert.deepEqual(manifestProblems(deno, deno, { ...npm, ...optional }), []);
  assert.equal(manifestProblems(deno, deno, npm).length, 1);
  assert.equal(manifestProblems(deno, deno, { ...npm, ...optional, devDependencies: {} }).length, 1);
});

test("manifestProblems() rejects a dependency version mismatch and a non-private package.json", () => {
  const npm = { ...NPM, private: false, dependencies: { "@bufbuild/protobuf": "2.0.1" } };
  assert.equal(manifestProblems(DENO, DENO, npm).length, 2);
});

test("manifestProblems() requires package.json to export every entry point of deno.json", () => {
  const deno = { ...DENO, exports: { ...DENO.exports, "./raw": "./src/raw/mod.ts" } };
  const [problem, ...otherProblems] = manifestProblems(deno, deno, NPM);
  assert.deepEqual(otherProblems, []);
  assert.match(problem ?? "", /"exports" differs: package.json .* expected .*\.\/dist\/raw\.js/);
});

test("parseParity() parses rows and rejects an unknown status", () => {
  const row = "| RAW-001 | Client | done |  | 3 |";
  assert.deepEqual(parseParity(`# x\n\n${row}\n`), [{
    id: "RAW-001",
    what: "Client",
    status: "done",
    note: "",
    tests: 3,
  }]);
  assert.throws(() => parseParity("| RAW-001 | Client | finished |  | 3 |"), /RAW-001/);
});

test("idsOf() reads one or many IDs in brackets", () => {
  assert.deepEqual(idsOf("[RAW-001, KS-002] [BO-003] get() does RAW-009"), ["RAW-001", "KS-002", "BO-003"]);
});

test("parseJunit() distinguishes passed, failed and skipped tests", () => {
  const xml =
    `<testsuite><testcase name="a &amp; b" time="1"/><testcase name="c"><failure message="no">at x</failure>` +
    `</testcase><testcase name="d"><skipped/></testcase></testsuite>`;
  assert.deepEqual(parseJunit(xml).map(({ name, status }) => [name, status]), [
    ["a & b", "passed"],
    ["c", "failed"],
    ["d", "skipped"],
  ]);
});

test("markdownExamples() and jsdocExamples() find the programs and the files that they import", () => {
  const page = "x\n```ts\nf();\n```\n```ts ignore\ng();\n```\n```ts jobs.ts\nh();\n```\n";
  assert.deepEqual(markdownExamples("a.md", page), [
    { source: "a.md:2", name: undefined, code: "f();\n" },
    { source: "a.md:8", name: "jobs.ts", code: "h();\n" },
  ]);
  const source = "\n/**\n * Text.\n *\n * ```ts\n * f();\n * ```\n */\nexport function f() {}\n";
  assert.deepEqual(jsdocExamples("a.ts", source), [{ source: "a.ts:5", name: undefined, code: "f();\n" }]);
});
test("fileOf() changes nothing in an example except the PD address", () => {
  const standaloneExample = { source: "a", name: undefined, code: 'await client.raw.put("a", "b");\n' };
  assert.equal(needsCluster(standaloneExample), false);
  assert.equal(fileOf(standaloneExample), standaloneExample.code);
  const clusterExample = { ...standaloneExample, code: 'await connect(["http://127.0.0.1:2379"]);\n' };
  assert.equal(needsCluster(clusterExample), true);
  assert.equal(fileOf(clusterExample), 'await connect([`http://${process.env["TIKV_EXAMPLE_PD"]}`]);\n');
});
test("missingOutput() returns the first expected line that was not printed in order", () => {
  const code = 'console.log(1 + 1); // 2\nconsole.log("quiet");\nconsole.log(user.get("a")); // { a: 1 }\n';
  const expected = expectedOutput({ source: "a", name: undefined, code });
  assert.deepEqual(expected, ["2", "{ a: 1 }"]);
  assert.equal(missingOutput(expected, ["2", "quiet", "{ a: 1 }"]), undefined);
  assert.equal(missingOutput(expected, ["{ a: 1 }", "2"]), "{ a: 1 }");
});
test("brokenLinks() reports missing files and headings", async () => {
  const files: Record<string, string> = {
    "docs/a.md": "[b](b.md#two-words) [b](b.md#none) [c](c.md) [out](https://a.b/c) [own](#top)\n# Top\n",
    "docs/b.md": "```sh\n# none\n```\n## Two `words`\n",
  };
  assert.deepEqual(await brokenLinks("docs/a.md", (file) => Promise.resolve(files[file])), [
    'docs/a.md links to "b.md#none": "docs/b.md" has no such heading',
    'docs/a.md links to "c.md": there is no "docs/c.md"',
  ]);
  assert.deepEqual([...anchorsOf("# A\n# A\n")], ["a", "a-1"]);
});
test("missingFiles() reports references to nonexistent source files", () => {
  const exists = (file: string): boolean => file === "src/txn/retry.ts" || file === "tools/tikv.ts";
  assert.deepEqual(missingFiles("a.md", "`txn/retry.ts` `tools/tikv.ts` `txn/run.ts` `state.ts`", exists), [
    'a.md names "txn/run.ts", which does not exist',
  ]);
});

test("taggedTests() detects which tests call connect(), including through helpers and table-driven tests", () => {
  // Built at run time, so that the parity check finds no tags in this file.
  const tag = (number: number): string => `"[${"AB"}-00${number}] name"`;
  const sources = new Map([
    [
      "tests/helper.ts",
      "export function open() {\n  return connect(pd);\n}\nexport function fake() {\n  net.connect(1);\n}",
    ],
    [
      "tests/unit/a_test.ts",
      [
        'import { fake, open } from "../helper.ts";',
        `test(${tag(1)}, () => open());`,
        `test(${tag(2)}, () => {\n  // not connect()\n  fake();\n});`,
        `const ROWS = [${tag(3)}];`,
        "for (const name of ROWS) test(name, () => Pd.connect(pd));",
      ].join("\n"),
    ],
  ]);
  assert.deepEqual(taggedTests(sources).map(({ isPublic }) => isPublic), [true, false, true]);
});
