// SPDX-License-Identifier: Apache-2.0
// Stores something in every table of a data directory, and checks it after a restart. `v1/` is the result in
// format version 1; see ../README.md.

import assert from "node:assert/strict";
import { type Client, codec, connect, Kv, type Timestamp } from "../../../mod.ts";
import { kvrpcpb } from "../../../gen/mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault, ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";

/** Values that an application would persist outside the cluster. */
export interface Tokens {
  readonly clusterId: string;
  readonly regions: string;
  readonly safePoint: string;
  readonly beforeFlashback: string;
  readonly flashbackCursor: string;
  readonly feedCursor: string;
  readonly rawFeedCursor: string;
  readonly storageRevision: string;
  readonly lastTs: string;
}

const START_MS = 1_800_000_000_000;
const TEXT = { key: codec.utf8, value: codec.utf8 };
const LONG_VALUE = "x".repeat(300);
const MAX_U64 = 2n ** 64n - 1n;

/** Writes the history to a new directory. */
export function writeHistory(dataDir: string): Promise<Tokens> {
  const options: PlaygroundOptions = { dataDir, apiVersion: 2, stores: 3, mode: "txn" };
  return withCluster(START_MS, options, async (cluster, client, rawClient) => {
    const { pd, ranges } = client;
    const { raw } = rawClient;
    const put = (entries: Record<string, string>): Promise<void> =>
      client.transaction((txn) => Object.entries(entries).forEach(([key, value]) => txn.put(key, value)));

    await put({ "data/short": "collected", "data/long": `old${LONG_VALUE}`, "data/deleted": "1" });
    await put({ "data/short": "1", "data/long": LONG_VALUE, "range/a": LONG_VALUE, "destroyed/a": "1" });
    await client.transaction((txn) => txn.delete("data/deleted"));
    const { safePoint } = await client.gc(await pd.timestamp(), { waitMs: 0 });
    await pd.gc.setBarrier({ name: "export", ts: safePoint, ttlMs: 3_600_000 });
    await pd.gc.setBarrier({ name: "global", ts: safePoint, ttlMs: Infinity }, { isGlobal: true });
    await pd.gc.setBarrier({ name: "deleted", ts: safePoint, ttlMs: 3_600_000 });
    await pd.gc.deleteBarrier("deleted");
    await ranges.delete({ prefix: "range/" });
    await ranges.destroy({ prefix: "destroyed/" });

    await pd.labels.set({ id: "import", labels: { schedule: "deny" }, ranges: [{ prefix: "data/" }] });

    // A raw feed starts 10 seconds early, which must be after the safe point.
    await new Promise<void>((resolve) => cluster.connectOptions().environment.clock.timer(15_000, resolve));
    const beforeRaw = await pd.timestamp();
    await raw.batchPut([["kept", "1"], ["deleted", "1"], ["prefix/a", "1"]]);
    await raw.put("hour", "1", { ttlSeconds: 3_600 });
    await raw.put("second", "1", { ttlSeconds: 1 });
    await raw.deletePrefix("prefix/");
    await rawClient.plan(Kv.rawPut, { value: utf8Encode("1"), ttl: MAX_U64 })
      .toKeys(["forever"], () => ({ key: utf8Encode("forever") })).run();

    for (const key of ["flash/", "flash0", "closed/", "closed0", "merged"]) await cluster.split(key);
    await cluster.merge("merged");
    await cluster.moveLeader("flash/");
    await cluster.cutBuckets("data/", ["data/m"]);
    await put({ "flash/a": "good", "closed/a": "good" });
    const restoreTs = await pd.timestamp();
    await put({ "flash/a": "bad", "closed/a": "bad" });
    const { beforeTs } = await ranges.flashback({ prefix: "flash/" }, { to: restoreTs });

    await put({ "feed/1": "1" });
    const feedCursor = (await firstChanges(client.changes({ prefix: "feed/" }, { since: restoreTs }))).cursor;
    const rawFeed = rawClient.changes({ prefix: "deleted" }, { since: beforeRaw, mode: "raw" });
    const rawFeedCursor = (await firstChanges(rawFeed)).cursor;
    await put({ "feed/2": "2" });
    await raw.delete("deleted");

    const { revision } = await pd.storage.put("/app/a", "1");
    await pd.storage.put("/app/a", "2");
    await pd.config.store("/app/config", [{ name: "a", value: utf8Encode("1") }]);
    await pd.resourceGroups.add("batch", { unitsPerSecond: 500 });
    await pd.setExternalTimestamp(restoreTs);
    cluster.createKeyspace("shop", { id: 7, config: { owner: "sales" } });
    await pd.keyspaces.setState(cluster.createKeyspace("old").id, "disabled");
    cluster.labelStore(2n, { zone: "b" });
    await cluster.removeStore(await cluster.addStore());
    await cluster.addStore({ isEmpty: true, labels: { zone: "d" } });

    const rule = cluster.faults.add({ method: "KvFlashbackToVersion" }, fault.dropRequest());
    const flashbackCursor = await ranges.flashback({ prefix: "closed/" }, { to: restoreTs, timeoutMs: 2_000 })
      .then(() => assert.fail("The flashback finished"), (error) => error.cursor as string);
    rule.remove();
    await leaveLocks(client);
    return {
      clusterId: String(cluster.clusterId),
      regions: regionsOf(cluster),
      safePoint: String(safePoint),
      beforeFlashback: String(beforeTs),
      flashbackCursor: `${restoreTs} ${flashbackCursor}`,
      feedCursor,
      rawFeedCursor,
      storageRevision: String(revision),
      lastTs: String(await pd.timestamp()),
    };
  });
}

