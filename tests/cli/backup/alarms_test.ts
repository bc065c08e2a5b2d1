// SPDX-License-Identifier: Apache-2.0
// What the operator is told: gaps, empty backups, clocks, and what a command deletes.

import assert from "node:assert/strict";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { formatTime } from "../../../cli/args/duration.ts";
import { timestampOf } from "../../../mod.ts";
import {
  assertExit,
  deleteRangeDirectly,
  jumpingClock,
  readManifest,
  startBackupFixture,
  stateOf,
} from "../../helpers/backup_fixture.ts";
import { tikv, tikvOk } from "../../helpers/command_line.ts";

const HOUR_MS = 3_600_000;

test("status fails after a detected loss, even when retention has deleted that time", async () => {
  await using fixture = await startBackupFixture();
  const status = ["backup", "status", fixture.directory];
  await fixture.write({ "a/gone": "1", "a/kept": "1" });
  assertExit(await fixture.backup(), 0);
  assertExit(await tikv(...status), 0, /2 entries in the latest snapshot, 0 changes since/);
  await deleteRangeDirectly(fixture.client, "a/gone");
  assertExit(await fixture.backup("--snapshot", "--retain", "0s"), 0);
  assertExit(await fixture.backup(), 0);
  assertExit(await tikv(...status), 1, /a snapshot differed.*1 missing/);
  const { isHealthy, problems, gaps } = JSON.parse((await tikv(...status, "--json")).out);
  assert.deepEqual([isHealthy, problems.length, gaps], [false, 1, problems]);
  assertExit(await tikv(...status, "--gap-alarm", "0s"), 0);
});

test("status fails on a lost file that a later snapshot does not need, until a rebuild", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  assertExit(await fixture.backup(), 0);
  await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup("--snapshot"), 0);
  await rm(join(directory, (await readManifest(directory)).logs[0]?.name ?? assert.fail()));
  assertExit(await fixture.backup(), 0);
  assertExit(await tikv("backup", "status", directory), 1, /log-.* is missing\n.*tikv backup rebuild/);
  await tikvOk("backup", "rebuild", directory);
  assertExit(await tikv("backup", "status", directory), 0);
});

test("an empty backup is flagged, and replacing data with it needs --allow-empty", async () => {
  await using fixture = await startBackupFixture();
  const warning = /warning: the backup is empty: prefix "a\/"/;
  assertExit(await fixture.backup(), 0, warning);
  for (const command of ["list", "verify"]) {
    assertExit(await tikv("backup", command, fixture.directory), 0, warning);
  }
  const status = ["backup", "status", fixture.directory];
  assertExit(await tikv(...status), 1, /The backup is empty: prefix "a\/".*--allow-empty/);
  assertExit(
    await tikv(...status, "--allow-empty", "--json"),
    0,
    /^(?![^]*warning).*"entries":0,"changes":0,"isEmpty":true/,
  );
  assertExit(await fixture.restore("latest", "--replace"), 0);
  await fixture.write({ "a/1": "1", "a/2": "2" });
  assertExit(await fixture.restore("latest", "--replace"), 2, /is empty at this time; pass --allow-empty/);
  assert.equal((await stateOf(fixture.client, "a/")).length, 2);
  assertExit(
    await fixture.restore("latest", "--replace", "--allow-empty"),
    0,
    /0 added, 0 changed and 2 deleted/,
  );
  assertExit(await fixture.backup(), 0, /^(?![^]*warning)[^]*4 changes since/);
});

test("retention deletes only what is old by both clocks, and prune reports it", async () => {
  const clock = jumpingClock();
  await using fixture = await startBackupFixture({ clock });
  const { directory, connectArgs } = fixture;
  const prune = ["backup", "prune", directory, "--retain", "1h"];
  const pruneLater = async (...flags: string[]): Promise<string> => {
    const { now } = Date;
    Date.now = () => now() + 2 * HOUR_MS;
    return await tikvOk(...prune, ...flags).finally(() => Date.now = now);
  };
  await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup(), 0);
  assertExit(await fixture.backup("--snapshot"), 0);
  assert.match(await pruneLater(), /^deleted 0 files/);

  clock.offsetMs = 2 * HOUR_MS;
  assertExit(await fixture.backup("--retain", "1h"), 0);
  assert.match(await tikvOk(...prune), /^deleted 0 files/);
  assert.equal((await readManifest(directory)).snapshots.length, 2);
  assertExit(
    await tikv("backup", "status", directory, "--max-lag", "1s"),
    1,
    /checkpoint is [\d.]+ h in the future/,
  );
  assertExit(await tikv(...connectArgs, "doctor", "--txn"), 0, /WARN +PD's clock .* ahead/);

  const names = await readdir(directory);
  assert.match(await pruneLater("--dry-run"), /^dry run: would delete 3 files, .* with 1 snapshot/);
  assert.deepEqual(await readdir(directory), names);
  const { deleted } = JSON.parse(await pruneLater("--json"));
  assert.deepEqual([...deleted, ...await readdir(directory)].sort(), names.sort());
  assert.equal(deleted.length, 3);
});

test("a restore to a wall-clock time reports the commits that PD's clock steps may include", async () => {
  await using fixture = await startBackupFixture({ tsoStepMs: 50 });
  await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup(), 0);
  // The time that an application could have noted just before a commit with this timestamp.
  const badTs = await fixture.write({ "a/1": "2" });
  const [noted, later] = [badTs + timestampOf(36), badTs + timestampOf(150)];
  while ((await readManifest(fixture.directory)).checkpointTs < later + timestampOf(1)) {
    assertExit(await fixture.backup(), 0);
  }
  const flags = ["--to-prefix", "b/", "--replace"];
  const result = await fixture.restore(formatTime(noted), ...flags, "--json");
  assertExit(result, 0, RegExp(`warning: 1 commit in the last 100 ms .* --until ${badTs - 1n} `));
  const { margin } = JSON.parse(result.out);
  assertExit(await fixture.restore(margin.excludingTs, ...flags), 0, /^(?![^]*warning)/);
  assert.deepEqual(await stateOf(fixture.client, "b/"), ["1=31"]);
  assertExit(await fixture.restore(formatTime(later), ...flags), 0, /^(?![^]*warning)/);
});
