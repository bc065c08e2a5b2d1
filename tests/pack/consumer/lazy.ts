// SPDX-License-Identifier: Apache-2.0
// Uses the features whose modules are loaded with `import()`: TCP ports, a data directory and CDC.

import assert from "node:assert/strict";
import { connect } from "@tikv/client";
import { Playground } from "@tikv/client/playground";

const cluster = await Playground.start({ ports: {}, dataDir: "data" });
const client = await connect(cluster.pdAddresses);

const { ts } = await client.snapshot();
await client.transaction((txn) => txn.put("key", "value"));
for await (const { changes } of client.changes({ prefix: "key" }, { since: ts })) {
  if (changes.length === 0) continue;
  assert.deepEqual(changes.map(({ value }) => new TextDecoder().decode(value)), ["value"]);
  break;
}

await client.close();
await cluster.close();
console.log("done");
