// SPDX-License-Identifier: Apache-2.0
// Events in the source cluster that leave a gap in the log, and the GC barrier of a stalled backup.

import assert from "node:assert/strict";
import { cp, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { formatTime } from "../../../cli/args/duration.ts";
import { connect, type Timestamp } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import {
  assertExit,
  type BackupFixture,
  delayedCommit,
  deleteRangeDirectly,
  flipBit,
  readManifest,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
} from "../../helpers/backup_fixture.ts";
import { temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";

async function restoreAndRead(
  fixture: BackupFixture,
  ts: Timestamp | "latest",
  ...args: string[]
): Promise<string[]> {
  assertExit(await fixture.restore(ts, "--to-prefix", "b/", "--replace", "--allow-empty", ...args), 0);
  return await stateOf(fixture.client, "b/");
}

async function assertGap(fixture: BackupFixture, ts: Timestamp, cause: RegExp): Promise<void> {
  assertExit(await fixture.restore(ts, "--to-prefix", "gap/"), 2, RegExp(`is in a gap[^]*${cause.source}`));
  for (const command of ["list", "verify"]) {
    assertExit(await tikv("backup", command, fixture.directory), 0, cause);
  }
}

for (const version of [undefined, "8.5"] as const) {
  test(`a range deletion is rejected until a stopped backup has logged the range's commits on PD ${version ?? 9}`, async () => {
    await using fixture = await startBackupFixture({ version });
    await fixture.write({ "a/x/1": "1", "a/x/2": "1", "a/y": "1" });
    assertExit(await fixture.backup(), 0);
    const ts = await fixture.write({ "a/x/1": "2", "a/x/2": undefined, "a/y": "2" });
    const before = await stateOf(fixture.client, "a/");
    const { ranges } = fixture.client;
    await Promise.all(
      [ranges.delete({ prefix: "a/x/" }), ranges.unsafeDestroy({ prefix: "a/x/" })].map((deletion) =>
        assert.rejects(deletion, { kind: "misuse", message: /has not logged/ })
      ),
    );
    await ranges.delete({ prefix: "other/" });
    assertExit(await fixture.backup(), 0);

    // Commits outside the deleted range do not block the deletion even if they are not logged yet, and stay
    // restorable.
    const lastTs = await fixture.write({ "a/z": "3" });
    await ranges.delete({ prefix: "a/x/" });
    const gapTs = await fixture.client.pd.timestamp();
    assertExit(await fixture.backup(), 0, /a range deletion/);
    assert.deepEqual(await restoreAndRead(fixture, ts), before);
    assert.deepEqual(await restoreAndRead(fixture, lastTs), [...before, "z=33"]);
    assert.deepEqual(await restoreAndRead(fixture, "latest"), ["y=32", "z=33"]);
    await assertGap(fixture, gapTs, /a range deletion bypassed it \(prefix "a\/x\/"\)/);
  });
}

test("a range deletion waits for a running backup, and ignoreBackups records a gap", async () => {
  await using fixture = await startBackupFixture();
  await using cli = await startCli([...fixture.connectArgs, "backup", fixture.directory, "--prefix", "a/"]);
  await untilRestorable(fixture.directory, await fixture.client.pd.timestamp(), cli);
  const ts = await fixture.write({ "a/x": "1" });
  await fixture.client.ranges.unsafeDestroy({ prefix: "a/x" });
  await untilRestorable(fixture.directory, await fixture.client.pd.timestamp(), cli);
  await cli.kill("SIGTERM");
  assert.deepEqual([await restoreAndRead(fixture, ts), await restoreAndRead(fixture, "latest")], [
    ["x=31"],
    [],
  ]);

  const erasedTs = await fixture.write({ "a/x": "2", "a/y": "2" });
  await fixture.client.ranges.delete({ prefix: "a/x" }, { ignoreBackups: true });
  assertExit(await fixture.backup(), 0);
  await assertGap(fixture, erasedTs, /a range deletion/);
  assert.deepEqual(await restoreAndRead(fixture, erasedTs - 1n as Timestamp), []);
});

test("a snapshot that differs from the replayed log creates a gap, even without the manifest", async () => {
  await using fixture = await startBackupFixture();
  await fixture.write({ "a/gone": "1" });
  assertExit(await fixture.backup(), 0);
  const ts = await fixture.write({ "a/keep": "2" });
  await deleteRangeDirectly(fixture.client, "a/gone");
  assertExit(await fixture.backup("--snapshot-every", "1s"), 0, /1 missing \(first: a\/gone\)/);
  await rm(join(fixture.directory, "manifest-4.json"));
  await assertGap(fixture, ts, /a snapshot differed/);
  assert.deepEqual(await restoreAndRead(fixture, ts, "--ignore-gaps"), ["gone=31", "keep=32"]);
  assert.deepEqual(await restoreAndRead(fixture, "latest"), ["keep=32"]);
  assertExit(await fixture.backup("--snapshot"), 0);
  const { ts: checkedTs = 0n } = (await readManifest(fixture.directory)).snapshots.at(-1) ?? {};
  assertExit(
    await tikv("backup", "list", fixture.directory),
    0,
    RegExp(`matched the log: ${formatTime(checkedTs)}`),
  );
});

test("restore, list and verify report timestamps not yet confirmed by a later snapshot", async () => {
  await using fixture = await startBackupFixture();
  const isConfirmed = async (ts: Timestamp): Promise<boolean> => {
    const result = await fixture.restore(ts, "--to-prefix", "b/", "--dry-run", "--json");
    const { isConfirmed } = JSON.parse(result.out);
    assert.equal(/no later snapshot has confirmed/.test(result.err), !isConfirmed);
    return isConfirmed;
  };
  assertExit(await fixture.backup(), 0);
  const earlyTs = await fixture.write({ "a/gone": "1" });
  assertExit(await fixture.backup(), 0);
  assert.equal(await isConfirmed(earlyTs), false);
  assertExit(await fixture.backup("--snapshot"), 0);
  await deleteRangeDirectly(fixture.client, "a/gone");
  const laterWrite = await fixture.write({ "a/keep": "2" });
  assertExit(await fixture.backup(), 0);
  assert.deepEqual([await isConfirmed(earlyTs), await isConfirmed(laterWrite)], [true, false]);
  const { snapshots, checkpointTs } = await readManifest(fixture.directory);
  const unconfirmed = [{ fromTs: `${(snapshots[1]?.ts ?? 0n) + 1n}`, toTs: `${checkpointTs}` }];
  for (const command of ["list", "verify"]) {
    assertExit(
      await tikv("backup", command, fixture.directory),
      0,
      /Not confirmed by a later snapshot: .* to /,
    );
    assert.deepEqual(
      JSON.parse(await tikvOk("backup", command, fixture.directory, "--json")).unconfirmed,
      unconfirmed,
    );
  }
});

test("a running backup records a gap for an out-of-order commit and continues from a new snapshot", async () => {
  await using fixture = await startBackupFixture();
  await using cli = await startCli([...fixture.connectArgs, "backup", fixture.directory, "--prefix", "a/"]);
  await untilRestorable(fixture.directory, await fixture.client.pd.timestamp(), cli);
  const laterWrite = await delayedCommit(fixture.client, "a/late");
  await untilRestorable(fixture.directory, laterWrite.ts, cli);
  await laterWrite.commit();
  await until(
    async () => (await readManifest(fixture.directory)).snapshots.length > 1,
    "a new snapshot",
    120_000,
  );
  await cli.kill();
  await assertGap(fixture, laterWrite.ts, /out-of-order change/);
  assert.deepEqual([
    await restoreAndRead(fixture, laterWrite.ts - 1n as Timestamp),
    await restoreAndRead(fixture, "latest"),
  ], [[], [
    "late=6c617465",
  ]]);
});

test("reverting the source to a disk copy ends the restore window", async () => {
  await using file = await temporaryFiles();
  const run = async (dataDir: string, key: string, ...args: string[]): Promise<string[]> => {
    await using cluster = await Playground.start({ dataDir: file(dataDir), dataMode: "txn", ports: {} });
    await using client = await connect(cluster, { timeoutMs: 120_000 });
    const connectArgs = ["--pd", cluster.pdAddresses.join(), "--timeout-ms", "120000"];
    await client.transaction((txn) => txn.put(key, "1"));
    await tikvOk(...connectArgs, "backup", file("backup"), "--prefix", "a/", "--once", ...args);
    await tikvOk(
      ...connectArgs,
      "restore",
      file("backup"),
      "--until",
      "latest",
      "--to-prefix",
      "b/",
      "--replace",
    );
    return await stateOf(client, "b/");
  };
  await run("data", "a/first");
  await cp(file("data"), file("copy"), { recursive: true });
  assert.deepEqual(await run("data", "a/lost"), ["first=31", "lost=31"]);
  assert.deepEqual(await run("copy", "a/new"), ["first=31", "new=31"]);
  assertExit(await tikv("backup", "verify", file("backup")), 0, /went back in time/);
});

test("a backup resumed from an older copy of its directory detects a range deletion recorded in PD", async () => {
  await using fixture = await startBackupFixture();
  assertExit(await fixture.backup(), 0);
  await cp(fixture.directory, `${fixture.directory}.old`, { recursive: true });
  const ts = await fixture.write({ "a/x": "1" });
  assertExit(await fixture.backup(), 0);
  await fixture.client.ranges.delete({ prefix: "a/x" });
  // Retention removes the gap and the preceding snapshot from the original directory.
  assertExit(await fixture.backup("--retain", "0s"), 0);
  assertExit(await fixture.backup(), 0);
  await rm(fixture.directory, { recursive: true });
  await cp(`${fixture.directory}.old`, fixture.directory, { recursive: true });
  assertExit(await fixture.backup(), 0);
  await assertGap(fixture, ts, /PD has a record/);
});

test("a snapshot taken during a range deletion is not restorable", async () => {
  await using fixture = await startBackupFixture();
  await fixture.write({ "a/x": "1" });
  const rule = fixture.cluster.faults.add({ method: "KvDeleteRange" }, fault.grpcStatus(GRPC.UNAVAILABLE));
  const deletion = fixture.client.ranges.delete({ prefix: "a/x" });
  assertExit(await fixture.backup().finally(() => rule.remove()), 0);
  await deletion;
  assertExit(await fixture.backup(), 0);
  await assertGap(
    fixture,
    (await readManifest(fixture.directory)).snapshots[0]?.ts ?? assert.fail(),
    /a range deletion/,
  );
});

test("failed or stalled runs do not renew the GC barrier, and --deadline stops a stalled run", async () => {
  await using fixture = await startBackupFixture();
  const barriers = async (): Promise<number[]> =>
    (await fixture.client.pd.safePoints.state()).barriers.map(({ ttlMs }) => ttlMs);
  await fixture.write({ "a/1": "1" });
  assertExit(await fixture.backup("--hold-gc", "1h"), 0);
  const rule = fixture.cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.UNAVAILABLE));
  assertExit(await fixture.backup("--hold-gc", "9h", "--deadline", "2s"), 3, /deadline of 2 s/);
  rule.remove();
  const { name = "" } = (await readManifest(fixture.directory)).snapshots[0]?.parts[0] ?? {};
  await flipBit(join(fixture.directory, name), 0.9);
  assertExit(await fixture.backup("--hold-gc", "9h"), 2, /is damaged[^]*Pass --snapshot/);
  assert.deepEqual((await barriers()).map((ttlMs) => ttlMs <= 3_600_000), [true]);
});

test("the GC barrier of a running backup expires while its feed is stalled", async () => {
  await using fixture = await startBackupFixture({ stores: 1 });
  await using cli = await startCli([
    ...fixture.connectArgs,
    "backup",
    fixture.directory,
    "--prefix",
    "a/",
    "--hold-gc",
    "2s",
  ]);
  // After the second commit the run has caught up, so only progress holds back GC.
  for (const key of ["a/1", "a/2"]) {
    await untilRestorable(fixture.directory, await fixture.write({ [key]: "1" }), cli);
  }
  await fixture.cluster.stopStore((await fixture.client.pd.stores())[0]?.id ?? assert.fail());
  await until(
    async () => (await fixture.client.pd.safePoints.state()).barriers.every(({ ttlMs }) => ttlMs === 0),
    "the barrier lapses",
    120_000,
  );
  assert.ok(cli.isRunning, cli.output);
  assertExit(
    await tikv("backup", "status", fixture.directory, "--max-lag", "1s"),
    1,
    /^lag: [\d.]+ s[^]*exceeds/,
  );
  assertExit(
    await tikv("backup", "status", fixture.directory, "--max-lag", "1h", "--json"),
    0,
    /"lagSeconds":\d/,
  );
});
