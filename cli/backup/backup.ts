// SPDX-License-Identifier: Apache-2.0
// The commands that write to a backup directory: `tikv backup`, `backup prune` and `backup rebuild`.

import { randomBytes } from "node:crypto";
import type { Client, Timestamp } from "../../mod.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { covers, isEmptyRange, isPrefixInput, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { UsageError } from "../args/arguments.ts";
import { formatDuration, getDurationOption } from "../args/duration.ts";
import { type CommandLine, formatRange, parseRange } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { assertTransactionalRange } from "../client/data_mode.ts";
import { formatScope, getClusterScope } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { withShutdown } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { formatJson, type Print } from "../terminal/output.ts";
import { BackupRun, openFeed } from "./backup_run.ts";
import { findBackup, getDirectoryOperand, readBackup } from "./catalog.ts";
import { BackupDirectory, prepareDirectory } from "./directory.ts";
import { DirectoryLock } from "./lock.ts";
import type { Manifest } from "./manifest.ts";
import { TAIL_FILE } from "./names.ts";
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
    return await withLock({ args, print, deadlineMs }, async (lock, signal) => {
      const existingBackup = await findBackup(directory);
      const manifest = await resolveManifest(client, {
        args,
        signal,
        existingBackup: existingBackup?.manifest,
      });
      const tailError = existingBackup?.corruptions.get(TAIL_FILE);
      if (tailError !== undefined) warn(`${tailError.message}; fetching those changes again`);
      const backup = new BackupDirectory({ directory, manifest, version: existingBackup?.version }, lock);
      // Save the manifest first: it stores the GC barrier's name, which the next run needs after a crash.
      if (existingBackup === undefined) await backup.save();
      await new BackupRun(client, { ...settings, backup, signal }).run();
      return backup;
    });
  };
}

/** Applies the retention policy without connecting to a cluster. */
export async function pruneBackup(args: CommandLine, print: Print): Promise<number> {
  const retentionMs = getDurationOption(args, "retain");
  if (retentionMs === undefined) throw new UsageError("backup prune needs --retain");
  const { directory } = await readBackup(getDirectoryOperand(args));
  return await withLock({ args, print }, async (lock, signal) => {
    const backup = new BackupDirectory(await readBackup(directory), lock);
    await backup.recover();
    await new Retention(backup, retentionMs).apply(signal);
    return backup;
  });
}

export async function rebuildBackup(args: CommandLine, print: Print): Promise<number> {
  const { directory } = await readBackup(getDirectoryOperand(args));
  return await withLock({ args, print }, async (lock) => {
    const backup = new BackupDirectory(await readBackup(directory, { ignoreMissingFiles: true }), lock);
    await backup.save();
    return backup;
  });
}

/** Runs `work` under the directory lock, then prints the restorable windows. */
function withLock(
  { args, print, deadlineMs }: { args: CommandLine; print: Print; deadlineMs?: number | undefined },
  work: (lock: DirectoryLock, signal: AbortSignal) => Promise<BackupDirectory>,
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
      const windows = restorableWindows((await work(lock, signal)).manifest);
      await print(args.isJson ? formatJson({ windows }) : `restorable: ${formatWindows(windows)}`);
      return 0;
    } finally {
      clearTimeout(timer);
      await lock?.release();
    }
  });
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
