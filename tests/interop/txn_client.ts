// SPDX-License-Identifier: Apache-2.0
// The transaction API common to both clients. Keys and values are strings.

export interface DriverBeginOptions {
  readonly mode?: "optimistic" | "pessimistic";
  /** @default {"2pc"} */
  readonly commit?: "auto" | "1pc" | "async" | "2pc";
  readonly causal?: boolean;
  readonly startTs?: bigint;
  /** Prewrite fails with a write conflict on a lock instead of waiting. */
  readonly failsOnLock?: boolean;
  /** Selects the strict assertion level. */
  readonly strict?: boolean;
}

/** An undefined bound is unbounded. */
export interface DriverScanOptions {
  readonly start?: string;
  readonly end?: string;
  readonly limit?: number;
  readonly reverse?: boolean;
}

export interface DriverLockOptions {
  /** @default {Infinity} */
  readonly waitMs?: number;
  readonly onlyIfExists?: boolean;
}

export type Entries = readonly (readonly [key: string, value: string])[];
export type ValueMap = Readonly<Record<string, string>>;

export interface CommitResult {
  /** 0 if there was nothing to commit. */
  readonly commitTs: bigint;
  readonly path: "1pc" | "async" | "2pc" | "none";
}

export interface SnapshotDriver {
  get(key: string): Promise<string | undefined>;
  batchGet(keys: readonly string[]): Promise<ValueMap>;
  scan(range?: DriverScanOptions): Promise<Entries>;
}

/** Every method is asynchronous, because client-go runs in another process. */
export interface TxnDriver extends SnapshotDriver {
  readonly startTs: bigint;
  put(key: string, value: string): Promise<void>;
  insert(key: string, value: string): Promise<void>;
  /** Inserts and locks the key. Writes nothing if either step fails. */
  insertLocked(key: string, value: string, options?: DriverLockOptions): Promise<void>;
  delete(key: string): Promise<void>;
  assert(key: string, exists: boolean): Promise<void>;
  /** Locks the keys and returns their values. */
  lock(keys: readonly string[], options?: DriverLockOptions): Promise<ValueMap>;
  commit(): Promise<CommitResult>;
  rollback(): Promise<void>;
}

/** Its calls reject with {@linkcode DriverError}. */
export interface TxnClientDriver extends AsyncDisposable {
  readonly name: string;
  timestamp(): Promise<bigint>;
  begin(options?: DriverBeginOptions): Promise<TxnDriver>;
  snapshot(ts: bigint): SnapshotDriver;
}

/** An error of either client. `kind` uses this client's error kinds. */
export class DriverError extends Error {
  readonly kind: string;
  readonly details: Readonly<Record<string, unknown>>;

  constructor(kind: string, message: string, details: Readonly<Record<string, unknown>> = {}) {
    super(`${kind}: ${message}`);
    this.kind = kind;
    this.details = details;
  }
}

/** Returns the error kind of a call, or `"none"` if it succeeds. */
export async function errorKindOf(work: Promise<unknown>): Promise<string> {
  try {
    await work;
    return "none";
  } catch (error) {
    if (error instanceof DriverError) return error.kind;
    throw error;
  }
}

export async function errorOf(work: Promise<unknown>): Promise<DriverError> {
  try {
    await work;
  } catch (error) {
    if (error instanceof DriverError) return error;
    throw error;
  }
  throw new Error("Expected an error, but the call succeeded");
}

/** Scans the range at a new timestamp. */
export async function contentOf(client: TxnClientDriver, range: DriverScanOptions = {}): Promise<Entries> {
  return await client.snapshot(await client.timestamp()).scan(range);
}
