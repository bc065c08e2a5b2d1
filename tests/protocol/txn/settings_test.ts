// SPDX-License-Identifier: Apache-2.0
// Client options of transactions that need virtual time; the others are in the contract suite.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";

test("[CFG-023] heartbeats keep a transaction's locks alive until maxTransactionTtlMs", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const client = await clock.run(connect(cluster, { maxTransactionTtlMs: 120_000 }));
  const holder = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(holder.lock(["k"]));
  const write = (): Promise<void> =>
    clock.run(client.transaction((txn) => txn.put("k", "v"), { timeoutMs: 1_000 }));
  await clock.advance(110_000);
  await assert.rejects(write(), { kind: "timeout" });
  await clock.advance(45_000);
  await write();
  await assert.rejects(clock.run(holder.lock(["other"])), { kind: "txn-aborted" });
  await clock.run(holder.rollback());
  await clock.run(client.close());
});

test("[BO-008] [CFG-036] [BO-002] lockBackoffMs sets the initial backoff of a read that hits a lock", async () => {
  for (const [lockBackoffMs, expected] of [[undefined, [5, 10, 20]], [100, [50, 100, 200]]] as const) {
    const clock = new ManualClock();
    await using cluster = await Playground.start({ clock });
    const waits: number[] = [];
    const readerIsDone = Promise.withResolvers<void>();
    const client = await clock.run(connect(cluster, {
      lockBackoffMs,
      // With zero jitter, each backoff is half its nominal value.
      environment: { clock, random: { next: () => 0 } },
      observe: (event) =>
        event.type === "retry" && event.reason === "txnLockFast" && waits.push(event.waitMs),
      interceptors: [async (call, next) => {
        if (call.method === "KvCommit") await readerIsDone.promise;
        return await next(call);
      }],
    }));
    // The locks of an async commit block readers until they are committed.
    await clock.run(client.transaction((txn) => txn.put("k", "v"), { commit: "async" }));
    const snapshot = await clock.run(client.snapshot());
    await assert.rejects(clock.run(snapshot.get("k", { timeoutMs: 1_000 })), { kind: "timeout" });
    assert.deepEqual(waits.slice(0, 3), expected);
    readerIsDone.resolve();
    await clock.run(client.close());
  }
});
