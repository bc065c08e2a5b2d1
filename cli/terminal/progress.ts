// SPDX-License-Identifier: Apache-2.0

import process from "node:process";
import type { InputSource } from "../formats/input.ts";
import { plural } from "./output.ts";

const REDRAW_INTERVAL_MS = 100;
/** The interval between progress lines when stderr is not a terminal. */
const LOG_INTERVAL_MS = 10_000;

/** A status line on standard error: redrawn in a terminal, appended periodically otherwise. */
export class StatusLine {
  readonly #isTerminal = process.stderr.isTTY === true;
  #renderedAt = performance.now();

  /** Shows the text, rate-limited. If `text` is a function, it is called only when the line is drawn. */
  show(text: string | (() => string)): void {
    const now = performance.now();
    if (now - this.#renderedAt < (this.#isTerminal ? REDRAW_INTERVAL_MS : LOG_INTERVAL_MS)) return;
    this.#renderedAt = now;
    const message = typeof text === "string" ? text : text();
    process.stderr.write(this.#isTerminal ? `\r\x1b[2K${message}` : `${message}\n`);
  }

  /** Clears the status line in a terminal. */
  end(): void {
    if (this.#isTerminal) process.stderr.write("\r\x1b[2K");
  }
}

/** Reports the progress of reading a file on standard error. */
export class Progress {
  readonly #status = new StatusLine();
  readonly #label: string;
  #rows = 0;
  #readBytes = 0;
  #totalBytes: number | undefined;

  constructor(label: string) {
    this.#label = label;
  }

  /** Wraps a source to count the bytes read. */
  track(source: InputSource): InputSource {
    this.#totalBytes = source.sizeBytes;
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
      const percentage = this.#totalBytes === undefined || this.#totalBytes === 0
        ? ""
        : `, ${Math.floor(100 * this.#readBytes / this.#totalBytes)} %`;
      return `${this.#label}: ${plural(this.#rows, "row")}${percentage}`;
    });
  }

  end(): void {
    this.#status.end();
  }
}

/** For example `12.5 MB`. */
export function formatMegabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
