// SPDX-License-Identifier: Apache-2.0
// `tikv load`: writes the rows of a file. A file is read twice, and fully validated before the first write.
// Only the start of a stream is validated in advance; if a later row is invalid, the error reports what was
// written and how to resume.

import process from "node:process";
import type { Client } from "../../../mod.ts";
import { UsageError } from "../../args/arguments.ts";
import { type CommandLine, getNumberOption, getPdAddresses, getStringOption } from "../../args/options.ts";
import { checkDataMode, writeAccessOf } from "../../client/data_mode.ts";
import { createDataStore, type DataStore, type StoredEntry, supportsTtl } from "../../client/data_store.ts";
import { loadSizeLimits, type SizeLimits } from "../../client/limits.ts";
import { ENCODINGS, quoteForMessage } from "../../formats/encoding.ts";
import { describeShortfall, type ExportManifest, readExportManifest } from "../../formats/export_manifest.ts";
import { InputError, type InputSource, openSource, type TextPosition } from "../../formats/input.ts";
import { LineDiagnostics } from "../../formats/non_data.ts";
import { type FileFormat, type FileHints, type FileRow, readRows } from "../../formats/rows.ts";
import type { TableLayout } from "../../formats/table_layout.ts";
import { EXIT_SIGINT, withInterrupt } from "../../terminal/interrupt.ts";
import { formatJson, plural, type Print } from "../../terminal/output.ts";
import { Progress } from "../../terminal/progress.ts";
import { EscapeDetector, RowMapper, type RowMapping } from "./row_mapper.ts";
import { Preview, RowValidator } from "./validation.ts";

/** Limits on the prefix of a stream that is validated before the first write. */
const STREAM_VALIDATION_ROWS = 10_000;
const STREAM_VALIDATION_BYTES = 16 << 20;

/** Loads the rows of a file. `connectClient` is called only after validation. */
export async function load(
  args: CommandLine,
  connectClient: () => Promise<Client>,
  print: Print,
): Promise<number> {
  if (args.values.txn === true && getStringOption(args, "ttl") !== undefined) {
    throw new UsageError("--ttl cannot be combined with --txn");
  }
  const isDryRun = args.values["dry-run"] === true;
  // Fail on a missing PD address before reading a large file.
  if (!isDryRun) getPdAddresses(args);
  const limits = await loadSizeLimits(args);
  const source = await openSource(args.operands[0] ?? "");
  const manifest = await findExportManifest(args);
  const shortfall = manifest && manifest.format !== "binary"
    ? describeShortfall(manifest, source)
    : undefined;
  if (shortfall !== undefined) console.error(`tikv: warning: ${source.name} may lack entries: ${shortfall}`);
  const loadRun = new LoadRun(args, {
    source,
    limits,
    mapping: await parseRowMapping(args, limits.entryBytes),
  });
  try {
    await loadRun.validate();
    if (isDryRun) return await loadRun.preview(print);
    const client = await connectClient();
    try {
      return await withInterrupt((signal) => loadRun.write(client, print, signal));
    } finally {
      await client.close();
    }
  } catch (error) {
    if (error instanceof InputError) {
      throw new InputError(
        `${error.describe(source.name)}; ${loadRun.writer?.progressMessage ?? "nothing is written"}`,
      );
    }
    if (loadRun.writer?.hasStarted === true) {
      console.error(`tikv: the load failed: ${loadRun.writer.progressMessage}`);
    }
    throw error;
  } finally {
    await loadRun.close();
  }
}

interface LoadInput {
  readonly source: InputSource;
  readonly limits: SizeLimits;
  readonly mapping: RowMapping;
}

class LoadRun {
  readonly #args: CommandLine;
  readonly #source: InputSource;
  readonly #stream: RewindableStream | undefined;
  readonly #hints: FileHints;
  readonly #mapper: RowMapper;
  readonly #escapeDetector: EscapeDetector;
  readonly #validator: RowValidator;
  readonly #diagnostics = new LineDiagnostics();
  readonly #restoresTtl: boolean;
  writer: LoadWriter | undefined;

