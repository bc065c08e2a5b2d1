// SPDX-License-Identifier: Apache-2.0
// What a plain copy, which adds and overwrites files, can and cannot do to an off-site directory.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cp, readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { readBackup } from "../../../cli/backup/catalog.ts";
import { BackupDirectory } from "../../../cli/backup/directory.ts";
import { findIntactChain, readEntries } from "../../../cli/backup/files.ts";
import { MIN_RECORDED_GAPS } from "../../../cli/backup/gaps.ts";
import { DirectoryLock } from "../../../cli/backup/lock.ts";
import { BackupLogWriter } from "../../../cli/backup/log_writer.ts";
import type { Gap } from "../../../cli/backup/manifest.ts";
import { isTail } from "../../../cli/backup/names.ts";
import { scanSegment } from "../../../cli/backup/segment_scan.ts";
import type { Timestamp } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import {
  assertExit,
  type BackupFixture,
  deleteRangeDirectly,
  fileNamesIn,
  historyIds,
  readManifest,
  startBackupFixture,
  startCli,
  untilRestorable,
  upload,
} from "../../helpers/backup_fixture.ts";
import { type CliResult, temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

const FIXTURES = fileURLToPath(new URL("../../compat/", import.meta.url));

function restoreFrom({ connectArgs }: BackupFixture, copy: string, ...args: unknown[]): Promise<CliResult> {
  const flags = ["--to-prefix", "b/", "--replace", "--until", ...args.map(String)];
  return tikv(...connectArgs, "restore", copy, ...flags);
}

/** Continues the log of a stopped backup without a cluster. */
async function openLog(directory: string): Promise<
  AsyncDisposable & { backup: BackupDirectory; log: BackupLogWriter; put(key: string): Promise<Timestamp> }
> {
  const lock = await DirectoryLock.acquire(directory, new AbortController().signal);
  const backup = new BackupDirectory(await readBackup(directory), lock);
  const log = new BackupLogWriter(backup);
  await log.rotate();
  return {
    backup,
    log,
    async put(key): Promise<Timestamp> {
      const ts = backup.manifest.checkpointTs + 10n as Timestamp;
      await log.append(ts, [{ key: utf8Encode(key), value: utf8Encode("1") }]);
      await log.checkpoint(ts);
      return ts;
    },
    [Symbol.asyncDispose]: () => log.close().finally(() => lock.release()),
  };
}

test("the image of a running backup does not shorten the off-site copy", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, image, offsite] = [fixture, `${fixture.directory}.image`, `${fixture.directory}.off`];
  await using cli = await startCli([...fixture.connectArgs, "backup", directory, "--prefix", "a/"]);
  await untilRestorable(directory, await fixture.client.pd.timestamp(), cli);
  await untilRestorable(directory, await fixture.write({ "a/1": "1" }), cli);
  await upload(directory, image);
  const ts = await fixture.write({ "a/2": "2" });
  await untilRestorable(directory, ts, cli);
  await cli.kill();
  await upload(directory, offsite);
  await upload(image, offsite);
  await tikvOk("backup", "verify", offsite);
  assertExit(await restoreFrom(fixture, offsite, ts), 0, /^2 entries/);

  await fixture.write({ "a/3": "3" });
  assertExit(await tikv(...fixture.connectArgs, "backup", image, "--once"), 0);
  await upload(image, offsite);
  assertExit(await restoreFrom(fixture, offsite, ts), 0, /^2 entries/);
  assertExit(await restoreFrom(fixture, offsite, "latest"), 0, /^3 entries/);
  await tikvOk("backup", "prune", offsite, "--retain", "1d");
  assert.equal((await fileNamesIn(offsite)).filter(isTail).length, 1);
});

test("a tail that was opened before it grew restores only what its name says", async () => {
  await using file = await temporaryFiles();
  const [directory, offsite] = [file("backup"), file("offsite")];
  await upload(join(FIXTURES, "backup_3/backup"), directory);
  await using writer = await openLog(directory);
  const tailName = (): string => writer.backup.manifest.logs.at(-1)?.name ?? assert.fail();
  const ts = await writer.put("a/1");
  await upload(directory, offsite);
  const [name, catalog] = [tailName(), await readBackup(directory)];
  await writer.put("a/2");
  await cp(join(directory, tailName()), join(offsite, name));
  assert.equal((await readManifest(offsite)).checkpointTs, ts);

  // A reader follows the tail to its new name, also once it is sealed.
  for (const step of [() => {}, () => writer.log.rotate()]) {
    await step();
    assert.equal((await Array.fromAsync(readEntries(catalog, catalog.manifest.logs.slice(-1)))).length, 1);
  }

  await truncate(join(offsite, name), (catalog.manifest.logs.at(-1)?.bytes ?? 0) - 1);
  assertExit(await tikv("backup", "verify", offsite), 1, /is damaged: it is truncated/);
  await upload(directory, offsite);
  await tikvOk("backup", "verify", offsite);
});

