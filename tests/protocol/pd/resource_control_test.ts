// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { ContextSchema } from "../../../gen/kvrpcpb_pb.ts";
import { MetaStorage } from "../../../gen/meta_storagepb_pb.ts";
import { ConsumptionSchema } from "../../../gen/resource_manager_pb.ts";
import { type Client, type ClientOptions, connect, TransactionDetails } from "../../../mod.ts";
import type { Operation } from "../../../src/async/operation/operation.ts";
import { GroupController } from "../../../src/pd/resource_control/group_controller.ts";
import { DEFAULT_WEIGHTS } from "../../../src/pd/resource_control/request_units.ts";
import type { ResourceGroupsController } from "../../../src/pd/resource_control/resource_groups_controller.ts";
import { withResourceControl } from "../../../src/plan/resource_group.ts";
import type { Region } from "../../../src/region/cache/region.ts";
import type { RegionRequest } from "../../../src/region/request.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { resolveSettings } from "../../../src/config/settings.ts";
import type { Version2Weights } from "../../../src/config/client_options.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import { encodeFields } from "../../../src/rpc/commands/context.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { unary } from "../../helpers/gen_client.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

interface Fixture {
  readonly client: Client;
  readonly cluster: Playground;
  readonly clock: ManualClock;
}

/** Runs `body` in virtual time, on a cluster with the resource group "slow" (100 RU/s). */
async function withResourceGroup(
  options: ClientOptions,
  body: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 1, clock });
  const admin = await clock.run(connect(cluster));
  await clock.run(admin.pd.resourceGroups.add("slow", { unitsPerSecond: 100 }));
  const client = await clock.run(connect(cluster, { resourceControl: true, ...options }));
  try {
    await body({ client, cluster, clock });
  } finally {
    await clock.run(client.close());
    await clock.run(admin.close());
    await clock.run(cluster.close());
    assert.equal(clock.pendingTimers, 0);
  }
}

/** Sends sequential 1 KiB writes of 2.7 RU each and returns the elapsed virtual time. */
async function putMany({ client, clock }: Fixture, count: number): Promise<number> {
  const value = new Uint8Array(1_020);
  const startedAt = clock.now();
  for (let i = 0; i < count; i++) {
    await clock.run(client.raw.put(String(1_000 + i), value, { timeoutMs: 600_000 }));
  }
  return clock.now() - startedAt;
}

test("[RC-005] [RC-009] [RC-010] a group that has exhausted its tokens is throttled to its fill rate", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async (fixture) => {
    const elapsedMs = await putMany(fixture, 1_000);
    // 2,700 RU at 100 RU/s; the first second's tokens are available immediately.
    assert.ok(elapsedMs > 15_000 && elapsedMs < 35_000, `${elapsedMs} ms`);
  });
});

test("[RC-001] [KV-018] requests without a resource group are not throttled and acquire no tokens", async () => {
  await withResourceGroup({}, async (fixture) => {
    assert.equal(await putMany(fixture, 500), 0);
    assert.equal(fixture.cluster.calls.get("AcquireTokenBuckets"), 0);
  });
});

test("[RC-003] [RC-004] [RC-006] raw reads and writes are reported to PD as the group's consumption", async () => {
  await withResourceGroup({}, async ({ client, clock }) => {
    const raw = client.raw.with({ resourceGroup: "slow" });
    await clock.run(raw.put("key", new Uint8Array(1_021)));
    await clock.run(raw.get("key"));
    await clock.advance(30_000);
    const group = await clock.run(client.pd.resourceGroups.get("slow", { consumption: true }));
    const { readUnits, writeUnits, ...counts } = group?.consumption ?? assert.fail("no consumption");
    const otherUnits = { otherZoneBytes: 0, version2Units: 0 };
    assert.deepEqual(counts, {
      readBytes: 1_021,
      writeBytes: 1_024,
      cpuMs: 0,
      reads: 1,
      writes: 1,
      ...otherUnits,
    });
    // Write: 1 base + 0.7 per batch + 1 per KiB. Read: 1/8 base + 0.7 * 1/2 per batch + 1 per 64 KiB.
    assert.equal(writeUnits.toFixed(6), "2.700000");
    assert.equal(readUnits.toFixed(6), (0.475 + 1_021 / 65_536).toFixed(6));
  });
});