/** Opens the directory half an hour after the history began, and checks all of it. Modifies the directory. */
export function checkHistory(dataDir: string, tokens: Tokens): Promise<void> {
  return withCluster(START_MS + 1_800_000, { dataDir }, async (cluster, client, rawClient) => {
    const { pd, ranges } = client;
    const read = async (prefix: string, ts?: string): Promise<string[]> => {
      const snapshot = await client.snapshot(ts === undefined ? {} : { ts: BigInt(ts) as Timestamp });
      return (await snapshot.sub(prefix, TEXT).scan({}).toArray()).map(({ key, value }) => `${key}=${value}`);
    };
    assert.deepEqual([String(cluster.clusterId), cluster.apiVersion], [tokens.clusterId, "v2"]);
    assert.equal(regionsOf(cluster), tokens.regions);
    assert.deepEqual(
      cluster.stores().map(({ nodeState, labels }) => `${nodeState} ${labels.get("zone")}`),
      ["serving undefined", "serving b", "serving undefined", "removed undefined", "serving d"],
    );
    const bucketReport = await ranges.run({ prefix: "data/" }, () => {}, { byBuckets: true });
    assert.equal(bucketReport.tasks, 2);

    const locks = await Array.fromAsync(client.locks.scan({ prefix: "lock/" }), ({ key }) => text(key));
    assert.deepEqual(locks, [
      "lock/abandoned",
      "lock/async",
      "lock/pessimistic",
      "lock/secondary",
      "lock/shared",
    ]);
    assert.deepEqual(await read("lock/"), ["async=1", "primary=1", `secondary=${LONG_VALUE}`]);
    assert.deepEqual(await read("data/"), [`long=${LONG_VALUE}`, "short=1"]);
    assert.deepEqual([await read("range/"), await read("destroyed/")], [[], []]);
    assert.deepEqual([await read("flash/"), await read("flash/", tokens.beforeFlashback)], [["a=good"], [
      "a=bad",
    ]]);
    await assert.rejects(read("closed/"), /flashback/);
    const [to = "", cursor] = tokens.flashbackCursor.split(" ");
    await ranges.flashback({ prefix: "closed/" }, { to: BigInt(to) as Timestamp, cursor });
    assert.deepEqual(await read("closed/"), ["a=good"]);

    const raw = rawClient.raw.sub("", TEXT);
    assert.deepEqual(await raw.scanKeys({ end: "z" }).toArray(), ["forever", "hour", "kept"]);
    const ttlSeconds = await raw.ttl("hour") ?? 0;
    assert.ok(ttlSeconds > 1_700 && ttlSeconds < 1_900, `${ttlSeconds}`);

    const feed = await firstChanges(client.changes({ prefix: "feed/" }, { since: tokens.feedCursor }));
    assert.deepEqual(feed.changes.map(({ key }) => text(key)), ["feed/2"]);
    const rawFeed = rawClient.changes({ prefix: "deleted" }, { since: tokens.rawFeedCursor, mode: "raw" });
    assert.deepEqual((await firstChanges(rawFeed)).changes.map(({ value }) => value), [undefined]);

    const { gcSafePoint, txnSafePoint, barriers } = await pd.gc.state();
    assert.deepEqual([gcSafePoint, txnSafePoint].map(String), [tokens.safePoint, tokens.safePoint]);
    assert.equal(text(await pd.storage.get("/tidb/store/gcworker/saved_safe_point")), tokens.safePoint);
    const names = barriers.map(({ name }) => name);
    assert.deepEqual(["export", "deleted"].map((name) => names.includes(name)), [true, false]);
    assert.deepEqual((await pd.gc.states()).barriers.map(({ name }) => name), ["global"]);

    const revision = BigInt(tokens.storageRevision);
    assert.equal(text(await pd.storage.get("/app/a")), "2");
    assert.equal(text(await pd.storage.get("/app/a", { revision })), "1");
    assert.ok((await pd.storage.put("/app/a", "3")).revision > revision + 1n);
    assert.deepEqual((await pd.config.load("/app/config")).items.map(({ value }) => text(value)), ["1"]);
    assert.equal((await pd.resourceGroups.get("batch"))?.unitsPerSecond, 500);
    assert.deepEqual((await pd.labels.list()).map(({ id }) => id), ["import"]);
    assert.equal(String(await pd.externalTimestamp()), to);
    const keyspaces = await Array.fromAsync(
      pd.keyspaces.list(),
      ({ id, name, state }) => `${id} ${name} ${state}`,
    );
    assert.deepEqual(keyspaces, ["0 DEFAULT enabled", "7 shop enabled", "8 old disabled"]);
    assert.ok(await pd.timestamp() > BigInt(tokens.lastTs));

    // New IDs must not collide with the stored ones.
    const before = cluster.regions().flatMap(({ id, peers }) => [id, ...peers.map((peer) => peer.id)]);
    await cluster.split("data/n");
    assert.ok(before.every((id) => id < cluster.regionOf("data/").id));
  });
}

