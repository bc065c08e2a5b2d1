// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { measured } from "./measured.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import type { CommitResult, TransactionData } from "./data.ts";

/**
 * Commits under the client's local latches, if enabled. A transaction with pessimistic locks skips them,
 * since its locks already exclude other writers.
 */
export async function commitLatched(
  data: TransactionData,
  { mutations, operation }: {
    readonly mutations: readonly CommitMutation[];
    readonly operation: Operation;
  },
  commit: () => Promise<CommitResult>,
): Promise<CommitResult> {
  const { session, startTs } = data.txn;
  const { latches, closing, settings } = session;
  if (latches === undefined || data.commitsLocked) return await commit();
  const { details } = data.settings;
  const { observe, environment: { clock } } = settings;
  const startedAt = clock.now();
  const hold = await measured(
    { details, session },
    { step: "latch" },
    () =>
      latches.acquire(mutations.map(({ key }) => key), {
        startTs,
        deadline: operation.deadline.withSignal(closing),
        revealKeys: settings.revealKeys,
      }),
  );
  observe({ type: "latch", waitMs: clock.now() - startedAt });
  try {
    const result = await commit();
    const checked = mutations.filter(({ op }) => op === "check-not-exists").map(({ key }) => key);
    hold.release(result.commitTs, new KeySet(checked));
    return result;
  } finally {
    // A failed or undetermined commit records no commit timestamp in the latches.
    hold.release();
  }
}
