// SPDX-License-Identifier: Apache-2.0
// Recovery from lost responses must fit into 5 s, the default timeout of most test runners. Bun enforces it
// here.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { hasKind } from "../helpers/error_kind.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

test("[TST-001] [TST-010] a transaction commits despite a lost prewrite response", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  await using client = await connect(cluster);
  using dropRule = cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.dropResponse());
  await cluster.split("m");
  await client.transaction((txn) => {
    txn.put("a", "1");
    txn.put("z", "1");
  });
  assert.equal(dropRule.hits, 1);
  assert.equal(await (await client.snapshot()).has("z"), true);
});

test("a write whose responses are all lost fails as undetermined within the default test timeout", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using dropRule = cluster.faults.add({ method: "RawPut" }, fault.dropResponse());
  await assert.rejects(client.raw.put("a", "1"), hasKind("undetermined"));
  assert.ok(dropRule.hits >= 2, `${dropRule.hits} attempts`);
});

test("[TST-004] explicit timeouts override the playground's defaults", () =>
  withGrowingTimeout(600, async (timeoutMs) => {
    await using cluster = await Playground.start();
    await using client = await connect(cluster, { timeoutMs, attemptTimeoutMs: 600_000 });
    using dropRule = cluster.faults.add({ method: "RawPut" }, fault.dropResponse());
    await assert.rejects(client.raw.put("a", "1"), hasKind("undetermined"));
    assert.equal(dropRule.hits, 1);
  }));
