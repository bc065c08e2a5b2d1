// SPDX-License-Identifier: Apache-2.0

import process from "node:process";
import { inspect } from "node:util";
import { Playground } from "../src/playground/mod.ts";
import { ADDRESS_VARIABLE, brokenPromise } from "./docs/examples.ts";

/** Options of {@linkcode runExample}. */
export interface ExampleRun {
  /** Whether to start a playground for the documented PD address. */
  readonly needsCluster: boolean;
  /** The expected output lines. */
  readonly promised: readonly string[];
}

/** Runs an example in this process, in any runtime, and checks its output. */
export async function runExample(
  load: () => Promise<unknown>,
  { needsCluster, promised }: ExampleRun,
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
  const broken = brokenPromise(promised, printed);
  if (broken !== undefined) {
    throw new Error(
      `Expected the example to print\n  ${broken}\nbut it printed\n  ${printed.join("\n  ")}`,
    );
  }
}

/** Formats a value like `console.log()`, but on one line and with double quotes in every runtime. */
function textOf(part: unknown): string {
  if (typeof part === "string") return part;
  return inspect(part, { colors: false, breakLength: Infinity }).replaceAll("'", '"');
}
