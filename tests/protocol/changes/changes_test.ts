// SPDX-License-Identifier: Apache-2.0
// client.changes() and client.watch() on an embedded cluster, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ChangeEvent, type Client, codec, connect, type Transaction } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
// Preloaded, because a dynamic import takes real time, during which virtual time must not pass.
import "../../../src/changes/feed_streams.ts";
import "../../../src/changes/reader.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { leaveLock } from "../../helpers/orphan_locks.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

function format({ changes }: ChangeEvent): string {
  const text = (bytes: Uint8Array | undefined): string => bytes === undefined ? "-" : utf8Decode(bytes);
  return changes.map(({ key, value, oldValue }) => `${text(key)}:${text(oldValue)}>${text(value)}`).join(" ");
}

/** Reads `count` transaction events. */
async function takeEvents(changes: AsyncIterable<ChangeEvent>, count: number): Promise<ChangeEvent[]> {
  const events: ChangeEvent[] = [];
  for await (const event of changes) {
    if (event.kind === "transaction") events.push(event);
    if (events.length >= count) break;
  }
  return events;
}

async function put(client: Client, pairs: Readonly<Record<string, string | undefined>>): Promise<void> {
  await client.transaction((txn) => write(txn, pairs));
}

function write(txn: Transaction, pairs: Readonly<Record<string, string | undefined>>): void {
  for (const [key, value] of Object.entries(pairs)) {
    if (value === undefined) txn.delete(key);
    else txn.put(key, value);
  }
}

test("changes() yields whole transactions in commit order, with old and new values", async () => {
  await withVirtualCluster(async ({ client }) => {
    const { ts } = await client.snapshot();
    await put(client, { a: "1", z: "1" });
    await put(client, { a: "2", b: "x".repeat(300) });
    await put(client, { a: undefined });
    const events = await takeEvents(client.changes({ end: "p" }, { since: ts }), 3);
    assert.deepEqual(events.map(format), ["a:->1", `a:1>2 b:->${"x".repeat(300)}`, "a:2>-"]);
    assert.ok(events.every((event, index) => index === 0 || event.ts > (events[index - 1]?.ts ?? 0n)));
  }, { splitKeys: ["b", "m"] });
});

test("changes() starts at the current timestamp by default, and a snapshot at a resolved ts includes all earlier events", async () => {
  await withVirtualCluster(async ({ client, sleep }) => {
    await put(client, { a: "before" });
    const iterator = client.changes({ prefix: "a" })[Symbol.asyncIterator]();
    const first = iterator.next();
    await sleep(100);
    await put(client, { a: "after" });
    const events = [(await first).value, (await iterator.next()).value] as ChangeEvent[];
    assert.deepEqual(events.map(format), ["a:before>after", ""]);
    const resolvedEvent = events[1];
    assert.equal(resolvedEvent?.kind, "resolved");
    const snapshot = await client.snapshot({ ts: resolvedEvent?.ts });
    assert.equal(utf8Decode(await snapshot.get("a") ?? new Uint8Array()), "after");
    await iterator.return?.();
  });
});

test("a feed resumes after the event of its cursor, and rejects a cursor from another range", async () => {
  await withVirtualCluster(async ({ client }) => {
    const { ts } = await client.snapshot();
    for (const value of ["1", "2", "3"]) await put(client, { a: value });
    const range = { prefix: "a" };
    const [first] = await takeEvents(client.changes(range, { since: ts }), 1);
    const remainingEvents = await takeEvents(client.changes(range, { since: first?.cursor }), 2);
    assert.deepEqual(remainingEvents.map(format), ["a:1>2", "a:2>3"]);
    await assert.rejects(
      takeEvents(client.changes({ prefix: "b" }, { since: first?.cursor }), 1),
      hasKind("misuse"),
    );
    await assert.rejects(takeEvents(client.changes(range, { since: "x" }), 1), RangeError);
  });
});

