// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import type { Timestamp } from "../../types.ts";
import { commitPrimary } from "../commit/commit.ts";
import type { CommitRun } from "../commit/run.ts";
import { fetchCommitTs } from "../commit/timestamp.ts";
import type { Pipeline } from "./pipeline.ts";

/**
 * Commits the primary of a pipelined transaction; the flushed locks are resolved in the background. Rejects
 * with an `UndeterminedError` if the response was lost (client-go returns the plain RPC error); any other
 * error means that the transaction is not committed.
 */
export async function commitPipelined(
  run: CommitRun,
  pipeline: Pipeline,
  operation: Operation,
): Promise<Timestamp> {
  const { txn, primary } = run.options;
  const { keyCount: keys, sizeBytes } = pipeline;
  txn.session.settings.observe({ type: "large-commit", startTs: txn.startTs, keys, sizeBytes });
  // The conflict checks of all flushes are valid only if GC has not passed startTs.
  await txn.checkSafePoint?.(operation);
  const work = { keys: [primary], commitTs: await fetchCommitTs(run, operation) };
  const { commitTs } = await commitPrimary(run, work, operation);
  pipeline.commitSecondaries(commitTs);
  return commitTs;
}
