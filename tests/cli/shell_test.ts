// SPDX-License-Identifier: Apache-2.0
// Runs the CLI as a subprocess of a shell in each runtime, to test pipes and exit codes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { RUNTIMES, shell } from "../helpers/shell.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

async function readEntries(client: Client): Promise<Record<string, string>> {
  const entries: Record<string, string> = {};
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for await (const { key, value } of client.raw.scan({})) {
    entries[decoder.decode(key)] = decoder.decode(value);
  }
  return entries;
}

for (const runtime of RUNTIMES) {
  test(`put stores shell arguments and stdin verbatim, in ${runtime}`, async () => {
    await using cluster = await Playground.start({ ports: {} });
    await using client = await connect(cluster);
    const result = await shell(
      cluster,
      runtime,
      String.raw`
        tikv put json '{"re":"\\d+"}' && tikv get json
        tikv put 'C:\new' '\\nas\x41'
        tikv put -- -5 --verbose
        printf 'a\0\n' | tikv put stdin -
        tikv put word --verbose; echo $?
      `,
    );
    assert.equal(result.out, '{"re":"\\\\d+"}\n2\n');
    assert.match(
      result.err,
      /^tikv: unknown option "--verbose": to use it as a value, write -- in front of it\n/,
    );
    assert.deepEqual(await readEntries(client), {
      "-5": "--verbose",
      "C:\\new": "\\\\nas\\x41",
      "json": '{"re":"\\\\d+"}',
      "stdin": "a\0\n",
    });
  });

  test(`dump stops scanning and exits silently on a broken pipe, in ${runtime}`, async () => {
    await using cluster = await Playground.start({ ports: {} });
    await using client = await connect(cluster);
    const value = "x".repeat(1_000);
    await client.raw.batchPut(Array.from({ length: 10_000 }, (_, index) => [`row/${index}`, value]));
    const before = cluster.calls.get("RawScan") ?? 0;
    const { out, err } = await shell(cluster, runtime, "tikv dump | head -1; echo ${PIPESTATUS[0]}");
    const headReads = (cluster.calls.get("RawScan") ?? 0) - before;
    assert.deepEqual([out, err], [`{"key":"row/0","value":"${value}"}\n141\n`, ""]);
    const fullDumpResult = await shell(cluster, runtime, "tikv dump | wc -l; tikv dump > /dev/full; echo $?");
    const allReads = (cluster.calls.get("RawScan") ?? 0) - before - headReads;
    assert.match(fullDumpResult.out, /^\s*10000\n3\n$/);
    assert.match(fullDumpResult.err, /[Nn]o space left on device/);
    assert.ok(headReads * 3 < allReads, `${headReads} reads for the first line, ${allReads} for all`);
  });

  test(`load reads a pipe and reports where to resume after an invalid row, in ${runtime}`, async () => {
    await using cluster = await Playground.start({ ports: {} });
    await using client = await connect(cluster);
    const { out, err } = await shell(
      cluster,
      runtime,
      `
        printf 'id;name\\r\\n1;P\\xeache\\r\\n' | tikv load - --key-column id --value-column name --encoding windows-1252
        rows() { for i in $(seq 12000); do echo '{"key":"k'$i'","value":"v"}'; done; }
        { rows; echo '{"key":5.5,"value":"v"}'; yes 'never read'; } | tikv load -; echo $?
        { rows; echo '{"key":"last","value":"v"}'; } | tikv load - --skip-rows 11264
      `,
    );
    assert.equal(out, "1 row loaded\n2\n737 rows loaded\n");
    assert.match(
      err,
      /line 12001, column 1: "key" is a number, 5\.5, expected .*; 11264 rows are written, up to line 11264;/,
    );
    const entries = await readEntries(client);
    assert.deepEqual([Object.keys(entries).length, entries["1"], entries["last"]], [12_002, "Pêche", "v"]);
  });

  test(`an export resumes after failing on a full disk, in ${runtime}`, async () => {
    await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
    await using client = await connect(cluster);
    const value = "x".repeat(200);
    await client.transaction((txn) => {
      for (let index = 0; index < 10_000; index++) txn.put(`row/${index}`, value);
    });
    const { checksum } = await client.ranges.checksum({});
    await using file = await temporaryFiles();
    // A file size limit simulates a full disk.
    const limitFileSize = "trap '' XFSZ; ulimit -f 1000";
    const { out, err } = await shell(
      cluster,
      runtime,
      `(${limitFileSize}; tikv txn export all.csv); echo $?; tikv txn export all.csv --resume`,
      file(""),
    );
    assert.match(out, new RegExp(`^3\n10000 entries of .* checksum ${checksum}\n$`), err);
    assert.match(
      err,
      /^tikv: the export failed: \d+ (?:entry is|entries are) in "all.csv"; .*--resume.*\ntikv: .*EFBIG|large/,
    );
  });
}
