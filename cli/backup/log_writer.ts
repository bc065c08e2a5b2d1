// SPDX-License-Identifier: Apache-2.0
// Writes the backup log. Changes are appended to the tail file. Sealing turns the tail into an immutable
// segment by renaming it, which works even on a full disk.

import { truncate } from "node:fs/promises";
import { join } from "node:path";
import type { Entry, Timestamp } from "../../mod.ts";
import { renameDurably } from "../transfer/files.ts";
import type { KeyWrite } from "../transfer/txn_write.ts";
import type { BackupDirectory } from "./directory.ts";
import type { CoverageRecords, LogFile } from "./manifest.ts";
import { logName, TAIL_FILE } from "./names.ts";
import {
  BLOCK_BYTES,
  encodeCheckpoint,
  encodeEntries,
  encodeHeader,
  encodeJson,
  encodeLogRecord,
  recentCoverageRecords,
} from "./payloads.ts";
import { SegmentWriter } from "./segment.ts";
import { scanSegment } from "./segment_scan.ts";

interface Tail {
  readonly writer: SegmentWriter;
  readonly fromTs: Timestamp;
  readonly openedAt: number;
  entries: number;
  /** The gaps and omissions last written to the file. */
  coverageRecords: CoverageRecords;
}

/** Appends changes to the log of a backup. They become restorable at the next checkpoint. */
export class BackupLogWriter {
  readonly #backup: BackupDirectory;
  #tail: Tail | undefined;
  #buffer: Entry[] = [];
  #bufferedBytes = 0;

  constructor(backup: BackupDirectory) {
    this.#backup = backup;
  }

  /** Appends changes with one commit timestamp. Timestamps must not decrease between calls. */
  async append(commitTs: bigint, writes: readonly KeyWrite[]): Promise<void> {
    for (const { key, value } of writes) {
      const record = encodeLogRecord(commitTs, value);
      this.#buffer.push({ key, value: record });
      this.#bufferedBytes += key.length + record.length;
      if (this.#bufferedBytes >= BLOCK_BYTES) await this.#flush();
    }
  }

  /**
   * Durably records that the log is complete up to `toTs`. Must be called before any change after `toTs` is
   * appended.
   */
  async checkpoint(toTs: Timestamp): Promise<void> {
    const tail = await this.#flush();
    const { manifest } = this.#backup;
    // Write the gap records before the checkpoint, so that a copy of the file never has a checkpoint past an
    // unrecorded gap.
    if (manifest.gaps !== tail.coverageRecords.gaps || manifest.omitted !== tail.coverageRecords.omitted) {
      await tail.writer.append("notes", encodeJson(recentCoverageRecords(manifest)));
      tail.coverageRecords = manifest;
    }
    await tail.writer.append("checkpoint", encodeCheckpoint(toTs));
    await tail.writer.sync();
    this.#publish(tail, toTs);
    const isFull = tail.writer.bytes >= MAX_SEGMENT_BYTES ||
      performance.now() - tail.openedAt >= MAX_SEGMENT_AGE_MS;
    if (isFull || this.#isSnapshotTs(toTs)) await this.rotate();
  }

  /**
   * Discards changes after the last checkpoint, and starts a new tail at that checkpoint or, after a gap, at
   * `restartTs`. An old tail without changes is not sealed, so an idle backup creates no files.
   */
  async rotate(restartTs?: Timestamp): Promise<void> {
    await this.close();
    const { directory, lock } = this.#backup;
    await lock.assertHeld();
    const sealedTs = await this.#seal({ isForced: restartTs !== undefined });
    const [fromTs, toTs] = [restartTs ?? sealedTs, restartTs ?? this.#backup.manifest.checkpointTs];
    const { manifest } = this.#backup;
    const path = join(directory, TAIL_FILE);
    const writer = await SegmentWriter.create(path, encodeHeader(manifest, { type: "log", fromTs }));
    const tail = this.#tail = {
      writer,
      fromTs,
      openedAt: performance.now(),
      entries: 0,
      coverageRecords: manifest,
    };
    if (toTs > fromTs) await writer.append("checkpoint", encodeCheckpoint(toTs));
    await writer.publish(path);
    this.#publish(tail, toTs);
    await this.#backup.save();
  }

  async close(): Promise<void> {
    const tail = this.#tail;
    [this.#tail, this.#buffer, this.#bufferedBytes] = [undefined, [], 0];
    await tail?.writer.close();
  }

  /** Seals the tail after reading it back, and returns the end timestamp of the sealed segments. */
  async #seal({ isForced }: { readonly isForced: boolean }): Promise<Timestamp> {
    const { directory, manifest } = this.#backup;
    const { fromTs, toTs } = manifest.logs.find(({ name }) => name === TAIL_FILE) ?? {};
    if (fromTs === undefined || toTs === undefined || toTs === fromTs) return manifest.checkpointTs;
    const path = join(directory, TAIL_FILE);
    const { checkpoint, fileError } = await scanSegment(path);
    if (checkpoint === undefined || checkpoint.ts < toTs) {
      throw new Error(fileError?.message ?? `"${path}" was truncated while the backup was writing it`);
    }
    const { ts, ...content } = checkpoint;
    this.#backup.set({ checkpointTs: ts });
    if (content.entries === 0 && !isForced && !this.#isSnapshotTs(ts)) return fromTs;
    const log = { name: logName(fromTs, ts), ...content, fromTs, toTs: ts };
    await truncate(path, log.bytes);
    await renameDurably(path, join(directory, log.name));
    this.#replaceTail(log);
    return ts;
  }

  /** A segment ends at each snapshot, so that a restore from the snapshot needs no earlier segment. */
  #isSnapshotTs(ts: Timestamp): boolean {
    const { snapshots, pendingTs } = this.#backup.manifest;
    return ts === pendingTs || snapshots.some((snapshot) => snapshot.ts === ts);
  }

  #publish({ writer: { bytes }, fromTs, entries }: Tail, toTs: Timestamp): void {
    this.#replaceTail({ name: TAIL_FILE, bytes, sha256: "", entries, fromTs, toTs });
  }

  #replaceTail(log: LogFile): void {
    const sealedLogs = this.#backup.manifest.logs.filter(({ name }) =>
      name !== TAIL_FILE && name !== log.name
    );
    this.#backup.set({ logs: [...sealedLogs, log], checkpointTs: log.toTs });
  }

  async #flush(): Promise<Tail> {
    const tail = this.#tail;
    if (tail === undefined) throw new TypeError("The log is closed");
    await this.#backup.lock.assertHeld();
    if (this.#buffer.length === 0) return tail;
    await tail.writer.append("entries", encodeEntries(this.#buffer));
    tail.entries += this.#buffer.length;
    [this.#buffer, this.#bufferedBytes] = [[], 0];
    return tail;
  }
}

const MAX_SEGMENT_BYTES = 16_000_000;
const MAX_SEGMENT_AGE_MS = 300_000;