test("[RC-006] [RC-013] RU weights are loaded from PD's controller config", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async ({ client, cluster, clock }) => {
    const config = { "request-unit": { "write-base-cost": 10, "write-per-batch-base-cost": 0 } };
    const { put } = MetaStorage.method;
    const key = new TextEncoder().encode("resource_group/controller");
    const value = new TextEncoder().encode(JSON.stringify(config));
    const { transport } = cluster.connectOptions();
    await clock.run(unary(transport, "pd-1.playground:2379", put, { key, value }));
    await clock.run(client.raw.delete(""));
    await clock.advance(30_000);
    const group = await clock.run(client.pd.resourceGroups.get("slow", { consumption: true }));
    assert.equal(group?.consumption?.writeUnits, 10);
  });
});

test("[RC-003] [RC-006] [REG-052] cross-zone request and response bytes are reported to PD", async () => {
  await withResourceGroup({ resourceGroup: "slow", zone: "a" }, async ({ client, cluster, clock }) => {
    const [first] = cluster.stores();
    cluster.labelStore(first?.id ?? 0n, { zone: "b" });
    await clock.run(client.raw.put("key", new Uint8Array(997)));
    await clock.run(client.raw.get("key"));
    await clock.advance(30_000);
    const group = await clock.run(client.pd.resourceGroups.get("slow", { consumption: true }));
    const bytes = group?.consumption?.otherZoneBytes ?? 0;
    // The value crossed zones twice, and there are no other replicas.
    assert.ok(bytes > 2_000 && bytes < 2_500, `${bytes}`);
  });
});

test("[RPC-026] [RC-007] [CFG-019] RU v2 is computed from the stores' counters and reported to PD", async () => {
  const version2 = { scale: 10, key: 1, write: 0, writeByte: 0 };
  await withResourceGroup({ resourceControl: { version2 } }, async ({ client, cluster, clock }) => {
    const details = new TransactionDetails();
    const options = { resourceGroup: "slow", details };
    await clock.run(client.transaction(async (txn) => {
      await txn.get("a");
      txn.put("a", "1");
    }, options));
    assert.equal(details.reads.units.version2, 10);
    assert.equal(details.units.version2, 0);
    await clock.advance(30_000);
    const { resourceGroups } = client.pd;
    const group = await clock.run(resourceGroups.get("slow", { consumption: true }));
    assert.equal(group?.consumption?.version2Units, 10);

    assert.equal(await clock.run(resourceGroups.unitVersion()), 1);
    const config = { "ru-version-policy": { default: 2, overrides: { 7: 1 } } };
    const { put } = MetaStorage.method;
    const key = new TextEncoder().encode("resource_group/controller");
    const value = new TextEncoder().encode(JSON.stringify(config));
    await clock.run(unary(cluster.connectOptions().transport, "pd-1.playground:2379", put, { key, value }));
    assert.equal(await clock.run(resourceGroups.unitVersion()), 2);
  });
  await assert.rejects(
    connect(await closedAddress(), { resourceControl: { version2: { key: -1 } } }),
    RangeError,
  );
});

test("[RC-007] RU v2 costs of a read and a write match client-go's default weights", async () => {
  await withResourceGroup({}, async ({ client, clock }) => {
    const details = new TransactionDetails();
    await clock.run(client.transaction(async (txn) => {
      await txn.get("a");
      txn.put("a", new Uint8Array(1_000));
    }, { resourceGroup: "slow", details }));
    assert.equal(details.reads.units.version2.toFixed(6), (2.1 * 0.01416829).toFixed(6));
    // One request, plus a Raft log entry slightly larger than the value.
    const bytes = (details.units.version2 / 2.1 - 0.09642181) / 0.000061;
    assert.ok(bytes > 1_000 && bytes < 1_200, `${bytes}`);
  });
});

test("[RC-016] report() adds external consumption to a group", async () => {
  await withResourceGroup({}, async ({ client, clock }) => {
    const { resourceGroups } = client.pd;
    await clock.run(resourceGroups.report("slow", { readUnits: 5, cpuMs: 2.5 }));
    await clock.run(resourceGroups.report("slow", { readUnits: 1, version2Units: 3, otherZoneBytes: 10 }));
    const group = await clock.run(resourceGroups.get("slow", { consumption: true }));
    const { readUnits, cpuMs, version2Units, otherZoneBytes } = group?.consumption ?? assert.fail("none");
    assert.deepEqual([readUnits, cpuMs, version2Units, otherZoneBytes], [6, 2.5, 3, 10]);
    await rejectsKind(clock.run(resourceGroups.report("missing", { readUnits: 1 })), "misuse");
    await assert.rejects(clock.run(resourceGroups.report("slow", { readUnits: -1 })), RangeError);
    await assert.rejects(clock.run(resourceGroups.report("slow", { units: 1 } as object)), TypeError);
  });
});

