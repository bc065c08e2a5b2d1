// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Op, PrewriteRequest_PessimisticAction } from "../../../gen/kvrpcpb_pb.ts";
import { TikvError } from "../../../src/errors.ts";
import type { BodyOf, CommandName } from "../../../src/rpc/commands/table.ts";
import { RpcError } from "../../../src/rpc/grpc_status.ts";
import type { Interceptor } from "../../../src/observe/interceptor.ts";
import type { ClusterTime } from "../../../src/rpc/store/preflight.ts";
import { physicalMsOf, type Timestamp, timestampOf } from "../../../src/types.ts";
import { ScriptedStore } from "../../helpers/scripted_store.ts";

const CACHED_TS = timestampOf(1_790_000_000_000n, 0n);
const MAX_TS = 0xffff_ffff_ffff_ffffn;

const key = new Uint8Array([1]);
const keys = [key];
const prewrite = {
  mutations: [{ op: Op.Del, key }],
  pessimisticActions: [PrewriteRequest_PessimisticAction.SKIP_PESSIMISTIC_CHECK],
  primaryLock: key,
  startVersion: 1n,
};
const lock = { mutations: [{ op: Op.PessimisticLock, key }], primaryLock: key, startVersion: 1n };
const mutations = [{ op: Op.Del, key }];
const commit = { keys, startVersion: 1n, commitVersion: 2n };

/** Requests with a timestamp that must come from PD. */
const FROM_PD: readonly (readonly [CommandName, (ts: bigint) => object])[] = [
  ["KvGet", (version) => ({ key, version })],
  ["KvBatchGet", (version) => ({ keys, version })],
  ["KvScan", (version) => ({ startKey: key, limit: 1, version })],
  ["KvBufferBatchGet", (version) => ({ keys, version })],
  ["Coprocessor", (startTs) => ({ startTs })],
  ["KvPrewrite", (startVersion) => ({ ...prewrite, startVersion })],
  ["KvFlush", (startTs) => ({ startTs, mutations })],
  ["KvCommit", (startVersion) => ({ ...commit, startVersion })],
  ["KvPessimisticLock", (startVersion) => ({ ...lock, startVersion })],
  ["KvPessimisticLock", (forUpdateTs) => ({ ...lock, forUpdateTs })],
  ["KvBatchRollback", (startVersion) => ({ keys, startVersion })],
  ["KvCleanup", (startVersion) => ({ key, startVersion })],
  ["KvCleanup", (currentTs) => ({ key, startVersion: 1n, currentTs })],
  ["KvCheckTxnStatus", (lockTs) => ({ lockTs })],
  ["KvCheckTxnStatus", (currentTs) => ({ lockTs: 1n, currentTs })],
  ["KvCheckTxnStatus", (callerStartTs) => ({ lockTs: 1n, callerStartTs })],
  ["KvCheckSecondaryLocks", (startVersion) => ({ keys, startVersion })],
  ["KvScanLock", (maxVersion) => ({ maxVersion })],
  ["KvPrepareFlashbackToVersion", (startTs) => ({ startTs, version: 1n })],
  ["KvPrepareFlashbackToVersion", (version) => ({ startTs: 1n, version })],
  ["KvFlashbackToVersion", (commitTs) => ({ startTs: 1n, commitTs, version: 1n })],
];

/** Requests with a timestamp that a store may have computed. */
const FROM_STORES: readonly (readonly [CommandName, (ts: bigint) => object])[] = [
  ["KvPrewrite", (minCommitTs) => ({ ...prewrite, minCommitTs })],
  ["KvPrewrite", (forUpdateTs) => ({ ...prewrite, forUpdateTs })],
  ["KvCommit", (commitVersion) => ({ ...commit, commitVersion })],
  ["KvTxnHeartBeat", (minCommitTs) => ({ startVersion: 1n, minCommitTs })],
  ["KvResolveLock", (commitVersion) => ({ startVersion: 1n, commitVersion })],
  ["KvResolveLock", (status) => ({ txnInfos: [{ txn: 1n, status }] })],
];

interface Pd extends ClusterTime {
  last: bigint;
  requests: number;
}

