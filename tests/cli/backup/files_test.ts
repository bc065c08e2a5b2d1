// SPDX-License-Identifier: Apache-2.0
// Corruption, copies and retention of a backup directory.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { appendFile, cp, mkdir, readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { readBackup } from "../../../cli/backup/catalog.ts";
import { verifyFiles } from "../../../cli/backup/files.ts";
import { filesOf } from "../../../cli/backup/manifest.ts";
import { isTail } from "../../../cli/backup/names.ts";
import {
  assertExit,
  flipBit,
  readManifest,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
} from "../../helpers/backup_fixture.ts";
import { temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";

async function tailIn(directory: string): Promise<string> {
  return (await readdir(directory)).find(isTail) ?? assert.fail();
}

const FIXTURES = fileURLToPath(new URL("../../compat/", import.meta.url));

test("a missing or corrupt file is reported before anything is written", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  for (const key of ["a/1", "a/2", "a/3"]) {
    await fixture.write({ [key]: "value" });
    assertExit(await fixture.backup(), 0);
  }
  const { snapshots, logs } = await readManifest(directory);
  const [part = "", log = "", last = "", tail = ""] = [snapshots[0]?.parts[0], ...logs].map((file) =>
    join(directory, file?.name ?? "")
  );
  const cases: [damage: () => Promise<void>, message: RegExp][] = [
    [() => rm(part), /snapshot-.* is missing/],
    [() => rm(log), /log-.* is missing/],
    [() => rm(last), /log-.* is missing/],
    [() => flipBit(part, 1), /snapshot-.* SHA-256 mismatch/],
    [() => flipBit(last, 1), /log-.* SHA-256 mismatch/],
    [() => truncate(last, 3), /log-.* is damaged/],
    [() => appendFile(log, "x"), /is damaged: it has/],
    [() => cp(log, last), /header does not match its name/],
  ];
  await cp(directory, `${directory}.intact`, { recursive: true });
  const repair = (): Promise<void> => cp(`${directory}.intact`, directory, { recursive: true });
  for (const [corrupt, message] of cases) {
    await corrupt();
    assertExit(await tikv("backup", "verify", directory), 1, message);
    assertExit(await fixture.restore("latest", "--to-prefix", "b/"), 2, message);
    assertExit(await fixture.backup(), 2, message);
    await repair();
  }
  assert.deepEqual(await stateOf(fixture.client, "b/"), []);

  // A torn write at the end of the tail file is not corruption, nor is a manifest with CRLF, a BOM or UTF-16.
  const manifestPath = join(directory, "manifest-4.json");
  const text = (await readFile(manifestPath, "utf8")).replaceAll("\n", "\r\n");
  const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");
  await appendFile(tail, "torn");
  for (const bytes of [utf16.toString("utf16le"), utf16, Buffer.from(utf16).swap16()]) {
    await writeFile(manifestPath, bytes);
    assertExit(await tikv("backup", "verify", directory), 0, /^(?![^]*warning)/);
  }

  // If the tail file is corrupt, the next backup run fetches its changes again.
  await flipBit(tail, 0.5);
  assertExit(
    await fixture.restore("latest", "--to-prefix", "b/"),
    2,
    /tail.* is damaged[^]*pass --until \d+/,
  );
  await fixture.write({ "a/4": "value" });
  assertExit(await fixture.backup(), 0, /fetching those changes again/);
  assertExit(await tikv("backup", "verify", directory), 0);

  await rm(log);
  assertExit(await tikv("backup", "status", directory), 1, /is missing/);
  assertExit(await fixture.backup("--snapshot"), 0);
  assertExit(await fixture.restore("latest", "--to-prefix", "c/"), 0, /^4 entries/);
});

test("a corrupt log file prevents restores only between its checkpoint and the next snapshot", async () => {
  await using fixture = await startBackupFixture();
  const { directory, client } = fixture;
  await using cli = await startCli([...fixture.connectArgs, "backup", directory, "--prefix", "a/"]);
  await untilRestorable(directory, await client.pd.timestamp(), cli);
  const firstTs = await fixture.write({ "a/1": "1" });
  await untilRestorable(directory, firstTs, cli);
  const secondTs = await fixture.write({ "a/2": "2" });
  await untilRestorable(directory, secondTs, cli);
  await cli.kill("SIGTERM");
  const { name, toTs } = (await readManifest(directory)).logs[0] ?? assert.fail();
  assertExit(await fixture.backup("--snapshot"), 0);
  await flipBit(join(directory, name), 1);
  assertExit(await fixture.restore(firstTs, "--to-prefix", "b/"), 0, /^1 entry restored/);
  assertExit(await fixture.restore(toTs, "--to-prefix", "c/"), 2, /is damaged[^]*pass --until \d+/);
  assertExit(await fixture.restore("latest", "--to-prefix", "c/"), 0, /^2 entries/);
  assertExit(await tikv("backup", "verify", directory), 1, /restorable: .*, and /);
});

