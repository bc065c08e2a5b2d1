// SPDX-License-Identifier: Apache-2.0
// `tikv backup` and `tikv restore` on the playground. See drill_test.ts for crashes under load.

import assert from "node:assert/strict";
import { mkdir, readdir, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test } from "node:test";
import { ChangeSorter } from "../../../cli/backup/restored_state.ts";
import { filesOf } from "../../../cli/backup/manifest.ts";
import { partName } from "../../../cli/backup/names.ts";
import { scanSegment } from "../../../cli/backup/segment_scan.ts";
import { parseUntil } from "../../../cli/backup/restore_point.ts";
import { formatTime } from "../../../cli/args/duration.ts";
import { codec, connect } from "../../../mod.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import {
  assertExit,
  readManifest,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
} from "../../helpers/backup_fixture.ts";
import { type CliResult, temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

function numberedEntries(prefix: string, count: number): Record<string, string> {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`${prefix}${1e5 + at}`, `v${at}`]));
}

test("restore requires an empty target unless --replace is passed", async () => {
  await using fixture = await startBackupFixture();
  const { client, write, restore } = fixture;
  await write({ "a/x/1": "1", "a/y/1": "1", "b": "outside" });
  assertExit(await fixture.backup(), 0, /restorable: /);
  const ts = await write({ "a/x/1": undefined, "a/x/2": "2" });
  await write({ "a/x/2": "mistake", "a/z": "mistake", "a/y/1": undefined });
  assertExit(await fixture.backup(), 0);
  const [stateAtTs, latestState] = [await stateOf(client, "a/", ts), await stateOf(client, "a/")];

  assertExit(await restore(ts), 2, /Nothing is written: the target range has data, such as a\/x\/2/);
  assertExit(await restore(ts, "--resume"), 2, /not a partial restore.*1 changed.*1 extra/);
  assertExit(await restore(ts, "--prefix", "b", "--replace"), 2, /the backup has prefix "a\/"/);
  assertExit(await restore(ts, "--to-prefix", "k".repeat(9_000)), 2, /Nothing is written: the key has/);
  assertExit(await restore(ts, "--prefix", "a/x/2", "--to-prefix", "", "--resume"), 2, /would be empty/);
  assertExit(await restore(ts, "--to-prefix", "", "--replace"), 2, /would delete all other keys/);
  assertExit(await restore("2001-01-01T00:00Z"), 2, /outside the backup, which covers/);
  assertExit(await restore("2999-01-01 00:00:00+01:00"), 2, /outside the backup/);
  assert.deepEqual(await stateOf(client, "a/"), latestState);

  assertExit(await restore(ts, "--prefix", "a/x/", "--to-prefix", "part/"), 0, /^1 entry restored/);
  assert.deepEqual(await stateOf(client, "part/"), ["2=32"]);
  await write({ "cut/x": "below the range" });
  assertExit(await restore(ts, "--start", "a/y", "--end", "a0", "--to-prefix", "cut/"), 0);
  assert.deepEqual((await stateOf(client, "cut/")).slice(1), ["y/1=31"]);
  assertExit(await restore(ts, "--replace", "--json"), 0, /"entries":2,"writes":3/);
  assert.deepEqual([await stateOf(client, "a/"), (await stateOf(client, "b")).length], [stateAtTs, 1]);

  // The times that `backup list` prints are inside the window.
  const [, from, to] = /^(\S+Z) +(\S+Z)/m.exec(await tikvOk("backup", "list", fixture.directory)) ?? [];
  assertExit(await restore(from, "--to-prefix", "from/"), 0);
  assertExit(await restore(to, "--to-prefix", "to/"), 0);
  assert.deepEqual([await stateOf(client, "from/"), await stateOf(client, "to/")], [
    ["x/1=31", "y/1=31"],
    latestState,
  ]);
});

test("--skip-damaged falls back to an older snapshot if newer ones are corrupt", async () => {
  await using fixture = await startBackupFixture();
  const { client, directory } = fixture;
  for (const key of ["a/1", "a/2", "a/3"]) {
    await fixture.write({ [key]: "value" });
    assertExit(await fixture.backup("--snapshot"), 0);
  }
  const { snapshots, logs } = await readManifest(directory);
  for (const { name } of snapshots.slice(1).flatMap(({ parts }) => parts)) {
    await truncate(join(directory, name), 1);
  }
  const restore = (...args: string[]): Promise<CliResult> =>
    fixture.restore("latest", "--to-prefix", "b/", ...args);
  assertExit(await restore(), 2, /is damaged[^]*Nothing is written; pass --skip-damaged/);
  assertExit(await restore("--skip-damaged"), 0, /^3 entries[^]*is damaged[^]*is damaged[^]*older snapshot/);
  assert.deepEqual(await stateOf(client, "b/"), await stateOf(client, "a/"));
  for (const { name } of logs.slice(0, -1)) await rm(join(directory, name));
  assertExit(
    await restore("--skip-damaged", "--replace"),
    2,
    /is missing[^]*Nothing is written; pass --until/,
  );
});

