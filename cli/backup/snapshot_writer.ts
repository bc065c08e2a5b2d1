// SPDX-License-Identifier: Apache-2.0
// A snapshot of a backup is an export. While it is incomplete, the export's `.info` file is its checkpoint.

import { createHash } from "node:crypto";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type Client, TikvError, type Timestamp } from "../../mod.ts";
import { printable } from "../encoding.ts";
import { writeExport } from "../export.ts";
import { ExportFile, type Job, verifiedHash } from "../export_file.ts";
import { type ExportInfo, readInfo } from "../export_info.ts";
import type { CommandLine } from "../options.ts";
import { type BackupDirectory, snapshotName } from "./directory.ts";

/** What a snapshot is written with. */
export interface SnapshotContext {
  readonly client: Client;
  readonly line: CommandLine;
  readonly backup: BackupDirectory;
  readonly signal: AbortSignal;
}

/** Completes the pending snapshot. It outlasts outages of the cluster, as the log does. */
export async function writeSnapshot(
  { client, line, backup, signal }: SnapshotContext,
  ts: Timestamp,
): Promise<void> {
  const name = snapshotName(ts);
  const file = await openSnapshot({ line, path: join(backup.directory, name), info: emptyInfo(backup, ts) });
  try {
    if (file.info.next !== undefined) await retrying(() => writeExport(client, file, signal), signal);
  } catch (error) {
    // If this fails too, the next run resumes from the previous checkpoint.
    await backup.lock.assertHeld().then(() => file.save()).catch(() => {});
    throw error;
  } finally {
    await file.close();
  }
  const { entries, fileBytes: bytes, sha256 = "" } = file.info;
  await backup.update(({ snapshots }) => ({
    snapshots: [...snapshots, { name, ts, entries, bytes, sha256 }],
    pendingTs: undefined,
  }));
}

function emptyInfo({ manifest }: BackupDirectory, ts: Timestamp): ExportInfo {
  const { clusterId, keyspace, range, barrier: holder } = manifest;
  const progress = { entries: 0, checksum: 0n, sha256: undefined, fileBytes: 0, next: range.start };
  return { clusterId, keyspace, form: "binary", range, ts, holder, ...progress };
}

async function openSnapshot(empty: Job): Promise<ExportFile> {
  try {
    const job = { ...empty, info: await readInfo(empty.path) ?? empty.info };
    return await ExportFile.open(job, await verifiedHash(job));
  } catch {
    console.error(
      `(the incomplete snapshot "${printable(empty.path)}" cannot be resumed: starting it again)`,
    );
    return await ExportFile.open(empty, createHash("sha256"));
  }
}

async function retrying(work: () => Promise<void>, signal: AbortSignal): Promise<void> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      signal.throwIfAborted();
      if (!TikvError.is(error) || error.retry !== "call") throw error;
      console.error(`tikv: warning: the snapshot is stalled, retrying: ${printable(error.message)}`);
      await delay(RETRY_MS);
    }
  }
}

const RETRY_MS = 1_000;
