// SPDX-License-Identifier: Apache-2.0
// Generates mutants: single textual replacements in a source file.

import { dirname, join } from "node:path";
import ts from "@typescript/typescript6";

export interface Mutant {
  readonly file: string;
  readonly line: number;
  /** The trimmed source line, which identifies the location in `explained.ts`. */
  readonly code: string;
  /** Which of the file's identical lines this is, from 1. */
  readonly occurrence: number;
  readonly start: number;
  readonly end: number;
  readonly replacement: string;
  /** The change as printed, and as listed in `explained.ts`: `a < b → a <= b`. */
  readonly change: string;
  /** Whether it replaces a statement instead of an expression. */
  readonly isStatement: boolean;
}

/** Returns the source with the mutant applied. */
export function mutated(source: string, { start, end, replacement }: Mutant): string {
  return source.slice(0, start) + replacement + source.slice(end);
}

/**
 * Returns the source with each mutant guarded by `isFaulty(id)` (mutant schemata), so that one process can
 * test them all without reloading.
 */
export function instrument(
  source: string,
  mutants: readonly { readonly id: number; readonly mutant: Mutant }[],
): string {
  const rest = mutants.toSorted(({ mutant: a }, { mutant: b }) =>
    a.start - b.start || b.end - a.end || Number(b.isStatement) - Number(a.isStatement)
  );
  const part = (from: number, to: number): string => {
    let text = "";
    let at = from;
    for (let next = rest[0]; next !== undefined && next.mutant.start < to; next = rest[0]) {
      rest.shift();
      const { id, mutant: { start, end, replacement, isStatement } } = next;
      text += source.slice(at, start);
      const inner = part(start, end);
      text += isStatement
        ? `{ if (isFaulty(${id})) { ${replacement} } else { ${inner} } }`
        : `(isFaulty(${id}) ? (${replacement}) : (${inner}))`;
      at = end;
    }
    return text + source.slice(at, to);
  };
  return part(0, source.length);
}

/**
 * Lists the mutants of a source's functions; some do not compile. Top-level code is skipped, because it runs
 * before a mutant can be enabled.
 */
export function mutantsOf(file: string, source: string): Mutant[] {
  const tree = ts.createSourceFile(file, source, ts.ScriptTarget.ESNext, true);
  const mutants: Mutant[] = [];
  const lines = source.split("\n").map((line) => line.trim());
  let depth = 0;
  const add = (node: ts.Node, replacement: string): void => {
    const start = node.getStart(tree);
    const line = tree.getLineAndCharacterOfPosition(start).line;
    const change = `${short(node.getText(tree))} → ${replacement === "{}" ? "nothing" : short(replacement)}`;
    const code = lines[line] ?? "";
    mutants.push({
      file,
      line: line + 1,
      code,
      occurrence: lines.slice(0, line + 1).filter((other) => other === code).length,
      start,
      end: node.getEnd(),
      replacement,
      change,
      isStatement: ts.isReturnStatement(node) || isRemovable(node),
    });
  };
  const visit = (node: ts.Node): void => {
    // Template literals are mostly messages, which tests should not assert on.
    if (ts.isTypeNode(node) || ts.isImportDeclaration(node) || ts.isTemplateExpression(node)) return;
    if (depth > 0) { for (const replacement of replacementsOf(node, tree)) add(node, replacement); }
    const isDeferred = ts.isFunctionLike(node) || ts.isPropertyDeclaration(node);
    if (isDeferred) depth++;
    ts.forEachChild(node, visit);
    if (isDeferred) depth--;
  };
  visit(tree);
  return mutants;
}

/**
 * Returns the mutants that compile. Each is a virtual file next to its source, all in one program, so that
 * shared imports are loaded once.
 */
export function filterCompilable(
  mutants: readonly Mutant[],
  { root, sources }: { readonly root: string; readonly sources: ReadonlyMap<string, string> },
): Mutant[] {
  const texts = new Map<string, string>();
  const pathOf = (file: string, name: string): string => join(root, dirname(file), `mutant_${name}.ts`);
  const files = [...new Set(mutants.map(({ file }) => file))];
  files.forEach((file, index) => texts.set(pathOf(file, `none_${index}`), sources.get(file) ?? ""));
  mutants.forEach((mutant, index) => {
    texts.set(pathOf(mutant.file, String(index)), mutated(sources.get(mutant.file) ?? "", mutant));
  });
  const host = ts.createCompilerHost(COMPILER_OPTIONS);
  const { readFile, fileExists, getSourceFile } = host;
  host.readFile = (path) => texts.get(path) ?? readFile(path);
  host.fileExists = (path) => texts.has(path) || fileExists(path);
  host.getSourceFile = (path, language, ...rest) => {
    const text = texts.get(path);
    return text === undefined
      ? getSourceFile(path, language, ...rest)
      : ts.createSourceFile(path, text, language);
  };
  const program = ts.createProgram([...texts.keys()], COMPILER_OPTIONS, host);
  const errorsOf = (path: string): string[] => {
    const source = program.getSourceFile(path);
    const errors = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)];
    return errors.map(({ code, messageText }) =>
      `${code} ${ts.flattenDiagnosticMessageText(messageText, " ")}`
    );
  };
  // Classes in a copy are distinct types from the originals, so ignore the errors that an unmodified copy
  // also has.
  const allowed = new Map(files.map((file, index) => [file, errorsOf(pathOf(file, `none_${index}`))]));
  return mutants.filter(({ file }, index) => {
    const known = [...allowed.get(file) ?? []];
    return errorsOf(pathOf(file, String(index))).every((error) => {
      const at = known.indexOf(error);
      if (at >= 0) known.splice(at, 1);
      return at >= 0;
    });
  });
}

