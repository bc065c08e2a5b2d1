// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { STALE } from "../../../src/region/send.ts";
import { failure, inWorld, regionError } from "../../helpers/region_world.ts";
import { assertKind, CAS, notLeader, OK, PUT, request, send, sendThrough, TXN_GET } from "./sending.ts";

describe("Send errors", () => {
  it(
    "[REG-057] an unreachable leader's store is probed, invalidated and skipped",
    inWorld(async (world) => {
      world.liveness.set("store-1:20160", "unreachable");
      const { region, result } = await send(world, [failure()]);
      assert.deepEqual(result, OK);
      assert.deepEqual(world.probes, ["store-1:20160"]);
      assert.deepEqual(world.retries, ["tikvRPC"]);
      assert.notEqual(region.leader.storeId, 1n);
      assert.equal(region.peers[0]?.store.epoch, 1);
    }),
  );

  it(
    "[REG-057] a connection error is retried on the same store if it is reachable",
    inWorld(async (world) => {
      const { result } = await send(world, [failure(), failure("server", { code: 2 })]);
      assert.deepEqual(result, OK);
      assert.deepEqual(world.net.asked, [1n, 1n, 1n]);
      assert.deepEqual(world.retries, ["tikvRPC", "tikvRPC"]);
    }),
  );

  it(
    "[REG-057] CANCELLED closes only the connection version that failed",
    inWorld(async (world) => {
      await send(world, [failure("connection", { code: 1 })]);
      assert.deepEqual(world.net.closed, [{ address: "store-1:20160", version: 7 }]);
    }),
  );

  it(
    "[REG-056] if all stores are unreachable, the region is invalidated and later calls retry until they recover",
    inWorld(async (world) => {
      for (const id of [1, 2, 3]) world.liveness.set(`store-${id}:20160`, "unreachable");
      const { result } = await send(world, [failure(), failure(), failure()]);
      assert.equal(result, STALE);
      assert.deepEqual(world.invalidated, ["other"]);
      const operation = world.operation();
      const call = sendThrough(world, request(world), operation);
      await world.clock.advance(5_000);
      for (const id of [1, 2, 3]) world.liveness.set(`store-${id}:20160`, "reachable");
      assert.deepEqual(await world.clock.run(call, 2_000), OK);
    }),
  );

  it(
    "a TLS error is not retried",
    inWorld(async (world) => {
      const { result } = await send(world, [failure("tls")]);
      assertKind(result, "tls");
      assert.deepEqual(world.probes, []);
    }),
  );

  it(
    "INVALID_ARGUMENT is not retried, but INTERNAL is",
    inWorld(async (world) => {
      assertKind((await send(world, [failure("server", { code: 3 })])).result, "server");
      assert.deepEqual((await send(world, [failure("server", { code: 13 })])).result, OK);
    }),
  );

  it(
    "[REG-055] [REG-054] an abort rejects with its reason and causes no probe or retry",
    inWorld(async (world) => {
      const region = await world.locate("k");
      const controller = new AbortController();
      const reason = new Error("left");
      world.net.script.push(() => {
        controller.abort(reason);
        throw reason;
      });
      const operation = world.operation(20_000, controller.signal);
      await assert.rejects(world.sender.send(region, request(world), operation), (error) => error === reason);
      assert.deepEqual(world.probes, []);
      assert.deepEqual(world.retries, []);
      assert.equal(region.isValid, true);
    }),
  );

  it(
    "[REG-055] a write that is aborted in flight is undetermined",
    inWorld(async (world) => {
      const region = await world.locate("k");
      const controller = new AbortController();
      world.net.script.push(() => {
        controller.abort("left");
        throw "left";
      });
      const operation = world.operation(20_000, controller.signal);
      const error = await world.sender.send(region, request(world, PUT), operation).catch((e: unknown) =>
        operation.fail(e)
      );
      assertKind(error, "undetermined");
    }),
  );

  it(
    "a write whose response is lost is retried, and a response clears the undetermined state",
    inWorld(async (world) => {
      const region = await world.locate("k");
      const operation = world.operation();
      world.net.script.push(failure());
      assert.deepEqual(await world.clock.run(world.sender.send(region, request(world, PUT), operation)), OK);
      assert.equal(operation.isUndetermined, false);
      assert.deepEqual(world.net.calls.map(({ context }) => context.isRetryRequest), [false, true]);
    }),
  );

  it(
    "a write stays undetermined across EpochNotMatch until a retry succeeds",
    inWorld(async (world) => {
      const region = await world.locate("k");
      const operation = world.operation();
      const write = request(world, PUT);
      world.net.script.push(failure(), regionError({ epochNotMatch: {} }));
      assert.equal(await world.clock.run(world.sender.send(region, write, operation)), STALE);
      assert.equal(operation.isUndetermined, true);
      assert.deepEqual(await world.clock.run(sendThrough(world, write, operation)), OK);
      assert.equal(operation.isUndetermined, false);
    }),
  );

  it(
    "a write that keeps failing is undetermined only if it may have been executed",
    inWorld(async (world) => {
      for (const isMaybeExecuted of [true, false]) {
        world.net.usual = failure("connection", { isMaybeExecuted });
        const operation = world.operation();
        const call = sendThrough(world, request(world, PUT), operation).catch((error: unknown) =>
          operation.fail(error)
        );
        assertKind(await world.clock.run(call), isMaybeExecuted ? "undetermined" : "connection");
      }
    }),
  );

  it(
    "a compare-and-swap is retried only if it was not executed",
    inWorld(async (world) => {
      const { result } = await send(world, [failure()], CAS);
      assertKind(result, "undetermined");
      assert.equal(world.net.calls.length, 1);
      const safe = await send(world, [failure("connection", { isMaybeExecuted: false })], CAS);
      assert.deepEqual(safe.result, OK);
      const rejected = await send(world, [notLeader(2n)], CAS);
      assert.deepEqual(rejected.result, OK);
    }),
  );

  it(
    "[REG-070] [REG-077] a transactional read that times out is retried on a follower without a probe",
    inWorld(async (world) => {
      const { region, result } = await send(world, [failure("timeout")], TXN_GET);
      assert.deepEqual(result, OK);
      assert.deepEqual(world.net.calls.map(({ context }) => context.replicaRead), [false, true]);
      assert.deepEqual(world.probes, []);
      assert.equal(region.leader.storeId, 1n, "a replica read does not change the leader");
    }),
  );

  it(
    "[REG-072] read timeouts on all replicas do not invalidate the region",
    inWorld(async (world) => {
      const { region, result } = await send(world, Array(3).fill(failure("timeout")), TXN_GET);
      assert.equal(result, STALE);
      assert.equal(region.isValid, true);
    }),
  );

  it(
    "two leader timeouts trigger a leader probe on another peer",
    inWorld(async (world) => {
      const { region, result } = await send(world, [failure("timeout"), failure("timeout"), notLeader(2n)]);
      assert.deepEqual(result, OK);
      assert.equal(region.leader.storeId, 2n);
    }),
  );

  it(
    "[REG-070] with allowForwarding, a follower's store forwards requests to an unreachable leader",
    inWorld(async (world) => {
      world.liveness.set("store-1:20160", "unreachable");
      const { region, result } = await send(world, [failure()]);
      assert.deepEqual(result, OK);
      const last = world.net.calls.at(-1);
      assert.equal(last?.address, "store-2:20160");
      assert.equal(last?.options.forwardedHost, "store-1:20160");
      assert.equal(last?.context.peer?.storeId, 1n);
      assert.equal(region.peers[0]?.store.epoch, 0, "it stays the target");
      assert.equal(region.proxyIndex, 1);
      await send(world, []);
      assert.equal(world.net.calls.at(-1)?.address, "store-2:20160", "the working proxy is reused");
    }, { allowForwarding: true }),
  );

  it(
    "[REG-070] with allowForwarding and no reachable proxy, the leader's store is invalidated",
    inWorld(async (world) => {
      for (const id of [1, 2, 3]) world.liveness.set(`store-${id}:20160`, "unreachable");
      const { region, result } = await send(world, [failure(), failure(), failure()]);
      assert.equal(result, STALE);
      assert.equal(region.peers[0]?.store.epoch, 1);
      assert.equal(region.reload, "on-access");
    }, { allowForwarding: true }),
  );
});
