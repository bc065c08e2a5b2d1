// SPDX-License-Identifier: Apache-2.0
// `tikv restore`: computes the state at a timestamp as a sorted stream, and writes what the target lacks of it. The
// target is thus its own checkpoint, and the backup directory is only read.

import type { Client, Entry } from "../../mod.ts";
import { equalBytes, startsWith } from "../../src/bytes/compare.ts";
import { concatBytes, copyBytes, EMPTY } from "../../src/bytes/concat.ts";
import {
  covers,
  isEmptyRange,
  isPrefixInput,
  type KeyRange,
  toRange,
  underPrefix,
} from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { UsageError } from "../arguments.ts";
import { compareEntries, joinEntries, type Pages, showDifferences } from "../compare.ts";
import { showMoment } from "../duration.ts";
import { parseBytes, showBytes } from "../encoding.ts";
import { heldScan } from "../held_scan.ts";
import { InputError } from "../input.ts";
import { InterruptedError, withShutdown } from "../interrupt.ts";
import { faultOf, limitsOf } from "../load_check.ts";
import { type CommandLine, connectOptionsOf, textOf } from "../options.ts";
import { json } from "../output.ts";
import { Status } from "../progress.ts";
import { rangeOf, showRange } from "../range.ts";
import { commitPages, type Write } from "../txn_write.ts";
import type { ClientWork } from "../work.ts";
import type { Backup } from "./files.ts";
import { warnOfIndexes } from "./indexes.ts";
import { intactChain } from "./intact_chain.ts";
import { type Manifest, readManifest } from "./manifest.ts";
import { RestoredState } from "./restored_state.ts";
import { parseUntil, timestampFor } from "./until.ts";
import { type Chain, chainTo, gapsOf, showWindows, windowsOf } from "./windows.ts";

/** Selects the files for `--until`, and returns the work that restores them. */
export async function restore(line: CommandLine): Promise<ClientWork> {
  const [directory = ""] = line.operands;
  const until = parseUntil(textOf(line, "until"));
  if (line.values.resume === true && line.values.replace === true) {
    throw new UsageError("--resume cannot be combined with --replace, which resumes by itself");
  }
  // As from an unset shell variable.
  if (line.values["to-prefix"] === "" && line.values.replace === true) {
    throw new UsageError("--replace with an empty --to-prefix would delete all other keys of the target");
  }
  const manifest = await readManifest(directory);
  await assertKeyspaceChosen(line, manifest);
  const windows = windowsOf(manifest);
  if (windows.length === 0) {
    throw new InputError(`"${directory}" has no complete snapshot yet: rerun tikv backup`);
  }
  const ts = timestampFor(until, manifest);
  const chain = chainTo(manifest, ts);
  if (chain === undefined) {
    const where = gapsOf(manifest).some(({ fromTs, toTs }) => fromTs < ts && ts <= toTs)
      ? "in a gap of"
      : "outside";
    throw new InputError(`${showMoment(ts)} is ${where} the backup, which covers ${showWindows(windows)}`);
  }
  const job = { line, backup: { directory, manifest }, ...mappingOf(line, manifest) };
  const skipsDamaged = line.values["skip-damaged"] === true;
  return async (client, print) => {
    const counts = await withShutdown(async (signal) => {
      const options = { ...job, client, signal };
      if (line.values.replace !== true && line.values.resume !== true) await assertEmpty(options);
      const intact = await intactChain(job.backup, chain, { skipsDamaged, signal });
      return await new RestoreRun({ ...options, chain: intact }).run();
    });
    await print(
      line.isJson
        ? json({ timestamp: ts, ...counts })
        : `${counts.entries} entries restored to ${showMoment(ts)} (${ts}), and compared`,
    );
    return 0;
  };
}

/** A forgotten `--keyspace` must not select DEFAULT, whose data `--replace` would delete. */
async function assertKeyspaceChosen(line: CommandLine, { keyspace = "DEFAULT" }: Manifest): Promise<void> {
  const target = await connectOptionsOf(line);
  if (keyspace === "DEFAULT" || target.keyspace !== undefined || target.apiVersion !== 2) return;
  throw new UsageError(
    `"${line.operands[0]}" is a backup of keyspace "${keyspace}": pass --keyspace with this name or another`,
  );
}

interface Mapping {
  readonly source: KeyRange;
  readonly target: KeyRange;
  /** Maps a key of the backup to the target's. */
  rename(key: Uint8Array): Uint8Array;
}

function mappingOf(line: CommandLine, manifest: Manifest): Mapping {
  const input = rangeOf(line);
  const source = toRange(input ?? manifest.range);
  if (isEmptyRange(source) || !covers(manifest.range, source)) {
    throw new InputError(`Cannot restore ${showRange(source)}: the backup has ${showRange(manifest.range)}`);
  }
  const text = textOf(line, "to-prefix");
  if (text === undefined) return { source, target: source, rename: (key) => key };
  const from = input !== undefined && isPrefixInput(input) ? toBytes(input.prefix) : manifest.prefix;
  const to = parseBytes(text, line.keys);
  const rest = (key: Uint8Array): Uint8Array => startsWith(key, from) ? key.subarray(from.length) : EMPTY;
  return {
    source,
    target: underPrefix(to, { start: rest(source.start), end: rest(source.end) }),
    rename: (key) => concatBytes(to, rest(key)),
  };
}

