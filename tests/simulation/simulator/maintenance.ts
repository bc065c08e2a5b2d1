// SPDX-License-Identifier: Apache-2.0
// GC, pipelined transactions, flashback, a feed of part of the range and keyspaces, together and under
// faults. Every write gives all keys the same value, so a partial commit or flashback is visible in any
// snapshot.

import assert from "node:assert/strict";
import { type Client, connect, type Interceptor, type Timestamp } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { TikvError, UnfinishedFlashbackError } from "../../../src/errors.ts";
import { fault } from "../../../src/playground/mod.ts";
import { Nemesis } from "../nemesis.ts";
import type { Simulation } from "../simulation.ts";
import type { Scenario } from "./scenario.ts";
import { serverFaults } from "./server_faults.ts";

/** Runs a scenario's maintenance rounds after its workers have finished. */
export async function runMaintenance(sim: Simulation, scenario: Scenario): Promise<void> {
  const { cluster, random } = sim;
  const keyspace = scenario.apiVersion === "v2" ? "tenant" : undefined;
  if (keyspace !== undefined) {
    cluster.createKeyspace(keyspace, {
      config: { gc_management_type: random.pick(["keyspace_level", "unified"]) },
    });
  }
  const resolved = new Set<bigint>();
  const recordResolved: Interceptor = (call, next) => {
    if (call.method === "KvCheckTxnStatus") resolved.add((call.request as { lockTs: bigint }).lockTs);
    return next(call);
  };
  await using client = await connect(cluster, { keyspace, dataMode: "txn" });
  await using gcClient = await connect(cluster, { dataMode: "txn", interceptors: [recordResolved] });
  await client.pd.splitRegions([KEYS[2]]);
  const context: MaintenanceContext = { sim, client, gcClient, resolved };
  const stop = new Nemesis(sim, {
    clientsCrash: false,
    extraFaults: serverFaults(sim),
    enabledFaults: new Set(scenario.faults),
    // A flashback needs many requests in a row to succeed.
    meanMs: Math.max(scenario.meanMs, 400),
  }).start();
  let followPromise: Promise<void> | undefined;
  const changes: string[] = [];
  try {
    await load(context, "0");
    const history = await retry(sim, () => client.acquireGcBarrier());
    followPromise = follow(context, history.ts, changes);
    // Awaited below.
    followPromise.catch(() => {});
    for (let round = 1; round <= scenario.maintenanceRounds; round++) {
      await load(context, String(round));
      await Promise.all([flashback(context, history.ts), runGc(context, history.ts)]);
      await assertAll(context, "0");
    }
  } finally {
    await stop();
  }
  await load(context, LAST);
  await followPromise;
  const rounds = Array.from({ length: scenario.maintenanceRounds }, (_, at) => [String(at + 1), "0"]);
  assert.deepEqual(changes, [...rounds.flat(), LAST], "the feed has a gap");
}

interface MaintenanceContext {
  readonly sim: Simulation;
  readonly client: Client;
  /** Runs GC, from another keyspace in API V2. */
  readonly gcClient: Client;
  /** Start timestamps of the transactions whose locks GC tried to resolve. */
  readonly resolved: ReadonlySet<bigint>;
}

/** Writes all keys in a pipelined transaction that holds a GC barrier while GC runs. */
async function load(context: MaintenanceContext, value: string): Promise<void> {
  const { sim, client, resolved } = context;
  await retryOpen(context, async () => {
    await using txn = await client.begin({ pipelined: { flushBytes: 1 } });
    await using _history = await client.acquireGcBarrier({ ts: txn.startTs });
    for (const key of KEYS.slice(0, 3)) txn.put(key, value);
    await txn.ready();
    await sim.sleep(100);
    await runGc(context, txn.startTs);
    assert.ok(!resolved.has(txn.startTs), "GC has ended a transaction that holds its history");
    for (const key of [KEYS[0], KEYS[3]]) txn.put(key, value);
    await txn.commit();
  });
  await assertAll(context, value);
}

async function runGc({ gcClient }: MaintenanceContext, protectedTs: Timestamp): Promise<void> {
  try {
    const { safePoint } = await gcClient.gc({ keepMs: 0 }, { waitMs: 0, timeoutMs: 5_000 });
    assert.ok(safePoint <= protectedTs, "GC has passed history that is held");
  } catch (error) {
    if (!TikvError.is(error)) throw error;
  }
}

/** Runs a flashback that is interrupted at random, then either resumed or reopened and restarted. */
async function flashback({ sim, client }: MaintenanceContext, to: Timestamp): Promise<void> {
  const { random, cluster } = sim;
  // Long enough for the resolved timestamp to advance during the flashback.
  cluster.faults.add({ method: "KvFlashbackToVersion", times: 2 }, fault.delay(random.pick([1, 1_500])));
  let cursor: string | undefined;
  await retry(sim, async () => {
    try {
      await client.ranges.flashback(RANGE, {
        to,
        cursor,
        concurrency: 1 + random.int(2),
        onProgress: ({ step }) => {
          if (step === "restore" && random.int(8) === 0) throw new Error("interrupted");
        },
      });
    } catch (error) {
      if (error instanceof UnfinishedFlashbackError) cursor = error.cursor;
      if (random.int(2) === 0) {
        await retry(sim, () => client.ranges.cancelFlashback(RANGE));
        // Resuming with the old cursor must fail, unless everything was restored.
        if (random.int(2) === 0) cursor = undefined;
      }
      throw error;
    }
  });
}

/** Records the values of the last key, which is never the one that a flashback locks. */
async function follow({ sim, client }: MaintenanceContext, from: Timestamp, values: string[]): Promise<void> {
  let since: Timestamp | string = from;
  await retry(sim, async () => {
    for await (const { changes, cursor } of client.changes({ start: KEYS[3] }, { since })) {
      for (const { key, value } of changes) {
        assert.equal(utf8Decode(key), KEYS[3], "the feed has left its range");
        const text = String(value && utf8Decode(value));
        // A retried write repeats its value.
        if (text !== (values.at(-1) ?? "0")) values.push(text);
      }
      since = cursor;
      if (values.at(-1) === LAST) return;
    }
  });
}

async function assertAll(context: MaintenanceContext, value: string): Promise<void> {
  const found = await retryOpen(context, async () => await (await context.client.snapshot()).batchGet(KEYS));
  assert.deepEqual([...found.values()].map((storedValue) => utf8Decode(storedValue)), KEYS.map(() => value));
}

/** A delayed prepare request can block a region after its flashback has finished. */
function retryOpen<T>({ sim, client }: MaintenanceContext, work: () => Promise<T>): Promise<T> {
  return retry(sim, () =>
    work().catch(async (error) => {
      if (TikvError.is(error) && error.kind === "region-unavailable") {
        await client.ranges.cancelFlashback(RANGE);
      }
      throw error;
    }));
}

async function retry<T>(sim: Simulation, work: () => Promise<T>): Promise<T> {
  for (let attempt = 1;; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (!TikvError.is(error) || attempt === 100) throw error;
    }
    await sim.sleep(500);
  }
}

const KEYS = ["w/orders/1", "w/orders/2", "w/orders/3", "w/orders/4"] as const;
const RANGE = { prefix: "w/" };
const LAST = "last";
