// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { LockWaitTimeoutError, TikvError } from "../../errors.ts";
import type { TransactionData } from "./data.ts";
import { type LockedValue, lockKeys, type LockRequest } from "./locks.ts";

/**
 * Implements `skipLocked`: locks the keys that no other transaction holds. In no-wait mode TiKV fails the
 * whole request at the first locked key (`commands/acquire_pessimistic_lock.rs` at 8e964719), so each skipped
 * key costs one more request.
 */
export async function lockFreeKeys(
  data: TransactionData,
  request: LockRequest,
  operation: Operation,
): Promise<KeyMap<LockedValue>> {
  if (!data.settings.isPessimistic) {
    throw new TikvError(
      "misuse",
      'Cannot skip locked keys: an optimistic transaction locks nothing before its commit, expected { mode: "pessimistic" }',
    );
  }
  let { keys } = request;
  while (keys.length > 0) {
    try {
      return await lockKeys(data, { ...request, keys, waitMs: 0 }, operation);
    } catch (error) {
      if (!(error instanceof LockWaitTimeoutError)) throw error;
      const free = keys.filter((key) => !equalBytes(key, error.key));
      if (free.length === keys.length) throw error;
      keys = free;
    }
  }
  return new KeyMap();
}
