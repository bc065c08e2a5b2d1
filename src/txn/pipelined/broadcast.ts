// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import { runParts } from "../../plan/run.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnIdentity } from "../identity.ts";

/** The status of a pipelined transaction, for BroadcastTxnStatus. */
export interface TxnNews {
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
  news: TxnNews,
  operation: Operation,
): Promise<void> {
  const { targets } = session;
  if (targets === undefined) return;
  const { minCommitTs = 0n, commitTs = 0n, rolledBack = false, isCompleted = false } = news;
  const body = { txnStatus: [{ startTs, minCommitTs, commitTs, rolledBack, isCompleted }] };
  const part = operation.fork({
    deadline: operation.deadline.within(TIMEOUT_MS),
    isolatesUndetermined: true,
  });
  try {
    await runParts(await targets.list(part), async (store, ofStore) => {
      // An old or unreachable store must not stop the broadcast.
      await targets.send(store, { command: COMMANDS.BroadcastTxnStatus, body }, ofStore).catch(() => {});
      return undefined;
    }, { operation: part, concurrency: CONCURRENCY });
  } catch {
    // Best effort.
  }
}

/** Broadcasts in the background after a delay, unless the client closes first. */
export function broadcastLater(
  txn: Pick<TxnIdentity, "session" | "startTs">,
  news: TxnNews,
  afterMs: number = 0,
): void {
  const { closing, background, settings } = txn.session;
  const { environment, observe: observer } = settings;
  const { clock } = environment;
  if (closing.aborted) return;
  const forget = (): void => {
    timer.cancel();
    closing.removeEventListener("abort", forget);
  };
  const timer = clock.timer(afterMs, () => {
    forget();
    background.start("txn.broadcast", async (signal) => {
      const deadline = Deadline.after(clock, TIMEOUT_MS, signal);
      await broadcast(txn, news, new Operation("txn.broadcast", { deadline, environment, observer }));
    });
  }, { background: true });
  closing.addEventListener("abort", forget);
}

/** client-go's per-store timeout. */
const TIMEOUT_MS = 5_000;
const CONCURRENCY = 10;
