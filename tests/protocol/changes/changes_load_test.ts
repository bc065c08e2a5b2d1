// SPDX-License-Identifier: Apache-2.0
// Traffic, memory use and stall warnings of change feeds, in virtual time.

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Client, codec, connect } from "../../../mod.ts";
import { toRange } from "../../../src/bytes/key_range.ts";
import { getInternals } from "../../../src/client/internals.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
// Preloaded, because a dynamic import takes real time, during which virtual time must not pass.
import "../../../src/changes/feed_streams.ts";
import "../../../src/changes/reader.ts";
import { changesUpTo, leaveStaleLock, openFeed, startIterator } from "../../helpers/feeds.ts";
import { leaveLock } from "../../helpers/orphan_locks.ts";

interface Fixture {
  readonly cluster: Playground;
  readonly client: Client;
  readonly warnings: string[];
  /** Counts messages sent to PD, and the requests sent and bytes received on change feed streams. */
  readonly traffic: { pd: number; requests: number; bytes: number };
  put(key: string, value: string): Promise<void>;
  sleep(ms: number): Promise<void>;
}

async function withFixture<T>(
  options: PlaygroundOptions,
  work: (fixture: Fixture) => Promise<T>,
): Promise<T> {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const cluster = await clock.run(Playground.start({ stores: 1, dataMode: "txn", environment, ...options }));
  const traffic = { pd: 0, requests: 0, bytes: 0 };
  const { transport } = cluster.connectOptions();
  const [unary, stream] = [transport.unary.bind(transport), transport.stream.bind(transport)];
  const count = (path: string): void => {
    if (path.startsWith("/pdpb.")) traffic.pd++;
    if (path.startsWith("/cdcpb.")) traffic.requests++;
  };
  transport.unary = (endpoint, path, ...rest) => (count(path), unary(endpoint, path, ...rest));
  transport.stream = (endpoint, path, handlers, wireOptions) => {
    const onMessage = handlers.onMessage.bind(handlers);
    if (path.startsWith("/cdcpb.")) {
      handlers.onMessage = (message) => (traffic.bytes += message.length, onMessage(message));
    }
    const wireStream = stream(endpoint, path, handlers, wireOptions);
    const send = wireStream.send.bind(wireStream);
    wireStream.send = (message) => (count(path), send(message));
    return wireStream;
  };
  const warnings: string[] = [];
  const client = await clock.run(connect(cluster, {
    transport,
    observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
  }));
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => void clock.timer(ms, resolve));
  const put = (key: string, value: string): Promise<void> => client.transaction((txn) => txn.put(key, value));
  try {
    return await clock.run(work({ cluster, client, warnings, traffic, put, sleep }));
  } finally {
    await clock.run(client.close());
    await clock.run(cluster.close());
  }
}

/** Commits `count` transactions of 2 KB each, out of key order. */
async function writeBacklog({ put }: Fixture, count: number): Promise<string[]> {
  const expectedChanges: string[] = [];
  for (let i = 0; i < count; i++) {
    const [key, value] = [`a${i * 37 % count}-${count}`, String(i).padEnd(2_000, "x")];
    await put(key, value);
    expectedChanges.push(`${key}=${value}`);
  }
  return expectedChanges;
}

test("watchers share one GC barrier and one subscription per region, so requests do not grow with their number", async () => {
  const measureTraffic = (count: number): Promise<Fixture["traffic"]> =>
    withFixture({}, async ({ cluster, client, traffic, sleep }) => {
      const keys = Array.from({ length: count }, (_, i) => `k${i % 10}/${i}`);
      const watches = await Promise.all(
        keys.map((key) => startIterator(client.watch([key], { value: codec.utf8 }))),
      );
      await sleep(2_000);
      // Count only steady-state requests: each watcher starts with a separate backfill.
      traffic.requests = 0;
      await cluster.split("k5");
      await sleep(2_000);
      const outage = cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.UNAVAILABLE));
      cluster.disconnectStore(1n);
      await sleep(2_000);
      outage.remove();
      await client.transaction((txn) => keys.forEach((key) => txn.put(key, key)));
      const states = await Promise.all(watches.map((watch) => watch.next()));
      assert.deepEqual(states.map(({ value }) => [...value.entries.values()].join()), keys);
      assert.equal((await client.pd.safePoints.state()).barriers.length, 1);
      return { ...traffic };
    });
  const [trafficOf30, trafficOf300] = [await measureTraffic(30), await measureTraffic(300)];
  assert.ok(
    trafficOf300.pd <= trafficOf30.pd * 1.2 && trafficOf300.requests <= trafficOf30.requests * 1.2,
    JSON.stringify({ few: trafficOf30, many: trafficOf300 }),
  );
});

