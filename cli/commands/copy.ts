// SPDX-License-Identifier: Apache-2.0
// `tikv copy`: replicates a transactional range to another cluster or keyspace.

import { rm, writeFile } from "node:fs/promises";
import {
  type Client,
  connect,
  type GcBarrierHandle,
  keyAfter,
  KeyMap,
  TikvError,
  type Timestamp,
} from "../../mod.ts";
import { crc64 } from "../../src/bytes/crc64.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import { contains, type KeyRange, toRange } from "../../src/bytes/key_range.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { LazyIterator } from "../../src/changes/lazy_iterator.ts";
import { splitTikvUrl } from "../../src/client/url.ts";
import { NULL_KEYSPACE_ID } from "../../src/codec/keyspace.ts";
import { UsageError } from "../args/arguments.ts";
import { formatDuration, formatTime, getDurationOption } from "../args/duration.ts";
import { type CommandLine, getStringOption, loadConnectOptions, parseRange } from "../args/options.ts";
import { openFeed } from "../backup/backup_run.ts";
import { warnOfOmissions } from "../backup/omissions.ts";
import type { ClientCommand } from "../client/connect.ts";
import { assertTransactionalRange, checkDataMode } from "../client/data_mode.ts";
import { formatBytes } from "../formats/encoding.ts";
import { addToChecksum } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { InterruptedError, withShutdown } from "../terminal/interrupt.ts";
import { formatJson, plural, type Print } from "../terminal/output.ts";
import { StatusLine } from "../terminal/progress.ts";
import { compareEntries, formatDifferences, type SortedPages } from "../transfer/compare.ts";
import { readIfExists, replaceFile, spillDirectory } from "../transfer/files.ts";
import { scanWithGcBarrier } from "../transfer/held_scan.ts";
import { commitWrites, splitIntoChunks } from "../transfer/txn_write.ts";

/** Copies a snapshot, catches up, compares both sides, then follows the source unless `--once`. */
export function copy(args: CommandLine): ClientCommand {
  const targetAddress = getStringOption(args, "to");
  if (targetAddress === undefined) {
    throw new UsageError("copy needs --to HOST:PORT, the PD address of the target");
  }
  const barrierTtlMs = getDurationOption(args, "keep") ?? DEFAULT_BARRIER_TTL_MS;
  if (barrierTtlMs > MAX_BARRIER_TTL_MS) throw new UsageError("--keep is limited to 24d");
  return async (source, print) => {
    const target = await connect(targetAddress, {
      ...await loadTargetOptions(args, targetAddress),
      dataMode: "txn",
    });
    try {
      const range = toRange(parseRange(args) ?? {});
      const bounds = [range.start, range.end].map((key) => formatBytes(key, "escaped")).join('" to "');
      const [sourceLabel, targetLabel] = [clusterLabelOf(source), clusterLabelOf(target)];
      if (sourceLabel === targetLabel) {
        throw new InputError(
          `source and target are the same, cluster ${sourceLabel}: nothing is copied ` +
            "(of two playgrounds, start one with --cluster-id 2)",
        );
      }
      const what = `"${bounds}" from cluster ${sourceLabel} to ${targetLabel}`;
      return await new CopyJob({ args, source, target, range, what, barrierTtlMs, print }).run();
    } finally {
      await target.close();
    }
  };
}

/** The cluster and keyspace IDs. The format is fixed: it is part of the state file and barrier name. */
function clusterLabelOf({ clusterId, pd }: Client): string {
  const { keyspaceId } = pd.gcSteps.scope;
  return keyspaceId === NULL_KEYSPACE_ID ? `${clusterId}` : `${clusterId} keyspace ${keyspaceId}`;
}

/** The source's connect options, except that a keyspace in the target URL takes precedence. */
async function loadTargetOptions(
  args: CommandLine,
  targetAddress: string,
): Promise<Parameters<typeof connect>[1]> {
  const { keyspace, ...options } = await loadConnectOptions(args);
  return splitTikvUrl(targetAddress).keyspace !== undefined ? options : { ...options, keyspace };
}

/** The command line with `--pd` set to the target. */
async function createTargetArgs(args: CommandLine): Promise<CommandLine> {
  const pd = getStringOption(args, "to") ?? "";
  const { keyspace } = await loadConnectOptions(args);
  return { ...args, values: { ...args.values, pd, ...keyspace === undefined ? {} : { keyspace } } };
}

interface CopyOptions {
  readonly args: CommandLine;
  readonly source: Client;
  readonly target: Client;
  readonly range: KeyRange;
  readonly what: string;
  readonly barrierTtlMs: number;
  readonly print: Print;
}

