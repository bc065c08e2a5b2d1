// SPDX-License-Identifier: Apache-2.0
// Parses a stream of JSON objects, either separated by whitespace or wrapped in one array.

import { isBatchFull, MAX_COLUMNS, MAX_STRING_BYTES, ParseError, type RecordParser } from "./records.ts";

export interface JsonObject {
  /** The original text, which preserves the precision of numbers. */
  readonly source: string;
  /** In a long row, nested arrays and objects are left empty. */
  readonly members: Readonly<Record<string, unknown>>;
  readonly isItem: boolean;
}

/** The parser state: the tokens expected next. */
type ParserState = "anything" | "object" | "item" | "item or end" | "comma or end" | "nothing";

export function jsonParser(): RecordParser<JsonObject> {
  let state: ParserState = "anything";
  return (text, isLast, records): number => {
    let end = 0;
    for (;;) {
      if (isBatchFull(records, end)) return end;
      let at = end;
      // Concatenated files can each have a BOM.
      while (isSpace(text.charCodeAt(at)) || text.charCodeAt(at) === BOM) at++;
      if (at === text.length) {
        if (isLast && state !== "anything" && state !== "object" && state !== "nothing") {
          throw new ParseError(at, 'found the end, expected "]": the file is truncated');
        }
        // Leave a trailing CR unconsumed: the next chunk may start with its LF.
        return !isLast && text.endsWith("\r") ? at - 1 : at;
      }
      const character = text.charAt(at);
      const next = TRANSITIONS[state][character];
      if (next !== undefined) {
        state = next;
        end = at + 1;
        continue;
      }
      if (character !== "{" || state === "comma or end" || state === "nothing") {
        throw new ParseError(at, `found ${describeTokenAt(text, at)}, expected ${EXPECTED[state]}`);
      }
      const objectEnd = endOfObject(text, at);
      if (objectEnd === undefined && !isLast) return end;
      const source = text.slice(at, objectEnd);
      const isItem: boolean = state !== "anything" && state !== "object";
      records.push({ offset: at, record: { source, members: parse(source, at), isItem } });
      state = isItem ? "comma or end" : "object";
      end = at + source.length;
    }
  };
}

/** State transitions for the punctuation between objects. */
const TRANSITIONS: Readonly<Record<ParserState, Readonly<Record<string, ParserState>>>> = {
  "anything": { "[": "item or end" },
  "object": {},
  "item": {},
  "item or end": { "]": "nothing" },
  "comma or end": { ",": "item", "]": "nothing" },
  "nothing": {},
};

const ROW = 'a row such as {"key": "…", "value": "…"}';

const EXPECTED: Readonly<Record<ParserState, string>> = {
  "anything": `${ROW}; a table is read with --format csv`,
  "object": `${ROW} or the end; a comma is only allowed between the items of an array, within [ and ]`,
  "item": `${ROW}; there is no comma after the last one`,
  "item or end": `${ROW} or "]"`,
  "comma or end": 'a comma or "]"',
  "nothing": "nothing after the array; several arrays are several files",
};

/** Returns the source text of a top-level member's value. */
export function sourceOfMember({ source }: JsonObject, memberName: string): string {
  let token = "";
  findJsonError(source, (name, value) => {
    if (JSON.parse(name) === memberName) token = value;
  });
  return token;
}

/** Validates a long row without building its tree, which can take 20 times the memory of its text. */
function parseLazily(source: string, at: number): Readonly<Record<string, unknown>> {
  const members = {};
  let count = 0;
  const fault = findJsonError(source, (name, value) => {
    if (++count > MAX_COLUMNS) throw new ParseError(at, `the row has more than ${MAX_COLUMNS} members`);
    if (
      name.length > LAZY_PARSE_THRESHOLD || (value.startsWith('"') && heapBytesOf(value) > MAX_STRING_BYTES)
    ) {
      throw new ParseError(at, "a string in the row is too long to be stored");
    }
    const get = (): unknown => value.startsWith("[") ? [] : value.startsWith("{") ? {} : JSON.parse(value);
    Object.defineProperty(members, JSON.parse(name), { get, enumerable: true, configurable: true });
  });
  if (fault !== undefined) throw new ParseError(at + fault.offset, fault.message);
  return members;
}

