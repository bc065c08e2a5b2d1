// SPDX-License-Identifier: Apache-2.0
// Lock resolution beyond the cases of `lock_resolution_cases_test.ts`: background cleanup, async commit
// recovery across splits, the status cache and GC.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Action, KeyErrorSchema, type LockInfo, LockInfoSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { Background } from "../../../../src/async/operation/background.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { ClientEvent } from "../../../../src/observe/events.ts";
import { STALE } from "../../../../src/region/send.ts";
import type { BodyOf } from "../../../../src/rpc/commands/table.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../../src/testing/seeded_random.ts";
import { Transactions } from "../../../../src/txn/transactions.ts";
import { MAX_TS, timestampOf } from "../../../../src/types.ts";
import { LockCleaner } from "../../../../src/txn/locks/lock_cleaner.ts";
import type { ResolveOptions } from "../../../../src/txn/locks/lock_resolver.ts";
import { operationOn } from "../../../helpers/fake_regions.ts";
import { bytes } from "../../../helpers/fake_store.ts";
import {
  COMMITTED,
  EMPTY_RESPONSE,
  GET_RESPONSE,
  keysOf,
  LOCK_TS,
  locked,
  READ_TS,
  scriptedFixture,
  START_MS,
} from "../scripted_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const OLD_TS = timestampOf(START_MS - 10_000n, 1n);
const READ: ResolveOptions = { callerTs: READ_TS, mode: "read" };
const WRITE: ResolveOptions = { callerTs: READ_TS, mode: "write" };

function lockOf(key: string, init: MessageInitShape<typeof LockInfoSchema> = {}): LockInfo {
  return create(LockInfoSchema, {
    key: bytes(key),
    primaryLock: bytes("p"),
    lockVersion: LOCK_TS,
    lockTtl: 3_000n,
    txnSize: 2n,
    ...init,
  });
}

test("[TXN-164] background ResolveLock keeps the reader's request source but not its resource group", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method === "KvGet" && round === 1) return { ...GET_RESPONSE, error: locked("k") };
    return method === "KvGet" ? GET_RESPONSE : EMPTY_RESPONSE;
  });
  const taggedSnapshot = await snapshot({
    requestSource: "report",
    resourceGroup: "analysts",
    priority: "low",
  });
  await clock.run(taggedSnapshot.get("k"));
  await clock.advance(0);
  const [check] = regions.optionsSentTo("KvCheckTxnStatus");
  assert.deepEqual([check?.context?.requestSource, check?.context?.resourceGroup], ["report", "analysts"]);
  const [resolve] = regions.optionsSentTo("KvResolveLock");
  assert.deepEqual(resolve?.context, { requestSource: "report" });
});

test("[TXN-164] lock cleanup continues past a reader's deadline, but stops at a writer's deadline", async () => {
  for (const options of [READ, WRITE]) {
    const fixture = scriptedFixture(({ method, operation }) => {
      if (method === "KvCheckTxnStatus") return COMMITTED;
      return operation.deadline.sleep(1_000, "resolve the lock").then(() => EMPTY_RESPONSE);
    });
    const resolvePromise = fixture.locks.resolve([lockOf("s")], options, fixture.operation(500));
    if (options.mode === "read") {
      assert.deepEqual((await fixture.clock.run(resolvePromise)).readThrough, [LOCK_TS]);
      await fixture.clock.advance(2_000);
      assert.deepEqual(fixture.events.filter(({ type }) => type === "warning"), []);
    } else {
      await assert.rejects(fixture.clock.run(resolvePromise), hasKind("timeout"));
    }
    assert.equal(fixture.regions.inFlight, 0);
  }
});

