// SPDX-License-Identifier: Apache-2.0

import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Descriptors } from "../rpc/commands/table.ts";
import type { RawScope } from "./scope.ts";

/** The write commands other than compare-and-swap. */
export type WriteCommands = Pick<
  Descriptors,
  "RawPut" | "RawBatchPut" | "RawDelete" | "RawBatchDelete" | "RawDeleteRange"
>;

/**
 * A plain write is idempotent and is retried after a lost response. In an atomic view a retry could overwrite
 * a concurrent compare-and-swap, so the write is undetermined instead.
 */
export function writeCommandsOf(scope: RawScope): WriteCommands {
  return scope.isAtomic ? NOT_RETRIED : RETRIED;
}

const RETRIED: WriteCommands = {
  RawPut: COMMANDS.RawPut,
  RawBatchPut: COMMANDS.RawBatchPut,
  RawDelete: COMMANDS.RawDelete,
  RawBatchDelete: COMMANDS.RawBatchDelete,
  RawDeleteRange: COMMANDS.RawDeleteRange,
};

const NOT_RETRIED = Object.fromEntries(
  Object.entries(RETRIED).map(([name, command]) => [name, { ...command, isIdempotent: false }]),
) as WriteCommands;
