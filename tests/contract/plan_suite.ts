// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { Rpc } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";

export function planSuite(backend: Backend): void {
  contract(backend, "[RAW-015] a RawChecksum plan over a range matches checksum()", {
    needs: ["split", "checksum"],
  }, async ({ client, prefix, control }) => {
    await client.raw.sub(prefix).batchPut([["a", "1"], ["b", "2"], ["c", "3"]]);
    await client.warmUp({ ranges: [{ prefix }] });
    await control.split(`${prefix}b`);
    const plan = client.plan(Rpc.rawChecksum, { algorithm: 0 })
      .toRegionsOf({ prefix }, ({ start, end }) => ({ ranges: [{ startKey: start, endKey: end }] }))
      .retryRegionErrors()
      .concurrency(2);
    const sum = await plan.merge(0n, (total, response) => total ^ response.checksum).run();
    assert.equal(sum, (await client.raw.checksum({ prefix })).checksum);
    const responses = await plan.run({ timeoutMs: 60_000 });
    assert.deepEqual(responses.map((response) => response.totalKvs).sort(), [1n, 2n]);
  });

  contract(backend, "a plan groups keys by region", { needs: ["split"] }, async (fixture) => {
    const { client, prefix, control } = fixture;
    const raw = client.raw.sub(prefix);
    await raw.batchPut([["a", "1"], ["m", "2"], ["z", "3"]]);
    await control.split(`${prefix}m`);
    const pairCount = await client.plan(Rpc.rawBatchGet, {})
      .toKeys([`${prefix}a`, `${prefix}z`, `${prefix}m`, `${prefix}a`], (keys) => ({ keys }))
      .retryRegionErrors()
      .merge(0, (count, response) => count + response.pairs.length)
      .run();
    assert.equal(pairCount, 3);
  });

  contract(backend, "a plan fails on a region error unless retryRegionErrors() is set", {
    needs: ["faults"],
  }, async ({ client, prefix, control }) => {
    await client.raw.put(prefix, "v");
    control.fail("RawBatchGet", "epoch-not-match", { times: 1 });
    const plan = client.plan(Rpc.rawBatchGet, {}).toKeys([prefix], (keys) => ({ keys }));
    await assert.rejects(plan.run(), { kind: "region-unavailable" });
    control.fail("RawBatchGet", "epoch-not-match", { times: 1 });
    const [response] = await plan.retryRegionErrors().run();
    assert.equal(response?.pairs.length, 1);
  });

  contract(
    backend,
    "a plan with toStores() sends one request to each store",
    { needs: ["faults"] },
    async ({ client, control }) => {
      const responses = await client.plan(Rpc.getStoreSafeTS, {}).toStores().run();
      assert.equal(responses.length, control.storeIds().length);
    },
  );
}
