// SPDX-License-Identifier: Apache-2.0
// Runs one contended workload and checks its result, on a cluster or in virtual time.

import assert from "node:assert/strict";
import { type Client, connect, type ConnectOptions, TikvError } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../src/testing/mod.ts";
import { type Call, CODECS, load, type Pick, SPLIT_KEY } from "./contention_workloads.ts";

/** The parameters of a run. */
export interface Load {
  readonly callers: number;
  readonly calls: number;
  /**
   * The number of calls that finish before the measurement starts. If positive, the load also continues until
   * the measurement ends, so that it covers only the steady state. @default 0
   */
  readonly warmUpCalls?: number;
  /** The callers are spread over this many clients. */
  readonly clients: number;
  readonly regions: 1 | 2;
  readonly seed: number;
  /** The duration of a store request in virtual time. @default 2 */
  readonly requestMs?: number;
}

/** The measurements of a run. */
export interface Result {
  readonly commits: number;
  readonly failures: number;
  readonly attempts: number;
  /** Requests to stores. */
  readonly requests: number;
  readonly elapsedMs: number;
  readonly latenciesMs: readonly number[];
  /** Counts of requests by method and of retries by reason. */
  readonly trace: Readonly<Record<string, number>>;
}

/** The cluster, clock and key prefix of a run. */
export interface Target {
  readonly connect: (options: ConnectOptions) => Promise<Client>;
  readonly now: () => number;
  /** Unique to the run, and prepared with {@linkcode prepare}. */
  readonly prefix: string;
}

/** Commits per second. */
export function rateOf({ commits, elapsedMs }: Result): number {
  return 1_000 * commits / elapsedMs;
}

/** The 99th percentile of the calls' latency. */
export function p99Of({ latenciesMs }: Result): number {
  return latenciesMs.toSorted((a, b) => a - b)[Math.ceil(0.99 * latenciesMs.length) - 1] ?? NaN;
}

/** Returns a seeded random integer generator. */
export function pickOf(seed: number): Pick {
  const random = new SeededRandom(seed);
  return (limit) => random.int(limit);
}

/** The number of calls in a run, including those that are not measured. */
export function callCountOf({ calls, callers, warmUpCalls = 0 }: Load): number {
  return warmUpCalls === 0 ? calls : warmUpCalls + calls + callers;
}

/** Loads the initial data. */
export async function prepare(client: Client, prefix: string, jobs: number): Promise<void> {
  await client.transaction((txn) => load(txn.sub(prefix, CODECS), jobs));
}

/** The sum of all values. */
export async function totalOf(client: Client, prefix: string): Promise<number> {
  const entries = await (await client.snapshot()).sub(prefix, CODECS).scan({}).toArray();
  return entries.reduce((sum, { value }) => sum + Number(value), 0);
}

/** Runs on a playground in virtual time. The result is deterministic. */
export async function runVirtual(next: (pick: Pick) => Call, size: Load): Promise<Result> {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(size.seed) };
  const splitKeys = size.regions === 2 ? [SPLIT_KEY] : [];
  await using cluster = await Playground.start({ environment, dataMode: "txn", splitKeys });
  const run = async (): Promise<Result> => {
    await using client = await connect(cluster);
    await prepare(client, "", callCountOf(size));
    cluster.faults.add({ method: STORE_METHODS }, fault.delay(size.requestMs ?? 2));
    const target = {
      connect: (options: ConnectOptions) => connect(cluster, options),
      now: () => clock.now(),
    };
    return await runOn({ ...target, prefix: "" }, next, size);
  };
  return await clock.run(run(), 3_600_000);
}

/** Runs the calls, and throws unless the stored values reflect exactly those that committed. */
export async function runOn(target: Target, next: (pick: Pick) => Call, size: Load): Promise<Result> {
  const [{ now, prefix }, { warmUpCalls = 0 }] = [target, size];
  const totals = { commits: 0, failures: 0, attempts: 0, requests: 0 };
  const trace: Record<string, number> = {};
  let isMeasuring = false;
  const observe: ConnectOptions["observe"] = (event) => {
    const isRequest = event.type === "rpc" && event.peer === "store";
    if (!isMeasuring || !(isRequest || event.type === "retry")) return;
    const name = event.type === "retry" ? `retry:${event.reason}` : event.method;
    trace[name] = (trace[name] ?? 0) + 1;
    if (isRequest) totals.requests++;
  };
  const clients = await Promise.all(Array.from({ length: size.clients }, () => target.connect({ observe })));
  try {
    // Also fills each client's region cache.
    let [expected = 0] = await Promise.all(clients.map((client) => totalOf(client, prefix)));
    const pick = pickOf(size.seed);
    const calls = Array.from({ length: callCountOf(size) }, () => next(pick)).values();
    const latenciesMs: number[] = [];
    let [startedAt, elapsedMs, finished] = [now(), 0, 0];
    isMeasuring = warmUpCalls === 0;
    await Promise.all(Array.from({ length: size.callers }, async (_, caller) => {
      const client = clients[caller % clients.length] as Client;
      for (const { body, options, adds } of calls) {
        const calledAt = now();
        let attempts = 0;
        try {
          await client.transaction((txn) => (attempts++, body(txn.sub(prefix, CODECS))), options);
          if (isMeasuring) totals.commits++;
          expected += adds;
        } catch (error) {
          if (!TikvError.is(error)) throw error;
          totals.failures++;
          if (error.kind === "undetermined") expected = NaN;
        }
        if (isMeasuring) {
          totals.attempts += attempts;
          latenciesMs.push(now() - calledAt);
          elapsedMs = now() - startedAt;
        }
        if (++finished === warmUpCalls) startedAt = now();
        isMeasuring = finished >= warmUpCalls && finished < warmUpCalls + size.calls;
      }
    }));
    if (!Number.isNaN(expected)) assert.equal(await totalOf(clients[0] as Client, prefix), expected);
    return { ...totals, elapsedMs, latenciesMs, trace };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** The store requests of transactions. */
export const STORE_METHODS = [
  ...[
    "KvGet",
    "KvBatchGet",
    "KvScan",
    "KvScanLock",
    "KvPessimisticLock",
    "KVPessimisticRollback",
    "KvPrewrite",
  ],
  ...[
    "KvCommit",
    "KvBatchRollback",
    "KvCheckTxnStatus",
    "KvCheckSecondaryLocks",
    "KvResolveLock",
    "KvTxnHeartBeat",
  ],
];
