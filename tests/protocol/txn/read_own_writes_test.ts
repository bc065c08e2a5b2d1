// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { startTxnFixture } from "../../helpers/txn_fixture.ts";

const TEXT = new TextDecoder();

test("[TXN-031] batchGet() omits a key deleted in the transaction, even if it is listed repeatedly", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const { txns } = await fixture.open();
  await clock.run(txns.run((txn) => ["a", "b", "m"].forEach((key) => txn.put(key, "old"))));
  const txn = await clock.run(txns.begin());
  txn.delete("a");
  txn.put("b", "own");
  const values = await clock.run(txn.batchGet(["a", "m", "b", "a", "a", "m", "b"]));
  const texts = [...values].map(([key, value]) => [TEXT.decode(key), TEXT.decode(value)]);
  assert.deepEqual(texts.sort(), [["b", "own"], ["m", "old"]]);
  await clock.run(txn.rollback());
});