test("a flipped bit in any byte of a segment is detected", async () => {
  await using file = await temporaryFiles();
  await cp(join(FIXTURES, "backup_2/backup"), file("backup"), { recursive: true });
  const backup = await readBackup(file("backup"));
  const log = backup.manifest.logs.find(({ entries }) => entries > 0) ?? assert.fail();
  const path = join(backup.directory, log.name);
  const intactBytes = await readFile(path);
  for (let position = 0; position < intactBytes.length; position++) {
    await writeFile(
      path,
      intactBytes.map((byte, index) => index === position ? byte ^ 1 << position % 8 : byte),
    );
    assert.equal((await verifyFiles(backup, [log])).size, 1, `byte ${position}`);
  }
});

test("a corrupt or missing manifest is rebuilt from the files", async () => {
  await using file = await temporaryFiles();
  const directory = file("backup");
  await cp(join(FIXTURES, "backup_2/backup"), directory, { recursive: true });
  await tikvOk("backup", "rebuild", directory);
  const path = join(directory, "manifest-4.json");
  const listing = await tikvOk("backup", "list", directory, "--json");
  for (
    const [corrupt, code] of [[() => flipBit(path, 0.5), 1], [() => writeFile(path, "null"), 1], [
      () => rm(path),
      0,
    ]] as const
  ) {
    await corrupt();
    assert.deepEqual(JSON.parse(await tikvOk("backup", "list", directory, "--json")), JSON.parse(listing));
    assertExit(
      await tikv("backup", "verify", directory),
      code,
      code === 0 ? /^(?![^]*warning)/ : /manifest-4.json.*backup rebuild/,
    );
    await tikvOk("backup", "rebuild", directory);
    assertExit(await tikv("backup", "verify", directory), 0, /^(?![^]*warning)/);
  }
});

test("format 1 files stay restorable after the upgraded manifest is lost", async () => {
  await using file = await temporaryFiles();
  const directory = file("backup");
  await cp(join(FIXTURES, "backup_1/backup"), directory, { recursive: true });
  const windows = await tikvOk("backup", "rebuild", directory);
  await rm(join(directory, "manifest-4.json"));
  assert.equal((await tikvOk("backup", "verify", directory)).split("\n").at(-1), windows);
  await tikvOk("backup", "prune", directory, "--retain", "0s");
  assertExit(await tikv("backup", "verify", directory), 0, /^3 of 3 files/);
});

test("a copy that mixes files from different runs is a valid older backup", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  const copies: string[] = [];
  for (const [index, args] of [[], [], ["--snapshot"]].entries()) {
    await fixture.write({ [`a/${index}`]: "1" });
    assertExit(await fixture.backup(...args), 0);
    await cp(directory, copies[index] = `${directory}.${index}`, { recursive: true });
  }
  const copy = `${directory}.copy`;
  for (const [index, baseCopy] of copies.entries()) {
    for (const manifest of copies) {
      for (const tail of copies) {
        await rm(copy, { recursive: true, force: true });
        await cp(baseCopy, copy, { recursive: true });
        await cp(join(manifest, "manifest-4.json"), join(copy, "manifest-4.json"));
        await rm(join(copy, await tailIn(copy)));
        await cp(join(tail, await tailIn(tail)), join(copy, await tailIn(tail)));
        await tikvOk("backup", "verify", copy);
        const out = await tikvOk(
          ...fixture.connectArgs,
          "restore",
          copy,
          "--until",
          "latest",
          "--to-prefix",
          "b/",
          "--replace",
        );
        assert.match(out, RegExp(`^${index + 1} ${index === 0 ? "entry" : "entries"} `));
      }
    }
  }
});