/** Simulates crashed clients: leaves locks of each kind, of committed and uncommitted transactions. */
async function leaveLocks(client: Client): Promise<void> {
  const { Op } = kvrpcpb;
  const prewrite = async (entries: Record<string, string>, useAsyncCommit = false): Promise<bigint> => {
    const startVersion = await client.pd.timestamp();
    const mutations = Object.entries(entries)
      .map(([key, value]) => ({ op: Op.Put, key: utf8Encode(key), value: utf8Encode(value) }));
    const keys = mutations.map(({ key }) => key);
    await client.plan(Kv.kvPrewrite, {
      startVersion,
      primaryLock: keys[0] ?? assert.fail(),
      lockTtl: 3_000n,
      useAsyncCommit,
    })
      .toKeys(keys, () => ({ mutations })).run();
    return startVersion;
  };
  await prewrite({ "lock/abandoned": LONG_VALUE });
  await prewrite({ "lock/async": "1" }, true);
  const startVersion = await prewrite({ "lock/primary": "1", "lock/secondary": LONG_VALUE });
  await client.plan(Kv.kvCommit, { startVersion, commitVersion: await client.pd.timestamp() })
    .toKeys(["lock/primary"], (keys) => ({ keys: [...keys] })).run();
  const ts = await client.pd.timestamp();
  const primaryLock = utf8Encode("lock/pessimistic");
  for (
    const [key, op] of [[primaryLock, Op.PessimisticLock], [
      utf8Encode("lock/shared"),
      Op.SharedPessimisticLock,
    ]] as const
  ) {
    await client.plan(Kv.kvPessimisticLock, {
      startVersion: ts,
      forUpdateTs: ts,
      primaryLock,
      lockTtl: 3_000n,
    })
      .toKeys([key], () => ({ mutations: [{ op, key }] })).run();
  }
}

async function withCluster<T>(
  startMs: number,
  options: PlaygroundOptions,
  body: (cluster: Playground, client: Client, rawClient: Client) => Promise<T>,
): Promise<T> {
  const clock = new ManualClock(startMs);
  const run = async (): Promise<T> => {
    await using cluster = await Playground.start({ ...options, clock, seed: 1 });
    await using client = await connect(cluster, { mode: "txn" });
    await using rawClient = await connect(cluster, { mode: "raw" });
    return await body(cluster, client, rawClient);
  };
  return await clock.run(run());
}

async function firstChanges<T extends { readonly changes: readonly unknown[] }>(
  feed: AsyncIterable<T>,
): Promise<T> {
  for await (const event of feed) if (event.changes.length > 0) return event;
  assert.fail("The feed ended");
}

function regionsOf(cluster: Playground): string {
  return cluster.regions().map(({ id, start, version, confVer, peers, leader }) =>
    `${id}:${start.length}:${version}:${confVer}:${peers.length}:${leader?.storeId}`
  ).join(" ");
}

function text(bytes: Uint8Array | undefined): string | undefined {
  return bytes && new TextDecoder().decode(bytes);
}
