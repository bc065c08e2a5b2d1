// SPDX-License-Identifier: Apache-2.0
// One run of `tikv backup`: appends the change feed to the log, and runs snapshots and retention
// concurrently.

import { setTimeout as delay } from "node:timers/promises";
import { type Client, physicalMsOf, TikvError, type Timestamp } from "../../mod.ts";
import type { KeyRange } from "../../src/bytes/key_range.ts";
import { OutOfOrderError } from "../../src/changes/feed_error.ts";
import type { ChangeReader, ReaderOptions } from "../../src/changes/reader.ts";
import { getInternals } from "../../src/client/internals.ts";
import { formatDuration, formatTime } from "../args/duration.ts";
import { InputError } from "../formats/input.ts";
import { InterruptedError } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { StatusLine } from "../terminal/progress.ts";
import { spillDirectory } from "../transfer/files.ts";
import { BackupBarrier } from "./barrier.ts";
import type { BackupDirectory } from "./directory.ts";
import { checkFileSizes, verifyFiles } from "./files.ts";
import { gapsAfter, mergeGapRecords } from "./gaps.ts";
import { BackupLogWriter } from "./log_writer.ts";
import type { Gap } from "./manifest.ts";
import { findOmissions, formatOmission } from "./omissions.ts";
import { Retention } from "./retention.ts";
import { withRetry } from "./retrying.ts";
import { checkSnapshot, SnapshotWriter } from "./snapshot_writer.ts";
import { SourceMonitor } from "./source_monitor.ts";
import { allFilesOfChain, findChain, latestTs } from "./windows.ts";
import { plural } from "../terminal/output.ts";

export interface RunSettings {
  readonly isOnce: boolean;
  readonly isSnapshotRequested: boolean;
  readonly retentionMs: number;
  readonly snapshotIntervalMs: number;
  /** The TTL of the GC barrier; below a second, the barrier is released on exit. */
  readonly barrierTtlMs: number;
}

/** Opens the change feed of a range. Throws if the feed does not support the range. */
export async function openFeed(
  client: Client,
  range: KeyRange,
  options: ReaderOptions & { readonly signal: AbortSignal },
): Promise<ChangeReader> {
  const feeds = await getInternals(client).feeds?.();
  if (feeds === undefined) throw new TypeError("The client has no change feed");
  return await feeds.startReader([range], options, options.signal);
}

/** Runs until its signal is aborted or, with `isOnce`, until it has caught up. */
export class BackupRun {
  readonly #client: Client;
  readonly #backup: BackupDirectory;
  readonly #settings: RunSettings;
  readonly #log: BackupLogWriter;
  readonly #barrier: BackupBarrier;
  readonly #sourceMonitor: SourceMonitor;
  readonly #retention: Retention;
  readonly #status = new StatusLine();
  /** Aborted when the log writer or the background task fails. */
  readonly #abortController = new AbortController();
  readonly #signal: AbortSignal;
  /** The background task: a snapshot or retention. */
  #task: Promise<void> | undefined;
  #isSnapshotRequested: boolean;
  /** The scan of the pending snapshot is complete, so its timestamp no longer needs GC protection. */
  #isSnapshotScanned = false;
  /** With `--once`: the run is complete when the log reaches this timestamp and no snapshot is needed. */
  #targetTs: Timestamp | undefined;
  #barrierTs = 0n;
  #stallTimer: ReturnType<typeof setTimeout> | undefined;
  #changeCount = 0;
  #lastOmissionCheck = { changes: 0, at: -Infinity };
  #filesCheckedAt = performance.now();

