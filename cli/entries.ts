// SPDX-License-Identifier: Apache-2.0
// From the rows of a file to keys and values: which column is which, and how its text is meant.

import { concatBytes } from "../src/bytes/concat.ts";
import { UsageError } from "./arguments.ts";
import { type Encoding, parseBytes } from "./encoding.ts";
import type { EncodingChoice, EscapeClues, Reading } from "./escape_clues.ts";
import { InputError } from "./input.ts";
import type { FileRow } from "./rows.ts";

/** Which columns are stored, and how. */
export interface EntryPlan extends EncodingChoice {
  readonly keyColumn?: string | undefined;
  /** A key with columns in it: `user/{id}`. */
  readonly keyTemplate?: string | undefined;
  /** Default: `value` when nothing is said of the key, else the whole row as JSON. */
  readonly valueColumn?: string | undefined;
  /** Whether an empty cell may be stored. An empty value of a dump or an export always is. */
  readonly hasEmptyValues: boolean;
  readonly maxEntryBytes: number;
}

/** Makes entries of rows. */
export class EntryMaker {
  readonly #plan: EntryPlan;
  readonly #keyParts: readonly (string | Uint8Array)[];
  readonly #valueColumn: string | undefined;
  /** The columns that a row must have. */
  readonly columns: readonly string[];

  constructor(plan: EntryPlan) {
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

  /** Whether rows are keys and values, as in a dump. */
  get isPlain(): boolean {
    return this.#plan.keyColumn === undefined && this.#plan.keyTemplate === undefined;
  }

  /** The entry of a row; throws an {@linkcode InputError} that names the row. */
  entryOf(row: FileRow, reading: Reading): [key: Uint8Array, value: Uint8Array] {
    const isBackup = this.isPlain && (row.isObject || this.#plan.origin === "export");
    try {
      const parts = this.#keyParts.map((part) => {
        if (typeof part !== "string") return part;
        const bytes = this.#bytesOf(row, part, { use: "key", reading });
        // Such a row is a total or a line of units, or its key would be that of all others like it.
        if (bytes.length === 0 && !isBackup) {
          throw new InputError(`"${part}" is empty, and the key needs it`, row.place);
        }
        return bytes;
      });
      const [only] = parts;
      const key = parts.length === 1 && only !== undefined ? only : concatBytes(...parts);
      const value = this.#valueColumn === undefined
        ? parseBytes(row.whole(this.#plan.maxEntryBytes), "text")
        : this.#bytesOf(row, this.#valueColumn, { use: "value", reading });
      if (value.length === 0 && !this.#plan.hasEmptyValues && !isBackup) {
        throw new InputError("the value is empty, which transactions cannot store", row.place);
      }
      return [key, value];
    } catch (error) {
      // A text that is not what its encoding says.
      if (!(error instanceof TypeError)) throw error;
      throw new InputError(error.message, row.place);
    }
  }

  /** Looks at how the texts of a row are written; throws as {@linkcode entryOf} does. */
  look(row: FileRow, clues: EscapeClues): void {
    if (this.#plan.origin === "dump" || this.#plan.origin === "export") return;
    for (const column of this.columns) {
      if ((column !== "key" && column !== "value") || row.encodingOf(column) !== undefined) continue;
      clues.note(row, column, row.text(column, column === this.#valueColumn ? "value" : "key"));
    }
  }

  #bytesOf(
    row: FileRow,
    column: string,
    { use, reading }: { readonly use: "key" | "value"; readonly reading: Reading },
  ): Uint8Array {
    const fallback = column === "key" || column === "value" ? reading : "text";
    return parseBytes(row.text(column, use), row.encodingOf(column) ?? this.#chosen(row, use) ?? fallback);
  }

  #chosen({ isObject }: FileRow, use: "key" | "value"): Encoding | undefined {
    const { keys, values, origin } = this.#plan;
    if (origin === "dump" || origin === "export") return isObject ? "escaped" : "typed";
    // A dump has one way for both.
    const isDump = isObject && (keys === "escaped" || values === "escaped");
    return (use === "key" ? keys : values) ?? (isDump ? "escaped" : undefined);
  }
}

/** Texts and the columns between them, which stay strings. */
function partsOf(template: string): (string | Uint8Array)[] {
  const parts = template.split(/\{([^{}]*)\}/);
  const isWrong = parts.length === 1 ||
    parts.some((part, at) => (at % 2 === 0 ? /[{}]/.test(part) : part === ""));
  if (isWrong) {
    throw new UsageError(
      `--key-template is "${template}", expected a string with columns in it, such as user/{id}`,
    );
  }
  return parts.map((part, at) => (at % 2 === 0 ? parseBytes(part, "typed") : part))
    .filter((part) => part.length > 0);
}
