// SPDX-License-Identifier: Apache-2.0
// Directories and off-site copies in formats 2 and 3, written by 506cc425 and f0aeb673; see README.md.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { cp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { inDeletionOrder } from "../../cli/backup/directory.ts";
import { decodeJson } from "../../cli/backup/payloads.ts";
import { SegmentReader } from "../../cli/backup/segment.ts";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { assertExit, historyIds, stateOf, upload } from "../helpers/backup_fixture.ts";
import { temporaryFiles, tikv, tikvOk } from "../helpers/command_line.ts";

const LONG_TIMEOUT = { timeout: 120_000 };

async function restored(
  { cluster, client }: { cluster: Playground; client: Client },
  ...args: string[]
): Promise<string[]> {
  await tikvOk("--pd", cluster.pdAddresses.join(), "restore", ...args, "--to-prefix", "b/", "--replace");
  return await stateOf(client, "b/");
}

for (const [commit, version] of [["506cc425", 2], ["f0aeb673", 3]]) {
  const fixture = (name: string): string =>
    fileURLToPath(new URL(`backup_${version}_copies/data/${name}`, import.meta.url));
  const STATES: Record<string, { ts: string; state: string[] }> = JSON.parse(
    readFileSync(fixture("states.json"), "utf8"),
  );

  for (
    const [name, states] of [["forked", ["continued", "lost"]], ["restarted", ["restarted", "lost"]]] as const
  ) {
    test(`${commit}: a ${name} copy has two histories, which restore separately`, LONG_TIMEOUT, async () => {
      await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
      await using client = await connect(cluster, { timeoutMs: 60_000 });
      assertExit(await tikv("backup", "verify", fixture(name)), 1, /has 2 histories/);
      const latest = [fixture(name), "--until", "latest"];
      assertExit(await tikv("--pd", cluster.pdAddresses.join(), "restore", ...latest), 2, /pass --history/);
      for (const [index, id] of (await historyIds(fixture(name))).entries()) {
        await tikvOk("backup", "verify", fixture(name), "--history", id);
        const expected = STATES[states[index] ?? ""]?.state;
        assert.deepEqual(await restored({ cluster, client }, ...latest, "--history", id), expected);
      }
    });
  }

  test(`${commit}: a copy with overlapping logs of one history needs no choice`, LONG_TIMEOUT, async () => {
    await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
    await using client = await connect(cluster, { timeoutMs: 60_000 });
    await tikvOk("backup", "verify", fixture("overlapping"));
    for (const name of ["shared", "lost", "overlapping"]) {
      const { ts, state } = STATES[name] ?? assert.fail();
      assert.deepEqual(await restored({ cluster, client }, fixture("overlapping"), "--until", ts), state);
    }
  });

  test(
    `${commit}: a killed backup continues in format 4, and its off-site copy stays whole`,
    LONG_TIMEOUT,
    async () => {
      await using file = await temporaryFiles();
      await cp(fixture("cluster"), file("cluster"), { recursive: true });
      for (const name of ["backup", "offsite"]) await upload(fixture("killed"), file(name));
      await using cluster = await Playground.start({ dataDir: file("cluster"), dataMode: "txn", ports: {} });
      await using client = await connect(cluster, { timeoutMs: 60_000 });
      const expected = ["shared", "continued", "killed"].map((name) => STATES[name] ?? assert.fail());
      for (const flags of [[], ["--snapshot"]]) {
        await client.transaction((txn) => txn.put(`a/new${flags.length}`, "1"));
        expected.push({ ts: String(await client.pd.timestamp()), state: await stateOf(client, "a/") });
        const result = await tikv(
          "--pd",
          cluster.pdAddresses.join(),
          "backup",
          file("backup"),
          "--once",
          // The fixture's snapshot gets older every day, and a scheduled one must not be due.
          "--snapshot-every=36500d",
          ...flags,
        );
        assertExit(result, 0, /^(?![^]*warning)/);
        await upload(file("backup"), file("offsite"));
      }
      for (const name of ["manifest.json", "manifest-4.json"]) await rm(join(file("offsite"), name));
      for (const directory of [file("backup"), file("offsite")]) {
        assertExit(await tikv("backup", "verify", directory), 0, /^(?![^]*gap)/);
        for (const { ts, state } of expected) {
          assert.deepEqual(await restored({ cluster, client }, directory, "--until", ts), state);
        }
      }
      const { snapshots } = JSON.parse(await tikvOk("backup", "list", file("backup"), "--json"));
      assert.deepEqual(snapshots.map(({ isChecked }: { isChecked: boolean }) => isChecked), [false, true]);
      await tikvOk("backup", "prune", file("backup"), "--retain", "0s");
      assertExit(await tikv("backup", "verify", file("backup")), 0, /^3 of 3 files/);
    },
  );
}

for (const version of [1, 2, 3]) {
  const fixture = fileURLToPath(new URL(`backup_${version}/backup`, import.meta.url));

  test(`an upgrade of format ${version} leaves a file that earlier builds read and reject`, async () => {
    await using file = await temporaryFiles();
    await upload(fixture, file("backup"));
    for (const command of [["rebuild"], ["prune", "--retain", "0s"], ["rebuild"]]) {
      await tikvOk("backup", ...command, file("backup"));
      // They read the header of every unlisted file that is named like a log of format 2.
      const versions: number[] = [];
      for (const name of await readdir(file("backup"))) {
        if (!/^log-\d+-\d+\.tikvseg$/.test(name)) continue;
        const reader = await SegmentReader.open(join(file("backup"), name));
        const { payload } = await reader.next().finally(() => reader.close()) ?? assert.fail();
        versions.push(decodeJson<{ tikvBackup: number }>(payload).tikvBackup);
      }
      assert.ok(versions.includes(4), `after ${command[0]}`);
      assertExit(await tikv("backup", "verify", file("backup")), 0, /^(?![^]*warning)/);
    }
  });

  test(`a prune of format ${version} that crashes after any deletion leaves an intact backup`, async () => {
    await using file = await temporaryFiles();
    await upload(fixture, file("crashed"));
    await tikvOk("backup", "rebuild", file("crashed"));
    await upload(file("crashed"), file("pruned"));
    const { deleted } = JSON.parse(
      await tikvOk("backup", "prune", file("pruned"), "--retain", "0s", "--json"),
    );
    assert.notDeepEqual(deleted, []);
    await cp(file("pruned/manifest-4.json"), file("crashed/manifest-4.json"));
    for (const name of inDeletionOrder(deleted.sort())) {
      await rm(join(file("crashed"), name));
      await tikvOk("backup", "verify", file("crashed"));
    }
  });

  test(`a prune that upgrades format ${version} reports the files of its dry run`, async () => {
    await using file = await temporaryFiles();
    await upload(fixture, file("backup"));
    const prune = async (...flags: string[]): Promise<string[]> =>
      JSON.parse(await tikvOk("backup", "prune", file("backup"), "--retain", "0s", "--json", ...flags))
        .deleted;
    const planned = await prune("--dry-run");
    assert.notDeepEqual(planned, []);
    assert.deepEqual(await prune(), planned);
  });
}
