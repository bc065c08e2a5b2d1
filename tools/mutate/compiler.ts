// SPDX-License-Identifier: Apache-2.0

import { dirname, join } from "node:path";
import ts from "typescript";
import { type Mutant, mutated } from "./mutants.ts";

const OPTIONS: ts.CompilerOptions = {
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
  const host = ts.createCompilerHost(OPTIONS);
  const { readFile, fileExists, getSourceFile } = host;
  host.readFile = (path) => texts.get(path) ?? readFile(path);
  host.fileExists = (path) => texts.has(path) || fileExists(path);
  host.getSourceFile = (path, language, ...rest) => {
    const text = texts.get(path);
    return text === undefined
      ? getSourceFile(path, language, ...rest)
      : ts.createSourceFile(path, text, language);
  };
  const program = ts.createProgram([...texts.keys()], OPTIONS, host);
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
