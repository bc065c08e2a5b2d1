// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionLevel } from "../../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { commitTransaction } from "../../../../src/txn/commit/committer.ts";
import { type CommitMutation, CommitState } from "../../../../src/txn/commit/commit_state.ts";
import { MinCommitTs } from "../../../../src/txn/commit/limits.ts";
import { CommitFixture } from "../../../helpers/commit_fixture.ts";

test("[TXN-059] a commit frees its mutation values after the prewrite, before the secondaries are committed", async () => {
  await using fixture = await CommitFixture.start();
  const { session, locks } = fixture.base;
  const mutations = ["a", "z"].map((key): CommitMutation => ({
    op: "put",
    key: utf8Encode(key),
    value: utf8Encode(`${key}!`),
    assertion: "none",
    check: "none",
  }));
  const values: unknown[] = [];
  const commitWith = async (failsPrewrite: boolean): Promise<unknown> => {
    const run = new CommitState({
      txn: {
        session,
        locks,
        startTs: await fixture.base.ts(),
        beganAt: fixture.clock.now(),
        context: undefined,
        writeContext: undefined,
        minCommitTs: new MinCommitTs(),
        resolveOutcome: () => Promise.resolve({ state: "unknown" }),
        forceOutcome: () => Promise.resolve({ state: "unknown" }),
      },
      mutations,
      primary: utf8Encode("a"),
      isPessimistic: false,
      forUpdateTs: 0n,
      canUseAsyncCommit: false,
      canUseOnePc: false,
      assertionLevel: AssertionLevel.Off,
      isCausal: false,
      noWait: false,
      keepAlive: () => {},
    });
    if (failsPrewrite) {
      fixture.fault("KvPrewrite", fault.regionError({ raftEntryTooLarge: { regionId: 1n } }));
    }
    const commitDelay = fixture.fault({ method: "KvCommit", skip: 1, times: 1 }, fault.delay(500));
    try {
      return await fixture.run(commitTransaction(run, fixture.base.operation()));
    } catch (error) {
      return error;
    } finally {
      values.push(mutations.map(({ value }) => value));
      commitDelay.remove();
    }
  };
  // A failed prewrite keeps the values.
  assert.ok(await commitWith(true) instanceof Error);
  assert.deepEqual(values[0], [utf8Encode("a!"), utf8Encode("z!")]);
  await fixture.settle(1_000);
  await commitWith(false);
  assert.deepEqual(values[1], [undefined, undefined]);
  await fixture.settle(1_000);
  assert.deepEqual(await fixture.read("a", "z"), ["a!", "z!"]);
});

test("[TXN-059] [TXN-041] a finished transaction frees its buffered values", async () => {
  await using fixture = await CommitFixture.start();
  for (const end of ["commit", "rollback"] as const) {
    const reportedSizes: number[] = [];
    const txn = await fixture.begin({ onMemoryChange: (memoryBytes) => reportedSizes.push(memoryBytes) });
    txn.put("a", new Uint8Array(1_000_000).fill(1));
    const [sizeBytes, memoryBytes] = [txn.sizeBytes, txn.memoryBytes];
    assert.ok(memoryBytes > 1_000_000);
    await fixture.run<unknown>(txn[end]());
    assert.ok(txn.memoryBytes < 100_000, `${txn.memoryBytes} bytes after ${end}`);
    assert.equal(reportedSizes.at(-1), txn.memoryBytes);
    // The size and key count remain available.
    assert.deepEqual([txn.sizeBytes, txn.keyCount], [sizeBytes, 1]);
  }
});
