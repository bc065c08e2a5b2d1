// SPDX-License-Identifier: Apache-2.0
// The implementation of each command in `commands.ts`. This module imports the client, so `tikv.ts` loads it
// only after parsing, and not for help or completion.

import { EXIT_FAILED } from "./args/help.ts";
import { backup, pruneBackup, rebuildBackup } from "./backup/backup.ts";
import { backupStatus, listBackup, verifyBackup } from "./backup/inspect.ts";
import { restore } from "./backup/restore.ts";
import {
  type CommandHandler,
  connectFromArgs,
  withClient,
  withDataModeCheck,
  withPd,
  withPreparation,
} from "./client/connect.ts";
import type { CommandName } from "./commands.ts";
import { changes } from "./commands/changes.ts";
import { regions, stores, tso } from "./commands/cluster.ts";
import { copy } from "./commands/copy.ts";
import { cas, count, get, put, remove, scan, ttl } from "./commands/data.ts";
import { doctor } from "./commands/doctor/doctor.ts";
import { dump } from "./commands/dump.ts";
import { exportCommand } from "./commands/export.ts";
import { gc } from "./commands/gc.ts";
import { importCommand } from "./commands/import.ts";
import { importKv } from "./commands/import_kv.ts";
import { load } from "./commands/load/load.ts";
import { locks } from "./commands/locks.ts";
import { mvcc } from "./commands/mvcc.ts";
import { relay } from "./commands/relay.ts";
import { serveKvCommand } from "./commands/serve_kv.ts";
import { scatter, split } from "./commands/split.ts";
import { top } from "./commands/top.ts";
import { trace } from "./commands/trace/trace.ts";

const runTrace: CommandHandler = (args, print) =>
  trace(args, (tracer) => connectFromArgs(args, { tracer }), print);

export const HANDLERS: Readonly<Record<Exclude<CommandName, "help" | "completion">, CommandHandler>> = {
  "get": withClient(get),
  "put": withClient(put),
  "delete": withClient(remove),
  "scan": withClient(scan),
  "count": withClient(count),
  "ttl": withClient(ttl),
  "cas": withClient(cas),
  "dump": withClient(dump),
  "load": (args, print) => load(args, () => connectFromArgs(args), print),
  "txn export": withPreparation(exportCommand, "txn"),
  "txn import": withDataModeCheck(importCommand, "txn-write"),
  "backup": withDataModeCheck(backup, "subscribe"),
  "backup list": listBackup,
  "backup status": backupStatus,
  "backup prune": pruneBackup,
  "backup rebuild": rebuildBackup,
  "backup verify": verifyBackup,
  "restore": withDataModeCheck(restore, "txn-write"),
  "changes": withDataModeCheck(changes, "subscribe"),
  "copy": withPreparation(copy, "txn"),
  "locks list": withPreparation(locks, "txn"),
  "locks explain": withPreparation(locks, "txn"),
  "locks resolve": withPreparation(locks, "txn"),
  "mvcc": withClient(mvcc, "txn"),
  "gc": withPreparation(gc, "txn"),
  "regions": withPd(regions),
  "split": withPreparation(split),
  "scatter": withPreparation(scatter),
  "serve-kv": withDataModeCheck(serveKvCommand, "subscribe"),
  "relay": relay,
  "import-kv": withDataModeCheck(importKv, "txn-write"),
  "stores": withPd(stores),
  "top": withPd(top),
  "tso": withPd(tso),
  "trace get": runTrace,
  "trace scan": runTrace,
  "doctor": async (args, print) => await doctor(args, print) ? 0 : EXIT_FAILED,
  "playground": async (args) => await (await import("./commands/playground.ts")).playground(args),
};
