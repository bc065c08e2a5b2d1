// SPDX-License-Identifier: Apache-2.0
// Pessimistic locking of keys that a crashed client left locked.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../../src/playground/mod.ts";
import { startTxnFixture } from "../../../helpers/txn_fixture.ts";

const TEXT = new TextDecoder();
const KEYS = Array.from({ length: 40 }, (_, i) => `k${String(i).padStart(2, "0")}`);

/** Longer than the TTL of any lock without heartbeats. */
const EXPIRY_MS = 30_000;

for (
  const [outcome, droppedCommitKey, expected] of [["rolled back", KEYS[0], "old"], [
    "committed",
    KEYS[20],
    "new",
  ]] as const
) {
  // TiKV reports one lock per request, after a 1 s wait, so 40 locks would take 40 s.
  test(`[TXN-117] [TXN-163] the leftover locks of a ${outcome} transaction are resolved in bulk`, async () => {
    await using fixture = await startTxnFixture({ splitKeys: ["k20"] });
    const { clock, cluster } = fixture;
    const crashedClient = await fixture.open();
    await clock.run(crashedClient.txns.run((txn) => KEYS.forEach((key) => txn.put(key, "old"))));
    cluster.faults.add({ method: "KvCommit", key: droppedCommitKey }, fault.dropRequest());
    crashedClient.txns.run((txn) => KEYS.forEach((key) => txn.put(key, "new")), { commit: "2pc" }).catch(
      () => {},
    );
    await clock.advance(100);
    assert.equal(cluster.calls.get("KvCommit") > 0, true);
    cluster.jumpTso(EXPIRY_MS);

    const { txns } = await fixture.open();
    cluster.calls.clear();
    const before = clock.now();
    const txn = await clock.run(txns.begin({ mode: "pessimistic" }));
    const values = await clock.run(txn.batchGetForUpdate(KEYS), 60_000);
    assert.deepEqual([...values.values()].map((value) => TEXT.decode(value)), KEYS.map(() => expected));
    assert.equal(clock.now() - before < 6_000, true, `${clock.now() - before} ms`);
    // At most three requests per region: two hit a lock, and the third succeeds.
    assert.equal(cluster.calls.get("KvPessimisticLock") <= 6, true);
    await clock.run(txn.rollback());
  });
}
