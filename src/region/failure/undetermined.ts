// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { type ErrorContext, UndeterminedError } from "../../errors.ts";
import type { Descriptor } from "../../rpc/commands/descriptor.ts";
import { textErrorOf } from "./response_error.ts";

/**
 * A write that failed with StaleCommand or RegionNotFound, which TiKV can return after proposing it to Raft.
 */
export interface UndeterminedProposal {
  readonly command: Pick<Descriptor<unknown, unknown>, "name" | "isIdempotent">;
  readonly commitRisk: "always" | "late";
  /** Time since the attempt was sent. */
  readonly elapsedMs: number;
  readonly cause: unknown;
  readonly context: ErrorContext;
}

/**
 * Marks the operation undetermined, and throws unless the write can be retried.
 *
 * A non-idempotent write is still retried if RegionNotFound arrives within `MIN_ELECTION_TIMEOUT_MS`. A
 * proposal can be committed without the original leader applying it only after a leader change, which takes
 * at least one election timeout. An earlier error therefore means that the write was not committed.
 */
export function onUndeterminedProposal(proposal: UndeterminedProposal, operation: Operation): void {
  const { command, commitRisk, elapsedMs, cause, context } = proposal;
  operation.markUndetermined("lost-proposal");
  if (command.isIdempotent || (commitRisk === "late" && elapsedMs < MIN_ELECTION_TIMEOUT_MS)) return;
  throw new UndeterminedError(
    `Outcome of ${command.name} is undetermined: the region could not confirm the write`,
    {
      cause,
      context,
    },
  );
}

/**
 * Clears the undetermined state after a retry got a response. Keeps it if the response is an error string,
 * which describes only this attempt. Throws if the response may reflect the earlier attempt's write.
 */
export function clearUndeterminedOnResponse<O>(
  command: Descriptor<unknown, O>,
  response: O,
  operation: Operation,
): void {
  if (textErrorOf(response) !== undefined) return;
  if (command.maySeeOwnWrite?.(response) === true) {
    throw new UndeterminedError(
      `Outcome of ${command.name} is undetermined: the retry may have seen the write of an earlier attempt`,
      { context: { method: command.name } },
    );
  }
  operation.clearUndetermined();
}

// A tenth of TiKV's default election timeout (`raft-base-tick-interval` × `raft-election-timeout-ticks`), as
// a margin for clusters with shorter timeouts.
const MIN_ELECTION_TIMEOUT_MS = 1_000;
