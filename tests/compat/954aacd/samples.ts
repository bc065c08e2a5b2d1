// SPDX-License-Identifier: Apache-2.0
// The values and definitions that record.ts stored, and that the tests expect to read back.

import { codec } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { type KvKey, KvU64 } from "../../../src/kv/mod.ts";

/** Cluster time at the start of the recording. */
export const START_MS: number = Date.UTC(2025, 0, 1);
export const HOUR_MS = 3_600_000;
export const BINARY: Uint8Array = Uint8Array.from({ length: 256 }, (_, byte) => byte);

const shared = { name: "shared" };
const cycle: Record<string, unknown> = { left: shared, right: shared };
cycle["self"] = cycle;

/** Stored both with `codec.structured` and in the KV database. */
export const VALUES: Readonly<Record<string, unknown>> = {
  primitives: [undefined, null, true, false, "", "thé", "日本語 🍵"],
  numbers: [0, -0, 23, 24, -25, 65_536, 2 ** 32, 2 ** 53 - 1, 1.5, 0.1, NaN, Infinity, -Infinity],
  bigints: [0n, -1n, 2n ** 64n, -(2n ** 100n)],
  dates: [new Date(0), new Date(START_MS + 1), new Date(-1)],
  regExp: /a.+b/giu,
  map: new Map<unknown, unknown>([[1, "one"], [{ a: 1 }, new Set([1n, "x"])]]),
  bytes: BINARY,
  emptyBytes: new Uint8Array(0),
  buffer: Uint8Array.of(1, 2, 3).buffer,
  typedArrays: [
    Int8Array,
    Uint8ClampedArray,
    Int16Array,
    Uint16Array,
    Int32Array,
    Uint32Array,
    Float32Array,
    Float64Array,
  ]
    .map((type) => new type([1, -2, 300])),
  bigArrays: [BigInt64Array.of(-1n), BigUint64Array.of(2n ** 63n)],
  error: Object.assign(new TypeError("No address", { cause: "empty" }), {
    stack: "TypeError: No address\n at f",
  }),
  cycle,
};

export interface User {
  readonly city: string;
  readonly age: number;
  readonly email?: string;
}
export const USERS: readonly { readonly key: string; readonly value: User }[] = [
  { key: "ada", value: { city: "London", age: 36, email: "ada@example.org" } },
  { key: "bob", value: { city: "London", age: 9 } },
  { key: "zoë", value: { city: "Köln", age: 41, email: "zoe@example.org" } },
];
export const users = defineCollection({
  prefix: "user/",
  key: codec.utf8,
  value: codec.json<User>(),
  indexes: { byCity: (user) => [user.city, user.age] },
  unique: { byEmail: (user) => user.email },
});

export const expiringCodes = defineExpiring({ prefix: "code/", key: codec.utf8, value: codec.utf8 });

/** Every type of key part, in key order. */
export const KV_ENTRIES: readonly (readonly [KvKey, unknown])[] = [
  [["part", Uint8Array.of(0, 255)], "bytes"],
  [["part", "a\0é"], "string"],
  [["part", -(2n ** 70n)], "bigint"],
  [["part", -1.5], "number"],
  [["part", true], new KvU64(2n ** 64n - 1n)],
];

/** The entries of the dumps and exports, in key order. */
export const FILE_ENTRIES: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[] = [
  ...Object.entries({
    backslash: "C:\\x41\\",
    café: "thé",
    formula: "=1+1",
    lines: 'a,"b"\r\nc\t',
    phone: "+44 20 7946",
  }).map(([key, value]) => ({ key: codec.utf8.encode(`file/${key}`), value: codec.utf8.encode(value) })),
  { key: Uint8Array.of(...codec.utf8.encode("file/"), 255, 0), value: BINARY },
];
export const EXPORT_EXTENSIONS: readonly string[] = ["jsonl", "csv", "tikv"];
export const SPLIT_KEYS: readonly string[] = ["file/g", "flash/", "flash0"];

export const SESSION = { cookie: { expires: new Date(START_MS + HOUR_MS).toISOString() }, user: "ada" };
export const PAGE = { stale: 30, timestamp: START_MS, expire: 3_600, revalidate: 600 };
/** The Next.js handler stores a key of this length under its hash. */
export const LONG_KEY: string = "k".repeat(1_001);
