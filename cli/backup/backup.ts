// SPDX-License-Identifier: Apache-2.0
// `tikv backup`: follows the change feed into a log, and writes snapshots beside it.

import { randomBytes } from "node:crypto";
import { type Client, type HeldHistory, physicalMsOf, TikvError, type Timestamp } from "../../mod.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { covers, isEmptyRange, isPrefixInput, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import type { ChangeReader } from "../../src/changes/reader.ts";
import { internalsOf } from "../../src/client/internals.ts";
import { UsageError } from "../arguments.ts";
import { durationOf, showDuration, showMoment } from "../duration.ts";
import { placeOf } from "../export.ts";
import { showPlace } from "../export_info.ts";
import { InputError } from "../input.ts";
import { InterruptedError, withShutdown } from "../interrupt.ts";
import type { CommandLine } from "../options.ts";
import { json, type Print } from "../output.ts";
import { Status } from "../progress.ts";
import { rangeOf, showRange } from "../range.ts";
import { spillDirectory } from "../spill_directory.ts";
import type { ClientWork } from "../work.ts";
import { BackupDirectory, prepareDirectory } from "./directory.ts";
import { faultsOf } from "./files.ts";
import { warnOfIndexes } from "./indexes.ts";
import { DirectoryLock } from "./lock.ts";
import { LogWriter } from "./log_writer.ts";
import { findManifest, type Manifest } from "./manifest.ts";
import { writeSnapshot } from "./snapshot_writer.ts";
import { timestampFor } from "./until.ts";
import { chainTo, retained, showWindows, windowsOf } from "./windows.ts";

/** Starts or resumes a backup, and runs until it is stopped or, with `--once`, has caught up. */
export function backup(line: CommandLine): ClientWork {
  const [directory = ""] = line.operands;
  if (directory === "") throw new UsageError("backup needs DIR");
  if (isEmptyRange(toRange(rangeOf(line) ?? {}))) throw new UsageError("the range is empty");
  const settings = {
    line,
    retainMs: durationOf(line, "retain") ?? Infinity,
    snapshotEveryMs: durationOf(line, "snapshot-every") ?? DAY_MS,
    holdMs: durationOf(line, "hold-gc") ?? DAY_MS,
  };
  if (settings.snapshotEveryMs < 1_000) throw new UsageError("--snapshot-every must be at least 1s");
  if (settings.holdMs > 24 * DAY_MS) throw new UsageError("--hold-gc is limited to 24d");
  return (client, print) =>
    withShutdown(async (signal) => {
      await prepareDirectory(directory);
      const lock = await DirectoryLock.acquire(directory, signal);
      try {
        const manifest = await manifestFor(client, line, await findManifest(directory));
        const backup = new BackupDirectory({ directory, manifest }, lock);
        await new BackupRun({ ...settings, client, backup }).run(signal);
        await report(backup.manifest, line, print);
        return 0;
      } finally {
        await lock.release();
      }
    });
}

/** The existing manifest, if it is of this cluster and range; otherwise a new one. */
async function manifestFor(
  client: Client,
  line: CommandLine,
  found: Manifest | undefined,
): Promise<Manifest> {
  const place = await placeOf(client, line);
  const input = rangeOf(line);
  const range = toRange(input ?? found?.range ?? {});
  if (found === undefined) {
    await warnOfIndexes(client, range, "are not backed up: call reindex() after a restore");
    const ts = await client.pd.timestamp();
    const prefix = input !== undefined && isPrefixInput(input) ? toBytes(input.prefix) : EMPTY;
    const barrier = `tikv-backup-${randomBytes(8).toString("hex")}`;
    return { ...place, range, prefix, barrier, checkpointTs: ts, pendingTs: ts, snapshots: [], logs: [] };
  }
  const isSame = found.clusterId === place.clusterId && found.keyspace === place.keyspace &&
    covers(found.range, range) && covers(range, found.range);
  if (isSame) return found;
  throw new InputError(
    `"${line.operands[0]}" is a backup of ${showRange(found.range)} in ${showPlace(found)}, ` +
      `not of ${showRange(range)} in ${showPlace(place)}: use another directory`,
  );
}

async function report(manifest: Manifest, line: CommandLine, print: Print): Promise<void> {
  const windows = windowsOf(manifest);
  await print(line.isJson ? json({ windows }) : `restorable: ${showWindows(windows)}`);
}

