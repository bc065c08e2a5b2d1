// SPDX-License-Identifier: Apache-2.0
// What is known of a write that its region has lost sight of.

import type { Operation } from "../../async/operation.ts";
import { type ErrorContext, UndeterminedError } from "../../errors.ts";
import type { Descriptor } from "../../rpc/commands/descriptor.ts";
import { textErrorOf } from "./reply_error.ts";

/** A write whose answer was an error that is also given to what was proposed. */
export interface LostProposal {
  readonly command: Pick<Descriptor<unknown, unknown>, "name" | "isIdempotent">;
  readonly mayBeCommitted: "always" | "late";
  /** Time since it was sent. */
  readonly elapsedMs: number;
  readonly cause: unknown;
  readonly context: ErrorContext;
}

/**
 * Notes the doubt, and throws where the write cannot be sent again.
 *
 * What must not happen twice is sent again all the same when its region is not found soon: it was
 * somewhere else by then. A proposal outlives its leader unnoticed only if another one was elected that
 * had it, and that happens no sooner than an election timeout after it came.
 */
export function doubtProposal(proposal: LostProposal, operation: Operation): void {
  const { command, mayBeCommitted, elapsedMs, cause, context } = proposal;
  operation.markUndetermined("decided");
  if (command.isIdempotent || (mayBeCommitted === "late" && elapsedMs < ELECTION_MS)) return;
  throw new UndeterminedError(
    `Outcome of ${command.name} is undetermined: the region could not confirm the write`,
    {
      cause,
      context,
    },
  );
}

/**
 * Ends the doubt of a write that was answered, unless the answer says only that this attempt has failed, or
 * may be one to its own first try.
 */
export function settleByAnswer<O>(command: Descriptor<unknown, O>, reply: O, operation: Operation): void {
  if (textErrorOf(reply) !== undefined) return;
  if (command.meetsItself?.(reply) === true) {
    throw new UndeterminedError(
      `Outcome of ${command.name} is undetermined: the retry may have seen the write of an earlier attempt`,
      { context: { method: command.name } },
    );
  }
  operation.settleDoubt();
}

// A tenth of what stores wait for their leader by default (`raft-base-tick-interval` times
// `raft-election-timeout-ticks`); other clusters are quicker, but not that much.
const ELECTION_MS = 1_000;
