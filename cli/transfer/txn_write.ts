// SPDX-License-Identifier: Apache-2.0

import type { Client, Entry } from "../../mod.ts";
import { putEmpty } from "../../src/txn/transaction/view.ts";

/** A put, or a delete if the value is undefined. */
export interface KeyWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/**
 * Commits restored or replicated writes in one transaction. The source cluster has already accepted them, so
 * the client's size limits and its check for empty values are disabled.
 */
export async function commitWrites(client: Client, writes: readonly KeyWrite[]): Promise<void> {
  if (writes.length === 0) return;
  const mebibytes = writes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0) /
    2 ** 20;
  // The client's default timeout is too short for a very large batch.
  const timeoutMs = mebibytes > 16 ? Math.ceil(mebibytes) * 10_000 : undefined;
  await client.transaction((txn) => {
    for (const { key, value } of writes) {
      if (value === undefined) txn.delete(key);
      else if (value.length === 0) putEmpty(txn, key);
      else txn.put(key, value);
    }
  }, { timeoutMs, maxEntryBytes: Infinity, maxTotalBytes: Infinity, maxKeys: Infinity });
}

/**
 * Commits writes to distinct keys in rounds of parallel transactions, and yields the write count of each
 * round.
 */
export async function* commitPages(
  client: Client,
  pages: AsyncIterable<readonly KeyWrite[]>,
  { skippedRows = 0, signal }: { readonly skippedRows?: number | undefined; readonly signal: AbortSignal },
): AsyncGenerator<number, void, undefined> {
  for await (const chunks of groupIntoRounds(pages, skippedRows)) {
    signal.throwIfAborted();
    // Wait for every transaction, so that none commits after the failure is reported.
    const results = await Promise.allSettled(chunks.map((chunk) => commitWrites(client, chunk)));
    const failure = results.find((result) => result.status === "rejected");
    if (failure !== undefined) throw failure.reason;
    yield chunks.reduce((sum, chunk) => sum + chunk.length, 0);
  }
}

/** Splits a page into chunks. A chunk ends as soon as its size reaches `maxBytes`. */
export function* splitIntoChunks(
  page: readonly Entry[],
  maxBytes: number,
): Generator<readonly Entry[], void> {
  let [start, bytes] = [0, 0];
  for (const [i, { key, value }] of page.entries()) {
    bytes += key.length + value.length;
    if (bytes < maxBytes && i < page.length - 1) continue;
    yield page.slice(start, i + 1);
    [start, bytes] = [i + 1, 0];
  }
}

/** Groups writes into rounds of concurrent transactions. */
async function* groupIntoRounds(
  pages: AsyncIterable<readonly KeyWrite[]>,
  skippedRows: number,
): AsyncGenerator<readonly (readonly KeyWrite[])[], void, undefined> {
  let rowsToSkip = skippedRows;
  let chunks: KeyWrite[][] = [];
  let chunk: KeyWrite[] = [];
  let bytes = 0;
  for await (const page of pages) {
    for (const entry of page) {
      if (rowsToSkip-- > 0) continue;
      // Write a large value in a separate transaction, so that it commits with 1PC. With 2PC, the prewrite
      // adds a lock containing the primary key, which could exceed the Raft entry size limit.
      if (chunk.length > 0 && (entry.value?.length ?? 0) >= CHUNK_BYTES) {
        chunks.push(chunk);
        chunk = [];
      }
      chunk.push(entry);
      bytes += entry.key.length + (entry.value?.length ?? 0);
      if (chunk.length < CHUNK_ENTRIES && bytes < CHUNK_BYTES) continue;
      chunks.push(chunk);
      [chunk, bytes] = [[], 0];
      if (chunks.length < CONCURRENCY) continue;
      yield chunks;
      chunks = [];
    }
  }
  if (chunk.length > 0) chunks.push(chunk);
  if (chunks.length > 0) yield chunks;
}

/** The limits of one transaction, and the number of concurrent transactions. */
const CHUNK_ENTRIES = 1_024;
const CHUNK_BYTES = 1 << 20;
const CONCURRENCY = 8;
