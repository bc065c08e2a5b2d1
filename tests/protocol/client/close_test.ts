// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, type ConnectOptions, TikvError, UndeterminedError } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

interface Fixture extends VirtualCluster {
  /** Reads through a second client. */
  read(key: string): Promise<string | undefined>;
}

async function start(options: ConnectOptions = {}): Promise<Fixture> {
  const base = await startVirtualCluster({ apiVersion: "v2" }, options);
  const other = await base.open();
  return {
    ...base,
    async read(key): Promise<string | undefined> {
      const value = await base.clock.run(other.transaction((txn) => txn.get(key)));
      return value === undefined ? undefined : new TextDecoder().decode(value);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await base[Symbol.asyncDispose]();
      assert.equal(base.clock.pendingTimers, 0);
    },
  };
}

/** Returns the call's value, or the kind of its error. */
async function outcomeOf(work: Promise<unknown>): Promise<unknown> {
  try {
    return await work;
  } catch (error) {
    return TikvError.is(error) ? error.kind : error;
  }
}

test("[KV-003] [REG-054] close() drains in-flight calls of every kind", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  await clock.run(client.raw.put("seen", "1"));
  cluster.faults.add({}, fault.delay(200));
  const snapshot = await clock.run(client.snapshot());
  const inFlightCalls = [
    client.raw.put("raw", "1").then(() => "put"),
    client.raw.get("seen").then((value) => value?.length),
    client.raw.sub("n/", { key: codec.utf8, value: codec.uint64 }).atomic().increment("visits", 2n),
    client.raw.scanKeys({ prefix: "s" }).toArray().then((keys) => keys.length),
    client.transaction(async (txn) => {
      await txn.get("a");
      txn.put("a", "1");
      return "committed";
    }),
    snapshot.get("a"),
    client.pd.stores().then((stores) => stores.length),
  ];
  const outcomes = Promise.all(inFlightCalls.map(outcomeOf));
  await clock.run(client.close());
  assert.deepEqual(await outcomes, ["put", 1, 2n, 1, "committed", undefined, 3]);
  assert.equal(await fixture.read("a"), "1");
});

test("close() rejects new calls immediately while it drains", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  const view = client.with({ timeoutMs: 1_000 });
  cluster.faults.add({ method: "RawPut" }, fault.delay(500));
  const putPromise = client.raw.put("a", "1");
  const closePromise = client.close();
  assert.equal(client.isClosed, true);
  const before = clock.now();
  const errorKinds = await Promise.all([
    client.raw.get("a"),
    view.raw.put("b", "1"),
    client.raw.scan({ prefix: "" }).toArray(),
    client.transaction(() => {}),
    client.begin(),
    client.snapshot(),
    client.pd.timestamp(),
    client.health(),
    client.warmUp(),
  ].map(outcomeOf));
  assert.deepEqual(errorKinds, Array.from(errorKinds, () => "closed"));
  assert.equal(clock.now(), before);
  await clock.run(Promise.all([putPromise, closePromise]));
});

test("a transaction or scan started before close() can send further requests while the client drains", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  await clock.run(client.raw.batchPut([["k/1", "1"], ["k/2", "2"], ["k/3", "3"]]));
  cluster.faults.add({}, fault.delay(100));
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  const manualTxn = (async () => {
    await txn.getForUpdate("a");
    txn.put("a", "by hand");
    await txn.get("b");
    await txn.commit();
  })();
  const scanned: string[] = [];
  const scanPromise = (async () => {
    for await (const key of client.raw.scanKeys({ prefix: "k/" }, { batchSize: 1 })) {
      scanned.push(new TextDecoder().decode(key));
    }
  })();
  await clock.run(Promise.all([client.close(), manualTxn, scanPromise]));
  assert.deepEqual(scanned, ["k/1", "k/2", "k/3"]);
  assert.equal(await fixture.read("a"), "by hand");
});

