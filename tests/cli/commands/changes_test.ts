// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { type Client, connect } from "../../../mod.ts";
import { encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { interruptLater, temporaryFiles, tikv } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";

const PLAYGROUND_OPTIONS = { dataMode: "txn", ports: {}, feedIntervalMs: 20 } as const;

async function put(client: Client, pairs: Readonly<Record<string, string | undefined>>): Promise<void> {
  await client.transaction((txn) => {
    for (const [key, value] of Object.entries(pairs)) {
      if (value === undefined) txn.delete(key);
      else txn.put(key, value);
    }
  });
}

async function contentOf(client: Client): Promise<string[]> {
  const entries = await (await client.snapshot()).scan({ prefix: "a" }).toArray();
  return entries.map(({ key, value }) => `${utf8Decode(key)}=${utf8Decode(value)}`);
}

test("tikv changes prints the feed's warnings to stderr", async () => {
  await using cluster = await Playground.start({ ...PLAYGROUND_OPTIONS, storeVersion: "8.5.1" });
  await using client = await connect(cluster, { dataMode: "txn" });
  await put(client, { a: "1" });
  const args = ["changes", "--prefix", "a", "--since", "1h", "--limit", "1"];
  const { code, err } = await tikv("--pd", cluster.pdAddresses.join(), ...args);
  assert.equal(code, 0, err);
  assert.match(err, /^tikv: warning: A change feed can crash store \d+, which runs TiKV 8\.5\.1/);
});

test("tikv changes prints transactions as JSON Lines and resumes from a cursor or a time", async () => {
  await using cluster = await Playground.start(PLAYGROUND_OPTIONS);
  await using client = await connect(cluster, { dataMode: "txn" });
  const ts = await client.pd.timestamp();
  await put(client, { "a/1": "one", "a/2": "two" });
  await put(client, { "a/1": undefined });
  const changes = ["--pd", cluster.pdAddresses.join(), "changes", "--prefix", "a/", "--limit"];
  const first = await tikv(...changes, "1", "--since", String(ts));
  assert.equal(first.code, 0, first.err);
  const line = JSON.parse(first.out) as { cursor: string; changes: unknown };
  assert.deepEqual(line.changes, [
    { key: "a/1", value: "one", oldValue: null },
    { key: "a/2", value: "two", oldValue: null },
  ]);
  const second = await tikv(...changes, "1", "--since", line.cursor);
  assert.deepEqual((JSON.parse(second.out) as typeof line).changes, [{
    key: "a/1",
    value: null,
    oldValue: "one",
  }]);
  assert.equal((await tikv(...changes, "2", "--since", "1h")).out, `${first.out}\n${second.out}`);
  assert.equal((await tikv(...changes, "1", "--since", "soon")).code, 2);
});

test("tikv copy syncs another cluster, follows changes and resumes after an interrupt", async () => {
  const interrupt = interruptLater();
  await using cluster = await Playground.start({ ...PLAYGROUND_OPTIONS, splitKeys: ["a/3"] });
  await using other = await Playground.start({ ...PLAYGROUND_OPTIONS, clusterId: 7n });
  await using client = await connect(cluster, { dataMode: "txn" });
  await using targetClient = await connect(other, { dataMode: "txn" });
  await using file = await temporaryFiles();
  await put(client, { "a/1": "1", "a/2": "1", "a/4": "1" });
  await put(targetClient, { "a/9": "old" });
  const state = file("state.json");
  const to = ["--to", `http://${other.pdAddresses[0]}`, "--prefix", "a/", "--state", state];
  const copy = ["--pd", cluster.pdAddresses.join(), "copy", ...to];
  const rejected = await tikv(...copy, "--once");
  assert.equal(rejected.code, 2);
  assert.match(rejected.err, /a\/9/);
  const copyResult = await tikv(...copy, "--once", "--replace");
  assert.equal(copyResult.code, 0, copyResult.err);
  assert.match(copyResult.out, /^equal at .*: 3 entries/);
  assert.deepEqual(await contentOf(targetClient), ["a/1=1", "a/2=1", "a/4=1"]);

  await put(client, { "a/2": undefined, "a/5": "1" });
  const runningCopy = tikv(...copy);
  await until(
    async () => (await contentOf(targetClient)).join() === "a/1=1,a/4=1,a/5=1",
    "the changes",
    30_000,
  );
  await put(client, { "a/1": "2" });
  await until(async () => (await contentOf(targetClient)).includes("a/1=2"), "one more", 30_000);
  interrupt();
  const stoppedResult = await runningCopy;
  assert.equal(stoppedResult.code, 130, stoppedResult.err);
  assert.match(stoppedResult.err, /rerun the command to resume/);
  assert.match(await readFile(state, "utf8"), /"cursor":"1-/);

  // Even if interrupted before its first event, the copy holds a GC barrier at its cursor.
  await client.gc({ keepMs: 0 }, { waitMs: 0 });
  cluster.setFeedFaults({ freezes: 1, scanMs: 600_000 });
  const interruptedCopy = tikv(...copy);
  await until(async () => (await client.pd.safePoints.state()).barriers.length === 2, "the reader", 30_000);
  interrupt();
  assert.match((await interruptedCopy).err, /rerun the command to resume within 1 h/);
  cluster.setFeedFaults({});

  await put(client, { "a/6": "1" });
  assert.equal((await tikv(...copy, "--once", "--json", "--keep", "0s")).code, 0);
  assert.deepEqual(await contentOf(targetClient), await contentOf(client));
  const wrongPrefixResult = await tikv("--pd", cluster.pdAddresses.join(), "copy", ...to.with(3, "b/"));
  assert.match(wrongPrefixResult.err, /belongs to a copy of/);

  await put(client, { "a/7": "1" });
  const isCollected = async (): Promise<boolean> =>
    (await client.gc({ keepMs: 0 }, { waitMs: 0 })).blocker === undefined;
  await until(isCollected, "garbage collection", 30_000);
  const afterGcResult = await tikv(...copy, "--once");
  assert.notEqual(afterGcResult.code, 0);
  assert.match(afterGcResult.err, /start over with --replace/);
});

test("tikv copy --replace deletes nothing if the range does not support a change feed", async () => {
  await using cluster = await Playground.start(PLAYGROUND_OPTIONS);
  await using other = await Playground.start({ ...PLAYGROUND_OPTIONS, clusterId: 7n });
  await using targetClient = await connect(other, { dataMode: "txn" });
  await put(targetClient, { "a/9": "old" });
  const addresses = [cluster, other].map(({ pdAddresses }) => pdAddresses.join());
  const rejected = await tikv("--pd", addresses[0] ?? "", "copy", "--to", addresses[1] ?? "", "--replace");
  assert.equal(rejected.code, 3);
  assert.match(rejected.err, /begin with "r"/);
  assert.deepEqual(await contentOf(targetClient), ["a/9=old"]);
});

test("tikv copy explains how to specify the target keyspace", async () => {
  await using cluster = await Playground.start(PLAYGROUND_OPTIONS);
  await using other = await Playground.start({ ...PLAYGROUND_OPTIONS, clusterId: 7n, apiVersion: 2 });
  const addresses = [cluster, other].map(({ pdAddresses }) => pdAddresses.join());
  const to = ["--to", addresses[1] ?? "", "--prefix", "a/"];
  const rejected = await tikv("--pd", addresses[0] ?? "", "copy", ...to);
  assert.equal(rejected.code, 2);
  assert.match(rejected.err, /keyspaceName=NAME/);
});

test("tikv copy rejects its source as the target, and the state file of another keyspace", async () => {
  await using cluster = await Playground.start({
    ...PLAYGROUND_OPTIONS,
    apiVersion: 2,
    keyspaces: ["one", "two", "three"],
  });
  await using firstClient = await connect(cluster, { dataMode: "txn", keyspace: "one" });
  await using secondClient = await connect(cluster, { dataMode: "txn", keyspace: "two" });
  await using file = await temporaryFiles();
  await put(firstClient, { "a/1": "1", "a/2": "1" });
  const pd = cluster.pdAddresses.join();
  const copy = ["--pd", pd, "--keyspace", "one", "copy", "--prefix", "a/", "--once", "--replace", "--to"];
  for (const to of [`http://${pd}`, `tikv://${pd}?keyspaceName=one`]) {
    const selfCopyResult = await tikv(...copy, to);
    assert.equal(selfCopyResult.code, 2, selfCopyResult.out);
    assert.match(selfCopyResult.err, /nothing is copied/);
    assert.deepEqual(await contentOf(firstClient), ["a/1=1", "a/2=1"]);
  }
  const state = ["--state", file("state.json")];
  const copyResult = await tikv(...copy, `tikv://${pd}?keyspaceName=two`, ...state);
  assert.equal(copyResult.code, 0, copyResult.err);
  assert.deepEqual(await contentOf(secondClient), ["a/1=1", "a/2=1"]);
  const other = await tikv(...copy, `tikv://${pd}?keyspaceName=three`, ...state);
  assert.equal(other.code, 2, other.out);
  assert.match(other.err, /belongs to a copy of/);
});

test("tikv copy --replace deletes nothing if its state file is unusable or the source range is raw", async () => {
  await using cluster = await Playground.start({ ...PLAYGROUND_OPTIONS, apiVersion: 2 });
  await using other = await Playground.start({ ...PLAYGROUND_OPTIONS, clusterId: 7n, apiVersion: 2 });
  await using client = await connect(cluster, { dataMode: "mixed" });
  await using targetClient = await connect(other);
  await using file = await temporaryFiles();
  await put(client, { "a/1": "1" });
  await client.raw.put("a/2", "raw");
  await put(targetClient, { "a/1": "old", "a/2": "old" });
  await writeFile(file("null"), "null");
  const connectArgs = ["--pd", cluster.pdAddresses.join(), "--keyspace", "DEFAULT"];
  const copy = [...connectArgs, "copy", "--to", other.pdAddresses.join(), "--once", "--replace", "--prefix"];
  const cases = [
    [["a/", "--state", file("missing/state")], /cannot write the state file/],
    [["a/", "--state", file("null")], /is not a state file/],
    [["a/2"], /only raw data/],
  ] as const;
  for (const [args, message] of cases) {
    const { code, err } = await tikv(...copy, ...args);
    assert.deepEqual(await contentOf(targetClient), ["a/1=old", "a/2=old"]);
    assert.match(err, message);
    assert.equal(code, 2);
  }
});

test("deleted long transactional values are not mistaken for raw data", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using client = await connect(cluster, { dataMode: "raw" });
  // A raw scan on TiKV returns the MVCC key of a long value until GC removes it. The playground stores
  // transactional data separately, so write such a key as raw data.
  await client.raw.put(Uint8Array.of(...encodeBytes(utf8Encode("a/1")), ...new Uint8Array(8)), "x");
  const { code, out, err } = await tikv("--pd", cluster.pdAddresses.join(), "dump", "--txn");
  assert.deepEqual({ code, out, err }, { code: 0, out: "", err: "" });
});
