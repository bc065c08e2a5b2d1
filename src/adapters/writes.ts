// SPDX-License-Identifier: Apache-2.0
// The write queue shared by all adapters of a client, so that their writes to the same key are serialized
// instead of conflicting.

import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { WriteQueue } from "../txn/write_queue.ts";

/** A write of an adapter. `apply` may run several times, and in one transaction with other writes. */
export interface AdapterWrite {
  readonly apply: (txn: Transaction) => unknown;
  readonly sizeBytes: number;
}

export function getWriteQueue(client: Client): WriteQueue<AdapterWrite, unknown> {
  const queue = QUEUES.get(client) ?? new WriteQueue<AdapterWrite, unknown>(client, {
    apply: applyInOrder,
    draining: getInternals(client).draining,
    sizeOf: ({ sizeBytes }) => sizeBytes,
    // Conflicts with other processes are retried until the timeout.
    transaction: { maxAttempts: Infinity },
  });
  QUEUES.set(client, queue);
  return queue;
}

/** Resolves when the writes queued so far under a prefix have finished. */
export function waitForWrites(client: Client, prefix: string): Promise<void> {
  const queue = getWriteQueue(client);
  return queue.settled([...queue.keys()].filter((key) => key.startsWith(prefix)));
}

async function applyInOrder(txn: Transaction, writes: readonly AdapterWrite[]): Promise<unknown[]> {
  const results: unknown[] = [];
  for (const { apply } of writes) results.push(await apply(txn));
  return results;
}

const QUEUES = new WeakMap<Client, WriteQueue<AdapterWrite, unknown>>();
