// SPDX-License-Identifier: Apache-2.0
// `tikv backup` and `tikv restore` on the playground. backup_drill_test.ts has the crashes under load.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { appendFile, cp, mkdir, readdir, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ChangeSorter } from "../../cli/backup/change_sorter.ts";
import { readManifest, writeManifest } from "../../cli/backup/manifest.ts";
import { parseUntil } from "../../cli/backup/until.ts";
import { showMoment } from "../../cli/duration.ts";
import { readInfo } from "../../cli/export_info.ts";
import { type Client, codec, connect, type Timestamp } from "../../mod.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { startCli, stateOf, untilRestorable } from "../helpers/backup_world.ts";
import { type Ran, temporaryFiles, tikv, tikvOk } from "../helpers/command_line.ts";
import { until } from "../helpers/until.ts";

interface World extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  readonly at: readonly string[];
  readonly directory: string;
  /** Commits puts and deletes, and returns the commit timestamp. */
  write(entries: Record<string, string | undefined>): Promise<Timestamp>;
  backup(...args: string[]): Promise<Ran>;
  restore(until: unknown, ...args: string[]): Promise<Ran>;
}

async function world(): Promise<World> {
  const stack = new AsyncDisposableStack();
  const directory = stack.use(await temporaryFiles())("backup");
  const cluster = stack.use(await Playground.start({ mode: "txn", ports: {} }));
  const client = stack.use(await connect(cluster, { timeoutMs: 120_000 }));
  const at = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000"];
  return {
    cluster,
    client,
    at,
    directory,
    async write(entries): Promise<Timestamp> {
      const txn = await client.begin({ commit: "2pc" });
      for (const [key, value] of Object.entries(entries)) {
        if (value === undefined) txn.delete(key);
        else txn.put(key, value);
      }
      await txn.commit();
      return txn.commitTs ?? assert.fail();
    },
    backup: (...args) => tikv(...at, "backup", directory, "--prefix", "a/", "--once", ...args),
    restore: (until, ...args) => tikv(...at, "restore", directory, "--until", String(until), ...args),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

function assertRan({ code, out, err }: Ran, expected: number, message: RegExp = /(?:)/): void {
  assert.equal(code, expected, `${out}\n${err}`);
  assert.match(`${out}\n${err}`, message);
}

function numbered(prefix: string, count: number): Record<string, string> {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`${prefix}${1e5 + at}`, `v${at}`]));
}

test("restore writes only to an empty target, unless told", async () => {
  await using w = await world();
  const { client, write, restore } = w;
  await write({ "a/x/1": "1", "a/y/1": "1", "b": "outside" });
  assertRan(await w.backup(), 0, /restorable: /);
  const ts = await write({ "a/x/1": undefined, "a/x/2": "2" });
  await write({ "a/x/2": "mistake", "a/z": "mistake", "a/y/1": undefined });
  assertRan(await w.backup(), 0);
  const [good, bad] = [await stateOf(client, "a/", ts), await stateOf(client, "a/")];

  assertRan(await restore(ts), 2, /Nothing is written: the target range has data, such as a\/x\/2/);
  assertRan(await restore(ts, "--resume"), 2, /not a partial restore.*1 changed.*1 extra/);
  assertRan(await restore(ts, "--prefix", "b", "--replace"), 2, /the backup has prefix "a\/"/);
  assertRan(await restore(ts, "--to-prefix", "k".repeat(9_000)), 2, /Nothing is written: the key has/);
  assertRan(await restore(ts, "--prefix", "a/x/2", "--to-prefix", "", "--resume"), 2, /would be empty/);
  assertRan(await restore(ts, "--to-prefix", "", "--replace"), 2, /would delete all other keys/);
  assertRan(await restore("2001-01-01T00:00Z"), 2, /outside the backup, which covers/);
  assertRan(await restore("2999-01-01 00:00:00+01:00"), 2, /outside the backup/);
  assert.deepEqual(await stateOf(client, "a/"), bad);

  assertRan(await restore(ts, "--prefix", "a/x/", "--to-prefix", "part/"), 0, /^1 entries restored/);
  assert.deepEqual(await stateOf(client, "part/"), ["2=32"]);
  await write({ "cut/x": "below the range" });
  assertRan(await restore(ts, "--start", "a/y", "--end", "a0", "--to-prefix", "cut/"), 0);
  assert.deepEqual((await stateOf(client, "cut/")).slice(1), ["y/1=31"]);
  assertRan(await restore(ts, "--replace", "--json"), 0, /"entries":2,"writes":3/);
  assert.deepEqual([await stateOf(client, "a/"), (await stateOf(client, "b")).length], [good, 1]);

  // The times that `backup list` prints are inside the window.
  const [, from, to] = /^(\S+Z) +(\S+Z)/m.exec(await tikvOk("backup", "list", w.directory)) ?? [];
  assertRan(await restore(from, "--to-prefix", "from/"), 0);
  assertRan(await restore(to, "--to-prefix", "to/"), 0);
  assert.deepEqual([await stateOf(client, "from/"), await stateOf(client, "to/")], [
    ["x/1=31", "y/1=31"],
    bad,
  ]);
});

