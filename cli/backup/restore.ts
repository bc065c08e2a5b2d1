// SPDX-License-Identifier: Apache-2.0
// `tikv restore`: computes the state at a timestamp as a sorted stream, and writes only the entries that
// differ in the target. A restore can therefore resume without a checkpoint, and never modifies the backup.

import type { Client, Entry } from "../../mod.ts";
import { compareBytes, equalBytes, startsWith } from "../../src/bytes/compare.ts";
import { concatBytes, copyBytes, EMPTY } from "../../src/bytes/concat.ts";
import {
  ALL_KEYS,
  contains,
  covers,
  isEmptyRange,
  isPrefixInput,
  type KeyRange,
  prefixRange,
  toRange,
} from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { UsageError } from "../args/arguments.ts";
import { formatTime } from "../args/duration.ts";
import {
  type CommandLine,
  formatRange,
  getStringOption,
  loadConnectOptions,
  parseRange,
} from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { loadSizeLimits, sizeLimitError } from "../client/limits.ts";
import { escapeUnprintable, formatBytes, parseBytes } from "../formats/encoding.ts";
import { formatScope } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { InterruptedError, withShutdown } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, plural } from "../terminal/output.ts";
import { StatusLine } from "../terminal/progress.ts";
import {
  compareEntries,
  type Differences,
  formatDifferences,
  joinEntries,
  type SortedPages,
} from "../transfer/compare.ts";
import { scanWithGcBarrier } from "../transfer/held_scan.ts";
import { commitPages, type KeyWrite } from "../transfer/txn_write.ts";
import { openHistories } from "./catalog.ts";
import { UNCONFIRMED_WARNING } from "./gaps.ts";
import type { Backup, Manifest, Omission } from "./manifest.ts";
import { auxiliaryRangesOf, findOmissions, formatOmission, warnOfEnclosingIndexes } from "./omissions.ts";
import {
  chooseHistory,
  findMarginCommits,
  parseUntil,
  resolveRestorePoint,
  TSO_MARGIN_MS,
  verifyChain,
} from "./restore_point.ts";
import { RestoredState } from "./restored_state.ts";
import { STALL_TIMEOUT_MS, withRetry } from "./retrying.ts";
import { describeSpillError } from "./spill_error.ts";
import { type RestoreChain, unconfirmedWindows } from "./windows.ts";

