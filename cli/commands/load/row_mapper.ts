// SPDX-License-Identifier: Apache-2.0
// Maps the rows of a file to keys and values: selects the columns and decodes their text.

import { concatBytes } from "../../../src/bytes/concat.ts";
import { UsageError } from "../../args/arguments.ts";
import { hexDigit, type NamedEncoding, parseBytes, type TextEncoding } from "../../formats/encoding.ts";
import { InputError, type TextPosition } from "../../formats/input.ts";
import type { FileRow } from "../../formats/rows.ts";

export interface RowMapping extends EncodingOptions {
  readonly keyColumn?: string | undefined;
  /** A key with column placeholders, such as `user/{id}`. */
  readonly keyTemplate?: string | undefined;
  /** Defaults to `value` without a key option; otherwise to the whole row as JSON. */
  readonly valueColumn?: string | undefined;
  /** Whether an empty cell may be stored. Empty values of a dump or an export are always stored. */
  readonly hasEmptyValues: boolean;
  readonly maxEntryBytes: number;
}

export class RowMapper {
  readonly #plan: RowMapping;
  readonly #keyParts: readonly (string | Uint8Array)[];
  readonly #valueColumn: string | undefined;
  readonly columns: readonly string[];

  constructor(plan: RowMapping) {
    this.#plan = plan;
    if (plan.keyColumn !== undefined && plan.keyTemplate !== undefined) {
      throw new UsageError(
        "--key-column cannot be combined with --key-template, which names columns as {column}",
      );
    }
    this.#keyParts = plan.keyTemplate === undefined ? [plan.keyColumn ?? "key"] : partsOf(plan.keyTemplate);
    this.#valueColumn = plan.valueColumn ?? (this.isPlain ? "value" : undefined);
    const columns = [...this.#keyParts, this.#valueColumn].filter((part) => typeof part === "string");
    this.columns = [...new Set(columns)];
  }

  /** Whether the rows have plain `key` and `value` columns, as in a dump. */
  get isPlain(): boolean {
    return this.#plan.keyColumn === undefined && this.#plan.keyTemplate === undefined;
  }

  /** The entry of a row; throws an {@linkcode InputError} that names the row. */
  entryOf(row: FileRow, decoding: Decoding): [key: Uint8Array, value: Uint8Array] {
    const isBackup = this.isPlain && (row.isObject || this.#plan.origin === "export");
    try {
      const parts = this.#keyParts.map((part) => {
        if (typeof part !== "string") return part;
        const bytes = this.#bytesOf(row, part, { use: "key", decoding });
        // Such a row is usually a total or a line of units, and its key would collide with similar rows.
        if (bytes.length === 0 && !isBackup) {
          throw new InputError(`"${part}" is empty, and the key needs it`, row.position);
        }
        return bytes;
      });
      const [only] = parts;
      const key = parts.length === 1 && only !== undefined ? only : concatBytes(...parts);
      const value = this.#valueColumn === undefined
        ? parseBytes(row.toJson(this.#plan.maxEntryBytes), "text")
        : this.#bytesOf(row, this.#valueColumn, { use: "value", decoding });
      if (value.length === 0 && !this.#plan.hasEmptyValues && !isBackup) {
        throw new InputError("the value is empty, which transactions cannot store", row.position);
      }
      return [key, value];
    } catch (error) {
      // The text is invalid in its encoding.
      if (!(error instanceof TypeError)) throw error;
      throw new InputError(error.message, row.position);
    }
  }

  /** Feeds the row's key and value to the escape detector. Throws like {@linkcode entryOf}. */
  inspect(row: FileRow, detector: EscapeDetector): void {
    if (this.#plan.origin === "dump" || this.#plan.origin === "export") return;
    for (const column of this.columns) {
      if ((column !== "key" && column !== "value") || row.encodingOf(column) !== undefined) continue;
      detector.inspect(row, column, row.text(column, column === this.#valueColumn ? "value" : "key"));
    }
  }

  #bytesOf(
    row: FileRow,
    column: string,
    { use, decoding }: { readonly use: "key" | "value"; readonly decoding: Decoding },
  ): Uint8Array {
    const fallback = column === "key" || column === "value" ? decoding : "text";
    return parseBytes(row.text(column, use), row.encodingOf(column) ?? this.#chosen(row, use) ?? fallback);
  }

  #chosen({ isObject }: FileRow, use: "key" | "value"): TextEncoding | undefined {
    const { keys, values, origin } = this.#plan;
    if (origin === "dump" || origin === "export") return isObject ? "escaped" : "typed";
    // A dump uses the same encoding for keys and values.
    const isDump = isObject && (keys === "escaped" || values === "escaped");
    return (use === "key" ? keys : values) ?? (isDump ? "escaped" : undefined);
  }
}

/** Splits a template into literal bytes and column names (strings). */
function partsOf(template: string): (string | Uint8Array)[] {
  const parts = template.split(/\{([^{}]*)\}/);
  const isInvalid = parts.length === 1 ||
    parts.some((part, at) => (at % 2 === 0 ? /[{}]/.test(part) : part === ""));
  if (isInvalid) {
    throw new UsageError(
      `--key-template is "${template}", expected a string with columns in it, such as user/{id}`,
    );
  }
  return parts.map((part, at) => (at % 2 === 0 ? parseBytes(part, "typed") : part))
    .filter((part) => part.length > 0);
}

/** The decoding of text that has no encoding field. */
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
 * Detects whether backslashes in the `key` and `value` columns are literal or escapes. Older dumps and CSV
 * exports use escapes without marking them; other programs do not use them at all.
 */
export class EscapeDetector {
  readonly #options: EncodingOptions;
  readonly #isNamed: boolean;
  /** The first backslash that starts no escape. */
  #literal: TextPosition | undefined;
  /** The first `\xNN` that `dump` or `txn export` could have written. */
  #bytes: TextPosition | undefined;
  /** The first other escape, such as `\\`. */
  #doubled: TextPosition | undefined;
  /** The first unmarked text that `--keys hex` or `--values hex` applies to. */
  #hex: TextPosition | undefined;
  #isTable = false;
  #looksLikeDump = true;

  constructor(choice: EncodingOptions) {
    this.#options = choice;
    this.#isNamed = choice.keys !== undefined || choice.values !== undefined;
  }

  inspect(row: FileRow, column: "key" | "value", text: string): void {
    this.#isTable = !row.isObject;
    this.#looksLikeDump &&= row.hasOwnColumns() && (!row.isObject || isPrintableAscii(text));
    if (this.#options[`${column}s`] === "hex") this.#hex ??= row.position;
    let [hasBytes, hasOther] = [false, false];
    for (let at = text.indexOf("\\"); at >= 0; at = text.indexOf("\\", at + 1)) {
      const byte = text[at + 1] === "x"
        ? 16 * hexDigit(text.charCodeAt(at + 2)) + hexDigit(text.charCodeAt(at + 3))
        : NaN;
      if (byte < 0x20 || byte > 0x7e) hasBytes = true;
      else if (!row.isObject) hasBytes ||= (at === 0 ? "\\=@+-" : "\\").includes(String.fromCharCode(byte));
      else if (!Number.isNaN(byte) || text[++at] === "\\") hasOther = true;
      else return void (this.#literal ??= row.position);
    }
    if (hasBytes) this.#bytes ??= row.position;
    if (hasOther) this.#doubled ??= row.position;
  }

  /** The decoding that fits the rows so far, without the checks of {@linkcode EscapeDetector.decide}. */
  get likely(): Decoding {
    const hasEscapes = this.#bytes !== undefined || this.#doubled !== undefined;
    const isDump = this.#looksLikeDump && this.#literal === undefined && !this.#isTable;
    return hasEscapes && isDump && !this.#isNamed ? "escaped" : "text";
  }

  /** Returns the decoding, or undefined while both give the same result. Throws if it is ambiguous. */
  decide(): Decoding | undefined {
    if (this.#bytes === undefined) {
      return (this.#literal ?? this.#doubled) === undefined ? undefined : this.likely;
    }
    if (this.#isTable && this.#looksLikeDump && !this.#isNamed) {
      throw new InputError(
        "the table contains \\xNN escapes as tikv txn export writes them: pass --format export to decode them, " +
          "or --values utf8 to store them literally",
        this.#bytes,
      );
    }
    if (this.contradiction !== undefined) throw new InputError(this.contradiction, this.#bytes);
    if (this.#literal !== undefined && this.#looksLikeDump && !this.#isNamed) {
      throw new InputError(
        `ambiguous escapes: a literal backslash here, and on line ${this.#bytes.line} a byte escape; ` +
          "pass --values utf8 if backslashes are literal, or --values escaped if they start escapes",
        this.#literal,
      );
    }
    return this.likely;
  }

  /**
   * An error message if the file looks like a dump, but `--keys` or `--values` would decode it differently.
   */
  get contradiction(): string | undefined {
    const { keys, values, origin } = this.#options;
    if (this.#isTable || !this.#looksLikeDump || this.#literal !== undefined || origin !== undefined) {
      return undefined;
    }
    if ((this.#bytes ?? this.#doubled ?? this.#hex) === undefined) return undefined;
    const options = Object.entries({ keys, values }).filter(([, name]) => name === "utf8" || name === "hex")
      .map(([option, name]) => `--${option} ${name}`).join(" ");
    if (options === "") return undefined;
    return `the file looks like an older dump, whose bytes ${options} changes: pass --format dump to restore a ` +
      "dump, or --format json if another program wrote the file";
  }

  /** A warning if the file is loaded but could be decoded differently. */
  get warning(): string | undefined {
    if (this.likely === "escaped") {
      const how = this.#bytes === undefined
        ? `the two backslashes on line ${this.#doubled?.line} are one`
        : `\\xNN on line ${this.#bytes.line} is a byte`;
      return `read as an older dump, in which ${how}; if another program wrote the file, pass --values utf8 ` +
        "--format json, and otherwise --format dump";
    }
    // An older dump that another tool has reformatted.
    if (this.#bytes !== undefined && this.#literal === undefined && !this.#isTable && !this.#isNamed) {
      return `\\xNN on line ${this.#bytes.line} is stored as text; if it stands for a byte, pass --format dump`;
    }
    return this.contradiction;
  }
}

function isPrintableAscii(text: string): boolean {
  return !/[^ -~]/.test(text);
}
