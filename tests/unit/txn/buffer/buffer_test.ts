// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { hex } from "../../../../src/bytes/hex.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { type BufferEntry, type PendingWrite, WriteBuffer } from "../../../../src/txn/buffer/buffer.ts";
import { hasFlag, KEY_FLAG } from "../../../../src/txn/buffer/key_flags.ts";
import { throwsKind } from "../../../helpers/error_kind.ts";

const b = utf8Encode;
const A = b("a");
const B = b("b");
const valueOf = (text: string): PendingWrite => ({ kind: "value", value: b(text) });
const TOMBSTONE: PendingWrite = { kind: "tombstone" };
const LOCK_ONLY: PendingWrite = { kind: "lock-only" };

function contentOf(buffer: WriteBuffer): unknown {
  const entries = [...buffer.entries(undefined, { lockOnly: true })];
  return { entries, keyCount: buffer.keyCount, sizeBytes: buffer.sizeBytes };
}

const keysOf = (entries: Iterable<BufferEntry>) =>
  [...entries].map(({ key }) => new TextDecoder().decode(key));

test("[TXN-050] get() distinguishes values, tombstones, flags-only keys and unknown keys", () => {
  const buffer = new WriteBuffer();
  buffer.put(b("value"), b("1"));
  buffer.delete(b("tombstone"));
  buffer.updateFlags(b("flags"), ["locked"]);
  assert.deepEqual(buffer.get(b("value")), valueOf("1"));
  assert.deepEqual(buffer.get(b("tombstone")), TOMBSTONE);
  assert.deepEqual(buffer.get(b("flags")), LOCK_ONLY);
  assert.equal(buffer.flags(b("flags")), KEY_FLAG.locked);
  assert.equal(buffer.get(b("unknown")), undefined);
  assert.equal(buffer.flags(b("unknown")), undefined);
});

test("[TXN-050] the last write of a key determines its value and size", () => {
  const buffer = new WriteBuffer();
  const steps: readonly [() => void, PendingWrite, sizeBytes: number][] = [
    [() => buffer.put(A, b("long value")), valueOf("long value"), 11],
    [() => buffer.put(A, b("v")), valueOf("v"), 2],
    [() => buffer.delete(A), TOMBSTONE, 1],
    [() => buffer.updateFlags(A, ["locked"]), TOMBSTONE, 1],
    [() => buffer.put(A, b("w")), valueOf("w"), 2],
  ];
  for (const [write, expected, sizeBytes] of steps) {
    write();
    assert.deepEqual(buffer.get(A), expected);
    assert.deepEqual([buffer.sizeBytes, buffer.keyCount], [sizeBytes, 1]);
  }
});

test("[TXN-033] put() rejects an empty value and changes nothing", () => {
  const buffer = new WriteBuffer();
  buffer.put(A, b("1"));
  const before = contentOf(buffer);
  for (const key of [A, B]) assert.throws(() => buffer.put(key, b(""), ["locked"]), RangeError);
  assert.deepEqual(contentOf(buffer), before);
});

test("put() copies the key and the value", () => {
  const buffer = new WriteBuffer();
  const [key, value] = [b("key"), b("value")];
  buffer.put(key, value);
  key.fill(0);
  value.fill(0);
  assert.deepEqual(buffer.get(b("key")), valueOf("value"));
  assert.deepEqual(keysOf(buffer.entries()), ["key"]);
});