test("[RC-015] the penalty in a request is the group's consumption on other stores since its last request to that store", async () => {
  const clock = new ManualClock();
  const group = {
    name: "g",
    unitsPerSecond: 1,
    burst: "unlimited",
    priority: 8,
    backgroundJobs: [],
  } as const;
  const groupController = new GroupController(group, { clock, onLow: () => {} });
  const penalties: [bigint, number | undefined][] = [];
  const sender = withResourceControl({
    request: () => assert.fail("unexpected request()"),
    send: (region, { penalty }) => {
      const consumption = penalty === undefined ? undefined : fromBinary(ConsumptionSchema, penalty);
      penalties.push([region.leader.storeId, consumption?.writeBytes]);
      return Promise.resolve({} as never);
    },
  }, {
    find: () => groupController,
    load: () => Promise.resolve(groupController),
    isExempt: () => false,
    weights: DEFAULT_WEIGHTS,
  } as unknown as ResourceGroupsController, {
    ruV2Weights: resolveSettings({ resourceControl: { version2: {} } }).resourceControl as Version2Weights,
  });
  const operation = { environment: { clock } } as unknown as Operation;
  const put = async (storeId: bigint): Promise<void> => {
    const region = { peers: [], leader: { storeId, store: { labels: new Map() } } } as unknown as Region;
    const request = { command: COMMANDS.RawPut, body: { key: new Uint8Array(1), value: new Uint8Array(9) } };
    const options = { context: { resourceGroup: "g" } };
    await sender.send(
      region,
      { ...request, options } as unknown as RegionRequest<unknown, unknown>,
      operation,
    );
  };
  for (const storeId of [1n, 2n, 1n, 1n, 2n]) await put(storeId);
  // The first request to a store has no penalty, and a store's own consumption is excluded.
  assert.deepEqual(penalties, [[1n, undefined], [2n, undefined], [1n, 10], [1n, undefined], [2n, 20]]);

  const fields = {
    resourceGroup: "g",
    resourceGroupPenalty: toBinary(ConsumptionSchema, create(ConsumptionSchema, { wRU: 3 })),
  };
  const { resourceControlContext: sent } = fromBinary(ContextSchema, encodeFields(fields));
  assert.equal(sent?.penalty?.wRU, 3);
});

test("[OBS-063] [RC-005] TransactionDetails records the RU consumed and the time spent waiting for tokens", async () => {
  await withResourceGroup({}, async ({ client, clock }) => {
    const details = new TransactionDetails();
    const options = { resourceGroup: "slow", details, timeoutMs: 600_000 };
    for (let i = 0; i < 100; i++) {
      await clock.run(client.transaction(async (txn) => {
        await txn.get("a");
        txn.put("a", new Uint8Array(10_000));
      }, options));
    }
    const { units, reads } = details;
    // Each write costs 1.7 RU plus about 10 RU for its 10 kB.
    assert.ok(units.write > 1_100 && units.write < 1_300, `${units.write}`);
    assert.ok(reads.units.read > 47.5 && reads.units.read < 80, `${reads.units.read}`);
    assert.ok(units.waitMs + reads.units.waitMs > 1_000, `${units.waitMs} ms`);
    assert.deepEqual(JSON.parse(JSON.stringify(details)).units, units);
  });
});

test("[RC-012] [RC-017] an unknown resource group fails with misuse", async () => {
  await withResourceGroup({ dataMode: "mixed" }, async ({ client, clock }) => {
    const raw = client.raw.with({ resourceGroup: "missing" });
    await rejectsKind(clock.run(raw.put("a", "1")), "misuse");
    await rejectsKind(
      clock.run(client.transaction((txn) => txn.put("a", "1"), { resourceGroup: "missing" })),
      "misuse",
    );
  });
});

