// SPDX-License-Identifier: Apache-2.0
// Updates the backup's registration in PD, and derives log gaps from the records there.

import { type Client, type Timestamp, timestampOf } from "../../mod.ts";
import {
  type BackupRegistration,
  BackupRegistry,
  type DeletionRecord,
} from "../../src/admin/backup_registry.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { formatGap, mergeGapRecords } from "./gaps.ts";
import { filesOf, type Gap } from "./manifest.ts";
import { isFormat1 } from "./names.ts";
import { withRetry } from "./retrying.ts";

/**
 * Detects range deletions, and detects if the source cluster or the backup directory was reverted to an
 * earlier state.
 */
export class SourceMonitor {
  readonly #client: Client;
  readonly #backup: BackupDirectory;
  readonly #registry: BackupRegistry;
  readonly #barrierTtlMs: number;
  /** The last high-water mark (`seenTs`) that PD acknowledged; 0 before the backup is registered. */
  #highWaterTs: Timestamp;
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
    const isRegistered = filesOf(backup.manifest).some(({ name }) => !isFormat1(name));
    this.#highWaterTs = isRegistered ? backup.manifest.checkpointTs : 0n as Timestamp;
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

  #detectRollback(current: BackupRegistration | undefined, nowTs: Timestamp): Gap[] {
    if ((current?.seenTs ?? 0n) >= this.#highWaterTs) return [];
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
