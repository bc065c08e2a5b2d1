// SPDX-License-Identifier: Apache-2.0
// Requests, lock waits, limits and telemetry of serializable commits, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanRecorder } from "../../../../cli/commands/trace/span_recorder.ts";
import {
  type BeginOptions,
  type Client,
  codec,
  connect,
  type ConnectOptions,
  type InterceptedCall,
  type Transaction,
  TransactionDetails,
  WriteConflictError,
} from "../../../../mod.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import { defineCollection } from "../../../../src/collection/mod.ts";
import { defineExpiring } from "../../../../src/expiry/mod.ts";
import { openKv } from "../../../../src/kv/mod.ts";
import { createMetrics } from "../../../../src/metrics/mod.ts";
import { fault, Playground } from "../../../../src/playground/mod.ts";
import { MemoryNetwork } from "../../../../src/rpc/memory/transport.ts";
import { ManualClock, SeededRandom } from "../../../../src/testing/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { flattenSpans } from "../../../helpers/span_tree.ts";

interface Fixture {
  readonly cluster: Playground;
  /** Serializable by default. */
  readonly client: Client;
  /** Uses snapshot isolation; its requests are not recorded. */
  readonly other: Client;
  readonly sent: (InterceptedCall & { readonly at: number })[];
  readonly clock: ManualClock;
}

/** Regions start at "h" and "p". One-way latency is 1 ms. */
async function withFixture(
  options: ConnectOptions,
  body: (fixture: Fixture) => Promise<void>,
  seed = 1,
): Promise<void> {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(seed) };
  const network = new MemoryNetwork(environment, { latencyMs: () => 1 });
  await using cluster = await Playground.start({
    environment,
    network,
    dataMode: "txn",
    splitKeys: ["h", "p"],
  });
  const sent: Fixture["sent"] = [];
  await clock.run(
    (async () => {
      await using other = await connect(cluster);
      await using client = await connect(cluster, {
        isolation: "serializable",
        interceptors: [(call, next) => {
          if (call.method.startsWith("Kv")) sent.push({ ...call, at: clock.now() });
          return next(call);
        }],
        ...options,
      });
      await client.transaction((txn) => txn.scan({}).toArray());
      await body({ cluster, client, other, sent, clock });
    })(),
    600_000,
  );
}

function sleep(clock: ManualClock, ms: number): Promise<void> {
  return new Promise((resolve) => clock.timer(ms, resolve));
}

/** Commits, and returns the protocol and the requests of each round trip. */
async function traceCommit({ sent }: Fixture, txn: Transaction): Promise<string[]> {
  sent.length = 0;
  const { path } = await txn.commit();
  const rounds = Map.groupBy(sent, ({ at }) => at).values();
  return [path, ...Array.from(rounds, (calls) => calls.map(({ method }) => method).sort().join(" "))];
}

async function expectValidationConflict(commit: Promise<unknown>): Promise<WriteConflictError> {
  const error = await rejectsKind(commit, "write-conflict");
  assert.ok(error instanceof WriteConflictError);
  assert.deepEqual([error.reason, error.retry], ["read-validation", "transaction"]);
  return error;
}

test("read validation is skipped if a transaction is read-only or writes every key that it reads", () =>
  withFixture({}, async (fixture) => {
    for (const mode of ["optimistic", "pessimistic"] as const) {
      const reader = await fixture.client.begin({ mode, maxReadSetBytes: 1 });
      await Promise.all([reader.get("a"), reader.scan({}).toArray(), reader.count({})]);
      assert.deepEqual(await traceCommit(fixture, reader), ["none"]);
      const writer = await fixture.client.begin({ mode });
      await writer.update("a", () => mode);
      await writer.getForUpdate("b");
      assert.deepEqual(await traceCommit(fixture, writer), ["1pc", "KvPrewrite"]);
    }
  }));

test("read validation takes one round trip to the leaders of all regions", () =>
  withFixture({}, async (fixture) => {
    await fixture.other.transaction((txn) => ["a", "b", "i", "q"].forEach((key) => txn.put(key, "1")));
    const txn = await fixture.client.begin({ replicaRead: "follower" });
    await txn.batchGet(["c", "r"]);
    await txn.scan({}, { reverse: true }).toArray();
    txn.put("d", "1");
    const validation = "KvBatchGet KvBatchGet KvScan KvScan KvScan KvScan KvScan";
    assert.deepEqual(await traceCommit(fixture, txn), ["2pc", "KvPrewrite", validation, "KvCommit"]);
    const versions = fixture.sent.flatMap(({ request }) => (request as { version?: bigint }).version ?? []);
    assert.deepEqual(new Set(versions), new Set([txn.commitTs]));
  }));

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`readers wait for a validated ${mode} commit instead of pushing its min_commit_ts`, () =>
    withFixture({}, async (fixture) => {
      const txn = await fixture.client.begin({ mode });
      await txn.get("q");
      txn.put("a", "new");
      fixture.cluster.faults.add({ method: "KvCommit" }, fault.delay(200));
      const commitPromise = traceCommit(fixture, txn);
      await sleep(fixture.clock, 100);
      assert.equal(
        utf8Decode(await (await fixture.other.snapshot()).get("a") ?? assert.fail("absent")),
        "new",
      );
      assert.deepEqual((await commitPromise).slice(-3), ["KvPrewrite", "KvBatchGet", "KvCommit"]);
    }));
}