test("[RC-009] [RC-017] a call that cannot get tokens before its deadline fails immediately and is not sent", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async (fixture) => {
    const { client, cluster, clock } = fixture;
    await putMany(fixture, 500);
    // This write costs more tokens than the group's bucket refills in two seconds.
    await clock.run(client.raw.put("large", new Uint8Array(1_000_000), { timeoutMs: 600_000 }));
    const [before, writes] = [clock.now(), cluster.calls.get("RawPut")];
    await rejectsKind(clock.run(client.raw.put("small", "1", { timeoutMs: 1_000 })), "overloaded");
    assert.deepEqual([clock.now(), cluster.calls.get("RawPut")], [before, writes]);
  });
});

test("[RC-011] a group keeps its fill rate while AcquireTokenBuckets times out", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async (fixture) => {
    await putMany(fixture, 10);
    const rule = fixture.cluster.faults.add({ method: "AcquireTokenBuckets" }, fault.dropRequest());
    const elapsedMs = await putMany(fixture, 1_000);
    assert.ok(elapsedMs > 15_000 && elapsedMs < 45_000, `${elapsedMs} ms`);
    assert.ok(rule.hits > 0);
  });
});

test("[RC-002] [RC-014] background jobs and internal requests are neither throttled nor charged", async () => {
  await withResourceGroup({}, async ({ client, cluster, clock }) => {
    await clock.run(client.pd.resourceGroups.change("default", { backgroundJobs: ["report"] }));
    const startedAt = clock.now();
    for (let i = 0; i < 50; i++) {
      const requestSource = i % 2 === 0 ? "external_report" : "internal_others";
      const options = { resourceGroup: "slow", requestSource };
      await clock.run(client.transaction((txn) => txn.put("a", new Uint8Array(100_000)), options));
    }
    assert.equal(clock.now(), startedAt);
    await clock.advance(30_000);
    const group = await clock.run(client.pd.resourceGroups.get("slow", { consumption: true }));
    assert.equal(group?.consumption?.writes, 0);
    assert.ok(cluster.calls.get("KvPrewrite") >= 50);
  });
});

test("[RC-005] a request that waits for tokens is cancelled by its signal or by close()", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async (fixture) => {
    const { client, clock } = fixture;
    await putMany(fixture, 500);
    await clock.run(client.raw.put("large", new Uint8Array(1_000_000), { timeoutMs: 600_000 }));
    const controller = new AbortController();
    const reason = new Error("enough");
    const call = { timeoutMs: 600_000 };
    const aborted = client.raw.put("a", "1", { ...call, signal: controller.signal }).catch((error) => error);
    const closed = client.raw.put("b", "1", call).catch((error) => error);
    await clock.advance(1_000);
    controller.abort(reason);
    assert.equal(await clock.run(aborted), reason);
    await clock.run(client.close({ timeoutMs: 1 }));
    assert.equal((await clock.run(closed)).kind, "closed");
  });
});

test("[RC-012] [RC-013] a running client picks up changed RU weights and the deletion of its group", async () => {
  await withResourceGroup({ resourceGroup: "slow" }, async (fixture) => {
    const { client, cluster, clock } = fixture;
    await putMany(fixture, 1);
    const { put } = MetaStorage.method;
    const key = new TextEncoder().encode("resource_group/controller");
    const value = new TextEncoder().encode(JSON.stringify({ "request-unit": { "write-cost-per-byte": 0 } }));
    const { transport } = cluster.connectOptions();
    await clock.run(unary(transport, "pd-1.playground:2379", put, { key, value }));
    await clock.advance(60_000);
    const { resourceGroups } = client.pd;
    const before = await clock.run(resourceGroups.get("slow", { consumption: true }));
    await putMany(fixture, 1);
    await clock.advance(60_000);
    const after = await clock.run(resourceGroups.get("slow", { consumption: true }));
    const units = (after?.consumption?.writeUnits ?? 0) - (before?.consumption?.writeUnits ?? 0);
    assert.equal(units.toFixed(6), "1.700000");
    await clock.run(resourceGroups.delete("slow"));
    await clock.advance(60_000);
    await rejectsKind(clock.run(client.raw.put("a", "1")), "misuse");
  });
});

test("[RC-015] requests carry the priority of their group", () => {
  const fields = { resourceGroup: "slow", resourceGroupPriority: 16 };
  const { resourceControlContext: sent } = fromBinary(ContextSchema, encodeFields(fields));
  assert.deepEqual([sent?.resourceGroupName, sent?.overridePriority], ["slow", 16n]);
});
