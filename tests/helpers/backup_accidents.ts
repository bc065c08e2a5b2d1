// SPDX-License-Identifier: Apache-2.0

import { notEqual } from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { Op } from "../../gen/kvrpcpb_pb.ts";
import { type Client, Rpc, type Timestamp } from "../../mod.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";

/** Allocates startTs and commitTs now, and returns a function that later commits `key=late` with them. */
export async function delayedCommit(
  client: Client,
  name: string,
): Promise<{ ts: Timestamp; commit(): Promise<void> }> {
  const key = utf8Encode(name);
  const [startVersion, ts] = [await client.pd.timestamp(), await client.pd.timestamp()];
  const commit = async (): Promise<void> => {
    const mutations = [{ op: Op.Put, key, value: utf8Encode("late") }];
    await client.plan(Rpc.kvPrewrite, { mutations, primaryLock: key, startVersion, lockTtl: 600_000n })
      .toKeys([key], () => ({})).retryRegionErrors().run();
    await client.plan(Rpc.kvCommit, { startVersion, commitVersion: ts, keys: [key] })
      .toKeys([key], () => ({})).retryRegionErrors().run();
    notEqual(await (await client.snapshot({ ts })).get(key), undefined);
  };
  return { ts, commit };
}

/** Deletes a prefix with a bare DeleteRange, as another client would, without notifying backups. */
export async function deleteUnannounced(client: Client, prefix: string): Promise<void> {
  await client.plan(Rpc.kvDeleteRange, {})
    .toRegionsOf({ prefix }, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors()
    .run();
}

/** Flips one bit of a file, at a fraction of its length. */
export async function flipBit(path: string, fraction: number): Promise<void> {
  const bytes = await readFile(path);
  const bit = Math.min(Math.floor(fraction * bytes.length * 8), bytes.length * 8 - 1);
  bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ 1 << (bit & 7);
  await writeFile(path, bytes);
}
