// SPDX-License-Identifier: Apache-2.0
// An idle client cancels its timers and closes its streams, and reconnects on the next call.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type ClientEvent, codec, connect, type ConnectOptions } from "../../../mod.ts";
import type { Clock, Timer } from "../../../src/async/time/clock.ts";
import { Pd } from "../../../src/pd/mod.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import type { Transport } from "../../../src/rpc/transport.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";

const IDLE_MS = 20_000;
const TEXT = { value: codec.utf8 };

interface Fixture extends AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  readonly options: Pick<ConnectOptions, "environment" | "transport" | "idleCloseMs">;
  readonly events: ClientEvent[];
  /** Counts the client's pending timers and open streams. */
  openHandles(): number;
  /** Advances past the idle timeout and asserts that no timer or stream remains. */
  becomeIdle(): Promise<void>;
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string | undefined>;
}

async function start(
  clientOptions: ConnectOptions = {},
  clusterOptions: PlaygroundOptions = {},
): Promise<Fixture> {
  const clock = new ManualClock();
  const random = new SeededRandom(1);
  const cluster = await clock.run(
    Playground.start({
      stores: 3,
      pdMembers: 3,
      dataMode: "txn",
      environment: { clock, random },
      ...clusterOptions,
    }),
  );
  const openHandles = new Set<unknown>();
  const countingClock: Clock = {
    now: () => clock.now(),
    wallNow: () => clock.wallNow(),
    pauseFor: (work) => clock.pauseFor(work),
    timer: (ms, callback): Timer => {
      const timer = clock.timer(ms, () => (openHandles.delete(timer), callback()));
      openHandles.add(timer);
      return { cancel: () => (openHandles.delete(timer), timer.cancel()) };
    },
  };
  const inner = cluster.connectOptions().transport;
  const transport: Transport = {
    unary: (...args) => inner.unary(...args),
    connect: (...args) => inner.connect(...args),
    closeAddress: (...args) => inner.closeAddress(...args),
    close: () => inner.close(),
    stream: (endpoint, path, handlers, options) => {
      const onClose: typeof handlers.onClose = (
        status,
      ) => (openHandles.delete(stream), handlers.onClose(status));
      const onMessage = handlers.onMessage.bind(handlers);
      const stream = inner.stream(endpoint, path, { onMessage, onClose }, options);
      openHandles.add(stream);
      return stream;
    },
  };
  const events: ClientEvent[] = [];
  const options = { environment: { clock: countingClock, random }, transport, idleCloseMs: IDLE_MS };
  const client = await clock.run(
    connect(cluster, { ...options, observe: (e) => void events.push(e), ...clientOptions }),
  );
  return {
    clock,
    cluster,
    client,
    options,
    events,
    openHandles: () => openHandles.size,
    async becomeIdle(): Promise<void> {
      await clock.advance(IDLE_MS + 5_000);
      assert.equal(openHandles.size, 0);
    },
    put: (key, value) => clock.run(client.transaction((txn) => txn.put(key, value))),
    get: (key) => clock.run(client.transaction((txn) => txn.sub("", TEXT).get(key))),
    async [Symbol.asyncDispose](): Promise<void> {
      await clock.run(client.close());
      await clock.run(cluster.close());
    },
  };
}

for (const [name, clusterOptions] of [["PD", {}], ["PD microservices", { services: {} }]] as const) {
  test(`an idle client of ${name} has no timers, streams or traffic, and the next call succeeds`, async () => {
    await using fixture = await start({ hungRequestMs: 1_000 }, clusterOptions);
    for (const value of ["1", "2"]) {
      await fixture.put("k", value);
      await fixture.clock.advance(IDLE_MS - 1_000);
      assert.ok(fixture.openHandles() > 0);
      await fixture.becomeIdle();
      fixture.events.length = 0;
      await fixture.clock.advance(600_000);
      assert.deepEqual(fixture.events, []);
      assert.equal(await fixture.get("k"), value);
      assert.deepEqual(fixture.events.filter(({ type }) => type === "retry" || type === "warning"), []);
    }
  });
}