/** Selects the backup files for `--until`, and returns a function that runs the restore. */
export async function restore(args: CommandLine): Promise<ClientCommand> {
  const restoreTarget = parseUntil(getStringOption(args, "until"));
  const [isReplace, isResume] = [args.values.replace === true, args.values.resume === true];
  if (isResume && isReplace) {
    throw new UsageError("--resume cannot be combined with --replace, which resumes by itself");
  }
  // An empty prefix usually comes from an unset shell variable.
  if (isReplace && args.values["to-prefix"] === "") {
    throw new UsageError("--replace with an empty --to-prefix would delete all other keys of the target");
  }
  const range = parseRange(args);
  if (isReplace && range !== undefined && covers(toRange(range), ALL_KEYS)) {
    throw new UsageError(
      "--replace with an empty --prefix, --start or --end would replace all keys: omit it for that",
    );
  }
  const catalog = chooseHistory(await openHistories(args), restoreTarget);
  await assertKeyspaceChosen(args, catalog.manifest);
  const point = resolveRestorePoint(catalog, restoreTarget, {
    ignoresGaps: args.values["ignore-gaps"] === true,
  });
  const restoreOptions = { args, backup: point.backup, ...parseKeyMapping(args, catalog.manifest) };
  const [skipCorrupt, isDryRun] = [args.values["skip-damaged"] === true, args.values["dry-run"] === true];
  const time = `${formatTime(point.ts)} (${point.ts})`;
  const isConfirmed =
    unconfirmedWindows(catalog.manifest, [{ fromTs: point.ts, toTs: point.ts }]).length === 0;
  return (client, print) =>
    withShutdown(async (signal) => {
      const options = { ...restoreOptions, client, signal };
      if (!isReplace && !isResume && !isDryRun) await assertEmpty(options, NOT_EMPTY_HINT);
      const run = new RestoreRun({ ...options, chain: await verifyChain(point, { skipCorrupt, signal }) });
      try {
        const summary = { timestamp: point.ts, ...await run.prepare() };
        if (summary.entries === 0 && isReplace && !isDryRun && args.values["allow-empty"] !== true) {
          const source = `${formatRange(options.source)} in ${formatScope(catalog.manifest)}`;
          await assertEmpty(
            options,
            `but the backup of ${source} is empty at this time; pass --allow-empty to delete it all`,
          );
        }
        const margin = typeof restoreTarget === "number"
          ? await findMarginCommits(point, { range: options.source, signal })
          : undefined;
        if (margin !== undefined) {
          warn(
            `${
              plural(margin.commits, "commit")
            } in the last ${TSO_MARGIN_MS} ms may have happened after this time, ` +
              `because PD's clock advances in steps: --until ${margin.excludingTs} restores the state before`,
          );
        }
        if (!isConfirmed) {
          const confirmed = catalog.manifest.snapshots.findLast(({ ts }) => ts <= point.ts);
          const hint = confirmed?.isConfirmed === true
            ? `; the last confirmed is --until ${confirmed.ts}`
            : "";
          console.error(`(no later snapshot has confirmed this time: ${UNCONFIRMED_WARNING}${hint})`);
        }
        if (isDryRun) {
          const counts = await run.preview();
          const text =
            `dry run: ${plural(summary.entries, "entry")} at ${time}: ${counts.added} would be added, ` +
            `${counts.changed} changed and ${counts.deleted} deleted`;
          await print(args.isJson ? formatJson({ ...summary, ...counts, isConfirmed, margin }) : text);
        } else {
          const counts = await run.write();
          const { added, changed, deleted } = counts;
          const text = `${plural(summary.entries, "entry")} restored to ${time}, and compared: ` +
            `${added} added, ${changed} changed and ${deleted} deleted`;
          const writes = added + changed + deleted;
          const { timestamp, entries, omitted } = summary;
          const fields = { timestamp, entries, writes, omitted, isConfirmed, ...counts, margin };
          await print(args.isJson ? formatJson(fields) : text);
        }
        return 0;
      } catch (error) {
        const reason = describeSpillError(error);
        throw reason === undefined ? error : new Error(`The restore ${reason}`, { cause: error });
      } finally {
        run.close();
      }
    });
}

/**
 * Requires `--keyspace` for a backup of a non-default keyspace; otherwise `--replace` would delete the data
 * in DEFAULT.
 */
async function assertKeyspaceChosen(args: CommandLine, { keyspace = "DEFAULT" }: Manifest): Promise<void> {
  const target = await loadConnectOptions(args);
  if (keyspace === "DEFAULT" || target.keyspace !== undefined || target.apiVersion !== 2) return;
  throw new UsageError(
    `"${args.operands[0]}" is a backup of keyspace "${keyspace}": pass --keyspace with this name or another`,
  );
}

interface RestoreKeyMapping {
  readonly source: KeyRange;
  readonly target: KeyRange;
  /** Maps a backup key to its target key. */
  rewriteKey(key: Uint8Array): Uint8Array;
}

function parseKeyMapping(args: CommandLine, manifest: Manifest): RestoreKeyMapping {
  const input = parseRange(args);
  const source = toRange(input ?? manifest.range);
  if (isEmptyRange(source) || !covers(manifest.range, source)) {
    throw new InputError(
      `Cannot restore ${formatRange(source)}: the backup has ${formatRange(manifest.range)}`,
    );
  }
  const text = getStringOption(args, "to-prefix");
  if (text === undefined) return { source, target: source, rewriteKey: (key) => key };
  const sourcePrefix = input !== undefined && isPrefixInput(input) ? toBytes(input.prefix) : manifest.prefix;
  const targetPrefix = parseBytes(text, args.keyEncoding);
  const stripPrefix = (key: Uint8Array): Uint8Array =>
    startsWith(key, sourcePrefix) ? key.subarray(sourcePrefix.length) : EMPTY;
  return {
    source,
    target: prefixRange(targetPrefix, { start: stripPrefix(source.start), end: stripPrefix(source.end) }),
    rewriteKey: (key) => concatBytes(targetPrefix, stripPrefix(key)),
  };
}

interface RunOptions extends RestoreKeyMapping {
  readonly client: Client;
  readonly args: CommandLine;
  readonly backup: Backup;
  readonly chain: RestoreChain;
  readonly signal: AbortSignal;
}

