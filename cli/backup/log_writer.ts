// SPDX-License-Identifier: Apache-2.0
// Writes the backup log. Changes are appended to the tail, which each checkpoint renames after its content.
// Sealing turns the tail into an immutable segment by renaming it too, which works even on a full disk. Copy
// tools that are too slow for the tail find a recent copy of it (tail_copies.ts).

import { mkdir, rm, rmdir, truncate } from "node:fs/promises";
import { join } from "node:path";
import type { Entry, Timestamp } from "../../mod.ts";
import { renameDurably } from "../transfer/files.ts";
import type { KeyWrite } from "../transfer/txn_write.ts";
import type { BackupDirectory } from "./directory.ts";
import { type CoverageRecords, type LogFile, tailOf } from "./manifest.ts";
import { fileIdOf, FORMAT_2_TAIL_FILE, LIVE_DIRECTORY, liveTailName, logName } from "./names.ts";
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
import { TailCopies } from "./tail_copies.ts";

/** The position at which a tail starts. */
type TailStart = Pick<LogFile, "previous" | "fromTs">;

interface Tail extends TailStart {
  readonly writer: SegmentWriter;
  readonly openedAt: number;
  entries: number;
  /** The gaps and omissions last written to the file. */
  coverageRecords: CoverageRecords;
}

/** Appends changes to the log of a backup. They become restorable at the next checkpoint. */
export class BackupLogWriter {
  readonly #backup: BackupDirectory;
  readonly #copies: TailCopies;
  #tail: Tail | undefined;
  #buffer: Entry[] = [];
  #bufferedBytes = 0;

