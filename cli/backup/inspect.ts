// SPDX-License-Identifier: Apache-2.0
// `tikv backup list` and `tikv backup verify`. Neither connects to a cluster.

import { showMoment } from "../duration.ts";
import { printable } from "../encoding.ts";
import { showPlace } from "../export_info.ts";
import type { CommandLine } from "../options.ts";
import { json, type Print, table } from "../output.ts";
import { megabytes } from "../progress.ts";
import { showRange } from "../range.ts";
import { bytesOf, faultsOf } from "./files.ts";
import { type BackupFile, type Manifest, readManifest } from "./manifest.ts";
import { gapsOf, showWindows, windowsOf } from "./windows.ts";

/** Prints the restorable windows according to the manifest. */
export async function listBackup(line: CommandLine, print: Print): Promise<number> {
  const manifest = await readManifest(line.operands[0] ?? "");
  const { clusterId, keyspace, range, barrier, pendingTs, snapshots, logs } = manifest;
  const windows = windowsOf(manifest);
  if (line.isJson) {
    await print(json({ clusterId, keyspace, barrier, windows, pendingTs, snapshots, logs }));
    return 0;
  }
  await print(printable(`Backup of ${showRange(range)} in ${showPlace(manifest)}`));
  const size = (files: readonly BackupFile[]): string => `${files.length} (${megabytes(bytesOf(files))})`;
  const pending = pendingTs === undefined ? "" : `; incomplete snapshot: ${showMoment(pendingTs)}`;
  await print(`Snapshots: ${size(snapshots)}; logs: ${size(logs)}${pending}\n`);
  const rows = windows.map(({ fromTs, toTs }) => [showMoment(fromTs), showMoment(toTs), fromTs, toTs]);
  await print(
    rows.length === 0
      ? NOTHING
      : table(["restorable from", "until", "first timestamp", "last timestamp"], rows),
  );
  return 0;
}

/** Reads every file. Exits with 1 if one is missing or damaged, there is a gap, or nothing is restorable. */
export async function verifyBackup(line: CommandLine, print: Print): Promise<number> {
  const [directory = ""] = line.operands;
  const before = await readManifest(directory);
  const found = await faultsOf({ directory, manifest: before }, filesOf(before));
  // The retention of a running backup may have deleted files meanwhile.
  const names = new Set(filesOf(await readManifest(directory)).map(({ name }) => name));
  const faults = [...found].filter(([{ name }]) => names.has(name)).map(([, fault]) => fault);
  for (const gap of gapsOf(before)) faults.push(`The log has a gap from ${showWindows([gap])}`);
  const windows = windowsOf({
    snapshots: before.snapshots.filter((file) => !found.has(file)),
    logs: before.logs.filter((file) => !found.has(file)),
  });
  const isValid = faults.length === 0 && windows.length > 0;
  const files = filesOf(before);
  if (line.isJson) {
    await print(json({ isValid, files: files.length, bytes: bytesOf(files), faults, windows }));
  } else {
    for (const fault of faults) await print(printable(fault));
    await print(
      `${files.length - found.size} of ${files.length} files verified, ${megabytes(bytesOf(files))}`,
    );
    await print(windows.length === 0 ? NOTHING : `restorable: ${showWindows(windows)}`);
  }
  return isValid ? 0 : 1;
}

function filesOf({ snapshots, logs }: Manifest): BackupFile[] {
  return [...snapshots, ...logs];
}

const NOTHING = "Nothing is restorable: the backup has no complete, intact snapshot";