test("at most 128 watchers run their initial read concurrently", async () => {
  await withFixture({}, async ({ cluster, client, sleep }) => {
    cluster.faults.add({ method: "KvBatchGet" }, fault.delay(1_000));
    let count = 0;
    const initialReads = Array.from(
      { length: 150 },
      (_, i) => startIterator(client.watch([`a${i}`, "b"])).then(() => count++),
    );
    await sleep(1_500);
    const first = count;
    await Promise.all(initialReads);
    assert.equal(first, 128);
  });
});

test("watchers of the same key receive separate copies of its value", async () => {
  await withFixture({}, async ({ client, put }) => {
    const watches = [
      await startIterator(client.watch(["a"])),
      await startIterator(client.watch({ prefix: "a" })),
    ];
    await put("a", "1");
    for (const watch of watches) {
      const value = (await watch.next()).value.entries.get("a");
      assert.deepEqual(value, Uint8Array.of(0x31));
      value?.fill(0);
    }
  });
});

test("with a spill directory, a backlog of 100 times the buffer size is fetched once and leaves no files", async () => {
  const spillDirectory = mkdtempSync(join(tmpdir(), "spill-"));
  await withFixture({ splitKeys: ["a3", "a6"] }, async (fixture) => {
    const { client, traffic, warnings } = fixture;
    const { ts: since } = await client.snapshot();
    const expectedChanges = await writeBacklog(fixture, 300);
    const options = { since, maxBufferedBytes: 6_000, spillDirectory };
    const feed = await startIterator(client.changes({ prefix: "a" }, options));
    const { cursor } = (await feed.next()).value;
    assert.deepEqual(readdirSync(spillDirectory), []);
    const end = await client.pd.timestamp();
    assert.deepEqual(await changesUpTo(feed, end), expectedChanges.slice(2));
    assert.ok(traffic.bytes < 1.1 * 300 * 2_000, `${traffic.bytes} bytes`);
    const resumedFeed = client.changes({ prefix: "a" }, { ...options, since: cursor });
    assert.deepEqual(await changesUpTo(resumedFeed, end), expectedChanges.slice(2));
    assert.deepEqual(warnings, []);
  }).finally(() => rmSync(spillDirectory, { recursive: true }));
});

test("a transaction larger than the buffer is delivered whole, or in chunks with splitsTransactions", async () => {
  await withFixture({ splitKeys: ["a3", "a6"] }, async ({ client }) => {
    const { ts: since } = await client.snapshot();
    await client.transaction((txn) => {
      for (let i = 0; i < 100; i++) txn.put(`a${i}`, "x".repeat(2_000));
    });
    const feeds = await getInternals(client).feeds?.() ?? assert.fail();
    for (const splitsTransactions of [false, true]) {
      const options = { since, maxBufferedBytes: 20_000, spillDirectory: tmpdir(), splitsTransactions };
      const reader = await feeds.startReader(
        [toRange({ prefix: "a" })],
        options,
        new AbortController().signal,
      );
      const keys = new Set<string>();
      let maxRows = 0;
      while (keys.size < 100) {
        const { rows } = await reader.next();
        maxRows = Math.max(maxRows, rows.length);
        for (const { key } of rows) keys.add(key.join());
      }
      await reader.close();
      assert.equal(maxRows, splitsTransactions ? 5 : 100);
    }
  });
});

