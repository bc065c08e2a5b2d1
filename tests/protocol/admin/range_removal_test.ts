// SPDX-License-Identifier: Apache-2.0
// `ranges.delete()` and `ranges.unsafeDestroy()` on an embedded cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { hasKind, rejectsKind } from "../../helpers/error_kind.ts";
import { until } from "../../helpers/until.ts";

const KEYS = ["a", "b", "c", "d", "e", "f"];

async function withCluster(
  work: (client: Client, cluster: Playground) => Promise<void>,
  options: PlaygroundOptions = {},
  clientOptions: ConnectOptions = {},
): Promise<void> {
  await using cluster = await Playground.start({ stores: 3, ...options });
  await using client = await connect(cluster, { dataMode: "txn", ...clientOptions });
  await client.transaction((txn) => KEYS.forEach((key) => txn.put(key, "1")));
  await client.pd.splitRegions(["c", "e"]);
  await work(client, cluster);
}

async function keysOf(client: Client): Promise<string> {
  return (await (await client.snapshot()).scanKeys({}).toArray()).map((key) => utf8Decode(key)).join("");
}

test("[TXN-182] [KV-012] unsafeDestroy() removes data and locks on every store and sends DeleteRange to each region", () =>
  withCluster(async (client, cluster) => {
    const lockHolder = await client.begin({ mode: "pessimistic" });
    await lockHolder.getForUpdate("c");
    const result = await client.ranges.unsafeDestroy({ start: "b", end: "f" });
    assert.deepEqual({ ...result }, { stores: 3, regions: 3 });
    assert.equal(await keysOf(client), "af");
    for await (const lock of client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
    assert.deepEqual(["UnsafeDestroyRange", "KvDeleteRange"].map((name) => cluster.calls.get(name)), [3, 3]);
    await lockHolder.rollback();
  }));

test("[KV-013] [TXN-181] delete() removes a range region by region, and removes nothing with notifyOnly", () =>
  withCluster(async (client, cluster) => {
    const range = { start: "b", end: "d" };
    assert.deepEqual({ ...await client.ranges.delete(range, { notifyOnly: true }) }, { regions: 2 });
    assert.equal(await keysOf(client), "abcdef");
    assert.deepEqual({ ...await client.ranges.delete(range) }, { regions: 2 });
    assert.equal(await keysOf(client), "adef");
    assert.deepEqual({ ...await client.ranges.delete({ start: "d", end: "d" }) }, { regions: 0 });
    assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
  }));

test("[TXN-181] [TXN-182] an unbounded range or invalid option is rejected before any request", async () => {
  for (const options of [{}, { apiVersion: 2 }] as const) {
    await withCluster(async ({ ranges }, cluster) => {
      for (const remove of [ranges.delete, ranges.unsafeDestroy] as const) {
        for (
          const range of [{}, { start: "a" }, { end: "c" }, { prefix: "" }, { prefix: "\u{0}", end: "c" }]
        ) {
          await assert.rejects(remove(range as never), (error) => {
            assert.ok(error instanceof RangeError || error instanceof TypeError, String(error));
            return true;
          });
        }
        await assert.rejects(remove({ prefix: "a" }, { concurrency: 0 }), RangeError);
        await assert.rejects(remove({ prefix: "a" }, { notify: true } as never), TypeError);
        await assert.rejects(remove(undefined as never), TypeError);
      }
      const calls = ["UnsafeDestroyRange", "KvDeleteRange"].map((name) => cluster.calls.get(name));
      assert.deepEqual(calls, [0, 0]);
    }, options);
  }
});

test("[TXN-182] if one store fails, unsafeDestroy() reports it in the error, still calls the other stores, and can be retried", () =>
  withCluster(async (client, cluster) => {
    const range = { start: "b", end: "f" };
    const rule = cluster.faults.add(
      { method: "UnsafeDestroyRange", storeId: 2n },
      fault.requestError("gc worker is too busy"),
    );
    const error = await rejectsKind(client.ranges.unsafeDestroy(range, { concurrency: 1 }), "server");
    assert.match(error.message, /on 1 of 3 stores.*store 2: .*gc worker is too busy/);
    assert.deepEqual(
      [1, 2, 3].map((id) => cluster.calls.get("UnsafeDestroyRange", `store-${id}`)),
      [1, 1, 1],
    );
    assert.equal(cluster.calls.get("KvDeleteRange"), 0);
    rule.remove();
    assert.equal((await client.ranges.unsafeDestroy(range)).stores, 3);
  }));

test("[TXN-182] unsafeDestroy() is undetermined if a store's response is lost or the call is aborted", () =>
  withCluster(async (client, cluster) => {
    const range = { start: "b", end: "f" };
    cluster.faults.add(
      { method: "UnsafeDestroyRange", storeId: 2n, times: 1 },
      fault.resetConnection({ isExecuted: true }),
    );
    await assert.rejects(client.ranges.unsafeDestroy(range), hasKind("undetermined"));
    assert.equal((await client.ranges.unsafeDestroy(range)).stores, 3);
    const controller = new AbortController();
    const rule = cluster.faults.add({ method: "UnsafeDestroyRange", storeId: 2n }, fault.dropRequest());
    const call = client.ranges.unsafeDestroy(range, { signal: controller.signal });
    call.catch(() => {});
    await until(() => rule.hits > 0, "store 2 receives the request");
    controller.abort(new Error("enough"));
    await assert.rejects(call, hasKind("undetermined"));
  }));

test("[TXN-181] delete() retries region errors and fails on other errors", () =>
  withCluster(async (client, cluster) => {
    cluster.faults.add({ method: "KvDeleteRange", times: 2 }, fault.epochNotMatch());
    cluster.faults.add({ method: "KvDeleteRange", skip: 2, times: 1 }, fault.notLeader());
    await client.ranges.delete({ start: "a", end: "f" });
    assert.equal(await keysOf(client), "f");
    cluster.faults.add({ method: "KvDeleteRange" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await assert.rejects(client.ranges.delete({ start: "a", end: "z" }));
    assert.equal(await keysOf(client), "f");
  }));

test("[TXN-181] [TXN-182] range deletion affects only its keyspace and is unsupported in raw mode", () =>
  withCluster(async (client, cluster) => {
    const other = await connect(cluster, { keyspace: "other", dataMode: "txn" });
    await other.transaction((txn) => KEYS.forEach((key) => txn.put(key, "1")));
    await client.ranges.unsafeDestroy({ start: "a", end: "c" });
    await client.ranges.delete({ start: "c", end: "e" });
    assert.deepEqual([await keysOf(client), await keysOf(other)], ["ef", "abcdef"]);
    const raw = await connect(cluster, { dataMode: "raw" });
    await assert.rejects(raw.ranges.unsafeDestroy({ prefix: "a" }), hasKind("unsupported"));
    await assert.rejects(raw.ranges.delete({ prefix: "a" }), hasKind("unsupported"));
    await raw.close();
    await other.close();
  }, { apiVersion: 2, keyspaces: ["other"] }));

test("close() waits for an in-flight range deletion and emits no warning", async () => {
  for (const method of ["delete", "destroy"] as const) {
    const warnings: unknown[] = [];
    await withCluster(
      async (client) => {
        await Promise.all([client.ranges[method]({ prefix: "b" }), client.close()]);
      },
      {},
      { observe: (event) => void (event.type === "warning" && warnings.push(event)) },
    );
    assert.deepEqual(warnings, []);
  }
});

test("a backup record in PD that is empty, corrupt or has no log backup does not block a range deletion", () =>
  withCluster(async (client) => {
    const leaseExpiryTs = `${await client.pd.timestamp() * 2n}`;
    const recordWithoutLog = {
      name: "early",
      startHex: "",
      endHex: "",
      checkpointTs: "0",
      seenTs: "0",
      heldUntilTs: leaseExpiryTs,
    };
    for (
      const [name, value] of Object.entries({
        empty: "",
        damaged: "{",
        early: JSON.stringify(recordWithoutLog),
      })
    ) {
      await client.pd.storage.put(`/tikv-client/backups/${name}`, value);
    }
    await client.ranges.delete({ prefix: "b" });
    assert.equal(await keysOf(client), "acdef");
  }));

test("if PD's meta storage fails, a range deletion proceeds only on UNIMPLEMENTED or with ignoreBackups", () =>
  withCluster(async (client, cluster) => {
    const rule = cluster.faults.add({ method: "Get" }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
    await client.ranges.delete({ prefix: "a" });
    rule.remove();
    cluster.faults.add({ method: "Get" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await assert.rejects(client.ranges.delete({ prefix: "b" }), /backups.*"ignoreBackups"/);
    await client.ranges.delete({ prefix: "c" }, { ignoreBackups: true });
    assert.equal(await keysOf(client), "bdef");
  }));
