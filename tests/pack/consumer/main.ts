// SPDX-License-Identifier: Apache-2.0
// A user's program that runs transactions through the installed package. The tests type-check and run it
// outside the checkout, with each runtime and package manager.

import assert from "node:assert/strict";
import { type Client, codec, connect, TikvError } from "@tikv/client";
import * as codecs from "@tikv/client/codec";
import { Pd } from "@tikv/client/pd";
import { Rpc } from "@tikv/client/plan";
import { Playground } from "@tikv/client/playground";
import { kvrpcpb } from "@tikv/client/proto";
import type { RawView } from "@tikv/client/raw";
import { SeededRandom } from "@tikv/client/testing";
import { type Transaction, TransactionDetails } from "@tikv/client/txn";

const cluster = await Playground.start({ stores: 3, ports: {} });
await cluster.split("m");
const client: Client = await connect(cluster.pdAddresses);

await client.transaction((txn: Transaction) => {
  txn.put("a", "1");
  txn.put("z", "1");
});
const texts = (await client.snapshot()).sub("", { key: codec.utf8, value: codec.utf8 });
assert.equal(await texts.get("z"), "1");

const duplicateKeyError: unknown = await client.transaction((txn) => txn.insert("a", "2")).catch((error) =>
  error
);
assert.ok(TikvError.is(duplicateKeyError));
assert.equal(duplicateKeyError.kind, "key-exists");

const pd = await Pd.connect(cluster.pdAddresses);
assert.equal((await pd.stores()).length, 3);
await pd.close();
await client.close();
await cluster.close();

/** Entry points share their modules, so their types and values are interchangeable. */
export type View = RawView<codec.KeyCodec<string>>;
assert.equal(codecs.utf8, codec.utf8);
assert.equal(kvrpcpb.Op.Put, 0);
for (const exported of [Rpc.rawGet.encode, SeededRandom, TransactionDetails]) {
  assert.equal(typeof exported, "function");
}
console.log("done");
