// SPDX-License-Identifier: Apache-2.0

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import assert from "node:assert/strict";
import process from "node:process";
import { main } from "../../tools/tikv.ts";

export interface CliResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs the CLI in this process and captures its output. */
export async function tikv(...args: readonly string[]): Promise<CliResult> {
  const { log, error } = console;
  // The variable points at the test cluster and would supply a default when a test omits `--pd`.
  const { TIKV_PD_ADDRS: addresses } = process.env;
  delete process.env["TIKV_PD_ADDRS"];
  const out: string[] = [];
  const err: string[] = [];
  console.log = (...parts: unknown[]): void => void out.push(parts.join(" "));
  console.error = (...parts: unknown[]): void => void err.push(parts.join(" "));
  try {
    const code = await main(args);
    return { code, out: out.join("\n"), err: err.join("\n") };
  } finally {
    console.log = log;
    console.error = error;
    if (addresses !== undefined) process.env["TIKV_PD_ADDRS"] = addresses;
  }
}

/**
 * Returns a function that signals only the listeners added after this call. A real signal would also stop the
 * test runner.
 */
export function interruptLater(signal: "SIGINT" | "SIGTERM" = "SIGINT"): () => void {
  const existingListeners = new Set(process.listeners(signal));
  return () => {
    for (const stop of process.listeners(signal)) if (!existingListeners.has(stop)) stop(signal);
  };
}

/** Runs a command line that must exit with 0, and returns its standard output. */
export async function tikvOk(...args: readonly string[]): Promise<string> {
  const { code, out, err } = await tikv(...args);
  assert.equal(code, 0, `${args.join(" ")}\n${out}\n${err}`);
  return out;
}

/** A temporary directory, as a function from file names to paths. */
export async function temporaryFiles(): Promise<((name: string) => string) & AsyncDisposable> {
  const folder = await mkdtemp(join(tmpdir(), "tikv-cli-"));
  return Object.assign((name: string) => join(folder, name), {
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }),
  });
}
