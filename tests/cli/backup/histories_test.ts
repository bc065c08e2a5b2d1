// SPDX-License-Identifier: Apache-2.0
// Off-site copies that receive a fork, a second backup, or only part of an upload.

import assert from "node:assert/strict";
import { cp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { readHistories } from "../../../cli/backup/catalog.ts";
import { findChain } from "../../../cli/backup/windows.ts";
import { connect, type Timestamp } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import {
  assertExit,
  type BackupFixture,
  historyIds,
  readManifest,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
  upload,
} from "../../helpers/backup_fixture.ts";
import { type CliResult, temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

/** Starts the cluster in `dataDir`, commits `entries` under "a/", and runs a backup once. */
async function writeAndBackUp(
  [dataDir, directory]: [string, string],
  entries: Record<string, string>,
  ...flags: string[]
): Promise<CliResult & { ts: Timestamp }> {
  await using cluster = await Playground.start({ dataDir, dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  await client.transaction((txn) =>
    Object.entries(entries).forEach(([key, value]) => txn.put(`a/${key}`, value))
  );
  const result = await tikv(
    "--pd",
    cluster.pdAddresses.join(),
    "backup",
    directory,
    "--prefix",
    "a/",
    "--once",
    ...flags,
  );
  assertExit(result, 0);
  return { ...result, ts: (await readManifest(directory)).checkpointTs };
}

function restoreFrom(
  { connectArgs }: BackupFixture,
  directory: string,
  ...args: unknown[]
): Promise<CliResult> {
  return tikv(
    ...connectArgs,
    "restore",
    directory,
    "--to-prefix",
    "b/",
    "--replace",
    "--until",
    ...args.map(String),
  );
}

async function restored(fixture: BackupFixture, directory: string, ...args: unknown[]): Promise<string> {
  assertExit(await restoreFrom(fixture, directory, ...args), 0);
  return (await stateOf(fixture.client, "b/")).join(" ");
}

/** Uploads every subset of the changed files to a duplicate of `offsite`, and checks each result. */
async function forEachInterruption(
  [directory, offsite]: [string, string],
  check: (copy: string) => Promise<void>,
): Promise<void> {
  const known = await readdir(offsite);
  const names = (await readdir(directory)).filter((name) =>
    !known.includes(name) || name === "manifest-4.json"
  );
  for (let subset = 0; subset < 2 ** names.length; subset++) {
    const [copy, copied] = [`${offsite}.partial`, names.filter((_, index) => subset >> index & 1)];
    await upload(offsite, copy);
    await upload(directory, copy, (name) => copied.includes(name));
    await check(copy).catch((cause) => Promise.reject(new Error(`After copying ${copied}`, { cause })));
    await rm(copy, { recursive: true });
  }
}

for (const flags of [[], ["--snapshot"]]) {
  test(`after an image is put back, the off-site copy has two histories (${flags[0] ?? "log only"})`, async () => {
    await using file = await temporaryFiles();
    await using target = await startBackupFixture();
    const offsite = file("offsite");
    const shared = await writeAndBackUp([file("A"), file("a")], { a: "5", b: "5" });
    await cp(file("A"), file("B"), { recursive: true });
    await upload(file("a"), file("b"));
    const lost = await writeAndBackUp([file("A"), file("a")], { a: "2", c: "3" }, ...flags);
    await upload(file("a"), offsite);
    await writeAndBackUp([file("B"), file("b")], { a: "4", b: "6" });

    // No part of the upload hides the first history, or joins the second to its files.
    const lostNames = await readdir(file("a"));
    await forEachInterruption([file("b"), offsite], async (copy) => {
      const chains = (await readHistories(copy)).map(({ manifest }) => findChain(manifest, lost.ts));
      assert.ok(chains.some((chain) => chain?.logs.every(({ name }) => lostNames.includes(name))));
      for (const { manifest: { logs } } of await readHistories(copy)) {
        assert.ok(
          new Set(logs.filter(({ entries }) => entries > 0).map(({ name }) => lostNames.includes(name)))
            .size < 2,
        );
      }
    });
    await upload(file("b"), offsite);

    for (const command of ["verify", "status"]) {
      assertExit(await tikv("backup", command, offsite), 1, /has 2 histories/);
    }
    assertExit(
      await tikv("backup", "list", offsite),
      0,
      /--history \w+: forked after[^]*--history \w+: forked after/,
    );
    for (const until of ["latest", lost.ts]) {
      assertExit(await restoreFrom(target, offsite, until), 2, /pass --history/);
    }
    assertExit(await restoreFrom(target, offsite, "latest", "--history", "x"), 2, /has no history "x"/);
    const [newer = "", older = ""] = await historyIds(offsite);
    assert.equal(await restored(target, offsite, "latest", "--history", newer), "a=34 b=36");
    assert.equal(await restored(target, offsite, lost.ts, "--history", older), "a=32 b=35 c=33");
    const firstTs = (await readManifest(file("a"))).snapshots[0]?.ts;
    assert.ok(firstTs !== undefined && firstTs <= shared.ts);
    assert.equal(await restored(target, offsite, firstTs), "a=35 b=35");

    // The cluster has the newer history, so the older one must not be continued with its changes.
    assertExit(await tikv("backup", "prune", offsite, "--retain", "0s"), 2, /rebuild DIR --history/);
    assertExit(
      await tikv("backup", "rebuild", offsite, "--history", older),
      0,
      /moved \d+ files? .*set-aside/,
    );
    await tikvOk("backup", "verify", offsite);
    assertExit(await writeAndBackUp([file("B"), offsite], { d: "7" }), 0, /copy of another history/);
    assert.equal(await restored(target, offsite, "latest"), "a=34 b=36 d=37");
    assert.equal(await restored(target, offsite, lost.ts), "a=32 b=35 c=33");
  });
}

test("a backup started in place of a lost one is announced, and both stay restorable off-site", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, offsite] = [fixture, `${fixture.directory}.offsite`];
  await using cli = await startCli([...fixture.connectArgs, "backup", directory, "--prefix", "a/"]);
  await untilRestorable(directory, await fixture.client.pd.timestamp(), cli);
  const ts = await fixture.write({ "a/1": "1" });
  await untilRestorable(directory, ts, cli);
  await cli.kill();
  await upload(directory, offsite);
  await rm(directory, { recursive: true });
  await fixture.write({ "a/1": "2" });
  assertExit(
    await fixture.backup(),
    0,
    /starting a new backup[^]*warning: backup "tikv-backup-\w+" of this range/,
  );
  await upload(directory, offsite);

  assertExit(await restoreFrom(fixture, offsite, ts), 2, /has 2 histories[^]*backup of prefix "a\/"/);
  const { histories } = JSON.parse(await tikvOk("backup", "list", offsite, "--json"));
  assert.equal(await restored(fixture, offsite, "latest", "--history", histories[0].id), "1=32");
  assert.equal(await restored(fixture, offsite, ts, "--history", histories[1].id), "1=31");
  await tikvOk("backup", "verify", offsite, "--history", histories[1].id);
});

test("an interrupted upload keeps the changes that only the copy's tail had, and is no fork", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, offsite] = [fixture, `${fixture.directory}.offsite`];
  assertExit(await fixture.backup(), 0);
  await upload(directory, offsite);
  await using cli = await startCli([...fixture.connectArgs, "backup", directory]);
  const ts = await fixture.write({ "a/1": "1" });
  await untilRestorable(directory, ts, cli);
  await upload(directory, offsite);
  await untilRestorable(directory, await fixture.write({ "a/1": "2" }), cli);
  await cli.kill("SIGTERM");
  await fixture.write({ "a/1": "3" });
  assertExit(await fixture.backup("--snapshot"), 0);
  await forEachInterruption([directory, offsite], async (copy) => {
    assert.notEqual(findChain(await readManifest(copy), ts), undefined);
  });

  // A copy with a snapshot but without the logs before it can be continued.
  await upload(directory, offsite, (name) => name.startsWith("snapshot"));
  await fixture.write({ "a/1": "4" });
  assertExit(await tikv(...fixture.connectArgs, "backup", offsite, "--once"), 0);
  assert.deepEqual([await restored(fixture, offsite, ts), await restored(fixture, offsite, "latest")], [
    "1=31",
    "1=34",
  ]);
});

test("continuing an older copy logs changes again, which is no fork", async () => {
  await using fixture = await startBackupFixture();
  const [{ directory }, older] = [fixture, `${fixture.directory}.older`];
  assertExit(await fixture.backup(), 0);
  await upload(directory, older);
  const ts = await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup("--snapshot"), 0);
  await fixture.write({ "a/2": "2" });
  assertExit(await tikv(...fixture.connectArgs, "backup", older, "--once"), 0, /^(?![^]*warning)/);
  await upload(older, directory);
  await tikvOk("backup", "verify", directory);
  assert.deepEqual([await restored(fixture, directory, ts), await restored(fixture, directory, "latest")], [
    "1=31",
    "1=31 2=32",
  ]);
  assertExit(await fixture.backup("--snapshot", "--retain", "0s"), 0, /set-aside/);
  await tikvOk("backup", "verify", directory);
  assert.ok((await readdir(join(directory, "set-aside"))).some((name) => name.startsWith("snapshot")));
});
