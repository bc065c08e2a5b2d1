// SPDX-License-Identifier: Apache-2.0
// Opens a backup directory, and selects one of its histories. A directory has several if a fork of its backup
// or a second backup was copied into it. They are never merged.

import { createHash } from "node:crypto";
import { UsageError } from "../args/arguments.ts";
import { formatTime } from "../args/duration.ts";
import { type CommandLine, formatRange, getStringOption } from "../args/options.ts";
import { formatScope } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { findHistories, type History } from "./histories.ts";
import { listBackups } from "./listing.ts";
import { BackupFileError } from "./segment.ts";
import { formatWindows, latestTs, restorableWindows } from "./windows.ts";

/** A history, as `--history` selects it. */
export interface Catalog extends History {
  readonly id: string;
  /** The last timestamp that it shares with another history of the same backup. */
  readonly forkTs: bigint | undefined;
}

interface ReadBackupOptions {
  /** The ID of a history. */
  readonly history?: string | undefined;
  /** Drop the manifest entries that have no file. */
  readonly ignoreMissingFiles?: boolean | undefined;
}

/** Returns the DIR operand. */
export function getDirectoryOperand({ command, operands: [directory = ""] }: CommandLine): string {
  if (directory === "") throw new UsageError(`${command} needs DIR`);
  if (!/^[a-z][a-z\d+.-]+:\/\//i.test(directory)) return directory;
  throw new UsageError(
    'DIR is a URL, but a backup is a local directory: copy it with rclone, as in "Off-site copies" of docs/production/backup.md',
  );
}

/** Returns the histories of DIR, newest first, or only the one that `--history` selects. */
export function openHistories(args: CommandLine): Promise<[Catalog, ...Catalog[]]> {
  return readHistories(getDirectoryOperand(args), { history: getStringOption(args, "history") });
}

/** Like {@linkcode openHistories}. Throws if the directory has no backup. */
export async function readHistories(
  directory: string,
  options: ReadBackupOptions = {},
): Promise<[Catalog, ...Catalog[]]> {
  const [newest, ...others] = await loadConsistently(directory, options);
  if (newest === undefined) {
    throw new InputError(`"${directory}" is not a backup: it has no manifest, log or snapshot`);
  }
  if (options.history === undefined) return [newest, ...others];
  const chosen = [newest, ...others].find(({ id }) => id === options.history);
  if (chosen !== undefined) return [chosen];
  const lines = [newest, ...others].map(formatHistory);
  throw new InputError([`"${directory}" has no history "${options.history}", only:`, ...lines].join("\n"));
}

/** Reads an existing backup. Throws if the directory has several histories and none is selected. */
export async function readBackup(directory: string, options: ReadBackupOptions = {}): Promise<Catalog> {
  const histories = await readHistories(directory, options);
  assertSingleHistory(histories);
  return histories[0];
}

/** Reads a backup; undefined if the directory has none. Throws if it has several histories. */
export async function findBackup(directory: string): Promise<Catalog | undefined> {
  const histories = await loadConsistently(directory, {});
  assertSingleHistory(histories);
  return histories[0];
}

/** Returns lines that describe the histories of a directory, followed by `remedy`; none if it has only one. */
export function formatChoice(histories: readonly Catalog[], remedy: string): string[] {
  if (histories.length < 2) return [];
  const heading = `"${histories[0]?.directory}" has ${histories.length} histories, ` +
    "as after a disk image was put back or a lost backup was started again:";
  return [heading, ...histories.map(formatHistory), remedy];
}

function formatHistory({ id, forkTs, manifest }: Catalog): string {
  const origin = forkTs === undefined
    ? `backup of ${formatRange(manifest.range)} in ${formatScope(manifest)}`
    : `forked after ${formatTime(forkTs)}`;
  return `  --history ${id}: ${origin}; restorable: ${formatWindows(restorableWindows(manifest))}`;
}

function assertSingleHistory(histories: readonly Catalog[]): void {
  const lines = formatChoice(histories, "Keep one with tikv backup rebuild DIR --history ID");
  if (lines.length > 0) throw new InputError(lines.join("\n"));
}

async function loadConsistently(directory: string, options: ReadBackupOptions): Promise<Catalog[]> {
  for (let attempt = 1; attempt < MAX_LOAD_ATTEMPTS; attempt++) {
    // A running backup may create, rename or delete a file between two of the reads.
    const histories = await load(directory, options).catch((error) => {
      if (!(error instanceof BackupFileError)) throw error;
    });
    if (histories?.every(({ corruptions }) => corruptions.size === 0)) return histories;
  }
  return await load(directory, options);
}

async function load(directory: string, options: ReadBackupOptions): Promise<Catalog[]> {
  const catalogs: Catalog[] = [];
  for (const listing of await listBackups(directory, options)) {
    const histories = await findHistories(listing);
    catalogs.push(...histories.map((history) => identify(history, histories)));
  }
  return catalogs.sort((a, b) => Number(latestTs(b.manifest) - latestTs(a.manifest)));
}

/** Derives the ID from the first file after the fork, so that it stays the same while the history grows. */
function identify(history: History, siblings: readonly History[]): Catalog {
  const filesOf = (
    { manifest }: History,
  ): readonly { name: string }[] => [...manifest.logs, ...manifest.snapshots];
  const { barrier, logs, snapshots } = history.manifest;
  const otherNames = new Set(
    siblings.filter((other) => other !== history).flatMap(filesOf).map(({ name }) => name),
  );
  const isShared = ({ name }: { readonly name: string }): boolean => otherNames.has(name);
  const firstOwn = siblings.length === 1 ? undefined : filesOf(history).find((file) => !isShared(file));
  const id = createHash("sha256").update(`${barrier}/${firstOwn?.name ?? ""}`).digest("hex").slice(0, 8);
  return { ...history, id, forkTs: logs.findLast(isShared)?.toTs ?? snapshots.findLast(isShared)?.ts };
}

const MAX_LOAD_ATTEMPTS = 3;
