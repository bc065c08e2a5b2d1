// SPDX-License-Identifier: Apache-2.0
// Detects non-data lines in a table, such as repeated headers and the footers of database shells and
// spreadsheets. Lines that are certainly not data are skipped, and uncertain lines are kept. Both kinds are
// reported.

import { quoteForMessage } from "./encoding.ts";
import { InputError, type TextPosition } from "./input.ts";
import type { TableLayout } from "./table_layout.ts";

/** A line that was skipped, or kept although it may not be data or may be misread. */
export interface LineDiagnostic {
  readonly line: number;
  readonly isSkipped: boolean;
  readonly message: string;
}

/** Classifies the rows below a header, in file order. */
export class NonDataFilter {
  readonly #layout: TableLayout;
  readonly #columnNames: readonly string[];
  readonly #preambleRows: ReadonlySet<string>;
  readonly #onDiagnostic: (diagnostic: LineDiagnostic) => void;
  #rowCount = 0;
  #nextLine: number;
  /** Whether the first column has been numeric so far, and whether it has had no spaces. */
  #isNumeric = true;
  #hasNoSpaces = true;
  /** For each column, whether all of the first rows had a digit in it. */
  #digitColumns: readonly boolean[] | undefined;
  #didFollowBlankLine = false;
  /**
   * A deferred warning about a possible total or footer. It is reported only if the row turns out to be the
   * last of its table.
   */
  #pendingDiagnostic: LineDiagnostic | undefined;

  constructor(layout: TableLayout, onDiagnostic: (diagnostic: LineDiagnostic) => void) {
    this.#layout = layout;
    this.#columnNames = layout.headerLine === undefined ? [] : normalizeCells(layout.names);
    this.#preambleRows = new Set(layout.preambleRows?.map((cells) => normalizeCells(cells).join("\n")));
    this.#onDiagnostic = onDiagnostic;
    this.#nextLine = (layout.headerLine ?? 0) + 1;
  }

