// SPDX-License-Identifier: Apache-2.0

import { physicalMsOf } from "../../mod.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { verifyFiles } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { filesOf, type SnapshotFile } from "./manifest.ts";
import { TAIL } from "./names.ts";

/**
 * Applies the retention policy. Files older than a snapshot are deleted only after that snapshot has been
 * verified.
 */
export class Retention {
  readonly #backup: BackupDirectory;
  readonly #retentionMs: number;
  /** Timestamps of the snapshots that failed verification. */
  readonly damaged: Set<bigint> = new Set();

  constructor(backup: BackupDirectory, retentionMs: number) {
    this.#backup = backup;
    this.#retentionMs = retentionMs;
  }

  get isDue(): boolean {
    return this.#oldestRetainedSnapshot() !== undefined;
  }

  /** Deletes expired files. Works offline and on a full disk. */
  async apply(signal: AbortSignal): Promise<void> {
    for (let oldest; (oldest = this.#oldestRetainedSnapshot()) !== undefined;) {
      const faults = await verifyFiles(this.#backup, filesOf({ snapshots: [oldest], logs: [] }), { signal });
      if (faults.size === 0) return await this.#deleteBefore(oldest);
      for (const { message } of faults.values()) warn(`${message}; the previous snapshot is kept`);
      this.damaged.add(oldest.ts);
    }
  }

  /** The newest snapshot that covers the retention period; undefined if no older file can be deleted. */
  #oldestRetainedSnapshot(): SnapshotFile | undefined {
    const { manifest } = this.#backup;
    const { snapshots, logs: [log], checkpointTs } = manifest;
    const oldest = snapshots.findLast(({ ts }) =>
      ts <= checkpointTs && physicalMsOf(checkpointTs) - physicalMsOf(ts) >= this.#retentionMs &&
      !this.damaged.has(ts) && gapsAfter(manifest, ts).every(({ fromTs }) => fromTs >= ts)
    );
    if (oldest === undefined) return undefined;
    const hasOlderLog = log !== undefined && log.name !== TAIL && log.toTs <= oldest.ts;
    return oldest !== snapshots[0] || hasOlderLog ? oldest : undefined;
  }

  async #deleteBefore({ ts }: SnapshotFile): Promise<void> {
    const backup = this.#backup;
    const { snapshots, logs } = backup.manifest;
    const retainedFiles = {
      snapshots: snapshots.filter((snapshot) => snapshot.ts >= ts),
      logs: logs.filter(({ name, toTs }) => toTs > ts || name === TAIL),
    };
    // On a full disk the manifest can be written only after the deletion.
    const isSaved = await backup.save(retainedFiles).then(() => true, () => false);
    await backup.remove((file) => file.type === "log" ? file.toTs <= ts : file.ts < ts);
    if (!isSaved) await backup.save();
  }
}