test("a raw client, an unused client and a PD client all close their timers and streams when idle", async () => {
  await using fixture = await start({}, { dataMode: "raw" });
  await fixture.becomeIdle();
  await fixture.clock.run(fixture.client.raw.put("k", "v"));
  const pd = await fixture.clock.run(Pd.connect(fixture.cluster.pdAddresses, fixture.options));
  const before = await fixture.clock.run(pd.timestamp());
  await fixture.becomeIdle();
  assert.ok(await fixture.clock.run(pd.timestamp()) > before);
  assert.equal((await fixture.clock.run(fixture.client.raw.get("k")))?.length, 1);
  await fixture.clock.run(pd.close());
});

test("a call that races with the idle timeout succeeds without a retry", async () => {
  await using fixture = await start();
  for (const offsetMs of [-2, -1, -0.1, 0, 0.1, 1, 2]) {
    await fixture.get("k");
    await fixture.clock.advance(IDLE_MS + offsetMs);
    await fixture.put("k", `${offsetMs}`);
    assert.equal(await fixture.get("k"), `${offsetMs}`);
  }
  assert.deepEqual(fixture.events.filter(({ type }) => type === "retry" || type === "warning"), []);
});

test("the first call after an idle period reads current data even if regions, stores and the PD leader have changed", async () => {
  await using fixture = await start();
  const { clock, cluster } = fixture;
  await fixture.put("z", "old");
  await fixture.becomeIdle();
  await clock.run(cluster.split("m"));
  await clock.run(cluster.transferLeader("z"));
  for (const { id } of cluster.stores()) await clock.run(cluster.readdressStore(id));
  const oldLeader = cluster.pdLeader ?? assert.fail();
  await clock.run(cluster.transferPdLeader());
  await clock.run(cluster.stopPd(oldLeader));
  const other = await clock.run(connect(cluster));
  await clock.run(other.transaction((txn) => txn.put("z", "new")));
  await clock.run(other.close());
  assert.equal(await fixture.get("z"), "new");
});

test("a region whose TTL expired while the client was idle is loaded again before it is used", async () => {
  await using fixture = await start({ regionCacheTtlMs: 60_000 }, { dataMode: "raw" });
  await fixture.clock.run(fixture.client.raw.put("k", "v"));
  await fixture.clock.advance(120_000);
  await fixture.clock.run(fixture.cluster.transferLeader("k"));
  await fixture.clock.run(fixture.client.raw.get("k"));
  assert.deepEqual(fixture.events.filter(({ type }) => type === "retry"), []);
});

test("a client becomes idle while a store is down, and reconnects after the store restarts", async () => {
  await using fixture = await start({}, { stores: 1 });
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "v");
  const { id } = cluster.stores()[0] ?? assert.fail();
  await clock.run(cluster.stopStore(id));
  await assert.rejects(clock.run(client.transaction((txn) => txn.get("k"), { timeoutMs: 3_000 })));
  await fixture.becomeIdle();
  await clock.run(cluster.startStore(id));
  assert.equal(await fixture.get("k"), "v");
});

test("a snapshot is rejected if the GC safe point passed it while the client was idle", async () => {
  await using fixture = await start();
  const { clock, cluster, client } = fixture;
  await fixture.put("k", "v");
  const snapshot = await clock.run(client.snapshot());
  await clock.run(snapshot.get("k"));
  await fixture.becomeIdle();
  const other = await clock.run(connect(cluster));
  await clock.run(other.gc(await clock.run(other.pd.timestamp())));
  await clock.run(other.close());
  await assert.rejects(clock.run(snapshot.get("other")), { kind: "snapshot-too-old" });
});