  /** Returns whether to store a row. Throws if the row shows that later rows would be misparsed. */
  accept(position: TextPosition, cells: readonly string[]): boolean {
    const followsBlankLine = position.line > this.#nextLine;
    this.#nextLine = position.line + 1;
    // A row with a long cell is always data, so skip normalizing it.
    const isShort = cells.every((cell) => cell.length <= MAX_CELL_LENGTH);
    const normalizedCells = isShort ? normalizeCells(cells) : undefined;
    const skipReason = normalizedCells && this.#skipReason(normalizedCells, cells, position);
    if (skipReason !== undefined || followsBlankLine) this.end();
    this.#pendingDiagnostic = undefined;
    const diagnostic = (label: string): LineDiagnostic => {
      const { line } = position;
      const text = quoteForMessage(cells.join(this.#layout.separator));
      const message = skipReason === undefined
        ? `line ${line} is treated as data, but ${text} looks like ${label}`
        : `line ${line} is skipped: ${text} is ${label}; --all-rows stores it`;
      return { line, isSkipped: skipReason !== undefined, message };
    };
    if (skipReason !== undefined) {
      this.#onDiagnostic(diagnostic(skipReason));
      return false;
    }
    // The next row's line is unknown after a cell with line breaks.
    if (!isShort || cells.some((cell) => cell.includes("\n"))) this.#nextLine = Infinity;
    const warning = normalizedCells && this.#warningReason(normalizedCells, followsBlankLine);
    if (warning !== undefined && warning.isOnlyIfLast !== true) this.#onDiagnostic(diagnostic(warning.label));
    else if (isShort && followsBlankLine && this.#startsAnotherTable(cells)) {
      this.#onDiagnostic(diagnostic(warning?.label ?? "the start of another table"));
    } else if (warning !== undefined) this.#pendingDiagnostic = diagnostic(warning.label);
    this.#didFollowBlankLine = followsBlankLine;
    if (this.#rowCount < SAMPLED_ROWS && warning === undefined) {
      this.#digitColumns = cells.map((cell, i) => this.#digitColumns?.[i] !== false && /\d/.test(cell));
    }
    if (warning === undefined || warning.isOnlyIfLast === true) {
      this.#rowCount++;
      this.#isNumeric &&= NUMBER_PATTERN.test(normalizedCells?.[0] ?? "");
      this.#hasNoSpaces &&= normalizedCells?.[0]?.includes(" ") === false;
    }
    return true;
  }

  /** Call after the last row. */
  end(): void {
    if (this.#pendingDiagnostic !== undefined) this.#onDiagnostic(this.#pendingDiagnostic);
    this.#pendingDiagnostic = undefined;
  }

  #skipReason(
    cells: readonly string[],
    rawCells: readonly string[],
    position: TextPosition,
  ): string | undefined {
    const names = this.#columnNames;
    // In a two-column table, a row that matches the header only case-insensitively may be data, as in a
    // glossary.
    const isDistinct = names.length > 2 || (this.#rowCount > 0 && this.#isNumeric) ||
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
    if (this.#preambleRows.size > 0 && this.#preambleRows.has(cells.join("\n"))) return "a repeated title";
    // A line with too few cells cannot be a data row, so looser patterns are safe.
    const hasTooFewCells = rawCells.length < this.#layout.names.length;
    if (isHorizontalRule(cells) && (hasTooFewCells ? LONG_RULE.test(text) : this.#isSeparatorLine(cells))) {
      if (this.#rowCount > 0 || this.#layout.hasPaddedHeader !== true) return "a separator line";
      throw new InputError(
        "the table is aligned for display, so its cells are padded: export it as CSV or TSV, as with " +
          "psql --csv or mysql --batch",
        position,
      );
    }
    if (hasTooFewCells && STATUS_LINE_PATTERN.test(text)) return "a status line";
    return FOOTER_PATTERNS.find(({ pattern }) => pattern.test(text))?.label;
  }

  /** Whether a row of punctuation is a horizontal rule that underlines the header or spans all columns. */
  #isSeparatorLine(cells: readonly string[]): boolean {
    const names = this.#columnNames;
    const ruleCells = cells.filter((cell, i) => cell !== "" || names[i] !== "");
    if (cells.length < normalizeCells(this.#layout.names).length) return false;
    const underlines = (cell: string, i: number): boolean =>
      /^(?::-+:?|-+:|[-=]{3,}|)$/.test(cell) || cell === "-".repeat(names[i]?.length ?? 0);
    if (this.#rowCount === 0 && names.length > 0 && cells.every(underlines)) return true;
    return ruleCells.length > 1 &&
      ruleCells.every((cell) => LONG_RULE.test(cell) && cell[0] === ruleCells[0]?.[0]);
  }

  /** Whether a row below a blank line is more like a title or a header than like the rows above. */
  #startsAnotherTable(cells: readonly string[]): boolean {
    const words = cells.map((cell) => cell.trim());
    if (this.#digitColumns === undefined || !/^\p{L}\D*$/u.test(words[0] ?? "")) return false;
    if (words.some((word, i) => this.#digitColumns?.[i] === true && /^\p{L}\D*$/u.test(word))) return true;
    // In a table of words, only the capitalization distinguishes a header. Double spacing is no evidence.
    const { names } = this.#layout;
    return !this.#didFollowBlankLine && this.#columnNames.length > 1 &&
      words.every((word, i) => word === "" || (!/\d/.test(word) && caseOf(word) === caseOf(names[i] ?? "")));
  }

  #warningReason(
    cells: readonly string[],
    followsBlankLine: boolean,
  ): { readonly label: string; readonly isOnlyIfLast?: boolean } | undefined {
    const names = this.#columnNames;
    const [firstCell = ""] = cells;
    const isTextInNumbers = this.#rowCount > 0 && this.#isNumeric && /\p{L}/u.test(firstCell);
    const matches = cells.reduce((sum, cell, i) => sum + (cell !== "" && cell === names[i] ? 1 : 0), 0);
    const isRenamed = firstCell === names[0] &&
      (isTextInNumbers || (names.length > 2 && cells.every((cell) => /^\D+$/.test(cell))));
    const isReordered = names.length > 1 && names.every((name) => cells.includes(name));
    if (2 * matches > names.length || isRenamed || isReordered) return { label: "a header" };
    if (cells.length === 1 && STATUS_LINE_PATTERN.test(firstCell)) return { label: "a status line" };
    if (isHorizontalRule(cells)) return { label: "a separator line" };
    if (/^(?:#+|\/\/|--) /.test(firstCell)) return { label: "a comment" };
    const label = cells.find((cell) => cell !== "") ?? "";
    if (TOTALS_ROW_PATTERN.test(label)) {
      return { label: "a total", isOnlyIfLast: !isTextInNumbers && !label.includes(" ") };
    }
    const looksLikeText = this.#rowCount > 0 && this.#hasNoSpaces && firstCell.includes(" ");
    const hasSingleCell = cells.length === 1 && this.#layout.names.length > 1;
    if (!looksLikeText && !(isTextInNumbers && !/\d/.test(firstCell))) return undefined;
    return { label: "a title or footer", isOnlyIfLast: !hasSingleCell && !followsBlankLine };
  }
}

/** Collects the notes from both passes over a file, deduplicated by line. */
export class LineDiagnostics {
  readonly #diagnostics: LineDiagnostic[] = [];
  #lastLine = 0;
  #skippedCount = 0;
  #keptCount = 0;

  add(diagnostic: LineDiagnostic): void {
    if (diagnostic.line <= this.#lastLine) return;
    this.#lastLine = diagnostic.line;
    if ((diagnostic.isSkipped ? ++this.#skippedCount : ++this.#keptCount) <= MAX_DIAGNOSTICS) {
      this.#diagnostics.push(diagnostic);
    }
  }

  /** Prints the notes to standard error. */
  report(): void {
    for (const { isSkipped, message } of this.#diagnostics) {
      console.error(isSkipped ? `(${message})` : `tikv: warning: ${message}`);
    }
    if (this.#skippedCount > MAX_DIAGNOSTICS) {
      console.error(`(${this.#skippedCount} lines are skipped in total)`);
    }
    if (this.#keptCount > MAX_DIAGNOSTICS) {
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

function caseOf(word: string): "lower" | "upper" | "mixed" {
  return word === word.toLowerCase() ? "lower" : word === word.toUpperCase() ? "upper" : "mixed";
}

function isHorizontalRule(cells: readonly string[]): boolean {
  return cells.every((cell) => RULE_CELL.test(cell)) && cells.some((cell) => /[-=_*~─━═]/.test(cell));
}

const MAX_CELL_LENGTH = 1_000;
const MAX_DIAGNOSTICS = 5;
const SAMPLED_ROWS = 100;
const NUMBER_PATTERN = /^[-+]?\d[\d.]*$/;
const RULE_CELL = /^[-=_*~+|: \u2500-\u257f]*$/;
const LONG_RULE = /([-=_*~─━═])\1\1/;
const TOTALS_ROW_PATTERN =
  /^(?:(?:grand |sub-?)?totals?|total (?:general|général|geral|rows|records|count)|sum|average|count|(?:gesamt|zwischen)?summe|gesamt(?:ergebnis)?|ergebnis|totale|totaal|somme|suma|итого|合计|总计|合計|総計)\s*:?$/;

/** Footers of SQL*Plus, Db2 and psql that could also be ordinary data. */
const STATUS_LINE_PATTERN =
  /^(?:(?:\d+|no) (?:rows?|record\(s\)) (?:in set|selected|returned)(?:$|[.,]| \()|copy \d+$)/;

const FOOTER_PATTERNS: readonly { readonly pattern: RegExp; readonly label: string }[] = [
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