test("a feed cannot start below the GC safe point, and an open feed blocks GC", async () => {
  await withVirtualCluster(async ({ client, sleep }) => {
    const { ts } = await client.snapshot();
    await put(client, { a: "1" });
    await sleep(10);
    const iterator = client.changes({ prefix: "a" })[Symbol.asyncIterator]();
    const first = iterator.next();
    await sleep(3_000);
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    await assert.rejects(
      takeEvents(client.changes({ prefix: "a" }, { since: ts }), 1),
      hasKind("snapshot-too-old"),
    );
    await first;
    assert.notEqual((await client.gc({ keepMs: 0 }, { waitMs: 0 })).blocker, undefined);
    await iterator.return?.();
    assert.equal((await client.gc({ keepMs: 0 }, { waitMs: 0 })).blocker, undefined);
  });
});

test("a feed fails instead of skipping changes if GC ran after its barrier expired", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const iterator = client.changes({ prefix: "a" }, { historyTtlMs: 10_000 })[Symbol.asyncIterator]();
    await iterator.next();
    const barrierOutage = cluster.faults.add(
      { method: ["SetGCBarrier", "UpdateServiceGCSafePoint"] },
      fault.grpcStatus(GRPC.UNAVAILABLE),
    );
    const feedOutage = cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.UNAVAILABLE));
    for (const { id } of cluster.stores()) cluster.disconnectStore(id);
    await put(client, { a: "1" });
    await put(client, { a: "2" });
    await sleep(15_000);
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    feedOutage.remove();
    const consumer = assert.rejects(async () => {
      for (;;) assert.deepEqual((await iterator.next()).value.changes, []);
    }, hasKind("snapshot-too-old"));
    await sleep(5_000);
    barrierOutage.remove();
    await consumer;
  });
});

test("if a feed's barrier expires, the error message reports that garbage collection has passed its position", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const iterator = client.changes({ prefix: "a" }, { historyTtlMs: 10_000 })[Symbol.asyncIterator]();
    await iterator.next();
    const barrierOutage = cluster.faults.add({ method: "SetGCBarrier" }, fault.grpcStatus(GRPC.UNAVAILABLE));
    await sleep(15_000);
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    barrierOutage.remove();
    await sleep(5_000);
    await assert.rejects(async () => {
      for (;;) await iterator.next();
    }, {
      kind: "snapshot-too-old",
      message: /^Cannot read changes since \d+: garbage collection has passed it/,
    });
  });
});

test("a feed resolves the locks of a crashed client", async () => {
  await withVirtualCluster(async ({ cluster, client }) => {
    const { ts } = await client.snapshot();
    await leaveLock(cluster, ["a", "m"]);
    const events = await takeEvents(client.changes({ start: "m", end: "p" }, { since: ts }), 1);
    assert.deepEqual(events.map(format), ["m:->1"]);
  });
});

test("a region that stops sending resolved timestamps is resubscribed", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const iterator = client.changes({ end: "p" })[Symbol.asyncIterator]();
    await iterator.next();
    cluster.setFeedFaults({ freezes: 1 });
    await sleep(1_500);
    cluster.setFeedFaults({});
    await put(client, { a: "1", n: "1" });
    let event = (await iterator.next()).value as ChangeEvent;
    while (event.kind === "resolved") event = (await iterator.next()).value as ChangeEvent;
    assert.equal(format(event), "a:->1 n:->1");
    await iterator.return?.();
  }, { splitKeys: ["m"] });
});

test("a region that stalls after many ServerIsBusy errors is still resubscribed", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const changes = client.changes({ end: "p" });
    const first = changes[Symbol.asyncIterator]();
    const event = first.next();
    cluster.setFeedFaults({ busy: 1 });
    await sleep(20_000);
    cluster.setFeedFaults({ freezes: 1 });
    await sleep(4_000);
    cluster.setFeedFaults({});
    await event;
    await first.return?.();
  }, { splitKeys: ["m"] });
});

