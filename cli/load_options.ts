// SPDX-License-Identifier: Apache-2.0

import { UsageError } from "./arguments.ts";
import { ENCODINGS } from "./encoding.ts";
import type { RowMapping } from "./entries.ts";
import { readExportManifest } from "./export_info.ts";
import { InputError } from "./input.ts";
import { type CommandLine, numberOf, textOf } from "./options.ts";
import type { FileFormat, FileHints } from "./rows.ts";

/** Reads the column and encoding options. */
export async function mappingOf(line: CommandLine, maxEntryBytes: number): Promise<RowMapping> {
  const columns = {
    keyColumn: textOf(line, "key-column"),
    keyTemplate: textOf(line, "key-template"),
    valueColumn: textOf(line, "value-column"),
  };
  const format = formatOf(line);
  const isDescribed = [format, ...Object.values(columns)].some((one) => one !== undefined);
  return {
    ...columns,
    keys: ENCODINGS.find((encoding) => encoding === line.keys),
    values: ENCODINGS.find((encoding) => encoding === line.valuesAs),
    origin: format === "dump" || format === "export" ? format : isDescribed ? "other" : await originOf(line),
    hasEmptyValues: line.values.txn !== true,
    maxEntryBytes,
  };
}

/** An export is recognized by its manifest. */
async function originOf({ operands: [path = ""] }: CommandLine): Promise<"export" | undefined> {
  const info = await readExportManifest(path).catch((error) => {
    // FILE.info may belong to another program.
    if (!(error instanceof InputError)) throw error;
  });
  if (info?.format === "binary") {
    throw new InputError(`"${path}" is a binary export: restore it with tikv txn import`);
  }
  return info === undefined ? undefined : "export";
}

/** Reads the parser options. */
export function hintsOf(line: CommandLine, { origin }: RowMapping): Omit<FileHints, "columns"> {
  const format = formatOf(line);
  const given = textOf(line, "separator");
  const separator = given === "\\t" || given === "tab" ? "\t" : given;
  if (separator !== undefined && (separator.length !== 1 || /["\r\n]/.test(separator))) {
    throw new UsageError(`--separator is "${given}", expected one character, or tab`);
  }
  const isHeadless = line.values["no-header"] === true;
  const headerLine = numberOf(line, "header-line");
  if (isHeadless && headerLine !== undefined) {
    throw new UsageError("--header-line cannot be combined with --no-header");
  }
  return {
    format: format === undefined ? undefined : FORMATS[format],
    separator: separator ?? (format === "tsv" ? "\t" : undefined),
    encoding: textOf(line, "encoding"),
    isUnquoted: line.values["no-quotes"] === true,
    isHeadless,
    headerLine,
    keepsEmptyRows: origin === "export",
  };
}

function formatOf(line: CommandLine): string | undefined {
  const format = textOf(line, "format")?.toLowerCase();
  if (format === undefined || Object.hasOwn(FORMATS, format)) return format;
  throw new UsageError(`--format is "${format}", expected ${Object.keys(FORMATS).join(", ")}`);
}

const FORMATS: Readonly<Record<string, FileFormat | undefined>> = {
  json: "json",
  jsonl: "json",
  csv: "csv",
  tsv: "csv",
  dump: "json",
  // Either JSON or CSV.
  export: undefined,
};
