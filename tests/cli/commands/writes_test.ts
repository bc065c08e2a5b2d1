// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { commitWrites } from "../../../cli/transfer/txn_write.ts";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

test("commitWrites() commits an empty value and more than the default transaction size limit", async () => {
  await using cluster = await Playground.start({ dataMode: "txn" });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const value = new Uint8Array(1 << 20).fill(7);
  const writes = Array.from({ length: 101 }, (_, at) => ({ key: Uint8Array.of(1, at), value }));
  await commitWrites(client, [...writes, { key: Uint8Array.of(2), value: new Uint8Array(0) }]);
  const snapshot = await client.snapshot();
  assert.equal((await snapshot.scanKeys({}).toArray()).length, 102);
  assert.deepEqual(await snapshot.get(Uint8Array.of(2)), new Uint8Array(0));
});

test("an empty export warns if the range has raw data", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using file = await temporaryFiles();
  const at = ["--pd", cluster.pdAddresses.join()];
  await tikvOk(...at, "put", "a", "1");
  const { code, err } = await tikv(...at, "txn", "export", file("all.csv"));
  assert.equal(code, 0);
  assert.match(err, /has raw data, which is not exported: use dump/);
});
