// SPDX-License-Identifier: Apache-2.0
// `tikv backup list`, `backup status` and `backup verify`. All are offline and read-only.

import { physicalMsOf, type Timestamp } from "../../mod.ts";
import { formatDuration, formatTime, getDurationOption } from "../args/duration.ts";
import { type CommandLine, formatRange } from "../args/options.ts";
import { escapeUnprintable } from "../formats/encoding.ts";
import { formatScope } from "../formats/export_manifest.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";
import { formatMegabytes } from "../terminal/progress.ts";
import { type Catalog, formatChoice, openHistories, readHistories } from "./catalog.ts";
import { checkFileSizes, verifyFiles } from "./files.ts";
import { formatGap, gapsAfter, UNCONFIRMED_WARNING } from "./gaps.ts";
import { type BackupFile, countEntries, filesOf, type Gap, type Manifest, totalBytesOf } from "./manifest.ts";
import { isFormat1, MANIFEST_FILE } from "./names.ts";
import { formatOmission } from "./omissions.ts";
import {
  filesOfChain,
  findChain,
  findCoverageGaps,
  formatWindows,
  latestTs,
  restorableWindows,
  type TimestampWindow,
  unconfirmedWindows,
  withoutCorruptFiles,
} from "./windows.ts";

/** Prints the restorable windows and the gaps, without reading the files that the manifest lists. */
export async function listBackup(args: CommandLine, print: Print): Promise<number> {
  const { catalog: { manifest, corruptions }, choice, histories } = await openCatalog(args);
  const { clusterId, keyspace, range, barrier, pendingTs, snapshots, logs, omitted } = manifest;
  const windows = restorableWindows(withoutCorruptFiles(manifest, corruptions));
  const unconfirmed = unconfirmedWindows(manifest, windows);
  for (const { message } of corruptions.values()) warn(message);
  warnIfEmpty(manifest);
  if (args.isJson) {
    const gaps = gapsToJson(manifest);
    await print(
      formatJson({
        clusterId,
        keyspace,
        barrier,
        windows,
        unconfirmed,
        gaps,
        omitted,
        pendingTs,
        ...countEntries(manifest),
        // `isChecked` is the released name of `isConfirmed`.
        snapshots: snapshots.map((snapshot) => ({ ...snapshot, isChecked: snapshot.isConfirmed })),
        logs,
        histories,
      }),
    );
    return 0;
  }
  for (const line of choice) await print(escapeUnprintable(line));
  await print(escapeUnprintable(`Backup of ${formatRange(range)} in ${formatScope(manifest)}`));
  const size = (files: readonly BackupFile[]): string => formatMegabytes(totalBytesOf(files));
  const pendingSnapshotText = pendingTs === undefined
    ? ""
    : `; incomplete snapshot: ${formatTime(pendingTs)}`;
  await print(
    `Snapshots: ${snapshots.length} (${size(filesOf({ snapshots, logs: [] }))}); ` +
      `logs: ${logs.length} (${size(logs)})${pendingSnapshotText}`,
  );
  await print(`Contents: ${formatEntryCounts(manifest)}`);
  const lastConfirmed = snapshots.findLast(({ isConfirmed }) => isConfirmed);
  await print(
    `Last snapshot that matched the log: ${
      lastConfirmed === undefined ? "none" : formatTime(lastConfirmed.ts)
    }\n`,
  );
  const rows = windows.map(({ fromTs, toTs }) => [formatTime(fromTs), formatTime(toTs), fromTs, toTs]);
  await print(
    rows.length === 0
      ? NOTHING_RESTORABLE_MESSAGE
      : formatTable(["restorable from", "until", "first timestamp", "last timestamp"], rows),
  );
  if (unconfirmed.length > 0) await print(formatUnconfirmed(unconfirmed));
  for (const warningText of formatWarnings(manifest)) await print(escapeUnprintable(warningText));
  return 0;
}

/**
 * Prints the backup lag: the age of the last restorable timestamp. Exits with 1 whenever the operator must act.
 */