test("restoring a named keyspace's backup into the DEFAULT keyspace requires an explicit --keyspace", async () => {
  await using file = await temporaryFiles();
  await using cluster = await Playground.start({ apiVersion: 2, keyspaces: ["shop"], ports: {} });
  await using client = await connect(cluster, { keyspace: "DEFAULT", timeoutMs: 120_000 });
  await client.transaction((txn) => txn.put("live", "1"));
  const at = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000", "--api-version", "v2"];
  await tikvOk(...at, "backup", file("shop"), "--keyspace", "shop", "--once");
  const restore = [...at, "restore", file("shop"), "--until", "latest", "--replace"];
  assertExit(await tikv(...restore), 2, /is a backup of keyspace "shop": pass --keyspace/);
  assert.deepEqual(await stateOf(client, ""), ["live=31"]);
  await tikvOk(...restore, "--keyspace", "DEFAULT", "--allow-empty");
  assert.deepEqual(await stateOf(client, ""), []);
});

test("backup and restore warn of collection indexes outside the prefix, and reindex() rebuilds them", async () => {
  await using fixture = await startBackupFixture();
  const { client } = fixture;
  const users = defineCollection({
    prefix: "a/",
    key: codec.utf8,
    value: codec.utf8,
    unique: { byEmail: (email) => email },
  });
  await client.transaction((txn) => users.in(txn).insert("ada", "a@example.org"));
  assertExit(await fixture.backup(), 0, /warning: .*"index\/a\/".* not backed up/);
  await client.transaction(async (txn) => {
    await users.in(txn).delete("ada");
    await users.in(txn).insert("eve", "a@example.org");
  });
  assertExit(await fixture.restore("latest", "--replace"), 0, /warning: .*"index\/a\/".*reindex\(\)/);
  await users.reindex(client);
  assert.equal((await users.in(await client.snapshot()).byEmail.get("a@example.org"))?.key, "ada");
  assertExit(await fixture.restore("latest", "--to-prefix", "b/"), 0, /^(?![^]*warning)/);
  assertExit(
    await fixture.restore("latest", "--prefix", "a/ada", "--replace"),
    0,
    /warning: .*only part of prefix "a\/".*reindex\(\)/,
  );
});

test("a stopped backup's GC barrier protects its log; without the barrier, GC causes a gap that requires --snapshot", async () => {
  await using fixture = await startBackupFixture();
  const { client } = fixture;
  const runGc = async (): Promise<unknown> => client.gc(await client.pd.timestamp(), { waitMs: 0 });
  assertExit(await fixture.backup(), 0, /GC is held back/);
  const protectedTs = await fixture.write({ "a/1": "1" });
  await fixture.write({ "a/1": "2" });
  await runGc();
  assertExit(await fixture.backup("--hold-gc", "0s"), 0);
  assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  const collectedTs = await fixture.write({ "a/1": "3" });
  await fixture.write({ "a/1": "4" });
  await runGc();
  assertExit(await fixture.backup(), 2, /GC has passed the end of the log/);
  assertExit(await fixture.backup("--snapshot"), 0, /restorable: .*, and /);
  assertExit(await tikv("backup", "verify", fixture.directory), 0, /The log has a gap .*: GC had passed/);
  assertExit(await fixture.restore(collectedTs, "--to-prefix", "b/"), 2, /in a gap of the backup/);
  assertExit(await fixture.restore(protectedTs, "--to-prefix", "b/"), 0);
  assertExit(await fixture.restore("latest", "--to-prefix", "c/"), 0);
  assert.deepEqual([await stateOf(client, "b/"), await stateOf(client, "c/")], [["1=31"], ["1=34"]]);
});

