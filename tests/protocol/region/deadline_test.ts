// SPDX-License-Identifier: Apache-2.0
// Backoff is capped so that the last retry happens just before the deadline. Timeout errors report what
// blocked the call.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ConnectOptions, TikvError, TimeoutError } from "../../../mod.ts";
import { fault, type FaultEffect, type FaultMatch } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

interface Fixture extends VirtualCluster {
  /** Locks a key from another client. */
  lockKey(key: string): Promise<{ readonly startTs: bigint; release(): Promise<void> }>;
}

async function startFixture(
  { seed = 1, ...options }: ConnectOptions & { seed?: number } = {},
): Promise<Fixture> {
  const clock = new ManualClock(1_700_000_000_000);
  const base = await startVirtualCluster({ clock, seed }, { timeoutMs: 4_000, ...options });
  const other = await base.open();
  const lockKey: Fixture["lockKey"] = async (key) => {
    const txn = await clock.run(other.begin({ mode: "pessimistic" }));
    await clock.run(txn.getForUpdate(key));
    return { startTs: txn.startTs, release: () => txn.rollback() };
  };
  return { ...base, lockKey };
}

async function expectError(clock: ManualClock, work: Promise<unknown>): Promise<TikvError> {
  const error: unknown = await clock.run(work.then(() => undefined, (error) => error));
  assert.ok(error instanceof TikvError, `expected a TikvError, got ${error}`);
  return error;
}

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (let seed = 1; seed <= 5; seed++) {
    test(`[TXN-014] five ${mode} writers commit if the lock is released 3 s into a 4 s timeout (seed ${seed})`, async () => {
      await using fixture = await startFixture({ seed });
      const { clock, client } = fixture;
      const { release } = await fixture.lockKey("k");
      clock.timer(3_000, () => void release());
      const writers = [1, 2, 3, 4, 5].map((writer) =>
        client.transaction(async (txn) => {
          if (mode === "pessimistic") await txn.getForUpdate("k");
          txn.put("k", `${writer}`);
          return writer;
        }, { mode })
      );
      assert.deepEqual(await clock.run(Promise.all(writers)), [1, 2, 3, 4, 5]);
    });
  }
}

const FAULTS: Readonly<Record<string, readonly [FaultMatch, FaultEffect]>> = {
  "ServerIsBusy": [{ method: "RawPut" }, fault.serverIsBusy()],
  "DiskFull": [{ method: "RawPut" }, fault.diskFull()],
  "NotLeader": [{ method: "RawPut" }, fault.notLeader()],
  "RecoveryInProgress": [{ method: "RawPut" }, fault.recoveryInProgress()],
  "a region lookup failure": [
    { method: ["GetRegion", "ScanRegions", "BatchScanRegions"] },
    fault.grpcStatus(),
  ],
};

for (const [name, [match, effect]] of Object.entries(FAULTS)) {
  test(`a write succeeds if ${name} clears 3 s into a 4 s timeout`, async () => {
    await using fixture = await startFixture();
    const { clock, client, cluster } = fixture;
    const rule = cluster.faults.add(match, effect);
    clock.timer(3_000, () => rule.remove());
    await clock.run(client.raw.put("k", "v"));
    assert.ok(rule.hits > 0);
  });
}

test("a transaction commits if PD restarts 3 s into a 4 s timeout", async () => {
  await using fixture = await startFixture();
  const { clock, client, cluster } = fixture;
  await cluster.stopPd("pd-1");
  clock.timer(3_000, () => void cluster.startPd("pd-1"));
  await clock.run(client.transaction((txn) => txn.put("k", "v")));
});

test("a commit timeout error includes the blocking transaction's startTs and start time", async () => {
  await using fixture = await startFixture();
  const { clock, client } = fixture;
  const { startTs, release } = await fixture.lockKey("secret");
  const error = await expectError(clock, client.transaction((txn) => txn.put("secret", "v")));
  assert.ok(error instanceof TimeoutError);
  const startTime = new Date(Number(startTs >> 18n)).toISOString();
  const lockedBy = `locked by transaction ${startTs} (${startTime})`;
  assert.ok(
    error.message.endsWith(
      `Key <redacted> (6 bytes) is ${lockedBy}: the prewrite is blocked [backoff: txnLock]`,
    ),
    error.message,
  );
  await clock.run(release());
});

