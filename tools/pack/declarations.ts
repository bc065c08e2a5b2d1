// SPDX-License-Identifier: Apache-2.0
// Emits a declaration file for each source that the entry points' types refer to. Exports have explicit
// types, so isolated declarations need no type checker.

import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isolatedDeclarationSync } from "rolldown/experimental";

/** A relative import in a declaration file. */
const IMPORT = /((?:\bfrom|\bimport)\s*\(?\s*")(\.{1,2}\/[^"]*)\.ts"/g;

/** The diagnostic for a variable without a type annotation. */
const CONSTANT = /^TS9010\b/;

/**
 * Returns the declarations of the sources and their transitive imports, by path. Imports are rewritten to
 * `.js`, which every TypeScript version resolves.
 *
 * @param entries sources, from the current folder
 */
export async function declarationsOf(
  entries: readonly string[],
  { stripInternal = false, transform = (source: string): string => source } = {},
): Promise<Map<string, string>> {
  const declarations = new Map<string, string>();
  /** The locations of unannotated constants, by name. They are declared as `unknown`. */
  const untyped = new Map<string, string>();
  const seen = entries.map((path) => join(path));
  const paths = new Set(seen);
  for (const path of paths) {
    const source = transform(await readFile(path, "utf8"));
    const { code, errors } = isolatedDeclarationSync(path, source, { stripInternal });
    for (const { labels, codeframe, message } of errors) {
      const where = codeframe ?? `${path}: ${message}`;
      const name = CONSTANT.test(message) ? /^\w+/.exec(source.slice(labels[0]?.start))?.[0] : undefined;
      if (name === undefined) throw new Error(`Cannot emit declarations for "${path}"\n${where}`);
      untyped.set(name, where);
    }
    for (const [, , target] of code.matchAll(IMPORT)) paths.add(join(dirname(path), `${target}.ts`));
    declarations.set(path.replace(/\.ts$/, ".d.ts"), code.replace(IMPORT, '$1$2.js"'));
  }
  const texts = [...declarations.values()];
  for (const [name, where] of untyped) {
    // `unknown` is harmless unless the constant is used in a `typeof` or exported by an entry point.
    const isUsed = texts.some((text) => new RegExp(`\\btypeof ${name}\\b`).test(text)) ||
      texts.slice(0, seen.length).some((text) => new RegExp(`^export .*\\b${name}\\b`, "m").test(text));
    if (isUsed) throw new Error(`Cannot declare "${name}": it needs a type annotation\n${where}`);
  }
  return declarations;
}
