// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { CallOptions, Codec, KeyInput, Timestamp, Transaction, ValueIn, ValueOut } from "./client.d.ts";
import type { TxnClient } from "./edge.d.ts";

export interface Log<V extends Codec<unknown>> {
  in(txn: Pick<Transaction, "sub" | "commit">): LogWriter<V>;
  read(client: LogClient, options?: LogReadOptions): Promise<LogEntry<ValueOut<V>>[]>;
  follow(client: LogClient, options?: LogFollowOptions): AsyncIterable<LogEntry<ValueOut<V>>>;
  trim(client: LogClient, options: LogTrimOptions): Promise<number>;
}
export type LogClient = Pick<TxnClient, "snapshot" | "transaction">;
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
export interface LogOptions<V> {
  readonly prefix: KeyInput;
  readonly value: V;
  readonly windowMs?: number | undefined;
}
export interface LogReadOptions extends CallOptions, Pick<LogFollowOptions, "after" | "within"> {
  readonly limit?: number | undefined;
}
export interface LogTrimOptions extends CallOptions, Pick<LogFollowOptions, "within"> {
  readonly through: string | Timestamp;
}
export interface LogWriter<V> {
  append(value: ValueIn<V>): void;
}
export declare function defineLog<V extends Codec<unknown>>(options: LogOptions<V>): Log<V>;
