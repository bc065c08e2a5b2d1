// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { systemEnvironment } from "../../../src/async/time/clock.ts";
import { BufferBudget, memoryUsage } from "../../../src/changes/buffer_budget.ts";
import { ChangeBuffer } from "../../../src/changes/change_buffer.ts";
import type { RowChange } from "../../../src/changes/row_matcher.ts";
import { SpillFile } from "../../../src/changes/spilled_changes.ts";

function rowAt(commitTs: bigint): RowChange {
  const bytes = new Uint8Array(1);
  return { key: bytes, value: bytes, oldValue: undefined, startTs: commitTs - 1n, commitTs, txnSource: 0n };
}

test("a truncated buffer yields a prefix of its items, and no resolved timestamp after a dropped change", () => {
  const items = ["2", "4", "resolved 5", "6", "8", "resolved 9", "10", "resolved 11"];
  for (const isSpilled of [false, true]) {
    for (const [keptRows, keptItems] of [0, 1, 3, 4, 6, isSpilled ? 6 : 8].entries()) {
      const budget = new BufferBudget();
      const buffer = new ChangeBuffer({
        startPosition: { commitTs: 0n, startTs: 0n },
        maxBytes: 1_000_000,
        createSpillFile: () => new SpillFile(tmpdir(), systemEnvironment.random),
        splitsTransactions: false,
      }, budget);
      for (const commitTs of [2n, 4n, 6n, 8n, 10n, 12n]) buffer.add(rowAt(commitTs));
      for (const ts of [5n, 9n]) buffer.resolve(ts, { isAnnounced: true });
      if (isSpilled) buffer.spill();
      buffer.resolve(11n, { isAnnounced: true });
      buffer.truncate(keptRows * memoryUsage(rowAt(1n)));
      const found: string[] = [];
      for (let item = buffer.poll(); item !== undefined; item = buffer.poll()) {
        found.push(item.kind === "resolved" ? `resolved ${item.ts}` : `${item.txn.commitTs}`);
      }
      assert.deepEqual([found, budget.usedBytes], [items.slice(0, keptItems), 0]);
      buffer.close();
    }
  }
});
