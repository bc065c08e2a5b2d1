// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Action, KeyErrorSchema, type LockInfo, LockInfoSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { expandSharedLock, groupLocks } from "../../../../src/txn/locks/lock.ts";
import {
  classifyLock,
  LOCK_STEPS,
  type LockConditions,
  type LockStep,
  msUntilExpiry,
  readActionOf,
  resolveModeOf,
} from "../../../../src/txn/locks/lock_decision.ts";
import { SecondaryStatuses } from "../../../../src/txn/locks/lock_recovery.ts";
import {
  asyncCommitKeys,
  decodeTxnStatus,
  type PrimaryStatus,
  type TxnId,
  type TxnStatus,
  TxnStatusCache,
} from "../../../../src/txn/locks/txn_status.ts";
import { throwsKind } from "../../../helpers/error_kind.ts";
import { bytes, text } from "../../../helpers/fake_store.ts";

function lock(init: MessageInitShape<typeof LockInfoSchema> = {}): LockInfo {
  return create(LockInfoSchema, {
    key: bytes("k"),
    primaryLock: bytes("p"),
    lockVersion: 100n,
    lockTtl: 3_000n,
    ...init,
  });
}

const PESSIMISTIC = lock({ lockType: Op.PessimisticLock });
const SHARED = lock({ lockType: Op.SharedPessimisticLock });
const PUT = lock({ lockType: Op.Put });
const ALIVE: TxnStatus = {
  state: "alive",
  ttlMs: 3_000,
  isMinCommitTsPushed: false,
  asyncPrimary: undefined,
};
const ASYNC: TxnStatus = { ...ALIVE, asyncPrimary: lock({ useAsyncCommit: true }) };
const NOT_EXPIRED: LockConditions = { isLockExpired: false, isPrimaryExpired: false, forceSyncCommit: false };

test("[TXN-160] [TXN-162] [TXN-163] classifyLock() maps each lock type and primary status to a resolution step", () => {
  const rows: [LockInfo, PrimaryStatus, Partial<LockConditions>, LockStep][] = [
    [PUT, { state: "missing" }, {}, "poll"],
    [PESSIMISTIC, { state: "missing" }, {}, "wait-own"],
    [PUT, { state: "missing" }, { isLockExpired: true }, "roll-back-missing"],
    [PESSIMISTIC, { state: "missing" }, { isLockExpired: true }, "roll-back-missing"],
    [PESSIMISTIC, { state: "mismatch" }, {}, "release"],
    [SHARED, { state: "mismatch" }, {}, "release"],
    [PUT, { state: "mismatch" }, {}, "fail"],
    [PUT, ALIVE, {}, "wait"],
    [PUT, ALIVE, { isPrimaryExpired: true }, "wait"],
    [PESSIMISTIC, ALIVE, {}, "wait"],
    [PUT, ASYNC, {}, "wait"],
    [PUT, ASYNC, { isPrimaryExpired: true }, "recover"],
    [PESSIMISTIC, ASYNC, { isPrimaryExpired: true }, "recover"],
    [PUT, ASYNC, { isPrimaryExpired: true, forceSyncCommit: true }, "wait"],
    [PUT, { state: "committed", commitTs: 9n }, {}, "resolve"],
    [PUT, { state: "rolled-back" }, {}, "resolve"],
    [PESSIMISTIC, { state: "committed", commitTs: 9n }, {}, "release"],
    [PESSIMISTIC, { state: "rolled-back" }, {}, "release"],
    [PESSIMISTIC, { state: "released" }, {}, "release"],
    [PUT, { state: "released" }, {}, "fail"],
  ];
  for (const [subject, status, conditions, step] of rows) {
    const lockCase = classifyLock(subject, status, { ...NOT_EXPIRED, ...conditions });
    assert.equal(
      LOCK_STEPS[lockCase],
      step,
      `${subject.lockType} ${status.state} ${JSON.stringify(conditions)}`,
    );
  }
});

test("a missing primary is not rolled back before the lock expires", () => {
  for (const subject of [PUT, PESSIMISTIC]) {
    assert.notEqual(
      LOCK_STEPS[classifyLock(subject, { state: "missing" }, NOT_EXPIRED)],
      "roll-back-missing",
    );
  }
});