/** A fake PD whose current timestamp is `now`. */
function pdAt(now: bigint): Pd {
  return {
    last: CACHED_TS,
    requests: 0,
    timestamp(): Promise<bigint> {
      this.requests++;
      return Promise.resolve(this.last = now);
    },
  };
}

async function send(clusterTime: Pd, name: CommandName, body: object): Promise<unknown> {
  const store = new ScriptedStore({ autoRespond: true, time: clusterTime });
  try {
    await store.clock.run(store.send(name, body as BodyOf<typeof name>));
    return "sent";
  } catch (error) {
    assert.deepEqual([store.streams.length, store.unaryCalls.length], [0, 0], `${name} was sent`);
    assert.ok(error instanceof RpcError && !error.isMaybeExecuted, String(error));
    return error.kind;
  }
}

test("[REG-051] a request with a timestamp ahead of PD is not sent", async () => {
  for (const [name, bodyAt] of FROM_PD) {
    const outcomes: unknown[] = [];
    for (
      const [ts, now] of [[CACHED_TS, CACHED_TS], [CACHED_TS + 1n, CACHED_TS + 1n], [
        CACHED_TS + 2n,
        CACHED_TS + 1n,
      ]] as const
    ) {
      const clusterTime = pdAt(now);
      outcomes.push([await send(clusterTime, name, bodyAt(ts)), clusterTime.requests]);
    }
    assert.deepEqual(outcomes, [["sent", 0], ["sent", 1], ["misuse", 1]], name);
  }
});

test('the maximum timestamp is accepted where it means "latest" or "all"', async () => {
  const requests: readonly (readonly [CommandName, object])[] = [
    ["KvGet", { key, version: MAX_TS }],
    ["KvScanLock", { maxVersion: MAX_TS }],
    ["KvCheckTxnStatus", { lockTs: 1n, currentTs: MAX_TS, callerStartTs: MAX_TS }],
  ];
  for (const [name, body] of requests) {
    const clusterTime = pdAt(CACHED_TS);
    assert.deepEqual([await send(clusterTime, name, body), clusterTime.requests], ["sent", 0], name);
  }
});

test("a store-computed timestamp is validated with PD only if it is more than a second ahead", async () => {
  for (const [name, bodyAt] of FROM_STORES) {
    const outcomes: unknown[] = [];
    for (const aheadMs of [0n, 1_000n, 1_001n, 3_600_000n]) {
      const clusterTime = pdAt(CACHED_TS);
      outcomes.push([
        await send(clusterTime, name, bodyAt(CACHED_TS + (aheadMs << 18n))),
        clusterTime.requests,
      ]);
    }
    assert.deepEqual(outcomes, [["sent", 0], ["sent", 0], ["misuse", 1], ["misuse", 1]], name);
  }
});

test("timestamps set by an interceptor are validated too", async () => {
  const addFutureVersion: Interceptor = (call, next) =>
    next({ ...call, request: { key, version: CACHED_TS + (5n << 18n) } });
  const store = new ScriptedStore({
    autoRespond: true,
    time: pdAt(CACHED_TS),
    interceptors: [addFutureVersion],
  });
  await assert.rejects(store.clock.run(store.send("KvGet", { key, version: CACHED_TS })), {
    kind: "misuse",
    message: `Cannot send KvGet: it has a timestamp more than 5 ms ahead of the cluster, whose newest is ` +
      `${CACHED_TS}; such a request crashes TiKV`,
  });
  assert.equal(physicalMsOf(CACHED_TS as Timestamp), 1_790_000_000_000);
});

test("a request fails as not executed if PD is unavailable to validate its timestamp", async () => {
  const outage = new TikvError("timeout", "PD is unavailable");
  const clusterTime: ClusterTime = { last: CACHED_TS, timestamp: () => Promise.reject(outage) };
  const store = new ScriptedStore({ autoRespond: true, time: clusterTime });
  const sendPromise = store.clock.run(
    store.send("KvPrewrite", { ...prewrite, startVersion: CACHED_TS + 1n }),
  );
  await assert.rejects(sendPromise, { kind: "timeout", isMaybeExecuted: false, cause: outage });
  assert.equal(store.streams.length, 0);
});
