// SPDX-License-Identifier: Apache-2.0
// Declarations for TypeScript: one file for each source that an entry's types need. Each is made of its
// source alone, without a type check, because everything exported says its type.

import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isolatedDeclarationSync } from "rolldown/experimental";

/** An import of another source, in a declaration. */
const IMPORT = /((?:\bfrom|\bimport)\s*\(?\s*")(\.{1,2}\/[^"]*)\.ts"/g;

/** What is said of a constant whose type is inferred. */
const CONSTANT = /^TS9010\b/;

/**
 * Makes the declarations of some sources and of all that they name: path → text. They import `.js` files, as
 * every version of TypeScript understands it.
 *
 * @param entries sources, from the current folder
 */
export async function declarationsOf(
  entries: readonly string[],
  { stripInternal = false } = {},
): Promise<Map<string, string>> {
  const declarations = new Map<string, string>();
  /** Constants that say no type → where. They are declared as `unknown`. */
  const untyped = new Map<string, string>();
  const seen = entries.map((path) => join(path));
  const paths = new Set(seen);
  for (const path of paths) {
    const source = await readFile(path, "utf8");
    const { code, errors } = isolatedDeclarationSync(path, source, { stripInternal });
    for (const { labels, codeframe, message } of errors) {
      const where = codeframe ?? `${path}: ${message}`;
      const name = CONSTANT.test(message) ? /^\w+/.exec(source.slice(labels[0]?.start))?.[0] : undefined;
      if (name === undefined) throw new Error(`Cannot declare what is in "${path}"\n${where}`);
      untyped.set(name, where);
    }
    for (const [, , target] of code.matchAll(IMPORT)) paths.add(join(dirname(path), `${target}.ts`));
    declarations.set(path.replace(/\.ts$/, ".d.ts"), code.replace(IMPORT, '$1$2.js"'));
  }
  const texts = [...declarations.values()];
  for (const [name, where] of untyped) {
    // A constant for use inside may be anything, unless a type is made of it or an entry exports it.
    const isUsed = texts.some((text) => new RegExp(`\\btypeof ${name}\\b`).test(text)) ||
      texts.slice(0, seen.length).some((text) => new RegExp(`^export .*\\b${name}\\b`, "m").test(text));
    if (isUsed) throw new Error(`Cannot declare "${name}": expected it to say its type\n${where}`);
  }
  return declarations;
}
