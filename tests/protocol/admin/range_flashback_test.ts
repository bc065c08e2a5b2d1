// SPDX-License-Identifier: Apache-2.0
// `ranges.flashback()` under faults, on an embedded cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  connect,
  type FlashbackProgress,
  type Timestamp,
  timestampOf,
  UndeterminedError,
  UnfinishedFlashbackError,
} from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { hasKind, rejectsKind } from "../../helpers/error_kind.ts";
import { type ClientFixture, startClientFixture } from "../txn/client_fixture.ts";

const RANGE = { prefix: "r/" };

interface Fixture extends ClientFixture {
  put(entries: Readonly<Record<string, string | null>>): Promise<void>;
  /** Returns all entries as one string. */
  read(ts?: Timestamp): Promise<string>;
  now(): Promise<Timestamp>;
  barriers(): Promise<string[]>;
}

async function setUp({ apiVersion = 1 }: { readonly apiVersion?: 1 | 2 } = {}): Promise<Fixture> {
  const base = await startClientFixture({}, { apiVersion });
  const { client, run } = base;
  return {
    ...base,
    put: (entries) =>
      run(client.transaction((txn) => {
        for (const [key, value] of Object.entries(entries)) {
          if (value === null) txn.delete(key);
          else txn.put(key, value);
        }
      })),
    read: (ts) =>
      run((async () => {
        const snapshot = await client.snapshot({ ts });
        const pairs: string[] = [];
        for await (const { key, value } of snapshot.scan({})) {
          pairs.push(`${utf8Decode(key)}=${value.length > 9 ? value.length : utf8Decode(value)}`);
        }
        return pairs.join(" ");
      })()),
    now: () => run(client.pd.timestamp()),
    barriers: async () => {
      const { states } = await run(client.pd.safePoints.states());
      return states.flatMap(({ barriers }) => barriers.map(({ name }) => name));
    },
  };
}

/** Splits the range into four regions, writes twice, and returns a timestamp between the writes. */
async function seedVersions(fixture: Fixture): Promise<Timestamp> {
  const { client, put, run, now } = fixture;
  await run(client.pd.splitRegions(["r/3", "r/5", "r/7"]));
  await put({ "a": "1", "r/1": "1", "r/2": "1", "r/4": "x".repeat(500), "r/6": "1", "r/8": "1", "z": "1" });
  const to = await now();
  await put({ "a": "2", "r/1": "2", "r/2": null, "r/4": "2", "r/8": "2", "z": "2" });
  await put({ "r/3": "new", "r/9": "new" });
  return to;
}

const CHANGED = "a=2 r/1=2 r/3=new r/4=2 r/6=1 r/8=2 r/9=new z=2";
const RESTORED = "a=2 r/1=1 r/2=1 r/4=500 r/6=1 r/8=1 z=2";

for (const apiVersion of [1, 2] as const) {
  test(`[TXN-187] flashback() restores old data and can be undone with beforeTs (API version ${apiVersion})`, async () => {
    await using fixture = await setUp({ apiVersion });
    const { client, run, read, put } = fixture;
    const to = await seedVersions(fixture);
    const steps: string[] = [];
    const onProgress = ({ step, regions }: FlashbackProgress): void => void steps.push(`${step} ${regions}`);
    const { regions, beforeTs } = await run(client.ranges.flashback(RANGE, { to, onProgress }));
    assert.equal(regions, 4);
    assert.equal(
      steps.join(),
      "close 0,close 1,close 2,close 3,close 4,restore 0,restore 1,restore 2,restore 3,restore 4",
    );
    assert.equal(await read(), RESTORED);
    assert.equal(await read(beforeTs), CHANGED);
    assert.deepEqual(await fixture.barriers(), []);
    await put({ "r/5": "later" });
    assert.equal((await run(client.ranges.flashback(RANGE, { to: beforeTs }))).regions, 4);
    assert.equal(await read(), CHANGED);
  });
}

