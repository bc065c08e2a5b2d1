// SPDX-License-Identifier: Apache-2.0
// Encodes and decodes the entries of an export file. Every format round-trips bytes exactly.

import type { Entry } from "../../mod.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { ProtoWriter } from "../../src/bytes/writer.ts";
import { UsageError } from "../args/arguments.ts";
import { type CommandLine, getStringOption } from "../args/options.ts";
import { formatJson } from "../terminal/output.ts";
import { formatBytes, type NamedEncoding, parseBytes, type TextEncoding, tryDecodeUtf8 } from "./encoding.ts";
import { InputError, type InputSource } from "./input.ts";
import { type FileRow, readRows } from "./rows.ts";

/** JSON Lines as in a dump, CSV, or a compact format that only `txn import` reads. */
export type ExportFormat = "json" | "csv" | "binary";

/**
 * One line of a dump.
 *
 * `keyEncoding` and `valueEncoding` are set if the string is hex or contains a backslash; otherwise the
 * string is literal. Files from other programs lack these fields. So do older dumps, in which every string is
 * `escaped`.
 */
export interface DumpLine {
  readonly key: string;
  readonly value: string;
  readonly keyEncoding?: NamedEncoding | undefined;
  readonly valueEncoding?: NamedEncoding | undefined;
  /** When a raw entry expires, in ISO 8601. */
  readonly ttlExpiresAt?: string | undefined;
}

/** Formats an entry. Bytes that the requested encoding cannot represent are `escaped`. */
export function toDumpLine({ key, value }: Entry, encodings: Encodings): DumpLine {
  const [keyText, keyEncoding] = encodeField(key, encodings.keyEncoding);
  const [valueText, valueEncoding] = encodeField(value, encodings.valueEncoding);
  return { key: keyText, value: valueText, keyEncoding, valueEncoding };
}

export type Encodings = Pick<CommandLine, "keyEncoding" | "valueEncoding">;

/** Encodes bytes as a string. Also returns the encoding, unless the string is literal. */
export function encodeField(
  bytes: Uint8Array,
  requestedEncoding: TextEncoding,
): [text: string, encoding?: NamedEncoding] {
  const encoding =
    requestedEncoding === "hex" || (requestedEncoding === "utf8" && tryDecodeUtf8(bytes) !== undefined)
      ? requestedEncoding
      : "escaped";
  const text = formatBytes(bytes, encoding);
  return encoding === "hex" || text.includes("\\") ? [text, encoding] : [text];
}

/** Returns the FILE operand of `txn export` and `txn import`. */
export function getExportPath({ command, operands: [path = "-"] }: CommandLine): string {
  if (path !== "-") return path;
  throw new UsageError(`${command} needs a FILE; for pipes use dump --txn and load --txn`);
}

/** The format given by `--format` or the file extension. */
export function getExportFormat(args: CommandLine, path: string): ExportFormat {
  const requestedFormat = getStringOption(args, "format")?.toLowerCase() ??
    /\.([^./\\]+)$/.exec(path)?.[1]?.toLowerCase() ??
    "";
  const format = Object.hasOwn(FORMATS, requestedFormat) ? FORMATS[requestedFormat] : undefined;
  if (format !== undefined) return format;
  throw new UsageError(
    getStringOption(args, "format") === undefined
      ? `"${path}" has no known extension: use .jsonl, .csv or .tikv, or pass --format json|csv|binary`
      : `--format is "${requestedFormat}", expected json, csv or binary`,
  );
}

/** Returns a page encoder. It is stateless, so a resumed export can append to the file. */
export function createPageEncoder(
  format: ExportFormat,
  encodings: Encodings,
): (entries: readonly Entry[]) => Uint8Array {
  switch (format) {
    case "json":
      return (entries) =>
        utf8Encode(entries.map((entry) => `${formatJson(toDumpLine(entry, encodings))}\n`).join(""));
    case "csv":
      return (entries) =>
        utf8Encode(
          entries.map(({ key, value }) => `${formatCsvCell(key)},${formatCsvCell(value)}\n`).join(""),
        );
    case "binary":
      return encodeBinary;
  }
}

export function encodeFileHeader(format: ExportFormat): Uint8Array {
  return utf8Encode(format === "csv" ? "key,value\n" : "");
}

/** Reads the entries in batches. Throws an {@linkcode InputError} on malformed input. */
export async function* readExportEntries(
  source: InputSource,
  format: ExportFormat,
): AsyncGenerator<readonly Entry[], void, undefined> {
  if (format === "binary") return yield* decodeBinary(source.read());
  const hints = {
    headerLine: 1,
    keepsEmptyRows: true,
    columns: ["key", "value"],
    format,
    separator: format === "csv" ? "," : undefined,
  };
  for await (const rows of readRows(source, hints)) yield rows.map(toEntry);
}