test("[TXN-163] a writer retries a slow region-wide ResolveLock until its deadline", async () => {
  let requests = 0;
  const fixture = scriptedFixture(({ method, operation }) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    requests++;
    return operation.deadline.sleep(requests < 3 ? 60_000 : 1_000, "resolve the locks").then(() =>
      EMPTY_RESPONSE
    );
  });
  const largeTxnLock = lockOf("s", { txnSize: 100_000n });
  await fixture.clock.run(fixture.locks.resolve([largeTxnLock], WRITE, fixture.operation(120_000)));
  assert.equal(requests, 3);
  requests = 0;
  const other = lockOf("t", { txnSize: 100_000n, lockVersion: OLD_TS });
  const before = fixture.clock.now();
  const shortDeadlineResolve = fixture.locks.resolve([other], WRITE, fixture.operation(30_000));
  await assert.rejects(fixture.clock.run(shortDeadlineResolve), hasKind("timeout"));
  assert.equal(fixture.clock.now() - before, 30_000);
});

test("[TXN-164] concurrent readers of one lock share one ResolveLock", async () => {
  let release: () => void = () => {};
  const held = new Promise<void>((resolve) => release = resolve);
  const fixture = scriptedFixture(async ({ method }) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    await held;
    return EMPTY_RESPONSE;
  });
  const resolve = (key: string): Promise<unknown> =>
    fixture.clock.run(fixture.locks.resolve([lockOf(key)], READ, fixture.operation()));
  await resolve("s");
  await resolve("s");
  await resolve("t");
  const resolved = (): string[][] =>
    fixture.regions.sent.filter(({ method }) => method === "KvResolveLock").map(keysOf);
  assert.deepEqual(resolved(), [["s"], ["t"]]);
  // The status is cached.
  assert.equal(fixture.regions.sent.filter(({ method }) => method === "KvCheckTxnStatus").length, 1);
  release();
  await fixture.clock.advance(0);
  await resolve("s");
  assert.deepEqual(resolved(), [["s"], ["t"], ["s"]]);
});

test("[TXN-164] readers resolve locks synchronously once 256 background cleanups are running", async () => {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const events: ClientEvent[] = [];
  const background = new Background(() => {});
  const cleaner = new LockCleaner({ background, environment, observe: (event) => events.push(event) });
  let release: () => void = () => {};
  const held = new Promise<void>((resolve) => release = resolve);
  const operation = operationOn(clock);
  const job = (id: number, work: () => Promise<void>): Promise<void> =>
    cleaner.run({ operation, isAsync: true, context: undefined, id: `t${id}`, keys: [bytes("k")], work });
  for (let id = 0; id < 256; id++) await job(id, () => held);
  assert.equal(background.size, 256);
  let isDone = false;
  await job(256, () => {
    isDone = true;
    return Promise.reject(new TikvError("connection", "unreachable"));
  });
  assert.deepEqual([isDone, background.size], [true, 256]);
  // The failure is a warning, not a read error.
  assert.equal(events.filter(({ type }) => type === "warning").length, 1);
  release();
  await clock.advance(0);
  const last = new Promise<void>((resolve) => release = resolve);
  await job(257, () => last);
  assert.deepEqual([events.filter(({ type }) => type !== "lock-resolution").length, background.size], [1, 1]);
  release();
  await clock.run(background.close(Deadline.after(clock, 1_000)));
  // A closing client skips the cleanup.
  await job(258, () => Promise.reject(new Error("not called")));
});

