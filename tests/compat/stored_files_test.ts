// SPDX-License-Identifier: Apache-2.0
// Files that the CLI of 954aacd wrote; see README.md.

import assert from "node:assert/strict";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Entry } from "../../mod.ts";
import { tikv } from "../helpers/command_line.ts";
import { fixture, replay, type ReplayFixture, startEmptyFixture } from "./954aacd/replay.ts";
import { EXPORT_EXTENSIONS, FILE_ENTRIES } from "./954aacd/samples.ts";

const LONG_TIMEOUT = { timeout: 120_000 };

async function run({ cluster }: ReplayFixture, ...args: string[]): Promise<void> {
  const { code, out, err } = await tikv("--pd", cluster.pdAddresses.join(), ...args);
  assert.equal(code, 0, `${out}\n${err}`);
}

async function entriesOf({ client }: ReplayFixture): Promise<Entry[]> {
  return await (await client.snapshot()).scan({}).toArray();
}

/** A copy of the fixtures, for commands that modify their files. */
async function createTempDir(): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await mkdtemp(join(tmpdir(), "tikv-compat-"));
  await cp(fixture(""), path, { recursive: true });
  return { path, [Symbol.asyncDispose]: () => rm(path, { recursive: true }) };
}

for (const encoding of [undefined, "hex", "escaped"]) {
  test(`954aacd: a dump loads (${encoding ?? "default"} encoding)`, LONG_TIMEOUT, async () => {
    const args = encoding === undefined
      ? [fixture("dump.jsonl")]
      : [fixture(`dump_${encoding}.jsonl`), "--keys", encoding, "--values", encoding];
    await using txn = await startEmptyFixture({ ports: {} });
    await run(txn, "load", "--txn", ...args);
    assert.deepEqual(await entriesOf(txn), FILE_ENTRIES);
    await using raw = await startEmptyFixture({ ports: {}, mode: "raw" });
    await run(raw, "load", ...args);
    assert.deepEqual(await raw.client.raw.scan({}).toArray(), FILE_ENTRIES);
  });
}

for (const extension of EXPORT_EXTENSIONS) {
  test(`954aacd: a .${extension} export can be imported`, LONG_TIMEOUT, async () => {
    await using target = await startEmptyFixture({ ports: {} });
    await run(target, "txn", "import", fixture(`export.${extension}`));
    assert.deepEqual(await entriesOf(target), FILE_ENTRIES);
  });

  test(`954aacd: an interrupted .${extension} export resumes at its timestamp`, LONG_TIMEOUT, async () => {
    await using folder = await createTempDir();
    await using source = await replay({ ports: {} });
    await using target = await startEmptyFixture({ ports: {} });
    await source.client.transaction((txn) => txn.delete("file/phone"));
    const file = join(folder.path, `partial.${extension}`);
    await run(source, "txn", "export", file, "--resume");
    await run(target, "txn", "import", file);
    assert.deepEqual(await entriesOf(target), FILE_ENTRIES);
  });
}

for (const [phase, copied] of [["partial", 3], ["following", FILE_ENTRIES.length]] as const) {
  test(`954aacd: copy resumes from its state file (${phase})`, LONG_TIMEOUT, async () => {
    await using folder = await createTempDir();
    await using source = await replay({ ports: {} });
    await using target = await startEmptyFixture({ ports: {} });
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