test("a transaction timeout error includes the blocking lock, and redacts the key unless revealKeys is set", async () => {
  for (const [revealKeys, expectedKey] of [[false, "<redacted> (1 byte)"], [true, "6b"]] as const) {
    await using fixture = await startFixture({ revealKeys });
    const { clock, client } = fixture;
    const { startTs, release } = await fixture.lockKey("k");
    const error = await expectError(
      clock,
      client.transaction((txn) => txn.getForUpdate("k"), { mode: "pessimistic", timeoutMs: 2_000 }),
    );
    const startTime = new Date(Number(startTs >> 18n)).toISOString();
    assert.equal(
      error.message,
      "Timed out after 2000 ms trying to run the transaction; " +
        `it is waiting for key ${expectedKey}, locked by transaction ${startTs} (${startTime})`,
    );
    await clock.run(release());
  }
});

test("a timeout error reports a self-deadlock between a transaction and its nested transaction", async () => {
  await using fixture = await startFixture();
  const { clock, client } = fixture;
  let innerStartTs = 0n;
  const error = await expectError(
    clock,
    client.transaction(async (txn) => {
      await txn.getForUpdate("k");
      await client.transaction(async (nestedTxn) => {
        innerStartTs = nestedTxn.startTs;
        await nestedTxn.getForUpdate("k");
      }, { mode: "pessimistic" });
    }, { mode: "pessimistic" }),
  );
  const startTime = new Date(Number(innerStartTs >> 18n)).toISOString();
  assert.equal(
    error.message,
    "Timed out after 4000 ms trying to run the transaction; it holds the lock on key <redacted> (1 byte), " +
      `which transaction ${innerStartTs} (${startTime}) in this client is waiting for; ` +
      "the callback must not await that transaction",
  );
});

test("a nested commit blocked by the outer transaction's lock times out with the outer startTs in the error", async () => {
  await using fixture = await startFixture();
  const { clock, client } = fixture;
  let outerStartTs = 0n;
  const error = await expectError(
    clock,
    client.transaction(async (txn) => {
      outerStartTs = txn.startTs;
      await txn.getForUpdate("k");
      await client.transaction((nestedTxn) => nestedTxn.put("k", "v"));
    }, { mode: "pessimistic" }),
  );
  assert.match(error.message, new RegExp(`locked by transaction ${outerStartTs} `));
});

test("a transaction timeout error reports the pending call or callback", async () => {
  await using fixture = await startFixture();
  const { clock, client, cluster } = fixture;
  cluster.faults.add({ method: "KvGet" }, fault.dropRequest());
  const getTimeoutError = await expectError(
    clock,
    client.transaction((txn) => txn.get("k"), { timeoutMs: 1_000 }),
  );
  assert.equal(
    getTimeoutError.message,
    'Timed out after 1000 ms trying to run the transaction; "txn.get" had not finished',
  );
  const callbackTimeoutError = await expectError(
    clock,
    client.transaction(() => new Promise(() => {}), { timeoutMs: 1_000 }),
  );
  assert.equal(
    callbackTimeoutError.message,
    "Timed out after 1000 ms trying to run the transaction; its callback had not finished",
  );
});

test("[REG-059] [BO-007] a request timeout error includes the last retryable error", async () => {
  await using fixture = await startFixture();
  const { clock, client, cluster } = fixture;
  cluster.faults.add({ method: "RawGet", times: 2 }, fault.serverIsBusy({ reason: "compaction" }));
  cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
  const error = await expectError(clock, client.raw.get("k"));
  assert.ok(error instanceof TimeoutError);
  assert.match(error.message, /Timed out after 4000 ms trying to .*; the last error was: .*serverIsBusy/);
});
