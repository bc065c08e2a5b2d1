// SPDX-License-Identifier: Apache-2.0
// Runs the child processes of a test run.

import { appendFileSync } from "node:fs";
import { join } from "node:path";

/** The root of the repository. */
export const ROOT: string = join(import.meta.dirname ?? ".", "..", "..");

const TIMEOUT_MINUTES = 30;

const DEFAULT_ENV = {
  NO_COLOR: "1",
  DENO_NO_UPDATE_CHECK: "1",
  // Every Node process would otherwise strip the types of all sources again.
  NODE_COMPILE_CACHE: join(ROOT, ".cache", "node"),
};

/** Options of {@linkcode execute}. */
export interface ExecuteOptions {
  readonly env?: Readonly<Record<string, string>> | undefined;
  /** A file that the output is appended to as it arrives. */
  readonly log?: string;
}

/** Runs a program in the root. Returns whether it succeeded, and its output. */
export async function execute(
  program: string,
  args: readonly string[],
  { env, log }: ExecuteOptions = {},
): Promise<{ readonly success: boolean; readonly code: number; readonly text: string }> {
  // Tests must not write to a cluster that happens to be named in the developer's shell.
  const inherited = Deno.env.toObject();
  delete inherited["TIKV_PD_ADDRS"];
  delete inherited["TIKV_CLUSTER_DIR"];
  const child = new Deno.Command(program, {
    args: [...args],
    cwd: ROOT,
    clearEnv: true,
    env: { ...inherited, ...DEFAULT_ENV, ...env },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let text = "";
  const read = async (stream: typeof child.stdout): Promise<void> => {
    for await (const chunk of stream.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (log !== undefined) appendFileSync(log, chunk);
    }
  };
  const timeout = setTimeout(() => {
    text += `\n${program} ${args.join(" ")}: timed out after ${TIMEOUT_MINUTES} minutes`;
    child.kill("SIGKILL");
  }, TIMEOUT_MINUTES * 60_000);
  try {
    const [{ success, code }] = await Promise.all([child.status, read(child.stdout), read(child.stderr)]);
    return { success, code, text };
  } finally {
    clearTimeout(timeout);
  }
}
