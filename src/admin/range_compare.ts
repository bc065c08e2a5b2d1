// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { admittedSession } from "../plan/session.ts";
import { openSnapshot } from "../txn/snapshot/snapshot.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { TxnLayers } from "./txn_layers.ts";

/** Compares a range at two timestamps entry by entry. In TiKV's XOR checksum, equal changes cancel out. */
export async function hasSameEntries(
  parts: TxnLayers,
  { range, at }: { readonly range: KeyRange; readonly at: readonly [Timestamp, Timestamp] },
  defaults: CallOptions,
): Promise<boolean> {
  const session = admittedSession(parts.session);
  const scanAt = async (ts: Timestamp) => {
    const snapshot = await openSnapshot({ ...parts, session }, { ts, cacheBytes: 0 }, {
      defaults,
      timestamp: (operation) => session.oracle.timestamp(operation),
    });
    return snapshot.scan(range)[Symbol.asyncIterator]();
  };
  const [left, right] = [await scanAt(at[0]), await scanAt(at[1])];
  try {
    for (;;) {
      const [a, b] = [await left.next(), await right.next()];
      if (a.done || b.done) return a.done === b.done;
      if (!equalBytes(a.value.key, b.value.key) || !equalBytes(a.value.value, b.value.value)) return false;
    }
  } finally {
    await left.return?.();
    await right.return?.();
  }
}
