// SPDX-License-Identifier: Apache-2.0

import process from "node:process";
import { escapeUnprintable } from "../formats/encoding.ts";

/** Writes a string and a newline. The CLI awaits the result, which applies backpressure. */
export type Print = (text: string) => Promise<void>;

/** The reader closed the pipe (EPIPE), as `head` does. */
export class OutputClosedError extends Error {}

/** The default for `main()`. Uses `console.log`, which tests can intercept. */
export function printToConsole(text: string): Promise<void> {
  console.log(text);
  return Promise.resolve();
}

/**
 * Prints to standard output. Rejects with {@linkcode OutputClosedError} on EPIPE, and with the system error
 * on other failures, such as a full disk.
 */
export function printToStdout(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(`${text}\n`, (error?: Error & { code?: string } | null) => {
      if (error === undefined || error === null) resolve();
      else reject(error.code === "EPIPE" ? new OutputClosedError("the output pipe is closed") : error);
    });
  });
}

/** Formats a count with the matching form of a noun or phrase: "1 row", "2 entries". */
export function plural(
  count: number | bigint,
  singular: string,
  pluralForm: string = `${singular.replace(/ry$/, "rie")}s`,
): string {
  return `${count} ${Number(count) === 1 ? singular : pluralForm}`;
}

export type Cell = string | number | bigint | undefined;

/** Formats a table with aligned columns; numbers are right-aligned. */
export function formatTable(headers: readonly string[], rows: readonly (readonly Cell[])[]): string {
  const cells = rows.map((row) =>
    row.map((cell) => (cell === undefined ? "-" : escapeUnprintable(String(cell))))
  );
  const widths = headers.map((header, i) =>
    cells.reduce((width, row) => Math.max(width, row[i]?.length ?? 0), header.length)
  );
  const isNumber = headers.map((_, i) =>
    rows.some((row) => typeof row[i] === "number" || typeof row[i] === "bigint")
  );
  const formatRow = (row: readonly string[]): string =>
    row.map((
      cell,
      i,
    ) => (isNumber[i] === true ? cell.padStart(widths[i] ?? 0) : cell.padEnd(widths[i] ?? 0)))
      .join("  ").trimEnd();
  return [formatRow(headers), formatRow(widths.map((width) => "─".repeat(width))), ...cells.map(formatRow)]
    .join(
      "\n",
    );
}

/** Serializes bigints as strings, so that no JSON parser rounds them. */
export function formatJson(value: unknown): string {
  return JSON.stringify(value, (_, field: unknown) => (typeof field === "bigint" ? field.toString() : field))
    // JSON allows these control characters unescaped, and terminals interpret them.
    .replace(/[\u007f-\u009f]/g, (character) => `\\u00${character.charCodeAt(0).toString(16)}`);
}

/** The number of columns of the terminal, or 80 if standard output is not one. */
export function terminalWidth(): number {
  const { isTTY, columns } = process.stdout;
  // A pseudo-terminal without a size reports 0 columns.
  return isTTY && columns > 0 ? columns : 80;
}
