// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  CallOptions,
  Codec,
  KeyInput,
  RetryAdvice,
  SnapshotTooOldError,
  SnapshotTooOldErrorOptions,
  Timestamp,
  Transaction,
  ValueIn,
  ValueOut,
} from "./client.d.ts";
import type { DecodeError, DecodeErrorOptions } from "./codec.d.ts";
import type { TxnClient } from "./edge.d.ts";

export interface Log<V extends Codec<unknown>> {
  in(txn: Pick<Transaction, "sub" | "commit">): LogWriter<V>;
  read(client: LogClient, options?: LogReadOptions): Promise<LogEntry<ValueOut<V>>[]>;
  follow(client: LogClient, options?: LogFollowOptions): AsyncIterable<LogEntry<ValueOut<V>>>;
  handover(client: LogClient, options: LogHandoverOptions): Promise<LogHandover<ValueOut<V>>>;
  trim(client: LogClient, options: LogTrimOptions): Promise<number>;
}
export type LogClient = Pick<TxnClient, "snapshot" | "transaction">;
export declare class LogDecodeError extends DecodeError {
  readonly position: string;
  constructor(message: string, { position, ...options }: DecodeErrorOptions & {
    readonly position: string;
  });
}
export interface LogEntry<T> {
  readonly position: string;
  readonly ts: Timestamp;
  readonly value: T;
}
export interface LogFollowOptions {
  readonly after?: string | Timestamp | undefined;
  readonly within?: KeyInput | undefined;
  readonly pollMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}
export interface LogHandover<T> {
  readonly entries: LogEntry<T>[];
  readonly position: string;
}
export interface LogHandoverOptions extends CallOptions, Pick<LogFollowOptions, "within"> {
  readonly since: Timestamp;
}
export interface LogOptions<V> {
  readonly prefix: KeyInput;
  readonly value: V;
  readonly windowMs?: number | undefined;
}
export interface LogReadOptions extends CallOptions, Pick<LogFollowOptions, "after" | "within"> {
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
}
export interface LogTrimOptions extends CallOptions, Pick<LogFollowOptions, "within"> {
  readonly through: string | Timestamp;
}
export declare class LogTrimmedError extends SnapshotTooOldError {
  readonly retry: RetryAdvice;
  readonly position: string;
  constructor(
    message: string,
    options: SnapshotTooOldErrorOptions & {
      readonly position: string;
    },
  );
}
export interface LogWriter<V> {
  append(value: ValueIn<V>): void;
}
export declare function defineLog<V extends Codec<unknown>>(options: LogOptions<V>): Log<V>;
