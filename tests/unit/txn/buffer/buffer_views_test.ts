// SPDX-License-Identifier: Apache-2.0
// `WriteBuffer` snapshots, `changes()`, `freeze()` and memory accounting.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { hex } from "../../../../src/bytes/hex.ts";
import { utf8Decode, utf8Encode } from "../../../../src/bytes/utf8.ts";
import { type BufferEntry, type PendingWrite, WriteBuffer } from "../../../../src/txn/buffer/buffer.ts";
import { KEY_FLAG } from "../../../../src/txn/buffer/key_flags.ts";
import { throwsKind } from "../../../helpers/error_kind.ts";

const b = utf8Encode;
const [A, B, C] = [b("a"), b("b"), b("c")];
const valueOf = (text: string): PendingWrite => ({ kind: "value", value: b(text) });
const TOMBSTONE: PendingWrite = { kind: "tombstone" };

function formatWrite(write: PendingWrite | undefined): string | undefined {
  return write?.kind === "value" ? utf8Decode(write.value) : write?.kind;
}

const formatEntries = (entries: Iterable<BufferEntry>): string[] =>
  [...entries].map(({ key, write }) => `${utf8Decode(key)} ${formatWrite(write)}`);

test("[TXN-056] snapshot() reads the buffer as of the start of the outermost stage and ignores later writes", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("1"));
  buffer.delete(B);
  buffer.updateFlags(C, ["locked"]);
  buffer.stage();
  const snapshot = buffer.snapshot();
  buffer.put(A, b("2"));
  buffer.stage();
  buffer.put(A, b("3"));
  buffer.put(B, b("4"));
  buffer.put(C, b("5"));
  buffer.put(b("d"), b("6"));
  assert.deepEqual(snapshot.get(A), valueOf("1"));
  assert.deepEqual(snapshot.get(B), TOMBSTONE);
  assert.deepEqual(
    [snapshot.get(C), snapshot.get(b("d")), snapshot.get(b("e"))],
    [undefined, undefined, undefined],
  );
  assert.deepEqual(formatEntries(snapshot.entries()), ["a 1", "b tombstone"]);
  assert.deepEqual(
    formatEntries(snapshot.entries(undefined, { lockOnly: true })),
    ["a 1", "b tombstone", "c lock-only"],
  );
  assert.deepEqual(formatEntries(snapshot.entries({ start: B, end: b("") }, { reverse: true })), [
    "b tombstone",
  ]);
  assert.deepEqual(formatEntries(buffer.snapshot(2).entries()), ["a 2", "b tombstone"]);
  assert.deepEqual(buffer.get(A), valueOf("3"));
});

test("[TXN-056] a snapshot iterator stays valid across writes and cleanup of nested stages", () => {
  const buffer = new WriteBuffer();
  for (let i = 10; i < 99; i++) buffer.put(b(`k${i}`), b("old"));
  buffer.stage();
  const visited: string[] = [];
  for (const { key, write } of buffer.snapshot().entries()) {
    visited.push(`${utf8Decode(key)} ${formatWrite(write)}`);
    const inner = buffer.stage();
    buffer.put(key, b("new"));
    for (let i = 0; i < 5; i++) buffer.put(b(`k${visited.length + 10}x${i}`), b("between"));
    if (visited.length % 2 === 0) buffer.cleanup(inner);
    else buffer.release(inner);
  }
  assert.deepEqual(visited, Array.from({ length: 89 }, (_, i) => `k${i + 10} old`));
});

test("[TXN-056] snapshot() throws without a stage, and a snapshot throws after its stage is closed", () => {
  for (const end of ["release", "cleanup"] as const) {
    const buffer = new WriteBuffer();
    throwsKind(() => buffer.snapshot(), "misuse");
    buffer.put(A, b("1"));
    buffer.put(B, b("1"));
    const handle = buffer.stage();
    const snapshot = buffer.snapshot();
    const iterator = snapshot.entries();
    iterator.next();
    buffer.put(C, b("2"));
    buffer[end](handle);
    throwsKind(() => snapshot.get(A), "misuse", end);
    throwsKind(() => iterator.next(), "misuse", end);
    throwsKind(() => [...snapshot.entries()], "misuse", end);
    throwsKind(() => buffer.snapshot(handle), "misuse", end);
  }
});

