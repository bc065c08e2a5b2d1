// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import { STALE } from "../../../src/region/send.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import type { ResourceTagger } from "../../../src/rpc/commands/context.ts";
import { text } from "../../helpers/fake_store.ts";
import { bytes, failure, regionError, RegionFixture } from "../../helpers/region_fixture.ts";
import { type AnyCommand, GET, OK, PUT, request, send, TXN_GET } from "./sending.ts";

describe("RegionSender.send()", () => {
  it("[REG-052] [KS-002] sets the region, peer, cluster ID and execution time limit in the Context", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, []);
    assert.deepEqual(result, OK);
    const [call] = fixture.net.calls;
    assert.ok(call !== undefined);
    assert.equal(call.address, "store-1:20160");
    assert.equal(call.context.regionId, 1n);
    assert.equal(call.context.regionEpoch?.version, 1n);
    assert.equal(call.context.regionEpoch?.confVer, 1n);
    assert.equal(call.context.peer?.id, 11n);
    assert.equal(call.context.peer?.storeId, 1n);
    assert.equal(call.context.clusterId, 99n);
    assert.equal(call.context.apiVersion, 0);
    assert.deepEqual(call.context.keyspace, { case: "keyspaceId", value: 0xffff_ffff });
    assert.equal(call.context.isRetryRequest, false);
    assert.equal(call.context.maxExecutionDurationMs, 5_000n);
    assert.equal(call.options.attempt, 1);
    assert.equal(call.options.operation, "test");
    assert.equal(call.options.regionId, 1n);
    assert.deepEqual(fixture.retries, []);
  });

  it("[REG-051] an attempt's timeout is capped by the operation's deadline", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [], GET, 1_200);
    await send(fixture, [], COMMANDS.RawChecksum as unknown as AnyCommand, 200_000);
    const [short, long] = fixture.net.calls;
    assert.equal(short?.context.maxExecutionDurationMs, 1_200n);
    assert.equal(short?.options.deadline.remainingMs(), 1_200);
    assert.equal(long?.context.maxExecutionDurationMs, 60_000n);
  });

  it("[REG-051] max_execution_duration_ms is still set on the request that follows one with extra Context fields", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [], GET, undefined, { context: { requestSource: "import" } });
    await send(fixture, []);
    const recorded = fixture.net.calls.map((
      { context },
    ) => [context.requestSource, context.maxExecutionDurationMs]);
    assert.deepEqual(recorded, [["leader_import", 5_000n], ["", 5_000n]]);
  });

  it("[TXN-153] firstAttemptTimeoutMs is sent to the store for the first attempt only", async () => {
    await using fixture = new RegionFixture();
    const script = [failure("timeout"), regionError({ serverIsBusy: {} }), () => OK];
    const { result } = await send(fixture, script, TXN_GET, 60_000, { firstAttemptTimeoutMs: 80 });
    assert.deepEqual(result, OK);
    const limits = fixture.net.calls.map(({ context }) => context.maxExecutionDurationMs);
    assert.deepEqual(limits, [80n, 5_000n, 5_000n]);
    await send(fixture, [], TXN_GET, 50, { firstAttemptTimeoutMs: 80 });
    assert.equal(fixture.net.calls.at(-1)?.context.maxExecutionDurationMs, 50n);
  });

  it("[TXN-017] [TXN-155] a resource tagger is called per request, and the request is sent without a tag if the tagger fails", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const recorded: unknown[] = [];
    const taggers: readonly ResourceTagger[] = [
      (tagged) => {
        recorded.push(tagged);
        return bytes(tagged.method);
      },
      () => {
        throw new Error("no tag today");
      },
      () => undefined,
      () => "text" as unknown as Uint8Array,
    ];
    for (const resourceGroupTag of [bytes("fixed"), ...taggers]) {
      const context = { priority: 2, resourceGroupTag };
      const tagged = fixture.sender.request(COMMANDS.RawGet, { key: bytes("k"), cf: "" }, { context });
      await fixture.clock.run(fixture.sender.send(region, tagged, fixture.operation()));
    }
    const sent = fixture.net.calls.map(({ context }) => [context.priority, text(context.resourceGroupTag)]);
    assert.deepEqual(sent, [[2, "fixed"], [2, "RawGet"], [2, ""], [2, ""], [2, ""]]);
    assert.deepEqual(recorded, [{ method: "RawGet", request: { key: bytes("k"), cf: "" } }]);
    // One tagger throws, and one returns a string.
    assert.equal(fixture.events.filter(({ type }) => type === "warning").length, 2);
  });

  it("[REG-052] is_retry_request is set on every attempt of a request except the first", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const retriedRequest = request(fixture);
    fixture.net.script.push(regionError({ epochNotMatch: {} }));
    const operation = fixture.operation();
    assert.equal(await fixture.clock.run(fixture.sender.send(region, retriedRequest, operation)), STALE);
    const next = await fixture.locate("k");
    await fixture.clock.run(fixture.sender.send(next, retriedRequest, operation));
    await fixture.clock.run(fixture.sender.send(next, request(fixture), operation));
    assert.deepEqual(fixture.net.calls.map(({ context }) => context.isRetryRequest), [false, true, false]);
    assert.deepEqual(fixture.net.calls.map(({ options }) => options.attempt), [1, 2, 3]);
  });

  it("nothing is sent to an invalidated region", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    fixture.regions.invalidate(region, "other");
    const result = await fixture.clock.run(
      fixture.sender.send(region, request(fixture), fixture.operation()),
    );
    assert.equal(result, STALE);
    assert.deepEqual(fixture.net.calls, []);
    assert.deepEqual(fixture.retries, ["regionMiss"]);
  });

  it("a region whose leader is on a removed store is invalidated", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    fixture.meta.storeList.delete(1n);
    fixture.stores.markNeedsCheck(region.leader.store);
    await fixture.clock.advance(0);
    region.setLeader(region.leaderIndex);
    const result = await fixture.clock.run(
      fixture.sender.send(region, request(fixture), fixture.operation()),
    );
    assert.equal(result, STALE);
    assert.deepEqual(fixture.invalidated, ["store-not-found"]);
  });

  it("nothing is sent after the deadline or an abort", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const expired = fixture.operation(0);
    await assert.rejects(fixture.sender.send(region, request(fixture), expired), (error) => {
      return TikvError.is(error) && error.kind === "timeout";
    });
    const aborted = fixture.operation(1_000, AbortSignal.abort("left"));
    await assert.rejects(
      fixture.sender.send(region, request(fixture, PUT), aborted),
      (error) => error === "left",
    );
    assert.equal(aborted.isUndetermined, false);
    assert.deepEqual(fixture.net.calls, []);
  });

  it("lateHandler receives the attempts whose response was lost or is still pending at the caller's deadline", async () => {
    await using fixture = new RegionFixture();
    const lateResponses: Promise<unknown>[] = [];
    const lateHandler = {
      storeWaitMs: 0,
      timeoutMs: 9_000,
      onResponse: (response: Promise<unknown>) => void lateResponses.push(response),
    };
    const slowResponse = () => new Promise((resolve) => fixture.clock.timer(800, () => resolve(OK)));
    const { result } = await send(fixture, [failure("connection"), slowResponse], PUT, 500, { lateHandler });
    assert.equal(TikvError.is(result) && result.kind, "undetermined");
    const [lostResponse, response] = lateResponses;
    assert.equal(lateResponses.length, 2);
    await assert.rejects(
      lostResponse ?? Promise.resolve(),
      (error) => TikvError.is(error) && error.kind === "connection",
    );
    assert.deepEqual(await fixture.clock.run(response ?? Promise.resolve()), OK);
    // max_execution_duration_ms reflects the caller's deadline, not lateHandler's longer timeout.
    const lastCall = fixture.net.calls.at(-1);
    assert.ok(lastCall !== undefined && (lastCall.context.maxExecutionDurationMs ?? 0n) <= 500n);
    assert.ok(lastCall.options.deadline.at >= 9_000);

    const { result: fastResult } = await send(fixture, [], PUT, 500, { lateHandler });
    assert.deepEqual([fastResult, lateResponses.length], [OK, 2]);
  });
});
