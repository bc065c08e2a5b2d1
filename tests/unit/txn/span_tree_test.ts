// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanRecorder } from "../../../cli/commands/trace/span_recorder.ts";
import { begin, openRecording, seed, startTxnFixture } from "../../helpers/txn_fixture.ts";
import { flattenSpans, spanNames } from "../../helpers/span_tree.ts";

test("[OBS-050] [CFG-028] [OBS-075] a transaction's calls, store RPCs and TSO requests nest under its span", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const tracer = new SpanRecorder();
  const client = await openRecording(fixture, { tracer });
  await seed(fixture, client, { a: "1" });
  tracer.roots.length = 0;
  await clock.run(client.txns.run(async (txn) => {
    await txn.get("a");
    await txn.scan({ prefix: "a" }).toArray();
    txn.put("a", "2");
  }, { commit: "2pc" }));
  await clock.advance(100);
  assert.deepEqual(spanNames(tracer.roots), [
    [
      "transaction",
      "Tso",
      ["txn.get", "KvGet"],
      ["txn.scan", "KvScan"],
      ["txn.commit", "KvPrewrite", "Tso", "KvCommit"],
    ],
  ]);
  for (const { name, endedAt, hasFailed } of flattenSpans(tracer.roots)) {
    assert.deepEqual([name, endedAt !== undefined, hasFailed], [name, true, false]);
  }
});

test("[OBS-050] a lock wait timeout marks its spans as failed, and no span contains a key", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const tracer = new SpanRecorder();
  const client = await openRecording(fixture, { tracer });
  const other = await openRecording(fixture);
  const holder = await begin(fixture, other, { mode: "pessimistic" });
  await clock.run(holder.getForUpdate("secret"));
  tracer.roots.length = 0;
  const blockedTxn = client.txns.run((txn) => txn.lock(["secret"], { waitMs: 50 }), { mode: "pessimistic" });
  await assert.rejects(clock.run(blockedTxn), { kind: "lock-wait-timeout" });
  const spans = flattenSpans(tracer.roots);
  const names = spans.map(({ name }) => name);
  assert.ok(names.includes("KvPessimisticLock"), names.join());
  const failedSpans = spans.filter(({ hasFailed }) => hasFailed);
  assert.deepEqual(failedSpans.map(({ name, attributes }) => [name, attributes["error.type"]]), [
    ["transaction", "lock-wait-timeout"],
    ["txn.lock", "lock-wait-timeout"],
  ]);
  assert.ok(!JSON.stringify(tracer.roots).includes("secret"));
  await clock.run(holder.rollback());
});

test("background refreshes create no spans", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const tracer = new SpanRecorder();
  const client = await openRecording(fixture, { tracer, storesRefreshMs: 1_000 });
  await clock.run(client.txns.run((txn) => txn.get("a")));
  await clock.advance(100);
  const spanCount = flattenSpans(tracer.roots).length;
  const events = client.events.length;
  await clock.advance(10_000);
  assert.ok(client.events.slice(events).some((event) => event.type === "rpc"), "a refresh was sent");
  assert.equal(flattenSpans(tracer.roots).length, spanCount);
});
