// SPDX-License-Identifier: Apache-2.0
// GC on PD 8.5 with faults, concurrent collectors and state left by other programs, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { PD } from "../../../gen/pdpb_pb.ts";
import { connect, type Timestamp } from "../../../mod.ts";
import { fault, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { bytes, text, unary } from "../../helpers/gen_client.ts";
import { inVirtualTime, type VirtualTimeFixture } from "../../helpers/virtual_cluster.ts";

const NO_WAIT = { waitMs: 0 };
const SAVED_SAFE_POINT_KEY = "/tidb/store/gcworker/saved_safe_point";

interface Fixture extends VirtualTimeFixture {
  /** Sets a service safe point as another program would. */
  setService(id: string, ts: Timestamp): Promise<unknown>;
}

function withFixture(
  work: (fixture: Fixture) => Promise<void>,
  options: PlaygroundOptions = {},
): Promise<void> {
  return inVirtualTime({ version: "8.5", startMs: Date.UTC(2026, 0, 1), ...options }, (base) => {
    const { transport, pd: [address = ""] } = base.cluster.connectOptions();
    const setService: Fixture["setService"] = (id, safePoint) =>
      unary(transport, address, PD.method.updateServiceGCSafePoint, {
        header: { clusterId: base.cluster.clusterId },
        serviceId: bytes(id),
        TTL: 2n ** 63n - 1n,
        safePoint,
      });
    return work({ ...base, setService });
  });
}

test("[KV-006] reads and commits below the safe point that TiDB saves in etcd fail with snapshot-too-old", () =>
  withFixture(async ({ client, sleep }) => {
    const txn = await client.begin();
    await txn.get("a");
    txn.put("a", "1");
    const snapshot = await client.snapshot();
    await client.pd.storage.put(SAVED_SAFE_POINT_KEY, String(await client.pd.timestamp()));
    await sleep(5_000);
    await assert.rejects(snapshot.get("a"), hasKind("snapshot-too-old"));
    await assert.rejects(txn.commit(), hasKind("snapshot-too-old"));
  }));

test("a malformed saved_safe_point in etcd does not fail reads, and gc() overwrites it", () =>
  withFixture(async ({ client }) => {
    await client.pd.storage.put(SAVED_SAFE_POINT_KEY, "yesterday");
    assert.equal(await (await client.snapshot()).get("a"), undefined);
    const { safePoint } = await client.gc({ keepMs: 0 }, NO_WAIT);
    assert.equal(text(await client.pd.storage.get(SAVED_SAFE_POINT_KEY) ?? bytes("")), String(safePoint));
  }));

test("gc() does not follow a gc_worker safe point that is ahead of its target", () =>
  withFixture(async ({ client, setService, sleep }) => {
    const ts = await client.pd.timestamp();
    await sleep(60_000);
    await setService("gc_worker", await client.pd.timestamp());
    assert.ok((await client.gc({ keepMs: 3_600_000 }, NO_WAIT)).safePoint < ts, "collected recent history");
    assert.equal((await client.gc(ts, NO_WAIT)).safePoint, ts);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, ts);
  }));

test("gc() stops at a GC barrier even if saved_safe_point in etcd is later", () =>
  withFixture(async ({ client }) => {
    await using history = await client.acquireGcBarrier();
    await client.pd.storage.put(SAVED_SAFE_POINT_KEY, String(await client.pd.timestamp()));
    assert.equal((await client.gc({ keepMs: 3_600_000 }, NO_WAIT)).safePoint, history.ts);
  }));

test("concurrent GC runs never leave saved_safe_point below the safe point in PD", () =>
  withFixture(async ({ client, cluster, sleep }) => {
    const [earlierTs, laterTs] = [await client.pd.timestamp(), await client.pd.timestamp()];
    const rule = cluster.faults.add({ method: "Put", times: 1 }, fault.delay(500));
    const slowAdvance = client.pd.safePoints.advanceTxnSafePoint(earlierTs);
    await sleep(100);
    assert.equal(rule.hits, 1);
    await client.pd.safePoints.advanceTxnSafePoint(laterTs);
    await slowAdvance;
    assert.equal((await client.pd.safePoints.state()).txnSafePoint, laterTs);
  }));

test("gc() rewrites saved_safe_point and waits again if the key was overwritten during the wait", () =>
  withFixture(async ({ client, sleep }) => {
    const targetTs = await client.pd.timestamp();
    const run = client.gc(targetTs);
    await sleep(1_000);
    await client.pd.storage.put(SAVED_SAFE_POINT_KEY, "1");
    await sleep(150_000);
    const { txnSafePoint, gcSafePoint } = await client.pd.safePoints.state();
    assert.deepEqual([txnSafePoint, gcSafePoint], [targetTs, 0n]);
    assert.equal((await run).safePoint, targetTs);
  }));

test("a rejected setBarrier() does not remove the existing barrier with the same name", () =>
  withFixture(async ({ client: { pd } }) => {
    const [earlierTs, savedSafePoint, ts] = [
      await pd.timestamp(),
      await pd.timestamp(),
      await pd.timestamp(),
    ];
    await pd.safePoints.setBarrier({ name: "job", ts, ttlMs: Infinity });
    await pd.storage.put(SAVED_SAFE_POINT_KEY, String(savedSafePoint));
    await assert.rejects(
      pd.safePoints.setBarrier({ name: "job", ts: earlierTs, ttlMs: 1_000 }),
      hasKind("snapshot-too-old"),
    );
    assert.deepEqual((await pd.safePoints.state()).barriers, [{ name: "job", ts, ttlMs: Infinity }]);
  }));

