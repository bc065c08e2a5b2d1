// SPDX-License-Identifier: Apache-2.0
// Standalone codecs as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as codec from "./entries/codec.ts";
import type {
  BoundOf,
  BoundsInput,
  Codec,
  KeyCodec,
  KeyInput,
  KeyRange,
  PrefixInput,
  PrefixKeyCodec,
  PrefixOf,
  RangeInputOf,
  TupleItem,
  TuplePrefix,
  ValueOf,
} from "./entries/codec.ts";

test("codecs encode values and convert key prefixes to ranges", () => {
  type Event = [day: string, seq: bigint];
  const events: PrefixKeyCodec<Event, TuplePrefix<Event>> = codec.tuple<Event>();
  const item: TupleItem = [null, new Uint8Array(1), "a", 1n, 1, true];
  assert.deepEqual(codec.tuple<[TupleItem]>().decode(codec.tuple<[TupleItem]>().encode([item])), [item]);
  const prefix: PrefixOf<typeof events> = ["2026"];
  const bound: BoundOf<typeof events> = ["2026", 1n];
  const ranges: RangeInputOf<typeof events>[] = [
    { prefix } satisfies PrefixInput<TuplePrefix<Event>>,
    { start: bound } satisfies BoundsInput<TuplePrefix<Event>>,
  ];
  const [first, second]: KeyRange[] = ranges.map((range) => codec.toKeyRange(events, range));
  const key = events.encode(["2026", 1n]);
  assert.deepEqual([second?.start, second?.end.length], [key, 0]);
  assert.ok((first?.start.length ?? 0) < key.length);
  const keys: KeyCodec<bigint>[] = [codec.uint64, codec.int64];
  const values: Codec<ValueOf<typeof codec.float64>> = codec.float64;
  const input: KeyInput = "a";
  assert.deepEqual([keys.map(({ ordered }) => ordered), values.decode(values.encode(1.5)), input], [
    [true, true],
    1.5,
    "a",
  ]);
  const others = [
    codec.boolean.encode(true),
    codec.bytes.encode(new Uint8Array([1])),
    codec.utf8.encode("\x01"),
  ];
  assert.deepEqual(others, [1, 2, 3].map(() => new Uint8Array([1])));
  assert.deepEqual(codec.json<{ a: number }>().decode(codec.json().encode({ a: 1 })), { a: 1 });
});
