// SPDX-License-Identifier: Apache-2.0
// Hot-key workloads and their locking variants. Keys from "m" on are in a second region.

import { codec, type Transaction, type TransactionOptions } from "../../mod.ts";

/** A transaction's view of the counters that all workloads use. */
export type Counters = Transaction<typeof codec.utf8, typeof codec.int64>;

/** The codecs of {@linkcode Counters}. */
export const CODECS = { key: codec.utf8, value: codec.int64 } as const;

/** The first key of the second region. */
export const SPLIT_KEY = "m";

/** Returns a random integer below a limit. */
export type Pick = (limit: number) => number;

/** A read-modify-write transaction as data, so that `go/contention.go` can run it too. */
export interface Plan {
  readonly reads: readonly string[];
  /** In the order in which the application accesses them. */
  readonly updates: readonly { readonly key: string; readonly by: number }[];
  /** A record is inserted at this prefix followed by the new value of the first update, if any. */
  readonly record?: string;
}

/** One call of `client.transaction()`. */
export interface Call {
  readonly body: (txn: Counters) => Promise<void>;
  readonly options?: TransactionOptions;
  /** The change in the sum of all values per commit; NaN for a blind write. */
  readonly adds: number;
}

/** Workloads that every variant can run. */
export const PLANS = {
  counter: () => ({ reads: [], updates: [{ key: "counter", by: 1 }] }),
  "numbered orders": () => ({ reads: [], updates: [{ key: "counter", by: 1 }], record: "order/" }),
  "64 shards": (pick) => ({ reads: [], updates: [{ key: `counter/${pick(64)}`, by: 1 }] }),
  "delta keys": (pick) => ({ reads: [], updates: [], record: `counter/${pick(2 ** 30)}/${pick(2 ** 30)}` }),
  transfer: (pick) => {
    const from = pick(8);
    const to = (from + 1 + pick(7)) % 8;
    return { reads: [], updates: [{ key: rowOf(from * 4), by: -1 }, { key: rowOf(to * 4), by: 1 }] };
  },
  zipfian: (pick) => ({ reads: [], updates: [{ key: `counter/${zipfian(pick)}`, by: 1 }] }),
  // New-order and payment of TPC-C in equal parts: 2 warehouses, 10 districts each, 1,000 items.
  tpcc: (pick) => {
    const warehouse = `warehouse/${pick(2)}`;
    const district = `district/${warehouse}/${pick(10)}`;
    const customer = `customer/${district}/${pick(300)}`;
    if (pick(2) === 0) {
      const updates = [warehouse, district, customer].map((key) => ({ key, by: 1 }));
      return { reads: [], updates, record: `history/${warehouse}/` };
    }
    const items = new Set(Array.from({ length: 5 }, () => `stock/${warehouse}/${pick(1_000)}`));
    const updates = [district, ...items].map((key) => ({ key, by: 1 }));
    return { reads: [warehouse, customer], updates, record: `order/${district}/` };
  },
} as const satisfies Record<string, (pick: Pick) => Plan>;

/** The transaction options and locking strategies that run a plan. */
export const VARIANTS = {
  "default": (plan) => callOf(plan, {}),
  "serializable": (plan) => callOf(plan, { isolation: "serializable" }),
  "optimistic": (plan) => callOf(plan, { mode: "optimistic", maxAttempts: 100 }),
  "batchGetForUpdate": (plan) =>
    callOf(plan, { mode: "pessimistic" }, (txn, keys) => txn.batchGetForUpdate(keys)),
  "hand-ordered": (plan) => callOf(plan, { mode: "pessimistic" }, lockInOrder),
  // A lower bound on the cost of "default", which must read before it knows the keys.
  "read, then hand-ordered": (plan) =>
    callOf(plan, { mode: "pessimistic" }, async (txn, keys) => {
      for (const key of keys) await txn.get(key);
      return await lockInOrder(txn, keys);
    }),
} as const satisfies Record<string, (plan: Plan) => Call>;