  constructor(
    client: Client,
    { backup, signal, ...settings }: RunSettings & {
      readonly backup: BackupDirectory;
      readonly signal: AbortSignal;
    },
  ) {
    this.#client = client;
    this.#backup = backup;
    this.#settings = settings;
    this.#signal = AbortSignal.any([signal, this.#abortController.signal]);
    this.#isSnapshotRequested = settings.isSnapshotRequested;
    this.#log = new BackupLogWriter(backup);
    this.#barrier = new BackupBarrier(client, {
      name: backup.manifest.barrier,
      barrierTtlMs: settings.barrierTtlMs,
    });
    this.#sourceMonitor = new SourceMonitor(client, { backup, barrierTtlMs: this.#barrier.ttlMs });
    this.#retention = new Retention(backup, settings.retentionMs);
  }

  async run(): Promise<void> {
    let hasLog = false;
    try {
      this.#resetStallTimer();
      await this.#prepare();
      await this.#openLog();
      hasLog = true;
      await this.#runFeed();
      await this.#checkOmissions();
      await this.#log.rotate();
      await this.#retention.apply(this.#signal);
    } catch (error) {
      this.#abortController.abort(error);
      await this.#task;
      // If sealing fails, the next run seals the tail. Still save the manifest: its checkpoint lets that run
      // detect a truncated tail.
      if (hasLog) await this.#log.rotate().catch(() => this.#backup.save()).catch(() => {});
      const resumeHint = await this.#shutDown(hasLog);
      const { reason } = this.#signal;
      if (reason instanceof InterruptedError) {
        throw new InterruptedError(`stopped: ${resumeHint}`, reason.exitCode);
      }
      if (hasLog) console.error(`tikv: the backup failed: ${resumeHint}`);
      throw reason;
    }
    console.error(`(${await this.#shutDown(true)})`);
  }

  /** Frees disk space, and verifies the latest snapshot and the logs after it. */
  async #prepare(): Promise<void> {
    const [backup, signal] = [this.#backup, this.#signal];
    // Discard an interrupted snapshot: it may predate the problem that --snapshot is meant to fix.
    if (this.#isSnapshotRequested) backup.set({ pendingTs: undefined });
    await backup.recover();
    await this.#retention.apply(signal);
    if (this.#needsSnapshot) return;
    const chain = findChain(backup.manifest, latestTs(backup.manifest));
    const corruptions = chain === undefined
      ? [{ message: "The log has a gap after the latest snapshot" }]
      : [...(await verifyFiles(backup, allFilesOfChain(chain), { untilTs: chain.toTs, signal })).values()];
    if (corruptions.length === 0) return;
    const hint = "Pass --snapshot to continue from a new snapshot";
    throw new InputError([...corruptions.map(({ message }) => message), hint].join("\n"));
  }

  /**
   * Resumes the log at its checkpoint. If there is no checkpoint or GC has passed it, starts the log at the
   * current timestamp.
   */
  async #openLog(): Promise<void> {
    const [backup, signal] = [this.#backup, this.#signal];
    const { checkpointTs: fromTs, snapshots } = backup.manifest;
    await this.#sourceMonitor.sync(fromTs, signal);
    if (fromTs > 0n && await this.#isReadable(fromTs)) {
      await this.#log.rotate();
      this.#barrierTs = this.#oldestNeededTs;
      return;
    }
    if (snapshots.length > 0 && !this.#settings.isSnapshotRequested) {
      throw new InputError(
        `GC has passed the end of the log at ${formatTime(fromTs)}, so later changes cannot be backed up: ` +
          "pass --snapshot to continue after a gap",
      );
    }
    const ts = await this.#currentTs();
    await this.#barrier.advance(this.#barrierTs = ts);
    await this.#sourceMonitor.sync(ts, signal);
    if (snapshots.length > 0) await this.#sourceMonitor.record({ cause: "gc", fromTs, toTs: ts }, signal);
    backup.set({ pendingTs: ts });
    await this.#log.rotate(ts);
    await this.#sourceMonitor.sync(ts, signal);
  }

  async #isReadable(ts: Timestamp): Promise<boolean> {
    try {
      await (await this.#client.acquireGcBarrier({ ts, ttlMs: 10_000 }))[Symbol.asyncDispose]();
      return true;
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
      return false;
    }
  }

  async #runFeed(): Promise<void> {
    const { omitted, range } = this.#backup.manifest;
    for (const kind of omitted) warn(formatOmission(kind, { range, action: "backed up" }));
    if (this.#settings.isOnce) this.#targetTs = await this.#currentTs();
    for (;;) {
      await this.#scheduleTask();
      const reader = await openFeed(this.#client, range, {
        since: this.#backup.manifest.checkpointTs,
        signal: this.#signal,
        splitsTransactions: true,
        hasExternalBarrier: true,
        maxBufferedBytes: MAX_BUFFERED_BYTES,
        spillDirectory: spillDirectory() ?? this.#backup.directory,
      });
      try {
        return await this.#consumeFeed(reader);
      } catch (error) {
        if (!(error instanceof OutOfOrderError)) throw error;
        const detail = `commit timestamp ${error.commitTs}`;
        await this.#recordGap({ cause: "late-commit", fromTs: error.commitTs - 1n as Timestamp, detail });
        await this.#log.rotate();
      } finally {
        await reader.close();
      }
    }
  }

  async #consumeFeed(reader: ChangeReader): Promise<void> {
    const backup = this.#backup;
    let [appendedTs, savedAt] = [0n, -Infinity];
    for (;;) {
      const { kind, ts, rows } = await reader.next();
      // More rows of this commit timestamp may follow.
      const completeTs = (kind === "resolved" ? ts : ts - 1n) as Timestamp;
      for (
        let rotationTs;
        (rotationTs = this.#nextRotationTs) !== undefined && rotationTs <= completeTs &&
        rotationTs >= appendedTs;
      ) {
        await this.#checkpoint(rotationTs);
      }
      const needsCheckpoint = performance.now() - savedAt >= CHECKPOINT_MS;
      if (needsCheckpoint && completeTs >= appendedTs && completeTs > backup.manifest.checkpointTs) {
        await this.#checkpoint(completeTs);
        savedAt = performance.now();
        await this.#checkFiles();
        await this.#scheduleTask();
        if (await this.#isComplete()) return;
      }
      await this.#log.append(ts, rows);
      appendedTs = ts;
      this.#changeCount += rows.length;
      // The background task reports its own progress.
      if (this.#task !== undefined) continue;
      this.#status.show(() =>
        `logged: ${plural(this.#changeCount, "change")}, up to ${formatTime(backup.manifest.checkpointTs)}`
      );
    }
  }

  /** The next snapshot timestamp at which the log must end a segment. */
  get #nextRotationTs(): Timestamp | undefined {
    const { snapshots, pendingTs, checkpointTs } = this.#backup.manifest;
    return [snapshots.at(-1)?.ts, pendingTs].find((ts) => ts !== undefined && ts > checkpointTs);
  }

  async #checkpoint(ts: Timestamp): Promise<void> {
    const { changes, at } = this.#lastOmissionCheck;
    if (this.#changeCount > changes && performance.now() - at >= FILE_CHECK_INTERVAL_MS) {
      this.#lastOmissionCheck = { changes: this.#changeCount, at: performance.now() };
      await this.#checkOmissions();
    }
    await this.#sourceMonitor.sync(ts, this.#signal);
    await this.#log.checkpoint(ts);
    if (this.#oldestNeededTs > this.#barrierTs) await this.#recordProgress();
  }

  get #oldestNeededTs(): Timestamp {
    const { checkpointTs, pendingTs = checkpointTs } = this.#backup.manifest;
    return pendingTs < checkpointTs && !this.#isSnapshotScanned ? pendingTs : checkpointTs;
  }

  #recordProgress(): Promise<void> {
    this.#resetStallTimer();
    return this.#barrier.advance(this.#barrierTs = this.#oldestNeededTs);
  }

  #resetStallTimer(): void {
    if (!this.#settings.isOnce) return;
    clearTimeout(this.#stallTimer);
    const message = `The backup has made no progress for ${formatDuration(STALL_TIMEOUT_MS)}`;
    this.#stallTimer = setTimeout(() => this.#abortController.abort(new Error(message)), STALL_TIMEOUT_MS);
  }

  async #checkOmissions(): Promise<void> {
    const { range } = this.#backup.manifest;
    const options = { signal: this.#signal, timeoutMs: OMISSION_CHECK_TIMEOUT_MS };
    const omissions = await findOmissions(this.#client, range, options).catch((error) => {
      if (!TikvError.is(error)) throw error;
      warn(`could not check for indexes outside the range: ${error.message}`);
      return [];
    });
    const { manifest } = this.#backup;
    const newOmissions = omissions.filter((kind) => !manifest.omitted.includes(kind));
    if (newOmissions.length === 0) return;
    for (const kind of newOmissions) warn(formatOmission(kind, { range, action: "backed up" }));
    await this.#backup.save({
      omitted: mergeGapRecords([manifest, { gaps: [], omitted: newOmissions }]).omitted,
    });
  }

  /**
   * Requests a new snapshot if an immutable file was lost. `BackupLogWriter` detects the loss of the tail.
   */
  async #checkFiles(): Promise<void> {
    if (this.#task !== undefined || performance.now() - this.#filesCheckedAt < FILE_CHECK_INTERVAL_MS) return;
    const chain = findChain(this.#backup.manifest, latestTs(this.#backup.manifest));
    for (
      const { message } of await checkFileSizes(
        this.#backup,
        chain === undefined ? [] : allFilesOfChain(chain),
      )
    ) {
      warn(`${message}: taking a new snapshot`);
      this.#isSnapshotRequested = true;
    }
    this.#filesCheckedAt = performance.now();
  }

  /** Whether new changes would be unrestorable without a new snapshot. */
  get #needsSnapshot(): boolean {
    const { manifest } = this.#backup;
    const ts = manifest.snapshots.at(-1)?.ts;
    return this.#isSnapshotRequested || manifest.pendingTs !== undefined || ts === undefined ||
      this.#retention.corruptSnapshots.has(ts) || gapsAfter(manifest, ts).length > 0;
  }

  get #needsPeriodicSnapshot(): boolean {
    const { snapshots, checkpointTs } = this.#backup.manifest;
    const ts = snapshots.at(-1)?.ts ?? checkpointTs;
    // With --once, take at most one periodic snapshot.
    if (this.#targetTs !== undefined && ts >= this.#targetTs) return false;
    return physicalMsOf(checkpointTs) - physicalMsOf(ts) >= this.#settings.snapshotIntervalMs;
  }

  /**
   * Starts the next background task. The log must not advance during this call, because a log segment must
   * end at each snapshot timestamp.
   */
  async #scheduleTask(): Promise<void> {
    if (this.#task !== undefined) return;
    if (this.#retention.hasExpiredFiles) return this.#startTask(this.#retention.apply(this.#signal));
    if (this.#sourceMonitor.isDeleting || !(this.#needsSnapshot || this.#needsPeriodicSnapshot)) return;
    // Never snapshot a past timestamp: a range deletion may have erased its history.
    const ts = this.#backup.manifest.pendingTs ?? await this.#currentTs();
    this.#isSnapshotScanned = false;
    await this.#backup.save({ pendingTs: ts });
    this.#startTask(this.#snapshot(ts));
  }

  #startTask(task: Promise<void>): void {
    this.#task = task.then(
      () => void (this.#task = undefined),
      (error) => this.#abortController.abort(error),
    );
  }

  async #isComplete(): Promise<boolean> {
    const hasCaughtUp = (): boolean => {
      const { manifest } = this.#backup;
      return this.#targetTs !== undefined && manifest.checkpointTs >= this.#targetTs &&
        manifest.checkpointTs >= (manifest.pendingTs ?? latestTs(manifest));
    };
    // Wait briefly for the background task, so that the run can finish before the next resolved timestamp.
    for (
      let waitedMs = 0;
      hasCaughtUp() && this.#task !== undefined && waitedMs < CHECKPOINT_MS;
      waitedMs += POLL_MS
    ) {
      await delay(POLL_MS);
    }
    return hasCaughtUp() && this.#task === undefined && !this.#needsSnapshot && !this.#needsPeriodicSnapshot;
  }

  /**
   * Completes the pending snapshot, or discards it if it may be inconsistent with the log. After a discard,
   * the next checkpoint starts a new snapshot.
   */
  async #snapshot(ts: Timestamp): Promise<void> {
    const [backup, signal] = [this.#backup, this.#signal];
    const isInGap = (): boolean =>
      this.#sourceMonitor.isDeleting || gapsAfter(backup.manifest, ts).length > 0;
    const maxPartDurationMs = Math.min(this.#barrier.ttlMs / 3, MAX_PART_DURATION_MS);
    const writerOptions = {
      client: this.#client,
      backup,
      signal,
      maxPartDurationMs,
      onProgress: () => this.#recordProgress(),
    };
    const writer = new SnapshotWriter(writerOptions, ts);
    if (isInGap()) return await this.#discardSnapshot();
    try {
      await writer.writeParts();
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
      warn(`GC has passed the snapshot of ${formatTime(ts)}: starting it again`);
      return await this.#discardSnapshot();
    }
    this.#isSnapshotScanned = true;
    await this.#checkOmissions();
    await this.#sourceMonitor.sync(ts, signal);
    if (isInGap()) return await this.#discardSnapshot();
    const { isChecked, mismatch } = await checkSnapshot(backup, { ts, parts: writer.parts }, {
      signal,
      onProgress: () => this.#resetStallTimer(),
    });
    if (mismatch !== undefined) {
      // The write that bypassed the log may have happened during the scan, so discard the snapshot too.
      await this.#recordGap({ cause: "mismatch", ...mismatch });
      return await this.#discardSnapshot();
    }
    await writer.commit({ isChecked });
    this.#isSnapshotRequested = false;
  }

  async #discardSnapshot(): Promise<void> {
    this.#isSnapshotRequested = true;
    await this.#backup.save({ pendingTs: undefined });
    await this.#backup.removeOrphans();
  }

  /** Records a gap that ends at the current timestamp, even during shutdown. */
  async #recordGap(gap: Omit<Gap, "toTs">): Promise<void> {
    const { pendingTs = 0n } = this.#backup.manifest;
    const endTs = latestTs(this.#backup.manifest);
    const toTs = await this.#client.pd.timestamp().catch(() =>
      (pendingTs > endTs ? pendingTs : endTs) + 1n as Timestamp
    );
    await this.#sourceMonitor.record({ ...gap, toTs }, this.#signal);
  }

  #currentTs(): Promise<Timestamp> {
    const signal = this.#signal;
    return withRetry(() => this.#client.pd.timestamp({ signal }), { operationName: "the backup", signal });
  }

  async #shutDown(hasLog: boolean): Promise<string> {
    clearTimeout(this.#stallTimer);
    this.#status.end();
    await this.#log.close();
    if (hasLog) await this.#sourceMonitor.close({ releaseOnExit: this.#barrier.releaseOnExit });
    return await this.#barrier.detachOrRelease();
  }
}

/** Shorter than the resolved-ts interval, so that every resolved timestamp is checkpointed. */
const CHECKPOINT_MS = 500;
const POLL_MS = 20;
const FILE_CHECK_INTERVAL_MS = 10_000;
const OMISSION_CHECK_TIMEOUT_MS = 5_000;
const MAX_PART_DURATION_MS = 300_000;
const STALL_TIMEOUT_MS = 3_600_000;
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;