export async function backupStatus(args: CommandLine, print: Print): Promise<number> {
  const maxLagMs = getDurationOption(args, "max-lag") ?? Infinity;
  const gapAlarmMs = getDurationOption(args, "gap-alarm") ?? DEFAULT_GAP_ALARM_MS;
  const { catalog, choice } = await openCatalog(args);
  const { manifest } = catalog;
  const ageOf = (ts: Timestamp): number => Date.now() - physicalMsOf(ts);
  const chain = findChain(manifest, latestTs(manifest));
  const sizeErrors = chain === undefined ? [] : await checkFileSizes(catalog, filesOfChain(chain));
  const toTs = restorableWindows(withoutCorruptFiles(manifest, catalog.corruptions)).at(-1)?.toTs;
  const lagMs = toTs === undefined ? undefined : Math.max(0, ageOf(toTs));
  const snapshotTs = manifest.snapshots.at(-1)?.ts ?? 0n;
  const gaps = manifest.gaps.filter((gap) =>
    gap.toTs > snapshotTs || Math.max(0, ageOf(gap.toTs)) < gapAlarmMs
  )
    .map((gap) => formatGap(gap, manifest));
  const lostFiles = [...catalog.corruptions].filter(([name]) => name !== MANIFEST_FILE);
  const fileErrors = [...sizeErrors, ...lostFiles.map(([, corruption]) => corruption)];
  const problems = [...choice, ...new Set(fileErrors.map(({ message }) => message))];
  if (lostFiles.length > 0 && sizeErrors.length === 0 && catalog.tailError === undefined) {
    problems.push("Put the files back from a copy, or accept their loss with tikv backup rebuild");
  }
  if (hasFailedConfirmation(manifest)) {
    problems.push(
      "The latest snapshot could not be compared with the log, so a loss would go unnoticed: " +
        "check the space in TMPDIR, run tikv backup verify, and take another with --snapshot",
    );
  }
  if (isEmpty(manifest) && args.values["allow-empty"] !== true) {
    problems.push(`The backup is empty: ${formatEmptyHint(manifest)}, or pass --allow-empty`);
  }
  if (lagMs === undefined) problems.push(NOTHING_RESTORABLE_MESSAGE);
  else if (lagMs > maxLagMs) problems.push("The lag exceeds --max-lag");
  const leadMs = -ageOf(latestTs(manifest));
  if (leadMs > MAX_CLOCK_LEAD_MS) {
    problems.push(
      `The checkpoint is ${formatDuration(leadMs)} in the future, so the lag is unknown: ` +
        "check the clocks of PD and of this host",
    );
  }
  problems.push(...gaps);
  const lagSeconds = lagMs === undefined ? null : Math.round(lagMs / 100) / 10;
  if (args.isJson) {
    await print(
      formatJson({
        isHealthy: problems.length === 0,
        lagSeconds,
        time: toTs === undefined ? null : formatTime(toTs),
        timestamp: toTs ?? null,
        problems,
        gaps,
        ...countEntries(manifest),
        isEmpty: isEmpty(manifest),
      }),
    );
  } else {
    if (toTs !== undefined) {
      await print(
        `lag: ${lagSeconds} s; restorable until ${formatTime(toTs)}; ${formatEntryCounts(manifest)}`,
      );
    }
    for (const problem of problems) await print(escapeUnprintable(problem));
  }
  return problems.length === 0 ? 0 : 1;
}

/**
 * Reads every file. Exits with 1 if one is missing or corrupt, the end of the backup is not restorable, or the
 * directory has several histories.
 */
