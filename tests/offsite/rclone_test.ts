// SPDX-License-Identifier: Apache-2.0
// Runs the off-site recipe of docs/production/backup.md against an S3 server on loopback. Both sides are the
// rclone on the PATH.

import assert from "node:assert/strict";
import { cp, mkdir, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import type { Timestamp } from "../../mod.ts";
import { freeAddress } from "../../tools/cluster/ports.ts";
import { poll } from "../../tools/cluster/poll.ts";
import {
  assertExit,
  flipBit,
  startBackupFixture,
  startCli,
  stateOf,
  untilRestorable,
} from "../helpers/backup_fixture.ts";
import { tikv } from "../helpers/command_line.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

async function blocksOf(language: string): Promise<string[]> {
  const text = await readFile(join(ROOT, "docs/production/backup.md"), "utf8");
  return Array.from(
    text.matchAll(RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\``, "gm")),
    ([, block = ""]) => block,
  );
}

test("an encrypted S3 copy of a running backup can be restored after the directory is lost", {
  timeout: 1_800_000,
}, async () => {
  await using fixture = await startBackupFixture();
  await using target = await startBackupFixture();
  const home = dirname(fixture.directory);
  const [directory, bin, storage] = [join(home, "orders.backup"), join(home, "bin"), join(home, "storage")];
  await Promise.all([mkdir(bin), mkdir(join(storage, "backups"), { recursive: true })]);
  const cli = `'${Deno.execPath()}' run -A --quiet '${join(ROOT, "tools/tikv.ts")}' ${
    target.connectArgs.join(" ")
  }`;
  await writeFile(join(bin, "tikv"), `#!/bin/sh\nexec ${cli} "$@"\n`, { mode: 0o755 });
  // Without the caller's cloud credentials, proxies and rclone settings.
  const inherited = Object.entries(Deno.env.toObject()).filter(([name]) =>
    !/^(?:AWS|RCLONE)_|_PROXY$/i.test(name)
  );
  const env = {
    ...Object.fromEntries(inherited),
    PATH: `${bin}:${process.env["PATH"]}`,
    RCLONE_CONFIG: join(home, "rclone.conf"),
    RCLONE_CACHE_DIR: join(home, "cache"),
    AWS_EC2_METADATA_DISABLED: "true",
  };
  const options = { cwd: home, env, clearEnv: true, stdin: "null" } as const;
  const shell = async (script: string): Promise<string> => {
    const { code, stdout, stderr } = await new Deno.Command("bash", { ...options, args: ["-ec", script] })
      .output();
    const [out = "", err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
    assert.equal(code, 0, `${script}\n${out}\n${err}`);
    return out;
  };

  const address = await freeAddress();
  const [[config = ""], [upload = "", recover = ""]] = [await blocksOf("ini"), await blocksOf("bash")];
  const localConfig = config.replace(/^endpoint = .*/m, `endpoint = http://${address}`);
  assert.notEqual(localConfig, config);
  await writeFile(
    env.RCLONE_CONFIG,
    localConfig.replace("OBSCURED_PASSWORD", (await shell("rclone obscure secret")).trim()),
  );
  await using _server = new Deno.Command("rclone", {
    ...options,
    args: ["serve", "s3", storage, "--addr", address, "--auth-key", "ACCESS_KEY,SECRET_KEY"],
    stdout: "null",
    stderr: "null",
  }).spawn();
  await poll(
    "the S3 server listens",
    () => fetch(`http://${address}`).then((response) => response.text().then(() => true), () => false),
  );

  for (const key of ["a/first", "a/second"]) {
    await fixture.write({ [key]: "1" });
    assertExit(
      await tikv(...fixture.connectArgs, "backup", directory, "--prefix", "a/", "--once", "--snapshot"),
      0,
    );
  }
  await using backup = await startCli([...fixture.connectArgs, "backup", directory]);
  await untilRestorable(directory, await fixture.write({ "a/0": "0" }), backup);
  await shell("mkdir image && cp -p orders.backup/*.* image");
  let isWriting = true;
  const writer = (async (): Promise<void> => {
    for (let at = 0; isWriting; at++) {
      await untilRestorable(
        directory,
        await fixture.write({ [`a/${at}`]: "put", [`a/${at - 2}`]: undefined }),
        backup,
      );
    }
  })();
  let copiedTs = 0n;
  try {
    for (let round = 0; round < 4; round++) {
      await untilRestorable(directory, await fixture.client.pd.timestamp(), backup);
      if (round === 1) copiedTs = await fixture.write({ "a/copied": "1" });
      if (round === 2) {
        await poll(
          "a copy of the tail has the commit",
          async () =>
            (await readdir(directory)).some((name) =>
              BigInt(/^tail-\d+-(\d+)/.exec(name)?.[1] ?? 0) >= copiedTs
            ),
          120_000,
        );
      }
      await shell(upload);
    }
  } finally {
    isWriting = false;
    await writer;
  }
  await backup.kill();
  // No later cron run may harm the copy: not from an image with a shorter tail and damaged files,
  await rm(directory, { recursive: true });
  await rename(join(home, "image"), directory);
  for (const name of await readdir(directory)) {
    if (/^(?:log|snapshot|tail)-/.test(name)) await flipBit(join(directory, name), 0.5);
  }
  await shell(upload);
  // nor from an empty directory.
  await rm(directory, { recursive: true });
  await mkdir(directory);
  await shell(upload);

  for (const name of await readdir(storage, { recursive: true })) {
    assert.doesNotMatch(name, /tikvseg|manifest|orders/);
    if (!(await stat(join(storage, name))).isFile()) continue;
    assert.doesNotMatch(await readFile(join(storage, name), "latin1"), /TIKVBKUP|tikvBackup/);
  }
  const [, ts = ""] = /entries restored to \S+ \((\d+)\)/.exec(await shell(recover)) ?? assert.fail();
  assert.ok(BigInt(ts) >= copiedTs);
  assert.deepEqual(
    await stateOf(target.client, "a/"),
    await stateOf(fixture.client, "a/", BigInt(ts) as Timestamp),
  );
  assertExit(await tikv(...fixture.connectArgs, "backup", directory, "--once"), 0);
  assertExit(await tikv("backup", "verify", directory), 0);

  // The files of format 1 grew in place, so an existing copy can have only their beginnings.
  const format1 = join(home, "old.backup");
  await cp(join(ROOT, "tests/compat/backup_1/backup"), format1, { recursive: true });
  await cp(format1, join(home, "short"), { recursive: true });
  assertExit(await tikv("backup", "rebuild", format1), 0);
  await shell(`truncate -s 1 short/*.tikv* && touch -t 202001010000 short/*
    rclone copy short offsite:old
    ${upload.replaceAll("orders", "old")}
    rclone copy offsite:old fetched`);
  assertExit(await tikv("backup", "verify", join(home, "fetched")), 0);
});