test("[TXN-187] a range in flashback serves only older snapshots, and adjacent ranges stay writable", async () => {
  await using fixture = await setUp();
  const { client, cluster, run, put } = fixture;
  const to = await seedVersions(fixture);
  const before = await run(client.snapshot());
  const delayRule = cluster.faults.add({ method: "KvFlashbackToVersion" }, fault.delay(60_000));
  let isPrepared = false;
  const flashback = client.ranges.flashback(RANGE, {
    to,
    onProgress: ({ step }) => isPrepared = step === "restore",
  });
  while (!isPrepared) await run(client.pd.timestamp());
  const snapshotDuringFlashback = await run(client.snapshot());
  await assert.rejects(run(snapshotDuringFlashback.get("r/1")), hasKind("region-unavailable"));
  await assert.rejects(put({ "r/1": "3" }), hasKind("region-unavailable"));
  assert.equal(utf8Decode(await run(before.get("r/1")) ?? new Uint8Array(0)), "2");
  await put({ a: "3", z: "3" });
  await assert.rejects(cluster.split("r/11"), RangeError);
  await assert.rejects(run(client.ranges.flashback(RANGE, { to })), (error) => {
    assert.match(String(error), /Another flashback has closed regions/);
    return hasKind("region-unavailable")(error);
  });
  assert.ok(delayRule.hits > 0);
  await run(flashback);
  assert.equal(await fixture.read(), RESTORED.replace("a=2", "a=3").replace("z=2", "z=3"));
});

test("[TXN-187] flashback() succeeds despite lost responses, leader transfers and region splits", async () => {
  await using fixture = await setUp();
  const { client, cluster, run } = fixture;
  const to = await seedVersions(fixture);
  // Makes the client's region cache stale.
  await cluster.split("r/11");
  await cluster.split("r/81");
  const dropRules = ["KvPrepareFlashbackToVersion", "KvFlashbackToVersion"].map((method) =>
    cluster.faults.add({ method, skip: 1, times: 2 }, fault.dropResponse())
  );
  const onProgress = (): void => {
    for (const key of ["r/1", "r/4", "r/8"]) void cluster.transferLeader(key);
  };
  await run(client.ranges.flashback(RANGE, { to, concurrency: 2, onProgress }));
  assert.deepEqual(dropRules.map(({ hits }) => hits), [2, 2]);
  assert.equal(await fixture.read(), RESTORED);
});

test("[TXN-187] a flashback request retried after a lost response does not overwrite later writes to the region", async () => {
  await using fixture = await setUp();
  const { client, cluster, run, put } = fixture;
  const to = await seedVersions(fixture);
  const dropRule = cluster.faults.add(
    { method: "KvFlashbackToVersion", times: 1 },
    fault.dropResponse(),
  );
  const flashback = client.ranges.flashback(RANGE, { to, concurrency: 1 });
  while (dropRule.hits === 0) await run(client.pd.timestamp());
  // This key sorts before all restored keys, so the store's idempotency check misses the earlier flashback.
  await put({ "r/0": "later" });
  await run(flashback);
  assert.equal(await fixture.read(), RESTORED.replace("r/1", "r/0=later r/1"));
});

test("[TXN-187] an interrupted flashback resumes from its cursor without overwriting later writes", async () => {
  await using fixture = await setUp();
  const { client, cluster, run, put } = fixture;
  const to = await seedVersions(fixture);
  const busyRule = cluster.faults.add({ method: "KvFlashbackToVersion", skip: 2 }, fault.serverIsBusy());
  const error = await run(client.ranges.flashback(RANGE, { to, concurrency: 1 }).catch((error) => error));
  assert.ok(error instanceof UnfinishedFlashbackError, String(error));
  assert.equal(error.kind, "undetermined");
  busyRule.remove();
  // A new flashback is rejected and leaves the first one's GC barrier in place.
  const secondFlashbackError = rejectsKind(run(client.ranges.flashback(RANGE, { to })), "region-unavailable");
  assert.match((await secondFlashbackError).message, /Another flashback has closed regions/);
  const [barrierName = "", ...others] = await fixture.barriers();
  assert.match(barrierName, /^flashback-\d+$/);
  assert.deepEqual(others, []);
  await put({ "r/0": "later", "r/1": "later" });
  const { cursor } = error;
  await assert.rejects(client.ranges.flashback({ prefix: "r" }, { to, cursor }), RangeError);
  await assert.rejects(client.ranges.flashback(RANGE, { to: to - 1n as Timestamp, cursor }), RangeError);
  await run(client.ranges.flashback(RANGE, { to, cursor }));
  assert.equal(await fixture.read(), RESTORED.replace("r/1=1", "r/0=later r/1=later"));
  assert.deepEqual(await fixture.barriers(), []);
  // Resuming a finished flashback changes nothing.
  await run(client.ranges.flashback(RANGE, { to, cursor }));
  assert.equal(await fixture.read(), RESTORED.replace("r/1=1", "r/0=later r/1=later"));
});