test("a backup directory rejects another key range or a second process, and retention keeps unrelated files", async () => {
  await using fixture = await startBackupFixture();
  const { directory, connectArgs } = fixture;
  assertExit(await tikv(...connectArgs, "backup", directory), 3, /keys that begin with "r"/);
  assert.deepEqual(await readdir(directory), []);
  await mkdir(join(directory, "notes"));
  assertExit(await fixture.backup(), 2, /contains "notes" but no backup/);
  await rm(join(directory, "notes"), { recursive: true });
  const first = await fixture.write({ "a/1": "1" });
  const options = ["--prefix", "a/", "--snapshot-every", "1s", "--retain", "1s"];
  await using cli = await startCli([...connectArgs, "backup", directory, ...options]);
  await untilRestorable(directory, first, cli);
  await writeFile(join(directory, "notes"), "");
  assertExit(await fixture.backup(), 2, /in use by another tikv backup: process \d+/);
  const ts = await fixture.write({ "a/1": "2" });
  await until(
    async () => ((await readManifest(directory)).snapshots[0]?.ts ?? 0n) > ts,
    "retention",
    120_000,
  );
  assert.equal(await cli.kill("SIGTERM"), 143, cli.output);
  assertExit(
    await fixture.backup("--prefix", "b/"),
    2,
    /is a backup of prefix "a\/" in .*not of prefix "b\/"/,
  );
  assertExit(await tikv(...connectArgs, "backup", directory, "--once"), 0);
  const { snapshots, logs, checkpointTs } = await readManifest(directory);
  assert.deepEqual(
    (await readdir(directory)).sort(),
    [...filesOf({ snapshots, logs }).map(({ name }) => name), "manifest-4.json", "notes"].sort(),
  );
  assert.ok(logs.every(({ toTs }) => toTs > ts));
  assertExit(await fixture.restore(ts, "--to-prefix", "b/"), 2, /outside the backup/);
  assertExit(
    await fixture.restore(formatTime(checkpointTs - (1_000n << 18n)), "--to-prefix", "b/"),
    0,
    /^1 entry restored/,
  );
});

test("a snapshot and a restore resume after SIGKILL", async () => {
  await using fixture = await startBackupFixture();
  const { cluster, client, directory, connectArgs } = fixture;
  await fixture.write(numberedEntries("a/", 3_000));
  await cluster.split("a/102000");
  let rule = cluster.faults.add({ method: "KvScan", key: "a/102000" }, fault.dropRequest());
  const command = [...connectArgs, "backup", directory, "--prefix", "a/"];
  await using stoppedBackup = await startCli(command);
  await until(() => rule.hits > 0, "the snapshot hangs", 120_000);
  const { pendingTs = assert.fail() } = await readManifest(directory);
  const part = partName(pendingTs, 0);
  const unfinishedPath = join(directory, `.${part}.new`);
  await until(
    async () => (await scanSegment(directory, basename(unfinishedPath))).file.entries > 0,
    "a page is written",
    120_000,
  );
  await stoppedBackup.kill("SIGTERM");
  const savedName = (await readdir(directory)).find((name) => name.startsWith("snapshot-")) ?? assert.fail();
  const { file: savedFile } = await scanSegment(directory, savedName);
  assert.ok(savedFile.entries > 0);
  const { hits } = rule;
  await using killedBackup = await startCli(command);
  await until(() => rule.hits > hits, "the snapshot hangs again", 120_000);
  await killedBackup.kill();
  rule.remove();
  assertExit(await fixture.restore("latest"), 2, /no complete snapshot/);
  await fixture.write({ "a/100000": undefined });
  assertExit(await fixture.backup(), 0);
  assert.deepEqual((await readManifest(directory)).snapshots[0]?.parts[0], savedFile);

  rule = cluster.faults.add({ method: "KvPrewrite", skip: 1 }, fault.dropRequest());
  await using restore = await startCli([
    ...connectArgs,
    "restore",
    directory,
    "--until",
    `${pendingTs}`,
    "--to-prefix",
    "b/",
  ]);
  await until(async () => (await stateOf(client, "b/")).length > 0, "the restore hangs", 120_000);
  await restore.kill();
  rule.remove();
  assert.match(restore.output, new RegExp(`resume with --until ${pendingTs} --resume`));
  const missingCount = 3_000 - (await stateOf(client, "b/")).length;
  assert.ok(missingCount > 0);
  assertExit(
    await fixture.restore(pendingTs, "--to-prefix", "b/", "--resume", "--json"),
    0,
    RegExp(`"writes":${missingCount}`),
  );
  assert.deepEqual(await stateOf(client, "b/"), await stateOf(client, "a/", pendingTs));
});