  constructor(args: CommandLine, { source, limits, mapping }: LoadInput) {
    this.#args = args;
    this.#source = source;
    this.#mapper = new RowMapper(mapping);
    // An export has only data rows, even if one looks like a header or footer.
    const isAllData = mapping.origin === "export" || args.values["all-rows"] === true;
    const onDiagnostic = isAllData ? undefined : this.#diagnostics.add.bind(this.#diagnostics);
    // Both passes decode the input. The warning comes at once, because it may explain an error.
    let hasWarned = false;
    const onWarning = (message: string): void => {
      if (!hasWarned) console.error(`tikv: warning: ${message}`);
      hasWarned = true;
    };
    this.#hints = {
      ...parseFileHints(args, mapping),
      columns: this.#mapper.columns,
      onDiagnostic,
      onWarning,
    };
    this.#escapeDetector = new EscapeDetector(mapping);
    this.#validator = new RowValidator(this.#mapper, this.#escapeDetector, { args, limits });
    this.#restoresTtl = this.#mapper.isPlain && args.values["no-ttl"] !== true &&
      args.values.ttl === undefined;
    this.#stream = source.sizeBytes === undefined ? new RewindableStream(source) : undefined;
  }

  /** The first pass: validates a whole file, or a prefix of a stream. */
  async validate(): Promise<void> {
    const [stream, validator] = [this.#stream, this.#validator];
    const source = stream === undefined ? this.#source : { ...this.#source, read: () => stream.peek() };
    let isTable = this.#hints.format === "csv" || /^[ct]sv$/.test(source.extension);
    const onLayout = (layout: TableLayout): void => {
      isTable = true;
      reportHeader(layout);
      if (this.#hints.separator === undefined) warnOfGuessedSeparator(layout, source);
    };
    const shouldStop = (): boolean =>
      stream !== undefined &&
      (validator.rowCount >= STREAM_VALIDATION_ROWS || stream.bufferedBytes >= STREAM_VALIDATION_BYTES);
    await forEachRow(
      source,
      { hints: { ...this.#hints, onLayout }, progressLabel: "checked", shouldStop },
      (row) => validator.add(row),
    );
    this.#escapeDetector.resolveDecoding();
    this.#assertTtl(this.#args.values.txn !== true);
    if (validator.rowCount > 0 || stream !== undefined) return;
    // The dump or export of an empty range is a valid backup.
    if (this.#hints.keepsEmptyRows === true || (this.#mapper.isPlain && !isTable)) {
      console.error(`(${source.name} has no rows)`);
    } else throw new InputError(source.sizeBytes === 0 ? "it is empty, expected rows" : "it has no rows");
  }

  async preview(print: Print): Promise<0> {
    const preview = new Preview();
    const shouldStop = (): boolean => (preview.isFull || this.#args.isJson) && this.#stream === undefined;
    await this.#forEachEntry({ progressLabel: "checked", shouldStop }, (entry) => {
      this.#assertTtl(this.#args.values.txn !== true);
      if (!preview.isFull) preview.add(entry);
    });
    const { rowCount } = this.#validator;
    await print(
      this.#args.isJson
        ? formatJson({ rows: rowCount })
        : `${preview}\n${plural(rowCount, "row")} can be loaded; nothing is written`,
    );
    return 0;
  }

  async write(client: Client, print: Print, signal: AbortSignal): Promise<number> {
    const args = this.#args;
    const writer = this.writer = new LoadWriter(
      createDataStore(client, args),
      getNumberOption(args, "skip-rows") ?? 0,
    );
    const ttlSeconds = getNumberOption(args, "ttl");
    let hasTtl: boolean | undefined;
    let checkedKey: Uint8Array | undefined;
    await this.#forEachEntry(
      { progressLabel: "loaded", shouldStop: () => signal.aborted },
      async ([key, value], row) => {
        // In a stream, the first unsafe raw key may appear after the validated part, so repeat the check when
        // it does.
        const keyToCheck = this.#validator.firstUnsafeKey ?? checkedKey ?? key;
        if (keyToCheck !== checkedKey) {
          checkedKey = keyToCheck;
          await checkDataMode(args, writeAccessOf(args, "raw-put", [checkedKey]));
        }
        if (this.#validator.firstTtlPosition !== undefined) {
          this.#assertTtl(
            hasTtl ??= await supportsTtl(client, args),
          );
        }
        const expiresAtMs = this.#restoresTtl ? row.expiresAtMs() : undefined;
        await writer.add({ key, value, ttlSeconds, expiresAtMs }, row.position);
      },
    );
    if (signal.aborted) {
      console.error(`tikv: stopped: ${writer.progressMessage}`);
      return EXIT_SIGINT;
    }
    await writer.flush();
    if (writer.expiredCount > 0) {
      console.error(
        `(${plural(writer.expiredCount, "row skipped: its", "rows skipped: their")} TTL has expired)`,
      );
    }
    await print(
      args.isJson
        ? formatJson({ loaded: writer.writtenCount })
        : `${plural(writer.writtenCount, "row")} loaded`,
    );
    return 0;
  }

  async close(): Promise<void> {
    await this.#stream?.close();
  }

  /** The second pass: visits every entry, and validates any rows that the first pass did not reach. */
  async #forEachEntry(
    passOptions: Omit<PassOptions, "hints">,
    visit: (entry: [key: Uint8Array, value: Uint8Array], row: FileRow) => void | Promise<void>,
  ): Promise<void> {
    const stream = this.#stream;
    const source = stream === undefined ? this.#source : { ...this.#source, read: () => stream.read() };
    let decoding = this.#escapeDetector.resolveDecoding();
    let rows = 0;
    await forEachRow(source, { ...passOptions, hints: this.#hints }, (row) => {
      if (++rows > this.#validator.rowCount) {
        this.#validator.add(row);
        const detectedDecoding = this.#escapeDetector.resolveDecoding();
        decoding ??= detectedDecoding;
        if (detectedDecoding !== undefined && detectedDecoding !== decoding) {
          throw new InputError(
            "earlier rows were read as an older dump, which cannot contain this row: pass --format dump, or " +
              "--format json --values utf8 if backslashes are literal",
            row.position,
          );
        }
      }
      return visit(this.#mapper.toEntry(row, decoding ?? "text"), row);
    });
    this.#validator.report();
    this.#diagnostics.report();
  }

  #assertTtl(isSupported: boolean): void {
    if (isSupported || !this.#restoresTtl || this.#validator.firstTtlPosition === undefined) return;
    const target = this.#args.values.txn === true ? "transactions do" : "this cluster does";
    throw new InputError(
      `the entry has a TTL, which ${target} not support: pass --no-ttl to store all entries permanently`,
      this.#validator.firstTtlPosition,
    );
  }
}

