// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Background } from "../../../../src/async/operation/background.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { Operation } from "../../../../src/async/operation/operation.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { ClientEvent } from "../../../../src/observe/events.ts";
import { ManualClock } from "../../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../../src/testing/seeded_random.ts";
import { createLockClock } from "../../../helpers/lock_clock.ts";
import { SafeTsCache, type SafeTsStore, StaleTsProvider } from "../../../../src/txn/snapshot/stale_read.ts";
import { logicalOf, physicalMsOf, type Timestamp, timestampOf } from "../../../../src/types.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const NO_LABELS: ReadonlyMap<string, string> = new Map();

/** Scripted PD and stores on a clock that starts at 1,000,000 ms. */
class Fixture {
  readonly clock = new ManualClock(1_000_000);
  readonly events: ClientEvent[] = [];
  readonly background = new Background(() => {});
  readonly environment = { clock: this.clock, random: new SeededRandom(1) };
  readonly observe = (event: ClientEvent): void => void this.events.push(event);
  requests = 0;
  pdFails = false;
  pdDelayMs = 0;
  stores: SafeTsStore[] = [store(1n), store(2n), store(3n)];
  storeCalls: bigint[] = [];
  respond: (id: bigint) => bigint | Promise<bigint> = () => 0n;

  readonly lockClock = createLockClock({
    timestamp: async () => {
      this.requests++;
      const ts = timestampOf(BigInt(this.clock.now()), 7n);
      const delayMs = this.pdDelayMs;
      if (delayMs > 0) await new Promise<void>((resolve) => this.clock.timer(delayMs, resolve));
      if (this.pdFails) throw new TikvError("connection", "PD is unreachable");
      return ts;
    },
  }, this.observe);
  readonly safeTs = new SafeTsCache({
    stores: () => Promise.resolve(this.stores),
    load: async ({ id }) => {
      this.storeCalls.push(id);
      return await this.respond(id);
    },
    background: this.background,
    environment: this.environment,
    observe: this.observe,
  });
  readonly staleTsProvider = new StaleTsProvider({
    clock: this.lockClock,
    safeTs: this.safeTs,
    background: this.background,
    environment: this.environment,
    observe: this.observe,
  });

  operation(timeoutMs = 20_000): Operation {
    const deadline = Deadline.after(this.clock, timeoutMs);
    return new Operation("test", { deadline, environment: this.environment, observer: this.observe });
  }

  tsAgo(ms: number): Promise<Timestamp> {
    return this.clock.run(this.staleTsProvider.tsAgo(ms, this.operation()));
  }

  boundedTs(ms: number, labels = NO_LABELS): Promise<Timestamp> {
    return this.clock.run(this.staleTsProvider.boundedTs(ms, labels, this.operation()));
  }

  minimum(labels = NO_LABELS): Promise<bigint> {
    return this.clock.run(this.safeTs.minimum(labels, this.operation()));
  }
}

function store(id: bigint, zone?: string): SafeTsStore {
  return { id, address: `store-${id}`, labels: zone === undefined ? NO_LABELS : new Map([["zone", zone]]) };
}

/** Returns the timestamp `ms` after the clock's start. */
const at = (ms: number): bigint => timestampOf(BigInt(1_000_000 + ms), 0n);

test("[TXN-009] [ORA-007] tsAgo() extrapolates from one cached timestamp", async () => {
  const fixture = new Fixture();
  assert.equal(await fixture.tsAgo(5_000), at(-5_000));
  await fixture.clock.advance(2_000);
  assert.equal(await fixture.tsAgo(5_000), at(-3_000));
  assert.equal(await fixture.tsAgo(4_000), at(-2_000));
  assert.equal(fixture.requests, 1);
});

test("[TXN-009] [TXN-008] [ORA-007] [ORA-008] tsAgo() refreshes its cached timestamp in the background, and waits for the refresh if the timestamp is too old", async () => {
  const fixture = new Fixture();
  await fixture.tsAgo(5_000);
  await fixture.clock.advance(2_501);
  // The cached timestamp is older than half the staleness, so it is still used but triggers a refresh.
  assert.equal(await fixture.tsAgo(5_000), at(-2_499));
  await fixture.clock.advance(0);
  assert.equal(fixture.requests, 2);
  await fixture.clock.advance(5_001);
  assert.equal(await fixture.tsAgo(5_000), at(2_502));
  assert.equal(fixture.requests, 3);
  // A smaller staleness needs a fresher timestamp.
  await fixture.clock.advance(600);
  assert.equal(await fixture.tsAgo(500), at(7_602));
  assert.equal(fixture.requests, 4);
});

test("[TXN-009] tsAgo() never exceeds the last TSO timestamp, even if PD responds slowly", async () => {
  const fixture = new Fixture();
  fixture.pdDelayMs = 900;
  const ago = await fixture.tsAgo(100);
  assert.ok(ago <= (fixture.lockClock.last?.ts ?? 0n), "the TSO latency exceeded the staleness");
  assert.equal(ago, timestampOf(1_000_000n, 7n));
  assert.equal(logicalOf(ago), 7);
});

test("[TXN-009] while PD is unreachable, tsAgo() uses the last timestamp until its age exceeds the staleness", async () => {
  const fixture = new Fixture();
  await fixture.tsAgo(5_000);
  fixture.pdFails = true;
  await fixture.clock.advance(4_000);
  assert.equal(physicalMsOf(await fixture.tsAgo(5_000)), 999_000);
  await fixture.clock.advance(500);
  assert.deepEqual(fixture.events.map(({ type }) => type), ["warning"]);
  await fixture.clock.advance(600);
  await assert.rejects(fixture.tsAgo(5_000), hasKind("connection"));
});