test("if two serializable commits wait for each other's locks, the younger one succeeds", () =>
  withFixture({}, async ({ client }) => {
    const [olderTxn, youngerTxn] = [await client.begin(), await client.begin()];
    await Promise.all([olderTxn.get("a"), youngerTxn.get("q")]);
    olderTxn.put("q", "1");
    youngerTxn.put("a", "1");
    const [error] = await Promise.all([expectValidationConflict(olderTxn.commit()), youngerTxn.commit()]);
    assert.equal(error.conflictTs, youngerTxn.startTs);
  }));

test("read validation does not wait for a younger transaction whose primary is blocked by the validating transaction", () =>
  withFixture({}, async ({ cluster, client, other, clock }) => {
    const [olderTxn, youngerTxn] = [await client.begin(), await other.begin({ commit: "2pc" })];
    await olderTxn.get("q");
    olderTxn.put("a", "older");
    for (const key of ["a", "q"]) youngerTxn.put(key, "younger");
    cluster.faults.add({ method: "KvBatchGet", times: 1 }, fault.delay(50));
    const conflictPromise = expectValidationConflict(olderTxn.commit());
    await sleep(clock, 10);
    await youngerTxn.commit();
    assert.equal((await conflictPromise).conflictTs, youngerTxn.startTs);
  }));

test("validation stops waiting for the lock of a stalled older commit", () =>
  withFixture({}, async ({ cluster, client, clock }) => {
    const [olderTxn, youngerTxn] = [await client.begin(), await client.begin()];
    await Promise.all([olderTxn.get("i"), youngerTxn.get("q")]);
    olderTxn.put("q", "1");
    youngerTxn.put("a", "1");
    cluster.faults.add({ method: "KvCommit", times: 1 }, fault.delay(2_500));
    const commitPromise = olderTxn.commit();
    await sleep(clock, 50);
    assert.equal((await expectValidationConflict(youngerTxn.commit())).conflictTs, olderTxn.startTs);
    await commitPromise;
  }));

test("a validated commit's commitTs exceeds a conflicting version's, even if that version is ahead of the TSO", () => {
  let futureTs = 0n;
  return withFixture({
    // Simulates a key that 1PC committed at a timestamp ahead of the TSO.
    interceptors: [async (call, next) => {
      const response = await next(call);
      if (call.method !== "KvPessimisticLock") return response;
      const { results } = response as { results: object[] };
      futureTs = (call.request as { forUpdateTs: bigint }).forUpdateTs + (100n << 18n);
      return { ...response as object, results: [{ ...results[0], type: 1, lockedWithConflictTs: futureTs }] };
    }, (call, next) => {
      const request = { ...call.request as object, forUpdateTsConstraints: [] };
      return next(call.method === "KvPrewrite" ? { ...call, request } : call);
    }],
  }, async ({ client }) => {
    const txn = await client.begin({ mode: "pessimistic" });
    await txn.get("q");
    await txn.update("a", () => "1");
    assert.ok(((await txn.commit()).commitTs ?? 0n) > futureTs);
  });
});

test("read validation covers a key that was inserted and then deleted", () =>
  withFixture({}, async ({ cluster, client, other, clock }) => {
    const txn = await client.begin();
    txn.insert("q", "1");
    txn.delete("q");
    txn.put("a", "q was free");
    cluster.faults.add({ method: "KvPrewrite", key: "a", times: 1 }, fault.delay(100));
    const conflictPromise = expectValidationConflict(txn.commit());
    await sleep(clock, 10);
    await other.transaction((txn) => txn.put("q", "taken"));
    assert.equal(utf8Decode((await conflictPromise).key), "q");
  }));

test("a serialization conflict error includes the key and range, redacted unless revealKeys is set", async () => {
  for (const revealKeys of [false, true]) {
    await withFixture({ revealKeys }, async ({ client, other }) => {
      const txn = await client.begin();
      await txn.scan({ start: "a", end: "c" }).toArray();
      await other.transaction((txn) => txn.put("bb", "1"));
      txn.put("q", "1");
      const { message, key, range } = await expectValidationConflict(txn.commit());
      const keyDescription = revealKeys
        ? "6262 in the scanned range [61, 63)"
        : "<redacted> (2 bytes) in the scanned range [<redacted> (1 byte), <redacted> (1 byte))";
      assert.equal(
        message,
        `Serialization conflict on key ${keyDescription}: inserted by a concurrent transaction`,
      );
      assert.deepEqual(
        [key, range?.start, range?.end].map((bytes) => bytes && utf8Decode(bytes)),
        ["bb", "a", "c"],
      );
    });
  }
});

