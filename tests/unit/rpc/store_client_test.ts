// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { HealthCheckResponseSchema } from "../../../gen/grpc/health/v1/health_pb.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { TimeoutError } from "../../../src/errors.ts";
import type { InterceptedCall, Interceptor } from "../../../src/observe/interceptor.ts";
import { ADDRESS, ScriptedStore } from "../../helpers/scripted_store.ts";

test("[RPC-020] [RPC-021] interceptors run for each attempt before it is batched, with the first interceptor outermost", async () => {
  const log: string[] = [];
  const calls: InterceptedCall[] = [];
  const interceptor = (name: string): Interceptor => async (call, next) => {
    log.push(`${name} in`);
    calls.push(call);
    try {
      return await next(call);
    } finally {
      log.push(`${name} out`);
    }
  };
  const store = new ScriptedStore({ autoRespond: true, interceptors: [interceptor("a"), interceptor("b")] });
  const requestBody = { key: new Uint8Array([7]) };
  await store.send("RawGet", requestBody, { regionId: 5n });
  assert.deepEqual(log, ["a in", "b in", "b out", "a out"]);
  const [call = assert.fail("nothing was intercepted")] = calls;
  assert.deepEqual(
    [call.method, call.attempt, call.operation, call.store, call.regionId, call.signal],
    ["RawGet", 1, "RawGet", { address: ADDRESS }, 5n, undefined],
  );
  assert.equal(call.request, requestBody);
});

test("[RPC-021] an interceptor can short-circuit an attempt with its own result or error", async () => {
  const error = new Error("no");
  const throwingInterceptor: Interceptor = () => {
    throw error;
  };
  const store = new ScriptedStore({ interceptors: [throwingInterceptor] });
  await assert.rejects(store.get(1), (actual) => actual === error);
  const response = { value: new Uint8Array([9]) };
  const shortCircuited = new ScriptedStore({ interceptors: [() => Promise.resolve(response)] });
  assert.equal(await shortCircuited.get(1), 9);
  await store.settle();
  assert.deepEqual([store.streams.length, shortCircuited.streams.length], [0, 0]);
});

test("[RPC-021] an interceptor can replace the request body and send it more than once", async () => {
  const sendTwice: Interceptor = async (call, next) => {
    await next(call);
    return await next({ ...call, request: { key: new Uint8Array([42]) } });
  };
  const store = new ScriptedStore({ autoRespond: true, interceptors: [sendTwice] });
  assert.equal(await store.get(1), 42);
  assert.equal(store.stream(0).batches.length, 2);
});

const resolve = (
  store: ScriptedStore,
  options: { timeoutMs?: number; regionId?: bigint } = {},
  extraFields = {},
) =>
  store.send("KvResolveLock", { startVersion: 5n, commitVersion: 6n, ...extraFields }, {
    regionId: 1n,
    ...options,
  });

test("[RPC-019] identical concurrent ResolveLock requests to a region are collapsed", async () => {
  const store = new ScriptedStore();
  const calls = [
    resolve(store),
    resolve(store),
    resolve(store, { regionId: 2n }),
    // client-go's collapse key omits the commit timestamp, so it would merge a rollback with a commit.
    resolve(store, {}, { commitVersion: 0n }),
    resolve(store, {}, { isAsync: true }),
    resolve(store, {}, { keys: [new Uint8Array(1)] }),
    resolve(store, {}, { keys: [new Uint8Array(1)] }),
    resolve(store, {}, { txnInfos: [{ txn: 5n, status: 6n }] }),
    resolve(store, {}, { txnInfos: [{ txn: 5n, status: 6n }] }),
  ];
  await store.settle();
  assert.equal(store.stream(0).batches.flat().length, 8);
  store.stream(0).respond(store.stream(0).batches.flat());
  await Promise.all(calls);
  const laterCall = resolve(store);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches[1] ?? []);
  await laterCall;
});

test("[RPC-020] interceptors run once for a collapsed request, and its callers time out independently", async () => {
  const actual: string[] = [];
  const store = new ScriptedStore({
    interceptors: [(call, next) => {
      actual.push(call.method);
      return next(call);
    }],
  });
  const [shortCall, ...longCalls] = [resolve(store, { timeoutMs: 10 }), resolve(store), resolve(store)];
  await assert.rejects(store.clock.run(shortCall as Promise<unknown>), TimeoutError);
  store.stream(0).respond(store.stream(0).batches.flat());
  await Promise.all(longCalls);
  assert.deepEqual(actual, ["KvResolveLock"]);
  assert.equal(store.clock.pendingTimers, 0);
});

test("[RPC-019] one caller's timeout does not cancel a collapsed request", async () => {
  const store = new ScriptedStore();
  const [shortCall, longCall] = [resolve(store, { timeoutMs: 10 }), resolve(store, { timeoutMs: 500 })];
  await assert.rejects(store.clock.run(shortCall), TimeoutError);
  store.stream(0).respond(store.stream(0).batches.flat());
  await longCall;
  assert.equal(store.clock.pendingTimers, 0);
});

function health(status: number, probes: { count: number } = { count: 0 }): ScriptedStore {
  return new ScriptedStore({
    unary: (call) => {
      assert.equal(call.path, "/grpc.health.v1.Health/Check");
      probes.count++;
      if (status < 0) call.end({ code: -status, message: "" });
      else {
        call.send(
          toBinary(HealthCheckResponseSchema, create(HealthCheckResponseSchema, { status: status as 0 })),
        );
        call.end();
      }
    },
  });
}

const probe = (store: ScriptedStore, timeoutMs = 60_000) =>
  store.client.probe(ADDRESS, Deadline.after(store.clock, timeoutMs));

test("[RPC-001] [REG-034] probe() maps the health check status to a liveness state", async () => {
  const rows = [
    [0, "unknown"],
    [1, "reachable"],
    [2, "unreachable"],
    [3, "unknown"],
    [77, "unreachable"],
    // Negative values are gRPC statuses. Only UNIMPLEMENTED proves that the store is up.
    [-12, "reachable"],
    [-14, "unreachable"],
    [-13, "unreachable"],
  ] as const;
  for (const [status, expected] of rows) {
    assert.equal(await probe(health(status)), expected, `status ${status}`);
  }
});

test("probe() reports a store as unreachable within a second if it refuses connections or does not respond", async () => {
  const store = health(1);
  store.network.setLink(ADDRESS, "refusing");
  assert.equal(await probe(store), "unreachable");
  store.network.setLink(ADDRESS, "silent");
  const start = store.clock.now();
  assert.equal(await store.clock.run(probe(store)), "unreachable");
  assert.equal(store.clock.now() - start, 1000);
  await assert.rejects(store.clock.run(probe(store, 10)), TimeoutError);
  assert.equal(store.clock.pendingTimers, 0);
});

test("concurrent probes share one health check", async () => {
  const probes = { count: 0 };
  const store = health(1, probes);
  assert.deepEqual(await Promise.all([probe(store), probe(store)]), ["reachable", "reachable"]);
  assert.equal(probes.count, 1);
  await probe(store);
  assert.equal(probes.count, 2);
});
