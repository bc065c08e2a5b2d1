// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import process from "node:process";
import { test } from "node:test";
import { encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";
import { type CliFixture, startCliFixture } from "../fixture.ts";

async function clusterWith(data: { raw?: string; txn?: string }, apiVersion: 1 | 2 = 1): Promise<CliFixture> {
  const fixture = await startCliFixture({ apiVersion }, { dataMode: "mixed", apiVersion });
  const { raw, txn } = data;
  if (txn !== undefined) await fixture.client.transaction((transaction) => transaction.put(txn, "1"));
  if (raw !== undefined) await fixture.client.raw.put(raw, "1");
  return fixture;
}

test("rejects a raw write that can crash a store if the cluster has transactional data", async () => {
  await using fixture = await clusterWith({ txn: "counter/visits" });
  await using file = await temporaryFiles();
  const rows = Array.from({ length: 2_000 }, (_, at) => `long-key/${at},1\n`).join("");
  await writeFile(file("a.csv"), `key,value\n${rows}user/1,1\n`);
  for (
    const command of [
      ["put", "user/1", "ada"],
      ["cas", "user/1", "ada", "--absent"],
      ["load", file("a.csv")],
      ["put", "a-long-key", "ada", "--cf", "write"],
      ["delete", "a-long-key", "--cf", "lock"],
      ["delete", "--keys", "hex", `6100000000000000f8${"ff".repeat(8)}`],
    ]
  ) {
    const { code, err } = await fixture.run(...command);
    assert.equal(code, 2, command.join(" "));
    assert.match(err, /refused: this API V1 cluster has transactional data.*--allow-mixed/);
  }
  assert.equal(await fixture.client.raw.count({}), 0);
  assert.deepEqual(await fixture.run("put", "user/1", "ada", "--allow-mixed"), {
    code: 0,
    out: "",
    err: "",
  });
});

test("load rejects an MVCC-encoded or short raw key after valid rows", async () => {
  await using fixture = await clusterWith({ txn: "counter/visits" });
  await using file = await temporaryFiles();
  for (const key of [`6100000000000000f8${"ff".repeat(8)}`, "61"]) {
    await writeFile(file("a.csv"), `key,value\n${"62".repeat(8)},1\n${key},1\n`);
    const { code, err } = await fixture.run("load", file("a.csv"), "--keys", "hex");
    assert.equal(code, 2, err);
    assert.match(err, /refused: this API V1 cluster has transactional data/);
  }
  assert.equal(await fixture.client.raw.count({}), 0);
});

test("rejects a raw value that a store would parse as a lock or write record, even on an empty cluster", async () => {
  await using fixture = await clusterWith({});
  await using file = await temporaryFiles();
  await writeFile(file("a.csv"), "key,value\nsettings/font,serif\nsettings/theme,Live value\n");
  for (
    const command of [
      ["put", "settings/theme", "Live value", "--cf", "write"],
      ["cas", "settings/theme", "Saved", "--absent", "--cf", "lock"],
      ["load", file("a.csv"), "--cf", "write"],
    ]
  ) {
    const { code, err } = await fixture.run(...command);
    assert.equal(code, 2, command.join(" "));
    assert.match(err, /can crash.*--allow-mixed/);
  }
  assert.deepEqual(await fixture.client.raw.columnFamily("write").scanKeys({}).toArray(), []);
  await tikvOk(...fixture.connectArgs, "put", "settings/font", "serif", "--cf", "write");
  await tikvOk(...fixture.connectArgs, "put", "settings/theme", "Live value");
  await tikvOk(...fixture.connectArgs, "put", "settings/theme", "Light", "--cf", "write", "--allow-mixed");
});

test("writes that cannot crash a store succeed with a warning if the cluster has data of the other mode", async () => {
  await using txn = await clusterWith({ txn: "counter/visits" });
  await using raw = await clusterWith({ raw: "hits/home" });
  await using source = await clusterWith({ txn: "a/1" });
  await using file = await temporaryFiles();
  await writeFile(file("a.csv"), "key,value\nlong-key/1,1\n");
  await tikvOk(...source.connectArgs, "txn", "export", file("a.tikv"));
  for (
    const command of [
      [...txn.connectArgs, "put", "long-key/1", "1"],
      [...txn.connectArgs, "cas", "long-key/2", "1", "--absent"],
      [...txn.connectArgs, "load", file("a.csv")],
      [...txn.connectArgs, "delete", "k"],
      [...raw.connectArgs, "put", "--txn", "k", "1"],
      [...raw.connectArgs, "load", "--txn", file("a.csv")],
      [...raw.connectArgs, "delete", "--txn", "k"],
      [...raw.connectArgs, "delete", "--txn", "--prefix", "l", "--yes"],
      [...raw.connectArgs, "txn", "import", file("a.tikv")],
      [...raw.connectArgs, "split", "--txn", "m"],
    ]
  ) {
    const { code, err } = await tikv(...command);
    assert.equal(code, 0, err);
    assert.match(err, /^tikv: warning: this API V1 cluster has (raw|transactional) data/, command.join(" "));
  }
});

test("change feed commands fail if the cluster has raw data outside their range", async () => {
  await using fixture = await clusterWith({ txn: "user/1", raw: "hits" });
  await using target = await Playground.start({ ports: {}, clusterId: 2n });
  await using file = await temporaryFiles();
  const token = process.env.DENO_KV_ACCESS_TOKEN;
  process.env.DENO_KV_ACCESS_TOKEN = "a-token-of-this-test";
  try {
    for (
      const command of [
        ["changes", "--prefix", "user/", "--since", "1m", "--limit", "1"],
        ["copy", "--prefix", "user/", "--once", "--to", target.pdAddresses.join()],
        ["backup", file("b"), "--prefix", "user/", "--once"],
        ["serve-kv", "--port", "0"],
      ]
    ) {
      const { code, err } = await fixture.run(...command);
      assert.equal(code, 2, command.join(" "));
      assert.match(err, /refused: this API V1 cluster has raw data, such as the key "hits"/);
    }
  } finally {
    if (token === undefined) delete process.env.DENO_KV_ACCESS_TOKEN;
    else process.env.DENO_KV_ACCESS_TOKEN = token;
  }
});

test("detects a raw key after thousands of long transactional values", async () => {
  await using fixture = await clusterWith({ txn: "a/1" });
  // TiKV stores long transactional values under such MVCC keys. The playground stores them separately, so
  // write them as raw data.
  await fixture.client.raw.batchPut(Array.from({ length: 3_000 }, (_, at) => [
    Uint8Array.of(...encodeBytes(new TextEncoder().encode(`a/${at}`)), ...new Uint8Array(8)),
    "v",
  ]));
  const changes = [...fixture.connectArgs, "changes", "--prefix", "a/", "--since", "1m", "--limit", "1"];
  await tikvOk(...changes);
  await fixture.client.raw.put("b", "1");
  assert.match((await tikv(...changes)).err, /such as the key "b"/);
});

test("rejects a short raw key while a backup of an empty cluster holds its GC barrier", async () => {
  await using fixture = await clusterWith({});
  await using file = await temporaryFiles();
  await tikvOk(...fixture.connectArgs, "backup", file("b"), "--prefix", "user/", "--once");
  const { code, err } = await fixture.run("put", "user/2", "bob");
  assert.equal(code, 2);
  assert.match(err, /followed by a change feed/);
});

test("writes print no warning on API V2, or if the cluster has only raw or only transactional data", async () => {
  await using raw = await clusterWith({ raw: "a" });
  await using txn = await clusterWith({ txn: "a" });
  await using mixedFixture = await clusterWith({ raw: "a", txn: "a" }, 2);
  for (
    const at of [raw.connectArgs, [...txn.connectArgs, "--txn"], mixedFixture.connectArgs, [
      ...mixedFixture.connectArgs,
      "--txn",
    ]]
  ) {
    assert.deepEqual(await tikv(...at, "put", "b", "1"), { code: 0, out: "", err: "" });
    assert.doesNotMatch((await tikv(...at, "doctor")).out, /mixed/);
  }
});

test("doctor reports a cluster with both raw and transactional data, with and without --txn", async () => {
  await using fixture = await clusterWith({ txn: "counter/visits", raw: "user/1" });
  for (const flags of [[], ["--txn"]]) {
    const { code, out } = await fixture.run("doctor", ...flags);
    assert.equal(code, 3);
    assert.match(out, /BAD +data mode +mixed.*"user\/1"/);
  }
});