test("a read set above its limit fails the commit before any write; repeated reads count once", () =>
  withFixture({}, async ({ client, other, sent }) => {
    await other.transaction((txn) => ["a", "b"].forEach((key) => txn.put(key, new Uint8Array(1_000))));
    const copy = (...keys: string[]): Promise<void> =>
      client.transaction(async (txn) => {
        for (const key of keys) txn.put("q", await txn.get(key) ?? "none");
      }, { maxReadSetBytes: 2_000 });
    await copy("a", "a", "a");
    sent.length = 0;
    assert.match(
      (await rejectsKind(copy("a", "b"), "too-large")).message,
      /exceeds 2000 bytes.*"maxReadSetBytes"/,
    );
    assert.deepEqual(sent.map(({ method }) => method), ["KvGet", "KvGet"]);
  }));

test("unsupported option combinations are rejected, and a transaction can override the client's isolation level", () =>
  withFixture({}, async ({ cluster, client, other }) => {
    await assert.rejects(client.begin({ pipelined: true }), /"pipelined" in a serializable transaction/);
    await assert.rejects(
      other.transaction(() => {}, { pipelined: true, isolation: "serializable" }),
      TypeError,
    );
    for (const isolation of ["read-committed", "SERIALIZABLE", true]) {
      await assert.rejects(client.begin({ isolation } as BeginOptions), /"isolation"/);
      await assert.rejects(connect(cluster, { isolation } as ConnectOptions), /"isolation"/);
    }
    const txnPromises = [
      client.begin(),
      other.begin(),
      client.begin({ pipelined: true, isolation: "snapshot" }),
    ];
    assert.deepEqual(
      (await Promise.all(txnPromises)).map((txn) => txn.isolation),
      ["serializable", "snapshot", "snapshot"],
    );
    await other.transaction((txn) => txn.put("job", "1"));
    await using txn = await client.begin({ mode: "pessimistic" });
    await rejectsKind(txn.getForUpdate("job", { skipLocked: true }), "misuse");
    await rejectsKind(txn.scanForUpdate({ prefix: "none" }, { limit: 1, skipLocked: true }), "misuse");
    assert.equal((await txn.unvalidated().scanForUpdate({}, { limit: 1, skipLocked: true })).length, 1);
  }));

test("a slow writer to a range is not starved by continuous fast writers", () =>
  withFixture({}, async ({ client, clock }) => {
    let [id, isDone] = [0, false];
    const extend = (ms: number): Promise<void> =>
      client.transaction(async (txn) => {
        await txn.scanKeys({ prefix: "a" }).toArray();
        await sleep(clock, ms);
        txn.put(`a${id++}`, "1");
      });
    const stream = (async () => {
      while (!isDone) await extend(0);
    })();
    await extend(100).finally(() => isDone = true);
    await stream;
    assert.ok(id > 10);
  }));

test("the library's internal transactions ignore a default isolation level of serializable", () => {
  const events: string[] = [];
  return withFixture({ observe: ({ type }) => void events.push(type) }, async ({ client }) => {
    const kv = openKv(client, { sweepEveryMs: 0 });
    const delivered = Promise.withResolvers<unknown>();
    const listener = kv.listenQueue(delivered.resolve);
    await kv.atomic().check({ key: ["a"], versionstamp: null }).sum(["b"], 1n).enqueue("job").commit();
    assert.equal(await delivered.promise, "job");
    kv.close();
    await listener;
    const text = { key: codec.utf8, value: codec.utf8 };
    const sessions = defineExpiring({ prefix: "session/", ...text });
    const users = defineCollection({ prefix: "user/", ...text, indexes: { byCity: (city) => city } });
    await client.transaction((txn) => {
      sessions.in(txn).put("ada", "1", { expiresAtMs: 1 });
      txn.put("user/ada", "London");
    });
    assert.deepEqual(await sessions.sweep(client), { removed: 1 });
    await users.reindex(client);
    assert.equal(await users.in(await client.snapshot()).byCity.count({}), 1);
    assert.ok(events.includes("commit") && !events.includes("validation"));
  });
});

test("read validation is recorded in metrics, spans and TransactionDetails", () => {
  const metrics = createMetrics();
  const tracer = new SpanRecorder();
  return withFixture({ observe: metrics.observe, tracer }, async ({ client, other }) => {
    const details = new TransactionDetails();
    await client.transaction(async (txn) => {
      if (await txn.get("a") === undefined) await other.transaction((txn) => txn.put("a", "1"));
      txn.put("q", "1");
    }, { details });
    assert.equal(details.steps.get("validate")?.count, 2);
    for (const result of ["ok", "conflict"]) {
      assert.match(
        metrics.text(),
        new RegExp(`txn_validation_seconds_count\\{result="${result}"\\} 1$`, "m"),
      );
    }
    assert.match(metrics.text(), /txn_read_set_bytes_count 2$/m);
    const spans = flattenSpans(tracer.roots).filter(({ name }) => name === "validate reads");
    assert.deepEqual(spans.map(({ attributes }) => attributes["tikv.validation.keys"]), [1, 1]);
  });
});