test("a flashback is delivered as one transaction", async () => {
  await withVirtualCluster(async ({ client }) => {
    await put(client, { a: "1", n: "1" });
    const { ts } = await client.snapshot();
    await put(client, { a: "2", b: "1", n: "2" });
    await client.ranges.flashback({ start: "a", end: "p" }, { to: ts });
    const events = await takeEvents(client.changes({ end: "p" }, { since: ts }), 2);
    assert.deepEqual(events.map(format), ["a:1>2 b:->1 n:1>2", "a:2>1 b:1>- n:2>1"]);
    const iterator = client.changes({ end: "p" })[Symbol.asyncIterator]();
    const next = iterator.next();
    await put(client, { a: "3", b: "3", c: "3" });
    await next;
    const before = await client.snapshot();
    await put(client, { a: "4", b: "4", c: "4" });
    await client.ranges.flashback({ start: "a", end: "p" }, { to: before.ts });
    const liveEvents: string[] = [];
    while (liveEvents.length < 2) {
      const { value } = await iterator.next() as { value: ChangeEvent };
      if (value.kind === "transaction") liveEvents.push(format(value));
    }
    assert.equal(liveEvents.at(-1), "a:4>3 b:4>3 c:4>3");
    await iterator.return?.();
  }, { splitKeys: ["m"] });
});

test("if a pipelined transaction writes twice to a key during a slow incremental scan, the feed delivers the last value", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const { ts } = await client.snapshot();
    let events: Promise<ChangeEvent[]> | undefined;
    await client.transaction(async (txn) => {
      txn.put("a", "first");
      await sleep(100);
      cluster.setFeedFaults({ scanMs: 4_000 });
      const consumer = takeEvents(client.changes({ prefix: "a" }, { since: ts }), 1);
      await sleep(500); // The incremental scan has read the first lock and sends its row in 500 ms.
      txn.put("a", "second");
      await sleep(5_000);
      events = consumer;
    }, { pipelined: { flushBytes: 1 }, timeoutMs: 60_000 });
    assert.deepEqual((await events)?.map(format), ["a:->second"]);
  });
});

test("changes() streams raw writes on API V2, and is unsupported for a raw client on API V1", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const ts = await client.pd.timestamp();
    await client.raw.batchPut([["a/1", "1"], ["a/2", "1"], ["b", "1"]]);
    await client.raw.delete("a/1");
    await client.transaction((txn) => txn.put("a/1", "of a transaction"));
    const raw = { mode: "raw", since: ts } as const;
    const [first, second] = await takeEvents(client.changes({ prefix: "a/" }, raw), 2);
    assert.deepEqual([first, second].map((event) => event && format(event)), ["a/2:->1", "a/1:->-"]);
    const iterator = client.changes({ prefix: "a/" }, { ...raw, since: second?.cursor })
      [Symbol.asyncIterator]();
    const next = iterator.next();
    await sleep(1_500);
    await client.raw.put("a/3", "live");
    await cluster.transferLeader("a/3");
    const received: string[] = [];
    for (let event = await next; !received.includes("a/3:->live"); event = await iterator.next()) {
      received.push(format(event.value as ChangeEvent));
    }
    await iterator.return?.();
    await assert.rejects(
      takeEvents(client.changes({ prefix: "a/" }, { since: second?.cursor }), 1),
      hasKind("misuse"),
    );
  }, { apiVersion: 2 });
  await withVirtualCluster(
    async ({ client }) => {
      await assert.rejects(takeEvents(client.changes({ prefix: "a" }), 1), hasKind("unsupported"));
    },
    {},
    { dataMode: "raw" },
  );
});

