// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

test("an oversized response that cannot be split fails with an error that mentions maxResponseBytes, for batched and unary RPCs", async () => {
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
  await using client = await connect(cluster.pdAddresses, { dataMode: "txn", maxResponseBytes: 10_000 });
  await client.transaction((txn) => txn.put("k", new Uint8Array(20_000)));
  const expected = { kind: "too-large", message: /the limit is 10000; raise "maxResponseBytes"/ };
  await assert.rejects((await client.snapshot()).get("k"), expected);
  await assert.rejects(client.keyHistory("k"), expected);
});
