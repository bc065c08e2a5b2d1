// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { PD } from "../../../../gen/pdpb_pb.ts";
import { Background } from "../../../../src/async/operation/background.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { Operation } from "../../../../src/async/operation/operation.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { ClientEvent } from "../../../../src/observe/events.ts";
import type { SnapshotBound } from "../../../../src/pd/api/safe_points.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../../src/testing/seeded_random.ts";
import { SafePointCache } from "../../../../src/txn/snapshot/safe_point.ts";
import type { Timestamp } from "../../../../src/types.ts";
import { unary } from "../../../helpers/gen_client.ts";
import { text } from "../../../helpers/fake_store.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const NULL_KEYSPACE = 0xffff_ffff;
const UNIMPLEMENTED = 12;

function isTooOld(error: unknown): boolean {
  return TikvError.is(error) && error.kind === "snapshot-too-old";
}

/** Advances the txn safe point, and the GC safe point too if `isCollecting`. */
async function setSafePoint(fixture: SnapshotFixture, target: bigint, isCollecting = false): Promise<void> {
  const { pd: [address = ""], transport } = fixture.cluster.connectOptions();
  const request = {
    header: { clusterId: fixture.parts.clusterId },
    keyspaceScope: { keyspace: { case: "keyspaceId", value: NULL_KEYSPACE } } as const,
    target,
  };
  await fixture.run(unary(transport, address, PD.method.advanceTxnSafePoint, request));
  if (isCollecting) await fixture.run(unary(transport, address, PD.method.advanceGCSafePoint, request));
}

test("[TXN-012] every kind of read fails below the safe point, and a snapshot at the safe point can still read", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a");
  const oldSnapshot = await fixture.snapshot({ cacheBytes: 0 });
  const cachingSnapshot = await fixture.snapshot();
  assert.equal(text(await fixture.run(cachingSnapshot.get("a")) ?? new Uint8Array(0)), "a!");
  await fixture.put("a");
  const safeSnapshot = await fixture.snapshot();
  await setSafePoint(fixture, safeSnapshot.ts);
  // The client may use its cached safe point for a while, because GC waits before it deletes old versions.
  assert.equal(await fixture.run(oldSnapshot.has("a")), true);
  await fixture.clock.advance(90_000);
  await assert.rejects(fixture.run(oldSnapshot.get("a")), isTooOld);
  await assert.rejects(fixture.run(oldSnapshot.getVersioned("a")), isTooOld);
  await assert.rejects(fixture.run(oldSnapshot.batchGet(["a", "b"])), isTooOld);
  await assert.rejects(fixture.run(oldSnapshot.scan({}).toArray()), isTooOld);
  await assert.rejects(fixture.run(oldSnapshot.scanKeys({}, { reverse: true }).toArray()), isTooOld);
  assert.equal(await fixture.run(safeSnapshot.has("a")), true);
  // Values cached before the safe point advanced remain valid.
  assert.equal(text(await fixture.run(cachingSnapshot.get("a")) ?? new Uint8Array(0)), "a!");
  await assert.rejects(fixture.run(cachingSnapshot.get("b")), isTooOld);
});

test("[TXN-012] the cached safe point is discarded after a system suspend", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a");
  const oldSnapshot = await fixture.snapshot({ cacheBytes: 0 });
  assert.equal(await fixture.run(oldSnapshot.has("a")), true);
  await setSafePoint(fixture, (await fixture.snapshot()).ts);
  assert.equal(await fixture.run(oldSnapshot.has("a")), true);
  // The monotonic clock does not advance during a suspend.
  fixture.clock.jumpWall(3_600_000);
  await assert.rejects(fixture.run(oldSnapshot.has("a")), isTooOld);
});

