// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Command, CommandName } from "./client.d.ts";
import type { BodyOf, ReplyOf } from "./internal.d.ts";
export {
  Command,
  CommandName,
  Kv,
  Plan,
  PlanStart,
  RangeProgress,
  RangeRunOptions,
  RangeTally,
  RangeTask,
  ScanResult,
} from "./client.d.ts";

export type Commands = {
  readonly [C in CommandName]: Command<BodyOf<C>, ReplyOf<C>>;
};
export type KvCommands = {
  readonly [C in CommandName as KvName<C>]: Commands[C];
};
export type KvName<C extends CommandName = CommandName> = C extends `KV${infer Rest}` ? `kv${Rest}`
  : Uncapitalize<C>;
