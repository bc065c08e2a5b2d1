// SPDX-License-Identifier: Apache-2.0
// Bundles programs with esbuild, and runs Workers in workerd.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { toolBinary } from "../../tools/runtimes.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

export const ROOT: string = join(import.meta.dirname ?? ".", "..", "..");

/** Returns the minified bundle of a file. The platform is neutral, so a `node:` import is an error. */
export async function bundle(file: string, extraFlags: readonly string[] = []): Promise<string> {
  // The `bun` export condition resolves the package's name to its sources.
  const flags = ["--bundle", "--minify", "--format=esm", "--platform=neutral", "--conditions=bun"];
  const args = [file, ...flags, ...extraFlags, "--external:cloudflare:*"];
  const { stdout } = await promisify(execFile)(await toolBinary("esbuild"), args, {
    cwd: ROOT,
    maxBuffer: 1 << 24,
  });
  return stdout;
}

export interface WorkerOptions {
  readonly variables: Readonly<Record<string, string>>;
  readonly compatibilityDate: string;
  /** The class of a Durable Object, which is bound as `COUNTERS`. */
  readonly durableObject?: string | undefined;
}

export interface RunningWorker extends AsyncDisposable {
  readonly url: string;
  readonly pid: number | undefined;
  /** The output so far. */
  log(): string;
}

/** Serves a bundle on a free loopback port. The Worker can reach only this machine. */
export async function startWorker(code: string, options: WorkerOptions): Promise<RunningWorker> {
  const { variables, compatibilityDate, durableObject } = options;
  await using file = await temporaryFiles();
  const bindings = Object.entries(variables).map(([name, text]) => `(name = "${name}", text = "${text}")`);
  if (durableObject !== undefined) {
    bindings.push(`(name = "COUNTERS", durableObjectNamespace = "${durableObject}")`);
  }
  const objects = durableObject === undefined ? "" : `(className = "${durableObject}", uniqueKey = "test")`;
  await writeFile(file("worker.js"), code);
  await writeFile(
    file("config.capnp"),
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "internet", network = (allow = ["local"])),
        (name = "main", worker = (
          modules = [(name = "worker.js", esModule = embed "worker.js")],
          compatibilityDate = "${compatibilityDate}",
          bindings = [${bindings.join(", ")}],
          durableObjectNamespaces = [${objects}],
          durableObjectStorage = (inMemory = void),
        )),
      ],
      sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")],
    );`,
  );
  const child = spawn(await toolBinary("workerd"), [
    "serve",
    file("config.capnp"),
    "--control-fd=1",
    "--verbose",
  ]);
  const closed = once(child, "close");
  let log = "";
  child.stderr.on("data", (chunk) => log += chunk);
  const lines = createInterface({ input: child.stdout }).on("line", (line) => log += `${line}\n`);
  const [first] = await Promise.race([once(lines, "line"), closed]);
  if (typeof first !== "string") assert.fail(`workerd did not start: ${log}`);
  return {
    url: `http://127.0.0.1:${JSON.parse(first).port}`,
    pid: child.pid,
    log: () => log,
    async [Symbol.asyncDispose](): Promise<void> {
      child.kill("SIGKILL");
      await closed;
    },
  };
}
