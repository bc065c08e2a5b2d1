// SPDX-License-Identifier: Apache-2.0
// Flashback and region splits, and long operations while a store is killed.

import assert from "node:assert/strict";
import { type Client, connect, type Timestamp, UnfinishedFlashbackError } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { lockedKeys, scanAll, splitAt, text, write } from "./txn_fixture.ts";

/** Each region gets an even number of identical changes, which cancel out in TiKV's XOR checksum. */
const OLD = { a1: "3", a2: "3", m1: "3", m2: "3" };
const NEW = { a1: "0", a2: "0", m1: "0", m2: "0" };

/** Writes both versions into two regions, and returns a timestamp between them. */
async function writeTwoVersions(fixture: Fixture): Promise<Timestamp> {
  await splitAt(fixture, "m");
  await write(fixture, OLD);
  const { ts } = await fixture.client.snapshot();
  await write(fixture, NEW);
  return ts;
}

/** Stops a flashback before it restores the first region, and returns its cursor. */
async function interruptFlashback({ client, prefix }: Fixture, to: Timestamp): Promise<string> {
  const error = await client.ranges.flashback({ prefix }, {
    to,
    onProgress: ({ step }) => assert.equal(step, "close"),
  }).catch((error) => error);
  assert.ok(error instanceof UnfinishedFlashbackError, String(error));
  return error.cursor;
}

async function barriersOf({ pd }: Client): Promise<string[]> {
  return (await pd.safePoints.state()).barriers.map(({ name }) => name).filter((name) =>
    name.startsWith("flashback-")
  );
}

/** Runs `work` with a client that kills the leader store of "m1" before its first `method` request. */
async function withStoreKilledAt(
  fixture: Fixture,
  method: string,
  work: (client: Client) => Promise<void>,
): Promise<void> {
  let killed: Promise<bigint> | undefined;
  const kill = async (): Promise<bigint> => {
    const id = (await fixture.client.pd.region(`${fixture.prefix}m1`))?.leader?.storeId;
    assert.ok(id !== undefined);
    await fixture.control.stopStore(id);
    return id;
  };
  const client = await fixture.connect({
    timeoutMs: 90_000,
    interceptors: [async (call, next) => {
      if (call.method === method) await (killed ??= kill());
      return await next(call);
    }],
  });
  try {
    await work(client);
    assert.ok(killed !== undefined, `${method} was not sent`);
  } finally {
    if (killed !== undefined) await fixture.control.startStore(await killed);
  }
}

export function txnRangesSuite(backend: Backend): void {
  flashbackTests(backend);
  splitTests(backend);
  failoverTests(backend);
}

const needs = ["split", "change-feed"] as const;