interface PassOptions {
  readonly hints: FileHints;
  readonly progressLabel: string;
  readonly shouldStop: () => boolean;
}

async function forEachRow(
  source: InputSource,
  { hints, progressLabel, shouldStop }: PassOptions,
  visit: (row: FileRow) => void | Promise<void>,
): Promise<void> {
  const progress = new Progress(progressLabel);
  // A separate function, so that no variable retains a long row while the next one is read.
  const visitAll = async (rows: readonly FileRow[]): Promise<void> => {
    for (const row of rows) {
      await visit(row);
      if (shouldStop()) return;
    }
  };
  try {
    for await (const rows of readRows(progress.track(source), hints)) {
      await visitAll(rows);
      if (shouldStop()) return;
      progress.add(rows.length);
    }
  } finally {
    progress.end();
  }
}

/** Reports the detected header line. An unambiguous header on line 1 is reported only to a terminal. */
function reportHeader({ headerLine, names, isHeaderUncertain }: TableLayout): void {
  const isFirstLineHeader = headerLine === 1 && isHeaderUncertain !== true;
  if (headerLine === undefined || (isFirstLineHeader && process.stderr.isTTY !== true)) return;
  console.error(`(using line ${headerLine} as the header: ${quoteForMessage(names.join(", "))})`);
}

