// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { LockInfoSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { ClientEvent } from "../../../../src/observe/events.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import type { LockClock } from "../../../../src/txn/locks/lock_clock.ts";
import { createLockClock } from "../../../helpers/lock_clock.ts";
import { type Timestamp, timestampOf } from "../../../../src/types.ts";
import { operationOn } from "../../../helpers/fake_regions.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

interface Fixture {
  readonly clock: ManualClock;
  readonly locks: LockClock;
  readonly events: ClientEvent[];
  /** Queued TSO responses; a request hangs if the queue is empty. */
  readonly responses: (Timestamp | Error)[];
  requests(): number;
  now(timeoutMs?: number): Promise<Timestamp>;
}

function setUp(): Fixture {
  const clock = new ManualClock();
  const events: ClientEvent[] = [];
  const responses: (Timestamp | Error)[] = [];
  let requests = 0;
  const locks = createLockClock({
    timestamp: (operation) => {
      requests++;
      const response = responses.shift();
      if (response === undefined) {
        return new Promise((_, reject) => operation.deadline.onExpired("get a timestamp", reject));
      }
      return response instanceof Error ? Promise.reject(response) : Promise.resolve(response);
    },
  }, (event) => events.push(event));
  return {
    clock,
    locks,
    events,
    responses,
    requests: () => requests,
    now: (timeoutMs = 10_000) => clock.run(locks.now(operationOn(clock, { timeoutMs }))),
  };
}

const tsAt = (ms: bigint): Timestamp => timestampOf(ms, 0n);
const UNREACHABLE = new TikvError("connection", "PD is unreachable");

test("[TXN-007] [ORA-006] now() caches a timestamp for 200 ms", async () => {
  const { clock, responses, requests, now } = setUp();
  responses.push(tsAt(1_000n), tsAt(2_000n));
  assert.equal(await now(), tsAt(1_000n));
  await clock.advance(199);
  assert.deepEqual([await now(), requests()], [tsAt(1_000n), 1]);
  await clock.advance(1);
  assert.deepEqual([await now(), requests()], [tsAt(2_000n), 2]);
});

test("[TXN-007] [ORA-006] now() refetches once if the cached timestamp is below the requested minimum", async () => {
  const { clock, locks, responses, now, requests } = setUp();
  responses.push(tsAt(1_000n), tsAt(1_100n));
  assert.equal(await now(), tsAt(1_000n));
  const operation = operationOn(clock);
  assert.deepEqual([await locks.now(operation, tsAt(1_000n)), requests()], [tsAt(1_000n), 1]);
  assert.deepEqual([await locks.now(operation, tsAt(1_050n)), requests()], [tsAt(1_100n), 2]);
  // The result may still be below the minimum; the caller must check.
  responses.push(tsAt(1_101n));
  assert.deepEqual([await locks.now(operation, tsAt(9_000n)), requests()], [tsAt(1_101n), 3]);
});

test("[TXN-007] [ORA-006] timestamp() updates the cached timestamp, which never decreases", async () => {
  const { clock, locks, responses, now, requests } = setUp();
  responses.push(tsAt(5_000n), tsAt(3_000n), tsAt(4_000n));
  const operation = operationOn(clock);
  assert.equal(await locks.timestamp(operation), tsAt(5_000n));
  assert.deepEqual([await now(), requests()], [tsAt(5_000n), 1]);
  // `timestamp()` returns PD's value unchanged; `now()` returns the largest timestamp received so far.
  assert.equal(await locks.timestamp(operation), tsAt(3_000n));
  assert.equal(await now(), tsAt(5_000n));
});

test("[TXN-007] [ORA-006] now() falls back to the cached timestamp while PD is unreachable, unless the caller times out", async () => {
  const { clock, responses, events, now } = setUp();
  responses.push(tsAt(1_000n), UNREACHABLE);
  await now();
  await clock.advance(60_000);
  assert.equal(await now(), tsAt(1_000n));
  assert.equal(events.filter(({ type }) => type === "warning").length, 1);
  // An unresponsive PD delays the caller by at most 1 s.
  const before = clock.now();
  assert.equal(await now(), tsAt(1_000n));
  assert.equal(clock.now() - before, 1_000);
  await assert.rejects(now(500), hasKind("timeout"));
});

test("[TXN-007] [ORA-006] without a cached timestamp, now() waits for PD or fails with its error", async () => {
  const { responses, now } = setUp();
  responses.push(UNREACHABLE);
  await assert.rejects(now(), (error) => error === UNREACHABLE);
  responses.push(tsAt(7_000n));
  assert.equal(await now(), tsAt(7_000n));
});

test("[TXN-007] [ORA-006] locks expire by TSO time, regardless of the local clock", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, ttlMs: 30_000n });
  const lock = create(LockInfoSchema, {
    key: utf8Encode("s"),
    primaryLock: utf8Encode("p"),
    lockVersion: startTs,
    lockTtl: 30_000n,
    lockType: Op.Put,
  });
  const resolve = async (): Promise<number> => {
    const options = { callerTs: 0n, mode: "write" } as const;
    return (await fixture.run(fixture.locks.resolve([lock], options, fixture.operation()))).waitMs;
  };
  // The TTL has elapsed locally, but not for PD, whose clock was set back.
  fixture.clock.jumpWall(-60_000);
  await fixture.clock.advance(40_000);
  assert.ok(await resolve() > 29_000);
  assert.deepEqual(await fixture.lockedKeys(), ["p", "s"]);
  // The TSO jumps ahead while almost no local time passes.
  fixture.cluster.jumpTso(60_000);
  await fixture.clock.advance(200);
  assert.equal(await resolve(), 0);
  assert.deepEqual(await fixture.lockedKeys(), []);
});
