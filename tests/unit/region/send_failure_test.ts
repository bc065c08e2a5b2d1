// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { STALE } from "../../../src/region/send.ts";
import { failure, regionError, RegionFixture } from "../../helpers/region_fixture.ts";
import { assertKind, CAS, notLeader, OK, PUT, request, send, sendWithRetry, TXN_GET } from "./sending.ts";

describe("Send errors", () => {
  it("[REG-057] an unreachable leader's store is probed, invalidated and skipped", async () => {
    await using fixture = new RegionFixture();
    fixture.liveness.set("store-1:20160", "unreachable");
    const { region, result } = await send(fixture, [failure()]);
    assert.deepEqual(result, OK);
    assert.deepEqual(fixture.probes, ["store-1:20160"]);
    assert.deepEqual(fixture.retries, ["tikvRPC"]);
    assert.notEqual(region.leader.storeId, 1n);
    assert.equal(region.peers[0]?.store.epoch, 1);
  });

  it("[REG-057] a connection error is retried on the same store if it is reachable", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [failure(), failure("server", { code: 2 })]);
    assert.deepEqual(result, OK);
    assert.deepEqual(fixture.net.storeIds, [1n, 1n, 1n]);
    assert.deepEqual(fixture.retries, ["tikvRPC", "tikvRPC"]);
  });

  it("[REG-057] CANCELLED closes only the failed connection, identified by its version", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [failure("connection", { code: 1 })]);
    assert.deepEqual(fixture.net.closed, [{ address: "store-1:20160", version: 7 }]);
  });

  it("[REG-056] if all stores are unreachable, the region is invalidated and later calls retry until they recover", async () => {
    await using fixture = new RegionFixture();
    for (const id of [1, 2, 3]) fixture.liveness.set(`store-${id}:20160`, "unreachable");
    const { result } = await send(fixture, [failure(), failure(), failure()]);
    assert.equal(result, STALE);
    assert.deepEqual(fixture.invalidated, ["other"]);
    const operation = fixture.operation();
    const call = sendWithRetry(fixture, request(fixture), operation);
    await fixture.clock.advance(5_000);
    for (const id of [1, 2, 3]) fixture.liveness.set(`store-${id}:20160`, "reachable");
    assert.deepEqual(await fixture.clock.run(call, 2_000), OK);
  });

  it("a TLS error is not retried", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [failure("tls")]);
    assertKind(result, "tls");
    assert.deepEqual(fixture.probes, []);
  });

  it("INVALID_ARGUMENT is not retried, but INTERNAL is", async () => {
    await using fixture = new RegionFixture();
    assertKind((await send(fixture, [failure("server", { code: 3 })])).result, "server");
    assert.deepEqual((await send(fixture, [failure("server", { code: 13 })])).result, OK);
  });

  it("[REG-055] [REG-054] an abort rejects with its reason and causes no probe or retry", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const controller = new AbortController();
    const reason = new Error("left");
    fixture.net.script.push(() => {
      controller.abort(reason);
      throw reason;
    });
    const operation = fixture.operation(20_000, controller.signal);
    await assert.rejects(
      fixture.sender.send(region, request(fixture), operation),
      (error) => error === reason,
    );
    assert.deepEqual(fixture.probes, []);
    assert.deepEqual(fixture.retries, []);
    assert.equal(region.isValid, true);
  });

  it("[REG-055] a write that is aborted in flight is undetermined", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const controller = new AbortController();
    fixture.net.script.push(() => {
      controller.abort("left");
      throw "left";
    });
    const operation = fixture.operation(20_000, controller.signal);
    const error = await fixture.sender.send(region, request(fixture, PUT), operation).catch((e: unknown) =>
      operation.fail(e)
    );
    assertKind(error, "undetermined");
  });

  it("a write whose response is lost is retried, and a response clears the undetermined state", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const operation = fixture.operation();
    fixture.net.script.push(failure());
    assert.deepEqual(
      await fixture.clock.run(fixture.sender.send(region, request(fixture, PUT), operation)),
      OK,
    );
    assert.equal(operation.isUndetermined, false);
    assert.deepEqual(fixture.net.calls.map(({ context }) => context.isRetryRequest), [false, true]);
  });

  it("a write stays undetermined across EpochNotMatch until a retry succeeds", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const operation = fixture.operation();
    const write = request(fixture, PUT);
    fixture.net.script.push(failure(), regionError({ epochNotMatch: {} }));
    assert.equal(await fixture.clock.run(fixture.sender.send(region, write, operation)), STALE);
    assert.equal(operation.isUndetermined, true);
    assert.deepEqual(await fixture.clock.run(sendWithRetry(fixture, write, operation)), OK);
    assert.equal(operation.isUndetermined, false);
  });

  it("a write that keeps failing is undetermined only if it may have been executed", async () => {
    await using fixture = new RegionFixture();
    for (const isMaybeExecuted of [true, false]) {
      fixture.net.fallback = failure("connection", { isMaybeExecuted });
      const operation = fixture.operation();
      const call = sendWithRetry(fixture, request(fixture, PUT), operation).catch((error: unknown) =>
        operation.fail(error)
      );
      assertKind(await fixture.clock.run(call), isMaybeExecuted ? "undetermined" : "connection");
    }
  });

  it("a compare-and-swap is retried only if it was not executed", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [failure()], CAS);
    assertKind(result, "undetermined");
    assert.equal(fixture.net.calls.length, 1);
    const notExecuted = await send(fixture, [failure("connection", { isMaybeExecuted: false })], CAS);
    assert.deepEqual(notExecuted.result, OK);
    const rejected = await send(fixture, [notLeader(2n)], CAS);
    assert.deepEqual(rejected.result, OK);
  });

  it("[REG-070] [REG-077] a transactional read that times out is retried on a follower without a liveness probe", async () => {
    await using fixture = new RegionFixture();
    const { region, result } = await send(fixture, [failure("timeout")], TXN_GET);
    assert.deepEqual(result, OK);
    assert.deepEqual(fixture.net.calls.map(({ context }) => context.replicaRead), [false, true]);
    assert.deepEqual(fixture.probes, []);
    assert.equal(region.leader.storeId, 1n, "a replica read does not change the leader");
  });

  it("[REG-072] read timeouts on all replicas do not invalidate the region", async () => {
    await using fixture = new RegionFixture();
    const { region, result } = await send(fixture, Array(3).fill(failure("timeout")), TXN_GET);
    assert.equal(result, STALE);
    assert.equal(region.isValid, true);
  });

  it("two leader timeouts trigger a leader probe on another peer", async () => {
    await using fixture = new RegionFixture();
    const { region, result } = await send(fixture, [failure("timeout"), failure("timeout"), notLeader(2n)]);
    assert.deepEqual(result, OK);
    assert.equal(region.leader.storeId, 2n);
  });

  it("[REG-070] with allowForwarding, a follower's store forwards requests to an unreachable leader", async () => {
    await using fixture = new RegionFixture({ allowForwarding: true });
    fixture.liveness.set("store-1:20160", "unreachable");
    const { region, result } = await send(fixture, [failure()]);
    assert.deepEqual(result, OK);
    const lastCall = fixture.net.calls.at(-1);
    assert.equal(lastCall?.address, "store-2:20160");
    assert.equal(lastCall?.options.forwardedHost, "store-1:20160");
    assert.equal(lastCall?.context.peer?.storeId, 1n);
    assert.equal(region.peers[0]?.store.epoch, 0, "it stays the target");
    assert.equal(region.proxyIndex, 1);
    await send(fixture, []);
    assert.equal(fixture.net.calls.at(-1)?.address, "store-2:20160", "the working proxy is reused");
  });

  it("[REG-070] with allowForwarding and no reachable proxy, the leader's store is invalidated", async () => {
    await using fixture = new RegionFixture({ allowForwarding: true });
    for (const id of [1, 2, 3]) fixture.liveness.set(`store-${id}:20160`, "unreachable");
    const { region, result } = await send(fixture, [failure(), failure(), failure()]);
    assert.equal(result, STALE);
    assert.equal(region.peers[0]?.store.epoch, 1);
    assert.equal(region.reload, "on-access");
  });
});
