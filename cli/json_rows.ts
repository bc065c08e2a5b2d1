// SPDX-License-Identifier: Apache-2.0
// Objects of JSON, one behind the other with any space between them, or as the items of one array.

import { isSpace, jsonFault, seenAt } from "./json_fault.ts";
import { type Cutter, isBatchFull, MAX_COLUMNS, MAX_STRING_BYTES, TextFault } from "./records.ts";

/** An object as it was written and as it was read. */
export interface JsonObject {
  /** As it stands in the text, so that no number is rounded. */
  readonly source: string;
  /** In a long row, nested arrays and objects are left empty. */
  readonly members: Readonly<Record<string, unknown>>;
  /** It is an item of an array. */
  readonly isItem: boolean;
}

/** What may come next. */
type Wants = "anything" | "object" | "item" | "item or end" | "comma or end" | "nothing";

/** Cuts text into objects. */
export function jsonCutter(): Cutter<JsonObject> {
  let wants: Wants = "anything";
  return (text, isLast, records): number => {
    let end = 0;
    for (;;) {
      if (isBatchFull(records, end)) return end;
      let at = end;
      // Concatenated files can each have a BOM.
      while (isSpace(text.charCodeAt(at)) || text.charCodeAt(at) === BOM) at++;
      if (at === text.length) {
        if (isLast && wants !== "anything" && wants !== "object" && wants !== "nothing") {
          throw new TextFault(at, 'found the end, expected "]": the file is truncated');
        }
        // A line feed may follow, and belongs to this line end.
        return !isLast && text.endsWith("\r") ? at - 1 : at;
      }
      const seen = text.charAt(at);
      const next = WITHOUT_OBJECT[wants][seen];
      if (next !== undefined) {
        wants = next;
        end = at + 1;
        continue;
      }
      if (seen !== "{" || wants === "comma or end" || wants === "nothing") {
        throw new TextFault(at, `found ${seenAt(text, at)}, expected ${WANTED[wants]}`);
      }
      const close = endOfObject(text, at);
      if (close === undefined && !isLast) return end;
      const source = text.slice(at, close);
      const isItem: boolean = wants !== "anything" && wants !== "object";
      records.push({ offset: at, record: { source, members: parse(source, at), isItem } });
      wants = isItem ? "comma or end" : "object";
      end = at + source.length;
    }
  };
}

/** The characters that may stand where an object may, and what comes after them. */
const WITHOUT_OBJECT: Readonly<Record<Wants, Readonly<Record<string, Wants>>>> = {
  "anything": { "[": "item or end" },
  "object": {},
  "item": {},
  "item or end": { "]": "nothing" },
  "comma or end": { ",": "item", "]": "nothing" },
  "nothing": {},
};

const ROW = 'a row such as {"key": "…", "value": "…"}';

const WANTED: Readonly<Record<Wants, string>> = {
  "anything": `${ROW}; a table is read with --format csv`,
  "object": `${ROW} or the end; a comma is only allowed between the items of an array, within [ and ]`,
  "item": `${ROW}; there is no comma after the last one`,
  "item or end": `${ROW} or "]"`,
  "comma or end": 'a comma or "]"',
  "nothing": "nothing after the array; several arrays are several files",
};

/** The value of a top-level member exactly as it is written. */
export function sourceOfMember({ source }: JsonObject, wanted: string): string {
  let found = "";
  jsonFault(source, (name, value) => {
    if (JSON.parse(name) === wanted) found = value;
  });
  return found;
}

/** Validates a long row without building its tree, which can take 20 times the memory of its text. */
function parseLazily(source: string, at: number): Readonly<Record<string, unknown>> {
  const members = {};
  let count = 0;
  const fault = jsonFault(source, (name, value) => {
    if (++count > MAX_COLUMNS) throw new TextFault(at, `the row has more than ${MAX_COLUMNS} members`);
    if (name.length > LONG_ROW || (value.startsWith('"') && heapBytesOf(value) > MAX_STRING_BYTES)) {
      throw new TextFault(at, "a string in the row is too long to be stored");
    }
    const get = (): unknown => value.startsWith("[") ? [] : value.startsWith("{") ? {} : JSON.parse(value);
    Object.defineProperty(members, JSON.parse(name), { get, enumerable: true, configurable: true });
  });
  if (fault !== undefined) throw new TextFault(at + fault.offset, fault.message);
  return members;
}

/** The size of a JSON string once it is parsed: one character above U+00FF doubles it. */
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
  if (source.length > LONG_ROW) return parseLazily(source, at);
  try {
    return JSON.parse(source);
  } catch (error) {
    const fault = jsonFault(source);
    // Too deep for the runtime, say.
    if (fault === undefined) throw new TextFault(at, (error as Error).message);
    throw new TextFault(at + fault.offset, fault.message);
  }
}

/**
 * Where the object ends that begins at `open`; undefined when there is more to come. It may end early where
 * the text is no JSON: at a line end within a text, and at an object that follows another one. Otherwise
 * one missing bracket would take the rest of the file for a row.
 */
function endOfObject(text: string, open: number): number | undefined {
  const { length } = text;
  let depth = 0;
  let before = 0;
  for (let at = open; at < length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) {
      for (at++; at < length; at++) {
        const inner = text.charCodeAt(at);
        if (inner === QUOTE) break;
        if (inner === BACKSLASH) at++;
        else if (inner === LF || inner === CR) return at + 1;
      }
    } else if (code === OPEN || code === OPEN_LIST) {
      if (depth > 0 && before !== COLON && before !== COMMA && before !== OPEN_LIST) return at + 1;
      depth++;
    } else if (code === CLOSE || code === CLOSE_LIST) {
      if (--depth === 0) return at + 1;
    }
    if (!isSpace(code)) before = code;
  }
  return undefined;
}

const LONG_ROW = 1 << 17;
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
