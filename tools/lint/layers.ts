// SPDX-License-Identifier: Apache-2.0
// Lint plugin: an import must stay in its folder or go to a lower layer, and must not form a cycle
// (docs/contributing/architecture.md).

import { ROOT } from "../runtimes.ts";
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The layer of each folder or file directly below `src/`. */
const LAYER_OF: Readonly<Record<string, number>> = {
  "bytes": 0,
  "async": 0,
  "errors.ts": 0,
  "types.ts": 0,
  "version.ts": 0,
  "codec": 1,
  "observe": 1,
  "config": 1,
  "rpc": 2,
  "pd": 3,
  "server": 3,
  "region": 4,
  "plan": 5,
  "raw": 6,
  "txn": 6,
  "admin": 7,
  "changes": 8,
  "client": 9,
  "metrics": 9,
  "collection": 10,
  "expiry": 10,
  "live": 10,
  "log": 10,
  "kv": 11,
  "adapters": 11,
  "kv_connect": 12,
};

/** Folders of the same layer that must not import each other. */
const FORBIDDEN_SIBLINGS: ReadonlySet<string> = new Set(["raw>txn", "txn>raw"]);

/** Layers that may import the generated protobuf code. */
const GEN_LAYERS = { lowest: 2, highest: 8 } as const;

/** Folders outside the layer hierarchy, and the paths in `src/` that they may import. */
const UNLAYERED: Readonly<Record<string, readonly RegExp[]>> = {
  "testing": [
    /^async\//,
    /^bytes\//,
    /^errors\.ts$/,
    /^types\.ts$/,
    /^rpc\/(server|memory\/transport|transport|grpc_\w+)\.ts$/,
  ],
  "playground": [
    /^async\//,
    /^bytes\//,
    /^errors\.ts$/,
    /^config\/(checks|schema)\.ts$/,
    /^types\.ts$/,
    /^rpc\/(server|memory\/transport|transport|grpc_\w+)\.ts$/,
    /^rpc\/http2\/tls\.ts$/,
    /^server\//,
    /^testing\//,
  ],
};

/**
 * Returns why an import breaks the layer rule, or undefined if it is allowed. Paths are relative to the root.
 */
export function layerViolation(file: string, imported: string): string | undefined {
  // The `./txn` entry point also exports the types of GC and the change feed, and `./edge` a client.
  if (!file.startsWith("src/") || file === "src/txn/mod.ts" || file === "src/rpc/edge/mod.ts") {
    return undefined;
  }
  const from = file.slice("src/".length);
  const fromFolder = from.split("/")[0] ?? "";
  const allowed = UNLAYERED[fromFolder];
  if (imported.startsWith("gen/")) {
    if (allowed !== undefined) return undefined;
    if (fromFolder === "kv_connect" && imported.startsWith("gen/denokv/")) return undefined;
    const layer = LAYER_OF[fromFolder];
    if (layer === undefined || layer < GEN_LAYERS.lowest || layer > GEN_LAYERS.highest) {
      return `"${from}" must not import generated code: layers ${GEN_LAYERS.lowest} to ${GEN_LAYERS.highest} may`;
    }
    return undefined;
  }
  if (!imported.startsWith("src/")) {
    return imported === "mod.ts" ? `"${from}" must not import the entry module` : undefined;
  }
  const to = imported.slice("src/".length);
  const toFolder = to.split("/")[0] ?? "";
  if (fromFolder === toFolder) return undefined;
  if (allowed !== undefined) {
    return allowed.some((pattern) => pattern.test(to))
      ? undefined
      : `"${fromFolder}/" must not import "${to}"`;
  }
  const fromLayer = LAYER_OF[fromFolder];
  const toLayer = LAYER_OF[toFolder];
  if (fromLayer === undefined) {
    return `"${fromFolder}" has no layer: add it to tools/lint/layers.ts and the map`;
  }
  if (toLayer === undefined) return `"${fromFolder}" must not import "${to}", which is outside the layers`;
  if (FORBIDDEN_SIBLINGS.has(`${fromFolder}>${toFolder}`)) return `"${fromFolder}/" must not import "${to}"`;
  if (toLayer > fromLayer) return `"${from}" (layer ${fromLayer}) must not import "${to}" (layer ${toLayer})`;
  if (toLayer === fromLayer && toLayer > 1) return `"${from}" must not import "${to}" of the same layer`;
  return undefined;
}

/** The path of a linted file relative to the root of the project. */
export function projectPath(filename: string, root: string = `${ROOT.replaceAll("\\", "/")}/`): string {
  const path = filename.replaceAll("\\", "/");
  // The clone itself may be in a folder named `src` or `tools`.
  if (path.startsWith(root)) return path.slice(root.length);
  const found = /(?:^|\/)((?:src|gen|cli|tests|tools|bench|docs)\/.*|mod\.ts)$/.exec(path);
  return found?.[1] ?? path;
}

/** Calls back for each import and re-export of a file, types included, with its path relative to the root. */
function forImports(
  filename: string,
  check: (imported: string, source: Deno.lint.Expression, file: string) => void,
): Deno.lint.LintVisitor {
  const file = projectPath(filename);
  const visit = (node: { source: Deno.lint.StringLiteral | null | Deno.lint.Expression }): void => {
    const { source } = node;
    if (source === null || source.type !== "Literal" || typeof source.value !== "string") return;
    const imported = resolveImport(file, source.value);
    if (imported !== undefined) check(imported, source, file);
  };
  return {
    ImportDeclaration: visit,
    ExportNamedDeclaration: visit,
    ExportAllDeclaration: visit,
    ImportExpression: visit,
  };
}

const plugin: Deno.lint.Plugin = {
  name: "layers",
  rules: {
    "no-upward-import": {
      create: (context): Deno.lint.LintVisitor =>
        forImports(context.filename, (imported, node, file) => {
          const message = layerViolation(file, imported);
          if (message !== undefined) context.report({ node, message });
        }),
    },
    "no-cycle": {
      create: (context): Deno.lint.LintVisitor =>
        forImports(context.filename, (imported, node, file) => {
          if (!file.startsWith("src/") || !imported.startsWith("src/")) return;
          const cycle = findCycle(imported, file);
          if (cycle === undefined) return;
          const hint = "move the shared code into a file that imports neither";
          context.report({
            node,
            message: `Import cycle in "${file}" through ${cycle.join(" > ")}: ${hint}`,
          });
        }),
    },
  },
};

export default plugin;

/** Returns the specifiers that a source imports or re-exports, including type-only ones. */
function specifiersIn(source: string): string[] {
  return Array.from(source.matchAll(IMPORT), ([, named, dynamic]) => named ?? dynamic ?? "");
}

/** Turns the specifier of an import into a path relative to the root; undefined for packages. */
function resolveImport(file: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  const parts = file.split("/").slice(0, -1);
  for (const part of specifier.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

/** Returns the shortest import path from `imported` back to `file`, if that import closes a cycle. */
export function findCycle(
  imported: string,
  file: string,
  importsOf: (file: string) => readonly string[] = readImports,
): string[] | undefined {
  const cameFrom = new Map<string, string | undefined>([[imported, undefined]]);
  for (const at of cameFrom.keys()) {
    if (at === file) {
      const cycle: string[] = [];
      for (let step: string | undefined = at; step !== undefined; step = cameFrom.get(step)) {
        cycle.unshift(step);
      }
      return cycle;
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
