// SPDX-License-Identifier: Apache-2.0
// Errors that TiKV returns only as strings. The messages are TiKV's.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const NO_TS = "[src/storage/mod.rs:3472]: Fail to get ts: TSO batch(3000) used up";
const LOST = 'undetermined write result "async write on_applied callback is dropped"';

async function withClient(
  body: (client: Client, cluster: Playground, clock: ManualClock) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const cluster = await clock.run(Playground.start({ apiVersion: "v2", environment }));
  const client = await clock.run(connect(cluster));
  await clock.run(body(client, cluster, clock));
  await clock.run(client.close());
  await clock.run(cluster.close());
}

test("raw writes are retried while the store cannot get a causal timestamp from PD", async () => {
  await withClient(async (client, cluster) => {
    const { raw } = client;
    const calls: readonly [method: string, text: string, write: () => Promise<unknown>][] = [
      ["RawPut", NO_TS, () => raw.put("a", "1")],
      ["RawBatchPut", NO_TS, () => raw.batchPut([["b", "1"], ["c", "1"]])],
      ["RawDelete", NO_TS, () => raw.delete("c")],
      ["RawBatchDelete", NO_TS, () => raw.batchDelete(["c", "d"])],
      ["RawDeleteRange", NO_TS, () => raw.deletePrefix("c")],
      [
        "RawCompareAndSwap",
        `"failed to key guard: Error(Other(\\"${NO_TS}\\"))"`,
        () => raw.atomic().putIfAbsent("e", "1"),
      ],
    ];
    for (const [method, text, write] of calls) {
      cluster.calls.clear();
      cluster.faults.add({ method, times: 3 }, fault.requestError(text));
      await write();
      assert.equal(cluster.calls.get(method), 4, method);
    }
    const keys = await raw.scanKeys({}).toArray();
    assert.deepEqual(keys, ["a", "b", "e"].map(utf8Encode));
  });
});

test("a raw write fails as retryable if the store never gets a causal timestamp", async () => {
  await withClient(async (client, cluster) => {
    cluster.faults.add({ method: "RawPut" }, fault.requestError(NO_TS));
    const error = await rejectsKind(client.raw.put("a", "1", { timeoutMs: 5_000 }), "connection", "timeout");
    assert.equal(error.retry, "call");
    assert.match(error.message, /Fail to get ts/);
  });
});

test("a raw write is undetermined if the store reports an undetermined result or a stale command", async () => {
  await withClient(async (client, cluster) => {
    for (const text of [LOST, 'unknown error "[src/storage/mod.rs:2484]: stale command"']) {
      cluster.faults.add({ method: "RawPut", times: 1 }, fault.requestError(text, { isExecuted: true }));
      await rejectsKind(client.raw.atomic().put("a", "1"), "undetermined");
    }
    assert.deepEqual(await client.raw.get("a"), utf8Encode("1"));
  });
});

test("a raw write stays undetermined if its response is lost and the retry fails", async () => {
  await withClient(async (client, cluster) => {
    cluster.faults.add({ method: "RawPut", times: 1 }, fault.cutStream({ isExecuted: true }));
    cluster.faults.add({ method: "RawPut" }, fault.requestError("unknown error"));
    await rejectsKind(client.raw.put("a", "1"), "undetermined");
  });
});

test("a read that times out inside the store is retried", async () => {
  await withClient(async (client, cluster) => {
    await client.raw.put("a", "1");
    const text = "timeout after 1.999183s";
    cluster.faults.add({ method: "RawGet", times: 1 }, fault.requestError(text));
    assert.deepEqual(await client.raw.get("a"), utf8Encode("1"));
    cluster.faults.add(
      { method: "RawBatchGet", times: 1 },
      fault.requestError("Error(Kv(Error(Timeout(1.9s))))"),
    );
    assert.equal((await client.raw.batchGet(["a", "b"])).size, 1);
  });
});

test("a coprocessor plugin's error string is not classified as a TiKV error", async () => {
  await withClient(async (client, cluster) => {
    cluster.faults.add({ method: "RawCoprocessor" }, fault.requestError("timeout after 3 rows"));
    const request = { version: "*", ranges: [{}], data: new Uint8Array() };
    await rejectsKind(client.raw.coprocessor("count", request), "server");
  });
});
