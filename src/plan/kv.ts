// SPDX-License-Identifier: Apache-2.0

import { type CommandName, COMMANDS, type Commands } from "../rpc/commands/table.ts";

/** The name of a request in {@linkcode Kv}: the RPC name with a lowercase first letter. */
export type KvName<C extends CommandName = CommandName> = C extends "KVPessimisticRollback"
  ? "kvPessimisticRollback"
  : Uncapitalize<C>;

/** All requests that stores take, by {@linkcode KvName}. */
export type KvCommands = { readonly [C in CommandName as KvName<C>]: Commands[C] };

/**
 * The store RPCs available to plans.
 *
 * `kvGC`, `registerLockObserver`, `checkLockObserver`, `removeLockObserver` and `physicalScanLock` exist only
 * in old TiKV versions, and otherwise fail with `unsupported`. `compact` is for TiFlash, which store plans
 * skip.
 */
export const Kv: KvCommands = Object.freeze(
  Object.fromEntries(Object.values(COMMANDS).map((command) => [kvNameOf(command.name), command])),
) as KvCommands;

function kvNameOf(name: CommandName): string {
  // The one RPC that kvproto writes with two capitals.
  if (name === "KVPessimisticRollback") return "kvPessimisticRollback";
  return name.charAt(0).toLowerCase() + name.slice(1);
}
