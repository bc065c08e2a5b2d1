// SPDX-License-Identifier: Apache-2.0
// Reads the demo's input files, one row per line or record.

import { readdir, stat } from "node:fs/promises";
import { basename, join, relative, sep } from "node:path";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { parseRowAt } from "../../cli/formats/csv.ts";
import { decodeText, InputError, type InputSource, openSource } from "../../cli/formats/input.ts";
import { findJsonError } from "../../cli/formats/json.ts";
import { locateError, ParseError } from "../../cli/formats/records.ts";
import { detectLayout } from "../../cli/formats/table_layout.ts";

/** An input file cannot be loaded. */
export class LoadError extends Error {}

/** One line of a file, or one record of a table. */
export interface Row {
  /** `file:line`, with the line number zero-padded so that keys sort in line order. */
  readonly key: string;
  readonly value: Uint8Array;
}

/** Folders of generated files and dependencies. */
const SKIPPED: ReadonlySet<string> = new Set([".git", "node_modules", ".cache", "coverage", "target"]);

/** The rows of every text file below `path`, in key order. Throws when there is nothing to load. */
export async function rowsOf(path: string): Promise<Row[]> {
  const isFolder = await isDirectory(path);
  const files = isFolder ? await listFiles(path) : [path];
  const rows: Row[] = [];
  for (const file of files) {
    const source = await openSource(file);
    try {
      rows.push(
        ...await rowsOfFile(isFolder ? relative(path, file).replaceAll(sep, "/") : basename(file), source),
      );
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      // Skip binary files in a folder, but fail on a file that was passed explicitly.
      if (!isFolder) throw new LoadError(error.describe(source.name), { cause: error });
    }
  }
  if (rows.length === 0) throw new LoadError(`Cannot load "${path}": it has no line of text`);
  return rows.sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}

async function isDirectory(path: string): Promise<boolean> {
  try {
    return (await stat(path)).isDirectory();
  } catch (cause) {
    throw new LoadError(`Cannot load "${path}": there is no such file or folder, or it cannot be read`, {
      cause,
    });
  }
}

/** Splits a file into rows. A CSV record may span lines inside quotes; a `.jsonl` line must be valid JSON. */
async function rowsOfFile(name: string, source: InputSource): Promise<Row[]> {
  const text = await textIn(source);
  const isTable = TABLES.has(source.extension) && text.trim() !== "";
  const starts = isTable ? recordsIn(text) : linesIn(text);
  return starts.map(([start, end], index) => {
    const line = text.slice(start, end).replace(/[\r\n]+$/, "");
    const fault = source.extension === "jsonl" && line.trim() !== "" ? findJsonError(line) : undefined;
    if (fault !== undefined) throw locateError(text, new ParseError(start + fault.offset, fault.message));
    return { key: `${name}:${String(index + 1).padStart(7, "0")}`, value: utf8Encode(line) };
  });
}

/** Falls back to Windows-1252 for invalid UTF-8. Guessing is harmless, because the demo persists nothing. */
async function textIn(source: InputSource): Promise<string> {
  try {
    return await wholeText(source);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    const text = await wholeText(source, "windows-1252");
    if (text.includes("\0")) throw new InputError("it is neither text nor a table");
    return text;
  }
}

async function wholeText(source: InputSource, encoding?: string): Promise<string> {
  let text = "";
  for await (const piece of decodeText(source.read(), encoding)) text += piece;
  return text;
}

type Span = readonly [start: number, end: number];

function linesIn(text: string): Span[] {
  return Array.from(
    text.matchAll(/[^\r\n]*(?:\r\n?|\n)|[^\r\n]+$/g),
    ({ 0: line, index }) => [index, index + line.length],
  );
}

function recordsIn(text: string): Span[] {
  const options = { dialect: detectLayout(text, true, { columns: [] }), isEof: true };
  const spans: Span[] = [];
  try {
    for (let start = 0; start < text.length;) {
      const next = parseRowAt(text, start, options)?.nextOffset ?? text.length;
      spans.push([start, next]);
      start = next;
    }
  } catch (error) {
    throw error instanceof ParseError ? locateError(text, error) : error;
  }
  return spans;
}

const TABLES: ReadonlySet<string> = new Set(["csv", "tsv", "tab"]);

async function listFiles(folder: string): Promise<string[]> {
  const files: string[] = [];
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) {
      if (!SKIPPED.has(entry.name)) files.push(...await listFiles(path));
    } else if (entry.isFile()) files.push(path);
  }
  return files;
}
