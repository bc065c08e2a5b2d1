// SPDX-License-Identifier: Apache-2.0

import { execFile } from "node:child_process";
import { basename, join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import type { GoProgram } from "./native_programs.ts";
import { CACHE_DIR } from "./runtimes.ts";

/** The first build compiles about 200 crates. */
const CARGO_TIMEOUT_MS = 60 * 60_000;

/** Builds the crate `name` in a project folder. `absent` if Rust is not installed. */
export async function rustProgram(folder: string, name: string): Promise<GoProgram> {
  const cwd = join(CACHE_DIR, "..", folder);
  const target = join(CACHE_DIR, "rust", basename(folder));
  const run = promisify(execFile);
  try {
    await run("cargo", ["--version"], { cwd });
  } catch {
    return { state: "absent", reason: "Rust is not installed" };
  }
  const args = ["build", "--release", "--locked", "--quiet", "--target-dir", target];
  await run("cargo", args, { cwd, timeout: CARGO_TIMEOUT_MS });
  const file = process.platform === "win32" ? `${name}.exe` : name;
  return { state: "built", path: join(target, "release", file) };
}
