// SPDX-License-Identifier: Apache-2.0

import type { Client } from "../mod.ts";
import { putEmpty } from "../src/txn/transaction/view.ts";

/** A put, or a delete if the value is undefined. */
export interface Write {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/**
 * Commits restored or replicated writes atomically. A cluster has stored them before, so the limits for
 * applications (transaction size, no empty values) do not apply.
 */
export async function commitWrites(client: Client, writes: readonly Write[]): Promise<void> {
  if (writes.length === 0) return;
  const mebibytes = writes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0) /
    2 ** 20;
  // The timeout of the client is meant for ordinary batches.
  const timeoutMs = mebibytes > 16 ? Math.ceil(mebibytes) * 10_000 : undefined;
  await client.transaction((txn) => {
    for (const { key, value } of writes) {
      if (value === undefined) txn.delete(key);
      else if (value.length === 0) putEmpty(txn, key);
      else txn.put(key, value);
    }
  }, { timeoutMs, maxEntryBytes: Infinity, maxTotalBytes: Infinity, maxKeys: Infinity });
}
