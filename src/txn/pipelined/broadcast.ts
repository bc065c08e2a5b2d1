// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/deadline.ts";
import { Operation } from "../../async/operation.ts";
import { runParts } from "../../plan/run.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnIdentity } from "../identity.ts";

/** How a transaction with very many locks is doing. */
export interface TxnNews {
  /** Nobody who reads before that needs to care about its locks. */
  readonly minCommitTs?: bigint | undefined;
  /** When it was committed. */
  readonly commitTs?: bigint | undefined;
  readonly rolledBack?: boolean | undefined;
  /** None of its locks is left. */
  readonly isCompleted?: boolean | undefined;
}

/**
 * Tells every store, so that readers need not ask the primary for each lock that they meet. It is only a
 * help: what goes wrong is of no consequence, and is not told. The primary has to know before.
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
      // One that does not know of it, or is away, keeps nobody from the others.
      await targets.send(store, { command: COMMANDS.BroadcastTxnStatus, body }, ofStore).catch(() => {});
      return undefined;
    }, { operation: part, concurrency: CONCURRENCY });
  } catch {
    // See above.
  }
}

/** The same in the background, after a while; a client that is closed before that tells nobody. */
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

/** client-go's, for each store. */
const TIMEOUT_MS = 5_000;
const CONCURRENCY = 10;
