// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type BatchEntry, EntryTable } from "../../../../src/rpc/batch/entry.ts";
import { SeededRandom } from "../../../../src/testing/mod.ts";

function entryOf(id: number): BatchEntry {
  return { id } as BatchEntry;
}

test("EntryTable behaves like a Map under ID collisions", () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = new SeededRandom(seed);
    const table = new EntryTable();
    const model = new Map<number, BatchEntry>();
    // Covers IDs above 32 bits, and long-lived entries among short-lived ones.
    let id = seed % 2 === 0 ? 1 : 2 ** 32 - 700;
    const addWeight = 2 + random.int(4);
    for (let step = 0; step < 3_000; step++) {
      const presentIds = [...model.keys()];
      if (presentIds.length === 0 || random.int(addWeight) > 0 && presentIds.length < 300) {
        id += random.int(8) === 0 ? 64 * random.int(9) + 1 : 1;
        const entry = entryOf(id);
        table.add(entry);
        model.set(id, entry);
      } else {
        const deletedId = random.int(20) === 0 ? id + 1 : random.pick(presentIds);
        assert.equal(table.delete(deletedId), model.delete(deletedId));
      }
      const lookupId = random.int(2) === 0 ? id - random.int(400) : random.pick([...presentIds, id]);
      assert.equal(table.get(lookupId), model.get(lookupId));
      assert.equal(table.size, model.size);
    }
    assert.deepEqual(table.values(), [...model.values()].sort((a, b) => a.id - b.id));
    for (const [entryId, entry] of model) assert.equal(table.get(entryId), entry);
    table.clear();
    assert.deepEqual([table.size, table.values()], [0, []]);
  }
});

test("delete() averages fewer than five probes at any table size, even with strided IDs", () => {
  for (const [count, stride] of [[200, 1], [2_000, 1], [20_000, 1], [2_000, 2], [2_000, 4]] as const) {
    const table = new EntryTable();
    const ids = Array.from({ length: count }, (_, index) => 1 + index * stride);
    let probes = 0;
    for (const id of ids) {
      table.add({
        get id(): number {
          probes++;
          return id;
        },
      } as BatchEntry);
    }
    probes = 0;
    for (const id of ids) assert.ok(table.delete(id));
    assert.ok(probes < 5 * count, `${probes / count} for each of ${count}`);
  }
});
