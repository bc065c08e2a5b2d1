// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Client,
  codec,
  connect,
  type ConnectOptions,
  TikvError,
  UndeterminedError,
} from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

interface Scene extends AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  /** Reads through a second client. */
  read(key: string): Promise<string | undefined>;
}

async function scene(options: ConnectOptions = {}): Promise<Scene> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 3, clock, seed: 1, apiVersion: "v2" });
  const client = await clock.run(connect(cluster, options));
  const other = await clock.run(connect(cluster));
  return {
    clock,
    cluster,
    client,
    async read(key): Promise<string | undefined> {
      const value = await clock.run(other.transaction((txn) => txn.get(key)));
      return value === undefined ? undefined : new TextDecoder().decode(value);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await clock.run(Promise.all([client.close(), other.close()]));
      await cluster.close();
      assert.equal(clock.pendingTimers, 0);
    },
  };
}

/** Returns the call's value, or the kind of its error. */
async function endOf(work: Promise<unknown>): Promise<unknown> {
  try {
    return await work;
  } catch (error) {
    return TikvError.is(error) ? error.kind : error;
  }
}

test("[KV-003] [REG-054] close() drains in-flight calls of every kind", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  await clock.run(client.raw.put("seen", "1"));
  cluster.faults.add({}, fault.delay(200));
  const snapshot = await clock.run(client.snapshot());
  const running = [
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
  const ends = Promise.all(running.map(endOf));
  await clock.run(client.close());
  assert.deepEqual(await ends, ["put", 1, 2n, 1, "committed", undefined, 3]);
  assert.equal(await world.read("a"), "1");
});

test("close() rejects new calls immediately while it drains", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  const view = client.with({ timeoutMs: 1_000 });
  cluster.faults.add({ method: "RawPut" }, fault.delay(500));
  const writing = client.raw.put("a", "1");
  const closing = client.close();
  assert.equal(client.isClosed, true);
  const before = clock.now();
  const refused = await Promise.all([
    client.raw.get("a"),
    view.raw.put("b", "1"),
    client.raw.scan({ prefix: "" }).toArray(),
    client.transaction(() => {}),
    client.begin(),
    client.snapshot(),
    client.pd.timestamp(),
    client.health(),
    client.warmUp(),
  ].map(endOf));
  assert.deepEqual(refused, Array.from(refused, () => "closed"));
  assert.equal(clock.now(), before);
  await clock.run(Promise.all([writing, closing]));
});

test("a transaction or scan started before close() can send further requests while the client drains", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  await clock.run(client.raw.batchPut([["k/1", "1"], ["k/2", "2"], ["k/3", "3"]]));
  cluster.faults.add({}, fault.delay(100));
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  const byHand = (async () => {
    await txn.getForUpdate("a");
    txn.put("a", "by hand");
    await txn.get("b");
    await txn.commit();
  })();
  const scanned: string[] = [];
  const scanning = (async () => {
    for await (const key of client.raw.scanKeys({ prefix: "k/" }, { batchSize: 1 })) {
      scanned.push(new TextDecoder().decode(key));
    }
  })();
  await clock.run(Promise.all([client.close(), byHand, scanning]));
  assert.deepEqual(scanned, ["k/1", "k/2", "k/3"]);
  assert.equal(await world.read("a"), "by hand");
});

test("close() waits for a load() with a slow source, and for resolve() of an undetermined commit", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  const lost = cluster.faults.add({ method: "KvPrewrite" }, fault.dropReply());
  const unsure = client.transaction((txn) => txn.put("a", "1"), { commit: "1pc", timeoutMs: 500 });
  const fate = unsure.then(() => assert.fail("expected an undetermined commit"), async (error: unknown) => {
    lost.remove();
    if (!(error instanceof UndeterminedError)) throw error;
    return (await error.resolve?.())?.state;
  });
  async function* lines(): AsyncGenerator<[string, string]> {
    for (let n = 0; n < 3; n++) {
      await new Promise<void>((resolve) => clock.timer(500, resolve));
      yield [`line/${n}`, "text"];
    }
  }
  const loading = client.raw.load(lines());
  const [, loaded, found] = await clock.run(Promise.all([client.close(), loading, fate]));
  assert.equal(loaded.entries, 3);
  assert.equal(found, "committed");
});

test("close() cancels an update() whose callback never returns", async () => {
  await using world = await scene();
  const { clock, client } = world;
  const started = Promise.withResolvers<void>();
  const end = endOf(
    client.raw.atomic().update("a", () => {
      started.resolve();
      return new Promise<never>(() => {});
    }),
  );
  await clock.run(started.promise);
  const before = clock.now();
  await clock.run(client.close({ timeoutMs: 0 }));
  assert.equal(await end, "closed");
  assert.equal(clock.now(), before);
});

test("close() waits for the background commit of secondary keys", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  await cluster.split("m");
  cluster.faults.add({ method: "KvCommit" }, fault.delay(400));
  await clock.run(client.transaction((txn) => {
    txn.put("a", "1");
    txn.put("z", "1");
  }, { commit: "2pc" }));
  await clock.run(client.close());
  cluster.faults.clear();
  const asked = cluster.calls.get("KvCheckTxnStatus") ?? 0;
  assert.equal(await world.read("z"), "1");
  // The read encountered no lock.
  assert.equal(cluster.calls.get("KvCheckTxnStatus") ?? 0, asked);
});

for (
  const [name, options, close] of [
    ["timeoutMs", {}, { timeoutMs: 1_000 }],
    ["closeTimeoutMs", { closeTimeoutMs: 1_000 }, undefined],
  ] as const
) {
  test(`close() cancels in-flight calls after the timeout from ${name}`, async () => {
    await using world = await scene(options);
    const { clock, cluster, client } = world;
    await clock.run(client.raw.get("a"));
    cluster.faults.add({ method: ["RawPut", "RawGet"] }, fault.dropRequest());
    const ends = Promise.all([client.raw.put("a", "1"), client.raw.get("a")].map(endOf));
    const before = clock.now();
    await clock.run(client.close(close));
    assert.ok(clock.now() - before <= 1_000);
    assert.deepEqual(await ends, ["undetermined", "closed"]);
  });
}

test("close({ timeoutMs: 0 }) cancels all calls immediately and completes a pending close()", async () => {
  await using world = await scene();
  const { clock, cluster, client } = world;
  await clock.run(client.raw.get("a"));
  cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
  const end = endOf(client.raw.get("a"));
  const before = clock.now();
  const patient = client.close();
  const quick = client.close({ timeoutMs: 0 });
  await clock.run(Promise.all([patient, quick]));
  assert.equal(await end, "closed");
  assert.equal(clock.now(), before);
  await client.close();
  await client[Symbol.asyncDispose]();
});

test("close() rolls back an idle pessimistic transaction", async () => {
  await using world = await scene();
  const { clock, client } = world;
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(txn.getForUpdate("a"));
  await clock.run(client.close());
  const before = clock.now();
  assert.equal(await world.read("a"), undefined);
  assert.equal(clock.now(), before);
  await assert.rejects(clock.run(txn.commit()), /Cannot commit: the transaction was rolled back/);
});

test("close() rejects invalid options", async () => {
  await using world = await scene();
  const { client } = world;
  await assert.rejects(client.close({ timeoutMs: -1 }), RangeError);
  await assert.rejects(client.close({ timeout: 1 } as never), TypeError);
  assert.equal(client.isClosed, false);
});
