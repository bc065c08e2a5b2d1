// SPDX-License-Identifier: Apache-2.0
// Extracts the examples from Markdown and JSDoc.
//
// A `ts` block is a complete program. It is run unchanged, and each `console.log()` must print the text of
// its trailing comment. A `ts NAME.ts` block is a module that the page's other examples can import.
// A `ts ignore` block is skipped.

import process from "node:process";
import { inspect } from "node:util";
import { Playground } from "../../src/playground/mod.ts";

/** A code block. */
export interface Example {
  /** Such as `README.md:12`. */
  readonly source: string;
  /** The file name of a `ts NAME.ts` block, which runs only when imported. */
  readonly name: string | undefined;
  readonly code: string;
}

/** The PD address that examples use. The check substitutes the address of a playground. */
const DOCUMENTED_ADDRESS = /(["'`])([^"'`\n]*?)127\.0\.0\.1:2379([^"'`\n]*?)\1/g;

/** The environment variable that holds the playground's PD address. */
export const ADDRESS_VARIABLE = "TIKV_EXAMPLE_PD";

/** Returns the examples of a Markdown page. */
export function markdownExamples(source: string, text: string): Example[] {
  const examples: Example[] = [];
  for (const match of text.matchAll(/^```ts(?:[ \t]+(\S+))?[ \t]*\n([\s\S]*?)^```/gm)) {
    const [, name, code = ""] = match;
    if (name === "ignore") continue;
    const line = text.slice(0, match.index).split("\n").length;
    examples.push({ source: `${source}:${line}`, name, code });
  }
  return examples;
}

/** Returns the examples in a source file's JSDoc. */
export function jsdocExamples(source: string, text: string): Example[] {
  const examples: Example[] = [];
  for (const comment of text.matchAll(/^[ \t]*\/\*\*[\s\S]*?\*\//gm)) {
    const line = text.slice(0, comment.index).split("\n").length;
    const stripped = comment[0].replace(/^[ \t]*\/?\*+[ ]?\/?/gm, "");
    for (const example of markdownExamples(source, stripped)) {
      const inner = Number(example.source.slice(example.source.lastIndexOf(":") + 1));
      examples.push({ ...example, source: `${source}:${line + inner - 1}` });
    }
  }
  return examples;
}

/** Whether an example connects to the documented PD address. */
export function needsCluster({ code }: Example): boolean {
  return code.search(DOCUMENTED_ADDRESS) >= 0;
}

/** Returns an example's code with the PD address substituted. */
export function fileOf({ code }: Example): string {
  return code.replace(
    DOCUMENTED_ADDRESS,
    (_, _quote, before, after) => `\`${before}\${process.env["${ADDRESS_VARIABLE}"]}${after}\``,
  );
}

/** Returns an example's expected output: the trailing comments of its `console.log()` calls, in order. */
export function expectedOutput({ code }: Example): string[] {
  return Array.from(code.matchAll(/console\.log\(.*\);? \/\/ (.+)$/gm), ([, text = ""]) => text.trim());
}

/** Returns the first expected line that was not printed in order, if any. */
export function missingOutput(expected: readonly string[], printed: readonly string[]): string | undefined {
  let at = 0;
  for (const text of expected) {
    const found = printed.indexOf(text, at);
    if (found < 0) return text;
    at = found + 1;
  }
  return undefined;
}

/** Options of {@linkcode runExample}. */
export interface ExampleRun {
  /** Whether to start a playground for the documented PD address. */
  readonly needsCluster: boolean;
  /** The expected output lines. */
  readonly expected: readonly string[];
}

/** Runs an example in this process, in any runtime, and checks its output. */
export async function runExample(
  load: () => Promise<unknown>,
  { needsCluster, expected }: ExampleRun,
): Promise<void> {
  await using cluster = needsCluster ? await Playground.start({ stores: 3, ports: {} }) : undefined;
  if (cluster !== undefined) process.env[ADDRESS_VARIABLE] = cluster.pdAddresses[0];
  const printed: string[] = [];
  const { log } = console;
  console.log = (...parts: unknown[]): void => {
    printed.push(parts.map(textOf).join(" "));
  };
  try {
    await load();
  } finally {
    console.log = log;
  }
  const missing = missingOutput(expected, printed);
  if (missing !== undefined) {
    throw new Error(
      `Expected the example to print\n  ${missing}\nbut it printed\n  ${printed.join("\n  ")}`,
    );
  }
}

/** Formats a value like `console.log()`, but on one line and with double quotes in every runtime. */
function textOf(part: unknown): string {
  if (typeof part === "string") return part;
  return inspect(part, { colors: false, breakLength: Infinity }).replaceAll("'", '"');
}
