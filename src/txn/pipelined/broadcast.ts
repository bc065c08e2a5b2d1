// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { runShards } from "../../plan/run.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnIdentity } from "../identity.ts";

/** The status of a pipelined transaction, for BroadcastTxnStatus. */
export interface BroadcastStatus {
  /** Readers before this timestamp can skip the transaction's locks. */
  readonly minCommitTs?: bigint | undefined;
  readonly commitTs?: bigint | undefined;
  readonly rolledBack?: boolean | undefined;
  /** All locks are resolved. */
  readonly isCompleted?: boolean | undefined;
}

/**
 * Sends the status to every store's cache, which saves readers a CheckTxnStatus. Best effort: errors are
 * ignored. The primary must already have this status.
 */
export async function broadcast(
  { session, startTs }: Pick<TxnIdentity, "session" | "startTs">,
  status: BroadcastStatus,
  operation: Operation,
): Promise<void> {
  const { targets } = session;
  if (targets === undefined) return;
  const { minCommitTs = 0n, commitTs = 0n, rolledBack = false, isCompleted = false } = status;
  const body = { txnStatus: [{ startTs, minCommitTs, commitTs, rolledBack, isCompleted }] };
  const child = operation.fork({
    deadline: operation.deadline.within(BROADCAST_TIMEOUT_MS),
    isolatesUndetermined: true,
  });
  try {
    await runShards(await targets.list(child), async (store, storeOperation) => {
      // An old or unreachable store must not stop the broadcast.
      await targets.send(store, { command: COMMANDS.BroadcastTxnStatus, body }, storeOperation).catch(
        () => {},
      );
      return undefined;
    }, { operation: child, concurrency: BROADCAST_CONCURRENCY });
  } catch {
    // Best effort.
  }
}

/** Broadcasts in the background after a delay, unless the client closes first. */
export function broadcastLater(
  txn: Pick<TxnIdentity, "session" | "startTs">,
  status: BroadcastStatus,
  afterMs: number = 0,
): void {
  const { closing, background, settings } = txn.session;
  const { environment, observe: observer } = settings;
  const { clock } = environment;
  if (closing.aborted) return;
  const cancel = (): void => {
    timer.cancel();
    closing.removeEventListener("abort", cancel);
  };
  const timer = clock.timer(afterMs, () => {
    cancel();
    background.start("txn.broadcast", async (signal) => {
      const deadline = Deadline.after(clock, BROADCAST_TIMEOUT_MS, signal);
      await broadcast(txn, status, new Operation("txn.broadcast", { deadline, environment, observer }));
    });
  }, { background: true });
  closing.addEventListener("abort", cancel);
}

/** client-go's per-store timeout. */
const BROADCAST_TIMEOUT_MS = 5_000;
const BROADCAST_CONCURRENCY = 10;