test("[TXN-012] without GetGCState, the GC safe point is refreshed every few seconds", async () => {
  await using fixture = await SnapshotFixture.start();
  using _unimplementedRule = fixture.cluster.faults.add(
    { method: "GetGCState" },
    fault.grpcStatus(UNIMPLEMENTED),
  );
  await fixture.put("a");
  const oldSnapshot = await fixture.snapshot({ cacheBytes: 0 });
  assert.equal(await fixture.run(oldSnapshot.has("a")), true);
  const safeSnapshot = await fixture.snapshot();
  await setSafePoint(fixture, safeSnapshot.ts, true);
  await fixture.clock.advance(5_000);
  await assert.rejects(fixture.run(oldSnapshot.get("a")), isTooOld);
  assert.equal(await fixture.run(safeSnapshot.has("a")), true);
});

interface Fixture {
  readonly clock: ManualClock;
  readonly safePoint: SafePointCache;
  readonly events: ClientEvent[];
  readonly background: Background;
  /** Pending PD requests. */
  readonly pending: { resolve(bound: SnapshotBound): void; reject(error: unknown): void }[];
  check(ts: bigint): Promise<void>;
}

function setUp(): Fixture {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const events: ClientEvent[] = [];
  const pending: Fixture["pending"] = [];
  const background = new Background(() => {});
  const safePoint = new SafePointCache({
    load: () => new Promise((resolve, reject) => pending.push({ resolve, reject })),
    background,
    environment,
    observe: (event) => events.push(event),
  });
  const operation = (): Operation =>
    new Operation("test", { deadline: Deadline.after(clock, 1_000), environment });
  return {
    clock,
    safePoint,
    events,
    background,
    pending,
    check: async (ts) => await safePoint.check(ts as Timestamp, operation()),
  };
}

function bound(ts: bigint): SnapshotBound {
  return { ts: ts as Timestamp, isCollecting: false };
}

test("[TXN-012] readers without a cached safe point share one PD request and honor their timeouts", async () => {
  const { clock, pending, check } = setUp();
  const settled = Promise.allSettled([check(5n), check(15n)]);
  const timeoutAssertion = assert.rejects(check(15n), hasKind("timeout"));
  await clock.advance(1_000);
  await timeoutAssertion;
  assert.equal(pending.length, 1);
  assert.deepEqual((await settled).map(({ status }) => status), ["rejected", "rejected"]);
  const laterChecks = [check(5n), check(15n)];
  const laterResults = Promise.allSettled(laterChecks);
  await clock.advance(0);
  pending[0]?.resolve(bound(10n));
  assert.deepEqual((await laterResults).map(({ status }) => status), ["rejected", "fulfilled"]);
  await assert.rejects(laterChecks[0] ?? Promise.resolve(), isTooOld);
});

test("[TXN-012] the safe point is refreshed after 10 s, retried once per second, and never decreases", async () => {
  const { clock, pending, events, check } = setUp();
  const first = check(50n);
  await clock.advance(0);
  pending[0]?.resolve(bound(10n));
  await first;
  await clock.advance(10_000);
  await check(50n);
  assert.equal(pending.length, 2);
  pending[1]?.reject(new TikvError("connection", "PD is unreachable"));
  await clock.advance(500);
  await check(50n);
  assert.equal(pending.length, 2);
  assert.equal(events.filter(({ type }) => type === "warning").length, 1);
  await clock.advance(500);
  await check(50n);
  assert.equal(pending.length, 3);
  pending[2]?.resolve(bound(9n));
  await clock.advance(0);
  await assert.rejects(check(9n), isTooOld);
  pending.length = 0;
  await clock.advance(90_000);
  const expiredCheck = check(50n);
  await clock.advance(0);
  assert.equal(pending.length, 1);
  pending[0]?.resolve(bound(60n));
  await assert.rejects(expiredCheck, isTooOld);
});

test("[TXN-012] check() rejects with a closed error after the client is closed", async () => {
  const { clock, background, check } = setUp();
  await clock.run(background.close(Deadline.after(clock, 0)));
  await assert.rejects(check(5n), hasKind("closed"));
});
