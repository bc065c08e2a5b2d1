// SPDX-License-Identifier: Apache-2.0
// Timestamps in requests to stores, and how far they may be. A store remembers the largest that it was
// asked with. It ends its process when PD has not come that far (`update_max_ts` in
// `components/concurrency_manager/src/lib.rs` of TiKV at 8e964719, `action-on-invalid-update`), and the
// next attempt ends the next store. What is written ahead of PD is there all the same: nobody sees it, and
// nobody else can write the key, until then.

import type { Deadline } from "../../async/deadline.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import type { BodyOf, CommandName } from "../commands/types.ts";
import { GRPC, RpcError } from "../grpc_status.ts";

/** Timestamps of the cluster; PD gives them. */
export interface ClusterTime {
  /** The largest that it has given to this client; 0 before the first. */
  readonly last: bigint;
  /** A new one. */
  timestamp(deadline: Deadline): Promise<bigint>;
}

/** The largest timestamp of a request that has to be in the past; 0 when it has none. */
export function timestampIn(name: CommandName, body: unknown): bigint {
  // The table is typed by the name of the command, which the sender of just any command does not know.
  const find = TIMESTAMPS[name] as ((body: unknown) => bigint | undefined) | undefined;
  return find?.(body) ?? 0n;
}

/**
 * Throws unless PD has come as far as a timestamp that is above all that it has given. The request is not
 * sent then, and was not: that is no doubt about what it writes.
 */
export async function assertReached(
  time: ClusterTime,
  { name, ts, address }: { readonly name: CommandName; readonly ts: bigint; readonly address: string },
  deadline: Deadline,
): Promise<void> {
  const fail = (kind: ErrorKind, seen: string, cause?: unknown): RpcError =>
    new RpcError(kind, `Cannot send ${name}: ${seen}`, {
      code: GRPC.INVALID_ARGUMENT,
      origin: "caller",
      isMaybeExecuted: false,
      cause,
      context: { method: name, address },
    });
  let now: bigint;
  try {
    now = await time.timestamp(deadline);
  } catch (cause) {
    const kind = TikvError.is(cause) ? cause.kind : "connection";
    throw fail(kind, "its timestamp could not be validated with PD", cause);
  }
  if (ts <= now) return;
  const aheadMs = physicalMsOf(ts as Timestamp) - physicalMsOf(now as Timestamp);
  const seen = `it has a timestamp more than ${aheadMs} ms ahead of the cluster, whose newest is ${now}`;
  throw fail("misuse", `${seen}; such a request crashes TiKV`);
}

/** Stands for "the newest" and "the end of time", which every store takes. */
const MAX_TS = 0xffff_ffff_ffff_ffffn;

/**
 * Timestamps of commits and of versions that were met come from stores as well, which are ahead of the
 * last one that this client has got, but not of PD: within this, as the difference of two timestamps,
 * nobody is asked about them.
 */
const FROM_STORES = 1_000n << 18n;

type Timestamps = { readonly [C in CommandName]?: (body: BodyOf<C>) => bigint | undefined };

/** Those that a store compares with PD's, and those that it writes at. */
const TIMESTAMPS: Timestamps = {
  KvGet: readsAt,
  KvBatchGet: readsAt,
  KvScan: readsAt,
  KvBufferBatchGet: readsAt,
  // Without it, the store takes the one in its data, which only the coprocessor can read.
  Coprocessor: ({ startTs }) => largest([startTs]),
  KvPrewrite: ({ startVersion, forUpdateTs, minCommitTs }) =>
    largest([startVersion], [forUpdateTs, minCommitTs]),
  KvFlush: ({ startTs }) => largest([startTs]),
  KvCommit: ({ startVersion, commitVersion }) => largest([startVersion], [commitVersion]),
  KvPessimisticLock: ({ startVersion, forUpdateTs }) => largest([startVersion, forUpdateTs]),
  KvTxnHeartBeat: ({ minCommitTs }) => largest([], [minCommitTs]),
  KvBatchRollback: ({ startVersion }) => largest([startVersion]),
  KvCleanup: ({ startVersion, currentTs }) => largest([startVersion, currentTs]),
  KvCheckTxnStatus: ({ lockTs, currentTs, callerStartTs }) => largest([lockTs, currentTs, callerStartTs]),
  KvCheckSecondaryLocks: ({ startVersion }) => largest([startVersion]),
  KvScanLock: ({ maxVersion }) => largest([maxVersion]),
  KvResolveLock: ({ commitVersion, txnInfos }) =>
    largest([], [commitVersion, ...(txnInfos ?? []).map(({ status }) => status)]),
  KvPrepareFlashbackToVersion: ({ startTs, version }) => largest([startTs, version]),
  KvFlashbackToVersion: ({ startTs, commitTs, version }) => largest([startTs, commitTs, version]),
};

function readsAt({ version }: { readonly version?: bigint | undefined }): bigint | undefined {
  return version === MAX_TS ? undefined : version;
}

function largest(
  fromPd: readonly (bigint | undefined)[],
  fromStores: readonly (bigint | undefined)[] = [],
): bigint {
  let largest = 0n;
  for (const ts of fromPd) if (ts !== undefined && ts > largest && ts !== MAX_TS) largest = ts;
  for (const ts of fromStores) {
    if (ts !== undefined && ts !== MAX_TS && ts - FROM_STORES > largest) largest = ts - FROM_STORES;
  }
  return largest;
}