  constructor(backup: BackupDirectory) {
    this.#backup = backup;
    this.#copies = new TailCopies(backup.directory);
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
    const hasNews = manifest.gaps !== tail.coverageRecords.gaps ||
      manifest.omitted !== tail.coverageRecords.omitted;
    if (hasNews) {
      await tail.writer.append("notes", encodeJson(recentCoverageRecords(manifest)));
      tail.coverageRecords = manifest;
    }
    await tail.writer.append("checkpoint", encodeCheckpoint(toTs));
    const log = await this.#publish(tail, toTs);
    const isFull = tail.writer.bytes >= MAX_SEGMENT_BYTES ||
      performance.now() - tail.openedAt >= MAX_SEGMENT_AGE_MS;
    // A new gap starts a segment, so that two files have its record, and every copy tool finds it at once.
    if (isFull || hasNews || this.#isSnapshotTs(toTs)) await this.rotate();
    else await this.#copies.refresh(log);
  }

  /**
   * Discards changes after the last checkpoint, and repeats that checkpoint with the current gaps. A gap inside
   * the tail is then recorded in the same file as the changes that it invalidates.
   */
  async rewind(): Promise<void> {
    const { manifest } = this.#backup;
    [this.#buffer, this.#bufferedBytes] = [[], 0];
    const tail = await this.#flush();
    await tail.writer.rewind();
    tail.entries = tailOf(manifest)?.entries ?? 0;
    if (manifest.checkpointTs > tail.fromTs) await this.checkpoint(manifest.checkpointTs);
    else await this.rotate();
  }

  /**
   * Discards changes after the last checkpoint, and starts a new tail at that checkpoint or, after a gap, at
   * `restartTs`. An old tail without changes is not sealed, so an idle backup creates no files.
   */
  async rotate(restartTs?: Timestamp): Promise<void> {
    await this.#closeTail();
    const { directory, lock } = this.#backup;
    await lock.assertHeld();
    const end = await this.#seal({ isForced: restartTs !== undefined });
    const { manifest } = this.#backup;
    const [fromTs, toTs] = [restartTs ?? end.fromTs, restartTs ?? manifest.checkpointTs];
    // A copy can have a snapshot without the logs that lead to it.
    const snapshot = manifest.snapshots.at(-1);
    const previous = snapshot?.ts === fromTs && snapshot.previous !== "" ? snapshot.previous : end.previous;
    const replacedName = tailOf(manifest)?.name;
    await mkdir(join(directory, LIVE_DIRECTORY), { recursive: true, mode: 0o700 });
    const writer = await SegmentWriter.create(
      join(directory, LIVE_DIRECTORY, "tail.tikvseg"),
      encodeHeader(manifest, { type: "log", fromTs, previous }),
    );
    const tail = this.#tail = {
      ...{ writer, fromTs, previous },
      openedAt: performance.now(),
      entries: 0,
      coverageRecords: manifest,
    };
    if (toTs > fromTs) await writer.append("checkpoint", encodeCheckpoint(toTs));
    const log = await this.#publish(tail, toTs);
    const copy = await this.#copies.add(log);
    await this.#backup.save();
    if (replacedName !== undefined && replacedName !== log.name && replacedName !== copy.name) {
      await rm(join(directory, replacedName), { force: true });
    }
  }

  /** Closes the log. After {@linkcode rotate}, one copy of the tail is all that remains of it. */
  async close(): Promise<void> {
    const wasOpen = this.#tail !== undefined;
    await this.#closeTail();
    const { directory, manifest, lock } = this.#backup;
    const tail = tailOf(manifest);
    const copy = wasOpen && tail !== undefined ? this.#copies.find(tail) : undefined;
    if (tail === undefined || copy === undefined) return;
    try {
      await lock.assertHeld();
      this.#replaceTail(copy);
      await this.#copies.removeReplaced(0);
      await rm(join(directory, tail.name));
      await rmdir(join(directory, LIVE_DIRECTORY));
    } catch {
      // What remains is redundant, and the next run deletes it.
    }
  }

  async #closeTail(): Promise<void> {
    const tail = this.#tail;
    [this.#tail, this.#buffer, this.#bufferedBytes] = [undefined, [], 0];
    await tail?.writer.close();
  }

  /** Seals the tail after reading it back, and returns the end of the sealed segments. */
  async #seal({ isForced }: { readonly isForced: boolean }): Promise<TailStart> {
    const { directory, manifest } = this.#backup;
    const tail = tailOf(manifest);
    if (tail === undefined) {
      return { previous: manifest.logs.at(-1)?.id ?? "", fromTs: manifest.checkpointTs };
    }
    const { previous, fromTs, toTs } = tail;
    if (toTs === fromTs) return tail;
    const path = join(directory, tail.name);
    const { checkpoint, fileError } = await scanSegment(directory, tail.name);
    if (checkpoint === undefined || checkpoint.ts < toTs) {
      throw new Error(fileError?.message ?? `"${path}" was truncated while the backup was writing it`);
    }
    const { ts, ...content } = checkpoint;
    this.#backup.set({ checkpointTs: ts });
    if (content.entries === 0 && !isForced && !this.#isSnapshotTs(ts)) return tail;
    const id = tail.name === FORMAT_2_TAIL_FILE ? "" : fileIdOf(content.sha256);
    const log = { name: logName(fromTs, ts, id), ...content, fromTs, toTs: ts, previous, id };
    await truncate(path, log.bytes);
    await renameDurably(path, join(directory, log.name));
    this.#replaceTail(log);
    return { previous: id, fromTs: ts };
  }

  /** A segment ends at each snapshot, so that a restore from the snapshot needs no earlier segment. */
  #isSnapshotTs(ts: Timestamp): boolean {
    const { snapshots, pendingTs } = this.#backup.manifest;
    return ts === pendingTs || snapshots.some((snapshot) => snapshot.ts === ts);
  }

  /** Makes the frames so far durable, under the name of their content. */
  async #publish({ writer, fromTs, previous, entries }: Tail, toTs: Timestamp): Promise<LogFile> {
    const id = fileIdOf(writer.sha256);
    const name = liveTailName(fromTs, toTs, id);
    await writer.publish(join(this.#backup.directory, name));
    const log = { name, bytes: writer.bytes, sha256: "", entries, fromTs, toTs, previous, id };
    this.#replaceTail(log);
    return log;
  }

  #replaceTail(log: LogFile): void {
    const { manifest } = this.#backup;
    const tail = tailOf(manifest);
    const earlierLogs = manifest.logs.filter((file) => file !== tail && file.name !== log.name);
    this.#backup.set({ logs: [...earlierLogs, log], checkpointTs: log.toTs });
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
