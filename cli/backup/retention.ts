// SPDX-License-Identifier: Apache-2.0

import { physicalMsOf } from "../../mod.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { verifyFiles } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { filesOf, type SnapshotFile } from "./manifest.ts";
import { TAIL_FILE } from "./names.ts";

/**
 * Applies the retention policy. Files older than a snapshot are deleted only after that snapshot has been
 * verified.
 */
export class Retention {
  readonly #backup: BackupDirectory;
  readonly #retentionMs: number;
  /** Timestamps of the snapshots that failed verification. */
  readonly corruptSnapshots: Set<bigint> = new Set();

  constructor(backup: BackupDirectory, retentionMs: number) {
    this.#backup = backup;
    this.#retentionMs = retentionMs;
  }

  get hasExpiredFiles(): boolean {
    return this.#oldestRetainedSnapshot() !== undefined;
  }

  /** Deletes expired files. Works offline and on a full disk. */
  async apply(signal: AbortSignal): Promise<void> {
    for (let oldestSnapshot; (oldestSnapshot = this.#oldestRetainedSnapshot()) !== undefined;) {
      const corruptions = await verifyFiles(
        this.#backup,
        filesOf({ snapshots: [oldestSnapshot], logs: [] }),
        { signal },
      );
      if (corruptions.size === 0) return await this.#deleteBefore(oldestSnapshot);
      for (const { message } of corruptions.values()) warn(`${message}; the previous snapshot is kept`);
      this.corruptSnapshots.add(oldestSnapshot.ts);
    }
  }

  /** The newest snapshot that covers the retention period; undefined if no older file can be deleted. */
  #oldestRetainedSnapshot(): SnapshotFile | undefined {
    const { manifest } = this.#backup;
    const { snapshots, logs: [log], checkpointTs } = manifest;
    const oldestSnapshot = snapshots.findLast(({ ts }) =>
      ts <= checkpointTs && physicalMsOf(checkpointTs) - physicalMsOf(ts) >= this.#retentionMs &&
      !this.corruptSnapshots.has(ts) && gapsAfter(manifest, ts).every(({ fromTs }) => fromTs >= ts)
    );
    if (oldestSnapshot === undefined) return undefined;
    const hasOlderLog = log !== undefined && log.name !== TAIL_FILE && log.toTs <= oldestSnapshot.ts;
    return oldestSnapshot !== snapshots[0] || hasOlderLog ? oldestSnapshot : undefined;
  }

  async #deleteBefore({ ts }: SnapshotFile): Promise<void> {
    const backup = this.#backup;
    const { snapshots, logs } = backup.manifest;
    const retainedFiles = {
      snapshots: snapshots.filter((snapshot) => snapshot.ts >= ts),
      logs: logs.filter(({ name, toTs }) => toTs > ts || name === TAIL_FILE),
    };
    // On a full disk the manifest can be written only after the deletion.
    const isSaved = await backup.save(retainedFiles).then(() => true, () => false);
    await backup.remove((file) => file.type === "log" ? file.toTs <= ts : file.ts < ts);
    if (!isSaved) await backup.save();
  }
}