async function assertEmpty(
  { client, args, target, signal }: Omit<RunOptions, "chain">,
  hint: string,
): Promise<void> {
  const startedAt = performance.now();
  const [key] = await retryRestore(
    async () => await (await client.snapshot()).scanKeys(target, { limit: 1, signal }).toArray(),
    { signal, progressAt: () => startedAt },
  );
  if (key === undefined) return;
  throw new InputError(
    `Nothing is written: the target range has data, such as ${formatBytes(key, args.keyEncoding)}, ${hint}`,
  );
}

function retryRestore<T>(
  work: () => Promise<T>,
  { signal, progressAt }: { readonly signal: AbortSignal; readonly progressAt: () => number },
): Promise<T> {
  const hasExpired = (): boolean => performance.now() - progressAt() >= STALL_TIMEOUT_MS;
  return withRetry(work, { operationName: "the restore", signal, hasExpired });
}

type ChangeCounts = Record<"added" | "changed" | "deleted", number>;

class RestoreRun {
  readonly #options: RunOptions;
  readonly #state: RestoredState;
  /**
   * The kinds of auxiliary keys (such as indexes) that are not restored: missing from the backup, or out of
   * range.
   */
  readonly #omissions: Set<Omission>;
  #entryCount: number | undefined;
  readonly #counts: ChangeCounts = { added: 0, changed: 0, deleted: 0 };
  /** The last key in `#counts`. After an outage, the writes up to it may be repeated. */
  #countedKey: Uint8Array = EMPTY;
  #progressAt = performance.now();

  constructor(options: RunOptions) {
    const { backup, chain, source: range, signal } = options;
    const auxiliaryRanges = auxiliaryRangesOf(range);
    const onSkipped = (key: Uint8Array): void => {
      for (const [kind, auxiliaryRange] of auxiliaryRanges) {
        if (contains(auxiliaryRange, key)) this.#omissions.add(kind);
      }
    };
    this.#options = options;
    this.#omissions = new Set(backup.manifest.omitted);
    this.#state = new RestoredState(backup, { chain, range, signal, onSkipped });
  }