test("a consumer that stops reading does not fill the spill directory", async () => {
  await withFixture({}, async (fixture) => {
    const { client, traffic, warnings, sleep } = fixture;
    const feed = await startIterator(
      client.changes({ prefix: "a" }, { maxBufferedBytes: 6_000, spillDirectory: tmpdir() }),
    );
    const expectedChanges = await writeBacklog(fixture, 10);
    await sleep(3_000);
    const { bytes } = traffic;
    expectedChanges.push(...await writeBacklog(fixture, 11));
    await sleep(20_000);
    assert.equal(traffic.bytes, bytes);
    assert.deepEqual(await changesUpTo(feed, await client.pd.timestamp()), expectedChanges);
    assert.deepEqual(warnings, []);
  });
});

test("an unusable spill directory fails the feed and leaves no barrier", async () => {
  await withFixture({}, async (fixture) => {
    const { client } = fixture;
    const spillDirectory = mkdtempSync(join(tmpdir(), "spill-"));
    const changes = client.changes({ prefix: "a" }, { maxBufferedBytes: 1, spillDirectory });
    const feed = await startIterator(changes).finally(() => rmSync(spillDirectory, { recursive: true }));
    await writeBacklog(fixture, 1);
    const expected = { kind: "misuse", message: /spillDirectory.*ENOENT/ };
    await assert.rejects(changesUpTo(feed, await client.pd.timestamp()), expected);
    await assert.rejects(startIterator(changes), expected);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
    assert.throws(() => client.changes({}, { spillDirectory: "" }), RangeError);
    assert.throws(() => client.changes({}, { spillDirectory: 1 as never }), TypeError);
  });
});

test("a backlog larger than the buffer emits a warning if there is no spill directory", async () => {
  await withFixture({}, async (fixture) => {
    const { client, warnings } = fixture;
    const { ts: since } = await client.snapshot();
    const expectedChanges = await writeBacklog(fixture, 6);
    const feed = client.changes({ prefix: "a" }, { since, maxBufferedBytes: 6_000 });
    assert.deepEqual(await changesUpTo(feed, await client.pd.timestamp()), expectedChanges);
    assert.match(warnings.join("\n"), /^.*maxBufferedBytes.*spillDirectory.*$/);
  });
});

test("at most 32 regions run their incremental scan concurrently", async () => {
  const splitKeys = Array.from({ length: 41 }, (_, i) => `a${10 + i}`);
  await withFixture({ splitKeys }, async ({ cluster, client, traffic, sleep }) => {
    cluster.setFeedFaults({ scanMs: 2_000 });
    const feed = startIterator(client.changes({ start: "a10", end: "a50" }));
    await sleep(1_000);
    const { requests } = traffic;
    await feed;
    assert.equal(requests, 32);
  });
});

test('frequent writes to a key that starts with "r" do not stall the resolved timestamps of its region', async () => {
  await withFixture({}, async ({ client, put, sleep }) => {
    const feed = await startIterator(client.changes({ prefix: "q" }));
    let events = 0;
    const consumer = (async () => {
      while (!(await feed.next()).done) events++;
    })();
    await sleep(100);
    for (let i = 0; i < 80; i++) await Promise.all([put("room", "1"), sleep(250)]);
    await feed.return?.();
    await consumer;
    assert.ok(events >= 19, `${events} of 20 resolved timestamps`);
  });
});

const STALLS: readonly (readonly [RegExp, (fixture: Fixture) => unknown])[] = [
  [/too many pending incremental scans/, ({ cluster }) => {
    cluster.setFeedFaults({ busy: 1 });
    cluster.disconnectStore(1n);
  }],
  [/stream.*gRPC status 8/, ({ cluster }) => {
    cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.RESOURCE_EXHAUSTED));
    cluster.disconnectStore(1n);
  }],
  [/sends no resolved timestamps/, ({ cluster }) => cluster.setFeedFaults({ freezes: 1 })],
  [/transaction \d+ holds a lock/, ({ client, sleep }) =>
    client.transaction(async (txn) => {
      txn.put("b", "1");
      await sleep(14_000);
    }, { pipelined: { flushBytes: 1 }, timeoutMs: 60_000 })],
  [/the client is resolving its locks/, async ({ cluster }) => {
    await leaveLock(cluster, ["0", "a"]);
    cluster.faults.add({ method: ["KvCheckTxnStatus", "KvResolveLock"] }, fault.delay(8_000));
  }],
  [/pd\.split/, async ({ cluster, put, sleep }) => {
    cluster.setFeedFaults({ scanMs: 1_000 });
    for (let i = 0; i < 28; i++) await Promise.all([put("room", "1"), sleep(500)]);
  }],
];

