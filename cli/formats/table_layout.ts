// SPDX-License-Identifier: Apache-2.0
// Detects the layout of a CSV file: its separator and its header line.

import { type CsvDialect, type CsvRow, isBlank, parseRowAt } from "./csv.ts";
import { quoteForMessage } from "./encoding.ts";
import { InputError } from "./input.ts";
import { locateError, ParseError, positionIn } from "./records.ts";
import { plural } from "../terminal/output.ts";

export interface TableHints {
  readonly columns: readonly string[];
  readonly separator?: string | undefined;
  readonly isUnquoted?: boolean | undefined;
  /** The file has no header, and the columns are named 1, 2, 3, etc. */
  readonly isHeaderless?: boolean | undefined;
  /** The line number of the header; detected by default. */
  readonly headerLine?: number | undefined;
}

export interface TableLayout extends CsvDialect {
  readonly names: readonly string[];
  /** Undefined without a header. */
  readonly headerLine: number | undefined;
  /** The rows above the header. */
  readonly preambleRows?: readonly (readonly string[])[] | undefined;
  /** Whether a header cell has trailing spaces. */
  readonly hasPaddedHeader?: boolean | undefined;
  /** A later line could also be the header, but is more likely data. */
  readonly isHeaderUncertain?: boolean | undefined;
  /** Without a header: another separator that every sampled row contains. */
  readonly otherSeparator?: string | undefined;
  /** The offset of the first data row. */
  readonly dataOffset: number;
}

/**
 * Detects the separator and the header line that has the required columns.
 *
 * Searches the first rows, because exports may have title lines above the table, and tries each separator
 * instead of guessing by frequency. Throws if another line is equally likely to be the header. `isWholeFile`
 * means that `sample` is the entire file.
 */
export function detectLayout(sample: string, isWholeFile: boolean, hints: TableHints): TableLayout {
  // Excel's `sep=` directive, which declares the separator.
  const [directive = "", declaredSeparator] = /^"?sep=([^"\r\n])"?(?:\r\n?|\n)/i.exec(sample) ?? [];
  const startOffset = hints.headerLine === undefined
    ? directive.length
    : offsetOfLine(sample, hints.headerLine);
  const candidatesOf = (maxRows: number): DialectCandidate[] =>
    Array.from(
      hints.separator ?? declaredSeparator ?? SEPARATORS,
      (separator): DialectCandidate => {
        const dialect = { separator, isUnquoted: hints.isUnquoted };
        const rows = firstRows(sample, startOffset, { dialect, isEof: isWholeFile, maxRows });
        return { dialect, rows: hints.headerLine === undefined ? rows : rows.slice(0, 1) };
      },
    );
  const candidates = candidatesOf(HEADER_SEARCH_ROWS);
  if (!isWholeFile && hints.isHeaderless !== true && candidates.every(({ rows }) => rows.length === 0)) {
    throw new InputError(
      `the first row is longer than ${
        sample.length - startOffset
      } characters, too long for a header: is a quote left open?`,
      positionIn(sample, startOffset),
    );
  }
  if (hints.isHeaderless === true) {
    return { ...detectHeaderlessLayout(candidates, hints), headerLine: undefined, dataOffset: startOffset };
  }
  const { columns } = hints;
  const widest = widestCandidate(candidates);
  // Without required columns, use the separator that yields the most cells.
  const searchedCandidates = columns.length === 0
    ? [{ ...widest, rows: widest.rows.slice(0, 1) }]
    : candidates;
  const earlyMatches = rowsWithColumns(searchedCandidates, columns);
  // Look further only if necessary: each data row that is searched could make the header ambiguous.
  const [header, ...otherMatches] = earlyMatches.length > 0
    ? earlyMatches
    : rowsWithColumns(candidatesOf(MAX_PREAMBLE_ROWS + 1), columns);
  const firstRow = header ?? widest.rows[0];
  if (firstRow?.parseError !== undefined) throw locateError(sample, firstRow.parseError);
  const names = trimTrailingEmpty(firstRow?.cells ?? []);
  const requested = columns.map(quoteForMessage).join(" and ");
  if (header === undefined) {
    throw new InputError(
      `found the columns ${
        formatNames(names)
      }, expected ${requested}: select columns with --key-column and ` +
        "--value-column; pass --header-line N if the header is on another line, or --no-header if there is none",
      { line: firstRow?.line ?? 1, column: 1 },
    );
  }
  // A line with exactly the required columns is the header. Otherwise later matches are candidates too,
  // unless they have fewer cells.
  const isExact = names.length > 1 && names.length === columns.length;
  const laterMatches = isExact
    ? []
    : otherMatches.filter(({ line, cells }) => line > header.line && cells.length >= names.length);
  const headerCandidates = laterMatches.filter(({ cells }) =>
    columns.every((name) => cells.includes(name)) && cells.every(isNameLike)
  );
  // The match may be a caption such as "Sorted by,id". A caption starts with a label, and the real header
  // follows it directly or after a blank line.
  const mayBeCaption = !columns.includes(names[0] ?? "") &&
    (names.length <= 2 || /(?::| by)$/i.test(names[0] ?? ""));
  // A single comment line may be a header, but a block of them is prose, whatever separators it contains.
  const isBelowComments = header.above.length > 1 &&
    header.above.every(({ cells }) => cells[0]?.startsWith("#"));
  const otherHeader =
    header.above.find(({ cells }) => !isBelowComments && trimTrailingEmpty(cells).length >= names.length) ??
      laterMatches.find(({ dialect, cells }) =>
        (dialect === header.dialect || names.length === 1) && trimTrailingEmpty(cells).length > names.length
      ) ??
      headerCandidates.find(({ line, above: precedingRows }) => {
        const previous = precedingRows.at(-1)?.line ?? 0;
        return mayBeCaption && (previous === header.line || previous < line - 1);
      });
  if (otherHeader !== undefined) {
    throw new InputError(
      `ambiguous header: line ${header.line} contains ${requested}, but line ${otherHeader.line} ` +
        `(${
          formatNames(trimTrailingEmpty(otherHeader.cells))
        }) could be the header too; check the column names, or pass --header-line N`,
      { line: header.line, column: 1 },
    );
  }
  const { dialect, cells, line, nextOffset } = header;
  const skipInitialSpace = header.skipInitialSpace ??
    (cells.length > 1 && cells.slice(1).every((name) => name.startsWith(" ")));
  return {
    ...dialect,
    skipInitialSpace,
    names,
    headerLine: line,
    preambleRows: header.above.map((row) => row.cells).filter(([firstCell = ""]) => /\p{L}/u.test(firstCell)),
    hasPaddedHeader: cells.some((name) => name.endsWith(" ")),
    isHeaderUncertain: mayBeCaption && headerCandidates.length > 0,
    dataOffset: nextOffset,
  };
}

