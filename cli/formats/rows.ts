// SPDX-License-Identifier: Apache-2.0
// Reads the rows of a JSON Lines, JSON array or CSV file.

import { parseIsoTime } from "../args/duration.ts";
import { createCsvParser } from "./csv.ts";
import { DamageDetector } from "./damaged_rows.ts";
import { ENCODINGS, type NamedEncoding, quoteForMessage } from "./encoding.ts";
import { type DecodeOptions, decodeText, InputError, type InputSource, type TextPosition } from "./input.ts";
import {
  createJsonParser,
  describeTokenAt,
  hasRepeatedMember,
  type JsonObject,
  objectOfMember,
  sourceOfMember,
} from "./json.ts";
import { type LineDiagnostic, NonDataFilter } from "./non_data.ts";
import { locateAtEnd, type LocatedRecord, parseRecords, positionIn } from "./records.ts";
import { detectLayout, findColumnIndex, type TableHints, type TableLayout } from "./table_layout.ts";
import { plural } from "../terminal/output.ts";

export type FileFormat = "json" | "csv";

export interface FileHints extends TableHints, DecodeOptions {
  /** Defaults to detection by extension, then by content. */
  readonly format?: FileFormat | undefined;
  /** A WHATWG encoding label. */
  readonly encoding?: string | undefined;
  /** Keep rows whose cells are all empty. In an export, such a row is the empty key with an empty value. */
  readonly keepsEmptyRows?: boolean | undefined;
  /** Called for table lines that may not be data. If unset, every line is treated as a row. */
  readonly onDiagnostic?: ((diagnostic: LineDiagnostic) => void) | undefined;
  /** Called before the first row of a table. */
  readonly onLayout?: ((layout: TableLayout) => void) | undefined;
}

export interface FileRow {
  readonly position: TextPosition;
  /** Whether the row is a JSON object, and so may come from a dump. */
  readonly isObject: boolean;
  /** The text of a column. Throws if it is missing or not a string. */
  text(column: string, role: "key" | "value"): string;
  /** The encoding that the row declares for a column, as dump lines do. */
  encodingOf(column: string): NamedEncoding | undefined;
  /** When the entry of a dump line expires, in Unix milliseconds. */
  expiresAtMs(): number | undefined;
  /** Whether the row has a `ttlExpiresAt`, even one that is invalid or in a table. */
  hasExpiry(): boolean;
  /** Whether the row has the columns and layout that `dump` or `txn export` writes. */
  hasDumpColumns(): boolean;
  /** Returns the whole row as JSON. A table row throws early if the result would exceed `maxBytes`. */
  toJson(maxBytes?: number): string;
}

/** Yields the rows of a file in batches. */
export async function* readRows(
  source: InputSource,
  hints: FileHints,
): AsyncGenerator<readonly FileRow[], void, undefined> {
  const chunks = decodeText(source.read(), hints.encoding, hints);
  try {
    const { sample, isWholeFile } = await readSample(chunks);
    if ((hints.format ?? FORMATS[source.extension] ?? detectFormat(sample)) === "json") {
      for await (const objects of parseRecords(prependText(sample, chunks), createJsonParser())) {
        yield objects.map(({ position, record }) => new ObjectRow(position, record));
      }
    } else if (sample.trim() !== "" || !isWholeFile) {
      const layout = detectLayout(sample, isWholeFile, hints);
      hints.onLayout?.(layout);
      const table = new TableColumns(layout);
      const text = prependText(sample.slice(layout.dataOffset), chunks);
      const filter = hints.onDiagnostic && new NonDataFilter(layout, hints.onDiagnostic);
      const damageDetector = hints.onDiagnostic && new DamageDetector(layout);
      const isData = ({ position, record }: LocatedRecord<readonly string[]>): boolean => {
        // Spreadsheets export cleared rows as lines with only separators.
        if (hints.keepsEmptyRows !== true && record.every((cell) => cell === "")) return false;
        if (filter?.accept(position, record) === false) return false;
        const message = damageDetector?.inspect(position.line, record);
        if (message !== undefined) hints.onDiagnostic?.({ line: position.line, isSkipped: false, message });
        return true;
      };
      const parser = createCsvParser({ ...layout, skipsBom: filter !== undefined });
      for await (const records of parseRecords(text, parser, positionIn(sample, layout.dataOffset))) {
        yield records.filter(isData)
          .map(({ position, record }) => new TableRow(position, table.fitToHeader(position, record), table));
      }
      filter?.end();
    }
  } finally {
    await chunks.return();
  }
}