test("close() waits for a load() with a slow source, and for resolve() of an undetermined commit", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  const dropRule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
  const undeterminedCommit = client.transaction((txn) => txn.put("a", "1"), {
    commit: "1pc",
    timeoutMs: 500,
  });
  const status = undeterminedCommit.then(
    () => assert.fail("expected an undetermined commit"),
    async (error: unknown) => {
      dropRule.remove();
      if (!(error instanceof UndeterminedError)) throw error;
      return (await error.resolve?.())?.state;
    },
  );
  async function* lines(): AsyncGenerator<[string, string]> {
    for (let n = 0; n < 3; n++) {
      await new Promise<void>((resolve) => clock.timer(500, resolve));
      yield [`line/${n}`, "text"];
    }
  }
  const loadPromise = client.raw.load(lines());
  const [, loadResult, resolvedState] = await clock.run(Promise.all([client.close(), loadPromise, status]));
  assert.equal(loadResult.entries, 3);
  assert.equal(resolvedState, "committed");
});

test("close() cancels an update() whose callback never returns", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  const started = Promise.withResolvers<void>();
  const outcome = outcomeOf(
    client.raw.atomic().update("a", () => {
      started.resolve();
      return new Promise<never>(() => {});
    }),
  );
  await clock.run(started.promise);
  const before = clock.now();
  await clock.run(client.close({ timeoutMs: 0 }));
  assert.equal(await outcome, "closed");
  assert.equal(clock.now(), before);
});

test("close() waits for the background commit of secondary keys", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  await cluster.split("m");
  cluster.faults.add({ method: "KvCommit" }, fault.delay(400));
  await clock.run(client.transaction((txn) => {
    txn.put("a", "1");
    txn.put("z", "1");
  }, { commit: "2pc" }));
  await clock.run(client.close());
  cluster.faults.clear();
  const statusChecks = cluster.calls.get("KvCheckTxnStatus") ?? 0;
  assert.equal(await fixture.read("z"), "1");
  // The read encountered no lock.
  assert.equal(cluster.calls.get("KvCheckTxnStatus") ?? 0, statusChecks);
});

for (
  const [name, options, close] of [
    ["timeoutMs", {}, { timeoutMs: 1_000 }],
    ["closeTimeoutMs", { closeTimeoutMs: 1_000 }, undefined],
  ] as const
) {
  test(`close() cancels in-flight calls once ${name} has elapsed`, async () => {
    await using fixture = await start(options);
    const { clock, cluster, client } = fixture;
    await clock.run(client.raw.get("a"));
    cluster.faults.add({ method: ["RawPut", "RawGet"] }, fault.dropRequest());
    const outcomes = Promise.all([client.raw.put("a", "1"), client.raw.get("a")].map(outcomeOf));
    const before = clock.now();
    await clock.run(client.close(close));
    assert.ok(clock.now() - before <= 1_000);
    assert.deepEqual(await outcomes, ["undetermined", "closed"]);
  });
}

test("close({ timeoutMs: 0 }) cancels all calls immediately and completes a pending close()", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  await clock.run(client.raw.get("a"));
  cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
  const outcome = outcomeOf(client.raw.get("a"));
  const before = clock.now();
  const gracefulClose = client.close();
  const immediateClose = client.close({ timeoutMs: 0 });
  await clock.run(Promise.all([gracefulClose, immediateClose]));
  assert.equal(await outcome, "closed");
  assert.equal(clock.now(), before);
  await client.close();
  await client[Symbol.asyncDispose]();
});

test("close() rolls back an idle pessimistic transaction", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(txn.getForUpdate("a"));
  await clock.run(client.close());
  const before = clock.now();
  assert.equal(await fixture.read("a"), undefined);
  assert.equal(clock.now(), before);
  await assert.rejects(clock.run(txn.commit()), /Cannot commit: the transaction was rolled back/);
});

test("close() rejects invalid options", async () => {
  await using fixture = await start();
  const { client } = fixture;
  await assert.rejects(client.close({ timeoutMs: -1 }), RangeError);
  await assert.rejects(client.close({ timeout: 1 } as never), TypeError);
  assert.equal(client.isClosed, false);
});
