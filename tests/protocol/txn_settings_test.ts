// SPDX-License-Identifier: Apache-2.0
// Client options of transactions that need virtual time; the others are in the contract suite.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { ManualClock, Playground } from "../../src/playground/mod.ts";

test("[CFG-023] heartbeats keep the locks of a transaction until maxTransactionTtlMs", async () => {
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
