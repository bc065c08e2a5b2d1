// SPDX-License-Identifier: Apache-2.0
// Runs the child processes of a test run.

import { join } from "node:path";

/** The root of the repository. */
export const ROOT: string = join(import.meta.dirname ?? ".", "..", "..");

const TIMEOUT_MINUTES = 20;

/** Runs a program in the root. Returns whether it succeeded, and its output. */
export async function execute(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<{ readonly success: boolean; readonly code: number; readonly text: string }> {
  // Tests must not write to a cluster that happens to be named in the developer's shell.
  const inherited = Deno.env.toObject();
  delete inherited["TIKV_PD_ADDRS"];
  delete inherited["TIKV_CLUSTER_DIR"];
  const child = new Deno.Command(program, {
    args: [...args],
    cwd: ROOT,
    clearEnv: true,
    env: { ...inherited, NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...env },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let note = "";
  const timeout = setTimeout(() => {
    note = `\n${program} ${args.join(" ")}: timed out after ${TIMEOUT_MINUTES} minutes`;
    child.kill("SIGKILL");
  }, TIMEOUT_MINUTES * 60_000);
  try {
    const { success, code, stdout, stderr } = await child.output();
    const decoder = new TextDecoder();
    return { success, code, text: decoder.decode(stdout) + decoder.decode(stderr) + note };
  } finally {
    clearTimeout(timeout);
  }
}
