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
  TikvError,
  TikvErrorOptions,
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

export declare class DecodeError extends TikvError<"codec"> {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  constructor(message: string, { key, value, ...options }: DecodeErrorOptions);
}
export interface DecodeErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}
export type RangeInputOf<C> = PrefixInput<PrefixOf<C>> | BoundsInput<BoundOf<C>>;
export interface SchemaCodec<I, O> extends Codec<O> {
  readonly schema: StandardSchema<I, O>;
  encode(value: I): Uint8Array;
  encode(value: O): Uint8Array;
}
export interface SchemaIssue {
  readonly message: string;
  readonly path?:
    | readonly (PropertyKey | {
      readonly key: PropertyKey;
    })[]
    | undefined;
}
export interface SchemaOptions<O> {
  readonly upgrades?: readonly ((old: never) => unknown)[] | undefined;
  readonly downgrade?: ((value: O) => unknown) | undefined;
}
export type SchemaResult<O> = {
  readonly value: O;
  readonly issues?: undefined;
} | {
  readonly issues: readonly SchemaIssue[];
};
export interface StandardSchema<I = unknown, O = I> {
  readonly "~standard": {
    readonly validate: (value: unknown) => SchemaResult<O> | Promise<SchemaResult<O>>;
    readonly types?: {
      readonly input: I;
      readonly output: O;
    } | undefined;
  };
}
export type TupleItem = null | Uint8Array | string | bigint | number | boolean | readonly TupleItem[];
export type TuplePrefix<T extends readonly unknown[]> = T extends readonly [...infer Head, unknown]
  ? Readonly<T> | TuplePrefix<Head>
  : Readonly<T>;
export declare class ValidationError extends TypeError {
  readonly issues: readonly SchemaIssue[];
  constructor(issues: readonly SchemaIssue[]);
}
export declare const boolean: KeyCodec<boolean>;
export declare const bytes: PrefixKeyCodec<Uint8Array>;
export declare const float64: KeyCodec<number>;
export declare const int64: KeyCodec<bigint>;
export declare function json<I, O>(
  schema: StandardSchema<I, O>,
  options?: SchemaOptions<O>,
): SchemaCodec<I, O>;
export declare function json<T>(): Codec<T>;
export declare function structured<I, O>(
  schema: StandardSchema<I, O>,
  options?: SchemaOptions<O>,
): SchemaCodec<I, O>;
export declare function structured<T>(): Codec<T>;
export declare function toKeyRange<C extends KeyCodec<unknown>>(codec: C, input: RangeInputOf<C>): KeyRange;
export declare function tuple<T extends readonly TupleItem[]>(): PrefixKeyCodec<T, TuplePrefix<T>>;
export declare const uint64: KeyCodec<bigint>;
export declare const utf8: PrefixKeyCodec<string>;
