// SPDX-License-Identifier: Apache-2.0
// Trouble that must not stop a backup or a restore.

import assert from "node:assert/strict";
import { mkdir, rm } from "node:fs/promises";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import {
  assertExit,
  readManifest,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
} from "../../helpers/backup_fixture.ts";
import { tikv } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";

test("an unrelated unavailable region stops no backup, restore or feed, and hides no raw data", async () => {
  await using fixture = await startBackupFixture();
  const { cluster, connectArgs } = fixture;
  await fixture.write({ "a/1": "1", "0": "0" });
  for (const key of ["a", "c", "u"]) await cluster.split(key);
  for (const key of ["0", "tikv-doctor/probe"]) {
    const { id: regionId } = await fixture.client.pd.region(key) ?? assert.fail();
    cluster.faults.add({ regionId }, fault.regionError({ FlashbackInProgress: { regionId } }));
  }
  const warning = /warning: could not check for data of the other mode: .*flashbackInProgress/;
  assertExit(await fixture.backup(), 0, warning);
  assertExit(await fixture.restore("latest", "--to-prefix", "b/"), 0, /^1 entry restored/);
  assertExit(
    await tikv(...connectArgs, "changes", "--prefix", "a/", "--since", "1m", "--limit", "1"),
    0,
    warning,
  );
  assertExit(await tikv(...connectArgs, "doctor", "--txn"), 3, /flashback .* ranges.cancelFlashback\(\)/);

  await using raw = await connect(cluster, { dataMode: "raw" });
  await raw.raw.put("visits", "1");
  assertExit(await fixture.backup(), 2, /has raw data, such as the key "visits"/);
});

test("a resumed backup holds back GC while it catches up, after its barrier has expired", async () => {
  await using fixture = await startBackupFixture();
  const { client, cluster } = fixture;
  assertExit(await fixture.backup(), 0);
  const ts = await fixture.write({ "a/1": "1" });
  await fixture.write({ "a/1": "2" });
  const rule = cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus());
  const run = fixture.backup("--hold-gc", "0s");
  await until(() => rule.hits > 0, "the feed is opened", 120_000);
  await client.pd.safePoints.deleteBarrier((await readManifest(fixture.directory)).barrier);
  await client.gc(await client.pd.timestamp(), { waitMs: 0 });
  rule.remove();
  assertExit(await run, 0);
  assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  assertExit(await fixture.restore(ts, "--to-prefix", "b/"), 0);
  assert.deepEqual(await stateOf(client, "b/"), ["1=31"]);
});

test("a full temporary directory leaves a snapshot unconfirmed, and the log continues", async () => {
  await using fixture = await startBackupFixture();
  const { directory, connectArgs } = fixture;
  assertExit(await fixture.backup(), 0);
  // These values compress well in the backup, but the sorts write them in full.
  for (let at = 0; at < 26; at++) await fixture.write({ [`a/${at}`]: "v".repeat(1 << 20) });
  assertExit(await fixture.backup(), 0);
  await mkdir(`${directory}.tmp`);
  const options = { maxFileBlocks: 4_000, env: { TMPDIR: `${directory}.tmp` } };
  await using cli = await startCli([...connectArgs, "backup", directory, "--once", "--snapshot"], options);
  assert.equal(await cli.exited, 0, cli.output);
  assert.match(cli.output, /warning: could not sort the log in TMPDIR .* stays unconfirmed/);
  const { snapshots } = await readManifest(directory);
  assert.deepEqual(snapshots.map(({ entries, isConfirmed }) => [entries, isConfirmed]), [[0, false], [
    26,
    false,
  ]]);
  assertExit(await tikv("backup", "status", directory), 1, /could not be compared with the log.*TMPDIR/);
  assertExit(await fixture.backup("--snapshot"), 0);
  assertExit(await tikv("backup", "status", directory), 0);
});

test("a feed that cannot spill to the temporary directory uses the backup directory", async () => {
  await using fixture = await startBackupFixture();
  const { directory, connectArgs, client } = fixture;
  const env = { TMPDIR: `${directory}.tmp` };
  await mkdir(env.TMPDIR);
  await using cli = await startCli([...connectArgs, "backup", directory, "--prefix", "a/"], { env });
  for (const key of ["a/x", "a/y"]) {
    await untilRestorable(directory, await fixture.write({ [key]: "1" }), cli);
  }
  await rm(env.TMPDIR, { recursive: true });
  const values = Array.from({ length: 12 }, (_, at) => [`a/${at}`, "v".repeat(1 << 20)]);
  await untilRestorable(directory, await fixture.write(Object.fromEntries(values)), cli);
  assert.match(cli.output, /could not sort the log in TMPDIR .* using the backup directory instead/);
  assertExit(await fixture.restore("latest", "--to-prefix", "b/"), 0, /^14 entries restored/);
  assert.equal(await (await client.snapshot()).count({ prefix: "b/" }), 14);
});

test("a restore waits through an outage and lost responses, and counts each key once", async () => {
  await using fixture = await startBackupFixture();
  const { cluster, directory } = fixture;
  await fixture.write({ "a/1": "1", "a/2": "2", "b/2": "other", "b/3": "extra" });
  assertExit(await fixture.backup(), 0);
  const rule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
  await using cli = await startCli([
    ...["--pd", cluster.pdAddresses.join(), "--timeout-ms", "3000", "restore", directory],
    ...["--until", "latest", "--to-prefix", "b/", "--replace"],
  ]);
  await until(
    () => !cli.isRunning || /the restore is stalled/.test(cli.output),
    "the restore waits",
    120_000,
  );
  rule.remove();
  assert.equal(await cli.exited, 0, cli.output);
  assert.match(cli.output, /is stalled[^]*1 added, 1 changed and 1 deleted/);
  assert.deepEqual(await stateOf(fixture.client, "b/"), ["1=31", "2=32"]);
});
