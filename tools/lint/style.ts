// SPDX-License-Identifier: Apache-2.0
// Lint plugin: the rules of docs/contributing/style.md that a tool can check.

import { projectPath } from "./layers.ts";

const SPDX = "// SPDX-License-Identifier: Apache-2.0";

/** Runtime-specific globals that the library must not use. */
const RUNTIME_GLOBALS: ReadonlySet<string> = new Set([
  "Deno",
  "Bun",
  "process",
  "Buffer",
  "require",
  "console",
]);

/** Sources of time and randomness; only src/async/time/clock.ts may use them. */
const IMPURE_GLOBALS: ReadonlySet<string> = new Set([
  "setTimeout",
  "setInterval",
  "setImmediate",
  "clearTimeout",
  "clearInterval",
  "performance",
  "crypto",
]);
const IMPURE_MEMBERS: ReadonlySet<string> = new Set(["Date.now", "Math.random", "AbortSignal.timeout"]);

const VAGUE_FILE = /\/(index|utils|util|helpers|helper|common|misc)\.ts$/;
const FILE_NAME = /^[a-z0-9]+(_[a-z0-9]+)*(_test|_bench|_pb)?\.(js|ts|d\.ts)$/;

type Context = Deno.lint.RuleContext;
type Visitor = Deno.lint.LintVisitor;

function rule(create: (context: Context, file: string) => Visitor): Deno.lint.Rule {
  return { create: (context) => create(context, projectPath(context.filename)) };
}

function isSource(file: string): boolean {
  return file.startsWith("src/") || file === "mod.ts";
}

/** Whether an identifier is used as a value, not as a property name, key or declaration. */
function isReference(node: Deno.lint.Identifier): boolean {
  const parent = node.parent as { type: string; property?: unknown; key?: unknown; computed?: boolean };
  if (parent.type === "MemberExpression" && parent.property === node && parent.computed !== true) {
    return false;
  }
  if ("key" in parent && parent.key === node && parent.computed !== true) return false;
  return !/^(TS|ImportSpecifier|ExportSpecifier)/.test(parent.type);
}

const plugin: Deno.lint.Plugin = {
  name: "style",
  rules: {
    "file-name": rule((context, file) => ({
      Program(node): void {
        const name = file.slice(file.lastIndexOf("/") + 1);
        if (!FILE_NAME.test(name)) context.report({ node, message: `"${name}" is not in snake_case` });
        if (file.startsWith("src/") && VAGUE_FILE.test(file)) {
          context.report({ node, message: `"${name}" is too vague: name the file after its main export` });
        }
      },
    })),
    "spdx": rule((context) => ({
      Program(node): void {
        const { text } = context.sourceCode;
        const start = text.startsWith("#!") ? text.indexOf("\n") + 1 : 0;
        if (!text.startsWith(SPDX, start)) {
          context.report({ node, message: `The first line is not "${SPDX}"` });
        }
      },
    })),
    "explicit-exports": rule((context) => ({
      ExportAllDeclaration(node): void {
        if (node.exported === null) {
          context.report({ node, message: "`export *` hides the public API: list the names" });
        }
      },
      ExportDefaultDeclaration(node): void {
        if (!projectPath(context.filename).startsWith("tools/lint")) {
          context.report({
            node,
            message: "Use a named export: default exports are hard to search for",
          });
        }
      },
    })),
    "erasable": rule((context) => {
      const report = (what: string) => (node: Deno.lint.Node): void =>
        context.report({ node, message: `${what} cannot be stripped by Node` });
      return {
        TSEnumDeclaration: report("An enum"),
        TSModuleDeclaration: report("A namespace"),
        TSParameterProperty: report("A parameter property"),
        Decorator: report("A decorator"),
        TSImportEqualsDeclaration: report("`import =`"),
        TSExportAssignment: report("`export =`"),
      };
    }),
    "await-property": rule((context) => ({
      'ExpressionStatement > CallExpression[callee.object.name="fc"][callee.property.name="assert"]'(
        node: Deno.lint.Node,
      ): void {
        context.report({
          node,
          message: "Await `fc.assert()`, or the test ends before the property is checked",
        });
      },
    })),
    "no-runtime": rule((context, file) => {
      if (!isSource(file)) return {};
      const checkSource = (node: { source: Deno.lint.Node | null; importKind?: string }): void => {
        const source = node.source as { type: string; value?: unknown } | null;
        if (source?.type !== "Literal" || typeof source.value !== "string") return;
        const isAllowed = file.startsWith("src/server/") ||
          (file.startsWith("src/rpc/http2/") && node.importKind === "type");
        if (/^(node|bun|deno):/.test(source.value) && !isAllowed) {
          context.report({
            node: node.source as Deno.lint.Node,
            message: `"${source.value}" may be imported in src/server/ only, and its types in src/rpc/http2/`,
          });
        }
      };
      return {
        ImportDeclaration: checkSource,
        ExportNamedDeclaration: checkSource,
        ImportExpression: checkSource,
        Identifier(node): void {
          if (RUNTIME_GLOBALS.has(node.name) && isReference(node)) {
            context.report({ node, message: `\`${node.name}\` is not available in every runtime` });
          }
        },
      };
    }),
    "no-ambient": rule((context, file) => {
      if (!isSource(file) || file === "src/async/time/clock.ts") return {};
      return {
        Identifier(node): void {
          if (IMPURE_GLOBALS.has(node.name) && isReference(node)) {
            context.report({
              node,
              message: `\`${node.name}\` breaks simulation: take Clock and Random as input`,
            });
          }
        },
        MemberExpression(node): void {
          const name = context.sourceCode.getText(node);
          if (IMPURE_MEMBERS.has(name)) {
            context.report({
              node,
              message: `\`${name}\` breaks simulation: take Clock and Random as input`,
            });
          }
        },
      };
    }),
    "no-message-match": rule((context, file) => ({
      CallExpression(node): void {
        if (!isSource(file)) return;
        const callee = context.sourceCode.getText(node.callee);
        if (/\.message\??\.(includes|startsWith|endsWith|match|indexOf|search)$/.test(callee)) {
          context.report({
            node,
            message: "Do not match on an error's message: use the mapping table of its source",
          });
        }
      },
    })),
    "no-real-time-tests": rule((context, file) => ({
      CallExpression(node): void {
        if (!file.startsWith("tests/unit/") && !file.startsWith("tests/protocol/")) return;
        const callee = context.sourceCode.getText(node.callee);
        if (callee === "setTimeout" || callee === "setInterval" || callee === "Math.random") {
          context.report({
            node,
            message: `\`${callee}\` makes a test nondeterministic: use ManualClock or a seed`,
          });
        }
      },
    })),
  },
};

export default plugin;