test("[TXN-007] [ORA-006] msUntilExpiry() is positive up to and including the last millisecond of the TTL", () => {
  const startTs = 1_000n << 18n;
  const at = (ms: bigint): bigint => (ms << 18n) + 5n;
  assert.equal(msUntilExpiry(startTs, 3_000, at(1_000n)), 3_001);
  assert.equal(msUntilExpiry(startTs, 3_000, at(4_000n)), 1);
  assert.equal(msUntilExpiry(startTs, 3_000, at(4_001n)), 0);
});

test("[TXN-149] readActionOf() reads through locks committed at or before readTs, and ignores locks committed later or rolled back", () => {
  const rows: [TxnStatus, bigint, string][] = [
    [ALIVE, 10n, "wait"],
    [{ ...ALIVE, isMinCommitTsPushed: true }, 10n, "ignore"],
    [{ state: "rolled-back" }, 10n, "ignore"],
    [{ state: "committed", commitTs: 10n }, 10n, "read-through"],
    [{ state: "committed", commitTs: 11n }, 10n, "ignore"],
    [{ state: "released" }, 10n, "retry"],
  ];
  for (const [status, readTs, action] of rows) {
    assert.equal(readActionOf(status, readTs), action, status.state);
  }
});

test("[TXN-163] small transactions are resolved by key (resolve lock lite) and large ones by region, and an already resolved primary is skipped", () => {
  const primary = { key: bytes("p") };
  const modes = [
    resolveModeOf(lock({ txnSize: 511n }), 512),
    resolveModeOf(lock({ txnSize: 512n }), 512),
    resolveModeOf(lock({ txnSize: 0xffff_ffff_ffff_ffffn }), Infinity),
    resolveModeOf(lock({ txnSize: 1n, ...primary }), 512),
    resolveModeOf(lock({ txnSize: 512n, ...primary }), 512),
  ];
  assert.deepEqual(modes, ["keys", "region", "keys", "nothing", "region"]);
});

test("[TXN-160] decodeTxnStatus() distinguishes a released pessimistic lock from a rollback", () => {
  const response = { lockTtl: 0n, commitVersion: 0n, action: Action.NoAction };
  const states = [
    decodeTxnStatus({ ...response, lockTtl: 5n }),
    // With lock info present, a TTL of 0 still means alive.
    decodeTxnStatus({ ...response, lockInfo: lock() }),
    decodeTxnStatus({ ...response, commitVersion: 7n }),
    decodeTxnStatus(response),
    decodeTxnStatus({ ...response, action: Action.TTLExpireRollback }),
    decodeTxnStatus({ ...response, action: Action.LockNotExistRollback }),
    decodeTxnStatus({ ...response, action: Action.TTLExpirePessimisticRollback }),
    decodeTxnStatus({ ...response, action: Action.LockNotExistDoNothing }),
    decodeTxnStatus({ ...response, error: create(KeyErrorSchema, { txnNotFound: {} }) }),
    decodeTxnStatus({ ...response, error: create(KeyErrorSchema, { primaryMismatch: {} }) }),
    decodeTxnStatus({ ...response, error: create(KeyErrorSchema, { abort: "x" }) }),
  ].map((status) => status?.state);
  assert.deepEqual(states, [
    "alive",
    "alive",
    "committed",
    "rolled-back",
    "rolled-back",
    "rolled-back",
    "released",
    "released",
    "missing",
    "mismatch",
    undefined,
  ]);
});

test("[TXN-161] TxnStatusCache is a bounded LRU of final statuses and async commit keys", () => {
  const cache = new TxnStatusCache(2);
  const [firstTxn, secondTxn, thirdTxn] = [1n, 2n, 3n].map((startTs) => ({
    startTs,
    primary: bytes("p"),
  })) as [
    TxnId,
    TxnId,
    TxnId,
  ];
  cache.add(firstTxn, { state: "committed", commitTs: 5n }, [bytes("a")]);
  cache.add(secondTxn, { state: "rolled-back" });
  assert.deepEqual(cache.get(firstTxn)?.lockedKeys.map(text), ["a"]);
  cache.add(thirdTxn, { state: "rolled-back" });
  assert.deepEqual([cache.size, cache.get(secondTxn)], [2, undefined]);
  cache.markResolved(firstTxn);
  assert.deepEqual(cache.get(firstTxn), { status: { state: "committed", commitTs: 5n }, lockedKeys: [] });
  // Adding the same status again is allowed; a different one indicates corruption.
  cache.add(firstTxn, { state: "committed", commitTs: 5n });
  throwsKind(() => cache.add(firstTxn, { state: "committed", commitTs: 6n }), "protocol");
  throwsKind(() => cache.add(firstTxn, { state: "rolled-back" }), "protocol");
  assert.equal(cache.get({ ...firstTxn, primary: bytes("q") }), undefined);
});

