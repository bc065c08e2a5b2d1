// SPDX-License-Identifier: Apache-2.0
// A strict CSV parser (RFC 4180) for any separator and line ending; ambiguous input is rejected. csv-parse
// 7.0.3 is not used because it takes three times as long, and reports an unclosed quote at the last line of
// the file.

import { Buffer } from "node:buffer";
import {
  isBatchFull,
  MAX_COLUMNS,
  MAX_STRING_BYTES,
  ParseError,
  positionIn,
  type RecordParser,
} from "./records.ts";
import { plural } from "../terminal/output.ts";

/** The delimiter and quoting rules of a CSV file. */
export interface CsvDialect {
  readonly separator: string;
  /** Skip one space after each separator. */
  readonly skipInitialSpace?: boolean | undefined;
  /** Quotes are ordinary characters, as in database exports. */
  readonly isUnquoted?: boolean | undefined;
  /** Skip a BOM at the start of a row, as occurs in concatenated files. */
  readonly skipsBom?: boolean | undefined;
}

/** A row and the offset of the next one. */
export interface CsvRow {
  readonly cells: readonly string[];
  readonly nextOffset: number;
}

/** Returns a parser of CSV rows that skips blank lines. */
export function createCsvParser(dialect: CsvDialect): RecordParser<readonly string[]> {
  return (text, isEof, records): number => {
    let end = 0;
    while (end < text.length && !isBatchFull(records, end)) {
      const row = parseRowAt(text, end, { dialect, isEof });
      if (row === undefined) break;
      if (!isBlank(row.cells)) records.push({ offset: end, record: row.cells });
      end = row.nextOffset;
    }
    return end;
  };
}

/** Whether a row is empty or only whitespace. */
export function isBlank(cells: readonly string[]): boolean {
  return cells.length === 1 && cells[0]?.trim() === "";
}

/** Parses the row at `start`. Returns undefined if it is incomplete and more input follows. */
export function parseRowAt(
  text: string,
  start: number,
  { dialect, isEof }: { readonly dialect: CsvDialect; readonly isEof: boolean },
): CsvRow | undefined {
  const separator = dialect.separator.charCodeAt(0);
  const { length } = text;
  const cells: string[] = [];
  let pos = dialect.skipsBom === true && text.charCodeAt(start) === BOM ? start + 1 : start;
  for (;;) {
    if (cells.length === MAX_COLUMNS) {
      throw new ParseError(start, `the row has more than ${MAX_COLUMNS} cells`);
    }
    if (dialect.skipInitialSpace === true && cells.length > 0 && text.charCodeAt(pos) === SPACE) pos++;
    if (text.charCodeAt(pos) === QUOTE && dialect.isUnquoted !== true) {
      const closeOffset = findClosingQuote(text, pos);
      if (!isEof && (closeOffset === undefined || closeOffset === length - 1)) return undefined;
      if (closeOffset === undefined) {
        throw new ParseError(pos, 'this quote is never closed, expected another " after the text');
      }
      if (closeOffset - pos > MAX_STRING_BYTES) {
        throw new ParseError(pos, "the cell is too long to be stored");
      }
      const cell = text.slice(pos + 1, closeOffset);
      cells.push(cell.includes('"') ? unescapeQuotes(cell) : cell);
      pos = closeOffset + 1;
      if (pos < length && !isEndOfCell(text.charCodeAt(pos), separator)) {
        throw errorAfterQuote(text, pos, cell);
      }
    } else {
      const cellStart = pos;
      for (; pos < length; pos++) {
        const code = text.charCodeAt(pos);
        if (isEndOfCell(code, separator)) break;
        if (code === QUOTE && dialect.isUnquoted !== true) {
          throw new ParseError(
            pos,
            "found a quote within a string that does not begin with one, expected the whole text in quotes and this " +
              "one twice; where quotes have no meaning, pass --no-quotes",
          );
        }
      }
      cells.push(text.slice(cellStart, pos));
    }
    if (pos >= length || text.charCodeAt(pos) !== separator) break;
    pos++;
  }
  const isCr = text.charCodeAt(pos) === CR;
  // The next chunk may continue the row, or complete a CRLF.
  if (!isEof && (pos >= length || (isCr && pos === length - 1))) return undefined;
  return { cells, nextOffset: Math.min(length, pos + (isCr && text.charCodeAt(pos + 1) === LF ? 2 : 1)) };
}

/** Unescapes doubled quotes. On a long cell, `replaceAll()` would allocate for millions of matches. */
function unescapeQuotes(cell: string): string {
  if (cell.length < 1 << 16) return cell.replaceAll('""', '"');
  const bytes = Buffer.from(cell);
  let length = 0;
  for (let pos = 0; pos < bytes.length; pos++) {
    if ((bytes[length++] = bytes[pos] as number) === QUOTE) pos++;
  }
  return bytes.toString("utf8", 0, length);
}

function isEndOfCell(code: number, separator: number): boolean {
  return code === separator || code === LF || code === CR;
}

/** Returns the offset of the quote that closes the one at `openOffset`; undefined if it is not in `text`. */
function findClosingQuote(text: string, openOffset: number): number | undefined {
  for (let pos = text.indexOf('"', openOffset + 1); pos >= 0; pos = text.indexOf('"', pos + 2)) {
    if (text.charCodeAt(pos + 1) !== QUOTE) return pos;
  }
  return undefined;
}

function errorAfterQuote(text: string, pos: number, cell: string): ParseError {
  const lines = positionIn(cell, cell.length).line - 1;
  const multilineHint = lines === 0
    ? ""
    : ` of a string that began ${plural(lines, "line")} above, and may lack its end there`;
  const message = `found "${text.charAt(pos)}" after the closing quote${multilineHint}`;
  return new ParseError(
    pos,
    `${message}; expected a separator or the end of the line, and quotes within a string twice`,
  );
}

const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const BOM = 0xfeff;
