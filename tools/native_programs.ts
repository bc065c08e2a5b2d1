// SPDX-License-Identifier: Apache-2.0
// Builds the Go programs of the tests and benchmarks. Works in every runtime.

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rename, rm } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { CACHE_DIR, ROOT } from "./runtimes.ts";
import process from "node:process";

/** The first build compiles kvproto, which takes minutes on two cores. */
const GO_BUILD_TIMEOUT_MS = 15 * 60_000;

/** The go command's report that a proxy refused a module or was unreachable. */
const DOWNLOAD_FAILURE = /(\S+@v[^\s:]+): (?:reading \S+: (?:403|404|410) |Get ")/;

/** A built executable, or the reason why it is unavailable. */
export type NativeProgram =
  | { readonly state: "built"; readonly path: string }
  | { readonly state: "absent"; readonly reason: string };

/**
 * Builds the Go module in a project folder, cached by the hash of its sources. `absent` if Go is not
 * installed or a module cannot be downloaded. Any other build failure throws.
 */
export async function goProgram(
  folder: string,
  args: readonly string[] = ["-ldflags=-s", "."],
): Promise<NativeProgram> {
  const version = await runGo(["version"], ROOT).catch(() => undefined);
  if (version === undefined) return { state: "absent", reason: "Go is not installed" };
  const source = resolve(ROOT, folder);
  const name = `${basename(dirname(source))}-${await sourceHash(source, `${version} ${args}`)}`;
  const path = join(CACHE_DIR, "go", process.platform === "win32" ? `${name}.exe` : name);
  try {
    if (!existsSync(path)) await build(source, path, args);
  } catch (error) {
    const module = unavailableModule(String(error));
    if (module === undefined) throw error;
    return { state: "absent", reason: `${module} cannot be downloaded` };
  }
  return { state: "built", path };
}

/** Returns the first module that a failed build could not download, unless a download was also corrupt. */
export function unavailableModule(output: string): string | undefined {
  return output.includes("checksum mismatch") ? undefined : DOWNLOAD_FAILURE.exec(output)?.[1];
}

async function sourceHash(source: string, version: string): Promise<string> {
  const hash = createHash("sha256").update(version);
  for (const file of (await readdir(source)).sort()) {
    if (/\.(go|mod|sum)$/.test(file)) hash.update(`\n${file}\n`).update(await readFile(join(source, file)));
  }
  return hash.digest("hex").slice(0, 16);
}

// Two runs may build at once: each writes its own file, and the rename is atomic.
async function build(source: string, path: string, args: readonly string[]): Promise<void> {
  const part = `${path}.${process.pid}.part`;
  await mkdir(dirname(path), { recursive: true });
  try {
    await runGo(["build", "-o", part, "-buildvcs=false", ...args], source);
    await rename(part, path);
  } finally {
    await rm(part, { force: true });
  }
}

async function runGo(args: readonly string[], cwd: string): Promise<string> {
  const { stdout } = await promisify(execFile)("go", [...args], { cwd, timeout: GO_BUILD_TIMEOUT_MS });
  return stdout.trim();
}
