// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  BoundOf,
  BoundsInput,
  Codec,
  KeyCodec,
  KeyRange,
  PrefixInput,
  PrefixKeyCodec,
  PrefixOf,
} from "./client.d.ts";
export {
  BoundOf,
  BoundsInput,
  Codec,
  KeyCodec,
  KeyInput,
  KeyRange,
  PrefixInput,
  PrefixKeyCodec,
  PrefixOf,
  ValueOf,
} from "./client.d.ts";

export type RangeInputOf<C> = PrefixInput<PrefixOf<C>> | BoundsInput<BoundOf<C>>;
export type TupleItem = null | Uint8Array | string | bigint | number | boolean | readonly TupleItem[];
export type TuplePrefix<T extends readonly unknown[]> = T extends readonly [...infer Head, unknown]
  ? Readonly<T> | TuplePrefix<Head>
  : Readonly<T>;
export declare const boolean: KeyCodec<boolean>;
export declare const bytes: PrefixKeyCodec<Uint8Array>;
export declare const float64: KeyCodec<number>;
export declare const int64: KeyCodec<bigint>;
export declare function json<T>(): Codec<T>;
export declare function structured<T>(): Codec<T>;
export declare function toKeyRange<C extends KeyCodec<unknown>>(codec: C, input: RangeInputOf<C>): KeyRange;
export declare function tuple<T extends readonly TupleItem[]>(): PrefixKeyCodec<T, TuplePrefix<T>>;
export declare const uint64: KeyCodec<bigint>;
export declare const utf8: PrefixKeyCodec<string>;
