// SPDX-License-Identifier: Apache-2.0
// The commands that write to a backup directory: `tikv backup`, `backup prune` and `backup rebuild`.

import { randomBytes } from "node:crypto";
import type { Client, Timestamp } from "../../mod.ts";
import { BackupRegistry } from "../../src/admin/backup_registry.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { covers, isEmptyRange, isPrefixInput, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { UsageError } from "../args/arguments.ts";
import { formatDuration, formatTime, getDurationOption } from "../args/duration.ts";
import { type CommandLine, formatRange, getStringOption, parseRange } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { assertTransactionalRange } from "../client/data_mode.ts";
import { escapeUnprintable } from "../formats/encoding.ts";
import { formatScope, getClusterScope } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { withShutdown } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, plural, type Print } from "../terminal/output.ts";
import { formatMegabytes } from "../terminal/progress.ts";
import { BackupRun, openFeed } from "./backup_run.ts";
import { findBackup, getDirectoryOperand, readBackup } from "./catalog.ts";
import { BackupDirectory, prepareDirectory } from "./directory.ts";
import { formatEntryCounts, warnIfEmpty } from "./inspect.ts";
import { DirectoryLock } from "./lock.ts";
import { type Backup, countEntries, filesOf, type Manifest, totalBytesOf } from "./manifest.ts";
import { finalFormat1Name } from "./names.ts";
import { Retention } from "./retention.ts";
import { formatWindows, restorableWindows } from "./windows.ts";

/** Starts or resumes a backup, and runs until it is stopped or, with `--once`, has caught up. */
export function backup(args: CommandLine): ClientCommand {
  const directory = getDirectoryOperand(args);
  if (isEmptyRange(toRange(parseRange(args) ?? {}))) throw new UsageError("the range is empty");
  const settings = {
    isOnce: args.values.once === true,
    isSnapshotRequested: args.values.snapshot === true,
    retentionMs: getDurationOption(args, "retain") ?? Infinity,
    snapshotIntervalMs: getDurationOption(args, "snapshot-every") ?? DAY_MS,
    barrierTtlMs: getDurationOption(args, "hold-gc") ?? DAY_MS,
  };
  const deadlineMs = getDurationOption(args, "deadline");
  if (settings.snapshotIntervalMs < 1_000) throw new UsageError("--snapshot-every must be at least 1s");
  if (settings.barrierTtlMs > 24 * DAY_MS) throw new UsageError("--hold-gc is limited to 24d");
  if (deadlineMs !== undefined && !settings.isOnce) throw new UsageError("--deadline needs --once");
  if ((deadlineMs ?? 0) > 24 * DAY_MS) throw new UsageError("--deadline is limited to 24d");
  return async (client, print) => {
    await prepareDirectory(directory);
    return await withLock({ args, deadlineMs }, async (lock, signal) => {
      const existingBackup = await findBackup(directory);
      const manifest = await resolveManifest(client, {
        args,
        signal,
        existingBackup: existingBackup?.manifest,
      });
      const tailError = existingBackup?.tailError;
      if (tailError !== undefined) warn(`${tailError.message}; fetching those changes again`);
      const backup = new BackupDirectory(existingBackup ?? { directory, manifest }, lock);
      // Save the manifest first: it stores the GC barrier's name, which the next run needs after a crash.
      if (existingBackup === undefined) {
        await announceNewBackup(client, backup, signal);
        await backup.save();
      }
      await new BackupRun(client, { ...settings, backup, signal }).run();
      await printSummary(backup.manifest, { args, print });
    });
  };
}

/** Applies the retention policy without connecting to a cluster. */
export async function pruneBackup(args: CommandLine, print: Print): Promise<number> {
  const retentionMs = getDurationOption(args, "retain");
  if (retentionMs === undefined) throw new UsageError("backup prune needs --retain");
  const catalog = await readBackup(getDirectoryOperand(args));
  const isDryRun = args.values["dry-run"] === true;
  const report = async (before: Manifest, after: Manifest): Promise<void> => {
    const keptNames = new Set(filesOf(after).map(finalFormat1Name));
    const files = filesOf(before).filter((file) => !keptNames.has(finalFormat1Name(file)));
    const deleted = files.map(({ name }) => name);
    const summary = `${plural(files.length, "file")}, ${formatMegabytes(totalBytesOf(files))}, with ${
      plural(before.snapshots.length - after.snapshots.length, "snapshot")
    }`;
    if (!args.isJson) await print(isDryRun ? `dry run: would delete ${summary}` : `deleted ${summary}`);
    await printSummary(after, { args, print, fields: { deleted, isDryRun } });
  };
  if (isDryRun) {
    await report(catalog.manifest, {
      ...catalog.manifest,
      ...await new Retention(catalog, retentionMs).plan(),
    });
    return 0;
  }
  return await withLock({ args }, async (lock, signal) => {
    const backup = new BackupDirectory(await readBackup(catalog.directory), lock);
    const before = backup.manifest;
    await backup.recover();
    await new Retention(backup, retentionMs).apply(backup, signal);
    await report(before, backup.manifest);
  });
}