interface RunOptions extends Mapping {
  readonly client: Client;
  readonly line: CommandLine;
  readonly backup: Backup;
  readonly chain: Chain;
  readonly signal: AbortSignal;
}

async function assertEmpty({ client, line, target, signal }: Omit<RunOptions, "chain">): Promise<void> {
  for await (const key of (await client.snapshot()).scanKeys(target, { limit: 1, signal })) {
    throw new InputError(
      `Nothing is written: the target range has data, such as ${
        showBytes(key, line.keys)
      }; pass --to-prefix to ` +
        "restore elsewhere, --replace to overwrite and delete it, or --resume after an interrupted restore",
    );
  }
}

class RestoreRun {
  readonly #options: RunOptions;
  readonly #state: RestoredState;
  #entries: number | undefined;

  constructor(options: RunOptions) {
    this.#options = options;
    this.#state = new RestoredState(options.backup, { chain: options.chain, range: options.source });
  }

  /** Returns the number of entries in the restored state, and of the puts and deletes that it took. */
  async run(): Promise<{ readonly entries: number; readonly writes: number }> {
    const { client, line, target, signal } = this.#options;
    try {
      await this.#state.load(signal);
      const entries = this.#entries = await this.#checkKeys();
      if (line.values.resume === true) await this.#assertPartial();
      await warnOfIndexes(client, target, "are not restored: restore them too, or call reindex()");
      return { entries, writes: await this.#write() };
    } finally {
      this.#state.close();
    }
  }

  /** One pass over the entries that the target must have. */
  async *#expected(step: string): Pages {
    const { rename, signal } = this.#options;
    const status = new Status();
    let count = 0;
    try {
      for await (const page of this.#state.pages()) {
        signal.throwIfAborted();
        yield page.map(({ key, value }): Entry => ({ key: rename(key), value }));
        count += page.length;
        status.show(`${step}: ${count}${this.#entries === undefined ? "" : ` of ${this.#entries}`} entries`);
      }
    } finally {
      status.end();
    }
  }

  #actual(): Pages {
    const { client, target, signal } = this.#options;
    return heldScan(client, target, { signal });
  }

  /** Another prefix or keyspace can make a key invalid. Returns the number of entries. */
  async #checkKeys(): Promise<number> {
    const limits = await limitsOf(this.#options.line);
    let entries = 0;
    for await (const page of this.#expected("checked")) {
      for (const { key } of page) {
        const fault = key.length === 0 ? "a key would be empty" : faultOf([key, EMPTY], limits);
        if (fault === undefined) continue;
        throw new InputError(`Nothing is written: ${fault}: "${showBytes(key.subarray(0, 60), "typed")}"`);
      }
      entries += page.length;
    }
    return entries;
  }

  /** Resuming only adds entries, so it cannot lose data. */
  async #assertPartial(): Promise<void> {
    const differences = await compareEntries(this.#expected("inspected"), this.#actual());
    differences.delete("missing");
    if (differences.size === 0) return;
    throw new InputError(
      `Nothing is written: the target is not a partial restore of this timestamp: ${
        showDifferences(differences)
      }; ` +
        "pass the --until of the interrupted restore, or --replace to overwrite and delete",
    );
  }

  async #write(): Promise<number> {
    const { client, line, chain: { toTs }, signal } = this.#options;
    const resume = `resume with --until ${toTs} ${line.values.replace === true ? "--replace" : "--resume"}`;
    console.error(`(restoring ${this.#entries} entries of ${showMoment(toTs)}; if interrupted, ${resume})`);
    let writes = 0;
    try {
      for await (const count of commitPages(client, this.#differences(), { signal })) writes += count;
      const differences = await compareEntries(this.#expected("compared"), this.#actual());
      if (differences.size === 0) return writes;
      throw new Error(
        `The target differs from the backup: ${showDifferences(differences)}; ${FOREIGN_WRITE}`,
      );
    } catch (error) {
      const state = `the target is partly restored; ${resume}`;
      if (error instanceof InterruptedError) throw new InterruptedError(`stopped: ${state}`, error.exitCode);
      console.error(`tikv: the restore failed: ${state}`);
      throw error;
    }
  }

  /** The writes are copies: a sparse batch of views would keep many pages in memory. */
  async *#differences(): AsyncGenerator<readonly Write[], void, undefined> {
    const { line } = this.#options;
    for await (const pairs of joinEntries(this.#expected("restored"), this.#actual())) {
      yield pairs.flatMap(([wanted, found]): Write[] => {
        if (wanted !== undefined && found !== undefined && equalBytes(wanted.value, found.value)) return [];
        if (found !== undefined && line.values.replace !== true) {
          throw new Error(`The target has ${showBytes(found.key, line.keys)}: ${FOREIGN_WRITE}`);
        }
        if (wanted === undefined) return [{ key: copyBytes(found.key), value: undefined }];
        return [{ key: copyBytes(wanted.key), value: copyBytes(wanted.value) }];
      });
    }
  }
}

const FOREIGN_WRITE = "another client wrote to the range during the restore";