for (const [cause, stall] of STALLS) {
  test(`a stalled feed emits one warning for all readers, with the region, lag and cause: ${cause.source}`, async () => {
    await withFixture({}, async (fixture) => {
      const { cluster, client, warnings, sleep } = fixture;
      await Promise.all(["a", "b"].map((prefix) => startIterator(client.changes({ prefix }))));
      await Promise.all([stall(fixture), sleep(14_000)]);
      assert.equal(warnings.length, 1, warnings.join("\n"));
      assert.match(
        warnings.join(),
        new RegExp(`region ${cluster.regionOf("a").id} .*lag \\d+ s.*${cause.source}`),
      );
    });
  });
}

test("a feed clears a stale lock even if another subscriber remains registered on the region", async () => {
  await withFixture({}, async ({ cluster, client, warnings }) => {
    openFeed(cluster).register("s");
    const feed = await startIterator(client.changes({ prefix: "s" }));
    await leaveStaleLock(client, "s");
    assert.deepEqual(await changesUpTo(feed, await client.pd.timestamp()), ["s=1"]);
    assert.deepEqual(warnings, []);
  });
});

test("a stale lock on an unknown key emits a warning and does not block watch()", async () => {
  await withFixture({}, async ({ cluster, client, warnings, put, sleep }) => {
    const otherSubscriber = openFeed(cluster);
    otherSubscriber.register("s");
    await sleep(10);
    await leaveStaleLock(client, "s");
    const watch = await startIterator(client.watch(["s", "t"], { value: codec.utf8 }));
    const feed = startIterator(client.changes({ prefix: "s" }));
    for (const value of ["2", "3"]) {
      await put("t", value);
      assert.equal((await watch.next()).value.entries.get("t"), value);
    }
    await sleep(15_000);
    assert.match(warnings.join(), /stale lock/);
    otherSubscriber.stream.cancel(undefined);
    const next = watch.next();
    await feed;
    await sleep(2_000);
    await put("s", "4");
    const { changed, entries } = (await next).value;
    assert.deepEqual([changed.length, entries.get("s"), entries.get("t")], [1, "4", "3"]);
  });
});

test("on TiKV versions where a change feed can crash the store, watch() polls and changes() warns", async () => {
  const versions = { "8.5.0": true, "v8.5.3": true, "9.0.0-beta.1": true, "8.5.4": false, "8.5.10": false };
  for (const [storeVersion, isUnsafe] of Object.entries(versions)) {
    await withFixture({ storeVersion }, async ({ client, traffic, warnings, put }) => {
      await put("a", "1");
      const stop = new AbortController();
      const watch = await startIterator(
        client.watch({ prefix: "a" }, { value: codec.utf8, signal: stop.signal }),
      );
      await client.transaction((txn) => (txn.delete("a"), txn.put("ab", "2")));
      const { entries, changed } = (await watch.next()).value;
      assert.deepEqual([[...entries.values()], changed.length], [["2"], 2]);
      assert.equal(traffic.requests === 0, isUnsafe, storeVersion);
      const pendingNext = watch.next();
      stop.abort(new Error("enough"));
      await assert.rejects(pendingNext, stop.signal.reason);
      warnings.length = 0;
      await startIterator(client.changes({ prefix: "a" }));
      assert.equal(/can crash.*8\.5\.4/.test(warnings.join()), isUnsafe, storeVersion);
    });
  }
});