/** Rewrites the manifest, and sets aside the files of every history but one. */
export async function rebuildBackup(args: CommandLine, print: Print): Promise<number> {
  const options = { history: getStringOption(args, "history"), ignoreMissingFiles: true };
  const { directory } = await readBackup(getDirectoryOperand(args), options);
  return await withLock({ args }, async (lock) => {
    const backup = new BackupDirectory(await readBackup(directory, options), lock);
    await backup.setAsideForeignFiles();
    await printSummary(backup.manifest, { args, print });
  });
}

/** Runs `work` under the directory lock. */
function withLock(
  { args, deadlineMs }: { args: CommandLine; deadlineMs?: number | undefined },
  work: (lock: DirectoryLock, signal: AbortSignal) => Promise<void>,
): Promise<number> {
  return withShutdown(async (shutdownSignal) => {
    const deadline = new AbortController();
    const signal = AbortSignal.any([shutdownSignal, deadline.signal]);
    const timer = deadlineMs === undefined ? undefined : setTimeout(
      () =>
        deadline.abort(
          new Error(`The backup has not caught up within its deadline of ${formatDuration(deadlineMs)}`),
        ),
      deadlineMs,
    );
    let lock: DirectoryLock | undefined;
    try {
      lock = await DirectoryLock.acquire(getDirectoryOperand(args), signal);
      await work(lock, signal);
      return 0;
    } finally {
      clearTimeout(timer);
      await lock?.release();
    }
  });
}

/** Prints what is restorable. `fields` are added to the JSON. */
async function printSummary(
  manifest: Manifest,
  { args, print, fields }: { args: CommandLine; print: Print; fields?: object },
): Promise<void> {
  const windows = restorableWindows(manifest);
  warnIfEmpty(manifest);
  if (args.isJson) return await print(formatJson({ windows, ...countEntries(manifest), ...fields }));
  console.error(`(${formatEntryCounts(manifest)})`);
  await print(`restorable: ${formatWindows(windows)}`);
}

/** Warns if PD knows a live backup of the same range: its directory may be lost, or not mounted. */
async function announceNewBackup(
  client: Client,
  { directory, manifest }: Backup,
  signal: AbortSignal,
): Promise<void> {
  console.error(`(starting a new backup in "${escapeUnprintable(directory)}")`);
  const [registrations, nowTs] = await Promise.all([
    // A damaged record of another backup does not concern this one.
    new BackupRegistry(client.pd.storage).list({ signal }, () => {}),
    client.pd.timestamp({ signal }),
  ]);
  for (const { name, keyspace, range, checkpointTs, heldUntilTs } of registrations) {
    const isSameRange = covers(range, manifest.range) && covers(manifest.range, range);
    if (keyspace !== manifest.keyspace || !isSameRange || heldUntilTs <= nowTs) continue;
    warn(
      `backup "${name}" of this range had reached ${formatTime(checkpointTs)}, and holds back GC until ` +
        `${
          formatTime(heldUntilTs)
        }; if its directory is lost or not mounted, stop and continue a copy of it instead`,
    );
  }
}

/** Returns the existing manifest or a new one. Throws if it is for another cluster or range. */
async function resolveManifest(
  client: Client,
  { args, signal, existingBackup }: {
    args: CommandLine;
    signal: AbortSignal;
    existingBackup: Manifest | undefined;
  },
): Promise<Manifest> {
  const scope = await getClusterScope(client, args);
  const input = parseRange(args);
  const range = toRange(input ?? existingBackup?.range ?? {});
  if (existingBackup === undefined) {
    // Reject a range that the change feed does not support before storing anything in the directory or PD.
    await (await openFeed(client, range, { signal })).close();
    await assertTransactionalRange(client, args, range);
    const prefix = input !== undefined && isPrefixInput(input) ? toBytes(input.prefix) : EMPTY;
    const barrier = `tikv-backup-${randomBytes(8).toString("hex")}`;
    const emptyLists = { snapshots: [], logs: [], gaps: [], omitted: [] };
    return {
      ...scope,
      range,
      prefix,
      barrier,
      checkpointTs: 0n as Timestamp,
      pendingTs: undefined,
      ...emptyLists,
    };
  }
  const isSameSource = existingBackup.clusterId === scope.clusterId &&
    existingBackup.keyspace === scope.keyspace &&
    covers(existingBackup.range, range) && covers(range, existingBackup.range);
  if (isSameSource) return existingBackup;
  throw new InputError(
    `"${args.operands[0]}" is a backup of ${formatRange(existingBackup.range)} in ${
      formatScope(existingBackup)
    }, ` +
      `not of ${formatRange(range)} in ${formatScope(scope)}: use another directory`,
  );
}

const DAY_MS = 86_400_000;