class CopyJob {
  readonly #options: CopyOptions;
  readonly #status = new StatusLine();
  readonly #path: string | undefined;
  #state: CopyState | undefined;
  #gcBarrier: GcBarrierHandle | undefined;
  #savedAt = 0;

  constructor(options: CopyOptions) {
    this.#options = options;
    this.#path = getStringOption(options.args, "state");
  }

  async run(): Promise<number> {
    const { what } = this.#options;
    this.#state = this.#path === undefined ? undefined : await readCopyState(this.#path, what);
    if (this.#path !== undefined) await assertWritable(this.#path);
    try {
      const exitCode = await withShutdown((signal) => this.#run(signal));
      if (this.#path === undefined) return exitCode;
      if (exitCode === EXIT_DIFFERENT) {
        console.error(
          `(resuming does not repair the target: correct those keys, or remove "${this.#path}" and start over ` +
            "with --replace)",
        );
      }
      console.error(`(${await this.#suspend()})`);
      return exitCode;
    } catch (error) {
      const hint = this.#isPastSafePoint(error)
        ? `GC has passed the checkpoint: remove "${this.#path}" and start over with --replace`
        : await this.#suspend();
      if (error instanceof InterruptedError) throw new InterruptedError(`stopped: ${hint}`, error.exitCode);
      console.error(`tikv: the copy failed: ${hint}`);
      throw error;
    } finally {
      this.#status.end();
    }
  }

  /** Whether GC has passed the checkpoint, so that resuming would fail too. */
  #isPastSafePoint(error: unknown): boolean {
    return this.#path !== undefined && TikvError.is(error) && error.kind === "snapshot-too-old";
  }

  /** Saves the checkpoint and leaves the GC barrier for the next run. Returns a resume hint. */
  async #suspend(): Promise<string> {
    const { barrierTtlMs } = this.#options;
    if (this.#path === undefined || this.#state === undefined) {
      return "there is no checkpoint to resume from (see --state)";
    }
    await this.#save(true);
    const resumeHint = "rerun the command to resume before GC passes its checkpoint";
    // Closing the client releases the barrier.
    if (barrierTtlMs < MIN_BARRIER_TTL_MS || this.#gcBarrier === undefined) return resumeHint;
    return await this.#gcBarrier.detach().then(
      () =>
        `rerun the command to resume within ${
          formatDuration(barrierTtlMs)
        }; GC is held back until then, or until a run with --keep 0s`,
      () => `${resumeHint}: the GC barrier could not be renewed`,
    );
  }

  async #run(shutdownSignal: AbortSignal): Promise<number> {
    const { source, what, range, barrierTtlMs, args } = this.#options;
    if (this.#state === undefined) await assertTransactionalRange(source, args, range);
    await checkDataMode(args, { action: "subscribe", range });
    await checkDataMode(await createTargetArgs(args), { action: "txn-write", range });
    if (this.#state === undefined) {
      await this.#assertFeedSupported(shutdownSignal);
      await this.#prepareTarget(shutdownSignal);
      await warnOfOmissions(source, range, { action: "copied", signal: shutdownSignal });
    }
    // The name is deterministic, so that a resumed copy reuses the barrier of the previous run, even after a
    // crash.
    const barrierOptions = this.#path === undefined ? {} : {
      name: `tikv-copy-${crc64(utf8Encode(what)).toString(16)}`,
      ttlMs: barrierTtlMs < MIN_BARRIER_TTL_MS ? undefined : barrierTtlMs,
    };
    this.#gcBarrier = await source.acquireGcBarrier({
      ...barrierOptions,
      ts: this.#state?.doneTs ?? this.#state?.ts,
    });
    this.#state ??= { what, ts: this.#gcBarrier.ts, next: range.start, cursor: undefined, doneTs: undefined };
    await this.#save(true);
    const signal = AbortSignal.any([shutdownSignal, this.#gcBarrier.signal]);
    if (this.#state.next !== undefined) await this.#copySnapshot(signal);
    return await this.#replicate(signal);
  }

  /** Probes the change feed, so that an unsupported range or TiKV version fails before any write. */
  async #assertFeedSupported(signal: AbortSignal): Promise<void> {
    const { source, range } = this.#options;
    const timeout = AbortSignal.timeout(PROBE_TIMEOUT_MS);
    try {
      for await (const _ of source.changes(range, { signal: AbortSignal.any([signal, timeout]) })) return;
    } catch (error) {
      if (error !== timeout.reason) throw error;
    }
  }

  /** Throws if the target range has keys, which would mix with the copy. With `--replace`, deletes them. */
  async #prepareTarget(signal: AbortSignal): Promise<void> {
    const { target, range, args } = this.#options;
    const snapshot = await target.snapshot();
    // This is the first request to the target's stores, so an API version mismatch surfaces here.
    await snapshot.scanKeys(range, { limit: 1 }).toArray().catch((error) => {
      if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
      const hint = "pass --to 'tikv://HOST:PORT?keyspaceName=NAME' if it has API version 2";
      throw new InputError(`the target rejected a read: ${hint} (${error.message})`);
    });
    for await (const keys of snapshot.scanKeys(range, { signal }).pages()) {
      if (args.values.replace !== true) {
        const exampleKey = formatBytes(keys[0] ?? new Uint8Array(), "typed");
        throw new InputError(
          `the target range contains keys, such as ${exampleKey}: pass --replace to delete them`,
        );
      }
      await target.transaction((txn) => keys.forEach((key) => txn.delete(key)));
    }
  }

  async #copySnapshot(signal: AbortSignal): Promise<void> {
    const { source, target, range } = this.#options;
    const state = this.#state;
    if (state === undefined) return;
    const snapshot = await source.snapshot({ ts: state.ts, cacheBytes: 0 });
    let entries = 0;
    const remainingRange = { start: state.next ?? range.start, end: range.end };
    for await (const page of snapshot.scan(remainingRange, { signal }).pages()) {
      for (const chunk of splitIntoChunks(page, BATCH_BYTES)) {
        await commitWrites(target, chunk);
        entries += chunk.length;
        const lastEntry = chunk.at(-1);
        if (lastEntry !== undefined) this.#state = { ...state, next: keyAfter(lastEntry.key) };
        await this.#save(false);
        this.#status.show(`copied: ${plural(entries, "entry")}`);
      }
    }
    this.#state = { ...state, next: undefined };
    await this.#save(true);
  }

  /** Applies batches of source transactions in commit order, and compares both sides once caught up. */
  async #replicate(signal: AbortSignal): Promise<number> {
    const { source, target, range, args } = this.#options;
    const state = this.#state;
    if (state === undefined) return 0;
    const catchUpTs = await source.pd.timestamp();
    let isCompared = false;
    let pendingWrites = new KeyMap<Uint8Array | undefined>();
    let bytes = 0;
    let count = 0;
    // Unlike `changes()`, this reader does not count as stuck during a long comparison or a slow write.
    const options = { since: state.cursor ?? state.ts, signal, spillDirectory: spillDirectory() };
    const open = () => openFeed(source, range, options);
    for await (const event of new LazyIterator({ assertInScope: () => {} }, open, (event) => event)) {
      const ts = event.ts as Timestamp;
      for (const { key, value } of event.rows) {
        // The target may have unrelated data outside the range, which the comparison does not cover.
        if (!contains(range, key)) continue;
        pendingWrites.set(key, value);
        bytes += key.length + (value?.length ?? 0);
      }
      if (event.kind === "transaction") count++;
      if (event.kind === "transaction" && bytes < BATCH_BYTES) continue;
      await commitWrites(target, Array.from(pendingWrites, ([key, value]) => ({ key, value })));
      // More transactions with this commitTs may follow, so `event.ts` is fully applied only after a resolved
      // event.
      const doneTs = (event.kind === "resolved" ? event.ts : event.ts - 1n) as Timestamp;
      this.#state = { ...state, cursor: event.cursor, doneTs };
      pendingWrites = new KeyMap();
      bytes = 0;
      await this.#save(false);
      this.#status.show(`follows: ${plural(count, "transaction")}, up to ${formatTime(ts)}`);
      if (isCompared || event.kind !== "resolved" || event.ts < catchUpTs) continue;
      isCompared = true;
      const isEqual = await this.#compare(ts, signal);
      if (args.values.once === true || !isEqual) return isEqual ? 0 : EXIT_DIFFERENT;
    }
    return 0;
  }

  /**
   * Compares the target with the source at `ts`. Replication is paused during the comparison, so the target
   * does not change.
   */
  async #compare(ts: Timestamp, signal: AbortSignal): Promise<boolean> {
    const { source, target, range, args, print } = this.#options;
    const [sourceTotals, targetTotals] = [{ entries: 0, checksum: 0n }, { entries: 0, checksum: 0n }];
    const differences = await compareEntries(
      withTotals(scanWithGcBarrier(source, range, { ts, signal }), sourceTotals),
      withTotals(scanWithGcBarrier(target, range, { signal }), targetTotals),
    );
    const isEqual = differences.size === 0;
    this.#status.end();
    if (args.isJson) {
      await print(formatJson({ isEqual, timestamp: ts, source: sourceTotals, target: targetTotals }));
    } else if (isEqual) {
      await print(
        `equal at ${formatTime(ts)}: ${
          plural(targetTotals.entries, "entry")
        }, checksum ${targetTotals.checksum}`,
      );
    } else {
      await print(
        `different at ${formatTime(ts)}: entries in the target: ${formatDifferences(differences)}`,
      );
    }
    return isEqual;
  }

  async #save(isForced: boolean): Promise<void> {
    const now = performance.now();
    if (this.#state === undefined) return;
    if (!isForced && now - this.#savedAt < CHECKPOINT_INTERVAL_MS) return;
    this.#savedAt = now;
    if (this.#path !== undefined) await writeCopyState(this.#path, this.#state);
    // Advance the barrier only after saving: after a crash, the next run resumes from the file.
    this.#gcBarrier?.advance(this.#state.doneTs ?? this.#state.ts);
  }
}

/** Passes pages through, accumulating their entry count and checksum in `totals`. */
async function* withTotals(pages: SortedPages, totals: { entries: number; checksum: bigint }): SortedPages {
  for await (const page of pages) {
    totals.entries += page.length;
    totals.checksum = addToChecksum(totals.checksum, page);
    yield page;
  }
}

/** The checkpoint in the `--state` file. */
export interface CopyState {
  /** Identifies the source, target and range, so that a different copy cannot resume from the file. */
  readonly what: string;
  /** The timestamp of the initial snapshot. */
  readonly ts: Timestamp;
  /** The first snapshot key not yet copied; undefined once the snapshot is complete. */
  readonly next: Uint8Array | undefined;
  /** The change feed cursor of the last applied event. */
  readonly cursor: string | undefined;
  /** All changes up to this timestamp are applied. The next run needs the MVCC history after it. */
  readonly doneTs: Timestamp | undefined;
}

/** Reads the `--state` file; undefined if it does not exist. */
async function readCopyState(path: string, what: string): Promise<CopyState | undefined> {
  const text = await readIfExists(path);
  if (text === undefined) return undefined;
  let fields: Partial<Record<keyof CopyState, unknown>>;
  try {
    fields = JSON.parse(text) ?? {};
  } catch {
    throw new InputError(`"${path}" is not a state file of tikv copy`);
  }
  const { ts } = fields;
  if (typeof fields.what !== "string" || typeof ts !== "string" || !/^\d+$/.test(ts)) {
    throw new InputError(`"${path}" is not a state file of tikv copy`);
  }
  if (fields.what !== what) {
    throw new InputError(`"${path}" belongs to a copy of ${fields.what}, not of ${what}`);
  }
  // An absent field means that a phase is over or has not begun, so a damaged one must not count as absent.
  const optional = (name: keyof CopyState, pattern: RegExp): string | undefined => {
    const value = fields[name] ?? undefined;
    if (value === undefined || (typeof value === "string" && pattern.test(value))) return value;
    throw new InputError(`"${path}" is damaged: "${name}" is ${JSON.stringify(value)}`);
  };
  const [next, doneTs] = [optional("next", /^(?:[\da-f]{2})*$/i), optional("doneTs", /^\d+$/)];
  return {
    what,
    ts: BigInt(ts) as Timestamp,
    next: next === undefined ? undefined : parseHex(next),
    cursor: optional("cursor", /./),
    doneTs: doneTs === undefined ? undefined : BigInt(doneTs) as Timestamp,
  };
}

/** Throws unless the path is writable, which is tested with a temporary file. */
async function assertWritable(path: string): Promise<void> {
  try {
    await writeFile(`${path}.new`, "\n");
    await rm(`${path}.new`);
  } catch (error) {
    throw new InputError(`cannot write the state file "${path}": ${(error as Error).message}`);
  }
}

async function writeCopyState(path: string, state: CopyState): Promise<void> {
  const { what, ts, next, cursor, doneTs } = state;
  const text = JSON.stringify({
    what,
    ts: String(ts),
    next: next && hex(next),
    cursor,
    doneTs: doneTs && String(doneTs),
  });
  await replaceFile(path, `${text}\n`);
}

const BATCH_BYTES = 1 << 20;
const CHECKPOINT_INTERVAL_MS = 2_000;
/**
 * The timeout of the probe subscription. A rejected subscription fails immediately, so a timeout counts as
 * success.
 */
const PROBE_TIMEOUT_MS = 5_000;
const DEFAULT_BARRIER_TTL_MS = 3_600_000;
const MIN_BARRIER_TTL_MS = 1_000;
const MAX_BARRIER_TTL_MS = 2 ** 31 - 1;
const EXIT_DIFFERENT = 1;
