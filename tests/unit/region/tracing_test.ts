// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { SpanRecorder } from "../../../cli/commands/trace/span_recorder.ts";
import { ExecDetailsV2Schema } from "../../../gen/kvrpcpb_pb.ts";
import { TikvError } from "../../../src/errors.ts";
import { noopObserver } from "../../../src/observe/events.ts";
import { createRequestTracer } from "../../../src/observe/request_trace.ts";
import { GuardedTracer, type TracerLike } from "../../../src/observe/tracer.ts";
import { failure, regionError, RegionFixture, type StoreStep } from "../../helpers/region_fixture.ts";
import { flattenSpans, spanNames } from "../../helpers/span_tree.ts";
import { OK, PUT, request, send, TXN_GET } from "./sending.ts";

async function enableTracing(fixture: RegionFixture, tracer: TracerLike = new SpanRecorder()): Promise<void> {
  // Warm the region cache, so that no PD spans are recorded.
  await fixture.locate("k");
  const guarded = new GuardedTracer(tracer, { observe: noopObserver, clock: fixture.clock });
  fixture.tracing = { run: (name, spec) => guarded.run(name, { ...spec, isRoot: true }) };
}

/** Responds after `ms` with the given execution details. */
function respondWithDetails(
  fixture: RegionFixture,
  ms: number,
  details: MessageInitShape<typeof ExecDetailsV2Schema>,
): StoreStep {
  return async () => {
    await new Promise<void>((resolve) => fixture.clock.timer(ms, resolve));
    return { execDetailsV2Bytes: toBinary(ExecDetailsV2Schema, create(ExecDetailsV2Schema, details)) };
  };
}

