// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { GroupMode, ResourceManager, RunawayAction } from "../../../gen/resource_manager_pb.ts";
import { connect } from "../../../mod.ts";
import type { Pd } from "../../../src/pd/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { unary } from "../../helpers/gen_client.ts";

async function withGroups(
  body: (groups: Pd["resourceGroups"], cluster: Playground) => Promise<void>,
): Promise<void> {
  await using cluster = await Playground.start({ stores: 1 });
  await using client = await connect(cluster);
  await body(client.pd.resourceGroups, cluster);
}

test("[PD-076] delete() returns true if it is retried after a lost response", async () => {
  await withGroups(async (groups, cluster) => {
    await groups.add("reports", { unitsPerSecond: 100 });
    cluster.faults.add(
      { method: "DeleteResourceGroup", times: 1 },
      fault.resetConnection({ isExecuted: true }),
    );
    assert.equal(await groups.delete("reports"), true);
    assert.equal(cluster.calls.get("DeleteResourceGroup"), 2);
  });
});

test("[PD-076] change() preserves unspecified settings and adds no tokens", async () => {
  await withGroups(async (groups, cluster) => {
    const { transport } = cluster.connectOptions();
    const address = "pd-1.playground:2379";
    const { addResourceGroup, getResourceGroup } = ResourceManager.method;
    const group = {
      name: "sql",
      mode: GroupMode.RUMode,
      priority: 3,
      rUSettings: { rU: { tokens: 70, settings: { fillRate: 100n, burstLimit: 900n, maxTokens: 5 } } },
      runawaySettings: { action: RunawayAction.Kill, rule: { execElapsedTimeMs: 60_000n } },
      backgroundSettings: { jobTypes: ["br"], utilizationLimit: 30n },
    };
    await unary(transport, address, addResourceGroup, { group });
    const load = async () =>
      (await unary(transport, address, getResourceGroup, { resourceGroupName: "sql" })).group;
    const before = await load();
    assert.equal(before?.rUSettings?.rU?.tokens, 70);
    await groups.change("sql", {});
    assert.deepEqual(await load(), before);
    await groups.change("sql", { unitsPerSecond: 200, backgroundJobs: ["ddl"] });
    const after = await load();
    const limits = after?.rUSettings?.rU?.settings;
    assert.deepEqual([limits?.fillRate, limits?.burstLimit, limits?.maxTokens], [200n, 900n, 5]);
    assert.deepEqual(after?.runawaySettings, before?.runawaySettings);
    const { jobTypes, utilizationLimit } = after?.backgroundSettings ?? {};
    assert.deepEqual([jobTypes, utilizationLimit], [["ddl"], 30n]);
  });
});

test("[PD-076] resource groups are scoped to a keyspace", async () => {
  const cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["one", "two"] });
  const firstClient = await connect(cluster, { keyspace: "one" });
  const secondClient = await connect(cluster, { keyspace: "two" });
  try {
    assert.equal(await secondClient.pd.resourceGroups.get("reports"), undefined);
    await firstClient.pd.resourceGroups.add("reports", { unitsPerSecond: 100 });
    assert.equal(await secondClient.pd.resourceGroups.get("reports"), undefined);
    const names = async ({ pd }: typeof firstClient) =>
      (await pd.resourceGroups.list()).map(({ name }) => name);
    assert.deepEqual([await names(firstClient), await names(secondClient)], [["default", "reports"], [
      "default",
    ]]);
  } finally {
    await firstClient.close();
    await secondClient.close();
    await cluster.close();
  }
});

test("[PD-076] invalid group names and settings are rejected without an RPC", async () => {
  await withGroups(async (groups, cluster) => {
    const validSettings = { unitsPerSecond: 1 };
    const invalidCalls: readonly [() => Promise<unknown>, typeof RangeError | typeof TypeError][] = [
      [() => groups.add("", validSettings), RangeError],
      [() => groups.add("ä".repeat(17), validSettings), RangeError],
      [() => groups.get(7 as unknown as string), TypeError],
      [() => groups.add("a", {} as typeof validSettings), TypeError],
      [() => groups.add("a", { unitsPerSecond: 0 }), RangeError],
      [() => groups.add("a", { unitsPerSecond: 1.5 }), RangeError],
      [() => groups.add("a", { ...validSettings, burst: "endless" as "unlimited" }), RangeError],
      [() => groups.add("a", { ...validSettings, burst: -1 }), RangeError],
      [() => groups.change("a", { priority: 17 }), RangeError],
      [() => groups.change("a", { backgroundJobs: "br" as unknown as string[] }), TypeError],
      [() => groups.change("a", { rate: 1 } as object), TypeError],
      [() => groups.get("a", { stats: true } as object), TypeError],
      [() => groups.delete("default"), RangeError],
    ];
    for (const [call, type] of invalidCalls) await assert.rejects(call(), type, String(call));
    for (
      const method of ["GetResourceGroup", "AddResourceGroup", "ModifyResourceGroup", "DeleteResourceGroup"]
    ) {
      assert.equal(cluster.calls.get(method), 0, method);
    }
  });
});
