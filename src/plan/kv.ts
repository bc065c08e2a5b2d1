// SPDX-License-Identifier: Apache-2.0

import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { CommandName, Commands } from "../rpc/commands/table.ts";

/** The name of a request in {@linkcode Kv}: the RPC name with a lowercase first letter. */
export type KvName<C extends CommandName = CommandName> = C extends `KV${infer Rest}` ? `kv${Rest}`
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
export const Kv: KvCommands = /* @__PURE__ */ createKv();

function createKv(): KvCommands {
  const lower = (name: string): string => name.replace(/^(KV|.)/, (start) => start.toLowerCase());
  const entries = Object.values(COMMANDS).map((command) => [lower(command.name), command]);
  return Object.freeze(Object.fromEntries(entries)) as KvCommands;
}
