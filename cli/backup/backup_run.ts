// SPDX-License-Identifier: Apache-2.0
// One run of `tikv backup`. The main task appends the change feed to the log. At each checkpoint it may start
// the one background task: a snapshot (snapshot_taker.ts) or retention. A failure of either aborts both.
//
//   preparing -> catching up -> following -> stopped
//
// - preparing: reconciles the directory with PD (source_monitor.ts), frees space and verifies the files that
//   the log continues. The log is closed, and a failure leaves the GC barrier as it was.
// - catching up: the log is behind the start of the run. An extra barrier holds back GC since `preparing`.
// - following: only progress renews the barrier. With `--once`, the run ends when no snapshot is needed.
//
// Invariants:
// - PD is synced before a checkpoint or a snapshot becomes durable, so a gap is recorded before the data in it.
// - A log segment ends at each snapshot timestamp, which is chosen while the log stands still.
// - The barrier is never past the checkpoint, nor past a snapshot that is being scanned.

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
import { findOmissions, formatOmission } from "./omissions.ts";
import { Retention } from "./retention.ts";
import { STALL_TIMEOUT_MS, withRetry } from "./retrying.ts";
import { SnapshotTaker } from "./snapshot_taker.ts";
import { SourceMonitor } from "./source_monitor.ts";
import { describeSpillError } from "./spill_error.ts";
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