test("a raw feed includes a write made right after its start timestamp", async () => {
  await withVirtualCluster(
    async ({ client }) => {
      const since = await client.pd.timestamp();
      await client.raw.put("a", "1");
      const end = await client.pd.timestamp();
      const received: string[] = [];
      for await (const event of client.changes({ end: "p" }, { dataMode: "raw", since })) {
        if (event.kind === "transaction") received.push(format(event));
        if (received.length > 0 || event.ts >= end) break;
      }
      assert.deepEqual(received, ["a:->1"]);
    },
    { apiVersion: "v2" },
    { dataMode: "mixed" },
  );
});

test("exceptSource filters out transactions with that txnSource", async () => {
  await withVirtualCluster(async ({ client }) => {
    const { ts } = await client.snapshot();
    await client.transaction((txn) => write(txn, { a: "own" }), { txnSource: 17n });
    await client.transaction((txn) => write(txn, { a: "own" }), { txnSource: 17 });
    await put(client, { a: "other" });
    for (const exceptSource of [17n, 17]) {
      const [event] = await takeEvents(client.changes({ prefix: "a" }, { since: ts, exceptSource }), 1);
      assert.equal(event === undefined ? "" : format(event), "a:own>other");
    }
  });
});

test("sub() on a feed applies codecs and strips the key prefix", async () => {
  await withVirtualCluster(async ({ client }) => {
    const { ts } = await client.snapshot();
    const counts = { key: codec.utf8, value: codec.uint64 };
    await client.transaction((txn) => txn.sub("n/", counts).put("a", 7n));
    for await (const { changes } of client.changes({}, { since: ts }).sub("n/", counts)) {
      assert.deepEqual(changes[0], { key: "a", value: 7n, oldValue: undefined });
      assert.equal(JSON.stringify(changes[0]), '{"key":"a","value":"7"}');
      break;
    }
  }, { apiVersion: 2, keyspaces: ["other"] });
});

test("changes() rejects unsafe ranges, mixed data, invalid options and stores without CDC", async () => {
  await withVirtualCluster(async ({ client }) => {
    await assert.rejects(takeEvents(client.changes(), 1), hasKind("unsupported"));
    await assert.rejects(takeEvents(client.changes({ prefix: "row/" }), 1), hasKind("unsupported"));
    assert.throws(() => client.changes({ prefix: "a" }, { sinse: 1n } as never), TypeError);
    assert.throws(() => client.changes({ prefix: "a" }, { since: 1 as never }), TypeError);
  });
  await withVirtualCluster(
    async ({ client }) => {
      await assert.rejects(takeEvents(client.changes({ prefix: "a" }), 1), hasKind("unsupported"));
    },
    {},
    { dataMode: "mixed" },
  );
  await withVirtualCluster(async ({ cluster, client }) => {
    cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
    await assert.rejects(takeEvents(client.changes({ prefix: "a" }), 1), hasKind("unsupported"));
  });
});

test("EventFeedV2 is not called if the stores use another API version", async () => {
  for (const apiVersion of [1, 2] as const) {
    const cluster = await Playground.start({ apiVersion, dataMode: "txn" });
    const client = await connect(cluster, {
      dataMode: "txn",
      ...(apiVersion === 1 ? { apiVersion: 2 } : { apiVersion: 1 }),
    });
    await assert.rejects(takeEvents(client.changes({ prefix: "a" }), 1), hasKind("unsupported"));
    assert.equal(cluster.calls.get("EventFeedV2"), 0);
    await client.close();
    await cluster.close();
  }
});

test("an abort signal or client.close() ends a feed", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const controller = new AbortController();
    const reason = new Error("enough");
    const consumer = assert.rejects(
      takeEvents(client.changes({ prefix: "a" }, { signal: controller.signal }), 1),
      reason,
    );
    await sleep(500);
    controller.abort(reason);
    await consumer;
    const other = await connect(cluster);
    const closedRejection = assert.rejects(takeEvents(other.changes({ prefix: "a" }), 1), hasKind("closed"));
    await sleep(500);
    await other.close();
    await closedRejection;
  });
});

