// SPDX-License-Identifier: Apache-2.0
// Files written by commit f15b5da; see README.md.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { cp } from "node:fs/promises";
import { test } from "node:test";
import { type Client, codec, connect, type Timestamp } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { Playground } from "../../src/playground/mod.ts";
import { temporaryFiles, tikvOk } from "../helpers/command_line.ts";
import { startEmptyFixture } from "./954aacd/replay.ts";
import { EXPORT_EXTENSIONS, FILE_ENTRIES, START_MS } from "./954aacd/samples.ts";
import { checkHistory } from "./data_dir/history.ts";
import { fixture, RAW_ENTRIES } from "./f15b5da/samples.ts";

const LONG_TIMEOUT = { timeout: 120_000 };
const STATES = Object.entries(JSON.parse(readFileSync(fixture("backup_states.json"), "utf8")));

async function stateOf(client: Client, ts?: Timestamp): Promise<unknown> {
  const entries = await (await client.snapshot({ ts })).scan({}).toArray();
  return Object.fromEntries(entries.map(({ key, value }) => [hex(key), hex(value)]));
}

async function assertRawEntries({ raw }: Client): Promise<void> {
  assert.deepEqual(
    await raw.sub("", { key: codec.utf8, value: codec.utf8 }).scan({}).toArray(),
    RAW_ENTRIES.slice(0, 2).map(({ key, value }) => ({ key, value })),
  );
  const originalTtlSeconds = (await raw.ttl("raw/century") ?? 0) + (Date.now() - START_MS) / 1_000;
  assert.equal(Math.round(originalTtlSeconds / 3_600) * 3_600, RAW_ENTRIES[0]?.ttlSeconds);
  assert.equal(await raw.ttl("raw/forever"), Infinity);
}

test("f15b5da: a backup passes verification and restores each recorded state", LONG_TIMEOUT, async () => {
  assert.equal(STATES.length, 3);
  await tikvOk("backup", "verify", fixture("backup"));
  await using target = await startEmptyFixture({ ports: {} });
  for (const [ts, state] of STATES) {
    await tikvOk(
      "--pd",
      target.cluster.pdAddresses.join(),
      "restore",
      fixture("backup"),
      "--until",
      ts,
      "--replace",
    );
    assert.deepEqual(await stateOf(target.client), state, ts);
  }
});

test(
  "f15b5da: an API V1 data directory keeps every MVCC version, and its backup can be resumed",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    for (const name of ["playground_v1", "backup"]) await cp(fixture(name), file(name), { recursive: true });
    await using source = await Playground.start({ dataDir: file("playground_v1"), ports: {} });
    await using client = await connect(source, { mode: "txn", timeoutMs: 60_000 });
    for (const [ts, state] of STATES) assert.deepEqual(await stateOf(client, BigInt(ts) as Timestamp), state);
    await client.transaction((txn) => txn.put("file/new", "1"));
    await tikvOk("--pd", source.pdAddresses.join(), "backup", file("backup"), "--once");
    await using target = await startEmptyFixture({ ports: {} });
    const restore = [
      "--pd",
      target.cluster.pdAddresses.join(),
      "restore",
      file("backup"),
      "--replace",
      "--until",
    ];
    for (const [until, state] of [...STATES, ["latest", await stateOf(client)] as const]) {
      await tikvOk(...restore, until);
      assert.deepEqual(await stateOf(target.client), state, until);
    }
  },
);

test("f15b5da: an API V2 data directory opens with all its data", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await cp(fixture("playground_v2"), file("data"), { recursive: true });
  await checkHistory(file("data"), JSON.parse(readFileSync(fixture("playground_v2.json"), "utf8")));
});

test("f15b5da: an API V1TTL data directory keeps its TTLs", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await cp(fixture("playground_v1ttl"), file("data"), { recursive: true });
  await using cluster = await Playground.start({ dataDir: file("data") });
  await using client = await connect(cluster, { apiVersion: "v1ttl" });
  await assertRawEntries(client);
});

for (const name of ["dump_ttl.jsonl", "dump_ttl_hex.jsonl"]) {
  test(`f15b5da: ${name} loads with the remaining TTLs`, LONG_TIMEOUT, async () => {
    await using cluster = await Playground.start({ apiVersion: "v1ttl", ports: {} });
    await using client = await connect(cluster, { apiVersion: "v1ttl" });
    await tikvOk("--pd", cluster.pdAddresses.join(), "load", fixture(name));
    await assertRawEntries(client);
  });
}

for (const name of ["dump.jsonl", ...EXPORT_EXTENSIONS.map((extension) => `export.${extension}`)]) {
  test(`f15b5da: ${name} restores every entry`, LONG_TIMEOUT, async () => {
    await using target = await startEmptyFixture({ ports: {} });
    const command = name.startsWith("dump") ? ["load", "--txn"] : ["txn", "import"];
    await tikvOk("--pd", target.cluster.pdAddresses.join(), ...command, fixture(name));
    assert.deepEqual(await (await target.client.snapshot()).scan({}).toArray(), FILE_ENTRIES);
  });
}
