// SPDX-License-Identifier: Apache-2.0

import { Op } from "../../gen/kvrpcpb_pb.ts";
import { type ChangeEvent, type Client, Rpc } from "../../mod.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";

/** Starts an iteration and consumes its first item. Closing the client ends it. */
export async function started<T>(source: AsyncIterable<T>): Promise<AsyncIterator<T, never>> {
  const iterator = source[Symbol.asyncIterator]();
  await iterator.next();
  return iterator as AsyncIterator<T, never>;
}

/** Reads until the feed has resolved `ts`, and returns its changes as `key=value`. */
export async function changesUpTo(
  feed: AsyncIterable<ChangeEvent> | AsyncIterator<ChangeEvent, never>,
  ts: bigint,
): Promise<string[]> {
  const seen: string[] = [];
  const events = "next" in feed ? { [Symbol.asyncIterator]: () => ({ next: () => feed.next() }) } : feed;
  for await (const event of events) {
    for (const { key, value } of event.changes) seen.push(`${utf8Decode(key)}=${value && utf8Decode(value)}`);
    if (event.kind === "resolved" && event.ts >= ts) break;
  }
  return seen;
}

/**
 * Commits `key=1`, then rolls back a secondary lock on it whose start timestamp equals that commit timestamp.
 * TiKV writes no record for this rollback, so its change feed keeps tracking the lock.
 */
export async function leaveStaleLock(client: Client, name: string): Promise<void> {
  const txn = await client.begin({ commit: "2pc" });
  txn.put(name, "1");
  await txn.commit();
  const startVersion = txn.commitTs ?? 0n;
  const key = utf8Encode(name);
  const primaryLock = utf8Encode(`${name}-primary`);
  await client.plan(Rpc.kvPrewrite, {
    mutations: [{ op: Op.Put, key, value: key }],
    primaryLock,
    startVersion,
    lockTtl: 60_000n,
  })
    .toRegionsOf({ prefix: key }, () => ({})).retryRegionErrors().run();
  await client.plan(Rpc.kvBatchRollback, { keys: [key], startVersion })
    .toRegionsOf({ prefix: key }, () => ({})).retryRegionErrors().run();
}
