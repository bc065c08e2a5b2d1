// SPDX-License-Identifier: Apache-2.0
// Finds the tests whose names carry parity IDs, and whether each one uses the public API. The analysis is
// textual and relies on `deno fmt`: a top-level statement starts in the first column.

import { posix } from "node:path";

/** A test whose name carries IDs. */
export interface TaggedTest {
  readonly path: string;
  readonly ids: readonly string[];
  /** It gets its client from `connect()` or `Pd.connect()`, directly or through helpers. */
  readonly isPublic: boolean;
}

/** The IDs in the brackets of a test's name: `[RAW-001, RAW-002] …` or `[RAW-001] [KS-002] …`. */
export function idsOf(name: string): string[] {
  return [...name.matchAll(/\[[^\]]*\]/g)].flatMap(([group]) => group.match(/\b[A-Z]+-\d{3}\b/g) ?? []);
}

/** Returns the tagged tests of the sources, which are keyed by POSIX path. */
export function taggedTests(sources: ReadonlyMap<string, string>): TaggedTest[] {
  const files = new Map([...sources].map(([path, text]) => [path, parse(path, text)]));
  const connects = (path: string, code: string, seen: Set<string>): boolean =>
    CONNECTS.test(code) || [...new Set(code.match(/(?<![\w.])[A-Za-z_]\w*/g))].some((name) => {
      const home = files.get(path)?.imports.get(name) ?? path;
      const declaration = files.get(home)?.declarations.get(name);
      if (declaration === undefined || seen.has(`${home}#${name}`)) return false;
      return connects(home, declaration, seen.add(`${home}#${name}`));
    });
  return [...files].flatMap(([path, { statements }]) =>
    statements.flatMap((code) => {
      const tags = [...code.matchAll(/["'`]\s*((?:\[[^\]\n]*\]\s*)+)/g)]
        .map(([, name = ""]) => [...new Set(idsOf(name))]).filter((ids) => ids.length > 0);
      if (tags.length === 0) return [];
      // Titles in a table of cases belong to the tests that iterate over it.
      const table = /^const (\w+)/.exec(code)?.[1];
      const users = table === undefined ? [code] : statements.filter((other) => other.includes(table));
      const isPublic = users.some((user) => connects(path, user, new Set()));
      return tags.map((ids) => ({ path, ids, isPublic }));
    })
  );
}

interface ParsedFile {
  readonly statements: readonly string[];
  /** The code of each top-level declaration, by name. */
  readonly declarations: ReadonlyMap<string, string>;
  /** The path that each imported value comes from. */
  readonly imports: ReadonlyMap<string, string>;
}

function parse(path: string, text: string): ParsedFile {
  const statements = text.replace(/^\s*(\/\/|\/?\*).*$/gm, "").split(/^(?=[a-zA-Z])/m);
  const declarations = new Map<string, string>();
  const imports = new Map<string, string>();
  for (const code of statements) {
    const name = /^(?:export )?(?:async )?(?:function\*?|class|const) (\w+)/.exec(code)?.[1];
    if (name !== undefined) declarations.set(name, code);
    const [, names = "", from = ""] = /^import \{([^}]*)\} from "([^"]+)"/.exec(code) ?? [];
    for (const one of names.split(",")) imports.set(one.trim(), posix.join(posix.dirname(path), from));
  }
  return { statements, declarations, imports };
}

const CONNECTS = /(?<![\w.])(Pd\.)?connect\(/;
