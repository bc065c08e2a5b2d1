// SPDX-License-Identifier: Apache-2.0
// How the command line prints: lines, tables, JSON.

import process from "node:process";
import { printable } from "./encoding.ts";

/** Writes a string and a newline. The CLI awaits the result, which applies backpressure. */
export type Print = (text: string) => Promise<void>;

/** Whoever read the output has gone, as `head` does when it has enough. */
export class OutputClosedError extends Error {}

/** Prints where a test can listen. */
export function printToConsole(text: string): Promise<void> {
  console.log(text);
  return Promise.resolve();
}

/**
 * Prints to standard output. Fails with {@linkcode OutputClosedError} when nobody reads it any more, and
 * with the system's error when it cannot be written, as on a full disk.
 */
export function printToStdout(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(`${text}\n`, (error?: Error & { code?: string } | null) => {
      if (error === undefined || error === null) resolve();
      else reject(error.code === "EPIPE" ? new OutputClosedError("the output pipe is closed") : error);
    });
  });
}

/** One cell of a table. */
export type Cell = string | number | bigint | undefined;

/** Lines of a table with aligned columns; numbers to the right. */
export function table(head: readonly string[], rows: readonly (readonly Cell[])[]): string {
  const cells = rows.map((row) => row.map((cell) => (cell === undefined ? "-" : printable(String(cell)))));
  const widths = head.map((title, at) =>
    cells.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), title.length)
  );
  const isNumber = head.map((_, at) =>
    rows.some((row) => typeof row[at] === "number" || typeof row[at] === "bigint")
  );
  const line = (row: readonly string[]): string =>
    row.map((
      cell,
      at,
    ) => (isNumber[at] === true ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0)))
      .join("  ").trimEnd();
  return [line(head), line(widths.map((width) => "─".repeat(width))), ...cells.map(line)].join("\n");
}

/** JSON in which 64-bit numbers are strings, so that no reader rounds them. */
export function json(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) => (typeof inner === "bigint" ? inner.toString() : inner))
    // JSON allows these control characters unescaped, and terminals interpret them.
    .replace(/[\u007f-\u009f]/g, (one) => `\\u00${one.charCodeAt(0).toString(16)}`);
}
