// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Command, CommandName } from "./client.d.ts";
import type { BodyOf, ResponseOf } from "./internal.d.ts";
export {
  Command,
  CommandName,
  Kv,
  Plan,
  PlanStart,
  RangeProgress,
  RangeRunOptions,
  RangeStats,
  RangeTally,
  RangeTask,
  Rpc,
  ScanResult,
} from "./client.d.ts";

export type Commands = {
  readonly [C in CommandName]: Command<BodyOf<C>, ResponseOf<C>>;
};
export type KvCommands = RpcCommands;
export type KvName<C extends CommandName = CommandName> = RpcName<C>;
export type RpcCommands = {
  readonly [C in CommandName as RpcName<C>]: Commands[C];
};
export type RpcName<C extends CommandName = CommandName> = C extends `KV${infer Rest}` ? `kv${Rest}`
  : Uncapitalize<C>;