export async function verifyBackup(args: CommandLine, print: Print): Promise<number> {
  const { catalog, choice, histories } = await openCatalog(args);
  const { manifest } = catalog;
  warnIfEmpty(manifest);
  const files = filesOf(manifest);
  const readErrors = await verifyFiles(catalog, files);
  // A running backup may have deleted files for retention during the verification.
  const names = new Set(
    (await readHistories(catalog.directory)).flatMap(({ manifest }) => filesOf(manifest)).map(({ name }) =>
      name
    ),
  );
  const corruptionsByFile = new Map([
    ...[...readErrors].filter(([name]) => names.has(name)),
    ...catalog.corruptions,
  ]);
  const faults = [...choice, ...[...corruptionsByFile.values()].map(({ message }) => message)];
  const windows = restorableWindows(
    withoutCorruptFiles(manifest, new Map([...readErrors, ...corruptionsByFile])),
  );
  const unconfirmed = unconfirmedWindows(manifest, windows);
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
        unconfirmed,
        gaps,
        omitted,
        ...countEntries(manifest),
        histories,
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
      }; ${formatEntryCounts(manifest)}`,
    );
    if (unconfirmed.length > 0) await print(formatUnconfirmed(unconfirmed));
    await print(windows.length === 0 ? NOTHING_RESTORABLE_MESSAGE : `restorable: ${formatWindows(windows)}`);
  }
  return isValid ? 0 : 1;
}

/** For example `3 entries in the latest snapshot, 1 change since`. */
export function formatEntryCounts(manifest: Manifest): string {
  const { entries, changes } = countEntries(manifest);
  return `${plural(entries, "entry")} in the latest snapshot, ${plural(changes, "change")} since`;
}

/** An empty backup is valid, but more often the result of a wrong keyspace or prefix. */
export function warnIfEmpty(manifest: Manifest): void {
  if (isEmpty(manifest)) warn(`the backup is empty: ${formatEmptyHint(manifest)}`);
}

function formatEmptyHint(manifest: Manifest): string {
  return `${formatRange(manifest.range)} in ${
    formatScope(manifest)
  } has no data; check the keyspace and the range`;
}

function isEmpty(manifest: Manifest): boolean {
  const { entries, changes } = countEntries(manifest);
  return manifest.snapshots.length > 0 && entries + changes === 0;
}

/** Whether the latest snapshot is unconfirmed although the log leads to it. Format 1 confirmed none. */
function hasFailedConfirmation(manifest: Manifest): boolean {
  const [latest, snapshots] = [manifest.snapshots.at(-1), manifest.snapshots.slice(0, -1)];
  return latest !== undefined && !latest.isConfirmed && !isFormat1(latest.name) &&
    findChain({ ...manifest, snapshots }, latest.ts) !== undefined;
}

/** Opens the newest history. If there are others, `choice` has the lines that list them. */
async function openCatalog(
  args: CommandLine,
): Promise<{ catalog: Catalog; choice: string[]; histories: object[] }> {
  const histories = await openHistories(args);
  const [catalog] = histories;
  for (const warning of catalog.warnings) warn(warning);
  return {
    catalog,
    choice: formatChoice(histories, `Pass --history to choose one; this report is for ${catalog.id}`),
    histories: histories.map(({ id, forkTs, manifest }) => (
      { id, barrier: manifest.barrier, forkTs, windows: restorableWindows(manifest) }
    )),
  };
}

function formatOpenGaps(manifest: Manifest): string[] {
  return gapsAfter(manifest, manifest.snapshots.at(-1)?.ts ?? 0n).map((gap) => formatGap(gap, manifest));
}

/** The gaps that retention has not passed. */
function listedGaps(manifest: Manifest): Gap[] {
  return gapsAfter(manifest, manifest.snapshots[0]?.ts ?? 0n);
}

function gapsToJson(manifest: Manifest): object[] {
  return listedGaps(manifest).map((gap) => {
    const { cause, fromTs, toTs } = gap;
    return { cause, fromTs, toTs, message: formatGap(gap, manifest) };
  });
}

function formatUnconfirmed(windows: readonly TimestampWindow[]): string {
  return `Not confirmed by a later snapshot: ${formatWindows(windows)} (${UNCONFIRMED_WARNING})`;
}

function formatWarnings(manifest: Manifest): string[] {
  const { omitted, range } = manifest;
  return [
    ...listedGaps(manifest).map((gap) => formatGap(gap, manifest)),
    ...omitted.map((kind) => `Note: ${formatOmission(kind, { range, action: "backed up" })}`),
  ];
}

const DEFAULT_GAP_ALARM_MS = 86_400_000;
/** The tolerated skew between the clocks of PD and of this host. */
const MAX_CLOCK_LEAD_MS = 60_000;
const NOTHING_RESTORABLE_MESSAGE = "Nothing is restorable: the backup has no complete, intact snapshot";
