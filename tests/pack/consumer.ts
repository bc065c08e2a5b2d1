// SPDX-License-Identifier: Apache-2.0
// A user's project outside the checkout, and the package managers that install into it.

import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import {
  CACHE_DIR,
  installPackages,
  runtimeBinary,
  type RuntimeName,
  SCRIPT_ARGUMENTS,
} from "../../tools/runtimes.ts";

const PROGRAMS: string = join(import.meta.dirname ?? ".", "consumer");

const MANIFEST: string = join(import.meta.dirname ?? ".", "..", "..", "deno.json");

const TOOLS = {
  "@arethetypeswrong/cli": "0.18.6",
  "@types/node": "26.6.13",
  "@yarnpkg/cli-dist": "4.19.0",
  "npm": "12.2.3",
  "pnpm": "12.31.0",
  "publint": "0.3.25",
  "typescript": "7.1.2",
} as const;

/** The tools' entry scripts. */
const SCRIPTS = {
  attw: "@arethetypeswrong/cli/dist/index.js",
  npm: "npm/bin/npm-cli.js",
  npx: "npm/bin/npx-cli.js",
  pnpm: "pnpm/bin/pnpm.mjs",
  publint: "publint/src/cli.js",
  tsc: "typescript/bin/tsc",
  yarn: "@yarnpkg/cli-dist/bin/yarn.js",
} as const;

let tools: Promise<string> | undefined;

/** Installs the tools and returns their `node_modules`. */
async function toolFolder(): Promise<string> {
  const folder = join(CACHE_DIR, "package-tools");
  await installPackages(folder, TOOLS);
  return join(folder, "node_modules");
}

/** Runs a command and returns its stdout and stderr. Rejects with that output if the command fails. */
export async function run(
  program: string,
  args: readonly string[],
  cwd: string,
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  // Child processes of a package manager must use the pinned Node too.
  const path = [dirname(await runtimeBinary("node")), Deno.env.get("PATH") ?? ""].join(delimiter);
  const command = new Deno.Command(program, {
    args: [...args],
    cwd,
    env: { PATH: path, NO_COLOR: "1", ...env },
    stdin: "null",
  });
  const { success, stdout, stderr } = await command.output();
  const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  assert.ok(success, `${program} ${args.join(" ")}\n${text}`);
  return text;
}

/** Runs one of the tools in Node. */
export async function runTool(
  name: keyof typeof SCRIPTS,
  args: readonly string[],
  cwd: string,
): Promise<string> {
  tools ??= toolFolder();
  return await run(await runtimeBinary("node"), [join(await tools, SCRIPTS[name]), ...args], cwd);
}

/** A temporary project with the programs of `consumer/` and no dependencies. Disposal deletes it. */
export class Consumer implements AsyncDisposable {
  readonly folder: string;

  private constructor(folder: string) {
    this.folder = folder;
  }

  static async create(): Promise<Consumer> {
    const folder = await realpath(await mkdtemp(join(tmpdir(), "tikv-consumer-")));
    await cp(PROGRAMS, folder, { recursive: true });
    // Imports every entry point, including those that the programs do not use.
    const { exports } = JSON.parse(await readFile(MANIFEST, "utf8"));
    const lines = Object.keys(exports).map((name, at) =>
      `export * as entry${at} from "@tikv/client${name.slice(1)}";`
    );
    await writeFile(join(folder, "entries.ts"), [...lines, 'console.log("done");'].join("\n"));
    const manifest = { name: "consumer", private: true, type: "module" };
    await writeFile(join(folder, "package.json"), JSON.stringify(manifest));
    return new Consumer(folder);
  }

  /** Runs a program, and asserts that its output matches `end`. */
  async assertRuns(
    runtime: RuntimeName,
    program: string = "main.ts",
    end: RegExp = /^done$/m,
  ): Promise<void> {
    const args = [...SCRIPT_ARGUMENTS[runtime], program];
    assert.match(await run(await runtimeBinary(runtime), args, this.folder), end);
  }

  /** Type-checks the programs and the package's declarations. */
  async assertTypeChecks(options: Readonly<Record<string, unknown>>): Promise<void> {
    tools ??= toolFolder();
    const compilerOptions = {
      target: "es2022",
      strict: true,
      exactOptionalPropertyTypes: true,
      skipLibCheck: false,
      noEmit: true,
      types: ["node"],
      typeRoots: [join(await tools, "@types")],
      ...options,
    };
    const config = JSON.stringify({ compilerOptions, include: ["*.ts"] });
    await writeFile(join(this.folder, "tsconfig.json"), config);
    await runTool("tsc", ["--project", "."], this.folder);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.folder, { recursive: true, force: true });
  }
}

/** Copies the working tree, including uncommitted changes, into a new Git repository. Returns its URL. */
export async function snapshotRepository(checkout: string, folder: string): Promise<string> {
  const list = await run("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], checkout);
  for (const file of list.split("\0").filter((name) => name !== "")) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    // A deleted file is listed until its deletion is staged.
    await cp(join(checkout, file), join(folder, file)).catch((error) => assert.equal(error.code, "ENOENT"));
  }
  const identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
  await run("git", ["init", "--quiet", "--initial-branch=main"], folder);
  await run("git", ["add", "--all"], folder);
  await run("git", [...identity, "commit", "--quiet", "--message", "all"], folder);
  return `git+file://${folder}`;
}