test("a gap, or a missing or damaged file, is reported before anything is written", async () => {
  await using w = await world();
  const { directory } = w;
  for (const key of ["a/1", "a/2", "a/3"]) {
    await w.write({ [key]: "value" });
    assertRan(await w.backup(), 0);
  }
  const manifest = await readManifest(directory);
  const [snapshot = "", log = "", last = ""] = [manifest.snapshots[0], ...manifest.logs.slice(-2)].map((
    file,
  ) => join(directory, file?.name ?? ""));
  const edit = async (path: string, from: string, to: string): Promise<void> =>
    writeFile(path, (await readFile(path, "latin1")).replaceAll(from, to), "latin1");
  const manifestPath = join(directory, "manifest.json");
  const cases: [damage: () => Promise<void>, message: RegExp][] = [
    [() => rm(snapshot), /snapshot-.* is missing/],
    [() => rm(log), /log-.* is missing/],
    [() => edit(snapshot, "value", "VALUE"), /snapshot-.* SHA-256 mismatch/],
    [() => edit(last, "value", "VALUE"), /log-.* SHA-256 mismatch/],
    [() => truncate(last, 3), /it has 3 bytes/],
    [() => appendFile(log, "x"), /is damaged: it has/],
    [() => edit(manifestPath, '"entries": 1', '"entries": 2'), /manifest.json" is damaged/],
    [() => writeFile(manifestPath, "null"), /manifest.json" is damaged/],
    [() => edit(manifestPath, '"tikvBackup": 1', '"tikvBackup": 2'), /format version 2/],
    [() => rm(manifestPath), /manifest.json/],
  ];
  await cp(directory, `${directory}.intact`, { recursive: true });
  const repair = (): Promise<void> => cp(`${directory}.intact`, directory, { recursive: true });
  for (const [damage, message] of cases) {
    await damage();
    const verified = await tikv("backup", "verify", directory);
    assertRan(verified, verified.out === "" ? 2 : 1, message);
    assertRan(await w.restore("latest", "--to-prefix", "b/"), 2, message);
    assertRan(await w.backup(), 2, message);
    await repair();
  }
  await writeManifest(directory, {
    ...manifest,
    logs: manifest.logs.filter(({ name }) => !log.endsWith(name)),
  });
  assertRan(await tikv("backup", "verify", directory), 1, /gap/);
  assertRan(await w.restore("latest", "--to-prefix", "b/"), 2, /gap/);
  assertRan(await w.backup(), 2, /gap/);
  assert.deepEqual(await stateOf(w.client, "b/"), []);

  // Neither a torn tail nor the line endings and encodings of Windows are damage.
  await repair();
  const utf16 = Buffer.from(`\ufeff${await readFile(manifestPath, "utf8")}`, "utf16le");
  for (const bytes of [utf16.toString("utf16le"), utf16, Buffer.from(utf16).swap16()]) {
    await writeFile(manifestPath, bytes);
    assertRan(await tikv("backup", "verify", directory), 0);
  }
  await repair();
  await appendFile(last, "torn");
  await edit(manifestPath, "\n", "\r\n");
  assertRan(await w.restore("latest", "--to-prefix", "b/"), 0, /^3 entries/);
  await w.write({ "a/4": "value" });
  assertRan(await w.backup(), 0);
  assertRan(await tikv("backup", "verify", directory), 0);

  for (const { name } of (await readManifest(directory)).logs) await rm(join(directory, name));
  assertRan(await w.backup("--snapshot"), 0);
  assertRan(await w.restore("latest", "--to-prefix", "c/"), 0, /^4 entries/);
});

test("--skip-damaged restores from an older snapshot what verify calls restorable", async () => {
  await using w = await world();
  const { client, directory } = w;
  for (const key of ["a/1", "a/2", "a/3"]) {
    await w.write({ [key]: "value" });
    assertRan(await w.backup("--snapshot"), 0);
  }
  const { snapshots, logs } = await readManifest(directory);
  for (const { name } of snapshots.slice(1)) await truncate(join(directory, name), 1);
  const restore = (...args: string[]): Promise<Ran> => w.restore("latest", "--to-prefix", "b/", ...args);
  assertRan(await restore(), 2, /is damaged[^]*Nothing is written; pass --skip-damaged/);
  assertRan(await restore("--skip-damaged"), 0, /^3 entries[^]*is damaged[^]*is damaged[^]*older snapshot/);
  assert.deepEqual(await stateOf(client, "b/"), await stateOf(client, "a/"));
  for (const { name } of logs) await rm(join(directory, name));
  assertRan(await restore("--skip-damaged", "--replace"), 2, /is missing[^]*Nothing is written$/);
});

test("the backup of a keyspace is not restored to DEFAULT unless that is named", async () => {
  await using file = await temporaryFiles();
  await using cluster = await Playground.start({ apiVersion: 2, keyspaces: ["shop"], ports: {} });
  await using client = await connect(cluster, { keyspace: "DEFAULT", timeoutMs: 120_000 });
  await client.transaction((txn) => txn.put("live", "1"));
  const at = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000", "--api-version", "v2"];
  await tikvOk(...at, "backup", file("shop"), "--keyspace", "shop", "--once");
  const restore = [...at, "restore", file("shop"), "--until", "latest", "--replace"];
  assertRan(await tikv(...restore), 2, /is a backup of keyspace "shop": pass --keyspace/);
  assert.deepEqual(await stateOf(client, ""), ["live=31"]);
  await tikvOk(...restore, "--keyspace", "DEFAULT");
  assert.deepEqual(await stateOf(client, ""), []);
});

test("the indexes of a collection are outside its prefix: both commands warn, and reindex() repairs them", async () => {
  await using w = await world();
  const { client } = w;
  const users = defineCollection({
    prefix: "a/",
    key: codec.utf8,
    value: codec.utf8,
    unique: { byEmail: (email) => email },
  });
  await client.transaction((txn) => users.in(txn).insert("ada", "a@example.org"));
  assertRan(await w.backup(), 0, /warning: .*"index\/a\/".* not backed up/);
  await client.transaction(async (txn) => {
    await users.in(txn).delete("ada");
    await users.in(txn).insert("eve", "a@example.org");
  });
  assertRan(await w.restore("latest", "--replace"), 0, /warning: .*"index\/a\/".*reindex\(\)/);
  await users.reindex(client);
  assert.equal((await users.in(await client.snapshot()).byEmail.get("a@example.org"))?.key, "ada");
  assertRan(await w.restore("latest", "--to-prefix", "b/"), 0, /^(?![^]*warning)/);
});

test("the barrier outlasts a stopped backup; without it the log has a gap, which needs --snapshot", async () => {
  await using w = await world();
  const { client } = w;
  const collect = async (): Promise<unknown> => client.gc(await client.pd.timestamp(), { waitMs: 0 });
  assertRan(await w.backup(), 0, /GC is held back/);
  const held = await w.write({ "a/1": "1" });
  await w.write({ "a/1": "2" });
  await collect();
  assertRan(await w.backup("--hold-gc", "0s"), 0);
  assert.deepEqual((await client.pd.gc.state()).barriers, []);
  const lost = await w.write({ "a/1": "3" });
  await w.write({ "a/1": "4" });
  await collect();
  assertRan(await w.backup(), 2, /GC has passed the end of the log/);
  assertRan(await w.backup("--snapshot"), 0, /restorable: .*, and /);
  assertRan(await tikv("backup", "verify", w.directory), 1, /The log has a gap/);
  assertRan(await w.restore(lost, "--to-prefix", "b/"), 2, /in a gap of the backup/);
  assertRan(await w.restore(held, "--to-prefix", "b/"), 0);
  assertRan(await w.restore("latest", "--to-prefix", "c/"), 0);
  assert.deepEqual([await stateOf(client, "b/"), await stateOf(client, "c/")], [["1=31"], ["1=34"]]);
});

test("a directory belongs to one range and one process, and retention deletes only its own files", async () => {
  await using w = await world();
  const { directory, at } = w;
  assertRan(await tikv(...at, "backup", directory), 3, /keys that begin with "r"/);
  assert.deepEqual(await readdir(directory), []);
  await mkdir(join(directory, "notes"));
  assertRan(await w.backup(), 2, /contains "notes" but no manifest.json/);
  await rm(join(directory, "notes"), { recursive: true });
  const first = await w.write({ "a/1": "1" });
  const options = ["--prefix", "a/", "--snapshot-every", "1s", "--retain", "1s"];
  await using cli = await startCli([...at, "backup", directory, ...options]);
  await untilRestorable(directory, first, cli);
  await writeFile(join(directory, "notes"), "");
  assertRan(await w.backup(), 2, /in use by another tikv backup: process \d+/);
  const ts = await w.write({ "a/1": "2" });
  await until(
    async () => ((await readManifest(directory)).snapshots[0]?.ts ?? 0n) > ts,
    "retention",
    120_000,
  );
  assert.equal(await cli.kill("SIGTERM"), 143, cli.output);
  assertRan(await w.backup("--prefix", "b/"), 2, /is a backup of prefix "a\/" in .*not of prefix "b\/"/);
  assertRan(await tikv(...at, "backup", directory, "--once"), 0);
  const { snapshots, logs, checkpointTs } = await readManifest(directory);
  assert.deepEqual(
    (await readdir(directory)).sort(),
    [...[...snapshots, ...logs].map(({ name }) => name), "manifest.json", "notes"].sort(),
  );
  assert.ok(logs.every(({ toTs }) => toTs > ts));
  assertRan(await w.restore(ts, "--to-prefix", "b/"), 2, /outside the backup/);
  assertRan(
    await w.restore(showMoment(checkpointTs - (1_000n << 18n)), "--to-prefix", "b/"),
    0,
    /^1 entries/,
  );
});

test("a snapshot and a restore resume after SIGKILL", async () => {
  await using w = await world();
  const { cluster, client, directory, at } = w;
  await w.write(numbered("a/", 3_000));
  await cluster.split("a/102000");
  let rule = cluster.faults.add({ method: "KvScan", key: "a/102000" }, fault.dropRequest());
  const command = [...at, "backup", directory, "--prefix", "a/"];
  await using stopped = await startCli(command);
  await until(() => rule.hits > 0, "the snapshot hangs", 120_000);
  const { pendingTs = assert.fail() } = await readManifest(directory);
  const snapshot = join(directory, `snapshot-${pendingTs}.tikv`);
  await until(async () => (await stat(snapshot)).size > 0, "a page is written", 120_000);
  await stopped.kill("SIGTERM");
  assert.ok(((await readInfo(snapshot))?.entries ?? 0) > 0);
  const { hits } = rule;
  await using killed = await startCli(command);
  await until(() => rule.hits > hits, "the snapshot hangs again", 120_000);
  await killed.kill();
  await appendFile(snapshot, "torn");
  rule.remove();
  assertRan(await w.restore("latest"), 2, /no complete snapshot/);
  await w.write({ "a/100000": undefined });
  assertRan(await w.backup(), 0, /^(?![^]*starting it again)/);

  rule = cluster.faults.add({ method: "KvPrewrite", skip: 1 }, fault.dropRequest());
  await using restore = await startCli([
    ...at,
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
  const missing = 3_000 - (await stateOf(client, "b/")).length;
  assert.ok(missing > 0);
  assertRan(
    await w.restore(pendingTs, "--to-prefix", "b/", "--resume", "--json"),
    0,
    RegExp(`"writes":${missing}`),
  );
  assert.deepEqual(await stateOf(client, "b/"), await stateOf(client, "a/", pendingTs));
});

test("the log misses a range deletion, until the next snapshot", async () => {
  await using w = await world();
  await w.write({ "a/1": "1", "a/2": "2" });
  assertRan(await w.backup(), 0);
  await w.client.ranges.delete({ prefix: "a/1" });
  assertRan(await w.backup(), 0);
  assertRan(await w.restore("latest", "--to-prefix", "b/"), 0, /^2 entries/);
  assertRan(await w.backup("--snapshot"), 0);
  assertRan(await w.restore("latest", "--to-prefix", "c/"), 0, /^1 entries/);
});

test("--until needs a time zone and a real date", () => {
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

test("the sorter keeps the last entry of each key through several merge levels", async () => {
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
