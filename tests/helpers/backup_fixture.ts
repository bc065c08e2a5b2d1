// SPDX-License-Identifier: Apache-2.0
// Fixtures and fault injection for the backup tests.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { findBackup, readBackup, readHistories } from "../../cli/backup/catalog.ts";
import type { Manifest } from "../../cli/backup/manifest.ts";
import { restorableWindows } from "../../cli/backup/windows.ts";
import { type Client, connect, Rpc, type Timestamp } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { type CliResult, temporaryFiles, tikv } from "./command_line.ts";
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { type Clock, systemClock } from "../../src/async/time/clock.ts";
import { Op } from "../../gen/kvrpcpb_pb.ts";

/** A running CLI. Disposing of it kills it. */
export interface CliProcess extends AsyncDisposable {
  readonly exited: Promise<number>;
  readonly isRunning: boolean;
  /** Standard output and standard error so far. */
  readonly output: string;
  kill(signal?: "SIGKILL" | "SIGTERM"): Promise<number>;
}

interface CliOptions {
  readonly runtime?: RuntimeName;
  /** Command-line flags for the runtime. */
  readonly flags?: readonly string[];
  readonly env?: Record<string, string>;
  /** File size limit in 512-byte blocks. A write beyond it is truncated and then fails, as on a full disk. */
  readonly maxFileBlocks?: number;
}