/** Returns the index of a column by exact name, or else ignoring case and surrounding spaces. */
export function findColumnIndex(names: readonly string[], name: string): number | undefined {
  const exactIndex = names.indexOf(name);
  if (exactIndex >= 0) return exactIndex;
  const normalizedName = name.trim().toLowerCase();
  const caseInsensitiveIndex = names.findIndex((item) => item.trim().toLowerCase() === normalizedName);
  return caseInsensitiveIndex < 0 ? undefined : caseInsensitiveIndex;
}

interface DialectCandidate {
  readonly dialect: CsvDialect;
  readonly rows: readonly (LenientRow & { readonly line: number })[];
}

interface LenientRow extends CsvRow {
  /** The row parses only if a space after each separator is skipped. */
  readonly skipInitialSpace?: true;
  /** The parse error, if the row is not valid CSV. A title line may be invalid. */
  readonly parseError?: ParseError;
}

interface HeaderMatch extends LenientRow {
  readonly line: number;
  readonly dialect: CsvDialect;
  readonly above: DialectCandidate["rows"];
}

type RowOptions = Parameters<typeof parseRowAt>[2];

/** Returns the rows that have all the columns, in file order. */
function rowsWithColumns(candidates: readonly DialectCandidate[], columns: readonly string[]): HeaderMatch[] {
  return candidates.flatMap(({ dialect, rows }) =>
    rows.filter(({ cells }) => columns.every((name) => findColumnIndex(cells, name) !== undefined))
      .map((row) => ({ ...row, dialect, above: rows.filter(({ line }) => line < row.line) }))
  ).sort((a, b) => a.line - b.line);
}

function offsetOfLine(text: string, requested: number): number {
  let line = 0;
  for (const { index } of text.matchAll(/[^\r\n]*(?:\r\n?|\n)|[^\r\n]+$/g)) {
    if (++line === requested) return index;
  }
  throw new InputError(`--header-line is ${requested}, but only lines 1 to ${line} can be the header`);
}

