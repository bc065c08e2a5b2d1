// SPDX-License-Identifier: Apache-2.0
// `tikv backup list`, `backup status` and `backup verify`. All are offline and read-only.

import { physicalMsOf } from "../../mod.ts";
import { formatTime, getDurationOption } from "../args/duration.ts";
import { type CommandLine, formatRange } from "../args/options.ts";
import { escapeUnprintable } from "../formats/encoding.ts";
import { formatScope } from "../formats/export_manifest.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";
import { formatMegabytes } from "../terminal/progress.ts";
import { type Catalog, getDirectoryOperand, readBackup } from "./catalog.ts";
import { checkFileSizes, verifyFiles } from "./files.ts";
import { formatGap, gapsAfter, UNVERIFIED_WARNING } from "./gaps.ts";
import { type BackupFile, filesOf, type Manifest, totalBytesOf } from "./manifest.ts";
import { TAIL_FILE } from "./names.ts";
import { formatOmission } from "./omissions.ts";
import {
  filesOfChain,
  findChain,
  findCoverageGaps,
  formatWindows,
  latestTs,
  restorableWindows,
  type TimestampWindow,
  unverifiedWindows,
  withoutCorruptFiles,
} from "./windows.ts";

/** Prints the restorable windows and the gaps, without reading the files that the manifest lists. */
export async function listBackup(args: CommandLine, print: Print): Promise<number> {
  const { manifest, corruptions } = await openCatalog(args);
  const { clusterId, keyspace, range, barrier, pendingTs, snapshots, logs, omitted } = manifest;
  const windows = restorableWindows(withoutCorruptFiles(manifest, corruptions));
  const unverified = unverifiedWindows(manifest, windows);
  for (const { message } of corruptions.values()) warn(message);
  if (args.isJson) {
    const gaps = gapsToJson(manifest);
    await print(
      formatJson({
        clusterId,
        keyspace,
        barrier,
        windows,
        unconfirmed: unverified,
        gaps,
        omitted,
        pendingTs,
        snapshots,
        logs,
      }),
    );
    return 0;
  }
  await print(escapeUnprintable(`Backup of ${formatRange(range)} in ${formatScope(manifest)}`));
  const size = (files: readonly BackupFile[]): string => formatMegabytes(totalBytesOf(files));
  const pendingSnapshotText = pendingTs === undefined
    ? ""
    : `; incomplete snapshot: ${formatTime(pendingTs)}`;
  await print(
    `Snapshots: ${snapshots.length} (${size(filesOf({ snapshots, logs: [] }))}); ` +
      `logs: ${logs.length} (${size(logs)})${pendingSnapshotText}`,
  );
  const lastVerified = snapshots.findLast(({ isChecked }) => isChecked);
  await print(
    `Last snapshot that matched the log: ${
      lastVerified === undefined ? "none" : formatTime(lastVerified.ts)
    }\n`,
  );
  const rows = windows.map(({ fromTs, toTs }) => [formatTime(fromTs), formatTime(toTs), fromTs, toTs]);
  await print(
    rows.length === 0
      ? NOTHING_RESTORABLE_MESSAGE
      : formatTable(["restorable from", "until", "first timestamp", "last timestamp"], rows),
  );
  if (unverified.length > 0) await print(formatUnverified(unverified));
  for (const warningText of formatWarnings(manifest)) await print(escapeUnprintable(warningText));
  return 0;
}

/**
 * Prints the backup lag: the age of the last restorable timestamp. Exits with 1 if nothing is restorable, a
 * required file is missing, or the lag exceeds `--max-lag`.
 */
export async function backupStatus(args: CommandLine, print: Print): Promise<number> {
  const maxLagMs = getDurationOption(args, "max-lag") ?? Infinity;
  const backup = await openCatalog(args);
  const { manifest } = backup;
  const chain = findChain(manifest, latestTs(manifest));
  const sizeErrors = chain === undefined ? [] : await checkFileSizes(backup, filesOfChain(chain));
  const toTs = restorableWindows(withoutCorruptFiles(manifest, backup.corruptions)).at(-1)?.toTs;
  const lagMs = toTs === undefined ? undefined : Math.max(0, Date.now() - physicalMsOf(toTs));
  const problems = [
    ...[...sizeErrors, backup.corruptions.get(TAIL_FILE)].flatMap((corruption) => corruption?.message ?? []),
    ...lagMs === undefined
      ? [NOTHING_RESTORABLE_MESSAGE]
      : lagMs > maxLagMs
      ? ["The lag exceeds --max-lag"]
      : [],
  ];
  const lagSeconds = lagMs === undefined ? null : Math.round(lagMs / 100) / 10;
  const gaps = formatOpenGaps(manifest);
  if (args.isJson) {
    const time = toTs === undefined ? null : formatTime(toTs);
    await print(
      formatJson({
        isHealthy: problems.length === 0,
        lagSeconds,
        time,
        timestamp: toTs ?? null,
        problems,
        gaps,
      }),
    );
  } else {
    if (toTs !== undefined) await print(`lag: ${lagSeconds} s; restorable until ${formatTime(toTs)}`);
    for (const problem of [...problems, ...gaps]) await print(escapeUnprintable(problem));
  }
  return problems.length === 0 ? 0 : 1;
}

