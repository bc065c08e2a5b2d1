// SPDX-License-Identifier: Apache-2.0
// Finds the option types that are reachable from the package's entry points.

import ts from "@typescript/typescript6";

export type OptionType = ts.InterfaceDeclaration | ts.TypeAliasDeclaration;

/** Returns every reachable type named `…Options` and its base types, except those of error constructors. */
export function optionTypes(entryPoints: readonly string[]): OptionType[] {
  const program = ts.createProgram(entryPoints, {
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.Preserve,
    noLib: true,
    types: [],
  });
  const checker = program.getTypeChecker();
  const declarationsOf = (symbol: ts.Symbol | undefined): ts.Declaration[] => {
    const isAlias = symbol !== undefined && (symbol.flags & ts.SymbolFlags.Alias) !== 0;
    return ((isAlias ? checker.getAliasedSymbol(symbol) : symbol)?.declarations ?? [])
      .filter((node) => !node.getSourceFile().isDeclarationFile && !isHidden(node));
  };
  const resolve = (name: ts.Node): ts.Declaration[] => declarationsOf(checker.getSymbolAtLocation(name));

  const reachable = new Set(entryPoints.flatMap((path) => {
    const file = program.getSourceFile(path);
    const module = file && checker.getSymbolAtLocation(file);
    if (module === undefined) throw new Error(`Entry point "${path}" is not a module`);
    return checker.getExportsOfModule(module).flatMap(declarationsOf);
  }));
  const visit = (node: ts.Node): void => {
    if (ts.isBlock(node) || ts.isSourceFile(node) || isHidden(node)) return;
    if (ts.isTypeReferenceNode(node)) resolve(node.typeName).forEach((found) => reachable.add(found));
    if (ts.isExpressionWithTypeArguments(node)) {
      resolve(node.expression).forEach((found) => reachable.add(found));
    }
    ts.forEachChild(node, visit);
  };
  for (const declaration of reachable) visit(declaration);

  const types = new Set(
    [...reachable].filter(isType).filter(({ name }) => /(?<!Error)Options$/.test(name.text)),
  );
  for (const type of types) {
    for (const base of basesOf(type)) {
      resolve(base.expression).filter(isType).forEach((found) => types.add(found));
    }
  }
  return [...types];
}

/** Returns the types in an interface's `extends` clause. */
export function basesOf(type: OptionType): readonly ts.ExpressionWithTypeArguments[] {
  return ts.isInterfaceDeclaration(type) ? type.heritageClauses?.[0]?.types ?? [] : [];
}

/** Returns whether a declaration is private, internal or deprecated. */
export function isHidden(node: ts.Node): boolean {
  if (ts.isClassElement(node)) {
    if (node.name !== undefined && ts.isPrivateIdentifier(node.name)) return true;
    if ((ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private) !== 0) return true;
  }
  return ts.getJSDocTags(node).some(({ tagName }) => ["internal", "deprecated"].includes(tagName.text));
}

function isType(node: ts.Node): node is OptionType {
  return ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node);
}
