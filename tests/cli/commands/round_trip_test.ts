// SPDX-License-Identifier: Apache-2.0
// Property tests: every dump and export format round-trips arbitrary bytes.

import assert from "node:assert/strict";
import { rm, writeFile } from "node:fs/promises";
import { test } from "node:test";
import * as fc from "fast-check";
import { commitWrites } from "../../../cli/transfer/txn_write.ts";
import { connect, type Entry } from "../../../mod.ts";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { escapeBytes } from "../../../src/bytes/escaped.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikvOk } from "../../helpers/command_line.ts";

const LONG_TIMEOUT = { timeout: 300_000 };
const UNITS = [...'=+-@,;| "\\\r\n\t\0é東\u009b\ufeff\u2028{1', "\\x41", "\\x0a", "key", "value", "sep="];
const BYTES = fc.oneof(
  fc.uint8Array({ maxLength: 6 }),
  fc.string({ unit: fc.constantFrom(...UNITS), maxLength: 4 }).map(utf8Encode),
);
const ENTRIES = fc.uniqueArray(fc.tuple(BYTES, BYTES), {
  selector: ([key]) => hex(key),
  maxLength: 200,
  size: "max",
})
  .map((pairs) =>
    pairs.map(([key, value]): Entry => ({ key, value })).sort((a, b) => compareBytes(a.key, b.key))
  );
const EDGE_CASES = ["", "key", "value"].map((text) => ({
  key: utf8Encode(text),
  value: utf8Encode(text && "value"),
}));
const RUNS = { numRuns: 4, examples: [[EDGE_CASES], [[]]] as [Entry[]][], endOnFailure: true };
const ENCODINGS = [[], ["--keys", "utf8", "--values", "utf8"], ["--keys", "hex"], [
  "--keys",
  "utf8",
  "--values",
  "escaped",
]];

/** Dump format 1: always escaped, with no encoding fields. */
function dumpFormat1(entries: readonly Entry[]): string {
  return entries.map(({ key, value }) =>
    `${JSON.stringify({ key: escapeBytes(key), value: escapeBytes(value) })}\n`
  ).join("");
}

test("load restores every raw dump, with its TTLs", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await using cluster = await Playground.start({ apiVersion: 2, stores: 1, ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const connectArgs = ["--pd", cluster.pdAddresses.join(), "--api-version", "2"];
  const { raw } = client;
  await fc.assert(
    fc.property(ENTRIES, async (entries) => {
      const assertRestores = async (text: string, options: readonly string[]): Promise<void> => {
        await writeFile(file("dump"), text);
        await raw.deleteRange({});
        await tikvOk(...connectArgs, "load", file("dump"), ...options);
        assert.deepEqual(await raw.scan({}).toArray(), entries);
      };
      await assertRestores(dumpFormat1(entries), []);
      await assertRestores(dumpFormat1(entries), ["--format", "dump", "--keys", "hex", "--values", "utf8"]);
      const days = entries.map((_, index) => index % 3 || Infinity);
      await raw.batchPut(entries.map((entry, index) => ({ ...entry, ttlSeconds: 86_400 * (index % 3) })));
      for (const options of ENCODINGS) {
        const text = await tikvOk(...connectArgs, "dump", ...options);
        await assertRestores(text, []);
        if (options.length > 0) await assertRestores(text, options);
      }
      const ttls = await Promise.all(entries.map(({ key }) => raw.ttl(key)));
      assert.deepEqual(ttls.map((ttl = 0) => Math.round(ttl / 86_400)), days);
    }),
    RUNS,
  );
});

test("import and load restore every export and transactional dump", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await fc.assert(
    fc.property(ENTRIES, async (entries) => {
      await using cluster = await Playground.start({ apiVersion: 2, stores: 1, ports: {} });
      await using client = await connect(cluster, { timeoutMs: 120_000 });
      const connectArgs = ["--pd", cluster.pdAddresses.join(), "--api-version", "2", "--txn"];
      const assertRestores = async (...args: readonly string[]): Promise<void> => {
        await client.transaction((txn) => entries.forEach(({ key }) => txn.delete(key)));
        await tikvOk(...connectArgs, ...args);
        assert.deepEqual(await (await client.snapshot()).scan({}).toArray(), entries, args.join(" "));
      };
      await commitWrites(client, entries);
      await writeFile(file("dump"), await tikvOk(...connectArgs, "dump"));
      await assertRestores("load", file("dump"));
      for (const path of ["a.csv", "a.jsonl", "a.tikv"].map(file)) {
        await tikvOk(...connectArgs, "txn", "export", path, "--replace");
        await assertRestores("txn", "import", path);
        if (path.endsWith(".tikv")) continue;
        await assertRestores("load", path);
        await rm(`${path}.info`);
        await assertRestores("load", path, "--format", "export");
      }
    }),
    RUNS,
  );
});

test("a large binary value round-trips through a CSV export and import", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await using cluster = await Playground.start({ dataMode: "txn", stores: 1, ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const connectArgs = ["--pd", cluster.pdAddresses.join(), "txn"];
  const value = new Uint8Array(400_000).fill(0xff);
  await client.transaction((txn) => txn.put("a", value));
  await tikvOk(...connectArgs, "export", file("a.csv"));
  await client.transaction((txn) => txn.delete("a"));
  await tikvOk(...connectArgs, "import", file("a.csv"));
  assert.deepEqual(await (await client.snapshot()).get("a"), value);
});