test("[TXN-187] cancelFlashback() unlocks the regions of an abandoned flashback, whose cursor is then rejected", async () => {
  await using fixture = await setUp();
  const { client, run } = fixture;
  const to = await seedVersions(fixture);
  const stop = new AbortController();
  const onProgress = ({ step, regions }: FlashbackProgress): void => {
    if (step === "restore" && regions === 1) stop.abort(new Error("enough"));
  };
  const options = { to, concurrency: 1, signal: stop.signal, onProgress };
  const error = await run(client.ranges.flashback(RANGE, options).catch((error) => error));
  assert.ok(error instanceof UnfinishedFlashbackError, String(error));
  assert.equal((error.cause as Error).message, "enough");
  const { regions } = await run(client.ranges.cancelFlashback({}));
  assert.ok(regions === 2 || regions === 3, `${regions} regions`);
  assert.equal((await run(client.ranges.cancelFlashback({}))).regions, 0);
  const partiallyRestored = await fixture.read();
  assert.match(partiallyRestored, /^a=2 r\/1=1 r\/2=1 .* r\/8=2 r\/9=new z=2$/);
  await fixture.put({ "r/8": "later" });
  await assert.rejects(run(client.ranges.flashback(RANGE, { to, cursor: error.cursor })), (resumeError) => {
    assert.match(String(resumeError), /not closed by this flashback any more/);
    return resumeError instanceof UnfinishedFlashbackError;
  });
  assert.equal(await fixture.read(), partiallyRestored.replace("r/8=2", "r/8=later"));
  assert.deepEqual(fixture.cluster.crashes, []);
  await run(client.ranges.flashback(RANGE, { to }));
  assert.equal(await fixture.read(), RESTORED);
});

test("[TXN-187] a flashback that fails in the prepare phase changes no data and unlocks its regions", async () => {
  await using fixture = await setUp();
  const { client, cluster, run } = fixture;
  const to = await seedVersions(fixture);
  const reason = new Error("enough");
  const stop = new AbortController();
  const onProgress = ({ regions }: FlashbackProgress): void => {
    if (regions === 2) stop.abort(reason);
  };
  const aborted = client.ranges.flashback(RANGE, { to, signal: stop.signal, onProgress });
  await assert.rejects(run(aborted), (error) => error === reason);
  await fixture.put({ "r/1": "2", "r/8": "2" });
  assert.equal(await fixture.read(), CHANGED);

  // An in-flight prepare request is not canceled, because it could then lock its region after the other
  // regions were unlocked.
  const controller = new AbortController();
  const wasAborted: boolean[] = [];
  const other = await run(connect(cluster, {
    dataMode: "txn",
    interceptors: [async (call, next) => {
      if (call.method !== "KvPrepareFlashbackToVersion") return await next(call);
      controller.abort(reason);
      wasAborted.push(call.signal?.aborted === true);
      return await next(call);
    }],
  }));
  const abortedFlashback = other.ranges.flashback(RANGE, { to, concurrency: 1, signal: controller.signal });
  await assert.rejects(run(abortedFlashback), (error) => error === reason);
  await run(other.close());
  assert.equal(wasAborted[0], false);
  assert.equal((await run(client.ranges.cancelFlashback({}))).regions, 0);

  const busyRule = cluster.faults.add(
    { method: "KvPrepareFlashbackToVersion", key: "r/5" },
    fault.serverIsBusy(),
  );
  const prepareError = await rejectsKind(
    run(client.ranges.flashback(RANGE, { to })),
    "timeout",
    "server-busy",
  );
  assert.match(prepareError.message, /without changing data/);
  busyRule.remove();
  await fixture.put({ "r/1": "2", "r/8": "2" });
  assert.equal(await fixture.read(), CHANGED);
  assert.deepEqual(await fixture.barriers(), []);
});

test("[TXN-187] flashback() preserves a transaction that committed before the target timestamp but still has secondary locks", async () => {
  await using fixture = await setUp();
  const { client, cluster, run } = fixture;
  await run(client.pd.splitRegions(["r/5"]));
  const busyCommitRule = cluster.faults.add({ method: "KvCommit", skip: 1 }, fault.serverIsBusy());
  await run(client.transaction((txn) => {
    txn.put("r/1", "whole");
    txn.put("r/9", "whole");
  }, { commit: "2pc" }));
  const to = await fixture.now();
  await run(client.ranges.flashback(RANGE, { to }));
  assert.ok(busyCommitRule.hits > 0);
  busyCommitRule.remove();
  assert.equal(await fixture.read(), "r/1=whole r/9=whole");
});

