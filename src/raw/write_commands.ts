// SPDX-License-Identifier: Apache-2.0

import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Descriptors } from "../rpc/commands/table.ts";
import type { RawScope } from "./scope.ts";

/** The commands that write, but for compare-and-swap. */
export type WriteCommands = Pick<
  Descriptors,
  "RawPut" | "RawBatchPut" | "RawDelete" | "RawBatchDelete" | "RawDeleteRange"
>;

/**
 * The commands with which a view writes.
 *
 * A plain write whose answer was lost is sent again: it ends in the same state. Next to
 * compare-and-swap it does not, because somebody may have swapped the value in between; there a lost
 * answer is undetermined.
 */
export function writeCommandsOf(scope: RawScope): WriteCommands {
  return scope.isAtomic ? ONCE : RETRIED;
}

const RETRIED: WriteCommands = {
  RawPut: COMMANDS.RawPut,
  RawBatchPut: COMMANDS.RawBatchPut,
  RawDelete: COMMANDS.RawDelete,
  RawBatchDelete: COMMANDS.RawBatchDelete,
  RawDeleteRange: COMMANDS.RawDeleteRange,
};

const ONCE = Object.fromEntries(
  Object.entries(RETRIED).map(([name, command]) => [name, { ...command, isIdempotent: false }]),
) as WriteCommands;
