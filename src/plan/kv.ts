// SPDX-License-Identifier: Apache-2.0

import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { CommandName, Commands } from "../rpc/commands/table.ts";

/** The name of a request in {@linkcode Rpc}: the RPC name with a lowercase first letter. */
export type RpcName<C extends CommandName = CommandName> = C extends `KV${infer Rest}` ? `kv${Rest}`
  : Uncapitalize<C>;

/** All store RPCs, by {@linkcode RpcName}. */
export type RpcCommands = { readonly [C in CommandName as RpcName<C>]: Commands[C] };

/**
 * The store RPCs available to plans.
 *
 * `kvGC`, `registerLockObserver`, `checkLockObserver`, `removeLockObserver` and `physicalScanLock` exist only
 * in old TiKV versions, and otherwise fail with `unsupported`. `compact` is for TiFlash, which store plans
 * skip.
 */
export const Rpc: RpcCommands = /* @__PURE__ */ createRpc();

function createRpc(): RpcCommands {
  const lower = (name: string): string => name.replace(/^(KV|.)/, (start) => start.toLowerCase());
  const entries = Object.values(COMMANDS).map((command) => [lower(command.name), command]);
  return Object.freeze(Object.fromEntries(entries)) as RpcCommands;
}