describe("Region request tracing", () => {
  it("[OBS-050] each attempt and each backoff has a span", async () => {
    await using fixture = new RegionFixture();
    const spans = new SpanRecorder();
    await enableTracing(fixture, spans);
    const script = [regionError({ serverIsBusy: {} }), failure("connection"), () => OK];
    const { result } = await send(fixture, script, PUT);
    assert.deepEqual(result, OK);
    assert.deepEqual(spanNames(spans.roots), ["RawPut", "back-off", "RawPut", "back-off", "RawPut"]);
    const [busySpan, backoffSpan, failedSpan, , lastSpan] = spans.roots;
    assert.deepEqual(busySpan?.attributes, {
      "rpc.method": "RawPut",
      "server.address": "store-1",
      "server.port": 20160,
      "tikv.region.id": "1",
      "tikv.store.id": "1",
      "tikv.attempt": 1,
      "tikv.region_error": "serverIsBusy",
    });
    assert.deepEqual([busySpan?.hasFailed, failedSpan?.hasFailed, lastSpan?.hasFailed], [false, true, false]);
    assert.equal(backoffSpan?.attributes["tikv.reason"], "tikvServerBusy");
    const waitedMs = (backoffSpan?.endedAt ?? NaN) - (backoffSpan?.startedAt ?? NaN);
    assert.ok(waitedMs >= 1_000, `${waitedMs}`);
    assert.equal(failedSpan?.attributes["error.type"], "connection");
    assert.equal(lastSpan?.attributes["tikv.attempt"], 3);
  });

  it("[RPC-025] [OBS-051] execution details become child spans that end at the response", async () => {
    await using fixture = new RegionFixture();
    const spans = new SpanRecorder();
    await enableTracing(fixture, spans);
    await send(fixture, [
      respondWithDetails(fixture, 10, {
        timeDetailV2: {
          waitWallTimeNs: 1_000_000n,
          processWallTimeNs: 4_000_000n,
          processSuspendWallTimeNs: 500_000n,
          totalRpcWallTimeNs: 6_000_000n,
        },
        scanDetailV2: { getSnapshotNanos: 250_000n, rocksdbBlockReadNanos: 3_000_000n },
      }),
    ], TXN_GET);
    const [get] = spans.roots;
    const startTime = get?.startedAt ?? NaN;
    assert.deepEqual(
      flattenSpans(spans.roots).map((
        { name, startedAt, endedAt },
      ) => [name, startedAt - startTime, (endedAt ?? NaN) - startTime]),
      [
        ["KvGet", 0, 10],
        ["tikv.RPC", 4, 10],
        ["tikv.Wait", 4, 5],
        ["tikv.GetSnapshot", 4, 4.25],
        ["tikv.Process", 5, 9],
        ["tikv.RocksDBBlockRead", 5, 8],
        ["tikv.Suspend", 9, 9.5],
      ],
    );
  });

  it("[OBS-051] the PersistLog and CommitLog spans of a write overlap", async () => {
    await using fixture = new RegionFixture();
    const spans = new SpanRecorder();
    await enableTracing(fixture, spans);
    await send(fixture, [
      respondWithDetails(fixture, 20, {
        timeDetailV2: { totalRpcWallTimeNs: 20_000_000n },
        writeDetail: {
          latchWaitNanos: 1_000_000n,
          processNanos: 2_000_000n,
          pessimisticLockWaitNanos: 4_000_000n,
          persistLogNanos: 3_000_000n,
          raftDbSyncLogNanos: 2_000_000n,
          commitLogNanos: 5_000_000n,
          applyLogNanos: 1_000_000n,
        },
      }),
    ], TXN_GET);
    const startTime = spans.roots[0]?.startedAt ?? NaN;
    assert.deepEqual(
      flattenSpans(spans.roots).slice(2).map(({ name, startedAt, endedAt }) => [
        name,
        startedAt - startTime,
        (endedAt ?? NaN) - startTime,
      ]),
      [
        ["tikv.LatchWait", 0, 1],
        ["tikv.Process", 1, 3],
        ["tikv.LockWait", 3, 7],
        ["tikv.AsyncWrite", 7, 13],
        ["tikv.PersistLog", 7, 10],
        ["tikv.RaftDBWriteWAL", 7, 9],
        ["tikv.CommitLog", 7, 12],
        ["tikv.ApplyLog", 12, 13],
      ],
    );
  });

  it("a traced write that was never sent fails with a timeout error, not an undetermined error", async () => {
    await using fixture = new RegionFixture();
    await enableTracing(fixture);
    const region = await fixture.locate("k");
    const operation = fixture.operation(1_000);
    await fixture.clock.advance(1_000);
    const error = await fixture.sender.send(region, request(fixture, PUT), operation).catch((error) =>
      operation.fail(error)
    );
    assert.ok(TikvError.is(error));
    assert.deepEqual([error.kind, fixture.net.calls.length], ["timeout", 0]);
  });

  it("[OBS-053] [REG-052] requests include the trace ID and trace control flags", async () => {
    await using fixture = new RegionFixture({ requestTrace: createRequestTracer(undefined, noopObserver) });
    const traceId = "0af7651916cd43dd8448eb211c80319c";
    const span = { setAttribute: () => {}, end: () => {}, spanContext: () => ({ traceId }) };
    await enableTracing(fixture, {
      startSpan: () => span,
      startActiveSpan: (_name, _options, work) => work(span),
    });
    await send(fixture, [failure()]);
    assert.deepEqual(
      fixture.net.calls.map(({ context }) => [hexOf(context.traceId), context.traceControlFlags]),
      [
        [traceId, 2n],
        [traceId, 2n],
      ],
    );
  });

  it("[OBS-053] a requestTrace callback runs per request, and its errors do not fail the request", async () => {
    const results = [
      () => ({ id: "0102", log: ["immediately", "requests", "writes", "reads"] as const }),
      () => ({ id: new Uint8Array([3]), log: [] }),
      () => undefined,
      () => ({ id: "no digits" }),
    ];
    const warnings: string[] = [];
    const requestTrace = createRequestTracer(
      () => results.shift()?.(),
      (event) => void warnings.push(event.type),
    );
    await using fixture = new RegionFixture({ requestTrace });
    for (let n = 0; n < 4; n++) await send(fixture, []);
    assert.deepEqual(
      fixture.net.calls.map(({ context }) => [hexOf(context.traceId), context.traceControlFlags]),
      [["0102", 15n], ["03", 0n], ["", 0n], ["", 0n]],
    );
    assert.deepEqual(warnings, ["warning"]);
  });
});

function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
