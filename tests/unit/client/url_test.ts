// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/client/connect.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { splitTikvUrl } from "../../../src/client/url.ts";

test("[CFG-034] splitTikvUrl() separates the query options of a tikv:// URL from its endpoints", () => {
  assert.deepEqual(splitTikvUrl("TiKV://a:1,b:2?disableGC=false&keyspaceName=x"), {
    endpoints: "TiKV://a:1,b:2",
    keyspace: "x",
  });
  assert.deepEqual(splitTikvUrl("tikv://a:1?keyspace=y"), { endpoints: "tikv://a:1", keyspace: "y" });
  assert.deepEqual(splitTikvUrl("http://a:1"), { endpoints: "http://a:1", keyspace: undefined });
});

test("[CFG-034] splitTikvUrl() rejects unknown or invalid options", () => {
  assert.throws(() => splitTikvUrl("http://a:1?keyspace=x"), RangeError);
  assert.throws(() => splitTikvUrl("tikv://a:1?disableGC=maybe"), RangeError);
  assert.throws(() => splitTikvUrl("tikv://a:1?keyspace="), RangeError);
  assert.throws(() => splitTikvUrl("tikv://a:1?keyspce=x"), /did you mean "keyspace"/);
});

test("[CFG-034] connect() rejects addresses that specify different keyspaces", async () => {
  // Use the in-memory transport, so that an accepted address can reach only this cluster.
  await using cluster = await Playground.start({ apiVersion: "v2" });
  const { pd: [pd = ""], transport } = cluster.connectOptions();
  for (const name of ["x", "y"]) cluster.createKeyspace(name);
  const urlWith = (options: string): string => `tikv://${pd.replace(/^.*:\/\//, "")}?${options}`;
  const addresses = [
    urlWith("keyspaceName=x&keyspace=y"),
    urlWith("keyspace=x&keyspace=y"),
    [urlWith("keyspace=x"), urlWith("keyspace=y")],
  ];
  for (const address of addresses) {
    const connectPromise = connect(address, { transport }).then((client) => client.close());
    await assert.rejects(connectPromise, { name: "RangeError", message: /"x" and "y"/ }, String(address));
  }
  for (
    const address of [urlWith("keyspaceName=x&keyspace=x"), [
      urlWith("keyspace=x"),
      urlWith("keyspace=x"),
      pd,
    ]]
  ) {
    await (await connect(address, { transport })).close();
  }
});

test("[CFG-034] splitTikvUrl() rejects certificate paths and suggests the tls option", () => {
  const url = "tikv://pd/jfs?ca=/etc/tikv/ca.crt&cert=/etc/tikv/client.crt&key=/etc/tikv/client.key";
  assert.throws(() => splitTikvUrl(url), { name: "TypeError", message: /"ca".*no files are read.*"tls"/ });
  assert.throws(() => splitTikvUrl("tikv://pd?key=x"), /"key" in the address of PD/);
});
