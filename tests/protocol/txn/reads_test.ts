// SPDX-License-Identifier: Apache-2.0
// Snapshot reads against scripted responses.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { KeyErrorSchema } from "../../../gen/kvrpcpb_pb.ts";
import { STALE } from "../../../src/region/send.ts";
import type { Timestamp } from "../../../src/types.ts";
import { bytes, text } from "../../helpers/fake_store.ts";
import {
  COMMITTED,
  EMPTY_RESPONSE,
  GET_RESPONSE,
  keysOf,
  LOCK_TS,
  locked,
  pair,
  READ_TS,
  scriptedFixture,
} from "./scripted_fixture.ts";
import { hasKind } from "../../helpers/error_kind.ts";

test("[TXN-149] a read retried after resolving a committed lock sends committed_locks", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method === "KvGet") return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
    return EMPTY_RESPONSE;
  });
  const reader = await snapshot();
  assert.equal(text(await clock.run(reader.get("k")) ?? bytes("")), "v");
  const gets = regions.optionsSentTo("KvGet");
  assert.deepEqual(gets.map(({ context }) => context?.committedLocks), [undefined, [LOCK_TS]]);
});

test("at() does not inherit the resolved locks of another timestamp", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method === "KvGet") return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
    return EMPTY_RESPONSE;
  });
  const reader = await snapshot();
  await clock.run(reader.get("k"));
  await clock.run(reader.at((READ_TS - 100n) as Timestamp).get("k"));
  assert.equal(regions.optionsSentTo("KvGet").at(-1)?.context, undefined);
});

test("[TXN-142] batchGet() retries all keys after a response-level lock, and one key after a pair-level lock", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method, body }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method !== "KvBatchGet") return EMPTY_RESPONSE;
    const keys = (body as { keys: Uint8Array[] }).keys.map(text);
    if (round === 1) return { ...EMPTY_RESPONSE, error: locked("a"), pairs: [pair("a")] };
    const isFirst = keys.length === 3;
    return {
      ...EMPTY_RESPONSE,
      pairs: keys.map((key) => pair(key, isFirst && key === "b" ? locked("b") : undefined)),
    };
  });
  const values = await clock.run((await snapshot()).batchGet(["a", "b", "c"]));
  assert.deepEqual([...values.values()].map(text), ["a!", "b!", "c!"]);
  const batches = regions.sent.filter(({ method }) => method === "KvBatchGet")
    .map(keysOf);
  assert.deepEqual(batches, [["a", "b", "c"], ["a", "b", "c"], ["b"]]);
});

test("[TXN-146] a scan resolves a response-level lock and retries the same page", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method !== "KvScan") return EMPTY_RESPONSE;
    return round === 1 ? { ...EMPTY_RESPONSE, error: locked("b"), pairs: [pair("a")] } : {
      ...EMPTY_RESPONSE,
      pairs: [pair("a"), pair("b")],
    };
  });
  const keys = await clock.run((await snapshot()).scanKeys({ start: "a" }).toArray());
  assert.deepEqual(keys.map(text), ["a", "b"]);
  const starts = regions.sent.filter(({ method }) => method === "KvScan")
    .map(({ body }) => text((body as { startKey: Uint8Array }).startKey));
  assert.deepEqual(starts, ["a", "a"]);
});

test("[TXN-146] a pair with an error other than a lock fails the scan", async () => {
  const abortError = create(KeyErrorSchema, { abort: "engine is broken" });
  const { snapshot, clock } = scriptedFixture(() => ({
    ...EMPTY_RESPONSE,
    pairs: [pair("a"), pair("b", abortError)],
  }));
  await assert.rejects(clock.run((await snapshot()).scan({}).toArray()), hasKind("server"));
});

test("[TXN-145] getVersioned() is unsupported if the store returns no commitTs", async () => {
  const { snapshot, clock } = scriptedFixture(() => GET_RESPONSE);
  await assert.rejects(clock.run((await snapshot()).getVersioned("k")), hasKind("unsupported"));
});

test("[TXN-153] firstAttemptTimeoutMs does not apply to the retry after a lock", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    return method === "KvGet" && round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  const reader = await snapshot({
    firstAttemptTimeoutMs: 50,
    priority: "high",
    taskId: 7n,
    fillCache: false,
  });
  await clock.run(reader.get("k"));
  const gets = regions.optionsSentTo("KvGet");
  assert.deepEqual(gets.map(({ firstAttemptTimeoutMs }) => firstAttemptTimeoutMs), [50, undefined]);
  const { priority, taskId, notFillCache } = gets[0]?.context ?? {};
  assert.deepEqual([priority, taskId, notFillCache], [2, 7n, true]);
});

