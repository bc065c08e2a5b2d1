// SPDX-License-Identifier: Apache-2.0
// The bank workload with repeated flashbacks of its range. No reader may see a partial flashback or transfer.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { FlashbackProgress, Snapshot, Transaction } from "../../mod.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { TikvError, UnfinishedFlashbackError } from "../../src/errors.ts";
import { fault } from "../../src/playground/mod.ts";
import type { Timestamp } from "../../src/types.ts";
import { forEachSeed } from "./seeds.ts";
import { ClientCrashed, SimClient, simulate, type Simulation } from "./simulation.ts";
import { sample } from "./workers.ts";

const ACCOUNTS = ["b", "c", "e", "g", "i", "k", "n", "p"];
const INITIAL_BALANCE = 100;
const TOTAL = INITIAL_BALANCE * ACCOUNTS.length;
const RANGE = { start: "b", end: "q" };

interface State {
  isStopped: boolean;
  /** A flashback was abandoned midway, and none has completed since. */
  isPartiallyRestored: boolean;
  abandonedCount: number;
}

test("[TXN-187] flashback restores a range atomically under faults", async () => {
  const counts = {
    transfers: 0,
    audits: 0,
    failed: 0,
    flashbacks: 0,
    unfinished: 0,
    unchanged: 0,
    reopened: 0,
  };
  const isDefaultSeeds = await forEachSeed(4, (seed) =>
    simulate(seed, {}, async (sim) => {
      const stableClient = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
      const { client } = stableClient;
      await retryUntilSuccess(sim, () =>
        client.transaction((txn) => {
          for (const key of ACCOUNTS) txn.put(key, String(INITIAL_BALANCE));
        }));
      const state: State = { isStopped: false, abandonedCount: 0, isPartiallyRestored: false };
      const workers = Array.from({ length: 4 }, async (_, worker) => {
        while (!state.isStopped) {
          const workerClient = sim.clientOf(worker);
          try {
            if (sim.random.int(2) === 0) {
              await workerClient.race(workerClient.client.transaction((txn) => transfer(sim, txn)));
              counts.transfers++;
            } else {
              const { abandonedCount } = state;
              const total = await sumOf(
                await workerClient.race(workerClient.client.snapshot()),
                workerClient,
              );
              if (abandonedCount !== state.abandonedCount || state.isPartiallyRestored) continue;
              assert.equal(total, TOTAL);
              counts.audits++;
            }
          } catch (error) {
            if (!TikvError.is(error) && !(error instanceof ClientCrashed)) throw error;
            counts.failed++;
          }
          await sim.sleep(100 * sim.random.next());
        }
      });
      const snapshots: Timestamp[] = [await retryUntilSuccess(sim, () => client.pd.timestamp())];
      for (let round = 0; round < 6; round++) {
        await sim.sleep(2_000 * sim.random.next());
        injectFlashbackFaults(sim);
        const to = sim.random.pick(snapshots);
        const { beforeTs } = await flashback(sim, stableClient, { to, state, counts });
        const [restored, original] = await retryUntilSuccess(sim, async () => {
          // A delayed PrepareFlashbackToVersion request may have locked a region after the flashback
          // finished.
          await client.ranges.cancelFlashback(RANGE);
          const ts = beforeTs + 1n as Timestamp;
          return [
            await client.ranges.checksum(RANGE, { ts }),
            await client.ranges.checksum(RANGE, { ts: to }),
          ];
        });
        assert.equal(restored?.checksum, original?.checksum, `round ${round} has other data than at ${to}`);
        if (!state.isPartiallyRestored) snapshots.push(beforeTs);
        state.isPartiallyRestored = false;
        snapshots.push(await retryUntilSuccess(sim, () => client.pd.timestamp()));
      }
      state.isStopped = true;
      await Promise.all(workers);
      return async () => {
        await client.ranges.cancelFlashback({});
        for (const ts of [undefined, ...snapshots]) {
          assert.equal(await sumOf(await client.snapshot({ ts }), stableClient), TOTAL, `at ${ts}`);
        }
        await client.close();
      };
    }));
  console.log(`flashback: ${JSON.stringify(counts)}`);
  if (isDefaultSeeds) {
    assert.ok(
      counts.flashbacks === 24 && counts.unfinished > 0 && counts.transfers > 50 && counts.audits > 50,
    );
  }
});

/** Retries until the flashback completes, resuming from its cursor. Sometimes abandons it and starts over. */
async function flashback(
  sim: Simulation,
  { client }: SimClient,
  { to, state, counts }: {
    readonly to: Timestamp;
    readonly state: State;
    readonly counts: Record<"flashbacks" | "unfinished" | "unchanged" | "reopened", number>;
  },
): Promise<{ readonly beforeTs: Timestamp }> {
  let cursor: string | undefined;
  for (;;) {
    try {
      const timeoutMs = sim.random.int(3) === 0 ? 1 + 500 * sim.random.next() : undefined;
      const stop = new AbortController();
      const onProgress = ({ step }: FlashbackProgress): void => {
        if (step === "restore" && sim.random.int(12) === 0) stop.abort(new TikvError("closed", "enough"));
      };
      const options = { to, cursor, timeoutMs, onProgress, signal: stop.signal };
      const result = await client.ranges.flashback(RANGE, options);
      counts.flashbacks++;
      return result;
    } catch (error) {
      if (!TikvError.is(error)) throw error;
      if (error instanceof UnfinishedFlashbackError) {
        counts.unfinished++;
        cursor = error.cursor;
      } else counts.unchanged++;
      if (/cancelFlashback\(\)/.test(error.message) || sim.random.int(4) === 0) {
        // Only some regions are restored at this point.
        if (cursor !== undefined) state.isPartiallyRestored = true;
        state.abandonedCount++;
        await retryUntilSuccess(sim, () => client.ranges.cancelFlashback(RANGE));
        counts.reopened++;
        cursor = undefined;
      }
    }
    await sim.sleep(200);
  }
}

/** Injects random faults into flashback requests. */
function injectFlashbackFaults({ cluster, random }: Simulation): void {
  for (const method of ["KvPrepareFlashbackToVersion", "KvFlashbackToVersion"]) {
    const effect = random.pick([
      fault.dropResponse(),
      fault.dropRequest(),
      fault.delay(2_000 * random.next()),
      fault.resetConnection({ isExecuted: random.int(2) === 0 }),
      fault.staleCommand({ isExecuted: random.int(2) === 0 }),
      fault.regionNotFound({ isExecuted: random.int(2) === 0 }),
      fault.notLeader(),
    ]);
    cluster.faults.add({ method, times: 1 + random.int(3), skip: random.int(3) }, effect);
  }
}

async function retryUntilSuccess<T>(sim: Simulation, work: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!TikvError.is(error)) throw error;
    }
    await sim.sleep(200);
  }
}

async function sumOf(snapshot: Snapshot, client: SimClient): Promise<number> {
  const values = await client.race(snapshot.batchGet(ACCOUNTS));
  return [...values.values()].reduce((sum, value) => sum + Number(utf8Decode(value)), 0);
}

async function transfer(sim: Simulation, txn: Transaction): Promise<void> {
  const [from = "", to = ""] = sample(sim, ACCOUNTS, 2);
  const amount = 1 + sim.random.int(20);
  const sourceBalance = Number(utf8Decode(await txn.getForUpdate(from) ?? new Uint8Array(0)));
  if (sourceBalance < amount) return;
  const targetBalance = Number(utf8Decode(await txn.getForUpdate(to) ?? new Uint8Array(0)));
  txn.put(from, String(sourceBalance - amount));
  txn.put(to, String(targetBalance + amount));
}