/** Workloads that depend on serializable isolation. */
export const SERIALIZABLE: Readonly<Record<SerializableName, (pick: Pick) => Call>> = {
  "append": () =>
    serializable(async (txn) => {
      const [last] = await txn.scanKeys({ prefix: "log/" }, { reverse: true, limit: 1 }).toArray();
      txn.put(`log/${String(Number(last?.slice(4) ?? 0) + 1).padStart(6, "0")}`, 1n);
    }),
  "pop": () =>
    serializable(async (txn) => {
      for await (const key of txn.scanKeys({ prefix: "job/" }, { limit: 1 })) txn.delete(key);
    }, -1),
  "read 4, write 1": (pick) => {
    const [reads, key] = [Array.from({ length: 4 }, () => rowOf(pick(32))), rowOf(pick(32))];
    return serializable(async (txn) => {
      await txn.batchGet(reads);
      txn.put(key, txn.startTs % 1_000_003n);
    }, NaN);
  },
  "read 16, write 1": (pick) => {
    const key = rowOf(2 * pick(16));
    return serializable(async (txn) => {
      const values = await txn.batchGet(Array.from({ length: 16 }, (_, row) => rowOf(2 * row)));
      txn.put(key, (values.get(key) ?? 0n) + 1n);
    });
  },
  "scan 8, write 1": (pick) => scanAndWrite(8 * pick(4), pick(8)),
  "scan any 8, write 1": (pick) => scanAndWrite(pick(25), pick(8)),
  // Each attempt accesses different keys, so key prediction fails.
  "read 4, write 1, new keys per attempt": (pick) =>
    serializable((txn) => SERIALIZABLE["read 4, write 1"](pick).body(txn), NaN),
};

type SerializableName =
  | "append"
  | "pop"
  | "read 4, write 1"
  | "read 16, write 1"
  | "scan 8, write 1"
  | "scan any 8, write 1"
  | "read 4, write 1, new keys per attempt";

/** "append" with default options: two callers that read the same last key write the same next one. */
export function snapshotAppend(pick: Pick): Call {
  return { ...SERIALIZABLE.append(pick), options: {} };
}

/** Writes the rows, and the jobs that "pop" removes. */
export function load(txn: Counters, jobs: number): void {
  for (let row = 0; row < 32; row++) txn.put(rowOf(row), 0n);
  for (let job = 0; job < jobs; job++) txn.put(`job/${String(job).padStart(6, "0")}`, 1n);
}

/** Returns the change in the sum of all values when a plan commits. */
export function sumOf({ updates, record }: Plan): number {
  return updates.reduce((sum, { by }) => sum + by, record === undefined ? 0 : 1);
}

type Lock = (txn: Counters, keys: string[]) => Promise<{ get(key: string): bigint | undefined }>;

function callOf(plan: Plan, options: TransactionOptions, lock?: Lock): Call {
  const { reads, updates, record } = plan;
  const body = async (txn: Counters): Promise<void> => {
    for (const key of reads) await txn.get(key);
    if (updates.length === 0 && record !== undefined) return txn.put(record, 1n);
    const locked = await lock?.(txn, updates.map(({ key }) => key));
    for (const [index, { key, by }] of updates.entries()) {
      const value = ((locked === undefined ? await txn.get(key) : locked.get(key)) ?? 0n) + BigInt(by);
      txn.put(key, value);
      if (index === 0 && record !== undefined) txn.put(record + value, 1n);
    }
  };
  return { body, options, adds: sumOf(plan) };
}

async function lockInOrder(txn: Counters, keys: string[]): ReturnType<Lock> {
  const values = new Map<string, bigint | undefined>();
  for (const key of keys.sort()) values.set(key, await txn.getForUpdate(key));
  return values;
}

function scanAndWrite(first: number, offset: number): Call {
  return serializable(async (txn) => {
    const rows = await txn.scan({ start: rowOf(first), end: rowOf(first + 8) }).toArray();
    txn.put(rowOf(first + offset), (rows[offset]?.value ?? 0n) + 1n);
  });
}

function serializable(body: Call["body"], adds = 1): Call {
  return { body, options: { isolation: "serializable" }, adds };
}

/** 32 adjacent rows, half of them in each region. */
function rowOf(row: number): string {
  return `${row < 16 ? "lz" : "m"}/${String(row).padStart(2, "0")}`;
}

/** Picks one of 1,000 ranks with YCSB's skew of 0.99. The first gets 13% of the calls. */
function zipfian(pick: Pick): number {
  const target = pick(2 ** 30) / 2 ** 30 * (ZIPFIAN_SUMS.at(-1) ?? 0);
  return ZIPFIAN_SUMS.findIndex((sum) => sum > target);
}

const ZIPFIAN_SUMS: number[] = [];
for (let rank = 1; rank <= 1_000; rank++) ZIPFIAN_SUMS.push((ZIPFIAN_SUMS.at(-1) ?? 0) + rank ** -0.99);
