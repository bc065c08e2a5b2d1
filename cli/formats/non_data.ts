// SPDX-License-Identifier: Apache-2.0
// Detects non-data lines in a table, such as repeated headers and the footers of database shells and
// spreadsheets. Lines that are certainly not data are skipped, and uncertain lines are kept. Both kinds are
// reported.

import { quoted } from "./encoding.ts";
import { InputError, type TextPosition } from "./input.ts";
import type { TableLayout } from "./table_layout.ts";

/** A line that was skipped, or kept although it may not be data. */
export interface LineNote {
  readonly line: number;
  readonly isSkipped: boolean;
  /** A description such as `a repeated header`. */
  readonly label: string;
  readonly text: string;
}

/** Classifies the rows below a header, in file order. */
export class NonDataFilter {
  readonly #layout: TableLayout;
  readonly #names: readonly string[];
  readonly #titles: ReadonlySet<string>;
  readonly #onNote: (note: LineNote) => void;
  #rows = 0;
  #nextLine: number;
  /** Whether the first column has been numeric so far, and whether it has had no spaces. */
  #isNumeric = true;
  #isUnspaced = true;
  /**
   * A deferred warning about a possible total or footer. It is reported only if the row turns out to be the
   * last of its table.
   */
  #pendingNote: LineNote | undefined;

  constructor(layout: TableLayout, onNote: (note: LineNote) => void) {
    this.#layout = layout;
    this.#names = layout.headerLine === undefined ? [] : normalizeCells(layout.names);
    this.#titles = new Set(layout.titles?.map((cells) => normalizeCells(cells).join("\n")));
    this.#onNote = onNote;
    this.#nextLine = (layout.headerLine ?? 0) + 1;
  }