test("[TXN-054] changes() yields each key written in a stage once, with its current value", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("1"));
  buffer.put(B, b("1"));
  const outer = buffer.stage();
  buffer.put(C, b("2"), ["newly-inserted"]);
  buffer.put(A, b("2"));
  buffer.updateFlags(b("d"), ["locked"]);
  const inner = buffer.stage();
  buffer.delete(C);
  assert.deepEqual(formatEntries(buffer.changes(outer)), ["a 2", "c tombstone"]);
  assert.deepEqual([...buffer.changes(inner)], [{ key: C, flags: KEY_FLAG.newlyInserted, write: TOMBSTONE }]);
  buffer.cleanup(inner);
  assert.deepEqual(formatEntries(buffer.changes(outer)), ["a 2", "c 2"]);
  buffer.cleanup(outer);
  throwsKind(() => [...buffer.changes(outer)], "misuse");
});

test("[TXN-058] the presume-not-exists flag can be cleared, and cleanup() restores it", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("1"), ["presume-not-exists"]);
  const handle = buffer.stage();
  buffer.updateFlags(A, ["unmark-presume-not-exists"]);
  assert.equal(buffer.flags(A), 0);
  buffer.cleanup(handle);
  assert.equal(buffer.flags(A), KEY_FLAG.presumeNotExists);
});

test("[TXN-059] discardValues() frees the values and keeps keys and flags, and later value access throws a misuse error", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, new Uint8Array(100_000).fill(1), ["locked"]);
  const before = buffer.memoryBytes;
  buffer.discardValues();
  assert.ok(buffer.memoryBytes <= before - 100_000);
  assert.deepEqual([buffer.flags(A), buffer.keyCount, buffer.sizeBytes], [KEY_FLAG.locked, 1, 100_001]);
  for (
    const access of [
      () => buffer.get(A),
      () => buffer.put(A, A),
      () => buffer.delete(A),
      () => [...buffer.entries()],
    ]
  ) throwsKind(access, "misuse");
  buffer.updateFlags(A, ["assert-exist"]);
  assert.equal(buffer.flags(A), KEY_FLAG.locked | KEY_FLAG.assertExist);
});

test("[TXN-061] freeze() makes the buffer read-only until every freeze is released", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("1"));
  const checkpoint = buffer.checkpoint();
  buffer.stage();
  const [first, second] = [buffer.freeze(), buffer.freeze()];
  first.release();
  first.release();
  const changes: Readonly<Record<string, () => unknown>> = {
    put: () => buffer.put(A, b("2")),
    delete: () => buffer.delete(A),
    updateFlags: () => buffer.updateFlags(A, ["locked"]),
    stage: () => buffer.stage(),
    release: () => buffer.release(1),
    cleanup: () => buffer.cleanup(1),
    checkpoint: () => buffer.checkpoint(),
    revert: () => buffer.revert(checkpoint),
  };
  for (const [name, change] of Object.entries(changes)) throwsKind(change, "misuse", name);
  assert.deepEqual(buffer.get(A), valueOf("1"));
  second[Symbol.dispose]();
  buffer.put(A, b("2"));
  assert.deepEqual(buffer.get(A), valueOf("2"));
});

test("[TXN-041] an empty buffer allocates nothing, and onMemoryChange reports growth and shrinkage", () => {
  const reported: number[] = [];
  const buffer = new WriteBuffer({ onMemoryChange: (bytes) => reported.push(bytes) });
  buffer.get(A);
  assert.deepEqual([buffer.memoryBytes, [...buffer.entries()], reported], [0, [], []]);
  buffer.put(A, b("1"));
  buffer.put(A, b("2"));
  assert.deepEqual(reported, [buffer.memoryBytes]);
  buffer.put(B, new Uint8Array(1 << 20).fill(1));
  assert.equal(reported.length, 2);
  assert.equal(reported[1], (reported[0] ?? 0) + (1 << 20));
  buffer.discardValues();
  assert.equal(reported.at(-1), buffer.memoryBytes);
  assert.ok(buffer.memoryBytes < 20_000);
});

test("[TXN-041] repeated overwrites use bounded memory", () => {
  const buffer = new WriteBuffer();
  const earlyIterator = buffer.entries();
  buffer.put(A, b("first"));
  const first = earlyIterator.next().value;
  for (let i = 0; i < 5_000; i++) buffer.put(A, new Uint8Array(1_000 + i % 7).fill(i));
  assert.ok(buffer.memoryBytes < 1_000_000, `${buffer.memoryBytes} bytes`);
  assert.deepEqual(buffer.get(A), { kind: "value", value: new Uint8Array(1_000 + 4_999 % 7).fill(4_999) });
  // Compaction does not alter values returned earlier.
  assert.deepEqual(first?.write, valueOf("first"));
});