test("--dry-run counts the differences and writes nothing", async () => {
  await using fixture = await startBackupFixture();
  await fixture.write({ "a/1": "1", "a/2": "2", "a/3": "3", "a/4": "4" });
  assertExit(await fixture.backup(), 0);
  await fixture.write({
    "a/1": undefined,
    "a/2": "other",
    "a/3": "other",
    "a/5": "5",
    "a/6": "6",
    "a/7": "7",
  });
  const before = await stateOf(fixture.client, "");
  assertExit(
    await fixture.restore("latest", "--dry-run", "--replace"),
    0,
    /1 would be added, 2 changed and 3 deleted\n\(no later snapshot.*$/,
  );
  assertExit(await fixture.restore("latest", "--dry-run"), 0, /needs --replace/);
  const { out } = await fixture.restore("latest", "--dry-run", "--to-prefix", "b/", "--json");
  assert.match(out, /"entries":4,"omitted":\[\],"added":4,"changed":0,"deleted":0/);
  assert.deepEqual(await stateOf(fixture.client, ""), before);
});

test("backup and restore reject a URL as the directory, and --replace rejects an empty --prefix, --start or --end", async () => {
  const at = ["--pd", await closedAddress()];
  for (const command of [[...at, "backup"], ["backup", "list"], [...at, "restore", "--until", "latest"]]) {
    assertExit(await tikv(...command, "s3://bucket/x"), 2, /is a URL.*rclone.*Off-site copies/);
  }
  for (const option of ["--prefix", "--start", "--end"]) {
    const result = await tikv(...at, "restore", "x", "--until", "latest", option, "", "--replace");
    assertExit(result, 2, /would replace all keys/);
  }
});

test("restore warns of indexes, expiry entries and queues created after the first backup run", async () => {
  await using fixture = await startBackupFixture();
  await using target = await startBackupFixture();
  await fixture.write({ "a/0": "0" });
  assertExit(await fixture.backup(), 0, /^(?![^]*warning)/);
  await fixture.write({ "a/1": "1", "index/a/1": "1", "expiry/a/1": "1", "queue/a/1": "1" });
  const allWarnings = /warning: .*"expiry\/a\/"[^]*warning: .*"index\/a\/"[^]*warning: .*"queue\/a\/"/;
  assertExit(await fixture.backup(), 0, /"index\/a\/" are not backed up/);
  await rm(join(fixture.directory, "manifest-4.json"));
  assertExit(
    await tikv(...target.connectArgs, "restore", fixture.directory, "--until", "latest"),
    0,
    allWarnings,
  );

  // The backup contains these keys, but they are outside the restored range.
  await tikvOk(...fixture.connectArgs, "backup", target.directory, "--end", "r", "--once");
  const restore = [...target.connectArgs, "restore", target.directory, "--until", "latest", "--replace"];
  assertExit(await tikv(...restore, "--prefix", "a/"), 0, allWarnings);
  assertExit(await tikv(...restore), 0, /^(?![^]*warning)/);
});

test("backup rejects a range with only raw data on API V2", async () => {
  await using file = await temporaryFiles();
  await using cluster = await Playground.start({ apiVersion: 2, ports: {} });
  const at = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000", "--api-version", "v2"];
  await tikvOk(...at, "put", "a/1", "raw");
  assertExit(await tikv(...at, "backup", file("backup"), "--prefix", "a/", "--once"), 2, /only raw data/);
  assert.deepEqual(await readdir(file("backup")), []);
});

test("--until requires a time zone and a valid date", () => {
  const noon = Date.UTC(2026, 0, 31, 12);
  for (
    const text of [
      "2026-01-31T12:00Z",
      "2026-01-31 13:00:00+01",
      "2026-01-31t06:30:00.000-0530",
      "2026-01-31T12:00:00,000000001+00:00",
    ]
  ) {
    assert.equal(parseUntil(text), noon, text);
  }
  for (const text of [undefined, "", "2026-01-31", "2026-01-31T12:00", "2026-02-30T12:00Z", "1769860800"]) {
    assert.throws(() => parseUntil(text), /a time with its zone/, text);
  }
});

test("ChangeSorter keeps the last entry of each key across several merge levels", async () => {
  const random = new SeededRandom(1);
  const sorter = new ChangeSorter(tmpdir(), 5_000);
  const expected = new Map<string, string>();
  for (let at = 0; at < 2_000; at++) {
    const key = String(Math.floor(random.next() * 700));
    expected.set(key, String(at));
    await sorter.add([{ key: utf8Encode(key), value: utf8Encode(String(at)) }]);
  }
  const entries = (await Array.fromAsync(sorter.sorted())).flat();
  sorter.close();
  assert.deepEqual(
    entries.map(({ key, value }) => [utf8Decode(key), utf8Decode(value)]),
    [...expected].sort(([a], [b]) => a < b ? -1 : 1),
  );
});