test("[TXN-051] a write above a limit throws too-large and changes nothing", () => {
  const fullBuffer = (limits: ConstructorParameters<typeof WriteBuffer>[0]): WriteBuffer => {
    const buffer = new WriteBuffer(limits);
    buffer.put(A, b("1234"));
    buffer.delete(B);
    return buffer;
  };
  const longKey = new Uint8Array(65_536);
  const cases: readonly [string, WriteBuffer, (buffer: WriteBuffer) => void][] = [
    ["key", fullBuffer({}), (buffer) => buffer.put(longKey, b("1"))],
    ["deleted key", fullBuffer({}), (buffer) => buffer.delete(longKey)],
    ["locked key", fullBuffer({}), (buffer) => buffer.updateFlags(longKey, ["locked"])],
    ["entry", fullBuffer({ maxEntryBytes: 5 }), (buffer) => buffer.put(A, b("12345"), ["locked"])],
    ["total by a longer value", fullBuffer({ maxTotalBytes: 6 }), (buffer) => buffer.put(A, b("12345"))],
    ["total by a new key", fullBuffer({ maxTotalBytes: 6 }), (buffer) => buffer.put(b("c"), b("1"))],
    ["total by a tombstone", fullBuffer({ maxTotalBytes: 6 }), (buffer) => buffer.delete(b("c"))],
    ["total by flags", fullBuffer({ maxTotalBytes: 6 }), (buffer) => buffer.updateFlags(b("c"), [])],
    ["keys", fullBuffer({ maxKeys: 2 }), (buffer) => buffer.put(b("c"), b("1"))],
    ["keys by flags", fullBuffer({ maxKeys: 2 }), (buffer) => buffer.updateFlags(b("c"), ["locked"])],
  ];
  for (const [description, buffer, write] of cases) {
    const before = contentOf(buffer);
    throwsKind(() => write(buffer), "too-large", description);
    assert.deepEqual(contentOf(buffer), before, description);
  }
});

test("[TXN-051] a write exactly at a limit is accepted, and so is a write that shrinks a full buffer", () => {
  const buffer = new WriteBuffer({ maxEntryBytes: 5, maxTotalBytes: 6, maxKeys: 2 });
  buffer.put(A, b("1234"));
  buffer.delete(B);
  buffer.put(A, b("4321"));
  buffer.updateFlags(A, ["locked"]);
  buffer.delete(A);
  buffer.put(B, b("1234"));
  assert.equal(buffer.sizeBytes, 6);
  new WriteBuffer().delete(new Uint8Array(65_535));
});

test("[TXN-051] a buffer above its limit after cleanup() accepts only writes that do not grow it", () => {
  const buffer = new WriteBuffer({ maxTotalBytes: 6 });
  buffer.put(A, b("1234"));
  buffer.stage();
  buffer.delete(A);
  buffer.updateFlags(b("ccccc"), ["locked"]);
  buffer.cleanup(1);
  assert.equal(buffer.sizeBytes, 10);
  throwsKind(() => buffer.put(A, b("12345")), "too-large");
  buffer.put(A, b("4321"));
  buffer.delete(A);
  assert.equal(buffer.sizeBytes, 6);
});

test("a negative or NaN limit throws a RangeError", () => {
  for (const limit of [-1, NaN, -Infinity]) {
    for (const name of ["maxEntryBytes", "maxTotalBytes", "maxKeys"]) {
      assert.throws(() => new WriteBuffer({ [name]: limit }), RangeError);
    }
  }
});

test("[TXN-057] a put or delete clears the pending constraint check unless it sets the flag again", () => {
  const buffer = new WriteBuffer();
  const needsCheck = () => hasFlag(buffer.flags(A) ?? 0, KEY_FLAG.needConstraintCheckInPrewrite);
  for (const write of [buffer.put.bind(buffer, A, b("1")), buffer.delete.bind(buffer, A)]) {
    write(["need-constraint-check"]);
    assert.equal(needsCheck(), true);
    buffer.updateFlags(A, ["locked"]);
    assert.equal(needsCheck(), true);
    write();
    assert.equal(needsCheck(), false);
    assert.equal(hasFlag(buffer.flags(A) ?? 0, KEY_FLAG.locked), true);
  }
});

