// SPDX-License-Identifier: Apache-2.0

import { join } from "node:path";
import type { Playground } from "../../src/playground/mod.ts";
import { CACHE_DIR, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";

const ROOT = join(import.meta.dirname ?? ".", "..", "..");

export const RUNTIMES = ["deno", "bun", "node"] as const;

type Runtime = (typeof RUNTIMES)[number];

export interface ShellResult {
  readonly out: string;
  readonly err: string;
}

/** Runs a bash script in which `tikv` invokes the CLI in the given runtime. */
export async function shell(
  cluster: Playground,
  runtime: Runtime,
  script: string,
  cwd = ROOT,
): Promise<ShellResult> {
  const program = [await runtimeBinary(runtime), ...SCRIPT_ARGUMENTS[runtime], join(ROOT, "tools/tikv.ts")];
  const command = new Deno.Command("bash", {
    args: ["-c", `tikv() { ${program.map((arg) => `'${arg}'`).join(" ")} "$@"; }\n${script}`],
    cwd,
    env: {
      TIKV_PD_ADDRS: cluster.pdAddresses.join(","),
      NO_COLOR: "1",
      DENO_NO_UPDATE_CHECK: "1",
      // Without the compile cache, type stripping dominates Node's startup time.
      NODE_COMPILE_CACHE: join(CACHE_DIR, "node-compile"),
    },
    stdin: "null",
  });
  const { stdout, stderr } = await command.output();
  const decoder = new TextDecoder();
  return { out: decoder.decode(stdout), err: decoder.decode(stderr) };
}
