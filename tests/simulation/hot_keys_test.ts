// SPDX-License-Identifier: Apache-2.0
// Transactions update a hot key and blindly write keys that others also write, under faults and with a change
// feed. This reaches two commit paths that the other models rarely do: a rejected prewrite batch that is not
// rolled back, and a failed constraint check that is replaced by a pessimistic lock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { PrewriteRequest_PessimisticAction } from "../../gen/kvrpcpb_pb.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import type { Interceptor } from "../../src/observe/interceptor.ts";
import type { PrewriteBody, PrewriteResponse } from "../../src/rpc/commands/bodies.ts";
import { Follower } from "./follower.ts";
import { History } from "./history.ts";
import { type RecordedTxn, resolveOutcomes, runCall, runTxn } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, runWorkers, sample } from "./workers.ts";

const HOT_KEYS = ["b", "j"];
const BLIND_KEYS = ["a", "e", "k", "n"];

test("hot keys: blind writes after pre-locks satisfy snapshot isolation, and the feed matches", async () => {
  const stats = new OutcomeStats();
  const totals = { skippedRollbacks: 0, replacedChecks: 0 };
  const isDefaultSeeds = await forEachSeed(3, async (seed) => {
    const paths = new CommitPaths();
    await simulate(seed, { interceptors: [paths.interceptor], timeoutMs: 3_600_000 }, async (sim) => {
      const { random } = sim;
      const history = new History();
      // This client never crashes, because no other client would resume its feed.
      const reader = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
      const follower = new Follower(sim, reader, [...HOT_KEYS, ...BLIND_KEYS]);
      const followed = follower.run();
      // Awaited by the checker.
      followed.catch(() => {});
      await runWorkers(sim, {
        workers: 12,
        steps: 6,
        stats,
        step: (client, worker) => {
          const hotKeys = worker < 9 ? sample(sim, HOT_KEYS, 1 + random.int(2)) : [];
          const body = async (txn: RecordedTxn): Promise<void> => {
            for (const key of (await txn.batchGet(hotKeys)).keys()) txn.put(key, "hot");
            for (const key of sample(sim, BLIND_KEYS, 1 + random.int(2))) {
              const kind = random.int(8);
              if (kind === 0) txn.insert(key, "inserted");
              else if (kind < 4 && hotKeys.length === 0) txn.delete(key);
              else txn.put(key, "blind");
            }
          };
          const options = { ...randomOptions(sim, stats), mode: undefined };
          const run = hotKeys.length > 0 ? runCall : runTxn;
          return run(sim, history, { client, options, cancelsOneIn: 20, body });
        },
      });
      return async () => {
        await resolveOutcomes(sim, history);
        history.check();
        await follower.waitForTs((await reader.client.snapshot()).ts);
        await followed;
        await reader.client.close();
      };
    });
    totals.skippedRollbacks += paths.skippedRollbacks;
    totals.replacedChecks += paths.replacedChecks;
  });
  console.log(`hot keys: ${stats}, ${JSON.stringify(totals)}`);
  if (isDefaultSeeds) assert.ok(totals.skippedRollbacks > 10 && totals.replacedChecks > 0);
});

/** Infers from the requests which commit paths ran. */
class CommitPaths {
  /** Keys that were prewritten with a pessimistic lock after their constraint check had failed. */
  replacedChecks = 0;
  /** The pessimistic action of each key whose latest prewrite had a write conflict, until its rollback. */
  readonly #conflicts = new Map<string, PrewriteRequest_PessimisticAction | undefined>();

  /** Keys whose prewrite had a write conflict, and that were not rolled back. */
  get skippedRollbacks(): number {
    return this.#conflicts.size;
  }

  readonly interceptor: Interceptor = async (call, next) => {
    if (call.method === "KvBatchRollback") {
      const { startVersion, keys } = call.request as { startVersion: bigint; keys: Uint8Array[] };
      for (const key of keys) this.#conflicts.delete(idOf(startVersion, key));
    }
    const response = await next(call);
    if (call.method !== "KvPrewrite") return response;
    const { startVersion, mutations, pessimisticActions } = call.request as PrewriteBody;
    const conflictKey = (response as PrewriteResponse).errors[0]?.conflict?.key;
    const { DO_CONSTRAINT_CHECK, DO_PESSIMISTIC_CHECK } = PrewriteRequest_PessimisticAction;
    mutations.forEach(({ key }, index) => {
      const id = idOf(startVersion, key);
      const action = pessimisticActions?.[index];
      if (this.#conflicts.get(id) === DO_CONSTRAINT_CHECK && action === DO_PESSIMISTIC_CHECK) {
        this.replacedChecks++;
      }
      this.#conflicts.delete(id);
      if (conflictKey !== undefined && idOf(startVersion, conflictKey) === id) {
        this.#conflicts.set(id, action);
      }
    });
    return response;
  };
}

function idOf(startTs: bigint, key: Uint8Array): string {
  return `${startTs}/${utf8Decode(key)}`;
}