function flashbackTests(backend: Backend): void {
  contract(
    backend,
    "ranges: cancelFlashback() removes the locks and the GC barrier",
    { needs },
    async (baseFixture) => {
      // The flashback lock's primary key is memcomparable-encoded (0xff after each 8-byte group), so it sorts
      // into a later region.
      const fixture = { ...baseFixture, prefix: `fb/order/${baseFixture.prefix}` };
      const range = { prefix: "fb/" };
      const { client } = fixture;
      const to = await writeTwoVersions(fixture);
      const onProgress = ({ step }: { step: string }): void => assert.equal(step, "close");
      await assert.rejects(client.ranges.flashback(range, { to, onProgress }), UnfinishedFlashbackError);
      assert.equal((await barriersOf(client)).length, 1);
      let requests = 0;
      const other = await fixture.connect({
        interceptors: [(call, next) => {
          if (call.method === "KvFlashbackToVersion") assert.ok(++requests < 200, "cancelFlashback() spins");
          return next(call);
        }],
      });
      assert.ok((await other.ranges.cancelFlashback(range, { concurrency: 1 })).regions >= 2);
      assert.deepEqual(await lockedKeys(fixture), []);
      assert.deepEqual(await scanAll(fixture), NEW);
      assert.deepEqual(await barriersOf(client), []);
    },
  );

  contract(
    backend,
    "ranges: a flashback cannot resume after cancelFlashback()",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const to = await writeTwoVersions(fixture);
      const cursor = await interruptFlashback(fixture, to);
      await client.ranges.cancelFlashback({ prefix });
      await assert.rejects(client.ranges.flashback({ prefix }, { to, cursor }), UnfinishedFlashbackError);
      assert.deepEqual(await scanAll(fixture), NEW);
      assert.deepEqual(await barriersOf(client), []);
      await client.ranges.flashback({ prefix }, { to });
      assert.deepEqual(await scanAll(fixture), OLD);
    },
  );

  contract(
    backend,
    "ranges: resuming after a crashed cancelFlashback() does not crash TiKV",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const to = await writeTwoVersions(fixture);
      const cursor = await interruptFlashback(fixture, to);
      let hasRegionLeftFlashback = false;
      const crashingClient = await fixture.connect({
        interceptors: [async (call, next) => {
          if (hasRegionLeftFlashback) throw new Error("crashed");
          const response = await next(call);
          hasRegionLeftFlashback = call.method === "KvFlashbackToVersion";
          return response;
        }],
      });
      await assert.rejects(crashingClient.ranges.cancelFlashback({ prefix }, { concurrency: 1 }), /crashed/);
      await client.transaction((txn) => txn.put(`${prefix}a2`, "later"), { commit: "2pc" });
      const resumePromise = client.ranges.flashback({ prefix }, { to, cursor, concurrency: 1 });
      await assert.rejects(resumePromise, /not closed by this flashback/);
      await client.ranges.cancelFlashback({ prefix });
      assert.deepEqual(await scanAll(fixture), { ...NEW, a2: "later" });
    },
  );

  contract(backend, "ranges: resuming from a stale cursor fails without affecting a newer flashback", {
    needs,
  }, async (fixture) => {
    const { client, prefix } = fixture;
    const to = await writeTwoVersions(fixture);
    const staleCursor = await interruptFlashback(fixture, to);
    await client.ranges.cancelFlashback({ prefix });
    const cursor = await interruptFlashback(fixture, to);
    await assert.rejects(
      client.ranges.flashback({ prefix }, { to, cursor: staleCursor }),
      UnfinishedFlashbackError,
    );
    // The second call is a no-op, because every region is already restored.
    for (let i = 0; i < 2; i++) await client.ranges.flashback({ prefix }, { to, cursor });
    assert.deepEqual(await scanAll(fixture), OLD);
    assert.deepEqual(await barriersOf(client), []);
  });

  contract(
    backend,
    "ranges: flashback restores [start, end) and includes a commit exactly at `to`",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const txn = await client.begin({ commit: "2pc" });
      for (const [key, value] of Object.entries(OLD)) txn.put(prefix + key, value);
      const { commitTs: to } = await txn.commit();
      assert.ok(to !== undefined);
      await write(fixture, NEW);
      const range = { start: `${prefix}a2`, end: `${prefix}m2` };
      const { beforeTs } = await client.ranges.flashback(range, { to });
      assert.deepEqual(await scanAll(fixture), { ...NEW, a2: "3", m1: "3" });
      const readAt = async (ts: bigint) =>
        text(await (await client.snapshot({ ts: ts as Timestamp })).get(range.start));
      assert.deepEqual([await readAt(beforeTs), await readAt(beforeTs + 1n)], ["0", "3"]);
    },
  );
}