test("a feed aborted during startup rejects with the signal's reason and leaves no barrier", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    cluster.faults.add({ method: "SetGCBarrier" }, fault.delay(200));
    const reason = new Error("enough");
    const controller = new AbortController();
    const { signal } = controller;
    const readers = [
      client.changes({ prefix: "a" }, { signal }),
      client.with({ signal }).changes({ prefix: "a" }),
      client.watch(["a"], { signal }),
    ].map((reader) => assert.rejects(reader[Symbol.asyncIterator]().next(), reason));
    await sleep(100);
    controller.abort(reason);
    await Promise.all(readers);
    await sleep(1_000);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  });
});

test("return() during startup does not wait for SetGCBarrier", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    cluster.faults.add({ method: "SetGCBarrier" }, fault.delay(900));
    const completions: unknown[] = [];
    for (const reader of [client.changes({ prefix: "a" }), client.watch(["a"])]) {
      const iterator = reader[Symbol.asyncIterator]();
      void iterator.next().then(({ done }) => completions.push(done));
      await sleep(100);
      void iterator.return?.().then(({ done }) => completions.push(done));
    }
    await sleep(10);
    assert.deepEqual(completions, [true, true, true, true]);
    await sleep(1_000);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  });
});

test("return() on a watch cancels its initial read", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    await put(client, { a: "1" });
    cluster.faults.add({ method: ["KvScan", "KvBatchGet", "KvGet"] }, fault.delay(900));
    const completions: unknown[] = [];
    for (const target of [["a", "b"], { prefix: "a" }]) {
      const iterator = client.watch(target)[Symbol.asyncIterator]();
      void iterator.next().then(({ done }) => completions.push(done));
      await sleep(500);
      await iterator.return?.();
    }
    await sleep(10);
    assert.deepEqual(completions, [true, true]);
  });
});

test("abort and return() do not block on an unresponsive PD", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const controller = new AbortController();
    const changes = client.changes({ prefix: "a" }, { signal: controller.signal, historyTtlMs: 10_000 });
    const iterator = changes[Symbol.asyncIterator]();
    // Only the last reader of a client deletes the barrier.
    await using other = await connect(cluster);
    const otherIterator = other.changes({ prefix: "b" })[Symbol.asyncIterator]();
    await Promise.all([iterator.next(), otherIterator.next()]);
    const outage = cluster.faults.add({ method: ["SetGCBarrier", "DeleteGCBarrier"] }, fault.delay(60_000));
    for (let i = 0; i < 4; i++) await iterator.next(); // The barrier update to PD now hangs.
    const completions: string[] = [];
    const consumer = assert.rejects(async () => {
      for (;;) await iterator.next();
    }, controller.signal.reason).then(() => completions.push("aborted"));
    const returnPromise = otherIterator.return?.().then(() => completions.push("left"));
    controller.abort();
    await sleep(10);
    assert.deepEqual(completions, ["aborted"]);
    await sleep(1_000);
    assert.deepEqual(completions, ["aborted", "left"]);
    outage.remove();
    await Promise.all([consumer, returnPromise]);
  });
});

test("changes that exceed maxBufferedBytes are fetched again without loss", async () => {
  await withVirtualCluster(async ({ client }) => {
    const { ts } = await client.snapshot();
    for (let i = 0; i < 40; i++) {
      await put(client, { [`a${i % 7}`]: `${i}-${"x".repeat(500)}`, m: String(i) });
    }
    const events = await takeEvents(client.changes({ end: "p" }, { since: ts, maxBufferedBytes: 5_000 }), 40);
    const received = events.map(({ changes }) => utf8Decode(changes.at(-1)?.value ?? new Uint8Array()));
    assert.deepEqual(received, Array.from({ length: 40 }, (_, i) => String(i)));
  }, { splitKeys: ["b"] });
});

