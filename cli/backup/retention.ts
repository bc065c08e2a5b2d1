// SPDX-License-Identifier: Apache-2.0

import { physicalMsOf } from "../../mod.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { verifyFiles } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { type Backup, filesOf, type Manifest, type SnapshotFile, tailOf } from "./manifest.ts";

/**
 * The retention policy. Files older than a snapshot expire when that snapshot is old enough by both PD's clock
 * and the local one, and has been verified.
 */
export class Retention {
  readonly #backup: Backup;
  readonly #retentionMs: number;
  /** Timestamps of the snapshots that failed verification. */
  readonly corruptSnapshots: Set<bigint> = new Set();

  constructor(backup: Backup, retentionMs: number) {
    this.#backup = backup;
    this.#retentionMs = retentionMs;
  }

  get hasExpiredFiles(): boolean {
    return this.#oldestRetainedSnapshot() !== undefined;
  }

  /** Returns the files to keep; undefined if none has expired. */
  async plan(signal?: AbortSignal): Promise<Pick<Manifest, "snapshots" | "logs"> | undefined> {
    for (let oldest; (oldest = this.#oldestRetainedSnapshot()) !== undefined;) {
      const corruptions = await verifyFiles(this.#backup, filesOf({ snapshots: [oldest], logs: [] }), {
        signal,
      });
      if (corruptions.size === 0) return filesFrom(this.#backup.manifest, oldest.ts);
      for (const { message } of corruptions.values()) warn(`${message}; the previous snapshot is kept`);
      this.corruptSnapshots.add(oldest.ts);
    }
    return undefined;
  }

  /** Deletes the expired files of the same backup. Works offline and on a full disk. */
  async apply(backup: BackupDirectory, signal: AbortSignal): Promise<void> {
    const ts = (await this.plan(signal))?.snapshots[0]?.ts;
    if (ts === undefined) return;
    // On a full disk the manifest can be written only after the deletion.
    const isSaved = await backup.save(filesFrom(backup.manifest, ts)).then(() => true, () => false);
    await backup.remove((file) => file.type === "log" ? file.toTs <= ts : file.ts < ts);
    if (!isSaved) await backup.save();
  }

  /** The newest snapshot that covers the retention period; undefined if no older file can be deleted. */
  #oldestRetainedSnapshot(): SnapshotFile | undefined {
    const { manifest } = this.#backup;
    const { snapshots, logs: [log], checkpointTs } = manifest;
    const agesMs = localAgesOf(snapshots);
    const oldest = snapshots.findLast(({ ts }, index) =>
      ts <= checkpointTs && physicalMsOf(checkpointTs) - physicalMsOf(ts) >= this.#retentionMs &&
      (agesMs[index] ?? 0) >= this.#retentionMs &&
      !this.corruptSnapshots.has(ts) && gapsAfter(manifest, ts).every(({ fromTs }) => fromTs >= ts)
    );
    if (oldest === undefined) return undefined;
    const hasOlderLog = log !== undefined && log !== tailOf(manifest) && log.toTs <= oldest.ts;
    return oldest !== snapshots[0] || hasOlderLog ? oldest : undefined;
  }
}

/**
 * The ages of snapshots by the local clock. None is older than an earlier one, even if the clock was set back
 * when it was taken. A time in the future bounds no other snapshot, or it would suspend retention until then.
 */
function localAgesOf(snapshots: readonly SnapshotFile[]): number[] {
  let minAgeMs = Infinity;
  return snapshots.map(({ ts, createdMs = physicalMsOf(ts) }) => {
    const ageMs = Date.now() - createdMs;
    return ageMs < 0 ? 0 : minAgeMs = Math.min(minAgeMs, ageMs);
  });
}

/** The snapshot at `ts` and everything after it. */
function filesFrom(manifest: Manifest, ts: bigint): Pick<Manifest, "snapshots" | "logs"> {
  return {
    snapshots: manifest.snapshots.filter((snapshot) => snapshot.ts >= ts),
    logs: manifest.logs.filter((log) => log.toTs > ts || log === tailOf(manifest)),
  };
}
