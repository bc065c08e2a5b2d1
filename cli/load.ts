// SPDX-License-Identifier: Apache-2.0
// `tikv load`: writes the rows of a file. A file is read twice, and fully validated before the first write.
// Of a stream, only the start is validated in advance; if a later row is invalid, the error reports what was
// written and how to resume.

import process from "node:process";
import type { Client } from "../mod.ts";
import { UsageError } from "./arguments.ts";
import { checkDataMode, writeOf } from "./data_mode.ts";
import { quoted } from "./encoding.ts";
import { RowMapper, type RowMapping } from "./entries.ts";
import { EscapeDetector } from "./escape_clues.ts";
import { InputError, type InputSource, sourceOf } from "./input.ts";
import { INTERRUPTED, withInterrupt } from "./interrupt.ts";
import { limitsOf, Preview, RowValidator, type SizeLimits } from "./load_check.ts";
import { hintsOf, mappingOf } from "./load_options.ts";
import { LoadWriter } from "./load_writer.ts";
import { LineNotes } from "./non_data.ts";
import { type CommandLine, numberOf, pdAddressesOf, textOf } from "./options.ts";
import { json, type Print } from "./output.ts";
import { Progress } from "./progress.ts";
import { Rewindable } from "./rewindable.ts";
import { type FileHints, type FileRow, rowsOf } from "./rows.ts";
import { storeOf } from "./store.ts";
import type { TableLayout } from "./table_form.ts";
import { supportsTtl } from "./ttl_support.ts";

/** How much of a stream is validated before its first row is written. */
const ROWS_AHEAD = 10_000;
const BYTES_AHEAD = 16 << 20;

/** Writes the rows of a file; `connectClient` is called once they are validated. */
export async function load(
  line: CommandLine,
  connectClient: () => Promise<Client>,
  print: Print,
): Promise<number> {
  if (line.values.txn === true && textOf(line, "ttl") !== undefined) {
    throw new UsageError("--ttl cannot be combined with --txn");
  }
  const isDry = line.values["dry-run"] === true;
  // Fail on a missing PD address before reading a large file.
  if (!isDry) pdAddressesOf(line);
  const limits = await limitsOf(line);
  const source = await sourceOf(line.operands[0] ?? "");
  const job = new Load(line, { source, limits, plan: await mappingOf(line, limits.entryBytes) });
  try {
    await job.validate();
    if (isDry) return await job.preview(print);
    const client = await connectClient();
    try {
      return await withInterrupt((signal) => job.write(client, print, signal));
    } finally {
      await client.close();
    }
  } catch (error) {
    if (error instanceof InputError) {
      throw new InputError(`${error.describe(source.name)}; ${job.writer?.state ?? "nothing is written"}`);
    }
    if (job.writer?.hasStarted === true) console.error(`tikv: the load failed: ${job.writer.state}`);
    throw error;
  } finally {
    await job.close();
  }
}

interface LoadInput {
  readonly source: InputSource;
  readonly limits: SizeLimits;
  readonly plan: RowMapping;
}

class Load {
  readonly #line: CommandLine;
  readonly #source: InputSource;
  readonly #stream: Rewindable | undefined;
  readonly #hints: FileHints;
  readonly #mapper: RowMapper;
  readonly #escapes: EscapeDetector;
  readonly #check: RowValidator;
  readonly #notes = new LineNotes();
  readonly #restoresTtl: boolean;
  writer: LoadWriter | undefined;

  constructor(line: CommandLine, { source, limits, plan }: LoadInput) {
    this.#line = line;
    this.#source = source;
    this.#mapper = new RowMapper(plan);
    // Any key can occur in an export.
    const isAllData = plan.origin === "export" || line.values["all-rows"] === true;
    const onNote = isAllData ? undefined : this.#notes.add.bind(this.#notes);
    this.#hints = { ...hintsOf(line, plan), columns: this.#mapper.columns, onNote };
    this.#escapes = new EscapeDetector(plan);
    this.#check = new RowValidator(this.#mapper, this.#escapes, { line, limits });
    this.#restoresTtl = this.#mapper.isPlain && line.values["no-ttl"] !== true &&
      line.values.ttl === undefined;
    this.#stream = source.bytes === undefined ? new Rewindable(source) : undefined;
  }