test("no change is lost if the buffer overflows during a region lookup", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    const iterator = client.changes({ end: "p" }, { maxBufferedBytes: 4_000 })[Symbol.asyncIterator]();
    await iterator.next();
    const storeId = cluster.regionOf("n").leader?.storeId ?? 0n;
    for (let i = 0; i < 2; i++) await put(client, { a: `${i}${"x".repeat(500)}` });
    await sleep(1_100); // Both changes are now buffered.
    const delayRule = cluster.faults.add({ method: ["GetRegion", "BatchScanRegions"] }, fault.delay(600));
    cluster.disconnectStore(storeId);
    await sleep(300);
    for (let i = 2; i < 4; i++) await put(client, { a: `${i}${"x".repeat(500)}` });
    await sleep(400);
    delayRule.remove();
    await put(client, { n: "1" });
    await sleep(5);
    const received: string[] = [];
    while (!received.includes("a:end")) {
      const { changes } = (await iterator.next()).value as ChangeEvent;
      received.push(
        ...changes.map(({ key, value }) => `${utf8Decode(key)}:${utf8Decode(value ?? key).slice(0, 3)}`),
      );
      if (received.length === 3) await put(client, { a: "end" });
    }
    assert.ok(received.includes("n:1"), received.join());
    await iterator.return?.();
  }, { splitKeys: ["m"] });
});

test("a region queued behind another region's scan is resubscribed after a buffer overflow", async () => {
  await withVirtualCluster(async ({ cluster, client, sleep }) => {
    await cluster.transferLeader("a", 1n);
    await cluster.transferLeader("n", 2n);
    const iterator = client.changes({ end: "p" }, { maxBufferedBytes: 4_000 })[Symbol.asyncIterator]();
    await iterator.next();
    const outage = cluster.faults.add(
      { method: "EventFeedV2", storeId: 2n },
      fault.grpcStatus(GRPC.UNAVAILABLE),
    );
    cluster.disconnectStore(2n);
    for (let i = 0; i < 2; i++) await put(client, { a: `${i}${"x".repeat(700)}` });
    await sleep(1_500); // Both changes are buffered until the other region's resolved ts advances.
    cluster.setFeedFaults({ scanMs: 6_000 });
    cluster.disconnectStore(1n);
    for (let i = 2; i < 5; i++) await put(client, { a: `${i}${"x".repeat(700)}` });
    outage.remove();
    const received: string[] = [];
    const consumer = (async () => {
      while (received.length < 5) {
        const { changes } = (await iterator.next()).value as ChangeEvent;
        received.push(...changes.map(({ value }) => utf8Decode(value ?? new Uint8Array()).slice(0, 1)));
      }
    })();
    await Promise.race([consumer, sleep(300_000)]);
    assert.equal(received.join(), "0,1,2,3,4");
    await iterator.return?.();
  }, { splitKeys: ["m"] });
});

test("watch() yields the current state of its keys, then the state after each change", async () => {
  await withVirtualCluster(async ({ client }) => {
    await put(client, { a: "1", b: "1", c: "1" });
    const received: string[] = [];
    for await (const { entries, changed } of client.watch(["b", "a", "x"], { value: codec.utf8 })) {
      received.push(
        `${changed.map(utf8Decode)}: ${entries.get("a")} ${entries.get("b")} ${entries.get("x")}`,
      );
      if (received.length === 1) await put(client, { a: undefined, c: "2" });
      else if (received.length === 2) await put(client, { b: "2", x: "1" });
      else break;
    }
    assert.deepEqual(received, ["a,b: 1 1 undefined", "a: undefined 1 undefined", "b,x: undefined 2 1"]);
    for await (const { entries } of client.watch({ prefix: "c" })) {
      assert.equal(entries.size, 1);
      break;
    }
    assert.throws(() => client.watch("a"), TypeError);
    assert.throws(() => client.watch([]), RangeError);
  });
});