type RunState = "preparing" | "catching up" | "following" | "stopped";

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
  readonly #snapshots: SnapshotTaker;
  readonly #retention: Retention;
  readonly #status = new StatusLine();
  /** Aborted when the log writer or the background task fails. */
  readonly #abortController = new AbortController();
  readonly #signal: AbortSignal;
  /** The background task: a snapshot or retention. */
  #task: Promise<void> | undefined;
  #state: RunState = "preparing";
  /** The log has caught up when it reaches this timestamp. */
  #targetTs = 0n;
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
    this.#log = new BackupLogWriter(backup);
    this.#barrier = new BackupBarrier(client, {
      name: backup.manifest.barrier,
      barrierTtlMs: settings.barrierTtlMs,
    });
    this.#sourceMonitor = new SourceMonitor(client, { backup, barrierTtlMs: this.#barrier.ttlMs });
    this.#snapshots = new SnapshotTaker({
      ...{ client, backup, signal: this.#signal, sourceMonitor: this.#sourceMonitor },
      maxPartDurationMs: Math.min(this.#barrier.ttlMs / 3, MAX_PART_DURATION_MS),
      onProgress: () => this.#recordProgress(),
      onScanned: () => this.#checkOmissions(),
      onCompared: () => this.#resetStallTimer(),
    });
    this.#snapshots.isRequested = settings.isSnapshotRequested;
    this.#retention = new Retention(backup, settings.retentionMs);
  }

  async run(): Promise<void> {
    try {
      this.#resetStallTimer();
      await this.#prepare();
      this.#state = "catching up";
      await this.#runFeed();
      await this.#checkOmissions();
      await this.#log.rotate();
      await this.#retention.apply(this.#backup, this.#signal);
    } catch (error) {
      this.#abortController.abort(error);
      await this.#task;
      const hasLog = this.#state !== "preparing";
      // If sealing fails, the next run seals the tail. Still save the manifest: its checkpoint lets that run
      // detect a truncated tail.
      if (hasLog) await this.#log.rotate().catch(() => this.#backup.save()).catch(() => {});
      const resumeHint = await this.#stop();
      const { reason } = this.#signal;
      if (reason instanceof InterruptedError) {
        throw new InterruptedError(`stopped: ${resumeHint}`, reason.exitCode);
      }
      const isCollected = TikvError.is(reason) && reason.kind === "snapshot-too-old";
      if (hasLog) console.error(`tikv: the backup failed: ${isCollected ? GC_GAP_HINT : resumeHint}`);
      throw reason;
    }
    console.error(`(${await this.#stop()})`);
  }

  async #prepare(): Promise<void> {
    const [backup, signal] = [this.#backup, this.#signal];
    // Discard an interrupted snapshot: it may predate the problem that --snapshot is meant to fix.
    if (this.#snapshots.isRequested) backup.set({ pendingTs: undefined });
    await backup.recover();
    // In a copy that lacks the logs before its last snapshot, the history continues from that snapshot.
    const { snapshots, checkpointTs } = backup.manifest;
    const { ts = checkpointTs, previous } = snapshots.at(-1) ?? {};
    if (ts > checkpointTs && previous !== "") await this.#log.rotate(ts);
    const nowTs = await this.#currentTs();
    const isPast = backup.manifest.checkpointTs <= nowTs;
    // A snapshot in the future was started before the cluster was put back to an earlier state.
    if ((backup.manifest.pendingTs ?? 0n) > nowTs) backup.set({ pendingTs: undefined });
    // Hold back GC first, because reading the files can take long.
    const isHeld = isPast && await this.#holdCheckpoint();
    await this.#retention.apply(backup, signal);
    await this.#verifyLatestChain();
    await this.#sourceMonitor.start(signal);
    if (!isPast) await this.#waitForClock();
    if (isHeld || await this.#holdCheckpoint()) await this.#log.rotate();
    else await this.#restartLog();
    this.#barrierTs = this.#oldestNeededTs;
  }

  /** Returns false if there is no checkpoint, or GC has passed it. */
  async #holdCheckpoint(): Promise<boolean> {
    const { checkpointTs } = this.#backup.manifest;
    for (const ts of new Set([this.#oldestNeededTs, checkpointTs])) {
      if (ts > 0n && await this.#barrier.startCatchUp(ts)) return true;
    }
    return false;
  }

  async #verifyLatestChain(): Promise<void> {
    if (this.#needsSnapshot) return;
    const [backup, signal] = [this.#backup, this.#signal];
    const chain = findChain(backup.manifest, latestTs(backup.manifest));
    const corruptions = chain === undefined
      ? [{ message: "The log has a gap after the latest snapshot" }]
      : [...(await verifyFiles(backup, allFilesOfChain(chain), { untilTs: chain.toTs, signal })).values()];
    if (corruptions.length === 0) return;
    const hint = "Pass --snapshot to continue from a new snapshot";
    throw new InputError([...corruptions.map(({ message }) => message), hint].join("\n"));
  }

  /** A cluster that was put back to an earlier state can issue timestamps that the log has already passed. */
  async #waitForClock(): Promise<void> {
    const { checkpointTs } = this.#backup.manifest;
    for (let nowTs; (nowTs = await this.#currentTs()) <= checkpointTs; await delay(CHECKPOINT_MS)) {
      const behindMs = physicalMsOf(checkpointTs) - physicalMsOf(nowTs);
      if (behindMs <= MAX_CLOCK_WAIT_MS) continue;
      throw new InputError(
        `PD's clock is ${formatDuration(behindMs)} behind the end of the log at ${
          formatTime(checkpointTs)
        }, ` +
          "so new commits cannot be appended: start a backup in another directory",
      );
    }
  }

  /** Starts the log at the current timestamp, with a snapshot. */
  async #restartLog(): Promise<void> {
    const [backup, signal] = [this.#backup, this.#signal];
    const { checkpointTs: fromTs, snapshots } = backup.manifest;
    if (snapshots.length > 0 && !this.#settings.isSnapshotRequested) {
      throw new InputError(
        `GC has passed the end of the log at ${formatTime(fromTs)}, so later changes cannot be backed up: ` +
          GC_GAP_HINT,
      );
    }
    const ts = await this.#currentTs();
    await this.#barrier.advance(ts);
    await this.#barrier.startCatchUp(ts);
    await this.#sourceMonitor.sync(ts, signal);
    if (snapshots.length > 0) await this.#sourceMonitor.record({ cause: "gc", fromTs, toTs: ts }, signal);
    backup.set({ pendingTs: ts });
    await this.#log.rotate(ts);
    await this.#sourceMonitor.sync(ts, signal);
  }

  async #runFeed(): Promise<void> {
    const { directory, manifest: { omitted, range } } = this.#backup;
    for (const kind of omitted) warn(formatOmission(kind, { range, action: "backed up" }));
    this.#targetTs = await this.#currentTs();
    for (let spillPath = spillDirectory() ?? directory;;) {
      await this.#scheduleTask();
      let reader: ChangeReader | undefined;
      try {
        reader = await openFeed(this.#client, range, {
          since: this.#backup.manifest.checkpointTs,
          signal: this.#signal,
          splitsTransactions: true,
          hasExternalBarrier: true,
          maxBufferedBytes: MAX_BUFFERED_BYTES,
          spillDirectory: spillPath,
        });
        return await this.#consumeFeed(reader);
      } catch (error) {
        const spillFailure = spillPath === directory ? undefined : describeSpillError(error);
        if (spillFailure !== undefined) {
          warn(`${spillFailure}; using the backup directory instead`);
          spillPath = directory;
        } else if (error instanceof OutOfOrderError) {
          const [fromTs, detail] = [error.commitTs - 1n as Timestamp, `commit timestamp ${error.commitTs}`];
          await this.#sourceMonitor.recordUntilNow({ cause: "late-commit", fromTs, detail }, this.#signal);
        } else throw error;
        await this.#log.rewind();
      } finally {
        await reader?.close();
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
    if (this.#state !== "catching up" || ts < this.#targetTs) return;
    this.#state = "following";
    // A snapshot that is being scanned has kept the barrier from advancing, and from being renewed.
    await this.#recordProgress();
    await this.#barrier.endCatchUp();
  }

  get #oldestNeededTs(): Timestamp {
    const { checkpointTs, pendingTs = checkpointTs } = this.#backup.manifest;
    return pendingTs < checkpointTs && this.#snapshots.state !== "confirming" ? pendingTs : checkpointTs;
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
    const omissions = await findOmissions(this.#client, range, { signal: this.#signal });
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
      this.#snapshots.isRequested = true;
    }
    this.#filesCheckedAt = performance.now();
  }

  /** Whether new changes would be unrestorable without a new snapshot. */
  get #needsSnapshot(): boolean {
    const { manifest } = this.#backup;
    const ts = manifest.snapshots.at(-1)?.ts;
    return this.#snapshots.isRequested || manifest.pendingTs !== undefined || ts === undefined ||
      this.#retention.corruptSnapshots.has(ts) || gapsAfter(manifest, ts).length > 0;
  }

  get #needsPeriodicSnapshot(): boolean {
    const { snapshots, checkpointTs } = this.#backup.manifest;
    const ts = snapshots.at(-1)?.ts ?? checkpointTs;
    // With --once, take at most one periodic snapshot.
    if (this.#settings.isOnce && ts >= this.#targetTs) return false;
    return physicalMsOf(checkpointTs) - physicalMsOf(ts) >= this.#settings.snapshotIntervalMs;
  }

  /**
   * Starts the next background task. The log must not advance during this call, because a log segment must
   * end at each snapshot timestamp.
   */
  async #scheduleTask(): Promise<void> {
    if (this.#task !== undefined) return;
    if (this.#retention.hasExpiredFiles) {
      return this.#startTask(this.#retention.apply(this.#backup, this.#signal));
    }
    if (this.#sourceMonitor.isDeleting || !(this.#needsSnapshot || this.#needsPeriodicSnapshot)) return;
    // Never snapshot a past timestamp: a range deletion may have erased its history.
    const ts = this.#backup.manifest.pendingTs ?? await this.#currentTs();
    await this.#backup.save({ pendingTs: ts });
    this.#startTask(this.#snapshots.take(ts));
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
      return this.#settings.isOnce && this.#state === "following" &&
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

  #currentTs(): Promise<Timestamp> {
    const signal = this.#signal;
    return withRetry(() => this.#client.pd.timestamp({ signal }), { operationName: "the backup", signal });
  }

  /** Returns a resume hint. */
  async #stop(): Promise<string> {
    const hasLog = this.#state !== "preparing";
    this.#state = "stopped";
    clearTimeout(this.#stallTimer);
    this.#status.end();
    await this.#log.close();
    if (hasLog) await this.#sourceMonitor.close({ releaseOnExit: this.#barrier.releaseOnExit });
    return await this.#barrier.detachOrRelease().finally(() => this.#barrier.endCatchUp());
  }
}

/** Shorter than the resolved-ts interval, so that every resolved timestamp is checkpointed. */
const CHECKPOINT_MS = 500;
const POLL_MS = 20;
const FILE_CHECK_INTERVAL_MS = 10_000;
const MAX_PART_DURATION_MS = 300_000;
const MAX_CLOCK_WAIT_MS = 60_000;
const GC_GAP_HINT = "pass --snapshot to continue after a gap";
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;