function toEntry(row: FileRow): Entry {
  const decodeColumn = (column: "key" | "value"): Uint8Array =>
    parseBytes(row.text(column, column), row.isObject ? row.encodingOf(column) ?? "text" : "typed");
  try {
    return { key: decodeColumn("key"), value: decodeColumn("value") };
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw new InputError(error.message, row.position);
  }
}

/** Escapes a leading formula character, which a spreadsheet would evaluate (CSV injection). */
function formatCsvCell(bytes: Uint8Array): string {
  const text = formatBytes(bytes, "typed").replace(
    FORMULA_PATTERN,
    (character) => `\\x${character.charCodeAt(0).toString(16)}`,
  );
  return /[",;\s]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/**
 * Encodes the binary format. Each entry has the length of the prefix shared with the previous key, the key
 * suffix, and the value.
 */
export function encodeBinary(entries: readonly Entry[]): Uint8Array {
  const writer = new ProtoWriter(1 << 18);
  let previousKey: Uint8Array = new Uint8Array(0);
  for (const { key, value } of entries) {
    let sharedPrefix = 0;
    while (
      sharedPrefix < previousKey.length && sharedPrefix < key.length &&
      previousKey[sharedPrefix] === key[sharedPrefix]
    ) sharedPrefix++;
    writer.varint(sharedPrefix).bytes(key.subarray(sharedPrefix)).bytes(value);
    previousKey = key;
  }
  return writer.finish();
}

/** Decodes the binary format. Values are views of the chunks. */
export async function* decodeBinary(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<readonly Entry[], void, undefined> {
  let previousKey: Uint8Array = new Uint8Array(0);
  let remainder: Uint8Array = new Uint8Array(0);
  const pendingChunks: Uint8Array[] = [];
  let pendingBytes = 0;
  for await (const chunk of chunks) {
    pendingChunks.push(chunk);
    pendingBytes += chunk.length;
    // Wait until the buffer has doubled, so that a long value is not reparsed for each chunk.
    if (pendingBytes < remainder.length) continue;
    remainder = concatBytes(remainder, ...pendingChunks.splice(0));
    pendingBytes = 0;
    const { entries, nextOffset } = parseEntries(remainder, previousKey);
    previousKey = entries.at(-1)?.key ?? previousKey;
    remainder = remainder.subarray(nextOffset);
    if (entries.length > 0) yield entries;
  }
  remainder = concatBytes(remainder, ...pendingChunks);
  const { entries, nextOffset } = parseEntries(remainder, previousKey);
  if (entries.length > 0) yield entries;
  if (nextOffset < remainder.length) throw new InputError("the last entry is truncated");
}

function parseEntries(
  bytes: Uint8Array,
  initialKey: Uint8Array,
): { readonly entries: readonly Entry[]; readonly nextOffset: number } {
  const entries: Entry[] = [];
  let previousKey = initialKey;
  let nextOffset = 0;
  for (let pos: number | undefined = 0; pos !== undefined;) {
    nextOffset = pos;
    const sharedPrefix = readVarintAt(bytes, pos);
    const remainder = sharedPrefix && readBytesAt(bytes, sharedPrefix.nextOffset);
    const value = remainder && readBytesAt(bytes, remainder.nextOffset);
    if (value !== undefined && remainder !== undefined && sharedPrefix !== undefined) {
      if (sharedPrefix.number > previousKey.length) {
        throw new InputError("the file is corrupt: invalid key prefix length");
      }
      const key = concatBytes(previousKey.subarray(0, sharedPrefix.number), remainder.slice);
      entries.push({ key, value: value.slice });
      previousKey = key;
    }
    pos = value?.nextOffset;
  }
  return { entries, nextOffset };
}

function readBytesAt(
  bytes: Uint8Array,
  pos: number,
): { readonly slice: Uint8Array; readonly nextOffset: number } | undefined {
  const length = readVarintAt(bytes, pos);
  if (length === undefined || length.nextOffset + length.number > bytes.length) return undefined;
  const nextOffset = length.nextOffset + length.number;
  return { slice: bytes.subarray(length.nextOffset, nextOffset), nextOffset };
}

function readVarintAt(
  bytes: Uint8Array,
  start: number,
): { readonly number: number; readonly nextOffset: number } | undefined {
  let number = 0;
  for (let pos = start; pos < bytes.length; pos++) {
    const byte = bytes[pos] as number;
    number += (byte & 0x7f) * 2 ** (7 * (pos - start));
    if (number > MAX_LENGTH) throw new InputError("the file is corrupt: invalid entry length");
    if (byte < 0x80) return { number, nextOffset: pos + 1 };
  }
  return undefined;
}

const FORMATS: Readonly<Record<string, ExportFormat>> = {
  json: "json",
  jsonl: "json",
  ndjson: "json",
  csv: "csv",
  binary: "binary",
  tikv: "binary",
};
/** The start of a spreadsheet formula, excluding signed numbers. */
const FORMULA_PATTERN = /^(?:[=@]|[+-](?!\d+(?:\.\d+)?$))/;
const MAX_LENGTH = 2 ** 31;
