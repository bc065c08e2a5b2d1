// SPDX-License-Identifier: Apache-2.0
// Writes the TypeDoc project for the API reference.

import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { declarationsOf } from "../pack/declarations.ts";
import type { SiteSettings } from "./vitepress_config.ts";

/**
 * Replaces the folder `project` with TypeDoc's configuration and input. The input is declaration files without
 * private and internal members, so that the types which only they use get no page.
 */
export async function stageApiReference(
  root: string,
  project: string,
  { base, outDir }: Omit<SiteSettings, "sidebar">,
): Promise<void> {
  const { name, exports, compilerOptions } = JSON.parse(await readFile(join(root, "deno.json"), "utf8"));
  // The protobuf messages have no comments. Those that other entry points refer to still get a page.
  const entries = Object.entries<string>(exports).filter(([subpath]) => subpath !== "./proto");
  const entryPoints = entries.map(([, file]) => join(file).replace(/\.ts$/, ".d.ts"));
  const files = new Map<string, string>();
  for (
    const [path, text] of await declarationsOf(entries.map(([, file]) => join(root, file)), {
      stripInternal: true,
      transform: hideDeprecated,
    })
  ) {
    files.set(relative(root, path), text.replaceAll("@generated from", "Generated from"));
  }
  for (const [index, [subpath, file]] of entries.entries()) {
    const path = entryPoints[index] ?? "";
    const source = await readFile(join(root, file), "utf8");
    files.set(path, entryModule(name + subpath.slice(1), { source, declarations: files.get(path) ?? "" }));
  }
  const tsconfig = {
    files: entryPoints,
    compilerOptions: {
      ...compilerOptions,
      target: "esnext",
      module: "preserve",

      types: ["node"],
    },
  };
  const typedoc = {
    name: `${name} API reference`,
    entryPoints,
    out: join(outDir, "api"),
    plugin: ["typedoc-plugin-missing-exports"],
    internalModule: "Supporting types",
    collapseInternalModule: true,
    includeHierarchySummary: false,
    // Comments may name symbols that are not in scope; those render as code.
    validation: { invalidLink: false },
    excludeExternals: true,
    // `deno check` has already checked the types.
    skipErrorChecking: true,
    disableSources: true,
    readme: "none",
    sortEntryPoints: false,
    jsDocCompatibility: { defaultTag: false },
    navigation: { includeFolders: false },
    navigationLinks: { Manual: base },
    logLevel: "Warn",
  };
  await rm(project, { recursive: true, force: true });
  files.set("tsconfig.json", JSON.stringify(tsconfig)).set("typedoc.json", JSON.stringify(typedoc));
  // TypeDoc attributes each file to the nearest package.
  files.set("package.json", JSON.stringify({ name }));
  for (const [path, text] of files) {
    await mkdir(dirname(join(project, path)), { recursive: true });
    await writeFile(join(project, path), text);
  }
}

/**
 * Removes the deprecated re-exports of a source, and tags its other deprecated declarations `@hidden`. Hiding a
 * re-export instead could hide its target too, because TypeDoc documents a symbol under its first name.
 */
export function hideDeprecated(source: string): string {
  return source.replace(DEPRECATED_EXPORT, "").replaceAll("@deprecated", "@hidden");
}

/** A JSDoc with `@deprecated`, followed by an `export { … }` statement or by one specifier of it. */
const DEPRECATED_EXPORT =
  /\/\*\*(?:(?!\*\/)[^])*@deprecated(?:(?!\*\/)[^])*\*\/\s*(?:export (?:type )?\{[^;]*;|(?:type )?\w+ as \w+\s*(?:,|(?=\})))/g;

/** Returns an entry point's declarations, with its module comment naming the import path. */
function entryModule(
  importPath: string,
  { source, declarations }: { source: string; declarations: string },
): string {
  const comment = MODULE_COMMENT.exec(source)?.[0] ?? "/** @module */";
  // The root exports only the type of `Pd`, which would hide `Pd.connect()`. Document the class in "./pd".
  const body = declarations.replace(MODULE_COMMENT, "").replace(/(?<=export type \{[^}]*)\bPd\b,?/, "");
  return `${comment.replace("@module", `@module ${importPath}`)}\n${body}`;
}

const MODULE_COMMENT = /\/\*\*(?:(?!\*\/)[^])*@module[^]*?\*\//;
