// SPDX-License-Identifier: Apache-2.0
// Keeps the backup's registration in PD, and derives gaps from it. PD and the directory each remember how far
// the backup got, so either one reveals that the other was put back to an earlier state.
//
// Before each checkpoint C, `sync()` registers `seenTs` >= C and the last durable checkpoint. So normally
//
//   registered checkpointTs <= the directory's checkpoint <= registered seenTs
//
// and a run starts in one of these states:
//
// - in step: the directory's checkpoint is one of the two registered timestamps, or the backup has never
//   registered (a new one, or format 1).
// - source reverted: `seenTs` is below the checkpoint, so the cluster has lost commits that the log has. A gap
//   starts at the checkpoint. This can also happen during a run, so every sync checks for it.
// - directory outdated: anything else, as when an older copy is continued. Gaps that it missed start at its
//   checkpoint. It may even be a copy of another history, so its last state is compared with the cluster's.
//
// If both were put back together, they are in step. That is a fork, which only a copy can show (lineage.ts).
//
// Gaps have two sources in PD: the records of range deletions, which are removed once the directory has their
// gap, and the latest gap in the registration, for an outdated directory.

import { type Client, TikvError, type Timestamp, timestampOf } from "../../mod.ts";
import {
  type BackupRegistration,
  BackupRegistry,
  type DeletionRecord,
} from "../../src/admin/backup_registry.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { confirmCheckpoint } from "./confirmation.ts";
import { formatGap, mergeGapRecords } from "./gaps.ts";
import { filesOf, type Gap } from "./manifest.ts";
import { isFormat1 } from "./names.ts";
import { withRetry } from "./retrying.ts";
import { findChain, latestTs } from "./windows.ts";

type SourceState = "in step" | "source reverted" | "directory outdated";

export class SourceMonitor {
  readonly #client: Client;
  readonly #backup: BackupDirectory;
  readonly #registry: BackupRegistry;
  readonly #barrierTtlMs: number;
  /** The last high-water mark (`seenTs`) that PD acknowledged; 0 before the backup is registered. */
  #highWaterTs = 0n as Timestamp;
  /** The latest gap registered in PD. Retention may already have removed its record from the directory. */
  #registeredGap: BackupRegistration["gap"];
  #pendingSync: Promise<unknown> = Promise.resolve();
  /** A range deletion was running at the last {@linkcode sync}. */
  isDeleting = false;

  constructor(
    client: Client,
    { backup, barrierTtlMs }: { readonly backup: BackupDirectory; readonly barrierTtlMs: number },
  ) {
    this.#client = client;
    this.#backup = backup;
    this.#registry = new BackupRegistry(client.pd.storage);
    this.#barrierTtlMs = barrierTtlMs;
  }

  /** The first sync of a run. It overwrites the registration only after saving every gap derived from it. */
  async start(signal: AbortSignal): Promise<void> {
    const { manifest } = this.#backup;
    const isRegistered = filesOf(manifest).some(({ name }) => !isFormat1(name));
    if (isRegistered) this.#highWaterTs = manifest.checkpointTs;
    await withRetry(async () => {
      const { current, nowTs } = await this.#readRecords(signal);
      if (this.#stateOf(current) === "directory outdated") await this.#compareCheckpoint(nowTs, signal);
    }, { operationName: "the backup", signal });
    await this.sync(manifest.checkpointTs, signal);
  }

  /**
   * Syncs with the registry in PD. Call it after reading the source up to `readTs`, and before making that
   * data restorable. A range deletion registers in PD before it starts, so an unregistered deletion cannot
   * have affected that data.
   */
  sync(readTs: Timestamp, signal: AbortSignal): Promise<void> {
    const syncPromise = this.#pendingSync.then(() =>
      withRetry(() => this.#sync(readTs, signal), { operationName: "the backup", signal })
    );
    // The caller receives the error through the returned promise.
    this.#pendingSync = syncPromise.catch(() => {});
    return syncPromise;
  }

  /**
   * Records a gap in the directory and in PD. Either record is sufficient, so the gap is not lost if the disk
   * is full.
   */
  async record(gap: Gap, signal: AbortSignal): Promise<void> {
    await this.#saveGaps([gap]).catch(async (error) => {
      await this.#putRegistration({ barrierTtlMs: this.#barrierTtlMs });
      throw error;
    });
    await this.sync(this.#highWaterTs, signal);
  }

