// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Op, PrewriteRequest_PessimisticAction as Action } from "../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { type BodyOf, type CommandName, COMMANDS } from "../../../src/rpc/commands/table.ts";
import { RpcError } from "../../../src/rpc/grpc_status.ts";
import type { Interceptor } from "../../../src/observe/interceptor.ts";
import { ScriptedStore } from "../../helpers/scripted_store.ts";

const key = utf8Encode("k");
const MAX_TS = 2n ** 64n - 1n;
const put = { op: Op.Put, key };
const otherPut = { op: Op.Put, key: utf8Encode("z") };
const lock = { op: Op.PessimisticLock, key };
const txn = { primaryLock: key, startVersion: 5n };

type Row = { [C in CommandName]: readonly [C, BodyOf<C>] }[CommandName];

const FATAL_REQUESTS: readonly Row[] = [
  ["UnsafeDestroyRange", { startKey: key }],
  ["UnsafeDestroyRange", { endKey: key }],
  ["KvPrewrite", { ...txn, mutations: [{ op: Op.Rollback, key }] }],
  ["KvPrewrite", { ...txn, mutations: [put, lock] }],
  ["KvPrewrite", { ...txn, mutations: [put], startVersion: 0n }],
  ["KvPrewrite", { ...txn, mutations: [put], startVersion: MAX_TS }],
  ["KvPrewrite", { ...txn, mutations: [] }],
  ["KvPrewrite", { ...txn, mutations: [put, put], tryOnePc: true }],
  ["KvPrewrite", { ...txn, mutations: [put, otherPut, put], useAsyncCommit: true }],
  ["KvPrewrite", { ...txn, mutations: [put], tryOnePc: true, forUpdateTs: 6n }],
  ["KvFlush", { startTs: 5n, mutations: [lock] }],
  ["KvFlush", { mutations: [put] }],
  ["KvPessimisticLock", { ...txn, mutations: [put] }],
  ["KvPessimisticLock", { ...txn, mutations: [lock], forUpdateTs: MAX_TS }],
  ["KvPessimisticLock", { ...txn, mutations: [] }],
  ["KvCommit", { startVersion: 5n, commitVersion: 6n, keys: [] }],
  ["KvResolveLock", { keys: [key] }],
  ["KvCleanup", { key }],
  ["KvBatchRollback", { keys: [key] }],
  ["KvBatchRollback", { startVersion: 5n }],
  ["KvCheckTxnStatus", { primaryKey: key }],
  ["KvCheckSecondaryLocks", { keys: [key] }],
  ["KvCheckSecondaryLocks", { startVersion: 5n }],
  ["RawBatchPut", { pairs: [], forCas: true }],
  ["RawBatchDelete", { keys: [], forCas: true }],
  ["KvScan", { startKey: key, version: 5n, limit: 0xffff_ffff }],
  ["KvScanLock", { maxVersion: 5n, limit: 0xffff_ffff }],
  ["BroadcastTxnStatus", { txnStatus: [{ startTs: 5n, isCompleted: true }] }],
];

const SAFE_REQUESTS: readonly Row[] = [
  ["UnsafeDestroyRange", { startKey: key, endKey: key }],
  ["RawGetKeyTTL", { key }],
  ["RawBatchPut", { pairs: [] }],
  ["KvScan", { startKey: key, version: 5n, limit: 100_000 }],
  ["KvPrewrite", { ...txn, mutations: [put], tryOnePc: true }],
  ["KvPrewrite", { ...txn, mutations: [otherPut, put], useAsyncCommit: true }],
  ["KvPrewrite", { ...txn, mutations: [put, put] }],
  [
    "KvPrewrite",
    {
      ...txn,
      mutations: [put],
      tryOnePc: true,
      forUpdateTs: 6n,
      pessimisticActions: [Action.DO_PESSIMISTIC_CHECK],
    },
  ],
  ["KvPessimisticLock", { ...txn, mutations: [lock], forUpdateTs: 6n }],
  ["KvResolveLock", { txnInfos: [{ txn: 5n, status: 0n }] }],
  ["KvResolveLock", { startVersion: 5n, keys: [key] }],
  ["KvCheckTxnStatus", { primaryKey: key, lockTs: 5n, callerStartTs: MAX_TS, currentTs: MAX_TS }],
  ["BroadcastTxnStatus", {
    txnStatus: [{ startTs: 5n, isCompleted: true, rolledBack: true }, { startTs: 6n }],
  }],
];

function guardError(name: CommandName, body: unknown): string | undefined {
  return COMMANDS[name].guard?.(body as never, undefined);
}

test("guards reject the requests that crash TiKV and accept the others", () => {
  for (const [name, body] of FATAL_REQUESTS) assert.notEqual(guardError(name, body), undefined, name);
  for (const [name, body] of SAFE_REQUESTS) assert.equal(guardError(name, body), undefined, name);
});

test("a request that would crash TiKV is rejected before sending, even if an interceptor produced it", async () => {
  const dropEndKey: Interceptor = (call, next) => next({ ...call, request: { startKey: key } });
  const store = new ScriptedStore({ interceptors: [dropEndKey] });
  await assert.rejects(store.send("UnsafeDestroyRange", { startKey: key, endKey: key }), (error) => {
    assert.ok(error instanceof RpcError);
    assert.deepEqual([error.kind, error.isMaybeExecuted], ["misuse", false]);
    return true;
  });
  assert.deepEqual([store.unaryCalls.length, store.streams.length], [0, 0]);
});

test("KvGC is a unary call, because TiKV does not respond to it in a batch", async () => {
  const store = new ScriptedStore();
  await store.send("KvGC", { safePoint: 1n });
  assert.deepEqual([store.unaryCalls.length, store.streams.length], [1, 0]);
});
