// SPDX-License-Identifier: Apache-2.0

import type { Client } from "../../mod.ts";
import { kindOf } from "../../src/errors.ts";
import type { VirtualCluster } from "./virtual_cluster.ts";

export interface CallRecord {
  /** The call's sequence number. */
  readonly index: number;
  /** Times since the load began. */
  readonly startedAt: number;
  readonly endedAt: number;
  /** `ok`, or the error's kind. */
  readonly outcome: string;
}

/** A rate in calls per second, and for how long. */
export type LoadPhase = readonly [rate: number, seconds: number];

/** Starts calls at the given rates whether or not earlier ones have finished, and waits for all of them. */
export async function offerLoad(
  { clock, sleep }: Pick<VirtualCluster, "clock" | "sleep">,
  phases: readonly LoadPhase[],
  call: (index: number) => Promise<unknown>,
): Promise<CallRecord[]> {
  const origin = clock.now();
  const calls: Promise<CallRecord>[] = [];
  const record = async (index: number): Promise<CallRecord> => {
    const startedAt = clock.now() - origin;
    const outcome = await call(index).then(() => "ok", kindOf);
    return { index, startedAt, endedAt: clock.now() - origin, outcome };
  };
  let due = 0;
  for (const [rate, seconds] of phases) {
    for (let ms = 0; ms < seconds * 1_000; ms += TICK_MS) {
      for (due += rate * TICK_MS / 1_000; calls.length < due;) calls.push(record(calls.length));
      await sleep(TICK_MS);
    }
  }
  return await Promise.all(calls);
}

/**
 * Gives a store of 200 requests per second ten seconds of writes, and returns once the client has limited its window
 * and many of them wait. `done` resolves to their outcomes.
 */
export async function congest(
  { sleep }: Pick<VirtualCluster, "sleep">,
  client: Client,
  options: { readonly timeoutMs: number } = { timeoutMs: 60_000 },
): Promise<{ readonly done: Promise<string[]> }> {
  await client.raw.put("a/first", "value");
  const done = Promise.all(
    Array.from(
      { length: 2_000 },
      (_, index) => client.raw.put(`a/${index}`, "value", options).then(() => "ok", kindOf),
    ),
  );
  await sleep(3_000);
  return { done };
}

/** Gives each store a capacity in requests per second, and the keys that start with its index. */
export async function spreadOverStores(
  { cluster }: Pick<VirtualCluster, "cluster">,
  capacities: readonly number[],
): Promise<void> {
  for (let index = 1; index < capacities.length; index++) await cluster.split(`${index}`);
  for (const [index, { id }] of cluster.stores().entries()) {
    cluster.setStoreCapacity(id, { serviceMs: 2_000 / (capacities[index] ?? Infinity), concurrency: 2 });
    await cluster.transferLeader(`${index}/`, id);
  }
}

/** Successful calls per second that ended between two times, in seconds. */
export function goodput(records: readonly CallRecord[], from: number, to: number): number {
  const isCounted = ({ outcome, endedAt }: CallRecord): boolean =>
    outcome === "ok" && endedAt >= from * 1_000 && endedAt < to * 1_000;
  return records.filter(isCounted).length / (to - from);
}

export function countOutcomes(records: readonly Pick<CallRecord, "outcome">[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { outcome } of records) counts[outcome] = (counts[outcome] ?? 0) + 1;
  return counts;
}

/** The seconds after `from` until every new call succeeds within five seconds, a quarter of the default timeout. */
export function recoverySeconds(records: readonly CallRecord[], from: number): number {
  const last = records.findLast(({ outcome, startedAt, endedAt }) =>
    outcome !== "ok" || endedAt - startedAt > 5_000
  );
  return Math.max(0, (last?.startedAt ?? 0) / 1_000 - from);
}

export function percentileMs(records: readonly CallRecord[], fraction: number): number {
  const latencies = records.map(({ startedAt, endedAt }) => endedAt - startedAt).sort((a, b) => a - b);
  return latencies[Math.floor((latencies.length - 1) * fraction)] ?? NaN;
}

export interface Workload {
  /** The store requests of one call. */
  readonly requests: number;
  readonly run: (client: Client, index: number) => Promise<unknown>;
}

/** Calls that never conflict. The transactions read one new key and write two. */
export const WORKLOADS = {
  gets: { requests: 1, run: (client, index) => client.raw.get(`key/${index}`) },
  scans: {
    requests: 1,
    run: (client, index) => client.raw.scan({ prefix: `key/${index}/` }, { limit: 100 }).toArray(),
  },
  "raw writes": { requests: 1, run: (client, index) => client.raw.put(`key/${index}`, "value") },
  "optimistic transactions": { requests: 2, run: (client, index) => transfer(client, index, "optimistic") },
  "pessimistic transactions": { requests: 3, run: (client, index) => transfer(client, index, "pessimistic") },
} satisfies Record<string, Workload>;

function transfer(client: Client, index: number, mode: "optimistic" | "pessimistic"): Promise<void> {
  return client.transaction(async (txn) => {
    await (mode === "optimistic" ? txn.get(`key/${index}/a`) : txn.getForUpdate(`key/${index}/a`));
    txn.put(`key/${index}/a`, "1");
    txn.put(`key/${index}/b`, "2");
  }, { mode });
}

const TICK_MS = 10;
