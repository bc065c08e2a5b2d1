// SPDX-License-Identifier: Apache-2.0
// The commands that write to a backup directory: `tikv backup`, `backup prune` and `backup rebuild`.

import { randomBytes } from "node:crypto";
import type { Client, Timestamp } from "../../mod.ts";
import { EMPTY } from "../../src/bytes/concat.ts";
import { covers, isEmptyRange, isPrefixInput, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { UsageError } from "../args/arguments.ts";
import { durationOf, formatDuration } from "../args/duration.ts";
import { type CommandLine, formatRange, rangeOf } from "../args/options.ts";
import type { ClientWork } from "../client/connect.ts";
import { assertTransactionalRange } from "../client/data_mode.ts";
import { formatScope, scopeOf } from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { withShutdown } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { json, type Print } from "../terminal/output.ts";
import { BackupRun, openFeed } from "./backup_run.ts";
import { directoryOf, findBackup, readBackup } from "./catalog.ts";
import { BackupDirectory, prepareDirectory } from "./directory.ts";
import { DirectoryLock } from "./lock.ts";
import type { Manifest } from "./manifest.ts";
import { TAIL } from "./names.ts";
import { Retention } from "./retention.ts";
import { formatWindows, windowsOf } from "./windows.ts";

/** Starts or resumes a backup, and runs until it is stopped or, with `--once`, has caught up. */
export function backup(args: CommandLine): ClientWork {
  const directory = directoryOf(args);
  if (isEmptyRange(toRange(rangeOf(args) ?? {}))) throw new UsageError("the range is empty");
  const settings = {
    isOnce: args.values.once === true,
    isSnapshotRequested: args.values.snapshot === true,
    retentionMs: durationOf(args, "retain") ?? Infinity,
    snapshotIntervalMs: durationOf(args, "snapshot-every") ?? DAY_MS,
    barrierTtlMs: durationOf(args, "hold-gc") ?? DAY_MS,
  };
  const deadlineMs = durationOf(args, "deadline");
  if (settings.snapshotIntervalMs < 1_000) throw new UsageError("--snapshot-every must be at least 1s");
  if (settings.barrierTtlMs > 24 * DAY_MS) throw new UsageError("--hold-gc is limited to 24d");
  if (deadlineMs !== undefined && !settings.isOnce) throw new UsageError("--deadline needs --once");
  if ((deadlineMs ?? 0) > 24 * DAY_MS) throw new UsageError("--deadline is limited to 24d");
  return async (client, print) => {
    await prepareDirectory(directory);
    return await withLock({ args, print, deadlineMs }, async (lock, signal) => {
      const existing = await findBackup(directory);
      const manifest = await manifestFor(client, { args, signal, existing: existing?.manifest });
      const tailFault = existing?.faults.get(TAIL);
      if (tailFault !== undefined) warn(`${tailFault.message}; fetching those changes again`);
      const backup = new BackupDirectory({ directory, manifest, version: existing?.version }, lock);
      // Save the manifest first: it stores the GC barrier's name, which the next run needs after a crash.
      if (existing === undefined) await backup.save();
      await new BackupRun(client, { ...settings, backup, signal }).run();
      return backup;
    });
  };
}

/** Applies the retention policy without connecting to a cluster. */
export async function pruneBackup(args: CommandLine, print: Print): Promise<number> {
  const retentionMs = durationOf(args, "retain");
  if (retentionMs === undefined) throw new UsageError("backup prune needs --retain");
  const { directory } = await readBackup(directoryOf(args));
  return await withLock({ args, print }, async (lock, signal) => {
    const backup = new BackupDirectory(await readBackup(directory), lock);
    await backup.recover();
    await new Retention(backup, retentionMs).apply(signal);
    return backup;
  });
}

export async function rebuildBackup(args: CommandLine, print: Print): Promise<number> {
  const { directory } = await readBackup(directoryOf(args));
  return await withLock({ args, print }, async (lock) => {
    const backup = new BackupDirectory(await readBackup(directory, { trustsFiles: true }), lock);
    await backup.save();
    return backup;
  });
}

/** Runs `work` under the directory lock, then prints the restorable windows. */
function withLock(
  { args, print, deadlineMs }: { args: CommandLine; print: Print; deadlineMs?: number | undefined },
  work: (lock: DirectoryLock, signal: AbortSignal) => Promise<BackupDirectory>,
): Promise<number> {
  return withShutdown(async (interrupt) => {
    const deadline = new AbortController();
    const signal = AbortSignal.any([interrupt, deadline.signal]);
    const timer = deadlineMs === undefined ? undefined : setTimeout(
      () =>
        deadline.abort(
          new Error(`The backup has not caught up within its deadline of ${formatDuration(deadlineMs)}`),
        ),
      deadlineMs,
    );
    let lock: DirectoryLock | undefined;
    try {
      lock = await DirectoryLock.acquire(directoryOf(args), signal);
      const windows = windowsOf((await work(lock, signal)).manifest);
      await print(args.isJson ? json({ windows }) : `restorable: ${formatWindows(windows)}`);
      return 0;
    } finally {
      clearTimeout(timer);
      await lock?.release();
    }
  });
}

/** Returns the existing manifest or a new one. Throws if it is for another cluster or range. */
async function manifestFor(
  client: Client,
  { args, signal, existing }: { args: CommandLine; signal: AbortSignal; existing: Manifest | undefined },
): Promise<Manifest> {
  const scope = await scopeOf(client, args);
  const input = rangeOf(args);
  const range = toRange(input ?? existing?.range ?? {});
  if (existing === undefined) {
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
  const isSameSource = existing.clusterId === scope.clusterId && existing.keyspace === scope.keyspace &&
    covers(existing.range, range) && covers(range, existing.range);
  if (isSameSource) return existing;
  throw new InputError(
    `"${args.operands[0]}" is a backup of ${formatRange(existing.range)} in ${formatScope(existing)}, ` +
      `not of ${formatRange(range)} in ${formatScope(scope)}: use another directory`,
  );
}

const DAY_MS = 86_400_000;