test("[TXN-141] a read backs off and times out if the store keeps returning the same lock", async () => {
  const { snapshot, regions, clock } = scriptedFixture(({ method }) =>
    method === "KvGet"
      ? { ...GET_RESPONSE, error: locked("k") }
      : method === "KvCheckTxnStatus"
      ? COMMITTED
      : EMPTY_RESPONSE
  );
  const readPromise = (await snapshot()).get("k", { timeoutMs: 2_000 });
  const rejection = assert.rejects(readPromise, hasKind("timeout"));
  // The first retries have no backoff and need more event loop turns than one clock step runs.
  for (let tick = 0; tick < 20; tick++) await clock.advance(0);
  await clock.run(rejection);
  assert.ok(regions.sent.length < 100, String(regions.sent.length));
});

test("[TXN-160] PrimaryMismatch for a prewrite lock is a protocol error", async () => {
  const mismatch = create(KeyErrorSchema, { primaryMismatch: {} });
  const { snapshot, clock } = scriptedFixture(({ method }) =>
    method === "KvGet" ? { ...GET_RESPONSE, error: locked("k") } : { ...COMMITTED, error: mismatch }
  );
  await assert.rejects(clock.run((await snapshot()).get("k")), hasKind("protocol"));
});

test("[TXN-163] CheckTxnStatus is retried after a region error", async () => {
  let isMoved = false;
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvGet") return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
    if (method !== "KvCheckTxnStatus") return EMPTY_RESPONSE;
    if (isMoved) return COMMITTED;
    isMoved = true;
    return STALE;
  });
  await clock.run((await snapshot()).get("k"));
  assert.equal(regions.sent.filter(({ method }) => method === "KvCheckTxnStatus").length, 2);
});

test("[TXN-164] a failed background ResolveLock is a warning, not a read error", async () => {
  const errorResponse = { ...EMPTY_RESPONSE, error: create(KeyErrorSchema, { abort: "no" }) };
  const { snapshot, clock, events } = scriptedFixture(({ method }, round) => {
    if (method === "KvResolveLock") return errorResponse;
    if (method === "KvCheckTxnStatus") return COMMITTED;
    return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  await clock.run((await snapshot()).get("k"));
  await clock.advance(0);
  assert.equal(events.filter(({ type }) => type === "warning").length, 1);
});

test("[TXN-007] [ORA-006] lock expiry uses the last known timestamp while PD is unreachable", async () => {
  const { snapshot, clock, timestamps, events } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    return method === "KvGet" && round % 4 === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  const reader = await snapshot({ cacheBytes: 0 });
  await clock.run(reader.get("k"));
  assert.equal(timestamps.requests, 1);
  await clock.advance(1_000);
  timestamps.fails = true;
  await clock.run((await snapshot({ cacheBytes: 0 })).get("k"));
  assert.ok(!events.some((event) => event.type === "warning" && /background/.test(event.message)));
});

test("[TXN-012] the safe point is cached and refreshed in the background, and reads block on the refresh once it is too stale", async () => {
  const { snapshot, clock, safePoint } = scriptedFixture(() => GET_RESPONSE);
  const reader = await snapshot({ cacheBytes: 0 });
  await clock.run(Promise.all([reader.get("a"), reader.get("b"), reader.get("c")]));
  assert.equal(safePoint.requests, 1);
  await clock.advance(9_000);
  await clock.run(reader.get("a"));
  assert.equal(safePoint.requests, 1);
  await clock.advance(2_000);
  safePoint.fails = true;
  // The cached safe point is stale but usable, so the read neither waits for PD nor fails if the refresh
  // does.
  await clock.run(reader.get("a"));
  assert.equal(safePoint.requests, 2);
  await clock.advance(90_000);
  await assert.rejects(clock.run(reader.get("a")), hasKind("connection"));
  safePoint.fails = false;
  safePoint.ts = READ_TS + 1n;
  await assert.rejects(clock.run(reader.get("a")), hasKind("snapshot-too-old"));
  const latest = await snapshot({ ts: "latest" });
  assert.equal(text(await clock.run(latest.get("a")) ?? bytes("")), "v");
});

test("[TXN-147] [TXN-146] scans send key_only, sample_step and limit, and a reverse scan sends an upper bound", async () => {
  const { snapshot, regions, clock } = scriptedFixture(() => ({ ...EMPTY_RESPONSE, pairs: [] }), {
    maxKeyBytes: 4,
  });
  const reader = await snapshot();
  await clock.run(reader.scanKeys({ start: "a", end: "c" }, { sampleStep: 10, batchSize: 7 }).toArray());
  await clock.run(reader.scan({}, { reverse: true }).toArray());
  const [first, second] = regions.sent.map(({ body }) => body as Record<string, unknown>);
  assert.deepEqual([first?.["keyOnly"], first?.["sampleStep"], first?.["limit"]], [true, 10, 7]);
  assert.deepEqual(second?.["startKey"], new Uint8Array(5).fill(0xff));
  assert.deepEqual([second?.["reverse"], second?.["version"]], [true, READ_TS]);
});
