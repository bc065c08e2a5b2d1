// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { benchKeys, VALUE } from "../../bench/harness/load.ts";
import { openSubject } from "../../bench/workloads/subjects.ts";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";

test("the bare program resends a request after its region has split", async () => {
  const cluster = await Playground.start({ stores: 1, ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  const client = await connect(pd);
  const bare = await openSubject("bare", pd);
  try {
    await cluster.split("r");
    await (await bare.call("txn1-1pc"))(0);
    assert.deepEqual(await (await client.snapshot()).get(benchKeys()[0] as Uint8Array), VALUE);
  } finally {
    await bare.close();
    await client.close();
    await cluster.close();
  }
});