test("tails that continue one image differently are two histories", async () => {
  await using file = await temporaryFiles();
  const ends: Timestamp[] = [];
  for (const key of ["a/1", "a/2"]) {
    await upload(join(FIXTURES, "backup_3/backup"), file(key));
    await using writer = await openLog(file(key));
    for (const written of ["a/0", key]) {
      ends.push(await writer.put(written));
      await upload(file(key), file("offsite"));
    }
  }
  assert.equal(ends[1], ends[3]);
  assert.equal((await historyIds(file("offsite"))).length, 2);
});

test("a running backup keeps recent changes under a few names that outlive a checkpoint", async () => {
  await using file = await temporaryFiles();
  const directory = file("backup");
  await upload(join(FIXTURES, "backup_3/backup"), directory);
  let nowMs = 0;
  const { now } = performance;
  performance.now = () => nowMs;
  using _clock = { [Symbol.dispose]: () => void (performance.now = now) };
  await using writer = await openLog(directory);
  const [commits, listings]: [Timestamp[], string[][]] = [[], []];
  for (; nowMs < 400_000; nowMs += 10_000) {
    commits.push(await writer.put(`a/${nowMs}`));
    const names = (await readdir(directory)).filter((name) => name.startsWith("tail"));
    assert.ok(names.length <= 4, names.join());
    assert.ok(names.includes(listings.at(-6)?.toSorted().at(-1) ?? names[0] ?? ""));
    listings.push(names);
    await upload(directory, file("offsite"), (name) => !/^(?:live|manifest)/.test(name));
    assert.ok((await readManifest(file("offsite"))).checkpointTs >= (commits.at(-4) ?? 0n));
  }
});

test("a copy in format 1 stays restorable when a new backup is copied over it", async () => {
  await using fixture = await startBackupFixture();
  const offsite = `${fixture.directory}.offsite`;
  await upload(join(FIXTURES, "backup_1/backup"), offsite);
  const listing = await tikvOk("backup", "verify", offsite);
  const [id = ""] = await historyIds(offsite);
  await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup(), 0);
  await upload(fixture.directory, offsite);
  assert.equal(await tikvOk("backup", "verify", offsite, "--history", id), listing);

  // Nor does another upgraded backup replace its saved manifest.
  for (const source of ["backup_1/backup", "f15b5da/data/backup"]) {
    await rm(fixture.directory, { recursive: true });
    await upload(join(FIXTURES, source), fixture.directory);
    await tikvOk("backup", "rebuild", fixture.directory);
    await upload(fixture.directory, offsite);
  }
  await rm(join(offsite, "manifest.json"));
  assert.equal((await historyIds(offsite)).length, 3);
  assert.equal(await tikvOk("backup", "verify", offsite, "--history", id), listing);
  await tikvOk("backup", "rebuild", offsite, "--history", id);
  assert.equal(await tikvOk("backup", "verify", offsite), listing);
  assert.equal((await historyIds(join(offsite, "set-aside"))).length >= 2, true);
});

test("an image in format 1 does not shorten the copy of its upgraded files", async () => {
  await using file = await temporaryFiles();
  for (const name of ["backup", "image"]) await upload(join(FIXTURES, "backup_1/backup"), file(name));
  for (const name of await fileNamesIn(file("image"))) {
    if (name.includes(".tikv")) await truncate(join(file("image"), name), 1);
  }
  await tikvOk("backup", "rebuild", file("backup"));
  for (const name of ["backup", "image"]) await upload(file(name), file("offsite"));
  assert.equal(
    await tikvOk("backup", "verify", file("offsite")),
    await tikvOk("backup", "verify", file("backup")),
  );
});

test("an upload that is interrupted after an upgrade keeps the shorter log of a copy in format 1", async () => {
  await using file = await temporaryFiles();
  for (const name of ["backup", "old"]) await upload(join(FIXTURES, "backup_1/backup"), file(name));
  await tikvOk("backup", "rebuild", file("backup"));
  // The manifest was copied before the second log had changes, and that log just after.
  const sha256Of = (text: string): string => createHash("sha256").update(text).digest("hex");
  const { sha256: _, ...manifest } = JSON.parse(await readFile(file("old/manifest.json"), "utf8"));
  const [first, second, third] = manifest.logs;
  const toTs = BigInt(second.fromTs) + 1n;
  const older = {
    ...manifest,
    checkpointTs: `${toTs}`,
    snapshots: manifest.snapshots.slice(0, 1),
    logs: [first, { ...second, bytes: 0, entries: 0, sha256: sha256Of(""), toTs: `${toTs}` }],
  };
  const sha256 = sha256Of(JSON.stringify(older));
  await writeFile(file("old/manifest.json"), JSON.stringify({ ...older, sha256 }));
  await truncate(file(`old/${second.name}`), 1);
  for (const { name } of [third, manifest.snapshots[1]]) await rm(file(`old/${name}`));

  const names = await fileNamesIn(file("backup"));
  for (let subset = 0; subset < 2 ** names.length; subset++) {
    await upload(file("old"), file("offsite"));
    await upload(file("backup"), file("offsite"), (name) => (subset >> names.indexOf(name) & 1) === 1);
    const { signal } = new AbortController();
    const { chain } = await findIntactChain(await readBackup(file("offsite")), toTs as Timestamp, { signal });
    assert.notEqual(chain, undefined, (await fileNamesIn(file("offsite"))).join());
    await rm(file("offsite"), { recursive: true });
  }
});