  /** Computes and validates the restored state, without writing to the target. */
  async prepare(): Promise<{ readonly entries: number; readonly omitted: readonly Omission[] }> {
    const { client, source, target, signal } = this.#options;
    await this.#state.load();
    const entries = this.#entryCount = await this.#checkKeys();
    const hasNewPrefix = !equalBytes(source.start, target.start);
    // Indexes that exist in the target will be stale after the restore.
    const staleKinds = await findOmissions(client, target, { signal });
    for (const kind of staleKinds) warn(formatOmission(kind, { range: target, action: "restored" }));
    await warnOfEnclosingIndexes(client, target, { action: "restored", signal });
    for (const kind of this.#omissions) {
      const text = formatOmission(kind, { range: source, action: "restored" });
      // Informational only: index keys are not valid under a different prefix.
      if (hasNewPrefix) console.error(`(${escapeUnprintable(text)})`);
      else if (!staleKinds.includes(kind)) warn(text);
    }
    return { entries, omitted: [...this.#omissions] };
  }

  /** Counts the changes that `--replace` would make. */
  async preview(): Promise<ChangeCounts> {
    const { values: { replace, resume } } = this.#options.args;
    const differences = await this.#compare("inspected");
    const count = (kind: "missing" | "changed" | "extra"): number => differences.get(kind)?.count ?? 0;
    const [added, changed, deleted] = [count("missing"), count("changed"), count("extra")];
    if (replace !== true && (changed + deleted > 0 || (resume !== true && added !== this.#entryCount))) {
      console.error("(the target range has data, so this restore needs --replace)");
    }
    return { added, changed, deleted };
  }

  close(): void {
    this.#state.close();
  }

  async *#expectedPages(progressLabel: string): SortedPages {
    const { rewriteKey, signal } = this.#options;
    const status = new StatusLine();
    let count = 0;
    try {
      for await (const page of this.#state.pages()) {
        signal.throwIfAborted();
        yield page.map(({ key, value }): Entry => ({ key: rewriteKey(key), value }));
        count += page.length;
        status.show(
          this.#entryCount === undefined
            ? `${progressLabel}: ${plural(count, "entry")}`
            : `${progressLabel}: ${count} of ${plural(this.#entryCount, "entry")}`,
        );
      }
    } finally {
      status.end();
    }
  }

  #compare(progressLabel: string): Promise<Differences> {
    return this.#retry(() => compareEntries(this.#expectedPages(progressLabel), this.#actualPages()));
  }

  /** Waits through an outage. Every step can be repeated, because it starts from the target's current data. */
  #retry<T>(work: () => Promise<T>): Promise<T> {
    this.#progressAt = performance.now();
    return retryRestore(work, { signal: this.#options.signal, progressAt: () => this.#progressAt });
  }

  #actualPages(): SortedPages {
    const { client, target, signal } = this.#options;
    return scanWithGcBarrier(client, target, { signal });
  }

  /** Validates the rewritten keys, which may be empty or too long. Returns the entry count. */
  async #checkKeys(): Promise<number> {
    const limits = await loadSizeLimits(this.#options.args);
    let entries = 0;
    for await (const page of this.#expectedPages("checked")) {
      for (const { key } of page) {
        const validationError = key.length === 0
          ? "a key would be empty"
          : sizeLimitError([key, EMPTY], limits);
        if (validationError === undefined) continue;
        throw new InputError(
          `Nothing is written: ${validationError}: "${formatBytes(key.subarray(0, 60), "typed")}"`,
        );
      }
      entries += page.length;
    }
    return entries;
  }

  /** Throws unless the target is a subset of the restored state, so that resuming only adds entries. */
  async #assertTargetIsSubset(): Promise<void> {
    const differences = await this.#compare("inspected");
    differences.delete("missing");
    if (differences.size === 0) return;
    throw new InputError(
      `Nothing is written: the target is not a partial restore of this timestamp: ${
        formatDifferences(differences)
      }; ` +
        "pass the --until of the interrupted restore, or --replace to overwrite and delete",
    );
  }

  /** Restores and verifies the target. */
  async write(): Promise<ChangeCounts> {
    const { client, args, chain: { toTs }, signal } = this.#options;
    if (args.values.resume === true) await this.#assertTargetIsSubset();
    const resume = `resume with --until ${toTs} ${args.values.replace === true ? "--replace" : "--resume"}`;
    console.error(
      `(restoring ${plural(this.#entryCount ?? 0, "entry")} of ${
        formatTime(toTs)
      }; if interrupted, ${resume})`,
    );
    try {
      await this.#retry(async () => {
        for await (const _ of commitPages(client, this.#diffWrites(), { signal })) {
          this.#progressAt = performance.now();
        }
      });
      const differences = await this.#compare("compared");
      if (differences.size === 0) return this.#counts;
      throw new Error(
        `The target differs from the backup: ${formatDifferences(differences)}; ${CONCURRENT_WRITE_MESSAGE}`,
      );
    } catch (error) {
      const resumeHint = `the target is partly restored; ${resume}`;
      if (error instanceof InterruptedError) {
        throw new InterruptedError(`stopped: ${resumeHint}`, error.exitCode);
      }
      console.error(`tikv: the restore failed: ${resumeHint}`);
      throw error;
    }
  }

  /**
   * Yields the writes that bring the target to the restored state. Keys and values are copied, because
   * subarrays would retain their whole pages.
   */
  async *#diffWrites(): AsyncGenerator<readonly KeyWrite[], void, undefined> {
    const { args } = this.#options;
    for await (const pairs of joinEntries(this.#expectedPages("restored"), this.#actualPages())) {
      yield pairs.flatMap(([expected, actual]): KeyWrite[] => {
        if (expected !== undefined && actual !== undefined && equalBytes(expected.value, actual.value)) {
          return [];
        }
        if (actual !== undefined && args.values.replace !== true) {
          throw new Error(
            `The target has ${formatBytes(actual.key, args.keyEncoding)}: ${CONCURRENT_WRITE_MESSAGE}`,
          );
        }
        const key = copyBytes(expected === undefined ? actual.key : expected.key);
        if (compareBytes(key, this.#countedKey) > 0) {
          this.#counts[expected === undefined ? "deleted" : actual === undefined ? "added" : "changed"]++;
          this.#countedKey = key;
        }
        return [{ key, value: expected && copyBytes(expected.value) }];
      });
    }
  }
}

const NOT_EMPTY_HINT = "so pass --to-prefix to restore elsewhere, --replace to overwrite and delete it, " +
  "or --resume after an interrupted restore";
const CONCURRENT_WRITE_MESSAGE = "another client wrote to the range during the restore";