/**
 * Returns the heap size of a JSON string after parsing. Any character above U+00FF makes the whole string two
 * bytes per character.
 */
function heapBytesOf(source: string): number {
  let [length, width] = [0, 1];
  for (let at = 0; at < source.length; at++, length++) {
    const code = source.charCodeAt(at);
    if (code > 0xff) width = 2;
    else if (code === BACKSLASH && source[++at] === "u") {
      if (!source.startsWith("00", at + 1)) width = 2;
      at += 4;
    }
  }
  return length * width;
}

function parse(source: string, at: number): Readonly<Record<string, unknown>> {
  if (source.length > LAZY_PARSE_THRESHOLD) return parseLazily(source, at);
  try {
    return JSON.parse(source);
  } catch (error) {
    const fault = findJsonError(source);
    // Valid JSON can still fail, for example if it is nested too deeply for the runtime.
    if (fault === undefined) throw new ParseError(at, (error as Error).message);
    throw new ParseError(at + fault.offset, fault.message);
  }
}

/**
 * Finds the end of the object at `open`; undefined if more input is needed. On invalid JSON it stops early,
 * at a line break in a string or at a bracket that follows a value. Otherwise a missing bracket would turn
 * the rest of the file into one row.
 */
function endOfObject(text: string, open: number): number | undefined {
  const { length } = text;
  let depth = 0;
  let preceding = 0;
  for (let at = open; at < length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) {
      for (at++; at < length; at++) {
        const current = text.charCodeAt(at);
        if (current === QUOTE) break;
        if (current === BACKSLASH) at++;
        else if (current === LF || current === CR) return at + 1;
      }
    } else if (code === OPEN || code === OPEN_LIST) {
      if (depth > 0 && preceding !== COLON && preceding !== COMMA && preceding !== OPEN_LIST) return at + 1;
      depth++;
    } else if (code === CLOSE || code === CLOSE_LIST) {
      if (--depth === 0) return at + 1;
    }
    if (!isSpace(code)) preceding = code;
  }
  return undefined;
}

/**
 * Finds the first JSON syntax error, if any. The error messages of `JSON.parse()` differ between runtimes,
 * and some have no position.
 *
 * @param onMember receives the source of the name and of the value of each top-level member
 */
export function findJsonError(
  text: string,
  onMember?: (name: string, value: string) => void,
): ParseError | undefined {
  let name = "";
  let valueAt = 0;
  /** The stack of unclosed `{` and `[`. */
  const open: string[] = [];
  let at = skipWhitespace(text, 0);
  let expecting: "value" | "value or ]" | "name" | "name or }" | "next" = "value";
  for (;;) {
    const token = text.charAt(at);
    if (expecting === "next") {
      const current = open.at(-1);
      if (current === undefined) {
        return at === text.length ? undefined : unexpectedToken(text, at, "nothing after the value");
      }
      if (open.length === 1 && current === "{") onMember?.(name, text.slice(valueAt, at).trimEnd());
      const closing = current === "{" ? "}" : "]";
      if (token === closing) open.pop();
      else if (token === ",") expecting = current === "{" ? "name" : "value";
      else return unexpectedToken(text, at, `a comma or "${closing}"`);
      at = skipWhitespace(text, at + 1);
    } else if (expecting === "name" || expecting === "name or }") {
      if (token === "}" && expecting === "name or }") {
        open.pop();
        expecting = "next";
        at = skipWhitespace(text, at + 1);
        continue;
      }
      if (token !== '"') return unexpectedToken(text, at, 'a name in double quotes, as in "key"');
      const end = endOfString(text, at);
      if (end instanceof ParseError) return end;
      if (open.length === 1) name = text.slice(at, end);
      at = skipWhitespace(text, end);
      if (text.charAt(at) !== ":") return unexpectedToken(text, at, "a colon");
      at = skipWhitespace(text, at + 1);
      if (open.length === 1) valueAt = at;
      expecting = "value";
    } else if (token === "]" && expecting === "value or ]") {
      open.pop();
      expecting = "next";
      at = skipWhitespace(text, at + 1);
    } else if (token === "{" || token === "[") {
      if (open.length === MAX_DEPTH) {
        return new ParseError(at, `JSON is nested more than ${MAX_DEPTH} levels deep`);
      }
      open.push(token);
      expecting = token === "{" ? "name or }" : "value or ]";
      at = skipWhitespace(text, at + 1);
    } else {
      const end = token === '"' ? endOfString(text, at) : endOfWord(text, at);
      if (end instanceof ParseError) return end;
      at = skipWhitespace(text, end);
      expecting = "next";
    }
  }
}

