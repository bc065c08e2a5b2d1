// SPDX-License-Identifier: Apache-2.0
// Maps the rows of a file to keys and values: selects the columns and decodes their text.

import { concatBytes } from "../src/bytes/concat.ts";
import { UsageError } from "./arguments.ts";
import { type Encoding, parseBytes } from "./encoding.ts";
import type { Decoding, EncodingOptions, EscapeDetector } from "./escape_clues.ts";
import { InputError } from "./input.ts";
import type { FileRow } from "./rows.ts";

/** The column mapping and encodings of a load. */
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

/** Converts rows to entries. */
export class RowMapper {
  readonly #plan: RowMapping;
  readonly #keyParts: readonly (string | Uint8Array)[];
  readonly #valueColumn: string | undefined;
  /** The columns that a row must have. */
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

  #chosen({ isObject }: FileRow, use: "key" | "value"): Encoding | undefined {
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
