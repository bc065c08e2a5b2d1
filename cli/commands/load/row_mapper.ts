// SPDX-License-Identifier: Apache-2.0
// Maps the rows of a file to keys and values: selects the columns and decodes their text.

import { concatBytes } from "../../../src/bytes/concat.ts";
import { UsageError } from "../../args/arguments.ts";
import {
  hexDigit,
  type NamedEncoding,
  parseBytes,
  quoteForMessage,
  type TextEncoding,
} from "../../formats/encoding.ts";
import { InputError, type TextPosition } from "../../formats/input.ts";
import type { FileRow } from "../../formats/rows.ts";

export interface RowMapping extends EncodingOptions {
  readonly keyColumn?: string | undefined;
  /** A key with column placeholders, such as `user/{id}`. */
  readonly keyTemplate?: string | undefined;
  /**
   * Defaults to the `value` column. If `keyColumn` or `keyTemplate` is set, the default is the whole row as
   * JSON.
   */
  readonly valueColumn?: string | undefined;
  /** Whether an empty cell may be stored. Empty values of a dump or an export are always stored. */
  readonly allowsEmptyValues: boolean;
  readonly maxEntryBytes: number;
}

export class RowMapper {
  readonly #mapping: RowMapping;
  readonly #keyParts: readonly (string | Uint8Array)[];
  readonly #valueColumn: string | undefined;
  readonly columns: readonly string[];

