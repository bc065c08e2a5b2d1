// SPDX-License-Identifier: Apache-2.0
// Finds import cycles.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./runtimes.ts";

/** Returns the specifiers that a source imports or re-exports, including type-only ones. */
export function specifiersIn(source: string): string[] {
  return Array.from(source.matchAll(IMPORT), ([, named, dynamic]) => named ?? dynamic ?? "");
}

/** Turns the specifier of an import into a path relative to the root; undefined for packages. */
export function resolveImport(file: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  const parts = file.split("/").slice(0, -1);
  for (const part of specifier.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

/** Returns the shortest import path from `imported` back to `file`, if that import closes a cycle. */
export function wayBack(
  imported: string,
  file: string,
  importsOf: (file: string) => readonly string[] = readImports,
): string[] | undefined {
  const cameFrom = new Map<string, string | undefined>([[imported, undefined]]);
  for (const at of cameFrom.keys()) {
    if (at === file) {
      const way: string[] = [];
      for (let step: string | undefined = at; step !== undefined; step = cameFrom.get(step)) {
        way.unshift(step);
      }
      return way;
    }
    for (const next of importsOf(at)) if (!cameFrom.has(next)) cameFrom.set(next, at);
  }
  return undefined;
}

function readImports(file: string): readonly string[] {
  const known = KNOWN.get(file);
  if (known !== undefined) return known;
  let source = "";
  try {
    source = readFileSync(join(ROOT, file), "utf8");
  } catch {
    // The type checker reports missing files.
  }
  const found = specifiersIn(source).flatMap((specifier) => resolveImport(file, specifier) ?? []);
  const ofSource = found.filter((path) => path.startsWith("src/"));
  KNOWN.set(file, ofSource);
  return ofSource;
}

const KNOWN = new Map<string, readonly string[]>();
const IMPORT = /^(?:import|export)\s[^"';]*?(?:from\s*)?"([^"]+)"|\bimport\("([^"]+)"\)/gm;
