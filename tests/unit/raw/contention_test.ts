// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const NUMBERS = { key: codec.utf8, value: codec.uint64 };

for (const method of ["increment", "touch"] as const) {
  test(`${method}() succeeds if a concurrent writer changes the key during each backoff`, () =>
    withVirtualCluster(
      async ({ client, clock, open }) => {
        const other = client.raw.atomic().sub("n/", NUMBERS);
        await other.put("a", 0n);
        let [swaps, writes, lastMs] = [0, 0n, 0];
        const contended = await open({
          interceptors: [async (call, next) => {
            const isSwap = call.method === "RawCompareAndSwap";
            if (!isSwap && call.method !== "RawGet") return await next(call);
            // The first swaps lose, which forces a backoff.
            if ((isSwap && ++swaps <= 6) || clock.now() > lastMs) await other.put("a", ++writes);
            const response = await next(call);
            lastMs = clock.now();
            return response;
          }],
          apiVersion: "v1ttl",
        });
        const counters = contended.raw.atomic().sub("n/", NUMBERS);
        await (method === "touch" ? counters.touch("a", 60) : counters.increment("a"));
        assert.ok(swaps > 6);
        assert.equal(await other.get("a"), method === "touch" ? writes : writes + 1n);
      },
      { stores: 1, apiVersion: "v1ttl" },
      { apiVersion: "v1ttl" },
    ));
}

test("touch() succeeds if a concurrent writer changes the key after a lost response", async () => {
  await using cluster = await Playground.start({ apiVersion: "v1ttl" });
  await using other = await connect(cluster, { apiVersion: "v1ttl" });
  await using client = await connect(cluster, {
    apiVersion: "v1ttl",
    interceptors: [(call, next) =>
      next(call).catch(async (error) => {
        await other.raw.atomic().put("a", "changed");
        throw error;
      })],
  });
  await other.raw.atomic().put("a", "first");
  cluster.faults.add({ method: "RawCompareAndSwap", times: 1 }, fault.resetConnection({ isExecuted: true }));
  assert.equal(await client.raw.atomic().touch("a", 60), true);
  assert.deepEqual(await client.raw.get("a"), codec.utf8.encode("changed"));
  assert.ok(Number.isFinite(await client.raw.ttl("a")));
});