test("any one file that was written after a loss was detected makes a copy refuse the lost time", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, offsite, copy] = [fixture, `${fixture.directory}.off`, `${fixture.directory}.copy`];
  await fixture.write({ "a/gone": "1" });
  assertExit(await fixture.backup(), 0);
  assertExit(await fixture.backup("--snapshot"), 0);
  const confirmedTs = (await readManifest(directory)).snapshots.at(-1)?.ts;
  await deleteRangeDirectly(fixture.client, "a/gone");
  const ts = await fixture.write({ "a/keep": "2" });
  assertExit(await fixture.backup(), 0);
  await upload(directory, offsite);
  assertExit(await restoreFrom(fixture, offsite, ts), 0, RegExp(`last confirmed is --until ${confirmedTs}`));

  assertExit(await fixture.backup("--snapshot"), 0, /a snapshot differed/);
  const detectedTs = (await readManifest(directory)).gaps[0]?.toTs ?? assert.fail();
  for (let count = 0; count < 3; count++) assertExit(await fixture.backup("--snapshot"), 0);
  const names = (await fileNamesIn(directory)).filter((name) =>
    BigInt(/\d{9,}/.exec(name)?.[0] ?? 0) > detectedTs
  );
  assert.ok(names.length >= 12);
  for (const name of names) {
    await upload(offsite, copy);
    await cp(join(directory, name), join(copy, name));
    assertExit(await restoreFrom(fixture, copy, ts), 2, /is in a gap[^]*a snapshot differed/);
    await rm(copy, { recursive: true });
  }
});

test("a gap in an idle log is not lost to an older copy of its tail or manifest", async () => {
  await using file = await temporaryFiles();
  const [directory, image] = [file("backup"), file("image")];
  await upload(join(FIXTURES, "backup_3/backup"), directory);
  await using writer = await openLog(directory);
  const toTs = writer.backup.manifest.checkpointTs + 10n as Timestamp;
  await writer.log.checkpoint(toTs);
  await upload(directory, image);
  // The order of the tails' names depends on their content.
  for (let attempt = 0; attempt < 8; attempt++) {
    const gap: Gap = { cause: "late-commit", fromTs: toTs - 2n as Timestamp, toTs, detail: `${attempt}` };
    await writer.backup.save({ gaps: [gap] });
    await writer.log.rewind();
    await upload(directory, file(`${attempt}`), (name) => !name.startsWith("live"));
    await upload(image, file(`${attempt}`));
    assert.equal((await readManifest(file(`${attempt}`))).gaps.at(-1)?.cause, "late-commit");
    await rm(join(directory, (await readdir(directory)).find(isTail) ?? ""));
  }
});

test("a copy refuses unconfirmed times before a hole whose gap records the later files do not repeat", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, offsite] = [fixture, `${fixture.directory}.offsite`];
  assertExit(await fixture.backup(), 0);
  const ts = await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup(), 0);
  await upload(directory, offsite);
  assertExit(await fixture.backup(), 0);
  {
    await using writer = await openLog(directory);
    const fromTs = await writer.put("a/2");
    const gaps = Array.from({ length: 40 }, (_, index): Gap => (
      { cause: "gc", fromTs: fromTs - BigInt(index) as Timestamp, toTs: fromTs }
    ));
    await writer.backup.save({ gaps });
  }
  for (let count = 0; count < 3; count++) assertExit(await fixture.backup("--snapshot"), 0);
  const { name = "" } = (await readManifest(directory)).logs.at(-1) ?? {};
  assert.equal((await scanSegment(directory, name)).header?.gaps.length, MIN_RECORDED_GAPS);
  await upload(directory, offsite, (file) => file === name);
  assertExit(await restoreFrom(fixture, offsite, ts), 2, /is in a gap[^]*files that could record a loss/);
  await upload(directory, offsite);
  assertExit(await restoreFrom(fixture, offsite, ts), 0, /^1 entry/);
});