/**
 * Reads every file. Exits with 1 if one is missing or corrupt, or the end of the backup is not restorable.
 */
export async function verifyBackup(args: CommandLine, print: Print): Promise<number> {
  const catalog = await openCatalog(args);
  const { manifest } = catalog;
  const files = filesOf(manifest);
  const readErrors = await verifyFiles(catalog, files);
  // A running backup may have deleted files for retention during the verification.
  const names = new Set(filesOf((await readBackup(catalog.directory)).manifest).map(({ name }) => name));
  const corruptionsByFile = new Map([
    ...[...readErrors].filter(([name]) => names.has(name)),
    ...catalog.corruptions,
  ]);
  const faults = [...corruptionsByFile.values()].map(({ message }) => message);
  const windows = restorableWindows(
    withoutCorruptFiles(manifest, new Map([...readErrors, ...corruptionsByFile])),
  );
  const unverified = unverifiedWindows(manifest, windows);
  for (const gap of findCoverageGaps(manifest)) {
    if (manifest.gaps.some(({ fromTs, toTs }) => fromTs <= gap.fromTs && gap.fromTs < toTs)) continue;
    faults.push(`The log has a gap from ${formatWindows([gap])}: files are missing`);
  }
  // A recorded gap fails verification only until a later snapshot exists.
  faults.push(...formatOpenGaps(manifest));
  const isValid = faults.length === 0 && windows.length > 0;
  if (args.isJson) {
    const [gaps, { omitted }] = [gapsToJson(manifest), manifest];
    await print(
      formatJson({
        isValid,
        files: files.length,
        bytes: totalBytesOf(files),
        faults,
        windows,
        unconfirmed: unverified,
        gaps,
        omitted,
      }),
    );
  } else {
    for (const text of new Set([...faults, ...formatWarnings(manifest)])) {
      await print(escapeUnprintable(text));
    }
    const intactFiles = files.filter(({ name }) => !readErrors.has(name) && !corruptionsByFile.has(name));
    await print(
      `${intactFiles.length} of ${plural(files.length, "file")} verified, ${
        formatMegabytes(totalBytesOf(files))
      }`,
    );
    if (unverified.length > 0) await print(formatUnverified(unverified));
    await print(windows.length === 0 ? NOTHING_RESTORABLE_MESSAGE : `restorable: ${formatWindows(windows)}`);
  }
  return isValid ? 0 : 1;
}

async function openCatalog(args: CommandLine): Promise<Catalog> {
  const catalog = await readBackup(getDirectoryOperand(args));
  for (const warning of catalog.warnings) warn(warning);
  return catalog;
}

function formatOpenGaps(manifest: Manifest): string[] {
  return gapsAfter(manifest, manifest.snapshots.at(-1)?.ts ?? 0n).map((gap) => formatGap(gap, manifest));
}

function gapsToJson(manifest: Manifest): object[] {
  return manifest.gaps.map((gap) => {
    const { cause, fromTs, toTs } = gap;
    return { cause, fromTs, toTs, message: formatGap(gap, manifest) };
  });
}

function formatUnverified(windows: readonly TimestampWindow[]): string {
  return `Not confirmed by a later snapshot: ${formatWindows(windows)} (${UNVERIFIED_WARNING})`;
}

function formatWarnings(manifest: Manifest): string[] {
  const { gaps, omitted, range } = manifest;
  return [
    ...gaps.map((gap) => formatGap(gap, manifest)),
    ...omitted.map((kind) => `Note: ${formatOmission(kind, { range, action: "backed up" })}`),
  ];
}

const NOTHING_RESTORABLE_MESSAGE = "Nothing is restorable: the backup has no complete, intact snapshot";
