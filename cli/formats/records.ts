// SPDX-License-Identifier: Apache-2.0
// Splits chunked text into records and tracks the line and column of each.

import { Buffer } from "node:buffer";
import { InputError, type TextPosition } from "./input.ts";

/** A syntax error at an offset in the text being parsed. */
export class ParseError extends Error {
  /** The character offset in the text. */
  readonly offset: number;

  constructor(offset: number, message: string) {
    super(message);
    this.offset = offset;
  }
}

export interface ParsedRecord<T> {
  readonly offset: number;
  readonly record: T;
}

/**
 * An incremental parser. It appends the complete records in `text` to `records`, and returns the offset of
 * the unparsed remainder. The next call receives that remainder plus more input; `isEof` is set at EOF. The
 * parser returns early once {@linkcode isBatchFull} is true. On a syntax error, it appends the preceding
 * records and throws a {@linkcode ParseError}.
 */
export type RecordParser<T> = (text: string, isEof: boolean, records: ParsedRecord<T>[]) => number;

export interface LocatedRecord<T> {
  readonly position: TextPosition;
  readonly record: T;
}

/** Whether a parser must end its batch. Parsed records take many times the memory of their text. */
export function isBatchFull(records: readonly unknown[], characters: number): boolean {
  return records.length >= BATCH_RECORDS || (records.length > 0 && characters >= BATCH_CHARACTERS);
}

/** The maximum number of cells in a table row, or of top-level members in a JSON row. */
export const MAX_COLUMNS = 100_000;

/** The maximum size of a cell or string: the largest entry, 8 MiB, with every byte written as `\xNN`. */
export const MAX_STRING_BYTES = 34_000_000;

/**
 * Yields the records in batches of bounded size; a batch may be empty. `start` is the position of the first
 * character.
 */
export async function* parseRecords<T>(
  chunks: AsyncIterable<string>,
  parse: RecordParser<T>,
  start: TextPosition = { line: 1, column: 1 },
): AsyncGenerator<readonly LocatedRecord<T>[], void, undefined> {
  // Buffered as UTF-8: appending to a string would keep two copies of a long record on the heap.
  let pendingChunks: Uint8Array[] = [];
  let pendingBytes = 0;
  // Reparse an incomplete record only when the buffer has doubled. Reparsing on every chunk would take
  // quadratic time.
  let reparseAtBytes = 0;

  function push(text: string): void {
    const bytes = Buffer.from(text);
    pendingChunks.push(bytes);
    pendingBytes += bytes.length;
  }

  function* parsePending(isEof: boolean): Generator<LocatedRecord<T>[], void, undefined> {
    let text = Buffer.concat(pendingChunks).toString();
    [pendingChunks, pendingBytes] = [[], 0];
    for (let isFull = true; isFull;) {
      const records: ParsedRecord<T>[] = [];
      let end = 0;
      let parseError: ParseError | undefined;
      try {
        end = parse(text, isEof, records);
      } catch (error) {
        if (!(error instanceof ParseError)) throw error;
        parseError = error;
      }
      const lines = new LineCounter(text, start);
      yield records.map(({ offset, record }) => ({ position: lines.positionOf(offset), record }));
      if (parseError !== undefined) throw locateError(text, parseError, start);
      start = lines.positionOf(end);
      text = text.slice(end);
      isFull = isBatchFull(records, end);
    }
    push(text);
    reparseAtBytes = Math.min(2 * pendingBytes, MAX_RECORD_BYTES + 1);
  }

  const iterator = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      let next;
      try {
        next = await iterator.next();
      } catch (error) {
        throw locateAtEnd(Buffer.concat(pendingChunks).toString(), error, start);
      }
      if (next.done === true) break;
      push(next.value);
      if (pendingBytes < reparseAtBytes) continue;
      yield* parsePending(false);
      if (pendingBytes > MAX_RECORD_BYTES) {
        throw new InputError("the row is longer than 51 MB: is a quote or a bracket left open?", start);
      }
    }
    yield* parsePending(true);
  } finally {
    await iterator.return?.();
  }
}

export function positionIn(text: string, offset: number): TextPosition {
  return new LineCounter(text, { line: 1, column: 1 }).positionOf(offset);
}

/** Adds the position to a syntax error. `start` is the position of the first character of `text`. */
export function locateError(
  text: string,
  parseError: ParseError,
  start: TextPosition = { line: 1, column: 1 },
): InputError {
  return new InputError(parseError.message, new LineCounter(text, start).positionOf(parseError.offset));
}

/** Positions a decoding error at the end of the text decoded so far. Other errors are returned unchanged. */
export function locateAtEnd(text: string, error: unknown, start?: TextPosition): unknown {
  return error instanceof InputError
    ? locateError(text, new ParseError(text.length, error.message), start)
    : error;
}

/** Converts offsets to positions. Offsets must not decrease. */
class LineCounter {
  readonly #text: string;
  #line: number;
  #column: number;
  #offset = 0;

  constructor(text: string, { line, column }: TextPosition) {
    this.#text = text;
    this.#line = line;
    this.#column = column;
  }

  positionOf(offset: number): TextPosition {
    const text = this.#text;
    for (; this.#offset < offset; this.#offset++) {
      const code = text.charCodeAt(this.#offset);
      // CRLF counts as one line break, after the LF.
      if (code === LF || (code === CR && text.charCodeAt(this.#offset + 1) !== LF)) {
        this.#line++;
        this.#column = 1;
      } else this.#column++;
    }
    return { line: this.#line, column: this.#column };
  }
}

const LF = 0x0a;
const CR = 0x0d;
const BATCH_RECORDS = 1_024;
const BATCH_CHARACTERS = 1 << 18;
/** Large enough for the maximum entry size, 8 MiB, with every byte escaped as `\u0000`. */
const MAX_RECORD_BYTES = 51_000_000;
