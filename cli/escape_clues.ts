// SPDX-License-Identifier: Apache-2.0

import { hexDigit, type NamedEncoding } from "./encoding.ts";
import { InputError, type TextPosition } from "./input.ts";
import type { FileRow } from "./rows.ts";

/** How unmarked text is decoded. */
export type Decoding = "text" | "escaped";

/** The encoding options of the command line. */
export interface EncodingOptions {
  readonly keys?: NamedEncoding | undefined;
  readonly values?: NamedEncoding | undefined;
  /**
   * The command that wrote the file; `other` if column or format options are given, which a dump never needs.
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
  /** The first `\xNN` that this program would write. */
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

  /** Inspects one cell. */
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

  /** Set if the file looks like a dump, and `--keys` or `--values` decodes it differently. */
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
