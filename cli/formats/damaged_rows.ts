// SPDX-License-Identifier: Apache-2.0
// Detects table rows that parse, but probably not as their author meant. They may be right, so they are only
// reported.

import { plural } from "../terminal/output.ts";
import type { TableLayout } from "./table_layout.ts";

/** Inspects the data rows of a table, in file order. */
export class DamageDetector {
  readonly #layout: TableLayout;
  /** The first row, whose number of cells the others should have. */
  #firstRow: { readonly line: number; readonly width: number } | undefined;
  #hasReportedFirstRow = false;

  constructor(layout: TableLayout) {
    this.#layout = layout;
  }

  /** Returns a warning about a row, given its cells before extra empty ones are dropped. */
  inspect(line: number, cells: readonly string[]): string | undefined {
    for (const [column, cell] of cells.entries()) {
      if (!SUSPICIOUS.test(cell)) continue;
      const artifact = ARTIFACTS.find(({ pattern }) => pattern.test(cell));
      if (artifact !== undefined) return `line ${line} is stored with ${artifact.description}`;
      const lines = this.#swallowedLines(cell, { column, width: cells.length });
      if (lines > 0) {
        return `line ${line} has a quoted cell that joins ${plural(lines, "line")} that look like rows; if ` +
          "its quotes are ordinary characters, pass --no-quotes";
      }
    }
    return this.#widthWarning(line, cells.length);
  }

  /** The number of lines of a cell, if each would be a row of the table were the quotes ordinary characters. */
  #swallowedLines(
    cell: string,
    { column, width }: { readonly column: number; readonly width: number },
  ): number {
    // An escaped quote shows that the writer quotes properly.
    if (width < 2 || cell.length > MAX_CELL_LENGTH || cell.includes('"')) return 0;
    const { separator } = this.#layout;
    const lines = (separator.repeat(column) + cell + separator.repeat(width - 1 - column)).split(/\r\n?|\n/);
    return lines.every((line) => line.split(separator).length === width) ? lines.length : 0;
  }

  /** An unquoted separator shifts the later cells, which goes unnoticed if the last one is empty. */
  #widthWarning(line: number, width: number): string | undefined {
    const first = this.#firstRow ??= { line, width };
    const columns = this.#layout.names.length;
    if (width === first.width || Math.min(width, first.width) < columns) return undefined;
    if (width < first.width) {
      if (this.#hasReportedFirstRow) return undefined;
      this.#hasReportedFirstRow = true;
    }
    const [wider, other] = width > first.width ? [line, first.line] : [first.line, line];
    return `line ${wider} has more cells than the header and line ${other}; if one of them has a separator ` +
      "and no quotes, the later cells are shifted";
  }
}

// deno-lint-ignore no-control-regex
const SUSPICIOUS = /[\0\n\r\x1a\ufeff]/;

const ARTIFACTS: readonly { readonly pattern: RegExp; readonly description: string }[] = [
  { pattern: /\0/, description: "a zero byte, as in a damaged file or one that is partly UTF-16" },
  { pattern: /\ufeff/, description: "a byte order mark, as in files joined without a line break" },
  // deno-lint-ignore no-control-regex
  { pattern: /\x1a$/, description: "the end-of-file marker Ctrl-Z" },
];

/** Bounds the memory for splitting a cell. */
const MAX_CELL_LENGTH = 1 << 20;
