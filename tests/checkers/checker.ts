// SPDX-License-Identifier: Apache-2.0
// A checker in a process of its own, which reads one history a line and answers each with a line.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** The program, which answers one history after the other. */
export class Judge<History, Verdict> implements AsyncDisposable {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #ended: Promise<void>;
  #stderr = "";

  constructor(path: string) {
    this.#child = spawn(path, [], { stdio: ["pipe", "pipe", "pipe"] });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => this.#stderr += text);
    // What it did not read is told by the end of its answers.
    this.#child.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#child.stdout, crlfDelay: Infinity })[Symbol.asyncIterator]();
    this.#ended = new Promise((resolve) =>
      this.#child.once("error", () => resolve()).once("close", () => resolve())
    );
  }

  /** Judges one history. One at a time. */
  async ask(history: History): Promise<Verdict> {
    this.#child.stdin.write(`${JSON.stringify(history)}\n`);
    const { done, value } = await this.#lines.next();
    if (done === true) throw new Error(`The judge has ended: ${this.#stderr}`);
    return JSON.parse(value) as Verdict;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.stdin.end();
    await this.#ended;
  }
}