test("[TXN-165] SecondaryStatuses reaches the same outcome in any response order", () => {
  const primary = lock({ minCommitTs: 10n, useAsyncCommit: true });
  const asyncLock = (minCommitTs: bigint): LockInfo => lock({ useAsyncCommit: true, minCommitTs });
  const allLocked = new SecondaryStatuses(primary);
  allLocked.add({ locks: [asyncLock(12n), asyncLock(11n)], commitTs: 0n }, 2);
  assert.deepEqual(allLocked.outcome(), { state: "committed", commitTs: 12n });
  const primaryOnly = new SecondaryStatuses(primary);
  assert.deepEqual(primaryOnly.outcome(), { state: "committed", commitTs: 10n });
  for (const isFirst of [true, false]) {
    const committed = new SecondaryStatuses(primary);
    const committedResponse = { locks: [], commitTs: 15n };
    if (isFirst) committed.add(committedResponse, 1);
    committed.add({ locks: [asyncLock(12n)], commitTs: 0n }, 1);
    if (!isFirst) committed.add(committedResponse, 1);
    assert.deepEqual(committed.outcome(), { state: "committed", commitTs: 15n });
  }
  const rolledBack = new SecondaryStatuses(primary);
  rolledBack.add({ locks: [], commitTs: 0n }, 1);
  assert.deepEqual(rolledBack.outcome(), { state: "rolled-back" });
});

test("a secondary lock without use_async_commit makes lock resolution fall back to 2PC", () => {
  const secondaries = new SecondaryStatuses(lock({ minCommitTs: 10n, useAsyncCommit: true }));
  secondaries.add({ locks: [lock({ useAsyncCommit: true, minCommitTs: 12n })], commitTs: 0n }, 1);
  secondaries.add({ locks: [lock({ minCommitTs: 0n })], commitTs: 0n }, 1);
  assert.deepEqual(secondaries.outcome(), { state: "sync" });
});

test("[TXN-165] contradictory CheckSecondaryLocks responses are a protocol error", () => {
  const primary = lock({ minCommitTs: 10n, useAsyncCommit: true });
  const conflictingCommits = new SecondaryStatuses(primary);
  conflictingCommits.add({ locks: [], commitTs: 15n }, 1);
  throwsKind(() => conflictingCommits.add({ locks: [], commitTs: 16n }, 1), "protocol");
  const commitBelowMin = new SecondaryStatuses(primary);
  commitBelowMin.add({ locks: [], commitTs: 9n }, 1);
  throwsKind(() => commitBelowMin.outcome(), "protocol");
  const wrongTxn = new SecondaryStatuses(primary);
  throwsKind(() => wrongTxn.add({ locks: [lock({ lockVersion: 101n })], commitTs: 0n }, 1), "protocol");
});

test("[TXN-171] groupLocks() expands shared locks and groups locks that share a status check", () => {
  const wrapper = lock({ sharedLockInfos: [lock({ lockVersion: 1n }), lock({ lockVersion: 2n })] });
  assert.deepEqual(expandSharedLock(wrapper).map(({ lockVersion }) => lockVersion), [1n, 2n]);
  const groups = groupLocks([
    PUT,
    lock({ key: bytes("k2"), lockTtl: 9_000n }),
    PESSIMISTIC,
    lock({ primaryLock: bytes("other") }),
    lock({ lockTtl: 0n }),
    wrapper,
  ]);
  assert.deepEqual(groups.map(({ locks }) => locks.length), [2, 1, 1, 1, 1, 1]);
  assert.equal(groups[0]?.first.lockTtl, 9_000n);
});

test("asyncCommitKeys() lists the primary once", () => {
  const keys = asyncCommitKeys(bytes("p"), [bytes("a"), bytes("p"), bytes("b")]);
  assert.deepEqual(keys.map(text), ["p", "a", "b"]);
});
