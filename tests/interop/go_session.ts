// SPDX-License-Identifier: Apache-2.0
// Runs the Go program, collects its output and serves its requests to change the cluster.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { parseHex } from "../../src/bytes/hex.ts";
import type { Playground } from "../../src/playground/mod.ts";

/** One line of output. */
export type Line = Readonly<Record<string, unknown>>;

/** Handlers of control requests, by the name in the `do` field. */
export type Actions = Readonly<Record<string, (request: Line) => Promise<void> | void>>;

export interface SessionResult {
  /** The output without control requests. */
  readonly lines: readonly Line[];
  readonly exitCode: number | null;
  readonly stderr: string;
}

export interface SessionOptions {
  readonly actions: Actions;
  /** The program is killed after this timeout. */
  readonly timeoutMs: number;
}

export async function runGoSession(
  path: string,
  args: readonly string[],
  options: SessionOptions,
): Promise<SessionResult> {
  const child = spawn(path, [...args], {
    stdio: ["pipe", "pipe", "pipe"],
    timeout: options.timeoutMs,
    killSignal: "SIGKILL",
  });
  const exited = new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  let stderr = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => stderr += text);
  const lines: Line[] = [];
  for await (const text of createInterface({ input: child.stdout, crlfDelay: Infinity })) {
    const line = JSON.parse(text) as Line;
    if (typeof line["do"] !== "string") lines.push(line);
    else child.stdin.write(`${JSON.stringify(await perform(line["do"], line, options.actions))}\n`);
  }
  return { lines, exitCode: await exited, stderr };
}

async function perform(name: string, request: Line, actions: Actions): Promise<Line> {
  const action = actions[name];
  if (action === undefined) return { ok: false, unsupported: true };
  try {
    await action(request);
    return { ok: true };
  } catch (error) {
    return { ok: false, error: String(error) };
  }
}

/** Applies the Go program's control requests to a playground. Keys have no keyspace prefix. */
export function clusterActions(cluster: Playground, keyspace?: string): Actions {
  const options = keyspace === undefined ? {} : { keyspace };
  return {
    async split(request): Promise<void> {
      for (const key of request["keys"] as string[]) await cluster.split(parseHex(key), options);
    },
    moveLeader: (request) => cluster.transferLeader(keyOf(request), undefined, options),
    merge: (request) => cluster.merge(cluster.regionOf(keyOf(request), options).start, { isEncoded: true }),
    readdress: (request) => cluster.readdressStore(storeOf(request)),
    stopStore: (request) => cluster.stopStore(storeOf(request)),
    startStore: (request) => cluster.startStore(storeOf(request)),
    movePdLeader: () => cluster.transferPdLeader(),
  };
}

function keyOf(request: Line): Uint8Array {
  return parseHex(String(request["key"]));
}

function storeOf(request: Line): bigint {
  return BigInt(Number(request["store"]));
}
