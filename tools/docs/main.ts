// SPDX-License-Identifier: Apache-2.0
// `deno task docs [FILE...]`: runs the examples in the manual and in JSDoc, checks links, and checks that
// every export is documented. With file arguments, it checks only the examples and links of those files.

import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import {
  type Example,
  expectedOutput,
  fileOf,
  jsdocExamples,
  markdownExamples,
  needsCluster,
} from "./examples.ts";
import { brokenLinks, missingFiles } from "./links.ts";
import { CACHE_DIR, ROOT } from "../runtimes.ts";

const OUT = join(CACHE_DIR, "examples");

/** Packages that examples import but the client does not depend on, at the versions that the tests use. */
const EXAMPLE_IMPORTS = { "@opentelemetry/api": "npm:@opentelemetry/api@1.10.0", "zod": "npm:zod@4.7.3" };

async function listFiles(folder: string, suffix: string): Promise<string[]> {
  const entries = await readdir(join(ROOT, folder), { withFileTypes: true, recursive: true });
  return entries.filter((entry) => entry.isFile() && entry.name.endsWith(suffix))
    .map((entry) => relative(ROOT, join(entry.parentPath, entry.name))).sort();
}

async function pages(): Promise<string[]> {
  return ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md", ...await listFiles("docs", ".md")];
}

async function sources(): Promise<string[]> {
  return ["mod.ts", "gen/mod.ts", "cli/mod.ts", ...await listFiles("src", ".ts")];
}

async function examplesOf(files: readonly string[]): Promise<Example[]> {
  const examples: Example[] = [];
  for (const file of files) {
    const text = await readFile(join(ROOT, file), "utf8");
    examples.push(...file.endsWith(".md") ? markdownExamples(file, text) : jsdocExamples(file, text));
  }
  return examples;
}

async function runExamples(examples: readonly Example[]): Promise<boolean> {
  await rm(OUT, { recursive: true, force: true });
  await mkdir(OUT, { recursive: true });
  const { exports, imports, compilerOptions } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  const map: Record<string, string> = { ...imports, ...EXAMPLE_IMPORTS };
  for (const [name, path] of Object.entries(exports as Record<string, string>)) {
    map[`@tikv/client${name.slice(1)}`] = `../../${path.slice(2)}`;
  }
  // Examples may declare variables only to show them.
  const options = { ...compilerOptions, noUnusedLocals: false };
  const config = { nodeModulesDir: "none", lock: false, imports: map, compilerOptions: options };
  await writeFile(join(OUT, "deno.json"), JSON.stringify(config));
  const cases: string[] = ['import { runExample } from "../../tools/docs/examples.ts";'];
  for (const example of examples) {
    const [page = "", line = ""] = example.source.split(/:(?=\d+$)/);
    const file = `./${page}/${example.name ?? `line_${line}.ts`}`;
    await mkdir(dirname(join(OUT, file)), { recursive: true });
    await writeFile(join(OUT, file), fileOf(example));
    const load = `() => import(${JSON.stringify(file)})`;
    if (example.name !== undefined) {
      cases.push(`export const file_${cases.length} = ${load}; // for its types`);
      continue;
    }
    const run = { needsCluster: needsCluster(example), expected: expectedOutput(example) };
    cases.push(
      `Deno.test(${JSON.stringify(example.source)}, () => runExample(${load}, ${JSON.stringify(run)}));`,
    );
  }
  await writeFile(join(OUT, "examples_test.ts"), cases.join("\n"));
  const args = ["test", "-A", "--config", join(OUT, "deno.json"), join(OUT, "examples_test.ts")];
  const status = await new Deno.Command(Deno.execPath(), { args, cwd: ROOT, stdin: "null" }).spawn().status;
  return status.success;
}

/** Checks relative links, and that the source files named in contributor pages exist. */
async function checkLinks(files: readonly string[]): Promise<boolean> {
  const read = async (file: string): Promise<string | undefined> => {
    const path = join(ROOT, file);
    if (!existsSync(path)) return undefined;
    return file.endsWith(".md") ? await readFile(path, "utf8") : "";
  };
  const broken = (await Promise.all(files.map((file) => brokenLinks(file, read)))).flat();
  for (const file of files.filter((name) => name.startsWith("docs/contributing/"))) {
    const text = await readFile(join(ROOT, file), "utf8");
    broken.push(...missingFiles(file, text, (name) => existsSync(join(ROOT, name))));
  }
  for (const link of broken) console.error(`documentation: ${link}`);
  return broken.length === 0;
}

interface DocNode {
  readonly name: string;
  readonly kind?: string;
  readonly jsDoc?: { readonly doc?: string };
  readonly declarations?: readonly { readonly kind: string; readonly jsDoc?: { readonly doc?: string } }[];
}

/** Lists the exports of an entry point that have no JSDoc. */
async function undocumented(entry: string): Promise<string[]> {
  const args = ["doc", "--json", "--quiet", entry];
  const output = await new Deno.Command(Deno.execPath(), { args, cwd: ROOT, stdin: "null" }).output();
  if (!output.success) return [`${entry}: ${new TextDecoder().decode(output.stderr)}`];
  const parsed = JSON.parse(new TextDecoder().decode(output.stdout));
  const nodes: DocNode[] = Array.isArray(parsed.nodes)
    ? parsed.nodes
    : Object.values(parsed.nodes as Record<string, { symbols?: DocNode[] }>).flatMap((file) =>
      file.symbols ?? []
    );
  const names: string[] = [];
  for (const node of nodes) {
    const declarations = node.declarations ?? [{ kind: node.kind ?? "", ...node }];
    const hasDoc = declarations.some((one) => (one.jsDoc?.doc ?? "") !== "");
    const kinds = declarations.map((one) => one.kind);
    if (!hasDoc && !kinds.includes("moduleDoc") && !kinds.includes("import")) names.push(node.name);
  }
  return names;
}

/** Every entry point needs a `@module` comment with an example, and every export a JSDoc. */
async function checkEntryPoints(): Promise<boolean> {
  let isValid = true;
  const { exports } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  for (const [name, path] of Object.entries(exports as Record<string, string>)) {
    if (name === "./proto") continue; // the `.proto` files have no comments
    const missing = await undocumented(path);
    if (missing.length > 0) {
      isValid = false;
      console.error(`documentation: "${name}" exports without a JSDoc: ${missing.join(", ")}`);
    }
    const text = await readFile(join(ROOT, path), "utf8");
    if (!/@module/.test(text) || !/```ts/.test(text)) {
      isValid = false;
      console.error(`documentation: "${path}" has no @module text with an example`);
    }
  }
  return isValid;
}

async function main(): Promise<void> {
  const isPartial = Deno.args.length > 0;
  const all = isPartial ? Deno.args : [...await pages(), ...await sources()];
  const outcomes = [
    isPartial || await checkEntryPoints(),
    await checkLinks(all.filter((file) => file.endsWith(".md"))),
  ];
  const examples = await examplesOf(all);
  outcomes.push(await runExamples(examples));
  console.log(`documentation: ${examples.length} examples ran`);
  if (outcomes.includes(false)) Deno.exit(1);
}

if (import.meta.main) await main();