/** Reads enough text to detect the header. */
async function readSample(
  chunks: AsyncIterator<string, void>,
): Promise<{ readonly sample: string; readonly isWholeFile: boolean }> {
  let sample = "";
  try {
    while (
      sample.length < MIN_SAMPLE_LENGTH || (sample.length < MAX_SAMPLE_LENGTH && !/[\r\n]./s.test(sample))
    ) {
      const { done, value } = await chunks.next();
      if (done === true) return { sample, isWholeFile: true };
      sample += value;
    }
    return { sample, isWholeFile: false };
  } catch (error) {
    throw locateAtEnd(sample, error);
  }
}

async function* prependText(
  sample: string,
  chunks: AsyncIterable<string>,
): AsyncGenerator<string, void, undefined> {
  yield sample;
  yield* chunks;
}

/**
 * Chooses JSON if the input starts like JSON or with one of the JSON parser's `COMMON_ERRORS`, and CSV
 * otherwise.
 */
function detectFormat(sample: string): FileFormat {
  const i = sample.search(/\S/);
  return i < 0 || /[{[]/.test(sample.charAt(i)) || !/^"/.test(describeTokenAt(sample, i)) ? "json" : "csv";
}

const FORMATS: Readonly<Record<string, FileFormat>> = {
  json: "json",
  jsonl: "json",
  ndjson: "json",
  csv: "csv",
  tsv: "csv",
  tab: "csv",
};

class ObjectRow implements FileRow {
  readonly position: TextPosition;
  readonly isObject = true;
  readonly #object: JsonObject;

  constructor(position: TextPosition, object: JsonObject) {
    this.position = position;
    this.#object = object;
  }

  text(column: string, role: "key" | "value"): string {
    const { object, name } = this.#resolvePath(this.#object, column);
    this.#assertUnique(object, name);
    const value = Object.hasOwn(object.members, name) ? object.members[name] : undefined;
    if (typeof value === "string") return value;
    // Accept an integer as a key. Reject other numbers, which have several representations, and numeric
    // values, which must be stored verbatim.
    if (role === "key" && Number.isSafeInteger(value)) return String(value);
    if (value === undefined) throw new InputError(this.#missingColumnMessage(column, object), this.position);
    const source = sourceOfMember(object, name);
    if (role === "key" && /^-?\d+$/.test(source)) return source;
    const hint = role === "key" ? nestedKeyHint(column, objectOfMember(object, name)) : "";
    throw new InputError(describeWrongType(column, { value, source }, role) + hint, this.position);
  }

  encodingOf(column: string): NamedEncoding | undefined {
    const { members } = this.#object;
    const declaredEncoding = column === "key"
      ? members["keyEncoding"]
      : column === "value"
      ? members["valueEncoding"]
      : undefined;
    if (declaredEncoding === undefined) return undefined;
    this.#assertUnique(this.#object, `${column}Encoding`);
    const match = ENCODINGS.find((encoding) => encoding === declaredEncoding);
    if (match !== undefined) return match;
    const actual = sourceOfMember(this.#object, `${column}Encoding`).slice(0, 40);
    throw new InputError(
      `found ${actual} as "${column}Encoding", expected one of ${ENCODINGS.join(", ")}`,
      this.position,
    );
  }

  expiresAtMs(): number | undefined {
    const time = this.#object.members["ttlExpiresAt"];
    if (time === undefined) return undefined;
    this.#assertUnique(this.#object, "ttlExpiresAt");
    const ms = typeof time === "string" && /^[+\d-]+T[\d:.]+(?:Z|[+-]\d\d:\d\d)$/.test(time)
      ? parseIsoTime(time)
      : NaN;
    if (!Number.isNaN(ms)) return ms;
    throw new InputError(
      '"ttlExpiresAt" is not an ISO 8601 time such as "2030-01-31T12:00:00Z"',
      this.position,
    );
  }

  hasExpiry(): boolean {
    return this.#object.members["ttlExpiresAt"] !== undefined;
  }

  hasDumpColumns(): boolean {
    const { members, source, isArrayElement } = this.#object;
    return !isArrayElement && source.startsWith('{"key":"') && source.includes('","value":"') &&
      Object.keys(members).every((name) => DUMP_MEMBERS.has(name));
  }

  toJson(): string {
    return this.#object.source;
  }

  /** Follows a path such as `_id.$oid` as far as it has objects. A member with the whole name takes precedence. */
  #resolvePath(object: JsonObject, path: string): { readonly object: JsonObject; readonly name: string } {
    const dot = Object.hasOwn(object.members, path) ? -1 : path.indexOf(".");
    const nested = dot < 0 ? undefined : objectOfMember(object, path.slice(0, dot));
    if (nested === undefined) return { object, name: path };
    this.#assertUnique(object, path.slice(0, dot));
    return this.#resolvePath(nested, path.slice(dot + 1));
  }

  /** `JSON.parse()` silently keeps the last of several members with one name. */
  #assertUnique(object: JsonObject, name: string): void {
    // Parsing the row again is slow, and needless if the name occurs once in all of it.
    const [{ source }, quoted] = [this.#object, `"${name}"`];
    const offset = source.indexOf(quoted);
    if ((offset >= 0 && !source.includes(quoted, offset + 1)) || !hasRepeatedMember(object, name)) return;
    throw new InputError(`two members are called ${quoteForMessage(name)}, expected one`, this.position);
  }

  #missingColumnMessage(column: string, parent: JsonObject): string {
    const names = Object.keys(parent.members);
    const actual = names.length === 0 ? "nothing" : names.slice(0, 20).map(quoteForMessage).join(", ");
    const expected = column === "key" || column === "value" ? '{"key": …, "value": …}' : `{"${column}": …}`;
    return `line ${this.position.line} is not ${expected}: "${column}" is missing, ${
      parent === this.#object ? "it" : "its parent"
    } has ${actual}`;
  }
}

/** Suggests a path into an object that was selected as the key. */
function nestedKeyHint(column: string, nested: JsonObject | undefined): string {
  const [member] = Object.keys(nested?.members ?? {});
  // Other characters could need quoting in the shell.
  if (member === undefined || !/^[\w$.-]{1,80}$/.test(column + member)) return "";
  return `; select one of its members, as in --key-column '${column}.${member}'`;
}

function describeWrongType(
  column: string,
  { value, source }: { readonly value: unknown; readonly source: string },
  role: "key" | "value",
): string {
  const kind = value === null
    ? "null"
    : Array.isArray(value)
    ? "an array"
    : `${TYPE_DESCRIPTIONS[typeof value]}`;
  const actual = value === null || source.length > 40 ? kind : `${kind}, ${source}`;
  if (role === "key") return `"${column}" is ${actual}, expected a string or an integer`;
  const wholeRowHint = "to store whole rows as JSON, pass --key-column and omit --value-column";
  return `"${column}" is ${actual}, expected a string, as in "${column}": "…"; ${wholeRowHint}`;
}

const TYPE_DESCRIPTIONS: Readonly<Record<string, string>> = {
  number: "a number",
  boolean: "a boolean",
  object: "an object",
};

const DUMP_MEMBERS: ReadonlySet<string> = new Set([
  "key",
  "value",
  "keyEncoding",
  "valueEncoding",
  "ttlExpiresAt",
]);

/** The column names of a table, shared by its rows. */
class TableColumns {
  readonly #names: readonly string[];
  readonly #indexes = new Map<string, number>();
  readonly #jsonKeys: readonly string[];
  /** The first name that two columns have. */
  readonly #duplicateName: string | undefined;
  /** Whether several columns have no name. A single such column is the member `""` of the row's JSON. */
  readonly #hasSpacers: boolean;
  readonly hasDumpColumns: boolean;
  readonly expiryIndex: number | undefined;

  constructor({ names }: TableLayout) {
    this.hasDumpColumns = names.join() === "key,value";
    this.expiryIndex = findColumnIndex(names, "ttlExpiresAt");
    this.#names = names;
    const seen = new Set<string>();
    this.#duplicateName = names.find((name) => name !== "" && seen.size === seen.add(name).size);
    this.#hasSpacers = names.indexOf("") !== names.lastIndexOf("");
    this.#jsonKeys = names.map((name) => `${JSON.stringify(name)}:`);
  }

  indexOf(column: string): number {
    let index = this.#indexes.get(column);
    if (index === undefined) {
      index = findColumnIndex(this.#names, column) ?? -1;
      const laterNames = this.#names.slice(index + 1);
      const isExact = this.#names[index] === column;
      if (isExact ? laterNames.includes(column) : findColumnIndex(laterNames, column) !== undefined) {
        throw new InputError(`two columns are called "${column}", expected one`);
      }
      this.#indexes.set(column, index);
    }
    return index;
  }

  /** Drops extra empty cells. Throws if the number of cells then differs from the header's. */
  fitToHeader(position: TextPosition, cells: readonly string[]): readonly string[] {
    const { length } = this.#names;
    if (cells.length === length) return cells;
    if (cells.length > length && cells.slice(length).every((cell) => cell === "")) {
      return cells.slice(0, length);
    }
    const codeFenceHint = cells[0]?.startsWith("```") === true ? ": it is the fence of a code block" : "";
    const hint = cells.length > length ? "; a string with a separator in it needs quotes" : "";
    throw new InputError(
      `found ${plural(cells.length, "cell")}${codeFenceHint}, expected ${length} as the columns${hint}`,
      position,
    );
  }

  toJson(position: TextPosition, cells: readonly string[]): string {
    const name = this.#duplicateName;
    if (name !== undefined) {
      const first = this.#names.indexOf(name);
      throw new InputError(
        `columns ${first + 1} and ${this.#names.indexOf(name, first + 1) + 1} are both called ${
          quoteForMessage(name)
        }: ` +
          "rename one, or pass --value-column",
      );
    }
    const members: string[] = [];
    for (const [i, cell] of cells.entries()) {
      if (!this.#hasSpacers || this.#names[i] !== "") {
        members.push(`${this.#jsonKeys[i]}${JSON.stringify(cell)}`);
      } else if (cell.trim() !== "") {
        throw new InputError(
          `column ${i + 1} has no name, but contains ${
            quoteForMessage(cell)
          }: name it, or pass --value-column`,
          position,
        );
      }
    }
    return `{${members.join(",")}}`;
  }
}

class TableRow implements FileRow {
  readonly position: TextPosition;
  readonly isObject = false;
  readonly #cells: readonly string[];
  readonly #table: TableColumns;

  constructor(position: TextPosition, cells: readonly string[], table: TableColumns) {
    this.position = position;
    this.#cells = cells;
    this.#table = table;
  }

  text(column: string): string {
    return this.#cells[this.#table.indexOf(column)] ?? "";
  }

  encodingOf(): undefined {
    return undefined;
  }

  expiresAtMs(): undefined {
    return undefined;
  }

  hasExpiry(): boolean {
    const { expiryIndex } = this.#table;
    return expiryIndex !== undefined && this.#cells[expiryIndex] !== "";
  }

  hasDumpColumns(): boolean {
    return this.#table.hasDumpColumns;
  }

  toJson(maxBytes: number = Infinity): string {
    if (this.#cells.reduce((sum, cell) => sum + minJsonLength(cell), 0) > maxBytes) {
      throw new InputError(`the row exceeds the entry size limit of ${maxBytes} bytes`, this.position);
    }
    return this.#table.toJson(this.position, this.#cells);
  }
}

/** A lower bound on the length of a cell in JSON, which escapes most control characters as `\u00NN`. */
function minJsonLength(cell: string): number {
  let { length } = cell;
  for (let i = 0; i < cell.length; i++) {
    const code = cell.charCodeAt(i);
    if (code < 0x08 || code === 0x0b || (code > 0x0d && code < 0x20)) length += 5;
  }
  return length;
}

const MIN_SAMPLE_LENGTH = 1 << 16;
const MAX_SAMPLE_LENGTH = 1 << 21;