function short(text: string): string {
  const line = text.replaceAll(/\s+/g, " ");
  return line.length <= 70 ? line : `${line.slice(0, 40)} … ${line.slice(-25)}`;
}

/** Returns the mutations of a node. */
function replacementsOf(node: ts.Node, tree: ts.SourceFile): string[] {
  const text = (part: ts.Node): string => part.getText(tree);
  if (ts.isBinaryExpression(node)) {
    const others = OTHER_OPERATORS[text(node.operatorToken)] ?? [];
    return others.map((operator) => `${text(node.left)} ${operator} ${text(node.right)}`);
  }
  if (ts.isPrefixUnaryExpression(node)) {
    switch (node.operator) {
      case ts.SyntaxKind.ExclamationToken:
      case ts.SyntaxKind.MinusToken:
        return [text(node.operand)];
      case ts.SyntaxKind.PlusPlusToken:
        return [`--${text(node.operand)}`];
      case ts.SyntaxKind.MinusMinusToken:
        return [`++${text(node.operand)}`];
      default:
        return [];
    }
  }
  if (ts.isPostfixUnaryExpression(node)) {
    return [`${text(node.operand)}${node.operator === ts.SyntaxKind.PlusPlusToken ? "--" : "++"}`];
  }
  if (ts.isAwaitExpression(node)) return isTailPosition(node) ? [] : [text(node.expression)];
  if (ts.isPropertyAssignment(node.parent) && node.parent.name === node) return [];
  if (ts.isNumericLiteral(node)) return [String(Number(node.text) + 1)];
  if (ts.isBigIntLiteral(node)) return [`${BigInt(node.text.slice(0, -1)) + 1n}n`];
  if (node.kind === ts.SyntaxKind.TrueKeyword) return ["false"];
  if (node.kind === ts.SyntaxKind.FalseKeyword) return ["true"];
  if (ts.isConditionalExpression(node)) {
    return [`${text(node.condition)} ? ${text(node.whenFalse)} : ${text(node.whenTrue)}`];
  }
  if (ts.isReturnStatement(node)) return returnsOf(node);
  if (isCondition(node)) return [`!(${text(node)})`];
  return isRemovable(node) ? ["{}"] : [];
}

function returnsOf({ expression }: ts.ReturnStatement): string[] {
  if (expression === undefined) return ["{}"];
  return expression.kind === ts.SyntaxKind.Identifier && (expression as ts.Identifier).text === "undefined"
    ? []
    : ["return undefined;"];
}

/** Whether a node is a condition without an operator. Other conditions have their operator mutated. */
function isCondition(node: ts.Node): boolean {
  const { parent } = node;
  if (!ts.isIdentifier(node) && !ts.isPropertyAccessExpression(node) && !ts.isCallExpression(node)) {
    return false;
  }
  return (ts.isIfStatement(parent) || ts.isWhileStatement(parent)) && parent.expression === node;
}

/** Whether this `await` is in tail position, where removing it gives an equivalent mutant. */
function isTailPosition(node: ts.Node): boolean {
  const { parent } = node;
  if (ts.isParenthesizedExpression(parent)) return isTailPosition(parent);
  if (ts.isConditionalExpression(parent)) return parent.condition !== node && isTailPosition(parent);
  if (ts.isArrowFunction(parent)) return true;
  if (!ts.isReturnStatement(parent)) return false;
  for (
    let outer: ts.Node = parent;
    !ts.isFunctionLike(outer) && outer.parent !== undefined;
    outer = outer.parent
  ) {
    if (ts.isTryStatement(outer)) return false;
  }
  return true;
}

/** Statements that can be deleted. */
function isRemovable(node: ts.Node): boolean {
  return ts.isExpressionStatement(node) || ts.isBreakStatement(node) || ts.isContinueStatement(node) ||
    ts.isThrowStatement(node);
}

const OTHER_OPERATORS: Readonly<Record<string, readonly string[]>> = {
  "<": ["<=", ">="],
  "<=": ["<", ">"],
  ">": [">=", "<="],
  ">=": [">", "<"],
  "===": ["!=="],
  "!==": ["==="],
  "&&": ["||"],
  "||": ["&&"],
  "+": ["-"],
  "-": ["+"],
  "*": ["/"],
  "/": ["*"],
  "%": ["*"],
  "&": ["|"],
  "|": ["&"],
  "^": ["&"],
  "<<": [">>"],
  ">>": ["<<"],
  ">>>": ["<<"],
  "+=": ["-="],
  "-=": ["+="],
  "|=": ["&="],
  "&=": ["|="],
  "??=": ["="],
};

const COMPILER_OPTIONS: ts.CompilerOptions = {
  target: ts.ScriptTarget.ESNext,
  module: ts.ModuleKind.NodeNext,
  moduleResolution: ts.ModuleResolutionKind.NodeNext,
  lib: ["lib.esnext.d.ts", "lib.dom.d.ts", "lib.dom.iterable.d.ts", "lib.dom.asynciterable.d.ts"],
  types: ["node"],
  strict: true,
  exactOptionalPropertyTypes: true,
  noUncheckedIndexedAccess: true,
  noImplicitOverride: true,
  noImplicitReturns: true,
  noFallthroughCasesInSwitch: true,
  allowImportingTsExtensions: true,
  noEmit: true,
  skipLibCheck: true,
};