interface RunOptions {
  readonly client: Client;
  readonly line: CommandLine;
  readonly backup: BackupDirectory;
  readonly retainMs: number;
  readonly snapshotEveryMs: number;
  /** The TTL of the GC barrier; below a second, the barrier is released on exit. */
  readonly holdMs: number;
}

class BackupRun {
  readonly #options: RunOptions;
  readonly #status = new Status();
  /** Aborted by the failure of either the log or the snapshot. */
  readonly #failed = new AbortController();
  #history: HeldHistory | undefined;
  #snapshot: Promise<void> | undefined;

  constructor(options: RunOptions) {
    this.#options = options;
  }

  async run(interrupt: AbortSignal): Promise<void> {
    const signal = AbortSignal.any([interrupt, this.#failed.signal]);
    try {
      await this.#run(signal);
    } catch (error) {
      this.#failed.abort(error);
      await this.#snapshot;
      const how = await this.#pause();
      if (interrupt.reason instanceof InterruptedError) {
        throw new InterruptedError(`stopped: ${how}`, interrupt.reason.exitCode);
      }
      if (this.#history !== undefined) console.error(`tikv: the backup failed: ${how}`);
      throw error;
    } finally {
      this.#status.end();
    }
    console.error(`(${await this.#pause()})`);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { client, line, backup } = this.#options;
    // A range that cannot be followed is rejected here, before the directory or PD keep anything of it.
    await (await this.#openFeed(undefined, signal)).close();
    // The manifest comes first, so that a crash cannot leave a barrier that no run takes over.
    await backup.update(() => ({}));
    await backup.recover();
    const history = await this.#hold();
    history.signal.addEventListener("abort", () => this.#failed.abort(history.signal.reason));
    // An interrupted snapshot may predate the reason for --snapshot.
    const ts = line.values.snapshot === true
      ? await client.pd.timestamp({ signal })
      : backup.manifest.pendingTs;
    await (ts === undefined ? this.#assertIntact(signal) : this.#startSnapshot(ts, signal));
    await this.#follow(signal);
    await this.#snapshot;
    signal.throwIfAborted();
    await this.#applyRetention();
  }

  /** Takes over the barrier of the previous run. If GC has passed it, the log restarts at a new snapshot. */
  async #hold(): Promise<HeldHistory> {
    const { client, line, backup, holdMs } = this.#options;
    const options = { name: backup.manifest.barrier, ttlMs: holdMs < 1_000 ? undefined : holdMs };
    try {
      return this.#history = await client.holdHistory({ ...options, ts: oldestNeeded(backup.manifest) });
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
    }
    const { snapshots, checkpointTs, pendingTs } = backup.manifest;
    if (pendingTs !== undefined && pendingTs < checkpointTs) {
      // The log may have survived the snapshot.
      const nowTs = await client.pd.timestamp();
      await backup.update(() => ({ pendingTs: nowTs }));
      return await this.#hold();
    }
    if (snapshots.length > 0 && line.values.snapshot !== true) {
      throw new InputError(
        `GC has passed the end of the log at ${
          showMoment(checkpointTs)
        }, so later changes cannot be backed up: ` +
          "pass --snapshot to continue after a gap",
      );
    }
    const { ts } = this.#history = await client.holdHistory(options);
    await backup.update(({ logs }) => ({
      checkpointTs: ts,
      pendingTs: ts,
      logs: snapshots.length === 0 ? [] : logs,
    }));
    return this.#history;
  }

  /** New changes are restorable only together with the latest snapshot and the logs after it. */
  async #assertIntact(signal: AbortSignal): Promise<void> {
    const { backup } = this.#options;
    const chain = chainTo(backup.manifest, timestampFor("latest", backup.manifest));
    const faults = chain === undefined
      ? ["The log has a gap after the latest snapshot"]
      : [...(await faultsOf(backup, [chain.snapshot, ...chain.logs], { signal })).values()];
    if (faults.length === 0) return;
    throw new InputError([...faults, "Pass --snapshot to continue from a new snapshot"].join("\n"));
  }

  async #openFeed(since: Timestamp | undefined, signal: AbortSignal): Promise<ChangeReader> {
    const { client, backup, holdMs } = this.#options;
    const feeds = await internalsOf(client).feeds?.();
    if (feeds === undefined) throw new TypeError("The client has no change feed");
    return await feeds.startReader([backup.manifest.range], {
      since,
      signal,
      splitsTransactions: true,
      maxBufferedBytes: BUFFERED_BYTES,
      spillDirectory: spillDirectory() ?? backup.directory,
      // After a crash the named barrier protects the checkpoint, and the feed's own is only in the way.
      historyTtlMs: holdMs < 1_000 ? FEED_TTL_MS : Math.min(holdMs, FEED_TTL_MS),
    }, signal);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { client, line, backup } = this.#options;
    const goalTs = line.values.once === true ? await client.pd.timestamp({ signal }) : Infinity;
    const log = new LogWriter(backup);
    const reader = await this.#openFeed(backup.manifest.checkpointTs, signal);
    let [appendedTs, savedAt, changes] = [0n, -Infinity, 0];
    try {
      for (;;) {
        const { kind, ts, rows } = await reader.next();
        // More rows of this commit timestamp may follow.
        const completeTs = (kind === "resolved" ? ts : ts - 1n) as Timestamp;
        const isDue = performance.now() - savedAt >= CHECKPOINT_MS;
        if (isDue && completeTs >= appendedTs && completeTs > backup.manifest.checkpointTs) {
          await log.checkpoint(completeTs);
          savedAt = performance.now();
          this.#history?.advance(oldestNeeded(backup.manifest));
          await this.#applyRetention();
          if (this.#isSnapshotDue()) {
            await log.close();
            await this.#startSnapshot(completeTs, signal);
          }
          if (completeTs >= goalTs) return;
        }
        await log.append(ts, rows);
        appendedTs = ts;
        changes += rows.length;
        // The snapshot shows its own progress.
        if (this.#snapshot !== undefined) continue;
        this.#status.show(() =>
          `logged: ${changes} changes, up to ${showMoment(backup.manifest.checkpointTs)}`
        );
      }
    } finally {
      await Promise.all([reader.close(), log.close()]);
    }
  }

  #isSnapshotDue(): boolean {
    const { backup: { manifest: { snapshots, checkpointTs } }, snapshotEveryMs } = this.#options;
    const lastTs = snapshots.at(-1)?.ts ?? checkpointTs;
    return this.#snapshot === undefined &&
      physicalMsOf(checkpointTs) - physicalMsOf(lastTs) >= snapshotEveryMs;
  }

  /** The snapshot is written while the log continues. */
  async #startSnapshot(pendingTs: Timestamp, signal: AbortSignal): Promise<void> {
    const { client, line, backup } = this.#options;
    await backup.update(() => ({ pendingTs }));
    this.#snapshot = writeSnapshot({ client, line, backup, signal }, pendingTs).then(
      () => void (this.#snapshot = undefined),
      (error) => this.#failed.abort(error),
    );
  }

  async #applyRetention(): Promise<void> {
    const { backup, retainMs } = this.#options;
    const { snapshots, logs } = retained(backup.manifest, retainMs);
    if (snapshots.length + logs.length === backup.manifest.snapshots.length + backup.manifest.logs.length) {
      return;
    }
    await backup.update((manifest) => retained(manifest, retainMs));
  }

  /** Leaves the barrier for the next run, and says how long that may wait. */
  async #pause(): Promise<string> {
    const { backup: { manifest }, holdMs } = this.#options;
    const unprotected = "rerun the command to resume before GC passes the end of the log";
    // Closing the client releases the barrier.
    if (holdMs < 1_000 || this.#history === undefined) return unprotected;
    this.#history.advance(oldestNeeded(manifest));
    return await this.#history.detach().then(
      () =>
        `rerun the command to resume within ${showDuration(holdMs)}; ` +
        "GC is held back until then, or until a run with --hold-gc 0s",
      () => `${unprotected}: the GC barrier could not be renewed`,
    );
  }
}

function oldestNeeded({ checkpointTs, pendingTs = checkpointTs }: Manifest): Timestamp {
  return pendingTs < checkpointTs ? pendingTs : checkpointTs;
}

const DAY_MS = 86_400_000;
/** Less than the interval of resolved timestamps, so that each of them is saved. */
const CHECKPOINT_MS = 500;
const BUFFERED_BYTES = 16 * 1024 * 1024;
const FEED_TTL_MS = 60_000;
