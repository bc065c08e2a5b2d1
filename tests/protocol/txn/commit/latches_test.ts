// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, WriteConflictError } from "../../../../mod.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { type ClientFixture, startClientFixture } from "../client_fixture.ts";

const numbers = { key: codec.utf8, value: codec.uint64 };

async function incrementConcurrently(
  fixture: ClientFixture,
  otherClients: readonly ClientFixture["client"][],
): Promise<bigint> {
  const { clock, run } = fixture;
  const clients = [fixture.client, ...otherClients];
  await run(
    Promise.all(
      Array.from(
        { length: 30 },
        (_, index) =>
          (clients[index % clients.length] ?? fixture.client).transaction(async (txn) => {
            const counter = txn.sub("n/", numbers);
            const current = await counter.get("k") ?? 0n;
            await new Promise<void>((resolve) => clock.timer(5, resolve));
            counter.put("k", current + 1n);
          }, { maxAttempts: Infinity, timeoutMs: 600_000 }),
      ),
    ),
  );
  const snapshot = await run(fixture.client.snapshot());
  return await run(snapshot.sub("n/", numbers).get("k")) ?? 0n;
}

test("[TXN-088] [CFG-025] without localLatches, the store detects write conflicts", async () => {
  await using fixture = await startClientFixture();
  const { client, calls, run } = fixture;
  const txn = await run(client.begin());
  await run(client.transaction((other) => other.put("k", "theirs")));
  txn.put("k", "mine");
  calls.length = 0;
  const error: unknown = await run(txn.commit()).catch((thrown) => thrown);
  assert.ok(error instanceof WriteConflictError && error.reason === "optimistic", String(error));
  assert.ok(calls.some(({ method }) => method === "KvPrewrite"));
});

test("[TXN-088] with localLatches, a conflict within the client is detected without a request", async () => {
  await using fixture = await startClientFixture({ localLatches: 64 });
  const { client, calls, run } = fixture;
  const reported: unknown[] = [];
  const txn = await run(client.begin({ onCommit: (info) => reported.push(info) }));
  await run(client.transaction((other) => other.put("k", "theirs")));
  txn.put("k", "mine");
  calls.length = 0;
  const error: unknown = await run(txn.commit()).catch((thrown) => thrown);
  assert.ok(error instanceof WriteConflictError && error.reason === "local-latch", String(error));
  assert.equal(error.startTs, txn.startTs);
  assert.equal(txn.state, "rolled-back");
  assert.deepEqual(calls, []);
  // The commit never started, so `onCommit` is not called.
  assert.deepEqual(reported, []);
  await run(client.transaction((retryTxn) => retryTxn.put("k", "mine")));
  assert.equal(await fixture.valueOf("k"), "mine");
});

test("[TXN-088] with localLatches, commits of one key queue locally instead of conflicting in the store", async () => {
  await using fixture = await startClientFixture({ localLatches: 64 });
  assert.equal(await incrementConcurrently(fixture, []), 30n);
  const { calls } = fixture;
  // One prewrite per successful commit; attempts that conflict on the latch send none.
  assert.equal(calls.filter(({ method }) => method === "KvPrewrite").length, 30);
});

test("[TXN-088] with localLatches, stores still detect conflicts between clients", async () => {
  await using fixture = await startClientFixture({ localLatches: 64 });
  const otherClients = [await fixture.open({ localLatches: 64 }), await fixture.open()];
  assert.equal(await incrementConcurrently(fixture, otherClients), 30n);
});

test("[TXN-088] a pessimistic transaction bypasses latches", async () => {
  await using fixture = await startClientFixture({ localLatches: 64 });
  const { client, cluster, run } = fixture;
  const latchHolder = await run(client.begin());
  latchHolder.put("a", "1");
  using _delayRule = cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(500));
  const first = assert.rejects(latchHolder.commit(), { kind: "write-conflict" });
  const startedAt = fixture.clock.now();
  // With a latch, this would wait for the commit in flight.
  await run(client.transaction((txn) => txn.put("a", "2"), { mode: "pessimistic" }));
  assert.ok(fixture.clock.now() - startedAt < 400);
  await run(first);
  assert.equal(await fixture.valueOf("a"), "2");
});

test("[TXN-088] an undetermined commit releases its latch", async () => {
  await using fixture = await startClientFixture({ localLatches: 64 });
  const { client, cluster, run } = fixture;
  const dropRule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
  const first = client.transaction((txn) => txn.put("k", "first"), { timeoutMs: 2_000 });
  const rejection = assert.rejects(first, { kind: "undetermined" });
  await run(rejection);
  dropRule.remove();
  await run(client.transaction((txn) => txn.put("k", "second")));
  assert.equal(await fixture.valueOf("k"), "second");
});

test("[TXN-088] close() without a grace period fails a commit that waits for a latch", async () => {
  await using fixture = await startClientFixture();
  const { cluster, run } = fixture;
  const client = await fixture.open({ localLatches: 64 });
  using _delayRule = cluster.faults.add({ method: "KvPrewrite" }, fault.delay(2_000));
  const [firstTxn, secondTxn] = [await run(client.begin()), await run(client.begin())];
  firstTxn.put("k", "1");
  secondTxn.put("k", "2");
  const first = firstTxn.commit().then(() => "committed", (error) => error.kind);
  const queuedCommit = secondTxn.commit().then(() => "committed", (error) => error.kind);
  await fixture.clock.advance(100);
  await run(client.close({ timeoutMs: 0 }));
  assert.equal(await run(queuedCommit), "closed");
  assert.ok(["committed", "undetermined", "closed"].includes(await run(first)));
});
