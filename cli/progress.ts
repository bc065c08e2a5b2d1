// SPDX-License-Identifier: Apache-2.0

import process from "node:process";
import type { Source } from "./input.ts";

const REDRAW_MS = 100;
/** Where nobody watches, a line now and then tells a log that there is life. */
const LOG_MS = 10_000;

/** A line on standard error that tells how far something is: redrawn in a terminal, now and then in a log. */
export class Status {
  readonly #isTerminal = process.stderr.isTTY === true;
  #shownAt = performance.now();

  /** Shows the text, unless the last one is too fresh; a function is called only when it is shown. */
  show(text: string | (() => string)): void {
    const now = performance.now();
    if (now - this.#shownAt < (this.#isTerminal ? REDRAW_MS : LOG_MS)) return;
    this.#shownAt = now;
    const shown = typeof text === "string" ? text : text();
    process.stderr.write(this.#isTerminal ? `\r\x1b[2K${shown}` : `${shown}\n`);
  }

  /** Clears the line of the terminal. */
  end(): void {
    if (this.#isTerminal) process.stderr.write("\r\x1b[2K");
  }
}

/** Tells on standard error how far a file has been read. */
export class Progress {
  readonly #status = new Status();
  readonly #what: string;
  #rows = 0;
  #readBytes = 0;
  #allBytes: number | undefined;

  constructor(what: string) {
    this.#what = what;
  }

  /** The same source, whose reading is watched. */
  watch(source: Source): Source {
    this.#allBytes = source.bytes;
    const count = (bytes: number): void => void (this.#readBytes += bytes);
    return {
      ...source,
      async *read(): AsyncGenerator<Uint8Array, void, undefined> {
        for await (const chunk of source.read()) {
          count(chunk.length);
          yield chunk;
        }
      },
    };
  }

  add(rows: number): void {
    this.#rows += rows;
    this.#status.show(() => {
      const share = this.#allBytes === undefined || this.#allBytes === 0
        ? ""
        : `, ${Math.floor(100 * this.#readBytes / this.#allBytes)} %`;
      return `${this.#what}: ${this.#rows} rows${share}`;
    });
  }

  /** Clears the line of the terminal. */
  end(): void {
    this.#status.end();
  }
}

/** For example `12.5 MB`. */
export function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
