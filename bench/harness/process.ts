// SPDX-License-Identifier: Apache-2.0
// Starts the server and client processes, each pinned to its own CPU where `taskset` exists.

import type { Phase, Result } from "./load.ts";

const SERVER_CPU = "1";
const CLIENT_CPU = "0";

/** Timeout for a phase, in addition to its duration. */
const TIMEOUT_MS = 30_000;

export interface BenchServer {
  readonly address: string;
  close(): Promise<void>;
}

/** Starts a server that prints its address on its first line. */
export async function startServer(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<BenchServer> {
  const child = spawn(program, args, { cpu: SERVER_CPU, env: { ...env, GOMAXPROCS: "1" }, stdin: "null" });
  const lines = child.stdout.pipeThrough(new TextDecoderStream()).pipeThrough(new TextLineStream())
    .getReader();
  const { value = "" } = await lines.read();
  const address = /^serving (\S+)$/.exec(value)?.[1];
  if (address === undefined) throw new Error(`Cannot start the server: it printed "${value}"`);
  return {
    address,
    async close(): Promise<void> {
      child.kill("SIGTERM");
      await lines.cancel();
      await child.status;
    },
  };
}

/** A client process that reads phases on stdin and prints one JSON result line for each. */
export class BenchProcess {
  readonly name: string;
  readonly #child: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #lines: ReadableStreamDefaultReader<string>;

  constructor(
    name: string,
    program: string,
    args: readonly string[],
    { env = {}, isPinned = true }: { readonly env?: SpawnOptions["env"]; readonly isPinned?: boolean } = {},
  ) {
    this.name = name;
    this.#child = spawn(program, args, { cpu: isPinned ? CLIENT_CPU : undefined, env, stdin: "piped" });
    this.#input = this.#child.stdin.getWriter();
    this.#lines = this.#child.stdout.pipeThrough(new TextDecoderStream()).pipeThrough(new TextLineStream())
      .getReader();
  }

  async run({ operation, callers, seconds, rate }: Phase): Promise<Result> {
    const line = `${operation} ${callers} ${seconds} ${rate}`;
    return await this.request<Result>(line, seconds * 2_000 + TIMEOUT_MS);
  }

  /** Sends a line and parses the JSON response. Kills the process on timeout. */
  async request<T>(line: string, timeoutMs = TIMEOUT_MS): Promise<T> {
    await this.#input.write(new TextEncoder().encode(`${line}\n`));
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), timeoutMs);
    try {
      const { value } = await this.#lines.read();
      if (value === undefined) throw new Error(`Cannot measure "${line}": ${this.name} ended`);
      return JSON.parse(value) as T;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Stops the process by closing its stdin. */
  async close(): Promise<void> {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), TIMEOUT_MS);
    try {
      await this.#input.close().catch(() => undefined);
      await this.#lines.cancel();
      await this.#child.status;
    } finally {
      clearTimeout(timer);
    }
  }
}

interface SpawnOptions {
  readonly cpu: string | undefined;
  readonly env: Readonly<Record<string, string>>;
  readonly stdin: "null" | "piped";
}

let canPin: boolean | undefined;

function spawn(program: string, args: readonly string[], options: SpawnOptions): Deno.ChildProcess {
  canPin ??= navigator.hardwareConcurrency > 1 && hasTaskset();
  const [file, ...rest] = canPin && options.cpu !== undefined
    ? ["taskset", "-c", options.cpu, program, ...args]
    : [program, ...args];
  return new Deno.Command(file ?? program, {
    args: rest,
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...options.env },
    stdin: options.stdin,
    stdout: "piped",
    stderr: "inherit",
  }).spawn();
}

function hasTaskset(): boolean {
  try {
    return new Deno.Command("taskset", { args: ["-c", "0,1", "true"], stdout: "null", stderr: "null" })
      .outputSync().success;
  } catch {
    return false;
  }
}

/** Splits a text stream into lines. */
export class TextLineStream extends TransformStream<string, string> {
  constructor() {
    let rest = "";
    super({
      transform(text, controller): void {
        const lines = (rest + text).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) controller.enqueue(line);
      },
      flush(controller): void {
        if (rest !== "") controller.enqueue(rest);
      },
    });
  }
}
