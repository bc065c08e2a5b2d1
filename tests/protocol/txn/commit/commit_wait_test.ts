// SPDX-License-Identifier: Apache-2.0
// Commit wait: commits that must be ordered after a timestamp of another cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BeginOptions, CommitInfo } from "../../../../src/txn/transaction/options.ts";
import type { TikvError } from "../../../../src/errors.ts";
import { type Timestamp, timestampOf } from "../../../../src/types.ts";
import { CommitFixture, failureOf } from "../../../helpers/commit_world.ts";

/** Returns the timestamp that the TSO reaches in `ms`. */
function ahead(world: CommitFixture, ms: number): Timestamp {
  return timestampOf(BigInt(world.clock.now() + ms), 0n);
}

const PATHS: Readonly<Record<string, BeginOptions>> = {
  "2pc": { commit: "2pc" },
  "async": { commit: "async" },
  "1pc": { commit: "1pc" },
  "async, causal": { commit: "async", causalConsistency: true },
};

for (const [name, options] of Object.entries(PATHS)) {
  test(`[TXN-078] [OBS-062] commitAfter() delays the commit until its commitTs exceeds the given timestamp (${name})`, async () => {
    await using world = await CommitFixture.start();
    const told: CommitInfo[] = [];
    const txn = await world.beginWithWrites(["a"], { ...options, onCommit: (info) => told.push(info) });
    const untilTs = ahead(world, 700);
    txn.commitAfter(untilTs);
    const before = world.clock.now();
    const { commitTs, path } = await world.run(txn.commit());
    assert.equal(path, options.commit);
    assert.ok(commitTs !== undefined && commitTs > untilTs);
    const tookMs = world.clock.now() - before;
    assert.ok(tookMs >= 700 && tookMs < 710, String(tookMs));
    const [info] = told;
    assert.ok(info?.lag !== undefined && info.lag.firstTs <= untilTs && info.lag.retries > 1);
    assert.ok(info.lag.waitedMs >= 700 && info.lag.waitedMs <= tookMs);
  });
}

test("[TXN-078] commit wait adds no delay if the TSO is already past the timestamp", async () => {
  await using world = await CommitFixture.start();
  const told: CommitInfo[] = [];
  const untilTs = await world.base.ts();
  const txn = await world.beginWithWrites(["a"], {
    commit: "2pc",
    commitWait: { untilTs, timeoutMs: 0 },
    onCommit: (info) => told.push(info),
  });
  const asked = world.timestamps();
  const { commitTs } = await world.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > untilTs);
  assert.deepEqual([world.timestamps() - asked, told[0]?.lag], [1, undefined]);
});

test("[TXN-078] the commitTs is strictly greater than the awaited timestamp", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  const next = await world.base.ts() + 1n as Timestamp;
  txn.commitAfter(next);
  const { commitTs } = await world.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > next);
});

test("[TXN-078] repeated commitAfter() calls use the largest timestamp and the last timeout", async () => {
  await using world = await CommitFixture.start();
  const now = ahead(world, 0);
  const txn = await world.beginWithWrites(["a"], {
    commit: "2pc",
    commitWait: { untilTs: now, timeoutMs: 0 },
  });
  const untilTs = ahead(world, 5_000);
  txn.commitAfter(untilTs, { timeoutMs: 10_000 });
  txn.commitAfter(ahead(world, 100));
  const { commitTs } = await world.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > untilTs);
});

test("[TXN-078] a lag above the commit wait timeout fails immediately and writes nothing", async () => {
  await using world = await CommitFixture.start();
  for (const [timeoutMs, gapMs] of [[0, 1], [undefined, 1_001], [200, 201]] as const) {
    for (const commit of ["2pc", "async"] as const) {
      const txn = await world.beginWithWrites(["a"], { commit });
      txn.commitAfter(ahead(world, gapMs), { timeoutMs });
      const before = world.clock.now();
      const asked = world.timestamps();
      const error = await failureOf(world.run(txn.commit())) as TikvError;
      assert.equal(error.kind, "timeout");
      assert.deepEqual([world.clock.now() - before, world.timestamps() - asked], [0, 1]);
      await world.settle();
      assert.deepEqual(await world.locked(), []);
      assert.deepEqual(await world.read("a"), [undefined]);
    }
  }
});

test("[TXN-078] commit wait times out if the TSO does not advance", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  txn.commitAfter(ahead(world, 900));
  const before = world.clock.now();
  const still = timestampOf(BigInt(before), 0n);
  world.mapTimestamp = () => still;
  const error = await failureOf(world.run(txn.commit())) as TikvError;
  assert.equal(error.kind, "timeout");
  const tookMs = world.clock.now() - before;
  assert.ok(tookMs >= 999 && tookMs <= 1_000, String(tookMs));
  assert.equal(txn.state, "rolled-back");
});

test("[TXN-078] commitAfter() validates its arguments and is rejected during a commit", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a"]);
  assert.throws(() => txn.commitAfter(7 as never), TypeError);
  assert.throws(() => txn.commitAfter(0n as Timestamp), RangeError);
  assert.throws(() => txn.commitAfter(1n as Timestamp, { timeoutMs: -1 }), RangeError);
  const committing = txn.commit();
  assert.throws(() => txn.commitAfter(1n as Timestamp), { kind: "misuse" });
  await world.run(committing);
});

/** Delays that can occur after the prewrite. */
const WAITS: Readonly<Record<string, (world: CommitFixture) => BeginOptions>> = {
  "a timestamp of another cluster": (world) => ({
    commitWait: { untilTs: ahead(world, 8_000), timeoutMs: 10_000 },
  }),
  "checkSchema": ({ clock }) => ({
    checkSchema: () => new Promise<void>((resolve) => void clock.timer(8_000, resolve)),
  }),
};

for (const [what, optionsOf] of Object.entries(WAITS)) {
  test(`[TXN-078] [TXN-123] readers do not roll back a commit that waits for ${what}`, async () => {
    for (const commit of ["2pc", "async"] as const) {
      await using world = await CommitFixture.start();
      const txn = await world.beginWithWrites(["a"], { commit, ...optionsOf(world) });
      const committing = txn.commit();
      await world.settle(4_200);
      assert.deepEqual(await world.read("a"), [undefined]);
      const { commitTs } = await world.run(committing);
      assert.ok(commitTs !== undefined);
      assert.deepEqual(await world.read("a"), ["a"]);
    }
  });
}