function firstRows(
  text: string,
  startOffset: number,
  options: RowOptions & { readonly maxRows: number },
): DialectCandidate["rows"] {
  const rows: DialectCandidate["rows"][number][] = [];
  let { line } = positionIn(text, startOffset);
  for (let pos = startOffset; pos < text.length && rows.length < options.maxRows;) {
    const row = parseRowLeniently(text, pos, options);
    if (row === undefined) break;
    if (!isBlank(row.cells)) rows.push({ ...row, line });
    line += positionIn(text.slice(pos, row.nextOffset), row.nextOffset - pos).line - 1;
    pos = row.nextOffset;
  }
  return rows;
}

function parseRowLeniently(
  text: string,
  pos: number,
  { dialect, isEof }: RowOptions,
): LenientRow | undefined {
  const attempt = (overrides: Partial<CsvDialect>): CsvRow | ParseError | undefined => {
    try {
      return parseRowAt(text, pos, { dialect: { ...dialect, ...overrides }, isEof });
    } catch (error) {
      if (error instanceof ParseError) return error;
      throw error;
    }
  };
  const parseError = attempt({});
  if (!(parseError instanceof ParseError)) return parseError;
  const rowWithSpaces = attempt({ skipInitialSpace: true });
  if (!(rowWithSpaces instanceof ParseError)) {
    return rowWithSpaces && { ...rowWithSpaces, skipInitialSpace: true };
  }
  const line = attempt({ isUnquoted: true });
  return line instanceof ParseError
    ? { cells: [], nextOffset: text.length, parseError }
    : line && { ...line, parseError };
}

/** Without a header, chooses the separator that gives every row the same number of cells. */
function detectHeaderlessLayout(
  candidates: readonly DialectCandidate[],
  { columns }: TableHints,
): CsvDialect & Pick<TableLayout, "names" | "otherSeparator"> {
  const widths = ({ rows }: DialectCandidate): number[] =>
    rows.filter(({ parseError }) => parseError === undefined).map(({ cells }) => cells.length);
  const splittingCandidates = candidates.filter((item) => widths(item).some((width) => width > 1));
  const uniformCandidates = splittingCandidates.filter((item) => new Set(widths(item)).size === 1);
  // If no separator gives rows of equal width, use one that splits them; the parser then reports the first
  // mismatched row.
  const [best = widestCandidate(candidates), alternative] = uniformCandidates.length > 0
    ? uniformCandidates
    : splittingCandidates;
  const position = { line: best.rows[0]?.line ?? 1, column: 1 };
  if (alternative !== undefined) {
    throw new InputError("the rows contain more than one separator: choose one with --separator", position);
  }
  const count = best.rows[0]?.cells.length ?? 0;
  if (!columns.every((name) => /^[1-9]\d*$/.test(name) && Number(name) <= count)) {
    throw new InputError(
      `found ${plural(count, "column")}, expected column ${
        columns.join(" and ")
      }: without a header they are called 1, 2, 3`,
      position,
    );
  }
  const other = splittingCandidates.find((item) =>
    item !== best && item.rows.every(({ cells, parseError }) => parseError === undefined && cells.length > 1)
  );
  const names = Array.from({ length: count }, (_, pos) => String(pos + 1));
  return { ...best.dialect, names, otherSeparator: other?.dialect.separator };
}

function widestCandidate(candidates: readonly DialectCandidate[]): DialectCandidate {
  const width = ({ rows }: DialectCandidate): number =>
    Math.max(0, ...rows.map(({ cells, parseError }) => parseError === undefined ? cells.length : 0));
  return candidates.reduce((widest, item) => (width(item) > width(widest) ? item : widest));
}

function isNameLike(cell: string): boolean {
  return /^\s*(?:[\p{L}_][\p{L}\d_ -]*)?$/u.test(cell);
}

function trimTrailingEmpty(names: readonly string[]): string[] {
  const trimmed = names.map((name) => name.trim());
  while (trimmed.length > 1 && trimmed.at(-1) === "") trimmed.pop();
  return trimmed;
}

function formatNames(names: readonly string[]): string {
  const text = names.slice(0, 100).map(quoteForMessage).join(", ");
  return text.length <= 200 ? text : `${text.slice(0, 200)}…`;
}

const SEPARATORS = ",;\t|";
const HEADER_SEARCH_ROWS = 20;
const MAX_PREAMBLE_ROWS = 1_000;