/** Without a header, no column names confirm the separator. */
function warnOfGuessedSeparator(layout: TableLayout, { extension }: InputSource): void {
  const { headerLine, names, separator, otherSeparator } = layout;
  if (headerLine !== undefined || names.length === 1) return;
  const isMisnamed = extension === "tsv" && separator !== "\t";
  if (otherSeparator === undefined && !isMisnamed) return;
  const doubt = isMisnamed
    ? "the file is named .tsv"
    : `every row also contains ${JSON.stringify(otherSeparator)}`;
  console.error(
    `tikv: warning: the rows are split at ${
      JSON.stringify(separator)
    }, but ${doubt}; choose with --separator`,
  );
}

/** Batch limits, small enough for one transaction. */
const CHUNK_ROWS = 1_024;
const CHUNK_BYTES = 1 << 20;

export interface LoadedEntry extends StoredEntry {
  readonly expiresAtMs: number | undefined;
}

/** Writes entries in sequential batches, so that the last write wins for duplicate keys. */
export class LoadWriter {
  readonly #store: DataStore;
  readonly #skippedRows: number;
  #rowsToSkip: number;
  #chunk: LoadedEntry[] = [];
  #bytes = 0;
  #lastPosition: TextPosition | undefined;
  #writtenPosition: TextPosition | undefined;

  /** The number of rows whose write was acknowledged. */
  writtenCount = 0;
  /** Rows that were skipped because their TTL had expired. */
  expiredCount = 0;
  hasStarted = false;

  constructor(store: DataStore, skippedRows: number) {
    this.#store = store;
    this.#skippedRows = skippedRows;
    this.#rowsToSkip = skippedRows;
  }

