// SPDX-License-Identifier: Apache-2.0
// Validates request timestamps against PD before they update max_ts. A future timestamp would push every
// later async commit into the future (TiKV's `components/concurrency_manager/src/lib.rs`).

import { Panic, RaftStoreError } from "../errors.ts";
import type { MaxTsUpdate } from "../mvcc/max_timestamp.ts";
import type { TsoAllocator } from "./oracle.ts";

/** `storage.max-ts.action-on-invalid-update` of TiKV. */
export type MaxTsAction = "panic" | "error" | "log";

/** `storage.max-ts.max-drift` of TiKV. */
const MAX_DRIFT_MS = 60_000n;

/** How long a store waits for PD to confirm that a timestamp is too large (`TSO_TIMEOUT`). */
const TSO_TIMEOUT_MS = 5_000;

export interface MaxTsLimit {
  readonly oracle: TsoAllocator;
  readonly action: MaxTsAction;
  /** Whether PD has a running leader. */
  readonly isPdReachable: () => boolean;
}

/** Applies `action-on-invalid-update` to a timestamp that is too far ahead of PD. */
export function checkMaxTs({ oracle, action, isPdReachable }: MaxTsLimit, update: MaxTsUpdate): void {
  const { ts, source, isExact } = update;
  if (ts <= oracle.maxAllocatedTs) return;
  // If PD is unreachable, the store cannot validate the timestamp and accepts it.
  if (!isPdReachable() || oracle.remainingStallMs() > TSO_TIMEOUT_MS) return;
  const { physical, logical } = oracle.next(1);
  const limit = ((isExact ? physical : physical + MAX_DRIFT_MS) << 18n) + logical;
  if (ts <= limit || action === "log") return;
  const message = `invalid max_ts update: ${ts} exceeds the limit ${limit}`;
  if (action === "error") throw new RaftStoreError({ message });
  throw new Panic(`${message}, source=${source}`);
}
