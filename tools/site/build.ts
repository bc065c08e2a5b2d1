// SPDX-License-Identifier: Apache-2.0
// `deno task site [--serve] [--base /path/]`: builds the manual (VitePress) and the API reference (TypeDoc)
// into `.cache/site` and checks their links.

import { readdir, readFile, rm } from "node:fs/promises";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { CACHE_DIR, installPackages, ROOT, runtimeBinary } from "../runtimes.ts";
import { stageApiReference } from "./api_reference.ts";
import { stageManual, unlistedPages } from "./manual.ts";

const SITE = join(CACHE_DIR, "site");
const TOOLS = join(CACHE_DIR, "site-tools");
const MANUAL = join(TOOLS, "manual");
const API = join(TOOLS, "api");

const PACKAGES = {
  "vite": "5.4.21",
  "vitepress": "1.6.4",
  "vue": "3.5.49",
  "typedoc": "0.28.20",
  "typedoc-plugin-missing-exports": "4.1.4",
  // TypeDoc does not support TypeScript 7, and VitePress needs Vite 5.
  "typescript": "6.0.3",
};

async function run(cwd: string, [script, ...rest]: readonly [string, ...string[]]): Promise<void> {
  const args = [join(TOOLS, "node_modules", script), ...rest];
  const { code } = await new Deno.Command(await runtimeBinary("node"), { args, cwd, stdin: "null" }).spawn()
    .status;
  if (code !== 0) exitOn([`${script} exited with code ${code}`]);
}

async function builtFiles(base: string): Promise<Map<string, string>> {
  const files = new Map<string, string>();
  for (const path of await readdir(SITE, { recursive: true })) {
    files.set(base + path, /\.(html|svg)$/.test(path) ? await readFile(join(SITE, path), "utf8") : "");
  }
  return files;
}

function exitOn(problems: readonly string[]): void {
  for (const problem of problems) console.error(`site: ${problem}`);
  if (problems.length > 0) Deno.exit(1);
}

async function main(): Promise<void> {
  const { base = "/", serve } =
    parseArgs({ args: Deno.args, options: { base: { type: "string" }, serve: { type: "boolean" } } }).values;
  if (!/^\/(.+\/)?$/.test(base)) exitOn([`Invalid --base "${base}": it must start and end with "/"`]);
  exitOn((await unlistedPages(ROOT)).map((problem) => `${problem}; see tools/site/contents.ts`));

  await installPackages(TOOLS, PACKAGES);
  await rm(SITE, { recursive: true, force: true });
  await stageManual(ROOT, MANUAL, { base, outDir: SITE });
  await run(MANUAL, ["vitepress/bin/vitepress.js", "build"]);
  await stageApiReference(ROOT, API, { base, outDir: SITE });
  await run(API, ["typedoc/bin/typedoc"]);

  const files = await builtFiles(base);
  exitOn(deadLinks(files));
  const pages = [...files.keys()].filter((path) => path.endsWith(".html"));
  console.log(`${pages.length} pages in ${relative(Deno.cwd(), SITE)}`);
  // Unlike `vitepress preview`, this listens on loopback only.
  if (serve) await run(MANUAL, ["vite/bin/vite.js", "preview", "--outDir", SITE, "--base", base]);
}

if (import.meta.main) await main();

/**
 * Lists dead links, including anchors, which VitePress does not check. `files` maps the URL path of every file
 * of the site to its HTML, if it is a page.
 */
export function deadLinks(files: ReadonlyMap<string, string>): string[] {
  const ids = new Map(Array.from(files, ([path, html]) => [path, new Set(valuesOf(html, "id"))]));
  return [...files].flatMap(([path, html]) =>
    [...new Set(valuesOf(html, "href"))].filter((href) => !/^[a-z]+:/.test(href)).flatMap((href) => {
      const { pathname, hash } = new URL(href, `file://${path}`);
      const anchors = ids.get(decodeURIComponent(pathname).replace(/\/$/, "/index.html"));
      if (anchors === undefined) return [`Missing page "${href}" linked from ${path}`];
      const isFound = hash === "" || anchors.has(decodeURIComponent(hash.slice(1)));
      return isFound ? [] : [`Missing anchor "${href}" linked from ${path}`];
    })
  );
}

function valuesOf(html: string, attribute: string): string[] {
  return Array.from(html.matchAll(new RegExp(` ${attribute}="([^"]*)"`, "g")), ([, value = ""]) => value);
}