for (const commit of ["async", "2pc"] as const) {
  test(`[TXN-187] a transaction (${commit}) that commits during the prepare phase stays atomic`, async () => {
    await using fixture = await setUp();
    const { client, cluster, run } = fixture;
    const to = await seedVersions(fixture);
    const writer = await run(client.begin({ commit }));
    for (const key of ["r/8", "r/81", "z"]) writer.put(key, "whole");
    // The secondaries remain locked.
    const busyCommitRule = cluster.faults.add(
      { method: "KvCommit", skip: commit === "2pc" ? 1 : 0 },
      fault.serverIsBusy(),
    );
    let prepareCount = 0;
    const other = await run(connect(cluster, {
      dataMode: "txn",
      interceptors: [async (call, next) => {
        if (call.method === "KvPrepareFlashbackToVersion" && prepareCount++ === 3) await writer.commit();
        return await next(call);
      }],
    }));
    const { beforeTs } = await run(other.ranges.flashback(RANGE, { to, concurrency: 1 }));
    busyCommitRule.remove();
    await run(other.close());
    assert.equal(await fixture.read(), RESTORED.replace("z=2", "z=whole"));
    const before = CHANGED.replace("r/8=2", "r/8=whole r/81=whole").replace("z=2", "z=whole");
    assert.equal(await fixture.read(beforeTs), before);
  });
}

test("[TXN-187] a commit is undetermined, not failed, if its response is lost and flashback then locks the region", async () => {
  await using fixture = await setUp();
  const { client, cluster, run, put } = fixture;
  const to = await seedVersions(fixture);
  const dropRule = cluster.faults.add({ method: "KvCommit", times: 1 }, fault.dropResponse());
  const delayRule = cluster.faults.add({ method: "KvFlashbackToVersion" }, fault.delay(60_000));
  const commit = client.transaction((txn) => txn.put("r/1", "3"), { commit: "2pc" });
  const outcome = commit.then(() => undefined, (error) => error);
  while (dropRule.hits === 0) await run(client.pd.timestamp());
  const flashback = client.ranges.flashback(RANGE, { to });
  const error = await run(outcome);
  assert.ok(error instanceof UndeterminedError, String(error));
  assert.ok(delayRule.hits > 0);
  await run(flashback);
  assert.equal((await run(error.resolve())).state, "committed");
  await put({ "r/0": "open" });
  assert.equal(await fixture.read(), RESTORED.replace("r/1", "r/0=open r/1"));
});

test("[TXN-187] closing the client during the prepare phase reports that regions remain locked", async () => {
  await using fixture = await setUp();
  const { client, cluster, run } = fixture;
  const to = await seedVersions(fixture);
  const other = await run(connect(cluster, { dataMode: "txn" }));
  let closePromise: Promise<void> | undefined;
  const flashback = other.ranges.flashback(RANGE, {
    to,
    concurrency: 1,
    onProgress: ({ regions }) => {
      if (regions === 2) closePromise ??= other.close({ timeoutMs: 0 });
    },
  });
  const error = await rejectsKind(run(flashback), "region-unavailable");
  assert.match(error.message, /without changing data: Some regions refuse/);
  await run(closePromise ?? Promise.reject(new Error("it was not closed")));
  assert.ok((await run(client.ranges.cancelFlashback(RANGE))).regions >= 2);
  assert.equal(await fixture.read(), CHANGED);
});

test("[TXN-187] flashback() rejects an invalid timestamp, range or cursor before it prepares any region", async () => {
  await using fixture = await setUp();
  const { client, cluster, run } = fixture;
  const to = await seedVersions(fixture);
  const { ranges } = client;
  await assert.rejects(ranges.flashback({ start: "r" }, { to }), RangeError);
  await assert.rejects(ranges.flashback({ end: "r" }, { to }), RangeError);
  await assert.rejects(ranges.flashback(RANGE, {} as never), TypeError);
  await assert.rejects(ranges.flashback(RANGE, undefined as never), TypeError);
  await assert.rejects(ranges.flashback(RANGE, { to, until: 1 } as never), TypeError);
  await assert.rejects(ranges.flashback(RANGE, { to, cursor: "x" }), RangeError);
  const futureTs = timestampOf(BigInt(Date.now()) * 2n, 0n);
  await assert.rejects(run(ranges.flashback(RANGE, { to: futureTs })), RangeError);
  const now = await fixture.now();
  await run(client.gc(now, { waitMs: 0 }));
  await assert.rejects(run(ranges.flashback(RANGE, { to })), hasKind("snapshot-too-old"));
  assert.equal(cluster.calls.get("KvPrepareFlashbackToVersion"), 0);
  assert.equal((await run(ranges.flashback({ start: "r", end: "r" }, { to: now }))).regions, 0);
  assert.equal(await fixture.read(), CHANGED);
});
