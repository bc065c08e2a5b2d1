// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { hex } from "../../bytes/hex.ts";
import { TikvError } from "../../errors.ts";
import type { Region } from "../../region/cache/region.ts";
import type { ContextFields } from "../../rpc/commands/context.ts";
import { isPessimisticLock } from "./lock.ts";
import { type ResolvedTxn, statusQueryOf } from "./lock_calls.ts";
import { MAX_TS } from "../timestamps.ts";
import { recoverAsyncCommit } from "./lock_recovery.ts";
import type { ResolverParts } from "./lock_resolution.ts";

/** A page of ScanLock results from one region, with shared locks expanded. */
export interface LockPage {
  readonly locks: readonly LockInfo[];
  readonly region: Region;
  readonly context: ContextFields | undefined;
}

/** Force-resolves a page of locks for GC, regardless of TTL. Returns false if the region has changed. */
export async function batchResolveLocks(
  parts: ResolverParts,
  { locks, region, context }: LockPage,
  operation: Operation,
): Promise<boolean> {
  const outcomes = new Map<string, { readonly ending: ResolvedTxn; readonly keys: Uint8Array[] }>();
  for (const lock of locks) {
    if (isPessimisticLock(lock)) {
      // CheckTxnStatus must come first: the primary lock may protect newer locks.
      await forceStatus(parts, { lock, forcesSyncCommit: false, context }, operation);
      // Use PessimisticRollback, not the transaction's status: this lock may name a stale primary.
      await parts.calls.release(lock, { operation, context });
      continue;
    }
    const { lockVersion: startTs, isTxnFile, key, primaryLock } = lock;
    const id = `${startTs}/${hex(primaryLock)}`;
    const known = outcomes.get(id);
    if (known !== undefined) {
      known.keys.push(key);
      continue;
    }
    const commitTs = await forceCommitTs(parts, { lock, context }, operation);
    outcomes.set(id, { ending: { startTs, commitTs, isTxnFile }, keys: [key] });
  }
  const all = [...outcomes.values()];
  const hasUniqueStartTs = ({ ending }: typeof all[number]): boolean =>
    all.every((other) => other.ending === ending || other.ending.startTs !== ending.startTs);
  // A batch ResolveLock matches by startTs alone, so transactions that share one are resolved by key; see
  // `TxnId`.
  for (const entry of all.filter((entry) => !hasUniqueStartTs(entry))) {
    await parts.calls.resolveKeys(entry.keys, entry.ending, { operation, context });
  }
  const rest = all.filter(hasUniqueStartTs).map(({ ending }) => ending);
  return rest.length === 0 || await parts.calls.resolveTransactions(region, rest, { operation, context });
}

async function forceCommitTs(
  parts: ResolverParts,
  { lock, context }: { readonly lock: LockInfo; readonly context: ContextFields | undefined },
  operation: Operation,
): Promise<bigint> {
  let response = await forceStatus(parts, { lock, forcesSyncCommit: false, context }, operation);
  if (response.state === "alive" && response.asyncPrimary !== undefined) {
    const outcome = await recoverAsyncCommit(parts.calls, response.asyncPrimary, { operation, context });
    if (outcome.state !== "sync") return outcome.state === "committed" ? outcome.commitTs : 0n;
    response = await forceStatus(parts, { lock, forcesSyncCommit: true, context }, operation);
  }
  if (response.state === "committed") return response.commitTs;
  if (response.state === "rolled-back") return 0n;
  const detail = `its primary is "${response.state}" after a forced rollback`;
  throw new TikvError("protocol", `Cannot resolve transaction ${lock.lockVersion}: ${detail}`);
}

function forceStatus(
  { calls }: ResolverParts,
  { lock, forcesSyncCommit, context }: {
    readonly lock: LockInfo;
    readonly forcesSyncCommit: boolean;
    readonly context: ContextFields | undefined;
  },
  operation: Operation,
): ReturnType<ResolverParts["calls"]["checkTxnStatus"]> {
  const query = statusQueryOf(lock, {
    callerTs: 0n,
    currentTs: MAX_TS,
    rollsBackIfMissing: true,
    forcesSyncCommit,
  });
  return calls.checkTxnStatus(query, operation, context);
}
