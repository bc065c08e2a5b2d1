// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client, KeyInput } from "./client.d.ts";

export interface AtomicCheck {
  key: KvKey;
  versionstamp: string | null;
}
export interface AtomicOperation {
  check(...checks: AtomicCheck[]): this;
  mutate(...mutations: KvMutation[]): this;
  sum(key: KvKey, n: bigint): this;
  min(key: KvKey, n: bigint): this;
  max(key: KvKey, n: bigint): this;
  set(key: KvKey, value: unknown, options?: {
    expireIn?: number | undefined;
  }): this;
  delete(key: KvKey): this;
  enqueue(value: unknown, options?: KvEnqueueOptions): this;
  commit(): Promise<KvCommitResult | KvCommitError>;
}
export interface Kv extends Disposable {
  get<T = unknown>(key: KvKey, options?: {
    consistency?: KvConsistencyLevel | undefined;
  }): Promise<KvEntryMaybe<T>>;
  getMany<T extends readonly unknown[]>(
    keys: readonly [
      ...{
        [K in keyof T]: KvKey;
      },
    ],
    options?: {
      consistency?: KvConsistencyLevel | undefined;
    },
  ): Promise<
    {
      [K in keyof T]: KvEntryMaybe<T[K]>;
    }
  >;
  set(key: KvKey, value: unknown, options?: {
    expireIn?: number | undefined;
  }): Promise<KvCommitResult>;
  delete(key: KvKey): Promise<void>;
  list<T = unknown>(selector: KvListSelector, options?: KvListOptions): KvListIterator<T>;
  enqueue(value: unknown, options?: KvEnqueueOptions): Promise<KvCommitResult>;
  listenQueue(handler: (value: any) => Promise<void> | void): Promise<void>;
  atomic(): AtomicOperation;
  watch<T extends readonly unknown[]>(
    keys: readonly [
      ...{
        [K in keyof T]: KvKey;
      },
    ],
    options?: {
      raw?: boolean | undefined;
    },
  ): ReadableStream<
    {
      [K in keyof T]: KvEntryMaybe<T[K]>;
    }
  >;
  close(): void;
  commitVersionstamp(): symbol;
}
export interface KvCommitError {
  ok: false;
}
export interface KvCommitResult {
  ok: true;
  versionstamp: string;
}
export type KvConsistencyLevel = "strong" | "eventual";
export interface KvEnqueueOptions {
  delay?: number | undefined;
  keysIfUndelivered?: KvKey[] | undefined;
  backoffSchedule?: number[] | undefined;
}
export interface KvEntry<T> {
  key: KvKey;
  value: T;
  versionstamp: string;
}
export type KvEntryMaybe<T> = KvEntry<T> | {
  key: KvKey;
  value: null;
  versionstamp: null;
};
export type KvKey = readonly KvKeyPart[];
export type KvKeyPart = Uint8Array | string | number | bigint | boolean | symbol;
export interface KvListIterator<T> extends AsyncIterableIterator<KvEntry<T>, undefined> {
  readonly cursor: string;
  next(): Promise<IteratorResult<KvEntry<T>, undefined>>;
  [Symbol.asyncIterator](): AsyncIterableIterator<KvEntry<T>, undefined>;
}
export interface KvListOptions {
  limit?: number | undefined;
  cursor?: string | undefined;
  reverse?: boolean | undefined;
  consistency?: KvConsistencyLevel | undefined;
  batchSize?: number | undefined;
}
export type KvListSelector = {
  prefix: KvKey;
} | {
  prefix: KvKey;
  start: KvKey;
} | {
  prefix: KvKey;
  end: KvKey;
} | {
  start: KvKey;
  end: KvKey;
};
export type KvMutation =
  & {
    key: KvKey;
  }
  & ({
    type: "set";
    value: unknown;
    expireIn?: number | undefined;
  } | {
    type: "delete";
  } | {
    type: "sum";
    value: {
      readonly value: bigint;
    };
  } | {
    type: "max";
    value: {
      readonly value: bigint;
    };
  } | {
    type: "min";
    value: {
      readonly value: bigint;
    };
  });
export declare class KvU64 {
  readonly value: bigint;
  constructor(value: bigint);
  static [Symbol.hasInstance](value: unknown): boolean;
  valueOf(): bigint;
  toString(): string;
  static valueOf(value: unknown): bigint | undefined;
}
export interface OpenKvOptions {
  readonly prefix?: KeyInput | undefined;
  readonly sweepEveryMs?: number | undefined;
}
export declare function openKv(client: Client, options?: OpenKvOptions): Kv;
