// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, TransactionDetails } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { bytes, text } from "../../helpers/fake_store.ts";
import { CommitFixture } from "../../helpers/commit_fixture.ts";
import { startClientFixture } from "./client_fixture.ts";

test("[TXN-042] [ORA-012] [OBS-027] [OBS-066] [OBS-001] [OBS-060] [OBS-062] TransactionDetails records a transaction's steps, requests and regions, including background commits", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, cluster, clock, run } = fixture;
  using _latency = cluster.faults.add({}, fault.delay(2));
  await run(client.transaction((txn) => (txn.put("a", "0"), txn.put("z", "0"))));
  const details = new TransactionDetails();
  await run(client.transaction(async (txn) => {
    await txn.get("a");
    await txn.get("a");
    await txn.lock(["a", "z"]);
    txn.put("a", "1");
    txn.put("z", "22");
  }, { details, mode: "pessimistic", commit: "2pc" }));
  await clock.advance(1_000);
  assert.deepEqual([details.attempts, details.writtenKeys, details.writtenBytes], [1, 2, 5]);
  const requests = [...details.requests].map(([name, { count, regions }]) => [name, count, regions]);
  assert.deepEqual(requests, [["KvPessimisticLock", 2, 2], ["KvPrewrite", 2, 2], ["KvCommit", 2, 2]]);
  assert.equal(details.reads.requests.get("KvGet")?.count, 1);
  assert.equal(details.reads.cacheHits, 1);
  assert.deepEqual(
    [...details.steps].map(([step, { count }]) => [step, count]).sort(),
    [["begin", 1], ["commit", 1], ["lock", 1], ["timestamp", 3]],
  );
  for (const { busyMs, totalMs, slowest } of details.requests.values()) {
    assert.ok(slowest.ms > 0 && busyMs >= slowest.ms && totalMs >= busyMs);
  }
  const commit = details.steps.get("commit")?.totalMs ?? 0;
  assert.ok(commit >= (details.requests.get("KvPrewrite")?.busyMs ?? Infinity));
  assert.ok((details.steps.get("lock")?.totalMs ?? 0) > 0);
});

test("[TXN-042] [OBS-062] TransactionDetails accumulates attempts, backoffs and encountered locks across retries", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run } = fixture;
  const details = new TransactionDetails();
  let runs = 0;
  await run(client.transaction(async (txn) => {
    if (++runs === 1) await client.transaction((other) => other.put("k", "theirs"));
    txn.put("k", "mine");
  }, { details }));
  assert.deepEqual([details.attempts, details.writtenKeys], [2, 2]);
  assert.equal(details.requests.get("KvPrewrite")?.count, 2);
  assert.equal(details.locks, 0);
  const other = await fixture.open();
  const holder = await run(other.begin({ mode: "pessimistic" }));
  await run(holder.lock(["k"]));
  using _commitDelay = cluster.faults.add({ method: "KvCommit", times: 1 }, fault.delay(1));
  const commitPromise = client.transaction((txn) => txn.put("k", "again"), { details });
  await fixture.clock.advance(300);
  await run(holder.rollback());
  await run(commitPromise);
  assert.equal(details.attempts, 3);
  assert.ok(details.locks >= 1);
  assert.ok((details.waits.get("txnLock")?.count ?? 0) >= 1);
});

test("[TXN-042] TransactionDetails records the wait for a local latch as a step", async () => {
  await using fixture = await startClientFixture({ localLatches: 16 });
  const { client, cluster, run } = fixture;
  const details = new TransactionDetails();
  using _prewriteDelay = cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(40));
  const [firstTxn, secondTxn] = [await run(client.begin({ details })), await run(client.begin({ details }))];
  firstTxn.put("k", "1");
  secondTxn.put("k", "2");
  const commits = Promise.allSettled([firstTxn.commit(), secondTxn.commit()]);
  assert.deepEqual((await run(commits)).map(({ status }) => status), ["fulfilled", "rejected"]);
  const { count = 0, totalMs = 0 } = details.steps.get("latch") ?? {};
  assert.equal(count, 2);
  assert.ok(totalMs >= 40);
});

test("[TXN-042] a details option that is not a TransactionDetails is rejected", async () => {
  await using fixture = await startClientFixture();
  const invalidDetails = {} as unknown as TransactionDetails;
  await assert.rejects(fixture.run(fixture.client.begin({ details: invalidDetails })), TypeError);
});

test("[TXN-041] onMemoryChange reports buffer growth, and its exceptions become warnings", async () => {
  const events: ClientEvent[] = [];
  await using fixture = await startClientFixture({ observe: (event) => events.push(event) });
  const { client, run } = fixture;
  const reported: number[] = [];
  const txn = await run(client.begin({ onMemoryChange: (memoryBytes) => reported.push(memoryBytes) }));
  assert.equal(txn.memoryBytes, 0);
  for (let index = 0; index < 2_000; index++) txn.put(`key-${index}`, "x".repeat(100));
  assert.ok(reported.length >= 2 && reported.length < 200);
  assert.equal(reported.at(-1), txn.memoryBytes);
  assert.ok(txn.memoryBytes >= txn.sizeBytes);
  assert.deepEqual([...reported].sort((a, b) => a - b), reported);
  await run(txn.rollback());
  const throwingTxn = await run(client.begin({
    onMemoryChange: () => {
      throw new Error("no room");
    },
  }));
  throwingTxn.put("k", "v");
  await run(throwingTxn.commit());
  assert.equal(await fixture.valueOf("k"), "v");
  assert.ok(events.some((event) => event.type === "warning" && /onMemoryChange/.test(event.message)));
});

test("[TXN-038] [TXN-017] [OBS-067] [OBS-068] heartbeats and rollbacks carry the transaction's priority, request source and resource group", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({
    mode: "pessimistic",
    priority: "low",
    requestSource: "nightly",
    resourceGroup: "reports",
    resourceGroupTag: bytes("tag"),
  });
  await fixture.run(txn.lock(["a", "z"]));
  await fixture.clock.advance(11_000);
  await fixture.run(txn.rollback());
  for (const name of ["PessimisticLock", "TxnHeartBeat", "PessimisticRollback"] as const) {
    const contexts = fixture.contexts(name);
    assert.ok(contexts.length > 0, name);
    for (const { priority, requestSource, resourceControlContext, resourceGroupTag } of contexts) {
      const group = resourceControlContext?.resourceGroupName;
      assert.deepEqual([priority, requestSource, group, text(resourceGroupTag)], [
        ...[1, "leader_nightly", "reports", "tag"],
      ], name);
    }
  }
  const conflictingTxn = await fixture.beginWithWrites(["b", "y"], {
    commit: "2pc",
    requestSource: "nightly",
    priority: "low",
  });
  await fixture.base.put("y");
  await assert.rejects(fixture.run(conflictingTxn.commit()), { kind: "write-conflict" });
  await fixture.settle();
  const conflictContexts = [...fixture.contexts("Prewrite"), ...fixture.contexts("BatchRollback")]
    .filter(({ requestSource }) => requestSource !== "");
  assert.equal(conflictContexts.length, 3);
  for (const { priority, requestSource } of conflictContexts) {
    assert.deepEqual([priority, requestSource], [1, "leader_nightly"]);
  }
});