test("an open transaction prevents the idle shutdown and keeps its locks alive", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await clock.run(client.begin({ mode }));
    if (mode === "pessimistic") await clock.run(txn.getForUpdate("k"));
    await clock.advance(3 * IDLE_MS);
    assert.ok(fixture.openHandles() > 0);
    if (mode === "pessimistic") {
      const blockedTxn = client.transaction((other) => other.getForUpdate("k"), { mode, timeoutMs: 1_000 });
      await assert.rejects(clock.run(blockedTxn));
    }
    txn.put("k", mode);
    await clock.run(txn.commit());
    await fixture.becomeIdle();
    assert.equal(await fixture.get("k"), mode);
  }
});

test("a background commit that takes longer than idleCloseMs completes", async () => {
  await using fixture = await start({ idleCloseMs: 100 }, { stores: 1 });
  const { clock, cluster, client } = fixture;
  await clock.run(cluster.split("m"));
  const { id } = cluster.stores()[0] ?? assert.fail();
  const txn = await clock.run(client.begin({ onBackground: () => void cluster.stopStore(id) }));
  for (const key of ["a", "z"]) txn.put(key, "v");
  await clock.run(txn.commit());
  await clock.advance(3_000);
  const outcomes = (): unknown[] => fixture.events.flatMap((e) => e.type === "background" ? [e.isError] : []);
  assert.deepEqual(outcomes(), []);
  await clock.run(cluster.startStore(id));
  await fixture.becomeIdle();
  assert.deepEqual(outcomes(), [false]);
});

test("a change feed or a PD watch prevents the idle shutdown until it is closed", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  const watches = [
    (signal: AbortSignal) => client.watch({ prefix: "k" }, { signal }),
    (signal: AbortSignal) => client.pd.storage.watch({ prefix: "/idle/" }, { signal }),
  ];
  for (const watch of watches) {
    const stop = new AbortController();
    const watchDone = Array.fromAsync<unknown>(watch(stop.signal)).catch(() => {});
    await clock.advance(3 * IDLE_MS);
    fixture.events.length = 0;
    await clock.advance(61_000);
    assert.ok(fixture.events.some((event) => event.type === "rpc" && event.method === "GetMembers"));
    stop.abort();
    await clock.run(watchDone);
    await clock.advance(IDLE_MS);
    await fixture.becomeIdle();
  }
});

test("a client with resource control shuts down when idle, and acquires tokens again on the next call", async () => {
  await using fixture = await start({ resourceControl: true, resourceGroup: "default" });
  await fixture.put("k", "v");
  await fixture.becomeIdle();
  await fixture.clock.advance(600_000);
  fixture.events.length = 0;
  await fixture.put("k", "w");
  await fixture.clock.advance(6_000);
  assert.ok(fixture.events.some((event) => event.type === "rpc" && event.method === "AcquireTokenBuckets"));
});

test("periodic region refresh or scheduled GC prevents the idle shutdown", async () => {
  for (
    const options of [{ regionsRefreshMs: 100_000 }, { gc: { keepMs: 600_000 } }]
  ) {
    await using fixture = await start(options);
    await fixture.put("k", "v");
    await fixture.clock.advance(3 * IDLE_MS);
    fixture.events.length = 0;
    await fixture.clock.advance(61_000);
    assert.ok(fixture.events.some((event) => event.type === "rpc" && event.method === "GetMembers"));
  }
});

test("acquireGcBarrier() prevents the idle shutdown, so that barrier renewals follow PD membership changes", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  for (const end of ["release", "detach"] as const) {
    const barrier = await clock.run(client.acquireGcBarrier({ name: end }));
    await clock.advance(3 * IDLE_MS);
    fixture.events.length = 0;
    await clock.advance(61_000);
    assert.ok(fixture.events.some((event) => event.type === "rpc" && event.method === "GetMembers"));
    await clock.run(barrier[end]());
    await fixture.becomeIdle();
  }
});
