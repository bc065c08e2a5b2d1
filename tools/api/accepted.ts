// SPDX-License-Identifier: Apache-2.0
// Checks `tests/api/accepted.json`, the reported changes that do not fail `deno task api`.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "@typescript/typescript6";
import { COMPILER_OPTIONS } from "./changes.ts";

/** The evidence for accepting a reported change. */
export type Evidence =
  /**
   * The change is harmless: this file in `programs/`, which uses the changed name, compiles against both
   * reports.
   */
  | { readonly program: string }
  /** The change breaks programs, and the upgrade guide has this sentence, which names what changed. */
  | { readonly upgrading: string };

export interface AcceptedOptions {
  /** The folder that contains `released/`, `current/` and `programs/`. */
  readonly reports: string;
  /** The text of the upgrade guide. */
  readonly upgrading: string;
}

/** Lists the changes that are not accepted or lack evidence, and the entries that match no change. */
export function unacceptedChanges(
  changes: readonly string[],
  accepted: Readonly<Record<string, Evidence>>,
  options: AcceptedOptions,
): string[] {
  const problems = changes.filter((change) => !Object.hasOwn(accepted, change));
  for (const [change, evidence] of Object.entries(accepted)) {
    const flaw = changes.includes(change) ? flawOf(change, evidence, options) : "it is no longer reported";
    if (flaw !== undefined) problems.push(`Cannot accept "${change}": ${flaw}`);
  }
  return problems;
}

function flawOf(change: string, evidence: Evidence, options: AcceptedOptions): string | undefined {
  const { program, upgrading }: Record<string, unknown> = Object(evidence);
  const name = nameOf(change);
  const hasName = (text: string): boolean => text.split(/[^\w$]+/).includes(name);
  if (typeof upgrading === "string") {
    if (!hasName(upgrading)) return `its sentence does not name ${name}`;
    return unwrap(options.upgrading).includes(unwrap(upgrading))
      ? undefined
      : `upgrading.md lacks the sentence "${upgrading}"`;
  }
  if (typeof program !== "string") return 'it needs a "program" or an "upgrading" sentence';
  const path = join(options.reports, "programs", program);
  if (!existsSync(path)) return `programs/${program} does not exist`;
  if (!hasName(readFileSync(path, "utf8"))) return `programs/${program} does not use ${name}`;
  for (const report of ["released", "current"]) {
    const error = compileError(path, join(options.reports, report));
    if (error !== undefined) return `programs/${program} does not compile against ${report}/: ${error}`;
  }
  return undefined;
}

/** The export that a change concerns, from `Name.member …`, `entry: "Name" …` or `proto: package.Name …`. */
function nameOf(change: string): string {
  return /^(?:proto: (?:\w+\.)*|\S+: ")?([\w$]+)/.exec(change)?.[1] ?? change;
}

function unwrap(text: string): string {
  return text.replace(/\s+/g, " ");
}

/** Compiles a program that imports `@tikv/client` against one report, and returns the first error. */
function compileError(path: string, report: string): string | undefined {
  const program = ts.createProgram([path], {
    ...COMPILER_OPTIONS,
    paths: { "@tikv/client": [join(report, "client.d.ts")], "@tikv/client/*": [join(report, "*.d.ts")] },
  });
  const [error] = ts.getPreEmitDiagnostics(program, program.getSourceFile(path));
  return error && ts.flattenDiagnosticMessageText(error.messageText, " ");
}
