// SPDX-License-Identifier: Apache-2.0

import { createHash, type Hash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { join } from "node:path";
import type { Entry, Timestamp } from "../../mod.ts";
import { packed } from "../export_form.ts";
import type { Write } from "../txn_write.ts";
import type { BackupDirectory } from "./directory.ts";
import { logRecord } from "./log_record.ts";
import type { LogFile } from "./manifest.ts";

interface OpenLog {
  readonly name: string;
  readonly fromTs: Timestamp;
  readonly handle: FileHandle;
  readonly hash: Hash;
  bytes: number;
  entries: number;
}

/** Appends changes to the log of a backup. They become restorable at the next checkpoint. */
export class LogWriter {
  readonly #backup: BackupDirectory;
  #file: OpenLog | undefined;
  #buffer: Entry[] = [];
  #bufferedBytes = 0;

  constructor(backup: BackupDirectory) {
    this.#backup = backup;
  }

  /** Adds changes that were committed at one timestamp, not before the previous ones. */
  async append(commitTs: bigint, writes: readonly Write[]): Promise<void> {
    for (const { key, value } of writes) {
      const record = logRecord(commitTs, value);
      this.#buffer.push({ key, value: record });
      this.#bufferedBytes += key.length + record.length;
      if (this.#bufferedBytes >= BUFFER_BYTES) await this.#flush();
    }
  }

  /** Records durably that the log is complete up to `toTs`. No later change may have been appended. */
  async checkpoint(toTs: Timestamp): Promise<void> {
    const { logs, checkpointTs, snapshots, pendingTs } = this.#backup.manifest;
    // A file ends at each snapshot, so that the snapshot needs no older file and retention can delete it.
    const snapshotTs = pendingTs ?? snapshots.at(-1)?.ts ?? 0n;
    const reachesSnapshot = ({ fromTs }: LogFile): boolean => fromTs < snapshotTs && snapshotTs <= toTs;
    const previous = logs.at(-1);
    // Without changes the previous file covers the time, so that idle runs create no files.
    const isIdle = this.#file === undefined && this.#buffer.length === 0 && previous?.toTs === checkpointTs &&
      !reachesSnapshot(previous);
    const log = isIdle ? { ...previous, toTs } : await this.#sync(toTs);
    await this.#backup.update(({ logs }) => ({
      logs: [...logs.filter(({ name }) => name !== log.name), log],
      checkpointTs: toTs,
    }));
    if (log.bytes >= FILE_BYTES || reachesSnapshot(log)) await this.close();
  }

  /** Closes the current file. */
  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.handle.close();
  }

  async #sync(toTs: Timestamp): Promise<LogFile> {
    const { name, fromTs, handle, hash, bytes, entries } = await this.#flush();
    await handle.datasync();
    return { name, fromTs, toTs, entries, bytes, sha256: hash.copy().digest("hex") };
  }

  async #flush(): Promise<OpenLog> {
    await this.#backup.lock.assertHeld();
    const file = this.#file ??= await this.#open();
    if (this.#buffer.length === 0) return file;
    const bytes = packed(this.#buffer);
    for (let at = 0; at < bytes.length;) {
      at += (await file.handle.write(bytes, at, bytes.length - at, file.bytes + at)).bytesWritten;
    }
    file.hash.update(bytes);
    file.bytes += bytes.length;
    file.entries += this.#buffer.length;
    [this.#buffer, this.#bufferedBytes] = [[], 0];
    return file;
  }

  async #open(): Promise<OpenLog> {
    const { directory, manifest: { checkpointTs: fromTs } } = this.#backup;
    const name = `log-${fromTs}.tikvlog`;
    const handle = await open(join(directory, name), "wx");
    return { name, fromTs, handle, hash: createHash("sha256"), bytes: 0, entries: 0 };
  }
}

const BUFFER_BYTES = 1 << 18;
const FILE_BYTES = 256_000_000;