test("[TXN-165] async commit recovery checks secondaries per region, concurrently and across a split", async () => {
  let isMoved = false;
  const gate: (() => void)[] = [];
  const fixture = scriptedFixture(async (sent) => {
    const { method, region } = sent;
    if (method === "KvCheckTxnStatus") {
      const secondaries = ["a", "b", "n", "x"].map(bytes);
      const lockInfo = lockOf("p", { lockVersion: OLD_TS, useAsyncCommit: true, secondaries });
      return { ...EMPTY_RESPONSE, lockTtl: 3_000n, commitVersion: 0n, action: Action.NoAction, lockInfo };
    }
    if (method !== "KvCheckSecondaryLocks") return EMPTY_RESPONSE;
    if (!isMoved && region.start.length === 0) {
      isMoved = true;
      fixture.regions.splitAt(["b", "m"]);
      return STALE;
    }
    await new Promise<void>((resolve) => gate.push(resolve));
    const locks = keysOf(sent).map((key) =>
      lockOf(key, {
        lockVersion: OLD_TS,
        useAsyncCommit: true,
        minCommitTs: OLD_TS + (key === "n" ? 9n : 2n),
      })
    );
    return { ...EMPTY_RESPONSE, locks, commitTs: 0n };
  });
  fixture.regions.splitAt(["m"]);
  const lock = lockOf("a", { lockVersion: OLD_TS, useAsyncCommit: true });
  const resolvePromise = fixture.locks.resolve([lock], READ, fixture.operation());
  await fixture.clock.advance(0);
  assert.equal(gate.length, 3);
  for (const open of gate) open();
  assert.deepEqual((await fixture.clock.run(resolvePromise)).readThrough, [OLD_TS]);
  await fixture.clock.advance(0);
  const secondaryChecks = fixture.regions.sent.filter(({ method }) => method === "KvCheckSecondaryLocks").map(
    keysOf,
  );
  assert.deepEqual(secondaryChecks.map((keys) => keys.join("")).sort(), ["a", "ab", "b", "nx"]);
  const resolved = fixture.regions.sent.filter(({ method }) => method === "KvResolveLock");
  assert.deepEqual(resolved.flatMap(keysOf).sort(), ["a", "b", "n", "p", "x"]);
  const commits = resolved.map(({ body }) => (body as BodyOf<"KvResolveLock">).commitVersion);
  assert.deepEqual([...new Set(commits)], [OLD_TS + 9n]);
});

test("[TXN-161] two different final statuses for one transaction are a protocol error", async () => {
  const fixture = scriptedFixture(({ method }, round) =>
    method === "KvCheckTxnStatus" ? { ...COMMITTED, commitVersion: LOCK_TS + BigInt(round) } : EMPTY_RESPONSE
  );
  const checkTwice = (): Promise<unknown> =>
    fixture.clock.run(Promise.all([
      fixture.locks.getOutcome({ startTs: LOCK_TS, primary: bytes("p") }, fixture.operation()),
      fixture.locks.resolve([lockOf("s")], WRITE, fixture.operation()),
    ]));
  await assert.rejects(checkTwice(), hasKind("protocol"));
  // The first status stays cached.
  await checkTwice();
});

test("[TXN-161] a status that is not final is not cached", async () => {
  const fixture = scriptedFixture(() => ({
    ...EMPTY_RESPONSE,
    lockTtl: 9_000n,
    commitVersion: 0n,
    action: Action.NoAction,
  }));
  for (let round = 0; round < 3; round++) {
    await fixture.clock.run(fixture.locks.resolve([lockOf("s")], READ, fixture.operation()));
  }
  assert.equal(fixture.regions.sent.length, 3);
});

test("[TXN-168] forceResolve() checks each status with the maximum current_ts and rollback_if_not_exist", async () => {
  const commitTs = OLD_TS + 4n;
  const fixture = scriptedFixture(({ method, body }) => {
    if (method !== "KvCheckTxnStatus") return { ...EMPTY_RESPONSE, errors: [] };
    const { lockTs } = body as BodyOf<"KvCheckTxnStatus">;
    return lockTs === OLD_TS
      ? { ...COMMITTED, commitVersion: commitTs }
      : { ...EMPTY_RESPONSE, lockTtl: 0n, commitVersion: 0n, action: Action.TTLExpireRollback };
  });
  const region = await fixture.regions.locate(bytes("a"));
  const pessimistic = { lockType: Op.PessimisticLock, lockForUpdateTs: LOCK_TS, lockVersion: LOCK_TS + 1n };
  const locks = [
    lockOf("a", { lockVersion: OLD_TS }),
    lockOf("b", { lockVersion: OLD_TS }),
    lockOf("c", { lockVersion: LOCK_TS }),
    lockOf("d", pessimistic),
    lockOf("e", pessimistic),
  ];
  assert.equal(
    await fixture.clock.run(fixture.locks.forceResolve(locks, region, { operation: fixture.operation() })),
    true,
  );
  const sent = fixture.regions.sent.map(({ method, body }) => ({
    method,
    body: body as Record<string, unknown>,
  }));
  assert.deepEqual(sent.map(({ method }) => method), [
    "KvCheckTxnStatus",
    "KvCheckTxnStatus",
    "KvCheckTxnStatus",
    "KVPessimisticRollback",
    "KvCheckTxnStatus",
    "KVPessimisticRollback",
    "KvResolveLock",
  ]);
  for (const { method, body } of sent) {
    if (method !== "KvCheckTxnStatus") continue;
    assert.deepEqual(
      [body["currentTs"], body["rollbackIfNotExist"], body["callerStartTs"]],
      [MAX_TS, true, 0n],
    );
  }
  assert.deepEqual(sent.at(-1)?.body["txnInfos"], [
    { txn: OLD_TS, status: commitTs, isTxnFile: false },
    { txn: LOCK_TS, status: 0n, isTxnFile: false },
  ]);
});

