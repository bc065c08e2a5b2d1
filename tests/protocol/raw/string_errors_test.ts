// SPDX-License-Identifier: Apache-2.0
// Errors that TiKV returns only as strings. The messages are TiKV's.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const CAUSAL_TS_ERROR = "[src/storage/mod.rs:3472]: Fail to get ts: TSO batch(3000) used up";
const UNDETERMINED_WRITE_ERROR = 'undetermined write result "async write on_applied callback is dropped"';
const API_V2 = { stores: 1, apiVersion: "v2" } as const;

test("raw writes are retried while the store cannot get a causal timestamp from PD", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    const { raw } = client;
    const calls: readonly [method: string, text: string, write: () => Promise<unknown>][] = [
      ["RawPut", CAUSAL_TS_ERROR, () => raw.put("a", "1")],
      ["RawBatchPut", CAUSAL_TS_ERROR, () => raw.batchPut([["b", "1"], ["c", "1"]])],
      ["RawDelete", CAUSAL_TS_ERROR, () => raw.delete("c")],
      ["RawBatchDelete", CAUSAL_TS_ERROR, () => raw.batchDelete(["c", "d"])],
      ["RawDeleteRange", CAUSAL_TS_ERROR, () => raw.deletePrefix("c")],
      [
        "RawCompareAndSwap",
        `"failed to key guard: Error(Other(\\"${CAUSAL_TS_ERROR}\\"))"`,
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
  }, API_V2));

test("a raw write fails as retryable if the store never gets a causal timestamp", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    cluster.faults.add({ method: "RawPut" }, fault.requestError(CAUSAL_TS_ERROR));
    const error = await rejectsKind(client.raw.put("a", "1", { timeoutMs: 5_000 }), "connection", "timeout");
    assert.equal(error.retry, "call");
    assert.match(error.message, /Fail to get ts/);
  }, API_V2));

test("a raw write is undetermined if the store reports an undetermined result or a stale command", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    for (
      const text of [UNDETERMINED_WRITE_ERROR, 'unknown error "[src/storage/mod.rs:2484]: stale command"']
    ) {
      cluster.faults.add({ method: "RawPut", times: 1 }, fault.requestError(text, { isExecuted: true }));
      await rejectsKind(client.raw.atomic().put("a", "1"), "undetermined");
    }
    assert.deepEqual(await client.raw.get("a"), utf8Encode("1"));
  }, API_V2));

test("a raw write stays undetermined if its response is lost and the retry fails", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    cluster.faults.add({ method: "RawPut", times: 1 }, fault.resetConnection({ isExecuted: true }));
    cluster.faults.add({ method: "RawPut" }, fault.requestError("unknown error"));
    await rejectsKind(client.raw.put("a", "1"), "undetermined");
  }, API_V2));

test("a read that times out inside the store is retried", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    await client.raw.put("a", "1");
    const text = "timeout after 1.999183s";
    cluster.faults.add({ method: "RawGet", times: 1 }, fault.requestError(text));
    assert.deepEqual(await client.raw.get("a"), utf8Encode("1"));
    cluster.faults.add(
      { method: "RawBatchGet", times: 1 },
      fault.requestError("Error(Kv(Error(Timeout(1.9s))))"),
    );
    assert.equal((await client.raw.batchGet(["a", "b"])).size, 1);
  }, API_V2));

test("a coprocessor plugin's error string is not classified as a TiKV error", () =>
  withVirtualCluster(async ({ client, cluster }) => {
    cluster.faults.add({ method: "RawCoprocessor" }, fault.requestError("timeout after 3 rows"));
    const request = { version: "*", ranges: [{}], data: new Uint8Array() };
    await rejectsKind(client.raw.coprocessor("count", request), "server");
  }, API_V2));
