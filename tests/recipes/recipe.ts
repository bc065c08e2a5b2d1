// SPDX-License-Identifier: Apache-2.0
// Runs a recipe in the current runtime, in a project folder with the page's files and the package in
// `node_modules`.

import { type ChildProcess, spawn } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { type Example, fileOf, markdownExamples } from "../../tools/docs/examples.ts";
import { until } from "../helpers/until.ts";

const ROOT = join(import.meta.dirname ?? ".", "..", "..");

export interface RunningProgram {
  /** stdout and stderr so far. */
  readonly output: () => string;
  /** Waits for the output to match. */
  waitFor(pattern: RegExp): Promise<RegExpMatchArray>;
  /** Sends SIGTERM. */
  terminate(): void;
  /** Resolves to its exit code. */
  readonly exited: Promise<number | null>;
}

export interface RecipeFolder extends AsyncDisposable {
  readonly path: string;
  run(file: string, options?: RunOptions): RunningProgram;
  /** Writes an unnamed example to the folder and returns its path. */
  write(example: Example): Promise<string>;
  /** Spawns the current runtime. */
  start(args: readonly string[], env?: Readonly<Record<string, string>>): RunningProgram;
}

export interface RunOptions {
  readonly env?: Readonly<Record<string, string>>;
  /** Runs the file with the runtime's test runner. */
  readonly isTest?: boolean;
}

/** Writes the named code blocks of a page to a new folder. */
export async function openRecipe(page: string): Promise<RecipeFolder> {
  await mkdir(join(ROOT, ".cache", "recipes"), { recursive: true });
  const path = await mkdtemp(join(ROOT, ".cache", "recipes", "run-"));
  for (const { name, code } of markdownExamples(page, await readFile(join(ROOT, page), "utf8"))) {
    if (name !== undefined) await writeFile(join(path, name), code);
  }
  await installPackage(path);
  const programs: ChildProcess[] = [];
  const start = (args: readonly string[], env: Readonly<Record<string, string>> = {}): RunningProgram => {
    // With this variable, a nested Node test runner would report to the outer one.
    const { NODE_TEST_CONTEXT: _, ...inheritedEnv } = process.env;
    const program = spawn(process.execPath, [...args], {
      cwd: path,
      env: { ...inheritedEnv, NO_COLOR: "1", ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    programs.push(program);
    return toRunningProgram(program);
  };
  return {
    path,
    start,
    async write(example): Promise<string> {
      const file = join(path, `line_${example.source.split(":").at(-1)}.ts`);
      await writeFile(file, fileOf(example));
      return file;
    },
    run: (file, options = {}) => start(argumentsFor(file, options.isTest === true), options.env),
    async [Symbol.asyncDispose](): Promise<void> {
      for (const program of programs) if (program.exitCode === null) program.kill("SIGKILL");
      await rm(path, { recursive: true, force: true });
    },
  };
}

/** Installs the package as symlinks to this checkout. */
async function installPackage(path: string): Promise<void> {
  const { exports, imports } = JSON.parse(await readFile(join(ROOT, "deno.json"), "utf8"));
  const packageDir = join(path, "node_modules", "@tikv", "client");
  await mkdir(packageDir, { recursive: true });
  for (const name of ["mod.ts", "src", "gen"]) await symlink(join(ROOT, name), join(packageDir, name));
  await writeFile(
    join(packageDir, "package.json"),
    JSON.stringify({ name: "@tikv/client", type: "module", exports }),
  );
  await writeFile(join(path, "package.json"), JSON.stringify({ type: "module" }));
  const map: Record<string, string> = { ...imports };
  for (const [name, file] of Object.entries(exports as Record<string, string>)) {
    map[`@tikv/client${name.slice(1)}`] = `../../../${file.slice(2)}`;
  }
  const config = { nodeModulesDir: "none", lock: false, imports: map };
  await writeFile(join(path, "deno.json"), JSON.stringify(config));
}

function argumentsFor(file: string, isTest: boolean): string[] {
  if ("Deno" in globalThis) return [isTest ? "test" : "run", "-A", "--quiet", "--no-check", file];
  if ("Bun" in globalThis) return [isTest ? "test" : "run", `./${file}`];
  return ["--no-warnings", ...isTest ? ["--test"] : [], file];
}

function toRunningProgram(program: ChildProcess): RunningProgram {
  let text = "";
  program.stdout?.on("data", (data: Uint8Array) => text += new TextDecoder().decode(data));
  program.stderr?.on("data", (data: Uint8Array) => text += new TextDecoder().decode(data));
  const exited = new Promise<number | null>((resolve) => program.once("close", resolve));
  return {
    output: () => text,
    async waitFor(pattern): Promise<RegExpMatchArray> {
      const hasExited = (): boolean => program.exitCode !== null;
      await until(() => pattern.test(text) || hasExited(), `${pattern} in the output: ${text}`, 60_000);
      const match = text.match(pattern);
      if (match === null) throw new Error(`The program ended without ${pattern}: ${text}`);
      return match;
    },
    // Not `program.kill()`, which loses the exit code in Deno.
    terminate: () => void process.kill(program.pid ?? 0, "SIGTERM"),
    exited,
  };
}