test("[TXN-055] entries() yields tombstones and optionally flags-only keys, in both directions within bounds", () => {
  const buffer = new WriteBuffer();
  buffer.put(b("d"), b("4"));
  buffer.updateFlags(b("c"), ["locked"]);
  buffer.delete(b("b"), ["assert-exist"]);
  buffer.put(b("a"), b("1"));
  assert.deepEqual([...buffer.entries()], [
    { key: b("a"), flags: 0, write: valueOf("1") },
    { key: b("b"), flags: KEY_FLAG.assertExist, write: TOMBSTONE },
    { key: b("d"), flags: 0, write: valueOf("4") },
  ]);
  assert.deepEqual(keysOf(buffer.entries(undefined, { reverse: true })), ["d", "b", "a"]);
  assert.deepEqual(keysOf(buffer.entries(undefined, { lockOnly: true })), ["a", "b", "c", "d"]);
  const middle = { start: b("b"), end: b("d") };
  assert.deepEqual(keysOf(buffer.entries(middle, { lockOnly: true })), ["b", "c"]);
  assert.deepEqual(keysOf(buffer.entries(middle, { lockOnly: true, reverse: true })), ["c", "b"]);
  assert.deepEqual(keysOf(buffer.entries({ start: b("c"), end: b("") })), ["d"]);
});

test("[TXN-055] entries() stays valid when the buffer is modified during iteration", async () => {
  for (const reverse of [false, true]) {
    const buffer = new WriteBuffer();
    for (const key of ["b", "d", "f"]) buffer.put(b(key), b("old"));
    const handle = buffer.stage();
    buffer.put(b("e"), b("staged"));
    const visited: string[] = [];
    for (const { key, write } of buffer.entries(undefined, { reverse })) {
      await Promise.resolve();
      visited.push(
        `${hex(key)} ${write.kind === "value" ? new TextDecoder().decode(write.value) : write.kind}`,
      );
      if (visited.length !== 1) continue;
      buffer.cleanup(handle);
      buffer.put(b("c"), b("new"));
      buffer.put(b("d"), b("new"));
      buffer.delete(b("a"));
      buffer.delete(b("g"));
    }
    const forward = ["62 old", "63 new", "64 new", "66 old", "67 tombstone"];
    const backward = ["66 old", "64 new", "63 new", "62 old", "61 tombstone"];
    assert.deepEqual(visited, reverse ? backward : forward);
  }
});

test("[TXN-131] drain() moves out all writes and leaves flags-only keys", () => {
  const buffer = new WriteBuffer({ maxKeys: 3 });
  buffer.put(A, b("1"), ["presume-not-exists"]);
  buffer.delete(B);
  buffer.updateFlags(b("c"), ["assert-exist"]);
  assert.deepEqual([buffer.keyCount, buffer.writeCount], [3, 2]);
  const savepoint = buffer.checkpoint();
  const takenBuffer = buffer.drain();
  assert.deepEqual([...takenBuffer.entries()].map(({ key, flags, write }) => [hex(key), flags, write]), [
    [hex(A), KEY_FLAG.presumeNotExists, valueOf("1")],
    [hex(B), 0, TOMBSTONE],
  ]);
  assert.deepEqual([takenBuffer.keyCount, takenBuffer.writeCount, takenBuffer.sizeBytes], [2, 2, 3]);
  assert.deepEqual([buffer.keyCount, buffer.writeCount, buffer.sizeBytes], [1, 0, 1]);
  assert.deepEqual([buffer.get(A), buffer.get(b("c"))], [undefined, LOCK_ONLY]);
  assert.equal(buffer.flags(b("c")), KEY_FLAG.assertExist);
  // The buffers are now independent, and the original is below its size limit again.
  buffer.put(A, b("2"));
  buffer.put(B, b("2"));
  assert.deepEqual(takenBuffer.get(A), valueOf("1"));
  throwsKind(() => buffer.revert(savepoint), "misuse");
  const handle = buffer.stage();
  throwsKind(() => buffer.drain(), "misuse");
  buffer.cleanup(handle);
});
