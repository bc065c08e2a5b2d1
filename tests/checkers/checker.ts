// SPDX-License-Identifier: Apache-2.0

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** A checker subprocess that reads one JSON history per line and writes one result per line. */
export class Checker<History, Result> implements AsyncDisposable {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #exited: Promise<void>;
  #stderr = "";

  constructor(path: string) {
    this.#child = spawn(path, [], { stdio: ["pipe", "pipe", "pipe"] });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => this.#stderr += text);
    // An early exit is reported by `request()`, when stdout ends.
    this.#child.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#child.stdout, crlfDelay: Infinity })[Symbol.asyncIterator]();
    this.#exited = new Promise((resolve) =>
      this.#child.once("error", () => resolve()).once("close", () => resolve())
    );
  }

  /** Checks one history. Calls must not overlap. */
  async request(history: History): Promise<Result> {
    this.#child.stdin.write(`${JSON.stringify(history)}\n`);
    const { done, value } = await this.#lines.next();
    if (done === true) throw new Error(`The checker has exited: ${this.#stderr}`);
    return JSON.parse(value) as Result;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.stdin.end();
    await this.#exited;
  }
}