test("[TXN-041] [TXN-052] repeated stage() and cleanup() calls use bounded memory", () => {
  const buffer = new WriteBuffer();
  buffer.put(B, b("stays"));
  const iterator = buffer.entries();
  iterator.next();
  const checkpoint = buffer.checkpoint();
  for (let round = 0; round < 300; round++) {
    const handle = buffer.stage();
    for (let i = 0; i < 100; i++) buffer.put(b(`row/${round}/${i}`), new Uint8Array(50));
    buffer.put(B, b("staged"));
    buffer.cleanup(handle);
  }
  buffer.put(C, b("late"));
  assert.ok(buffer.memoryBytes < 1_000_000, `${buffer.memoryBytes} bytes`);
  assert.deepEqual(formatEntries(buffer.entries()), ["b stays", "c late"]);
  assert.deepEqual(formatEntries(iterator), ["c late"]);
  buffer.revert(checkpoint);
  assert.deepEqual(formatEntries(buffer.entries()), ["b stays"]);
});

test("[TXN-053] compaction preserves the values that a checkpoint needs", () => {
  const buffer = new WriteBuffer();
  for (let i = 0; i < 20; i++) buffer.put(b(`k${i}`), b(`old ${i}`));
  const before = formatEntries(buffer.entries());
  const checkpoint = buffer.checkpoint();
  const handle = buffer.stage();
  for (let round = 0; round < 200; round++) {
    for (let i = 0; i < 20; i++) buffer.put(b(`k${i}`), new Uint8Array(100).fill(round));
  }
  assert.equal(buffer.get(b("k1"))?.kind, "value");
  assert.deepEqual(formatEntries(buffer.snapshot(handle).entries()), before);
  buffer.release(handle);
  buffer.revert(checkpoint);
  assert.deepEqual(formatEntries(buffer.entries()), before);
});

test("put() rejects an empty value, including an empty subarray", () => {
  const buffer = new WriteBuffer();
  for (const empty of [new Uint8Array(0), new Uint8Array(8).subarray(4, 4)]) {
    assert.throws(() => buffer.put(A, empty), RangeError);
  }
  assert.equal(buffer.keyCount, 0);
});

test("get() returns a copy", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("value"));
  buffer.stage();
  for (const view of [buffer, buffer.snapshot()]) {
    const write = view.get(A);
    if (write?.kind === "value") write.value.fill(0);
    assert.deepEqual(view.get(A), valueOf("value"));
  }
});

test("[TXN-055] entries() yields every untouched key once and in order under concurrent writes", async () => {
  const key = fc.integer({ min: 0, max: 300 }).map((n) => b(`k${String(n).padStart(3, "0")}`));
  await fc.assert(
    fc.property(
      fc.array(key, { maxLength: 120 }),
      fc.array(fc.tuple(fc.boolean(), key), { maxLength: 200, size: "max" }),
      fc.boolean(),
      (initial, changes, reverse) => {
        const buffer = new WriteBuffer();
        for (const entryKey of initial) buffer.put(entryKey, b("v"));
        const touched = new Set(changes.map(([, entryKey]) => hex(entryKey)));
        const visited: string[] = [];
        let changeIndex = 0;
        for (const entry of buffer.entries(undefined, { reverse })) {
          visited.push(hex(entry.key));
          for (const [isPut, entryKey] of changes.slice(changeIndex, changeIndex + 3)) {
            if (isPut) buffer.put(entryKey, b("w"));
            else buffer.delete(entryKey);
          }
          changeIndex += 3;
        }
        const sorted = visited.toSorted();
        assert.deepEqual(visited, reverse ? sorted.toReversed() : sorted);
        assert.equal(new Set(visited).size, visited.length);
        for (const entryKey of initial) {
          if (!touched.has(hex(entryKey))) assert.ok(visited.includes(hex(entryKey)));
        }
      },
    ),
    { numRuns: 300, seed: 20_261_124 },
  );
});

test("cursor() visits the same entries as entries(), in any order of writes", async () => {
  const step = fc.tuple(fc.nat(40), fc.constantFrom("put", "delete", "lock", "undo"));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), fc.constantFrom(-1, 0, 1), (steps, direction) => {
      const buffer = new WriteBuffer();
      for (const [byte, action] of steps.toSorted(([x], [y]) => (x - y) * direction)) {
        const [key, checkpoint] = [Uint8Array.of(byte), buffer.checkpoint()];
        if (action === "delete") buffer.delete(key);
        else if (action === "lock") buffer.updateFlags(key, ["locked"]);
        else buffer.put(key, new Uint8Array(100).fill(byte));
        if (action === "undo") buffer.revert(checkpoint);
      }
      const visited: BufferEntry[] = [];
      for (const entry = buffer.cursor(); entry.next();) {
        visited.push({ key: entry.key, flags: entry.flags, write: entry.write });
      }
      assert.deepEqual(visited, [...buffer.entries(undefined, { lockOnly: true })]);
    }),
  );
});