  async add(entry: LoadedEntry, position: TextPosition): Promise<void> {
    if (this.#rowsToSkip-- > 0) return;
    // Write a large value in a separate transaction, so that it commits with 1PC. With 2PC, the prewrite adds
    // a lock containing the primary key, which could exceed the Raft entry size limit.
    if (entry.value.length >= CHUNK_BYTES) await this.flush();
    this.#chunk.push(entry);
    this.#bytes += entry.key.length + entry.value.length;
    this.#lastPosition = position;
    if (this.#chunk.length >= CHUNK_ROWS || this.#bytes >= CHUNK_BYTES) await this.flush();
  }

  async flush(): Promise<void> {
    if (this.#chunk.length === 0) return;
    const now = Date.now();
    const liveEntries = this.#chunk.filter(({ expiresAtMs = Infinity }) => expiresAtMs > now)
      .map(({ key, value, ttlSeconds, expiresAtMs }) => ({
        key,
        value,
        ttlSeconds: expiresAtMs === undefined ? ttlSeconds : Math.ceil((expiresAtMs - now) / 1_000),
      }));
    this.hasStarted = true;
    await this.#store.writeEntries(liveEntries);
    this.writtenCount += liveEntries.length;
    this.expiredCount += this.#chunk.length - liveEntries.length;
    this.#writtenPosition = this.#lastPosition;
    this.#chunk = [];
    this.#bytes = 0;
  }

  /** The progress so far and how to resume, for error messages. */
  get progressMessage(): string {
    if (this.#writtenPosition === undefined) {
      return this.hasStarted ? "some of the first rows may be written" : "nothing is written";
    }
    const rows = this.#skippedRows + this.writtenCount + this.expiredCount;
    return `${
      plural(this.writtenCount, "row is", "rows are")
    } written, up to line ${this.#writtenPosition.line}; ` +
      `resume with --skip-rows ${rows}`;
  }
}

export async function parseRowMapping(args: CommandLine, maxEntryBytes: number): Promise<RowMapping> {
  const columns = {
    keyColumn: getStringOption(args, "key-column"),
    keyTemplate: getStringOption(args, "key-template"),
    valueColumn: getStringOption(args, "value-column"),
  };
  const format = parseFormat(args);
  const hasFormatOptions = [format, ...Object.values(columns)].some((option) => option !== undefined);
  return {
    ...columns,
    keys: ENCODINGS.find((encoding) => encoding === args.keyEncoding),
    values: ENCODINGS.find((encoding) => encoding === args.valueEncoding),
    origin: format === "dump" || format === "export"
      ? format
      : hasFormatOptions
      ? "other"
      : await detectOrigin(args),
    allowsEmptyValues: args.values.txn !== true,
    maxEntryBytes,
  };
}

/** Returns "export" if the file has an export manifest. */
async function detectOrigin(args: CommandLine): Promise<"export" | undefined> {
  const manifest = await findExportManifest(args);
  if (manifest?.format === "binary") {
    throw new InputError(`"${args.operands[0]}" is a binary export: restore it with tikv txn import`);
  }
  return manifest === undefined ? undefined : "export";
}

async function findExportManifest(
  { operands: [path = ""] }: CommandLine,
): Promise<ExportManifest | undefined> {
  try {
    return await readExportManifest(path);
  } catch (error) {
    // FILE.info may belong to another program, or be unreadable.
    if (error instanceof InputError || (error instanceof Error && "code" in error)) return undefined;
    throw error;
  }
}

function parseFileHints(args: CommandLine, { origin }: RowMapping): Omit<FileHints, "columns"> {
  const format = parseFormat(args);
  const separatorOption = getStringOption(args, "separator");
  const separator = separatorOption === "\\t" || separatorOption === "tab" ? "\t" : separatorOption;
  if (separator !== undefined && (separator.length !== 1 || /["\r\n]/.test(separator))) {
    throw new UsageError(`--separator is "${separatorOption}", expected one character, or tab`);
  }
  const isHeaderless = args.values["no-header"] === true;
  const headerLine = getNumberOption(args, "header-line");
  if (isHeaderless && headerLine !== undefined) {
    throw new UsageError("--header-line cannot be combined with --no-header");
  }
  return {
    format: format === undefined ? undefined : FORMATS[format],
    separator: separator ?? (format === "tsv" ? "\t" : undefined),
    encoding: getStringOption(args, "encoding"),
    isUnquoted: args.values["no-quotes"] === true,
    isHeaderless,
    headerLine,
    keepsEmptyRows: origin === "export",
  };
}

function parseFormat(args: CommandLine): string | undefined {
  const format = getStringOption(args, "format")?.toLowerCase();
  if (format === undefined || Object.hasOwn(FORMATS, format)) return format;
  throw new UsageError(`--format is "${format}", expected ${Object.keys(FORMATS).join(", ")}`);
}

/** Buffers the prefix of a stream off-heap, so that it can be read twice. */
export class RewindableStream {
  readonly #chunks: AsyncIterator<Uint8Array>;
  /** Stores promises, because the first pass may stop while a read is in flight. */
  readonly #buffered: Promise<IteratorResult<Uint8Array>>[] = [];
  #isRewound = false;
  /** The number of bytes read by the first pass. */
  bufferedBytes = 0;

  constructor(source: InputSource) {
    this.#chunks = source.read()[Symbol.asyncIterator]();
  }

  /** The first pass, which may stop anywhere. */
  async *peek(): AsyncGenerator<Uint8Array, void, undefined> {
    while (!this.#isRewound) {
      const next = this.#chunks.next();
      this.#buffered.push(next);
      const { done, value } = await next;
      if (done === true) return;
      this.bufferedBytes += value.length;
      yield value;
    }
  }

  /** The second pass, from the start to the end. */
  async *read(): AsyncGenerator<Uint8Array, void, undefined> {
    this.#isRewound = true;
    for (;;) {
      const { done, value } = await (this.#buffered.shift() ?? this.#chunks.next());
      if (done === true) return;
      yield value;
    }
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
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
