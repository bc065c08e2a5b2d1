// SPDX-License-Identifier: Apache-2.0
// Backups under test: the CLI as a process that can be killed, and what `backup list` reports.

import { fileURLToPath } from "node:url";
import { findManifest } from "../../cli/backup/manifest.ts";
import { windowsOf } from "../../cli/backup/windows.ts";
import type { Client, Timestamp } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { poll } from "../../tools/cluster/poll.ts";

/** A running CLI. Disposing of it kills it. */
export interface CliProcess extends AsyncDisposable {
  /** The exit code. */
  readonly exited: Promise<number>;
  readonly isRunning: boolean;
  /** Standard output and standard error so far. */
  readonly output: string;
  kill(signal?: "SIGKILL" | "SIGTERM"): Promise<number>;
}

interface CliOptions {
  readonly runtime?: RuntimeName;
  /** Options of the runtime. */
  readonly flags?: readonly string[];
  readonly env?: Record<string, string>;
}

/** Starts the CLI in a child process. */
export async function startCli(
  args: readonly string[],
  { runtime = "deno", flags = [], env = {} }: CliOptions = {},
): Promise<CliProcess> {
  const program = fileURLToPath(new URL("../../tools/tikv.ts", import.meta.url));
  const child = new Deno.Command(await runtimeBinary(runtime), {
    args: [...SCRIPT_ARGUMENTS[runtime], ...flags, program, ...args],
    env,
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const collect = async (stream: ReadableStream<Uint8Array>): Promise<void> => {
    for await (const chunk of stream) cli.output += new TextDecoder().decode(chunk);
  };
  const cli = {
    output: "",
    isRunning: true,
    exited: Promise.all([
      child.status.finally((): void => void (cli.isRunning = false)),
      collect(child.stdout),
      collect(child.stderr),
    ]).then(([{ code }]) => code),
    kill(signal: "SIGKILL" | "SIGTERM" = "SIGKILL"): Promise<number> {
      if (cli.isRunning) child.kill(signal);
      return cli.exited;
    },
    [Symbol.asyncDispose]: async (): Promise<void> => void await cli.kill(),
  };
  return cli;
}

/** Waits until a running backup can restore a timestamp. */
export async function untilRestorable(
  directory: string,
  ts: bigint,
  cli: CliProcess,
  limitMs?: number,
): Promise<void> {
  await poll(`the backup reaches ${ts}`, async () => {
    if (!cli.isRunning) throw new Error(`The backup exited with ${await cli.exited}: ${cli.output}`);
    const manifest = await findManifest(directory);
    return manifest !== undefined && windowsOf(manifest).some(({ toTs }) => toTs >= ts);
  }, limitMs);
}

/** The entries under a prefix, without it, as `key=hex`. */
export async function stateOf(client: Client, prefix: string, ts?: Timestamp): Promise<string[]> {
  const entries = await (await client.snapshot({ ts })).sub(prefix).scan({}).toArray();
  return entries.map(({ key, value }) => `${utf8Decode(key)}=${hex(value)}`);
}
