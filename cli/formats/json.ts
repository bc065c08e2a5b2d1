// SPDX-License-Identifier: Apache-2.0
// Parses a stream of JSON objects, either separated by whitespace or wrapped in one array.

import { isBatchFull, MAX_COLUMNS, MAX_STRING_BYTES, ParseError, type RecordParser } from "./records.ts";

export interface JsonObject {
  /** The original text, which preserves the precision of numbers. */
  readonly source: string;
  /** In a long row, nested arrays and objects are left empty. */
  readonly members: Readonly<Record<string, unknown>>;
  readonly isArrayElement: boolean;
}

/** The parser state: the tokens expected next. */
type ParserState = "anything" | "object" | "item" | "item or end" | "comma or end" | "nothing";

export function createJsonParser(): RecordParser<JsonObject> {
  let state: ParserState = "anything";
  return (text, isEof, records): number => {
    let end = 0;
    for (;;) {
      if (isBatchFull(records, end)) return end;
      let pos = end;
      // Concatenated files can each have a BOM.
      while (isSpace(text.charCodeAt(pos)) || text.charCodeAt(pos) === BOM) pos++;
      if (pos === text.length) {
        if (isEof && state !== "anything" && state !== "object" && state !== "nothing") {
          throw new ParseError(pos, 'found the end, expected "]": the file is truncated');
        }
        // Leave a trailing CR unconsumed: the next chunk may start with its LF.
        return !isEof && text.endsWith("\r") ? pos - 1 : pos;
      }
      const character = text.charAt(pos);
      const next = TRANSITIONS[state][character];
      if (next !== undefined) {
        state = next;
        end = pos + 1;
        continue;
      }
      if (character !== "{" || state === "comma or end" || state === "nothing") {
        throw new ParseError(pos, `found ${describeTokenAt(text, pos)}, expected ${EXPECTED_TOKENS[state]}`);
      }
      const objectEnd = endOfObject(text, pos);
      if (objectEnd === undefined && !isEof) return end;
      const source = text.slice(pos, objectEnd);
      const isArrayElement: boolean = state !== "anything" && state !== "object";
      records.push({ offset: pos, record: { source, members: parse(source, pos), isArrayElement } });
      state = isArrayElement ? "comma or end" : "object";
      end = pos + source.length;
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

const ROW_DESCRIPTION = 'a row such as {"key": "…", "value": "…"}';

const EXPECTED_TOKENS: Readonly<Record<ParserState, string>> = {
  "anything": `${ROW_DESCRIPTION}; a table is read with --format csv`,
  "object":
    `${ROW_DESCRIPTION} or the end; a comma is only allowed between the items of an array, within [ and ]`,
  "item": `${ROW_DESCRIPTION}; there is no comma after the last one`,
  "item or end": `${ROW_DESCRIPTION} or "]"`,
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

/** Whether several top-level members have this name. */
export function hasRepeatedMember({ source }: JsonObject, memberName: string): boolean {
  let count = 0;
  findJsonError(source, (name) => {
    if (JSON.parse(name) === memberName) count++;
  });
  return count > 1;
}

/** Returns the value of a top-level member if it is an object. */
export function objectOfMember(parent: JsonObject, name: string): JsonObject | undefined {
  const value = Object.hasOwn(parent.members, name) ? parent.members[name] : undefined;
  if (typeof value !== "object" || value === null || Array.isArray(value)) return undefined;
  const members = value as JsonObject["members"];
  return {
    // Finding the source is slow, and only large integers and error messages need it.
    get source(): string {
      return sourceOfMember(parent, name);
    },
    // An empty object may stand for one in a long row.
    members: Object.keys(members).length > 0 ? members : parse(sourceOfMember(parent, name), 0),
    isArrayElement: false,
  };
}

/** Validates a long row without building its tree, which can take 20 times the memory of its text. */
function parseLazily(source: string, pos: number): Readonly<Record<string, unknown>> {
  const members = {};
  let count = 0;
  const syntaxError = findJsonError(source, (name, value) => {
    if (++count > MAX_COLUMNS) throw new ParseError(pos, `the row has more than ${MAX_COLUMNS} members`);
    if (
      name.length > LAZY_PARSE_THRESHOLD || (value.startsWith('"') && heapBytesOf(value) > MAX_STRING_BYTES)
    ) {
      throw new ParseError(pos, "a string in the row is too long to be stored");
    }
    const get = (): unknown => value.startsWith("[") ? [] : value.startsWith("{") ? {} : JSON.parse(value);
    Object.defineProperty(members, JSON.parse(name), { get, enumerable: true, configurable: true });
  });
  if (syntaxError !== undefined) throw new ParseError(pos + syntaxError.offset, syntaxError.message);
  return members;
}

/**
 * Returns the heap size of a JSON string after parsing. Any character above U+00FF makes the whole string two
 * bytes per character.
 */
function heapBytesOf(source: string): number {
  let [length, width] = [0, 1];
  for (let pos = 0; pos < source.length; pos++, length++) {
    const code = source.charCodeAt(pos);
    if (code > 0xff) width = 2;
    else if (code === BACKSLASH && source[++pos] === "u") {
      if (!source.startsWith("00", pos + 1)) width = 2;
      pos += 4;
    }
  }
  return length * width;
}

function parse(source: string, pos: number): Readonly<Record<string, unknown>> {
  if (source.length > LAZY_PARSE_THRESHOLD) return parseLazily(source, pos);
  try {
    return JSON.parse(source);
  } catch (error) {
    const syntaxError = findJsonError(source);
    // Valid JSON can still fail, for example if it is nested too deeply for the runtime.
    if (syntaxError === undefined) throw new ParseError(pos, (error as Error).message);
    throw new ParseError(pos + syntaxError.offset, syntaxError.message);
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
  for (let pos = open; pos < length; pos++) {
    const code = text.charCodeAt(pos);
    if (code === QUOTE) {
      for (pos++; pos < length; pos++) {
        const current = text.charCodeAt(pos);
        if (current === QUOTE) break;
        if (current === BACKSLASH) pos++;
        else if (current === LF || current === CR) return pos + 1;
      }
    } else if (code === OPEN_BRACE || code === OPEN_BRACKET) {
      if (depth > 0 && preceding !== COLON && preceding !== COMMA && preceding !== OPEN_BRACKET) {
        return pos + 1;
      }
      depth++;
    } else if (code === CLOSE_BRACE || code === CLOSE_BRACKET) {
      if (--depth === 0) return pos + 1;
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
  let valuePos = 0;
  /** The stack of unclosed `{` and `[`. */
  const open: string[] = [];
  let pos = skipWhitespace(text, 0);
  let expectedToken: "value" | "value or ]" | "name" | "name or }" | "next" = "value";
  for (;;) {
    const token = text.charAt(pos);
    if (expectedToken === "next") {
      const current = open.at(-1);
      if (current === undefined) {
        return pos === text.length ? undefined : unexpectedTokenError(text, pos, "nothing after the value");
      }
      if (open.length === 1 && current === "{") onMember?.(name, text.slice(valuePos, pos).trimEnd());
      const closingBracket = current === "{" ? "}" : "]";
      if (token === closingBracket) open.pop();
      else if (token === ",") expectedToken = current === "{" ? "name" : "value";
      else return unexpectedTokenError(text, pos, `a comma or "${closingBracket}"`);
      pos = skipWhitespace(text, pos + 1);
    } else if (expectedToken === "name" || expectedToken === "name or }") {
      if (token === "}" && expectedToken === "name or }") {
        open.pop();
        expectedToken = "next";
        pos = skipWhitespace(text, pos + 1);
        continue;
      }
      if (token !== '"') return unexpectedTokenError(text, pos, 'a name in double quotes, as in "key"');
      const end = endOfString(text, pos);
      if (end instanceof ParseError) return end;
      if (open.length === 1) name = text.slice(pos, end);
      pos = skipWhitespace(text, end);
      if (text.charAt(pos) !== ":") return unexpectedTokenError(text, pos, "a colon");
      pos = skipWhitespace(text, pos + 1);
      if (open.length === 1) valuePos = pos;
      expectedToken = "value";
    } else if (token === "]" && expectedToken === "value or ]") {
      open.pop();
      expectedToken = "next";
      pos = skipWhitespace(text, pos + 1);
    } else if (token === "{" || token === "[") {
      if (open.length === MAX_DEPTH) {
        return new ParseError(pos, `JSON is nested more than ${MAX_DEPTH} levels deep`);
      }
      open.push(token);
      expectedToken = token === "{" ? "name or }" : "value or ]";
      pos = skipWhitespace(text, pos + 1);
    } else {
      const end = token === '"' ? endOfString(text, pos) : endOfLiteral(text, pos);
      if (end instanceof ParseError) return end;
      pos = skipWhitespace(text, end);
      expectedToken = "next";
    }
  }
}

/** Describes the token at an offset for an error message. */
export function describeTokenAt(text: string, pos: number): string {
  if (pos >= text.length) return "the end";
  const lookahead = text.slice(pos, pos + 40);
  const knownError = COMMON_ERRORS.find(({ pattern }) => pattern.test(lookahead));
  if (knownError !== undefined) return knownError.description;
  const word = /^[\p{L}\p{N}_$.+-]+/u.exec(lookahead)?.[0];
  if (word !== undefined) return `"${word}"`;
  const code = lookahead.codePointAt(0) ?? 0;
  const character = String.fromCodePoint(code);
  // Show the code point of invisible characters, such as a no-break space pasted from a web page.
  return /[\p{Z}\p{C}]/u.test(character)
    ? `the character U+${code.toString(16).toUpperCase().padStart(4, "0")}`
    : `"${character}"`;
}

function unexpectedTokenError(text: string, pos: number, expected: string): ParseError {
  const token = describeTokenAt(text, pos);
  const preceding = text.slice(0, pos).trimEnd();
  const isTrailing = preceding.endsWith(",") && /^[}\]]/.test(text.slice(pos, pos + 1));
  return new ParseError(
    pos,
    `found ${token}${isTrailing ? " after a trailing comma" : ""}, expected ${expected}`,
  );
}

function skipWhitespace(text: string, from: number): number {
  let pos = from;
  while (isSpace(text.charCodeAt(pos))) pos++;
  return pos;
}

function isSpace(code: number): boolean {
  return code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09;
}

function endOfString(text: string, open: number): number | ParseError {
  for (let pos = open + 1; pos < text.length; pos++) {
    const code = text.charCodeAt(pos);
    if (code === 0x22) return pos + 1;
    if (code < 0x20) {
      const description = code === 0x0a || code === 0x0d ? "the end of the line" : "a control character";
      const escaped = code === 0x0a || code === 0x0d ? "\\n" : JSON.stringify(text.charAt(pos)).slice(1, -1);
      return new ParseError(
        pos,
        `found ${description} within a string, expected a closing quote, or ${escaped} in its place`,
      );
    }
    if (code !== 0x5c) continue;
    const escape = /^\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/.exec(text.slice(pos, pos + 6));
    if (escape === null) {
      return new ParseError(pos, `found "${text.slice(pos, pos + 2)}", expected "\\\\" for a backslash`);
    }
    pos += escape[0].length - 1;
  }
  return new ParseError(open, "found a string without a closing quote");
}

function endOfLiteral(text: string, pos: number): number | ParseError {
  LITERAL_PATTERN.lastIndex = pos;
  const word = LITERAL_PATTERN.exec(text)?.[0];
  return word === undefined ? unexpectedTokenError(text, pos, "a value") : pos + word.length;
}

const MAX_DEPTH = 1_000_000;
const LITERAL_PATTERN = /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)/y;

/** Common non-JSON content, with a description for the error message. */
const COMMON_ERRORS: readonly { readonly pattern: RegExp; readonly description: string }[] = [
  { pattern: /^(?:```|~~~)/, description: "the fence of a code block, copied with it" },
  { pattern: /^(?:\/\/|\/\*|#|--)/, description: "a comment, which JSON does not allow" },
  {
    pattern: /^<(?:!doctype|html|\?xml|[a-z]+>)/i,
    description: "HTML or XML, perhaps the error page of a download",
  },
  { pattern: /^['\u2018\u2019\u201c\u201d\u00ab]/u, description: "a single or typographic quote" },
  { pattern: /^\ufeff/, description: "a byte order mark within the text, as in concatenated files" },
  { pattern: /^\0/, description: "a zero byte" },
];

const LAZY_PARSE_THRESHOLD = 1 << 17;
const LF = 0x0a;
const CR = 0x0d;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const COLON = 0x3a;
const COMMA = 0x2c;
const BOM = 0xfeff;