test("backup runs without new changes add no files and never modify sealed files", async () => {
  await using fixture = await startBackupFixture();
  const contents = async (): Promise<unknown> => {
    const names = (await readdir(fixture.directory)).filter((name) =>
      !isTail(name) && name !== "manifest-4.json"
    )
      .sort();
    return await Promise.all(
      names.map(async (name) => [name, await readFile(join(fixture.directory, name))]),
    );
  };
  assertExit(await fixture.backup(), 0);
  await fixture.write({ "a/1": "compressible ".repeat(10_000) });
  assertExit(await fixture.backup(), 0);
  const before = await contents();
  assertExit(await fixture.backup(), 0);
  const ts = await fixture.client.pd.timestamp();
  assertExit(await fixture.backup(), 0);
  assert.deepEqual(await contents(), before);
  assertExit(await fixture.restore(ts, "--to-prefix", "b/"), 0, /^1 entry restored/);
  assert.ok(filesOf(await readManifest(fixture.directory)).every(({ bytes }) => bytes < 2_000));
});

test("retention keeps the last intact snapshot, and frees space on a full disk", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  for (const key of ["a/1", "a/2", "a/3"]) {
    await fixture.write({ [key]: "value" });
    assertExit(await fixture.backup("--snapshot"), 0);
  }
  const [first, second, third] = (await readManifest(directory)).snapshots;
  await flipBit(join(directory, third?.parts[0]?.name ?? ""), 1);
  await using fullDiskRun = await startCli([
    ...fixture.connectArgs,
    "backup",
    directory,
    "--once",
    "--retain",
    "0s",
  ], {
    maxFileBlocks: 0,
  });
  assert.equal(await fullDiskRun.exited, 3, fullDiskRun.output);
  const names = await readdir(directory);
  assert.deepEqual([first, second].map((file) => names.includes(file?.parts[0]?.name ?? "")), [false, true]);
  assertExit(await tikv("backup", "prune", directory, "--retain", "0s"), 0, /the previous snapshot is kept/);
  assertExit(await fixture.restore("latest", "--to-prefix", "b/", "--skip-damaged"), 0, /^3 entries/);
  assertExit(await fixture.backup("--retain", "0s"), 0);
  assertExit(await tikv("backup", "verify", directory), 0);
  assert.equal((await readManifest(directory)).snapshots.length, 1);
});

test("a snapshot whose list of parts is lost or corrupt does not replace its predecessor", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  for (const key of ["a/1", "a/2"]) {
    await fixture.write({ [key]: "value" });
    assertExit(await fixture.backup("--snapshot"), 0);
  }
  const path = join(directory, (await readManifest(directory)).snapshots[1]?.name ?? "");
  for (const corrupt of [() => flipBit(path, 0.5), () => rm(path)]) {
    await corrupt();
    assertExit(
      await tikv("backup", "prune", directory, "--retain", "0s"),
      0,
      /the previous snapshot is kept/,
    );
    assertExit(await fixture.backup(), 2, /Pass --snapshot/);
  }
  await cp(directory, `${directory}.copy`, { recursive: true });
  assertExit(await tikv("backup", "verify", `${directory}.copy`), 0);
});

test("a running backup replaces a lost snapshot, and fails if its tail file is deleted", async () => {
  await using fixture = await startBackupFixture();
  const { directory } = fixture;
  await mkdir(directory);
  await using cli = await startCli([...fixture.connectArgs, "backup", directory, "--prefix", "a/"]);
  await untilRestorable(directory, await fixture.write({ "a/1": "1" }), cli);
  await rm(join(directory, (await readManifest(directory)).snapshots[0]?.parts[0]?.name ?? ""));
  assertExit(await tikv("backup", "list", directory), 0, /Nothing is restorable[^]*is missing/);
  await until(async () => (await readManifest(directory)).snapshots.length > 1, "a new snapshot", 120_000);
  await untilRestorable(directory, await fixture.write({ "a/2": "2" }), cli);
  await until(
    () => rm(join(directory, "live"), { recursive: true }).then(() => true, () => false),
    "the tail is deleted",
  );
  assert.equal(await cli.exited, 3);
  assert.match(cli.output, /live.* was deleted or modified/);
  assertExit(await tikv("backup", "status", directory), 1, /tail.* is missing or truncated/);
  assertExit(await fixture.backup(), 0);
  assertExit(await fixture.restore("latest", "--to-prefix", "b/"), 0, /^2 entries/);
});
