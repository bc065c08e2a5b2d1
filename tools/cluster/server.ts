// SPDX-License-Identifier: Apache-2.0
// One server process. Its state is in a file, so that a test in another process can kill and restart it.

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readFileSync, writeFileSync } from "node:fs";
import process from "node:process";
import { poll } from "./poll.ts";

/** How a server is started. */
export interface Launch {
  readonly program: string;
  /** One of them must contain the server's path, which identifies the process. */
  readonly args: readonly string[];
  readonly address: string;
}

interface State extends Launch {
  /** Absent after a deliberate stop. */
  readonly pid?: number | undefined;
}

/** A server that keeps its state in `PATH.json`, its log in `PATH.log` and its output in `PATH.out`. */
export class Server {
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  get launch(): Launch {
    return this.#state;
  }

  /** Whether it was stopped deliberately. */
  get isStopped(): boolean {
    return this.#state.pid === undefined;
  }

  get #state(): State {
    return JSON.parse(readFileSync(`${this.path}.json`, "utf8"));
  }

  /** Starts it, by default as it last ran. It outlives this process. */
  async start(launch: Launch = this.launch): Promise<void> {
    const output = openSync(`${this.path}.out`, "a");
    try {
      const child = spawn(launch.program, launch.args, { stdio: ["ignore", output, output], detached: true });
      await once(child, "spawn");
      child.unref();
      this.#save({ ...launch, pid: child.pid });
    } finally {
      closeSync(output);
    }
  }

  /** Sends a signal, unless the process has exited: its id may have been reused. */
  signal(signal: NodeJS.Signals): void {
    const { pid } = this.#state;
    if (pid !== undefined && this.#isRunning()) process.kill(pid, signal);
  }

  /** Kills it, or shuts it down gracefully with SIGTERM, and waits until it has exited. */
  async stop(signal: "SIGKILL" | "SIGTERM" = "SIGKILL"): Promise<void> {
    if (!this.#isRunning()) return;
    this.signal(signal);
    // A zombie that still has threads ("l") holds its ports and file locks.
    await poll(`${this.path} exits`, () => /^($|Z[^l\s]*\s)/.test(this.#status()));
    this.#save({ ...this.#state, pid: undefined });
  }

  /** Describes an unexpected exit, with the end of its output. */
  exit(): string | undefined {
    if (this.isStopped || this.#isRunning()) return undefined;
    return `${this.path} exited unexpectedly:\n${this.#output().slice(-2_000)}`;
  }

  /** Describes a panic in any of its runs. */
  panic(): string | undefined {
    const line = /^(?:.*\[FATAL\]|.*panicked at|panic: ).*/m.exec(this.#output())?.[0];
    return line === undefined ? undefined : `${this.path} panicked: ${line.slice(0, 2_000)}`;
  }

  #output(): string {
    const files = [`${this.path}.log`, `${this.path}.out`].filter((file) => existsSync(file));
    return files.map((file) => readFileSync(file, "utf8")).join("\n");
  }

  #isRunning(): boolean {
    const status = this.#status();
    // During exec() a process has no command line, and `ps` prints its name in brackets or parentheses.
    return status.includes(this.path) || /^[^Z]\S*\s+[[(].*[\])]$/.test(status);
  }

  #status(): string {
    const { pid } = this.#state;
    if (pid === undefined) return "";
    const args = ["-ww", "-o", "stat=", "-o", "args=", "-p", String(pid)];
    const { stdout, error } = spawnSync("ps", args, { encoding: "utf8" });
    if (error !== undefined) throw error;
    return stdout.trim();
  }

  #save(state: State): void {
    writeFileSync(`${this.path}.json`, JSON.stringify(state));
  }
}