test("a hold whose name escapes PD's service safe point prefix still blocks GC", () =>
  withFixture(async ({ client }) => {
    await using history = await client.acquireGcBarrier({ name: "../exports/today" });
    const { safePoint, blocker } = await client.gc(await client.pd.timestamp(), NO_WAIT);
    assert.deepEqual([safePoint, blocker], [history.ts, "../exports/today"], "GC passed the hold");
  }));

test("deleteBarrier() removes a barrier whose path-like name was stored unescaped", () =>
  withFixture(async ({ client: { pd }, setService }) => {
    const ts = await pd.timestamp();
    await setService("/jobs/export", ts);
    await pd.safePoints.setBarrier({ name: "other", ts, ttlMs: Infinity });
    await pd.safePoints.deleteBarrier("/jobs/export");
    await pd.safePoints.deleteBarrier("other/");
    assert.deepEqual((await pd.safePoints.state()).barriers.map(({ name }) => name), ["other"]);
  }));

test("state() computes remaining TTLs from PD's clock, and lists expired barriers separately", () =>
  withFixture(async ({ client: { pd }, cluster }) => {
    const ts = await pd.timestamp();
    await pd.safePoints.setBarrier({ name: "short", ts, ttlMs: 10_000 });
    await pd.safePoints.setBarrier({ name: "long", ts, ttlMs: 100_000 });
    await cluster.jumpTso(60_000);
    const { barriers, expiredBarriers } = await pd.safePoints.state();
    assert.deepEqual(barriers, [{ name: "long", ts, ttlMs: 40_000 }]);
    assert.deepEqual(expiredBarriers, [{ name: "short", ts, ttlMs: 0 }]);
  }));

test("without HTTP access to PD, gc() succeeds and state() warns that it cannot list barriers", () =>
  withFixture(async ({ cluster }) => {
    const { transport, pd, environment } = cluster.connectOptions();
    const warnings: string[] = [];
    await using client = await connect(pd, {
      dataMode: "txn",
      environment,
      transport: new Proxy(transport, {
        get: (target, name) => {
          const value = name === "http" ? undefined : Reflect.get(target, name);
          return typeof value === "function" ? value.bind(target) : value;
        },
      }),
      observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
    });
    await using history = await client.acquireGcBarrier();
    assert.equal((await client.gc(await client.pd.timestamp(), NO_WAIT)).safePoint, history.ts);
    assert.deepEqual(warnings, []);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
    assert.match(warnings.join(), /Cannot list GC barriers/);
  }));

for (const version of ["8.5", "latest"] as const) {
  test(`a read retries the safe point lookup during a PD election until the read times out (${version})`, () =>
    withFixture(async ({ client, cluster, clock, sleep }) => {
      const snapshot = await client.snapshot();
      await snapshot.get("a");
      await sleep(100_000);
      const election = cluster.transferPdLeader(undefined, { electionMs: 35_000 });
      const start = clock.now();
      const longTimeoutRead = snapshot.get("b", { timeoutMs: 60_000 });
      await assert.rejects(snapshot.get("c", { timeoutMs: 20_000 }));
      assert.ok(clock.now() - start > 19_000, `${clock.now() - start}`);
      assert.equal(await longTimeoutRead, undefined);
      await election;
    }, { version, pdMembers: 3 }));
}

test("a read fails immediately if PD denies access to the safe point", () =>
  withFixture(async ({ client, cluster, clock }) => {
    cluster.faults.add({ method: "GetGCSafePoint" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    const start = clock.now();
    await assert.rejects((await client.snapshot()).get("a"), { code: GRPC.PERMISSION_DENIED });
    assert.ok(clock.now() - start < 1_000);
  }));

test("a reader switches to GetGCState after PD is upgraded", () =>
  withFixture(async ({ client, cluster, sleep }) => {
    const unimplementedRule = cluster.faults.add(
      { method: "GetGCState" },
      fault.grpcStatus(GRPC.UNIMPLEMENTED),
    );
    await (await client.snapshot()).get("a");
    unimplementedRule.remove();
    await sleep(61_000);
    cluster.calls.clear();
    await (await client.snapshot()).get("a");
    assert.deepEqual(["GetGCState", "GetGCSafePoint"].map((name) => cluster.calls.get(name)), [1, 0]);
  }, { version: "latest" }));

test("gc() rejects a keyspace with safe point v2 on PD 9 and leaves the shared safe point unchanged", () =>
  withFixture(async ({ client, cluster }) => {
    cluster.createKeyspace("old", { config: { safe_point_version: "v2" } });
    await using keyspaceClient = await connect(cluster, { keyspace: "old" });
    await assert.rejects(keyspaceClient.gc({ keepMs: 0 }, NO_WAIT), hasKind("unsupported"));
    assert.equal((await client.pd.safePoints.state()).txnSafePoint, 0n);
  }, { version: "latest", apiVersion: 2 }));