  /** Returns whether to store a row. Throws if the row shows that later rows would be misparsed. */
  accept(position: TextPosition, cells: readonly string[]): boolean {
    const isAfterGap = position.line > this.#nextLine;
    this.#nextLine = position.line + 1;
    // A row with a long cell is always data, so skip normalizing it.
    const isShort = cells.every((cell) => cell.length <= MAX_CELL);
    const normalizedCells = isShort ? normalizeCells(cells) : undefined;
    const skipReason = normalizedCells && this.#skipReason(normalizedCells, cells, position);
    if (skipReason !== undefined || isAfterGap) this.end();
    this.#pendingNote = undefined;
    const note = (label: string): LineNote => (
      {
        line: position.line,
        isSkipped: skipReason !== undefined,
        label,
        text: cells.join(this.#layout.separator),
      }
    );
    if (skipReason !== undefined) {
      this.#onNote(note(skipReason));
      return false;
    }
    // The next row's line is unknown after a cell with line breaks.
    if (!isShort || cells.some((cell) => cell.includes("\n"))) this.#nextLine = Infinity;
    const warning = normalizedCells && this.#warningReason(normalizedCells, isAfterGap);
    if (warning?.isOnlyIfLast === true) this.#pendingNote = note(warning.label);
    else if (warning !== undefined) this.#onNote(note(warning.label));
    if (warning === undefined || warning.isOnlyIfLast === true) {
      this.#rows++;
      this.#isNumeric &&= NUMBER.test(normalizedCells?.[0] ?? "");
      this.#isUnspaced &&= normalizedCells?.[0]?.includes(" ") === false;
    }
    return true;
  }

  /** Call after the last row. */
  end(): void {
    if (this.#pendingNote !== undefined) this.#onNote(this.#pendingNote);
    this.#pendingNote = undefined;
  }

  #skipReason(
    cells: readonly string[],
    rawCells: readonly string[],
    position: TextPosition,
  ): string | undefined {
    const names = this.#names;
    // In a two-column table, a row that matches the header only case-insensitively may be data, as in a
    // glossary.
    const isDistinct = names.length > 2 || (this.#rows > 0 && this.#isNumeric) ||
      rawCells.every((cell) => cell === "" || this.#layout.names.includes(cell.trim()));
    if (isDistinct && names.length > 1 && cells.length === names.length && names.includes(cells[0] ?? "")) {
      if (cells.every((cell, i) => cell === names[i])) return "a repeated header";
      if (cells.toSorted().join("\n") === names.toSorted().join("\n")) {
        throw new InputError(
          "the header is repeated with its columns in another order: load the parts of the file separately, " +
            "or pass --all-rows if this line is data",
          position,
        );
      }
    }
    const text = cells.join(this.#layout.separator);
    if (text === "") return "blank";
    if (this.#titles.size > 0 && this.#titles.has(cells.join("\n"))) return "a repeated title";
    // A line with too few cells cannot be a data row, so looser patterns are safe.
    const isTooNarrow = rawCells.length < this.#layout.names.length;
    if (isRule(cells) && (isTooNarrow ? LONG_RULE.test(text) : this.#isFullRule(cells))) {
      if (this.#rows > 0 || this.#layout.isPadded !== true) return "a separator line";
      throw new InputError(
        "the table is aligned for display, so its cells are padded: export it as CSV or TSV, as with " +
          "psql --csv or mysql --batch",
        position,
      );
    }
    if (isTooNarrow && STATUS.test(text)) return "a status line";
    return TOOL_LINES.find(({ pattern }) => pattern.test(text))?.label;
  }

  /** Whether a row of punctuation is a horizontal rule that underlines the header or spans all columns. */
  #isFullRule(cells: readonly string[]): boolean {
    const names = this.#names;
    const ruleCells = cells.filter((cell, i) => cell !== "" || names[i] !== "");
    if (cells.length < normalizeCells(this.#layout.names).length) return false;
    const underlines = (cell: string, i: number): boolean =>
      /^(?::-+:?|-+:|[-=]{3,}|)$/.test(cell) || cell === "-".repeat(names[i]?.length ?? 0);
    if (this.#rows === 0 && names.length > 0 && cells.every(underlines)) return true;
    return ruleCells.length > 1 &&
      ruleCells.every((cell) => LONG_RULE.test(cell) && cell[0] === ruleCells[0]?.[0]);
  }

  #warningReason(
    cells: readonly string[],
    isAfterGap: boolean,
  ): { readonly label: string; readonly isOnlyIfLast?: boolean } | undefined {
    const names = this.#names;
    const [first = ""] = cells;
    const isTextInNumbers = this.#rows > 0 && this.#isNumeric && /\p{L}/u.test(first);
    const matches = cells.reduce((sum, cell, i) => sum + (cell !== "" && cell === names[i] ? 1 : 0), 0);
    const isRenamed = first === names[0] &&
      (isTextInNumbers || (names.length > 2 && cells.every((cell) => /^\D+$/.test(cell))));
    const isReordered = names.length > 1 && names.every((name) => cells.includes(name));
    if (2 * matches > names.length || isRenamed || isReordered) return { label: "a header" };
    if (cells.length === 1 && STATUS.test(first)) return { label: "a status line" };
    if (isRule(cells)) return { label: "a separator line" };
    if (/^(?:#+|\/\/|--) /.test(first)) return { label: "a comment" };
    const label = cells.find((cell) => cell !== "") ?? "";
    if (TOTAL.test(label)) {
      return { label: "a total", isOnlyIfLast: !isTextInNumbers && !label.includes(" ") };
    }
    const isProse = this.#rows > 0 && this.#isUnspaced && first.includes(" ");
    const isSparse = cells.length === 1 && this.#layout.names.length > 1;
    if (!isProse && !(isTextInNumbers && !/\d/.test(first))) return undefined;
    return { label: "a title or footer", isOnlyIfLast: !isSparse && !isAfterGap };
  }
}

/** Collects the notes from both passes over a file, deduplicated by line. */
export class LineNotes {
  readonly #reportedNotes: LineNote[] = [];
  #lastLine = 0;
  #skipped = 0;
  #keptCount = 0;

  add(note: LineNote): void {
    if (note.line <= this.#lastLine) return;
    this.#lastLine = note.line;
    if ((note.isSkipped ? ++this.#skipped : ++this.#keptCount) <= MAX_REPORTED_NOTES) {
      this.#reportedNotes.push(note);
    }
  }

  /** Prints the notes to standard error. */
  report(): void {
    for (const { line, isSkipped, label, text } of this.#reportedNotes) {
      console.error(
        isSkipped
          ? `(line ${line} is skipped: ${quoted(text)} is ${label}; --all-rows stores it)`
          : `tikv: warning: line ${line} is treated as data, but ${quoted(text)} looks like ${label}`,
      );
    }
    if (this.#skipped > MAX_REPORTED_NOTES) console.error(`(${this.#skipped} lines are skipped in total)`);
    if (this.#keptCount > MAX_REPORTED_NOTES) {
      console.error(`tikv: warning: ${this.#keptCount} lines in total may not be data`);
    }
  }
}

/** Lowercases and trims the cells, and drops trailing empty ones. */
function normalizeCells(cells: readonly string[]): string[] {
  const normalizedCells = cells.map((cell) => cell.trim().toLowerCase());
  while (normalizedCells.length > 1 && normalizedCells.at(-1) === "") normalizedCells.pop();
  return normalizedCells;
}

function isRule(cells: readonly string[]): boolean {
  return cells.every((cell) => RULE_CELL.test(cell)) && cells.some((cell) => /[-=_*~─━═]/.test(cell));
}

const MAX_CELL = 1_000;
const MAX_REPORTED_NOTES = 5;
const NUMBER = /^[-+]?\d[\d.]*$/;
const RULE_CELL = /^[-=_*~+|: \u2500-\u257f]*$/;
const LONG_RULE = /([-=_*~─━═])\1\1/;
const TOTAL =
  /^(?:(?:grand |sub-?)?totals?|total (?:general|général|geral|rows|records|count)|sum|average|count|(?:gesamt|zwischen)?summe|gesamt(?:ergebnis)?|ergebnis|totale|totaal|somme|suma|итого|合计|总计|合計|総計)\s*:?$/;

/** Footers of SQL*Plus, Db2 and psql that could also be ordinary data. */
const STATUS = /^(?:(?:\d+|no) (?:rows?|record\(s\)) (?:in set|selected|returned)(?:$|[.,]| \()|copy \d+$)/;

const TOOL_LINES: readonly { readonly pattern: RegExp; readonly label: string }[] = [
  { pattern: /^sep=.?$/, label: "a separator directive" },
  {
    // psql and sqlcmd.
    pattern:
      /^\(\d+ ?(?:rows?|row\(s\)|zeilen?|lignes?|filas?|righe|riga|linhas?|registros?|rad(?:er)?|строк[аи]?|行记录|行)(?: affected| betroffen)?\)$/,
    label: "a row count",
  },
  {
    // mysql and ClickHouse.
    pattern: /^(?:\d+ rows? in set|empty set|query ok,).*(?:\(|elapsed: )[\d.]+ sec(?:\)$|\.)/,
    label: "a row count",
  },
  {
    pattern: /^(?:time: [\d.,]+ ms(?: \(.*\))?|elapsed: [\d:.]+|completion time: \d{4}-\S+)$/,
    label: "a timing",
  },
  { pattern: /^==> .+ <==$/, label: "a file name" },
  // deno-lint-ignore no-control-regex
  { pattern: /^(?:\\\.|\x1a)$/, label: "an end-of-file marker" },
];