/** Describes the token at an offset for an error message. */
export function describeTokenAt(text: string, at: number): string {
  if (at >= text.length) return "the end";
  const lookahead = text.slice(at, at + 40);
  const mistake = COMMON_MISTAKES.find(({ pattern }) => pattern.test(lookahead));
  if (mistake !== undefined) return mistake.what;
  const word = /^[\p{L}\p{N}_$.+-]+/u.exec(lookahead)?.[0];
  if (word !== undefined) return `"${word}"`;
  const code = lookahead.codePointAt(0) ?? 0;
  const character = String.fromCodePoint(code);
  // Show the code point of invisible characters, such as a no-break space pasted from a web page.
  return /[\p{Z}\p{C}]/u.test(character)
    ? `the character U+${code.toString(16).toUpperCase().padStart(4, "0")}`
    : `"${character}"`;
}

function unexpectedToken(text: string, at: number, expected: string): ParseError {
  const token = describeTokenAt(text, at);
  const preceding = text.slice(0, at).trimEnd();
  const isTrailing = preceding.endsWith(",") && /^[}\]]/.test(text.slice(at, at + 1));
  return new ParseError(
    at,
    `found ${token}${isTrailing ? " after a trailing comma" : ""}, expected ${expected}`,
  );
}

function skipWhitespace(text: string, from: number): number {
  let at = from;
  while (isSpace(text.charCodeAt(at))) at++;
  return at;
}

function isSpace(code: number): boolean {
  return code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09;
}

function endOfString(text: string, open: number): number | ParseError {
  for (let at = open + 1; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === 0x22) return at + 1;
    if (code < 0x20) {
      const what = code === 0x0a || code === 0x0d ? "the end of the line" : "a control character";
      const escaped = code === 0x0a || code === 0x0d ? "\\n" : JSON.stringify(text.charAt(at)).slice(1, -1);
      return new ParseError(
        at,
        `found ${what} within a string, expected a closing quote, or ${escaped} in its place`,
      );
    }
    if (code !== 0x5c) continue;
    const escape = /^\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/.exec(text.slice(at, at + 6));
    if (escape === null) {
      return new ParseError(at, `found "${text.slice(at, at + 2)}", expected "\\\\" for a backslash`);
    }
    at += escape[0].length - 1;
  }
  return new ParseError(open, "found a string without a closing quote");
}

function endOfWord(text: string, at: number): number | ParseError {
  WORD.lastIndex = at;
  const word = WORD.exec(text)?.[0];
  return word === undefined ? unexpectedToken(text, at, "a value") : at + word.length;
}

const MAX_DEPTH = 1_000_000;
const WORD = /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)/y;

/** Common non-JSON content, with a description for the error message. */
const COMMON_MISTAKES: readonly { readonly pattern: RegExp; readonly what: string }[] = [
  { pattern: /^(?:```|~~~)/, what: "the fence of a code block, copied with it" },
  { pattern: /^(?:\/\/|\/\*|#|--)/, what: "a comment, which JSON does not allow" },
  {
    pattern: /^<(?:!doctype|html|\?xml|[a-z]+>)/i,
    what: "HTML or XML, perhaps the error page of a download",
  },
  { pattern: /^['\u2018\u2019\u201c\u201d\u00ab]/u, what: "a single or typographic quote" },
  { pattern: /^\ufeff/, what: "a byte order mark within the text, as in concatenated files" },
  { pattern: /^\0/, what: "a zero byte" },
];

const LAZY_PARSE_THRESHOLD = 1 << 17;
const LF = 0x0a;
const CR = 0x0d;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN = 0x7b;
const CLOSE = 0x7d;
const OPEN_LIST = 0x5b;
const CLOSE_LIST = 0x5d;
const COLON = 0x3a;
const COMMA = 0x2c;
const BOM = 0xfeff;
