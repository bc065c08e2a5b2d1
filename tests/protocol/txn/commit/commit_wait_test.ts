// SPDX-License-Identifier: Apache-2.0
// Commit wait: commits that must be ordered after a timestamp of another cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BeginOptions, CommitInfo } from "../../../../src/txn/transaction/options.ts";
import type { TikvError } from "../../../../src/errors.ts";
import { type Timestamp, timestampOf } from "../../../../src/types.ts";
import { CommitFixture, failureOf } from "../../../helpers/commit_fixture.ts";

/** Returns the timestamp that the TSO reaches in `ms`. */
function timestampIn(fixture: CommitFixture, ms: number): Timestamp {
  return timestampOf(BigInt(fixture.clock.now() + ms), 0n);
}

const COMMIT_PROTOCOLS: Readonly<Record<string, BeginOptions>> = {
  "2pc": { commit: "2pc" },
  "async": { commit: "async" },
  "1pc": { commit: "1pc" },
  "async, causal": { commit: "async", causalConsistency: true },
};

for (const [name, options] of Object.entries(COMMIT_PROTOCOLS)) {
  test(`[TXN-078] [OBS-062] commitAfter() delays the commit until its commitTs exceeds the given timestamp (${name})`, async () => {
    await using fixture = await CommitFixture.start();
    const reported: CommitInfo[] = [];
    const txn = await fixture.beginWithWrites(["a"], { ...options, onCommit: (info) => reported.push(info) });
    const untilTs = timestampIn(fixture, 700);
    txn.commitAfter(untilTs);
    const before = fixture.clock.now();
    const { commitTs, path } = await fixture.run(txn.commit());
    assert.equal(path, options.commit);
    assert.ok(commitTs !== undefined && commitTs > untilTs);
    const elapsedMs = fixture.clock.now() - before;
    assert.ok(elapsedMs >= 700 && elapsedMs < 710, String(elapsedMs));
    const [info] = reported;
    assert.ok(info?.lag !== undefined && info.lag.firstTs <= untilTs && info.lag.retries > 1);
    assert.ok(info.lag.waitedMs >= 700 && info.lag.waitedMs <= elapsedMs);
  });
}

test("[TXN-078] commit wait adds no delay if the TSO is already past the timestamp", async () => {
  await using fixture = await CommitFixture.start();
  const reported: CommitInfo[] = [];
  const untilTs = await fixture.base.ts();
  const txn = await fixture.beginWithWrites(["a"], {
    commit: "2pc",
    commitWait: { untilTs, timeoutMs: 0 },
    onCommit: (info) => reported.push(info),
  });
  const tsoBefore = fixture.timestamps();
  const { commitTs } = await fixture.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > untilTs);
  assert.deepEqual([fixture.timestamps() - tsoBefore, reported[0]?.lag], [1, undefined]);
});

test("[TXN-078] the commitTs is strictly greater than the awaited timestamp", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  const next = await fixture.base.ts() + 1n as Timestamp;
  txn.commitAfter(next);
  const { commitTs } = await fixture.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > next);
});

test("[TXN-078] repeated commitAfter() calls use the largest timestamp and the last timeout", async () => {
  await using fixture = await CommitFixture.start();
  const now = timestampIn(fixture, 0);
  const txn = await fixture.beginWithWrites(["a"], {
    commit: "2pc",
    commitWait: { untilTs: now, timeoutMs: 0 },
  });
  const untilTs = timestampIn(fixture, 5_000);
  txn.commitAfter(untilTs, { timeoutMs: 10_000 });
  txn.commitAfter(timestampIn(fixture, 100));
  const { commitTs } = await fixture.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > untilTs);
});

test("[TXN-078] a commit fails immediately and writes nothing if the TSO lags by more than the commit wait timeout", async () => {
  await using fixture = await CommitFixture.start();
  for (const [timeoutMs, gapMs] of [[0, 1], [undefined, 1_001], [200, 201]] as const) {
    for (const commit of ["2pc", "async"] as const) {
      const txn = await fixture.beginWithWrites(["a"], { commit });
      txn.commitAfter(timestampIn(fixture, gapMs), { timeoutMs });
      const before = fixture.clock.now();
      const tsoBefore = fixture.timestamps();
      const error = await failureOf(fixture.run(txn.commit())) as TikvError;
      assert.equal(error.kind, "timeout");
      assert.deepEqual([fixture.clock.now() - before, fixture.timestamps() - tsoBefore], [0, 1]);
      await fixture.settle();
      assert.deepEqual(await fixture.locked(), []);
      assert.deepEqual(await fixture.read("a"), [undefined]);
    }
  }
});

test("[TXN-078] commit wait times out if the TSO does not advance", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  txn.commitAfter(timestampIn(fixture, 900));
  const before = fixture.clock.now();
  const frozenTs = timestampOf(BigInt(before), 0n);
  fixture.mapTimestamp = () => frozenTs;
  const error = await failureOf(fixture.run(txn.commit())) as TikvError;
  assert.equal(error.kind, "timeout");
  const elapsedMs = fixture.clock.now() - before;
  assert.ok(elapsedMs >= 999 && elapsedMs <= 1_000, String(elapsedMs));
  assert.equal(txn.state, "rolled-back");
});

test("[TXN-078] commitAfter() validates its arguments and is rejected during a commit", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"]);
  assert.throws(() => txn.commitAfter(7 as never), TypeError);
  assert.throws(() => txn.commitAfter(0n as Timestamp), RangeError);
  assert.throws(() => txn.commitAfter(1n as Timestamp, { timeoutMs: -1 }), RangeError);
  const commitPromise = txn.commit();
  assert.throws(() => txn.commitAfter(1n as Timestamp), { kind: "misuse" });
  await fixture.run(commitPromise);
});

/** Delays during a commit: after the prewrite in 2PC, before it in async commit. */
const WAITS: Readonly<Record<string, (fixture: CommitFixture) => BeginOptions>> = {
  "a timestamp of another cluster": (fixture) => ({
    commitWait: { untilTs: timestampIn(fixture, 8_000), timeoutMs: 10_000 },
  }),
  "checkSchema": ({ clock }) => ({
    checkSchema: () => new Promise<void>((resolve) => void clock.timer(8_000, resolve)),
  }),
};

for (const [description, optionsOf] of Object.entries(WAITS)) {
  test(`[TXN-078] [TXN-123] readers do not roll back a commit that waits for ${description}`, async () => {
    for (const commit of ["2pc", "async"] as const) {
      await using fixture = await CommitFixture.start();
      const txn = await fixture.beginWithWrites(["a"], { commit, ...optionsOf(fixture) });
      const commitPromise = txn.commit();
      await fixture.settle(4_200);
      assert.deepEqual(await fixture.read("a"), [undefined]);
      const { commitTs } = await fixture.run(commitPromise);
      assert.ok(commitTs !== undefined);
      assert.deepEqual(await fixture.read("a"), ["a"]);
    }
  });
}
