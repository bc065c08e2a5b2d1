// SPDX-License-Identifier: Apache-2.0
// Files that the CLI of 954aacd wrote; see README.md.

import assert from "node:assert/strict";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Entry } from "../../mod.ts";
import { tikv } from "../helpers/command_line.ts";
import { emptyWorld, fixture, replay, type World } from "./954aacd/replay.ts";
import { EXPORT_EXTENSIONS, FILE_ENTRIES } from "./954aacd/samples.ts";

const SLOW = { timeout: 120_000 };

async function run({ cluster }: World, ...args: string[]): Promise<void> {
  const { code, out, err } = await tikv("--pd", cluster.pdAddresses.join(), ...args);
  assert.equal(code, 0, `${out}\n${err}`);
}

async function entriesOf({ client }: World): Promise<Entry[]> {
  return await (await client.snapshot()).scan({}).toArray();
}

/** A copy of the fixtures, for commands that modify their files. */
async function scratch(): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await mkdtemp(join(tmpdir(), "tikv-compat-"));
  await cp(fixture(""), path, { recursive: true });
  return { path, [Symbol.asyncDispose]: () => rm(path, { recursive: true }) };
}

for (const as of [undefined, "hex", "escaped"]) {
  test(`954aacd: a dump loads (${as ?? "default"} encoding)`, SLOW, async () => {
    const args = as === undefined
      ? [fixture("dump.jsonl")]
      : [fixture(`dump_${as}.jsonl`), "--keys", as, "--values", as];
    await using txn = await emptyWorld({ ports: {} });
    await run(txn, "load", "--txn", ...args);
    assert.deepEqual(await entriesOf(txn), FILE_ENTRIES);
    await using raw = await emptyWorld({ ports: {}, mode: "raw" });
    await run(raw, "load", ...args);
    assert.deepEqual(await raw.client.raw.scan({}).toArray(), FILE_ENTRIES);
  });
}

for (const extension of EXPORT_EXTENSIONS) {
  test(`954aacd: a .${extension} export can be imported`, SLOW, async () => {
    await using target = await emptyWorld({ ports: {} });
    await run(target, "txn", "import", fixture(`export.${extension}`));
    assert.deepEqual(await entriesOf(target), FILE_ENTRIES);
  });

  test(`954aacd: an interrupted .${extension} export resumes at its timestamp`, SLOW, async () => {
    await using folder = await scratch();
    await using source = await replay({ ports: {} });
    await using target = await emptyWorld({ ports: {} });
    await source.client.transaction((txn) => txn.delete("file/phone"));
    const file = join(folder.path, `partial.${extension}`);
    await run(source, "txn", "export", file, "--resume");
    await run(target, "txn", "import", file);
    assert.deepEqual(await entriesOf(target), FILE_ENTRIES);
  });
}

for (const [phase, copied] of [["partial", 3], ["following", FILE_ENTRIES.length]] as const) {
  test(`954aacd: copy resumes from its state file (${phase})`, SLOW, async () => {
    await using folder = await scratch();
    await using source = await replay({ ports: {} });
    await using target = await emptyWorld({ ports: {} });
    await target.client.transaction((txn) => {
      for (const { key, value } of FILE_ENTRIES.slice(0, copied)) txn.put(key, value);
    });
    await source.client.transaction((txn) => txn.delete("file/backslash"));
    const state = join(folder.path, `copy_${phase}.state`);
    await run(
      source,
      "copy",
      "--to",
      target.cluster.pdAddresses.join(),
      "--prefix",
      "file/",
      "--once",
      "--state",
      state,
    );
    assert.deepEqual(await entriesOf(target), FILE_ENTRIES.slice(1));
  });
}
