// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { MinCommitTs } from "../../../src/txn/commit/limits.ts";

test("[TXN-098] MinCommitTs never decreases", () => {
  const minCommitTs = new MinCommitTs();
  assert.equal(minCommitTs.value, 0n);
  minCommitTs.raise(10n, "heartbeat");
  minCommitTs.raise(7n, "heartbeat");
  assert.equal(minCommitTs.value, 10n);
});

test("[TXN-098] heartbeats do not raise MinCommitTs once the commit has begun", () => {
  const minCommitTs = new MinCommitTs();
  minCommitTs.raise(10n, "heartbeat");
  minCommitTs.beginCommit();
  minCommitTs.raise(20n, "heartbeat");
  assert.equal(minCommitTs.value, 10n);
  minCommitTs.raise(15n, "commit");
  minCommitTs.raise(12n, "commit");
  assert.equal(minCommitTs.value, 15n);
});
