// SPDX-License-Identifier: Apache-2.0
// Locates and describes JSON syntax errors. The messages of `JSON.parse()` differ between runtimes, and two
// of them give no position.

import { ParseError } from "./records.ts";

/**
 * The first syntax error of a JSON text; undefined if it is valid.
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
  let at = skip(text, 0);
  let expecting: "value" | "value or ]" | "name" | "name or }" | "next" = "value";
  for (;;) {
    const found = text.charAt(at);
    if (expecting === "next") {
      const inner = open.at(-1);
      if (inner === undefined) {
        return at === text.length ? undefined : unexpectedToken(text, at, "nothing after the value");
      }
      if (open.length === 1 && inner === "{") onMember?.(name, text.slice(valueAt, at).trimEnd());
      const closing = inner === "{" ? "}" : "]";
      if (found === closing) open.pop();
      else if (found === ",") expecting = inner === "{" ? "name" : "value";
      else return unexpectedToken(text, at, `a comma or "${closing}"`);
      at = skip(text, at + 1);
    } else if (expecting === "name" || expecting === "name or }") {
      if (found === "}" && expecting === "name or }") {
        open.pop();
        expecting = "next";
        at = skip(text, at + 1);
        continue;
      }
      if (found !== '"') return unexpectedToken(text, at, 'a name in double quotes, as in "key"');
      const end = endOfString(text, at);
      if (end instanceof ParseError) return end;
      if (open.length === 1) name = text.slice(at, end);
      at = skip(text, end);
      if (text.charAt(at) !== ":") return unexpectedToken(text, at, "a colon");
      at = skip(text, at + 1);
      if (open.length === 1) valueAt = at;
      expecting = "value";
    } else if (found === "]" && expecting === "value or ]") {
      open.pop();
      expecting = "next";
      at = skip(text, at + 1);
    } else if (found === "{" || found === "[") {
      if (open.length === MAX_DEPTH) {
        return new ParseError(at, `JSON is nested more than ${MAX_DEPTH} levels deep`);
      }
      open.push(found);
      expecting = found === "{" ? "name or }" : "value or ]";
      at = skip(text, at + 1);
    } else {
      const end = found === '"' ? endOfString(text, at) : endOfWord(text, at);
      if (end instanceof ParseError) return end;
      at = skip(text, end);
      expecting = "next";
    }
  }
}

/** Describes the token at an offset for an error message. */
export function describeTokenAt(text: string, at: number): string {
  if (at >= text.length) return "the end";
  const rest = text.slice(at, at + 40);
  const known = COMMON_MISTAKES.find(({ pattern }) => pattern.test(rest));
  if (known !== undefined) return known.what;
  const word = /^[\p{L}\p{N}_$.+-]+/u.exec(rest)?.[0];
  if (word !== undefined) return `"${word}"`;
  const code = rest.codePointAt(0) ?? 0;
  const character = String.fromCodePoint(code);
  // Show the code point of invisible characters, such as a no-break space pasted from a web page.
  return /[\p{Z}\p{C}]/u.test(character)
    ? `the character U+${code.toString(16).toUpperCase().padStart(4, "0")}`
    : `"${character}"`;
}

function unexpectedToken(text: string, at: number, expected: string): ParseError {
  const found = describeTokenAt(text, at);
  const before = text.slice(0, at).trimEnd();
  const isTrailing = before.endsWith(",") && /^[}\]]/.test(text.slice(at, at + 1));
  return new ParseError(
    at,
    `found ${found}${isTrailing ? " after a trailing comma" : ""}, expected ${expected}`,
  );
}

function skip(text: string, from: number): number {
  let at = from;
  while (isSpace(text.charCodeAt(at))) at++;
  return at;
}

/** Whether a character is JSON whitespace. */
export function isSpace(code: number): boolean {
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