  constructor(mapping: RowMapping) {
    this.#mapping = mapping;
    if (mapping.keyColumn !== undefined && mapping.keyTemplate !== undefined) {
      throw new UsageError(
        "--key-column cannot be combined with --key-template, which names columns as {column}",
      );
    }
    this.#keyParts = mapping.keyTemplate === undefined
      ? [mapping.keyColumn ?? "key"]
      : parseTemplate(mapping.keyTemplate);
    this.#valueColumn = mapping.valueColumn ?? (this.isPlain ? "value" : undefined);
    const columns = [...this.#keyParts, this.#valueColumn].filter((part) => typeof part === "string");
    this.columns = [...new Set(columns)];
  }

  /** Whether the rows have plain `key` and `value` columns, as in a dump. */
  get isPlain(): boolean {
    return this.#mapping.keyColumn === undefined && this.#mapping.keyTemplate === undefined;
  }

  /** Maps a row to a key and value. Throws an {@linkcode InputError} with the row's position. */
  toEntry(row: FileRow, decoding: Decoding): [key: Uint8Array, value: Uint8Array] {
    const isBackup = this.isPlain && (row.isObject || this.#mapping.origin === "export");
    try {
      const parts = this.#keyParts.map((part) => {
        if (typeof part !== "string") return part;
        const bytes = this.#decodeColumn(row, part, { role: "key", decoding });
        // A row with an empty key column is usually a totals or units row, and its key could collide with
        // others.
        if (bytes.length === 0 && !isBackup) {
          throw new InputError(`"${part}" is empty, and the key needs it`, row.position);
        }
        return bytes;
      });
      const [firstPart] = parts;
      const key = parts.length === 1 && firstPart !== undefined ? firstPart : concatBytes(...parts);
      const value = this.#valueColumn === undefined
        ? parseBytes(row.toJson(this.#mapping.maxEntryBytes), "text")
        : this.#decodeColumn(row, this.#valueColumn, { role: "value", decoding });
      if (value.length === 0 && !this.#mapping.allowsEmptyValues && !isBackup) {
        throw new InputError("the value is empty, which transactions cannot store", row.position);
      }
      return [key, value];
    } catch (error) {
      // A TypeError means invalid hex or an invalid escape.
      if (!(error instanceof TypeError)) throw error;
      throw new InputError(error.message, row.position);
    }
  }

  /** Describes a key cell that is probably not what its author meant. Call it after {@linkcode toEntry}. */
  keyWarning(row: FileRow): string | undefined {
    // A dump or an export has arbitrary keys, but a spreadsheet saves a cleared row as an empty one.
    if (this.isPlain && row.isObject) return undefined;
    for (const column of this.#keyParts) {
      if (typeof column !== "string") continue;
      const text = row.text(column, "key");
      if (text === "") return "is empty, as in a cleared row";
      if (this.isPlain && this.#mapping.origin === "export") continue;
      const label = SUSPICIOUS_KEYS.find(({ pattern }) => pattern.test(text))?.label;
      if (label !== undefined) return `contains ${quoteForMessage(text)}, ${label}`;
    }
    return undefined;
  }

  /** Feeds the row's key and value to the escape detector. Throws like {@linkcode toEntry}. */
  inspect(row: FileRow, detector: EscapeDetector): void {
    if (this.#mapping.origin === "dump" || this.#mapping.origin === "export") return;
    for (const column of this.columns) {
      if ((column !== "key" && column !== "value") || row.encodingOf(column) !== undefined) continue;
      detector.inspect(row, column, row.text(column, column === this.#valueColumn ? "value" : "key"));
    }
  }

  #decodeColumn(
    row: FileRow,
    column: string,
    { role, decoding }: { readonly role: "key" | "value"; readonly decoding: Decoding },
  ): Uint8Array {
    const fallback = column === "key" || column === "value" ? decoding : "text";
    return parseBytes(
      row.text(column, role),
      row.encodingOf(column) ?? this.#explicitEncoding(row, role) ?? fallback,
    );
  }

  #explicitEncoding({ isObject }: FileRow, role: "key" | "value"): TextEncoding | undefined {
    const { keys, values, origin } = this.#mapping;
    if (origin === "dump" || origin === "export") return isObject ? "escaped" : "typed";
    // A dump uses the same encoding for keys and values.
    const isDump = isObject && (keys === "escaped" || values === "escaped");
    return (role === "key" ? keys : values) ?? (isDump ? "escaped" : undefined);
  }
}

const SUSPICIOUS_KEYS: readonly { readonly pattern: RegExp; readonly label: string }[] = [
  { pattern: /^[\s\u200b]|[\s\u200b]$/, label: "with leading or trailing white space" },
  { pattern: /^\d[.,]\d+E\+\d\d$/, label: "a number that a spreadsheet may have rounded" },
  {
    pattern: /^(?:#(?:N\/A|REF!|VALUE!|NAME\?|DIV\/0!|NUM!)|NULL|\\N)$/,
    label: "which marks a missing value",
  },
];

/** Splits a template into literal bytes and column names (strings). */
function parseTemplate(template: string): (string | Uint8Array)[] {
  const parts = template.split(/\{([^{}]*)\}/);
  const isInvalid = parts.length === 1 ||
    parts.some((part, i) => (i % 2 === 0 ? /[{}]/.test(part) : part === ""));
  if (isInvalid) {
    throw new UsageError(
      `--key-template is "${template}", expected a string with columns in it, such as user/{id}`,
    );
  }
  return parts.map((part, i) => (i % 2 === 0 ? parseBytes(part, "typed") : part))
    .filter((part) => part.length > 0);
}

/** How to decode a string that has no `keyEncoding` or `valueEncoding` field. */
export type Decoding = "text" | "escaped";

export interface EncodingOptions {
  readonly keys?: NamedEncoding | undefined;
  readonly values?: NamedEncoding | undefined;
  /**
   * The command that wrote the file. `other` if column or format options were given, which a dump does not
   * need.
   */
  readonly origin?: "dump" | "export" | "other" | undefined;
}

/**
 * Detects whether backslashes in the `key` and `value` columns are literal or start escapes. Older dumps and
 * CSV exports use escapes without declaring an encoding; in files from other programs, backslashes are
 * literal.
 */
export class EscapeDetector {
  readonly #options: EncodingOptions;
  readonly #hasExplicitEncoding: boolean;
  /** The first backslash that does not start a valid escape. */
  #firstLiteralBackslash: TextPosition | undefined;
  /** The first `\xNN` that `dump` or `txn export` could have written. */
  #firstByteEscape: TextPosition | undefined;
  /** The first other escape, such as `\\`. */
  #firstOtherEscape: TextPosition | undefined;
  /** The first string that declares no encoding and that `--keys hex` or `--values hex` applies to. */
  #firstHexText: TextPosition | undefined;
  #isTable = false;
  #looksLikeDump = true;

  constructor(options: EncodingOptions) {
    this.#options = options;
    this.#hasExplicitEncoding = options.keys !== undefined || options.values !== undefined;
  }

  inspect(row: FileRow, column: "key" | "value", text: string): void {
    this.#isTable = !row.isObject;
    this.#looksLikeDump &&= row.hasDumpColumns() && (!row.isObject || isPrintableAscii(text));
    if (this.#options[`${column}s`] === "hex") this.#firstHexText ??= row.position;
    let [hasByteEscape, hasOtherEscape] = [false, false];
    for (let i = text.indexOf("\\"); i >= 0; i = text.indexOf("\\", i + 1)) {
      const byte = text[i + 1] === "x"
        ? 16 * hexDigit(text.charCodeAt(i + 2)) + hexDigit(text.charCodeAt(i + 3))
        : NaN;
      if (byte < 0x20 || byte > 0x7e) hasByteEscape = true;
      else if (!row.isObject) {
        hasByteEscape ||= (i === 0 ? "\\=@+-" : "\\").includes(String.fromCharCode(byte));
      } else if (!Number.isNaN(byte) || text[++i] === "\\") hasOtherEscape = true;
      else return void (this.#firstLiteralBackslash ??= row.position);
    }
    if (hasByteEscape) this.#firstByteEscape ??= row.position;
    if (hasOtherEscape) this.#firstOtherEscape ??= row.position;
  }

  /** The decoding that fits the rows so far, without the checks of {@linkcode EscapeDetector.resolveDecoding}. */
  get likelyDecoding(): Decoding {
    const hasEscapes = this.#firstByteEscape !== undefined || this.#firstOtherEscape !== undefined;
    const isDump = this.#looksLikeDump && this.#firstLiteralBackslash === undefined && !this.#isTable;
    return hasEscapes && isDump && !this.#hasExplicitEncoding ? "escaped" : "text";
  }

  /**
   * Returns the decoding, or undefined if "text" and "escaped" are equivalent for the rows so far. Throws if
   * the file is ambiguous.
   */
  resolveDecoding(): Decoding | undefined {
    if (this.#firstByteEscape === undefined) {
      return (this.#firstLiteralBackslash ?? this.#firstOtherEscape) === undefined
        ? undefined
        : this.likelyDecoding;
    }
    if (this.#isTable && this.#looksLikeDump && !this.#hasExplicitEncoding) {
      throw new InputError(
        "the table contains \\xNN escapes as tikv txn export writes them: pass --format export to decode them, " +
          "or --values utf8 to store them literally",
        this.#firstByteEscape,
      );
    }
    if (this.encodingConflictMessage !== undefined) {
      throw new InputError(this.encodingConflictMessage, this.#firstByteEscape);
    }
    if (this.#firstLiteralBackslash !== undefined && this.#looksLikeDump && !this.#hasExplicitEncoding) {
      throw new InputError(
        `ambiguous escapes: a literal backslash here, and on line ${this.#firstByteEscape.line} a byte escape; ` +
          "pass --values utf8 if backslashes are literal, or --values escaped if they start escapes",
        this.#firstLiteralBackslash,
      );
    }
    return this.likelyDecoding;
  }

  /**
   * An error message if the file looks like a dump, but `--keys` or `--values` would decode it differently.
   */
  get encodingConflictMessage(): string | undefined {
    const { keys, values, origin } = this.#options;
    if (
      this.#isTable || !this.#looksLikeDump || this.#firstLiteralBackslash !== undefined ||
      origin !== undefined
    ) {
      return undefined;
    }
    if ((this.#firstByteEscape ?? this.#firstOtherEscape ?? this.#firstHexText) === undefined) {
      return undefined;
    }
    const options = Object.entries({ keys, values }).filter(([, name]) => name === "utf8" || name === "hex")
      .map(([option, name]) => `--${option} ${name}`).join(" ");
    if (options === "") return undefined;
    return `the file looks like an older dump, whose bytes ${options} changes: pass --format dump to restore a ` +
      "dump, or --format json if another program wrote the file";
  }

  /** A warning if the chosen decoding may be wrong. */
  get warning(): string | undefined {
    if (this.likelyDecoding === "escaped") {
      const explanation = this.#firstByteEscape === undefined
        ? `the two backslashes on line ${this.#firstOtherEscape?.line} are one`
        : `\\xNN on line ${this.#firstByteEscape.line} is a byte`;
      return `read as an older dump, in which ${explanation}; if another program wrote the file, pass --values utf8 ` +
        "--format json, and otherwise --format dump";
    }
    // The file may be an older dump that another tool has reformatted.
    if (
      this.#firstByteEscape !== undefined && this.#firstLiteralBackslash === undefined && !this.#isTable &&
      !this.#hasExplicitEncoding
    ) {
      return `\\xNN on line ${this.#firstByteEscape.line} is stored as text; if it stands for a byte, pass --format dump`;
    }
    return this.encodingConflictMessage;
  }
}

function isPrintableAscii(text: string): boolean {
  return !/[^ -~]/.test(text);
}
