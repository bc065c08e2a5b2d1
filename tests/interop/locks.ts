// SPDX-License-Identifier: Apache-2.0

import { Op } from "../../gen/kvrpcpb_pb.ts";
import { Rpc } from "../../src/plan/mod.ts";
import type { OurClient } from "./our_client.ts";

export interface SeenLock {
  readonly key: string;
  readonly primary: string;
  readonly kind: "put" | "delete" | "lock" | "pessimistic" | "other";
  readonly startTs: bigint;
  readonly isAsyncCommit: boolean;
}

/** Returns every lock in the cluster, sorted by key. */
export async function locksOf({ client }: OurClient): Promise<readonly SeenLock[]> {
  // ScanLock advances the store's max_ts, so a future timestamp would break later commits.
  const maxVersion = await client.pd.timestamp();
  const replies = await client.plan(Rpc.kvScanLock, { maxVersion })
    .toRegionsOf({}, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors().run();
  return replies.flatMap(({ locks }) => locks).map((lock) => ({
    key: TEXT.decode(lock.key),
    primary: TEXT.decode(lock.primaryLock),
    kind: KINDS[lock.lockType] ?? "other",
    startTs: lock.lockVersion,
    isAsyncCommit: lock.useAsyncCommit,
  })).sort((a, b) => a.key < b.key ? -1 : 1);
}

const KINDS: Readonly<Record<number, SeenLock["kind"]>> = {
  [Op.Put]: "put",
  [Op.Del]: "delete",
  [Op.Lock]: "lock",
  [Op.PessimisticLock]: "pessimistic",
};
const TEXT = new TextDecoder();