test("[TXN-168] [TXN-165] forceResolve() recovers an async commit, and sets force_sync_commit after a fallback", async () => {
  const lockInfo = lockOf("p", {
    useAsyncCommit: true,
    secondaries: [bytes("s")],
    minCommitTs: LOCK_TS + 3n,
  });
  const aliveStatus = {
    ...EMPTY_RESPONSE,
    lockTtl: 60_000n,
    commitVersion: 0n,
    action: Action.NoAction,
    lockInfo,
  };
  const forceSyncCommitFlags: unknown[] = [];
  for (const useAsyncCommit of [true, false]) {
    const fixture = scriptedFixture(({ method, body }) => {
      if (method === "KvCheckSecondaryLocks") {
        return {
          ...EMPTY_RESPONSE,
          locks: [lockOf("s", { useAsyncCommit, minCommitTs: LOCK_TS + 5n })],
          commitTs: 0n,
        };
      }
      if (method !== "KvCheckTxnStatus") return EMPTY_RESPONSE;
      const isForced = (body as BodyOf<"KvCheckTxnStatus">).forceSyncCommit === true;
      if (isForced) forceSyncCommitFlags.push(useAsyncCommit);
      return isForced
        ? { ...EMPTY_RESPONSE, lockTtl: 0n, commitVersion: 0n, action: Action.TTLExpireRollback }
        : aliveStatus;
    });
    const region = await fixture.regions.locate(bytes("s"));
    const lock = lockOf("s", { useAsyncCommit });
    await fixture.clock.run(fixture.locks.forceResolve([lock], region, { operation: fixture.operation() }));
    const { txnInfos } = fixture.regions.sent.at(-1)?.body as BodyOf<"KvResolveLock">;
    assert.deepEqual(txnInfos?.map(({ status }) => status), [useAsyncCommit ? LOCK_TS + 5n : 0n]);
  }
  assert.deepEqual(forceSyncCommitFlags, [false]);
});

test("[TXN-168] forceResolve() returns false on a region error and fails if a transaction stays alive", async () => {
  const staleRegionFixture = scriptedFixture(({ method }) =>
    method === "KvCheckTxnStatus" ? COMMITTED : STALE
  );
  const region = await staleRegionFixture.regions.locate(bytes("s"));
  const operation = staleRegionFixture.operation();
  assert.equal(
    await staleRegionFixture.clock.run(
      staleRegionFixture.locks.forceResolve([lockOf("s")], region, { operation }),
    ),
    false,
  );
  const aliveFixture = scriptedFixture(() => ({
    ...EMPTY_RESPONSE,
    lockTtl: 9n,
    commitVersion: 0n,
    action: Action.NoAction,
  }));
  await assert.rejects(
    aliveFixture.clock.run(
      aliveFixture.locks.forceResolve([lockOf("s")], region, { operation: aliveFixture.operation() }),
    ),
    hasKind("protocol"),
  );
});