test("[TXN-009] [ORA-007] tsAgo() rejects a staleness that reaches back to the epoch", async () => {
  const fixture = new Fixture();
  await assert.rejects(fixture.tsAgo(1_000_000), RangeError);
  assert.equal(await fixture.tsAgo(999_999), timestampOf(1n, 0n));
});

test("[ORA-004] [ORA-005] the last timestamp never decreases if responses are reordered", async () => {
  const fixture = new Fixture();
  const operation = fixture.operation();
  fixture.pdDelayMs = 100;
  const slowRequest = fixture.lockClock.timestamp(operation);
  await fixture.clock.advance(50);
  fixture.pdDelayMs = 0;
  const fastTs = await fixture.clock.run(fixture.lockClock.timestamp(operation));
  await fixture.clock.run(slowRequest);
  assert.equal(fixture.lockClock.last?.ts, fastTs);
});

test("[TXN-011] [KV-007] minimum() returns the smallest nonzero safe timestamp of the stores", async () => {
  const fixture = new Fixture();
  fixture.respond = (id) => [at(-300), at(-200), 0n][Number(id) - 1] ?? 0n;
  assert.equal(await fixture.minimum(), at(-300));
  fixture.stores = [];
  assert.equal(await new Fixture().minimum(), 0n, "no store has a safe timestamp");
});

test("[TXN-011] [KV-007] minimum() uses the stores that match the labels, or all if none does", async () => {
  const fixture = new Fixture();
  fixture.stores = [store(1n, "a"), store(2n, "b"), store(3n, "b")];
  fixture.respond = (id) => at(-100 * Number(id));
  assert.equal(await fixture.minimum(new Map([["zone", "a"]])), at(-100));
  assert.equal(await fixture.minimum(new Map([["zone", "b"]])), at(-300));
  assert.equal(await fixture.minimum(new Map([["zone", "c"]])), at(-300));
});

test("[TXN-011] [KV-007] a store's safe timestamp never decreases, and 0 and the maximum are ignored", async () => {
  const fixture = new Fixture();
  fixture.respond = (id) => id === 1n ? at(-100) : 0xffff_ffff_ffff_ffffn;
  assert.equal(await fixture.minimum(), at(-100));
  fixture.respond = (id) => id === 1n ? at(-400) : 0n;
  await fixture.clock.advance(20_000);
  assert.equal(await fixture.minimum(), at(-100));
});

test("[TXN-011] [KV-007] stores are polled on demand, at most every 2 s", async () => {
  const fixture = new Fixture();
  fixture.respond = () => at(-100);
  await fixture.clock.advance(60_000);
  assert.equal(fixture.storeCalls.length, 0);
  const concurrentCalls = [1, 2].map(() => fixture.safeTs.minimum(NO_LABELS, fixture.operation()));
  await fixture.clock.run(Promise.all(concurrentCalls));
  assert.equal(fixture.storeCalls.length, 3);
  await fixture.clock.advance(1_999);
  await fixture.minimum();
  assert.equal(fixture.storeCalls.length, 3);
  await fixture.clock.advance(1);
  fixture.respond = () => at(60_000);
  assert.equal(await fixture.minimum(), at(-100), "it is not waited for");
  await fixture.clock.advance(0);
  assert.equal(await fixture.minimum(), at(60_000));
  assert.equal(fixture.storeCalls.length, 6);
});

test("[TXN-011] [KV-007] after an idle period, minimum() waits for a refresh and skips stores that fail", async () => {
  const fixture = new Fixture();
  fixture.respond = () => at(-100);
  await fixture.minimum();
  await fixture.clock.advance(10_000);
  fixture.respond = (id) => {
    if (id === 1n) throw new TikvError("connection", "store 1 is unreachable");
    return at(9_000 + Number(id));
  };
  assert.equal(await fixture.minimum(), at(9_002));
});

test("[TXN-011] if the refresh fails, minimum() uses cached values and emits a warning", async () => {
  const fixture = new Fixture();
  fixture.respond = () => at(-100);
  await fixture.minimum();
  await fixture.clock.advance(10_000);
  Object.defineProperty(fixture, "stores", {
    get: () => {
      throw new TikvError("connection", "PD is unreachable");
    },
  });
  assert.equal(await fixture.minimum(), at(-100));
  const types = new Set(fixture.events.map(({ type }) => type));
  assert.deepEqual([...types], ["safe-ts", "warning"]);
});

test("[TXN-011] a closed client polls no store", async () => {
  const fixture = new Fixture();
  fixture.background.abort();
  assert.equal(await fixture.minimum(), 0n);
  assert.equal(fixture.storeCalls.length, 0);
});

test("[TXN-011] [TXN-151] boundedTs() clamps the minimum safe timestamp between the staleness bound and now", async () => {
  const fixture = new Fixture();
  fixture.respond = () => at(-1_500);
  assert.equal(await fixture.boundedTs(5_000), at(-1_500));
  fixture.respond = () => at(-60_000);
  const other = new Fixture();
  other.respond = () => at(-60_000);
  assert.equal(await other.boundedTs(5_000), at(-5_000));
  const futureFixture = new Fixture();
  futureFixture.respond = () => at(60_000);
  assert.equal(await futureFixture.boundedTs(5_000), timestampOf(1_000_000n, 7n));
  const unreportedFixture = new Fixture();
  assert.equal(await unreportedFixture.boundedTs(5_000), at(-5_000));
});