export async function startCli(
  args: readonly string[],
  { runtime = "deno", flags = [], env = {}, maxFileBlocks }: CliOptions = {},
): Promise<CliProcess> {
  const program = fileURLToPath(new URL("../../tools/tikv.ts", import.meta.url));
  const limit = maxFileBlocks === undefined
    ? []
    : ["sh", "-c", `trap "" XFSZ; ulimit -f ${maxFileBlocks}; exec "$@"`, "sh"];
  const [binary = "", ...rest] = [
    ...limit,
    await runtimeBinary(runtime),
    ...SCRIPT_ARGUMENTS[runtime],
    ...flags,
  ];
  const child = new Deno.Command(binary, {
    args: [...rest, program, ...args],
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

export async function readManifest(directory: string): Promise<Manifest> {
  return (await readBackup(directory)).manifest;
}

/** Waits until a running backup can restore a timestamp. */
export async function untilRestorable(
  directory: string,
  ts: bigint,
  cli: CliProcess,
  timeoutMs?: number,
): Promise<void> {
  await poll(`the backup reaches ${ts}`, async () => {
    if (!cli.isRunning) throw new Error(`The backup exited with ${await cli.exited}: ${cli.output}`);
    const manifest = (await findBackup(directory))?.manifest;
    return manifest !== undefined && restorableWindows(manifest).some(({ toTs }) => toTs >= ts);
  }, timeoutMs);
}

/** Returns the entries under a prefix as `key=hex`, with the prefix stripped. */
export async function stateOf(client: Client, prefix: string, ts?: Timestamp): Promise<string[]> {
  const entries = await (await client.snapshot({ ts })).sub(prefix).scan({}).toArray();
  return entries.map(({ key, value }) => `${utf8Decode(key)}=${hex(value)}`);
}

/** A playground, a client, and a backup of its prefix "a/". */
export interface BackupFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  readonly connectArgs: readonly string[];
  readonly directory: string;
  /** Commits puts and deletes, and returns the commit timestamp. */
  write(entries: Record<string, string | undefined>): Promise<Timestamp>;
  backup(...args: string[]): Promise<CliResult>;
  restore(until: unknown, ...args: string[]): Promise<CliResult>;
}

export async function startBackupFixture(options: PlaygroundOptions = {}): Promise<BackupFixture> {
  const stack = new AsyncDisposableStack();
  const directory = stack.use(await temporaryFiles())("backup");
  const cluster = stack.use(await Playground.start({ dataMode: "txn", ports: {}, ...options }));
  const client = stack.use(await connect(cluster, { timeoutMs: 120_000 }));
  const connectArgs = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000"];
  return {
    cluster,
    client,
    connectArgs,
    directory,
    async write(entries): Promise<Timestamp> {
      const txn = await client.begin({ commit: "2pc" });
      for (const [key, value] of Object.entries(entries)) {
        if (value === undefined) txn.delete(key);
        else txn.put(key, value);
      }
      await txn.commit();
      return txn.commitTs ?? assert.fail();
    },
    backup: (...args) => tikv(...connectArgs, "backup", directory, "--prefix", "a/", "--once", ...args),
    restore: (until, ...args) =>
      tikv(...connectArgs, "restore", directory, "--until", String(until), ...args),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Asserts the exit code and that the output matches `message`. */
export function assertExit({ code, out, err }: CliResult, expected: number, message: RegExp = /(?:)/): void {
  assert.equal(code, expected, `${out}\n${err}`);
  assert.match(`${out}\n${err}`, message);
}

/** Allocates startTs and commitTs now, and returns a function that later commits `key=late` with them. */
export async function delayedCommit(
  client: Client,
  name: string,
): Promise<{ ts: Timestamp; commit(): Promise<void> }> {
  const key = utf8Encode(name);
  const [startVersion, ts] = [await client.pd.timestamp(), await client.pd.timestamp()];
  const commit = async (): Promise<void> => {
    const mutations = [{ op: Op.Put, key, value: utf8Encode("late") }];
    await client.plan(Rpc.kvPrewrite, { mutations, primaryLock: key, startVersion, lockTtl: 600_000n })
      .toKeys([key], () => ({})).retryRegionErrors().run();
    await client.plan(Rpc.kvCommit, { startVersion, commitVersion: ts, keys: [key] })
      .toKeys([key], () => ({})).retryRegionErrors().run();
    assert.notEqual(await (await client.snapshot({ ts })).get(key), undefined);
  };
  return { ts, commit };
}

/** Deletes a prefix with a bare DeleteRange, as another client would, without notifying backups. */
export async function deleteRangeDirectly(client: Client, prefix: string): Promise<void> {
  await client.plan(Rpc.kvDeleteRange, {})
    .toRegionsOf({ prefix }, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors()
    .run();
}

/** The names of the files in a directory and its subdirectories, except hidden ones. */
export async function fileNamesIn(directory: string): Promise<string[]> {
  const names: string[] = [];
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    if (entry.name.startsWith(".")) continue;
    if (!entry.isDirectory()) names.push(entry.name);
    else {for (const name of await fileNamesIn(join(directory, entry.name))) {
        names.push(`${entry.name}/${name}`);
      }}
  }
  return names.sort();
}

/** Copies as `cp -r` does: adds and overwrites files, and deletes none. Starts again if a file is renamed. */
export async function upload(
  directory: string,
  offsite: string,
  isCopied: (name: string) => boolean = () => true,
): Promise<void> {
  await mkdir(offsite, { recursive: true });
  const names = await fileNamesIn(directory);
  try {
    for (const name of names.filter(isCopied)) {
      const content = await readFile(join(directory, name));
      await mkdir(dirname(join(offsite, name)), { recursive: true });
      await writeFile(join(offsite, name), content);
    }
  } catch (error) {
    if ((await fileNamesIn(directory)).join() === names.join()) throw error;
    await upload(directory, offsite, isCopied);
  }
}

/** The `--history` IDs of a directory, newest first. */
export async function historyIds(directory: string): Promise<string[]> {
  return (await readHistories(directory)).map(({ id }) => id);
}

/** A clock for a playground's PD, whose wall time can jump, and ignores {@linkcode shiftHostClock}. */
export function jumpingClock(): Clock & { offsetMs: number } {
  const { now } = Date;
  const clock = { ...systemClock, offsetMs: 0, wallNow: (): number => now() + clock.offsetMs };
  return clock;
}

/** Shifts the wall clock of the commands that run in this process. */
export function shiftHostClock(offsetMs: number): Disposable {
  const { now } = Date;
  Date.now = () => now() + offsetMs;
  return { [Symbol.dispose]: () => void (Date.now = now) };
}

/** Flips one bit of a file, at a fraction of its length. */
export async function flipBit(path: string, fraction: number): Promise<void> {
  const bytes = await readFile(path);
  const bit = Math.min(Math.floor(fraction * bytes.length * 8), bytes.length * 8 - 1);
  bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ 1 << (bit & 7);
  await writeFile(path, bytes);
}
