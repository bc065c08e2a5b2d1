// SPDX-License-Identifier: Apache-2.0
// The history checker excuses an outdated read only if its pre-lock was lost and its attempt was discarded.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, Transaction, TransactionOptions } from "../../mod.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import type { Interceptor } from "../../src/observe/interceptor.ts";
import type { PessimisticLockBody } from "../../src/rpc/commands/bodies.ts";
import { History } from "./history.ts";
import { Refusal } from "./programs.ts";
import { type RecordedTxn, resolveOutcomes, runCall } from "./recorded.ts";
import { SimClient, simulate } from "./simulation.ts";

const KEYS = ["a", "z"];

async function updateAll(txn: RecordedTxn): Promise<void> {
  for (const key of (await txn.batchGet(KEYS)).keys()) txn.put(key, "updated");
}

/**
 * Records a call whose second attempt pre-locks both keys, reads them and throws. With `losesLock`, its lock
 * on "a" is lost, and both keys are written before it has locked "z".
 */
async function record(
  { losesLock, plant }: { readonly losesLock: boolean; readonly plant?: (client: Client) => void },
): Promise<History> {
  const history = new History();
  await simulate(1, { hasFaults: false, clients: 1, cluster: { apiVersion: "v2" } }, async (sim) => {
    const interfere = () => runCall(sim, history, { client: sim.clientOf(0), body: updateAll });
    let isArmed = losesLock;
    const interceptor: Interceptor = async (call, next) => {
      const { mutations } = call.request as PessimisticLockBody;
      if (
        isArmed && call.method === "KvPessimisticLock" &&
        mutations.some(({ key }) => utf8Decode(key).endsWith("z"))
      ) {
        isArmed = false;
        sim.cluster.losePessimisticLocks("a");
        await interfere();
      }
      return await next(call);
    };
    const client = await SimClient.open(sim.cluster, { interceptors: [interceptor] });
    plant?.(client.client);
    let attempts = 0;
    const body = async (txn: RecordedTxn): Promise<void> => {
      await updateAll(txn);
      if (++attempts > 1) throw new Refusal();
      await interfere();
    };
    assert.equal(await runCall(sim, history, { client, body }), "refused");
    return async () => {
      await resolveOutcomes(sim, history);
      await client.client.close();
    };
  });
  return history;
}

/** Makes the client report a callback's error at once, as it would without `confirmReads`. */
function skipConfirmation(client: Client): void {
  const transaction = client.transaction.bind(client);
  client.transaction = <T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions) =>
    new Promise<T>((resolve, reject) => {
      const controller = new AbortController();
      transaction(async (txn) => {
        try {
          return await body(txn);
        } catch (error) {
          reject(error);
          controller.abort();
          throw error;
        }
      }, { ...options, signal: controller.signal }).then(resolve, reject);
    });
}

test("the checker accepts an outdated read of a lost pre-lock in a discarded attempt", async () => {
  const history = await record({ losesLock: true });
  history.check();
  const retries = history.txns.filter(({ preLocks }) => preLocks?.lockedAt.has("a"));
  const discarded = retries.find(({ outcome, isReported }) => outcome === "failed" && !isReported);
  assert.ok(discarded !== undefined);
  discarded.isReported = true;
  assert.throws(() => history.check(), /has read a at/);
});

test("the checker finds an outdated read behind an error that reached the caller", async () => {
  const history = await record({ losesLock: true, plant: skipConfirmation });
  assert.throws(() => history.check(), /has read a at/);
});

test("the checker finds an outdated read in a discarded attempt that lost no lock", async () => {
  const history = await record({ losesLock: false });
  history.check();
  const retry = history.txns.find(({ isReported }) => isReported);
  assert.ok(retry !== undefined && retry.preLocks?.lockedAt.has("a"));
  retry.isReported = false;
  retry.reads.push({ key: "a", value: undefined, at: retry.startTs });
  assert.throws(() => history.check(), /has read a at/);
});