function splitTests(backend: Backend): void {
  const assertBoundary = ({ pd }: Client, key: string): Promise<void> =>
    until(async () => text((await pd.region(key))?.start) === key, `a region starts at ${key}`, 15_000);

  contract(
    backend,
    "ranges: splitRegions() accepts unsorted, repeated and existing keys",
    { needs },
    async (fixture) => {
      const keys = ["6", "3", "9", "3", "1"].map((key) => fixture.prefix + key);
      assert.equal((await fixture.client.pd.splitRegions(keys)).finishedPercentage, 100);
      for (const key of keys) await assertBoundary(fixture.client, key);
      assert.equal((await fixture.client.pd.splitRegions(keys)).finishedPercentage, 100);
    },
  );

  contract(
    backend,
    "ranges: PD calls with keys fail while the data mode is unknown",
    { needs },
    async (fixture) => {
      await write(fixture, { ada: "1" });
      const { target, options } = fixture.cluster;
      const { pd: addresses, ...networkOptions } = typeof target === "object" && "connectOptions" in target
        ? target.connectOptions()
        : { pd: target, transport: options.transport };
      // `connectOptions()` carries the data mode under its deprecated name, so clear both.
      const unknownMode = { dataMode: undefined, mode: undefined };
      await using client = await connect(addresses, { ...options, ...networkOptions, ...unknownMode });
      const { pd } = client;
      const key = `${fixture.prefix}m`;
      const range = { prefix: key };
      await rejectsKind(pd.splitRegions([key]), "misuse");
      await rejectsKind(pd.labels.set({ id: "guess", labels: { a: "b" }, ranges: [range] }), "misuse");
      await rejectsKind(
        pd.placement.set({ group: "g", id: "guess", range, role: "learner", count: 1 }),
        "misuse",
      );
      await using standalonePd = await Pd.connect(addresses, {
        transport: networkOptions.transport,
        tls: options.tls,
      });
      await rejectsKind(standalonePd.splitRegions([key]), "misuse");
      assert.deepEqual(await scanAll({ ...fixture, client }), { ada: "1" });
      // This `pd` handle was created before the client detected the data mode.
      await rejectsKind(pd.splitRegions([key]), "misuse");
      await client.pd.splitRegions([key]);
      await assertBoundary(fixture.client, key);
    },
  );

  // The "gc" capability implies that the cluster's configuration may be changed.
  contract(
    backend,
    "ranges: under-replicated regions can be split",
    { needs: [...needs, "gc"] },
    async (fixture) => {
      const { client, prefix } = fixture;
      const to = await writeTwoVersions(fixture);
      const path = "/pd/api/v1/config";
      const { replication } = await client.pd.http("GET", path) as {
        replication: { "max-replicas": number };
      };
      await client.pd.http("POST", path, { body: { "max-replicas": 9 } });
      try {
        await client.ranges.flashback({ prefix }, { to, timeoutMs: 30_000 });
        assert.equal((await client.pd.splitRegions([`${prefix}x`])).finishedPercentage, 100);
      } finally {
        await client.pd.http("POST", path, { body: { "max-replicas": replication["max-replicas"] } });
      }
      await assertBoundary(client, `${prefix}x`);
      assert.deepEqual(await scanAll(fixture), OLD);
    },
  );
}

function failoverTests(backend: Backend): void {
  const options = { needs: [...needs, "stores", "gc"] } as const;

  contract(backend, "failover: flashback finishes while a store is killed", options, async (fixture) => {
    const to = await writeTwoVersions(fixture);
    await withStoreKilledAt(fixture, "KvFlashbackToVersion", async (client) => {
      await client.ranges.flashback({ prefix: fixture.prefix }, { to });
      assert.deepEqual(await scanAll({ ...fixture, client }), OLD);
    });
  });

  contract(backend, "failover: gc() resolves locks while a store is killed", options, async (fixture) => {
    await writeTwoVersions(fixture);
    const lockHolder = await fixture.client.begin({ mode: "pessimistic" });
    await lockHolder.sub(fixture.prefix).lock(["a1", "m1"]);
    await withStoreKilledAt(fixture, "KvScanLock", async (client) => {
      const targetTs = await client.pd.timestamp();
      assert.equal((await client.gc(targetTs, { waitMs: 0 })).safePoint, targetTs);
      assert.deepEqual(await lockedKeys({ ...fixture, client }), []);
      assert.deepEqual(await scanAll({ ...fixture, client }), NEW);
    });
    await lockHolder.rollback();
  });

  contract(
    backend,
    "failover: a pipelined transaction commits while a store is killed",
    options,
    async (fixture) => {
      await writeTwoVersions(fixture);
      await withStoreKilledAt(fixture, "KvGet", async (client) => {
        const txn = await client.begin({ pipelined: { flushBytes: 1 } });
        const view = txn.sub(fixture.prefix);
        view.put("a1", "3");
        view.put("m1", "3");
        await txn.ready();
        await until(() => txn.memoryBytes === 0, "the writes are flushed", 30_000);
        const readPromise = (await client.snapshot()).get(`${fixture.prefix}z`);
        view.put("a2", "3");
        view.put("m2", "3");
        await Promise.all([readPromise, txn.commit()]);
        assert.deepEqual(await scanAll({ ...fixture, client }), OLD);
      });
    },
  );
}