  /** The first pass: all of a file, or the start of a stream. */
  async validate(): Promise<void> {
    const [stream, check] = [this.#stream, this.#check];
    const source = stream === undefined ? this.#source : { ...this.#source, read: () => stream.peek() };
    let isTable = this.#hints.format === "csv" || /^[ct]sv$/.test(source.extension);
    const onTable = (form: TableLayout): void => {
      isTable = true;
      reportHeader(form);
    };
    const shouldStop = (): boolean =>
      stream !== undefined && (check.rows >= ROWS_AHEAD || stream.bufferedBytes >= BYTES_AHEAD);
    await eachRow(
      source,
      { hints: { ...this.#hints, onTable }, verb: "checked", shouldStop },
      (row) => check.add(row),
    );
    this.#escapes.decide();
    this.#assertTtl(this.#line.values.txn !== true);
    if (check.rows > 0 || stream !== undefined) return;
    // The dump or export of an empty range is a valid backup.
    if (this.#hints.keepsEmptyRows === true || (this.#mapper.isPlain && !isTable)) {
      console.error(`(${source.name} has no rows)`);
    } else throw new InputError(source.bytes === 0 ? "it is empty, expected rows" : "it has no rows");
  }

  async preview(print: Print): Promise<0> {
    const preview = new Preview();
    const shouldStop = (): boolean => (preview.isFull || this.#line.isJson) && this.#stream === undefined;
    await this.#eachEntry({ verb: "checked", shouldStop }, (entry) => {
      this.#assertTtl(this.#line.values.txn !== true);
      if (!preview.isFull) preview.add(entry);
    });
    const { rows } = this.#check;
    await print(
      this.#line.isJson ? json({ rows }) : `${preview}\n${rows} rows can be loaded; nothing is written`,
    );
    return 0;
  }

  async write(client: Client, print: Print, signal: AbortSignal): Promise<number> {
    const line = this.#line;
    const writer = this.writer = new LoadWriter(storeOf(client, line), numberOf(line, "skip-rows") ?? 0);
    const ttlSeconds = numberOf(line, "ttl");
    let hasTtl: boolean | undefined;
    let checkedKey: Uint8Array | undefined;
    await this.#eachEntry({ verb: "loaded", shouldStop: () => signal.aborted }, async ([key, value], row) => {
      // A stream can have its first hazardous key after the part that was validated.
      const keyToCheck = this.#check.hazardousKey ?? checkedKey ?? key;
      if (keyToCheck !== checkedKey) {
        checkedKey = keyToCheck;
        await checkDataMode(line, writeOf(line, "raw-put", [checkedKey]));
      }
      if (this.#check.firstTtl !== undefined) this.#assertTtl(hasTtl ??= await supportsTtl(client, line));
      const expiresAtMs = this.#restoresTtl ? row.expiresAtMs() : undefined;
      await writer.add({ key, value, ttlSeconds, expiresAtMs }, row.position);
    });
    if (signal.aborted) {
      console.error(`tikv: stopped: ${writer.state}`);
      return INTERRUPTED;
    }
    await writer.flush();
    if (writer.expired > 0) console.error(`(${writer.expired} rows skipped: their TTL has expired)`);
    await print(line.isJson ? json({ loaded: writer.written }) : `${writer.written} rows loaded`);
    return 0;
  }

  async close(): Promise<void> {
    await this.#stream?.close();
  }

  /** The second pass. It validates the rows that the first one did not reach. */
  async #eachEntry(
    pass: Omit<Pass, "hints">,
    use: (entry: [key: Uint8Array, value: Uint8Array], row: FileRow) => void | Promise<void>,
  ): Promise<void> {
    const stream = this.#stream;
    const source = stream === undefined ? this.#source : { ...this.#source, read: () => stream.read() };
    let decoding = this.#escapes.decide();
    let rows = 0;
    await eachRow(source, { ...pass, hints: this.#hints }, (row) => {
      if (++rows > this.#check.rows) {
        this.#check.add(row);
        const decided = this.#escapes.decide();
        decoding ??= decided;
        if (decided !== undefined && decided !== decoding) {
          throw new InputError(
            "earlier rows were read as an older dump, which cannot contain this row: pass --format dump, or " +
              "--format json --values utf8 if backslashes are literal",
            row.position,
          );
        }
      }
      return use(this.#mapper.entryOf(row, decoding ?? "text"), row);
    });
    this.#check.report();
    this.#notes.report();
  }

  #assertTtl(isSupported: boolean): void {
    if (isSupported || !this.#restoresTtl || this.#check.firstTtl === undefined) return;
    const target = this.#line.values.txn === true ? "transactions do" : "this cluster does";
    throw new InputError(
      `the entry has a TTL, which ${target} not support: pass --no-ttl to store all entries permanently`,
      this.#check.firstTtl,
    );
  }
}

interface Pass {
  readonly hints: FileHints;
  /** For the progress line. */
  readonly verb: string;
  readonly shouldStop: () => boolean;
}

async function eachRow(
  source: InputSource,
  { hints, verb, shouldStop }: Pass,
  use: (row: FileRow) => void | Promise<void>,
): Promise<void> {
  const progress = new Progress(verb);
  // A separate function, so that no variable retains a long row while the next one is read.
  const useAll = async (rows: readonly FileRow[]): Promise<void> => {
    for (const row of rows) {
      await use(row);
      if (shouldStop()) return;
    }
  };
  try {
    for await (const rows of rowsOf(progress.watch(source), hints)) {
      await useAll(rows);
      if (shouldStop()) return;
      progress.add(rows.length);
    }
  } finally {
    progress.end();
  }
}

/** Omits the note in the ordinary case, a header on line 1, unless stderr is a terminal. */
function reportHeader({ headerLine, names, isHeaderUncertain }: TableLayout): void {
  const isOrdinary = headerLine === 1 && isHeaderUncertain !== true;
  if (headerLine === undefined || (isOrdinary && process.stderr.isTTY !== true)) return;
  console.error(`(using line ${headerLine} as the header: ${quoted(names.join(", "))})`);
}
