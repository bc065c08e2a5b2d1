// SPDX-License-Identifier: Apache-2.0
// Transactions below the GC safe point, whose commit records may be gone.

import assert from "node:assert/strict";
import { test } from "node:test";
import { PD } from "../../../gen/pdpb_pb.ts";
import type { UndeterminedError } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { unary } from "../../helpers/gen_client.ts";
import { type ClientFixture, startClientFixture } from "./client_fixture.ts";

const NULL_KEYSPACE = 0xffff_ffff;

/** Advances both safe points to the current timestamp. */
async function advanceSafePoints({ cluster, client, run }: ClientFixture): Promise<void> {
  const { pd: [address = ""], transport } = cluster.connectOptions();
  const request = {
    header: { clusterId: client.clusterId },
    keyspaceScope: { keyspace: { case: "keyspaceId", value: NULL_KEYSPACE } } as const,
    target: await run(client.pd.timestamp()),
  };
  await run(unary(transport, address, PD.method.advanceTxnSafePoint, request));
  await run(unary(transport, address, PD.method.advanceGCSafePoint, request));
}

test("[TXN-160] the outcome of a transaction below the safe point is unknown, not rolled back", async () => {
  for (const isCollected of [false, true]) {
    await using fixture = await startClientFixture();
    const { client, cluster, run } = fixture;
    const txn = await run(client.begin({ commit: "2pc" }));
    txn.put("k", "1");
    using _dropRule = cluster.faults.add({ method: "KvCommit" }, fault.dropResponse());
    const error = await run(txn.commit({ timeoutMs: 3_000 })).then(
      () => assert.fail("the commit succeeded"),
      (reason) => reason as UndeterminedError,
    );
    assert.equal(error.kind, "undetermined");
    _dropRule.remove();
    await run(client.transaction((other) => other.put("k", "2")));
    if (isCollected) await advanceSafePoints(fixture);
    // A client without a cached safe point, as after a restart.
    const freshClient = await fixture.open();
    const expectedState = isCollected ? "unknown" : "committed";
    assert.equal((await run(error.resolve())).state, expectedState);
    const query = { startTs: txn.startTs, primary: "k" };
    assert.equal((await run(freshClient.locks.outcome(query))).state, expectedState);
    // The first check writes a rollback record, which the second check must not treat as proof of a rollback.
    assert.equal((await run(freshClient.locks.outcome(query))).state, expectedState);
    const unusedTs = await run(client.pd.timestamp());
    assert.deepEqual(await run(freshClient.locks.outcome({ startTs: unusedTs, primary: "k" })), {
      state: "rolled-back",
    });
  }
});

test("[TXN-160] outcome() uses the cached safe point while PD is unreachable", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run, clock } = fixture;
  await run(client.transaction((txn) => txn.put("k", "1")));
  const startTs = await run(client.pd.timestamp());
  using _outage = cluster.faults.add({ method: "GetGCState" }, fault.dropRequest());
  const startedAt = clock.now();
  assert.deepEqual(await run(client.locks.outcome({ startTs, primary: "k" })), { state: "rolled-back" });
  assert.ok(clock.now() - startedAt <= 1_100);
});

test("[TXN-160] resolve() returns the outcome of a recent transaction even without a safe point", async () => {
  await using fixture = await startClientFixture();
  const { cluster, run, clock } = fixture;
  using _dropRule = cluster.faults.add({ method: "GetGCState" }, fault.dropRequest());
  const client = await fixture.open();
  const txn = await run(client.begin({ commit: "2pc" }));
  txn.put("k", "1");
  const dropRule = cluster.faults.add({ method: "KvCommit" }, fault.dropRequest());
  const error = await run(txn.commit({ timeoutMs: 3_000 })).then(
    () => assert.fail("the commit succeeded"),
    (reason) => reason as UndeterminedError,
  );
  assert.equal(error.kind, "undetermined");
  dropRule.remove();
  const startedAt = clock.now();
  assert.deepEqual(await run(error.resolve()), { state: "rolled-back" });
  assert.ok(clock.now() - startedAt <= 2_100);
});

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`[TXN-012] [TXN-083] a transaction below the safe point cannot overwrite a key whose delete was garbage-collected (${mode})`, async () => {
    for (const isOlder of [false, true]) {
      await using fixture = await startClientFixture();
      const { client, run, clock } = fixture;
      await run(client.transaction((txn) => txn.put("licence", "valid")));
      const snapshot = await run(client.snapshot());
      const txn = await run(client.begin({ mode, startTs: isOlder ? snapshot.ts : undefined }));
      assert.deepEqual(await run(txn.get("licence")), utf8Encode("valid"));
      await clock.advance(2_000);
      await run(client.transaction((other) => other.delete("licence")));
      await advanceSafePoints(fixture);
      txn.put("licence", "valid, and used");
      await assert.rejects(run(txn.commit()), { kind: "snapshot-too-old", ts: txn.readTs });
      assert.equal(txn.state, "rolled-back");
      assert.equal(await fixture.valueOf("licence"), undefined);
      await clock.advance(0);
      assert.deepEqual(await fixture.lockedKeys(), []);
    }
  });
}

test("[TXN-012] [TXN-083] a transaction suspended past the safe point cannot overwrite a key whose delete was garbage-collected", async () => {
  await using fixture = await startClientFixture();
  const { client, run, clock } = fixture;
  await run(client.transaction((txn) => txn.put("licence", "valid")));
  const other = await fixture.open();
  const txn = await run(client.begin());
  assert.deepEqual(await run(txn.get("licence")), utf8Encode("valid"));
  // The monotonic clock does not advance during a suspend.
  clock.jumpWall(3_600_000);
  await run(other.transaction((otherTxn) => otherTxn.delete("licence")));
  await advanceSafePoints(fixture);
  txn.put("licence", "valid, and used");
  await assert.rejects(run(txn.commit()), { kind: "snapshot-too-old", ts: txn.readTs });
  assert.equal(await fixture.valueOf("licence"), undefined);
});

test("[KV-005] [TXN-012] only long transactions fetch the safe point from PD before they commit", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run, clock } = fixture;
  await run(client.transaction((txn) => txn.put("k", "1")));
  cluster.calls.clear();
  for (let index = 0; index < 5; index++) {
    await run(client.transaction((txn) => txn.put("k", "1")));
    await clock.advance(100);
  }
  assert.equal(cluster.calls.get("GetGCState"), 0);
  const txn = await run(client.begin());
  await clock.advance(4_000);
  txn.put("k", "1");
  await run(txn.commit());
  assert.equal(cluster.calls.get("GetGCState"), 1);
});

test("[KV-005] [TXN-012] a long transaction commits with the cached safe point while PD is unreachable", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run, clock } = fixture;
  const txn = await run(client.begin());
  assert.equal(await run(txn.get("k")), undefined);
  await clock.advance(2_000);
  using outage = cluster.faults.add({ method: "GetGCState" }, fault.dropRequest());
  txn.put("k", "1");
  const startedAt = clock.now();
  await run(txn.commit());
  assert.ok(clock.now() - startedAt <= 1_100);
  outage.remove();
  assert.equal(await fixture.valueOf("k"), "1");
});

test("[TXN-012] a short write-only transaction does not wait for the safe point", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run, clock } = fixture;
  using outage = cluster.faults.add({ method: "GetGCState" }, fault.dropRequest());
  const startedAt = clock.now();
  await run(client.transaction((txn) => txn.put("k", "1")));
  assert.ok(clock.now() - startedAt < 100);
  outage.remove();
  assert.equal(await fixture.valueOf("k"), "1");
});
