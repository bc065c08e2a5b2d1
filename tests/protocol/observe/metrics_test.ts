// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, connect, type MeterLike } from "../../../mod.ts";
import { createMetrics } from "../../../src/metrics/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";

test("[OBS-003] [OBS-006] [OBS-009] [OBS-010] [OBS-011] clients that share a metrics registry aggregate their requests and region errors", async () => {
  await using cluster = await Playground.start();
  const metrics = createMetrics();
  const [client, secondClient] = [
    await connect(cluster, { observe: metrics.observe }),
    await connect(cluster, { observe: metrics.observe }),
  ];
  await client.transaction((txn) => txn.put("k", "1"));
  await client.pd.http("GET", "/pd/api/v1/members");
  using _epochFault = cluster.faults.add({ method: "KvGet", times: 1 }, fault.epochNotMatch());
  assert.equal(await (await secondClient.snapshot()).has("k"), true);
  await client.close();
  await secondClient.close();
  const text = metrics.text();
  for (
    const sample of [
      /^tikv_client_go_txn_cmd_duration_seconds_count\{type="commit",scope="general"\} 1$/m,
      /^tikv_client_go_request_seconds_count\{type="Get",store=".+",stale_read="false",scope="general"\} 2$/m,
      /^tikv_client_go_region_err_total\{type="epoch_not_match",store=".+"\} 1$/m,
      /^tikv_client_go_region_cache_operations_total\{type="invalidate_region_from_cache",result="ok"\} 1$/m,
      /^tikv_client_go_load_region_cache_seconds_count\{type="get_region_when_miss"\} \d+$/m,
      /^pd_client_request_handle_requests_duration_seconds_count\{type="Get(Store|AllStores)"\} \d+$/m,
    ]
  ) assert.match(text, sample);
  assert.doesNotMatch(text, /^tikv_client_go_request_seconds.*type="GET /m);
});

test("a call event includes the duration and error kind, and transaction() emits a separate event for its commit", async () => {
  await using cluster = await Playground.start();
  const calls: string[] = [];
  const observe = (event: ClientEvent): void => {
    if (event.type !== "call") return;
    assert.ok(event.durationMs >= 0);
    calls.push(event.error === undefined ? event.operation : `${event.operation}: ${event.error}`);
  };
  const client = await connect(cluster, { observe });
  await client.transaction(async (txn) => {
    await txn.get("k");
    txn.put("k", "1");
  });
  await assert.rejects(client.transaction(() => Promise.reject(new Error("mine"))));
  await assert.rejects(client.transaction((txn) => txn.insert("k", "2")), { kind: "key-exists" });
  await client.close();
  assert.deepEqual(calls, [
    "txn.get",
    "txn.commit",
    "transaction",
    "transaction: other",
    "txn.commit: key-exists",
    "transaction: key-exists",
  ]);
});

test("[OBS-001] an OpenTelemetry meter records call durations under the semantic convention names", async () => {
  await using cluster = await Playground.start();
  const records: [string, number, Record<string, unknown> | undefined][] = [];
  const meter: MeterLike = {
    createHistogram: (name, options) => {
      if (name.endsWith("duration")) assert.equal(options?.unit, "s");
      return { record: (value, attributes) => records.push([name, value, attributes]) };
    },
    createCounter: (name) => ({ add: (value, attributes) => records.push([name, value, attributes]) }),
  };
  const client = await connect(cluster, { meter });
  await client.transaction((txn) => txn.put("k", "1"));
  await client.close();
  const commits = records.filter(([name, , attributes]) => {
    return name === "db.client.operation.duration" && attributes?.["db.operation.name"] === "txn.commit";
  });
  assert.deepEqual(commits.map(([, , attributes]) => attributes), [
    { "db.system.name": "tikv", "db.operation.name": "txn.commit" },
  ]);
  assert.ok(records.some(([name]) => name === "tikv.client.request.duration"));
  await assert.rejects(connect(cluster, { meter: {} as MeterLike }), /createHistogram/);
});