test("[TXN-168] each shared lock is resolved separately, and the enclosing LockInfo is ignored", async () => {
  const shared = { lockType: Op.SharedPessimisticLock, lockForUpdateTs: LOCK_TS };
  const wrapper = lockOf("s", {
    lockVersion: 77n,
    primaryLock: bytes("meaningless"),
    lockType: Op.SharedLock,
    sharedLockInfos: [
      lockOf("s", { ...shared, primaryLock: bytes("p1") }),
      lockOf("s", { ...shared, primaryLock: bytes("p2"), lockVersion: LOCK_TS + 1n }),
    ],
  });
  for (const isGc of [false, true]) {
    const fixture = scriptedFixture(({ method }) =>
      method === "KvCheckTxnStatus"
        ? { ...EMPTY_RESPONSE, lockTtl: 0n, commitVersion: 0n, action: Action.TTLExpirePessimisticRollback }
        : { ...EMPTY_RESPONSE, errors: [] }
    );
    const region = await fixture.regions.locate(bytes("s"));
    const operation = fixture.operation();
    if (isGc) await fixture.clock.run(fixture.locks.forceResolve([wrapper], region, { operation }));
    else await fixture.clock.run(fixture.locks.resolve([wrapper], WRITE, operation));
    const requestBodies = (method: string): Record<string, unknown>[] =>
      fixture.regions.sent.filter((request) => request.method === method).map(({ body }) =>
        body as Record<string, unknown>
      );
    assert.deepEqual(requestBodies("KvCheckTxnStatus").map(({ lockTs }) => lockTs), [LOCK_TS, LOCK_TS + 1n]);
    assert.deepEqual(requestBodies("KVPessimisticRollback").map(({ startVersion }) => startVersion), [
      LOCK_TS,
      LOCK_TS + 1n,
    ]);
    assert.deepEqual(requestBodies("KvResolveLock"), []);
  }
});

test("[TXN-170] getOutcome() times out on a live transaction and reports that it is still running", async () => {
  const fixture = scriptedFixture(() => ({
    ...EMPTY_RESPONSE,
    lockTtl: 60_000n,
    commitVersion: 0n,
    action: Action.NoAction,
  }));
  const before = fixture.clock.now();
  await assert.rejects(
    fixture.clock.run(
      fixture.locks.getOutcome({ startTs: LOCK_TS, primary: bytes("p") }, fixture.operation(2_000)),
    ),
    (error) => hasKind("timeout")(error) && /is still running/.test(String((error as Error).message)),
  );
  assert.ok(fixture.clock.now() - before <= 2_000);
});

test("[TXN-160] an unexpected key error from CheckTxnStatus is a protocol error with that cause", async () => {
  const fixture = scriptedFixture(() => ({
    ...COMMITTED,
    error: create(KeyErrorSchema, { abort: "broken" }),
  }));
  await assert.rejects(
    fixture.clock.run(fixture.locks.resolve([lockOf("s")], WRITE, fixture.operation())),
    (error) => hasKind("protocol")(error) && TikvError.is((error as Error).cause),
  );
});

test("a lock request is retried without lock resolution if the blocking lock was updated less than 300 ms ago", async () => {
  const held = (durationToLastUpdateMs: bigint): unknown => {
    const lock = { lockType: Op.PessimisticLock, lockForUpdateTs: LOCK_TS, durationToLastUpdateMs };
    return { ...EMPTY_RESPONSE, errors: [locked("k", lock)], results: [], values: [], notFounds: [] };
  };
  const responses = [held(1n), held(299n), held(300n), {
    ...EMPTY_RESPONSE,
    errors: [],
    results: [],
    values: [bytes("v")],
    notFounds: [false],
  }];
  const fixture = scriptedFixture(({ method }) => {
    if (method === "KvPessimisticLock") return responses.shift();
    const rollbackStatus = {
      ...EMPTY_RESPONSE,
      lockTtl: 0n,
      commitVersion: 0n,
      action: Action.TTLExpirePessimisticRollback,
    };
    return method === "KvCheckTxnStatus" ? rollbackStatus : { ...EMPTY_RESPONSE, errors: [] };
  });
  const { clock, regions } = fixture;
  const txn = await clock.run(new Transactions(fixture.parts, {}).begin({ mode: "pessimistic" }));
  const before = clock.now();
  await clock.run(txn.lock(["k"]));
  assert.deepEqual(regions.sent.map(({ method }) => method), [
    "KvPessimisticLock",
    "KvPessimisticLock",
    "KvPessimisticLock",
    "KvCheckTxnStatus",
    "KVPessimisticRollback",
    "KvPessimisticLock",
  ]);
  // The retries used a short backoff.
  assert.ok(clock.now() > before && clock.now() - before < 200);
  await clock.run(txn.rollback());
});