  /** Records a gap that ends at the current timestamp, even during shutdown. */
  async recordUntilNow(gap: Omit<Gap, "toTs">, signal: AbortSignal): Promise<void> {
    const { pendingTs = 0n } = this.#backup.manifest;
    const endTs = latestTs(this.#backup.manifest);
    const toTs = await this.#client.pd.timestamp().catch(() =>
      (pendingTs > endTs ? pendingTs : endTs) + 1n as Timestamp
    );
    await this.record({ ...gap, toTs }, signal);
  }

  /**
   * Publishes the last checkpoint to PD. Errors are ignored, because an older checkpoint only makes range
   * deletions more conservative.
   */
  async close({ releaseOnExit }: { readonly releaseOnExit: boolean }): Promise<void> {
    await this.#pendingSync;
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), CLOSE_TIMEOUT_MS);
    await this.#sync(this.#highWaterTs, timeout.signal, releaseOnExit ? 0 : this.#barrierTtlMs).catch(
      () => {},
    );
    clearTimeout(timer);
  }

  async #sync(
    readTs: Timestamp,
    signal: AbortSignal,
    barrierTtlMs: number = this.#barrierTtlMs,
  ): Promise<void> {
    const { barrier: name } = this.#backup.manifest;
    const { current, deletions, nowTs } = await this.#readRecords(signal);
    const seenTs = [readTs, current?.seenTs ?? readTs, this.#highWaterTs].reduce((a, b) => a > b ? a : b);
    const previousRegistration = await this.#putRegistration({ seenTs, barrierTtlMs, signal });
    // The cluster may also have been reverted between the read and the write of the registration.
    if ((previousRegistration?.seenTs ?? 0n) < (current?.seenTs ?? 0n)) {
      await this.#saveGaps(
        this.#detectRollback(previousRegistration, await this.#client.pd.timestamp({ signal })),
      );
    }
    this.#highWaterTs = seenTs;
    for (const deletion of deletions) {
      if (deletion.untilTs <= nowTs) await this.#registry.removeDeletion(name, deletion, { signal });
    }
  }

  /** Reads the records in PD, and saves the gaps that they show. */
  async #readRecords(signal: AbortSignal): Promise<
    { current: BackupRegistration | undefined; deletions: readonly DeletionRecord[]; nowTs: Timestamp }
  > {
    const { barrier: name } = this.#backup.manifest;
    const [current, deletions, nowTs] = await Promise.all([
      this.#registry.get(name, { signal }),
      this.#registry.listDeletions(name, { signal }),
      this.#client.pd.timestamp({ signal }),
    ]);
    this.#registeredGap = current?.gap;
    await this.#saveGaps([
      ...this.#detectRollback(current, nowTs),
      ...this.#findMissedGaps(current, { deletions, nowTs }),
    ]);
    this.isDeleting = deletions.some(({ untilTs }) => untilTs > nowTs);
    return { current, deletions, nowTs };
  }

  #stateOf(current: BackupRegistration | undefined): SourceState {
    if ((current?.seenTs ?? 0n) < this.#highWaterTs) return "source reverted";
    const { checkpointTs } = this.#backup.manifest;
    const isInStep = current === undefined || [current.checkpointTs, current.seenTs].includes(checkpointTs);
    return isInStep ? "in step" : "directory outdated";
  }

  /** Records a gap unless the cluster had, at the directory's checkpoint, the state that the log describes. */
  async #compareCheckpoint(nowTs: Timestamp, signal: AbortSignal): Promise<void> {
    const { manifest } = this.#backup;
    const { checkpointTs: fromTs } = manifest;
    // If the next commit would not be restorable anyway, a snapshot follows.
    if (findChain(manifest, fromTs) === undefined) return;
    if (manifest.gaps.some((gap) => gap.fromTs === fromTs)) return;
    try {
      const { isConfirmed, mismatch } = await confirmCheckpoint(this.#backup, this.#client, { signal });
      const detail = mismatch?.detail ?? "they could not be compared";
      if (!isConfirmed) await this.#saveGaps([{ cause: "diverged", fromTs, toTs: nowTs, detail }]);
    } catch (error) {
      // The run reports that GC has passed the checkpoint.
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
    }
  }

  #detectRollback(current: BackupRegistration | undefined, nowTs: Timestamp): Gap[] {
    if (this.#stateOf(current) !== "source reverted") return [];
    const { checkpointTs: fromTs } = this.#backup.manifest;
    return [{ cause: "source-reverted", fromTs, toTs: nowTs > fromTs ? nowTs : fromTs + 1n as Timestamp }];
  }

  /**
   * Returns the gaps caused by range deletions, and any gap that is recorded in PD but missing from an
   * outdated copy of the directory.
   */
  #findMissedGaps(
    current: BackupRegistration | undefined,
    { deletions, nowTs }: { readonly deletions: readonly DeletionRecord[]; readonly nowTs: Timestamp },
  ): Gap[] {
    const { gaps, checkpointTs, snapshots } = this.#backup.manifest;
    const missedGaps = deletions.flatMap(({ range, fromTs, untilTs }): Gap[] => {
      const gap = { cause: "range-deletion", fromTs, range } as const;
      if (untilTs <= nowTs) return [{ ...gap, toTs: untilTs }];
      // The gap is extended when the deletion ends. No snapshot completes until then.
      const isKnown = gaps.some((knownGap) => knownGap.cause === gap.cause && knownGap.fromTs === fromTs);
      return isKnown && this.isDeleting ? [] : [{ ...gap, toTs: nowTs }];
    });
    const { gap } = current ?? {};
    if (
      gap !== undefined && gap.toTs > (snapshots.at(-1)?.ts ?? 0n) &&
      !gaps.some(({ toTs }) => toTs >= gap.toTs)
    ) {
      missedGaps.push({ ...gap, cause: "unknown" });
    }
    if ((current?.checkpointTs ?? 0n) <= checkpointTs) return missedGaps;
    // PD has a later checkpoint, so this directory is an outdated copy and lacks the log that precedes later
    // gaps. Extend those gaps back to the directory's checkpoint.
    const laterGaps = [...gaps, ...missedGaps].filter(({ fromTs }) => fromTs > checkpointTs);
    return [...missedGaps, ...laterGaps.map((gap) => ({ ...gap, fromTs: checkpointTs }))];
  }

  async #saveGaps(current: readonly Gap[]): Promise<void> {
    const { manifest } = this.#backup;
    const { gaps } = mergeGapRecords([manifest, { gaps: current, omitted: [] }]);
    const newGaps = gaps.filter((gap) => current.includes(gap));
    if (newGaps.length === 0) return;
    for (const gap of newGaps) {
      if (manifest.gaps.some(({ cause, fromTs }) => cause === gap.cause && fromTs === gap.fromTs)) continue;
      warn(formatGap(gap, manifest));
    }
    await this.#backup.save({ gaps });
  }

  #putRegistration(
    { seenTs = this.#highWaterTs, barrierTtlMs, signal }: {
      seenTs?: Timestamp;
      barrierTtlMs: number;
      signal?: AbortSignal;
    },
  ): Promise<BackupRegistration | undefined> {
    const { barrier: name, keyspace, range, checkpointTs, gaps } = this.#backup.manifest;
    const lastGap = gaps.at(-1);
    const gap = lastGap === undefined || lastGap.toTs < (this.#registeredGap?.toTs ?? 0n)
      ? this.#registeredGap
      : { fromTs: lastGap.fromTs, toTs: lastGap.toTs };
    const heldUntilTs = seenTs + timestampOf(Math.ceil(barrierTtlMs)) as Timestamp;
    return this.#registry.put({ name, keyspace, range, checkpointTs, seenTs, heldUntilTs, gap }, { signal });
  }
}

const CLOSE_TIMEOUT_MS = 3_000;
