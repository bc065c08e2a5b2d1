// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, rm, truncate, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { type Client, connect, type RangeChecksum } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { type CliResult, interruptLater, temporaryFiles, tikv } from "../../helpers/command_line.ts";
import { until } from "../../helpers/until.ts";
import { closedAddress } from "../../helpers/network_faults.ts";
import { withGrowingTimeout } from "../../helpers/growing_timeout.ts";

class Fixture implements AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;

  private constructor(cluster: Playground, client: Client) {
    this.cluster = cluster;
    this.client = client;
  }

  static async open(apiVersion: "v1" | "v2" = "v1"): Promise<Fixture> {
    const cluster = await Playground.start({ stores: 3, apiVersion, dataMode: "txn", ports: {} });
    return new Fixture(cluster, await connect(cluster, { dataMode: "txn", timeoutMs: 120_000 }));
  }

  txn(...args: readonly string[]): Promise<CliResult> {
    const version = this.cluster.connectOptions().apiVersion;
    return tikv("--pd", this.cluster.pdAddresses.join(","), "--api-version", String(version), "txn", ...args);
  }

  async put(entries: Iterable<readonly [string | Uint8Array, string | Uint8Array]>): Promise<void> {
    await this.client.transaction((txn) => {
      for (const [key, value] of entries) txn.put(key, value);
    });
  }

  async checksum(): Promise<Omit<RangeChecksum, "ts">> {
    const { ts: _, ...rest } = await this.client.ranges.checksum({});
    return { ...rest };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.cluster.close();
  }
}

/** A status that the client does not retry. */
const FATAL_FAULT = fault.grpcStatus(GRPC.PERMISSION_DENIED);

function rows(count: number, value = "v"): [string, string][] {
  return Array.from(
    { length: count },
    (_, index) => [`row/${String(index).padStart(6, "0")}`, `${value}${index}`],
  );
}

const EDGE_CASES: readonly (string | Uint8Array)[] = [
  "=HYPERLINK(1)",
  "@SUM(1)",
  "+1+1",
  "-2+3",
  "-5",
  "+4.5",
  " a ",
  'a "b", c;d',
  "two\r\nlines\ttab",
  "\x1b[2J",
  "\\x41 \\ \\\\",
  "C:\\new",
  "\u{feff}é\u202e",
  "key,value",
  "{}",
  Uint8Array.of(0, 0xff, 0x5c, 0x78, 0x34, 0x31),
  Uint8Array.of(0x3d, 0xff),
];

test("tikv txn export and import round-trip every byte in each format, and CSV cells are escaped", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open("v2");
  await source.put(EDGE_CASES.map((bytes) => [bytes, bytes]));
  const expected = await source.checksum();
  for (const name of ["all.jsonl", "all.csv", "all.tikv"]) {
    const exportResult = await source.txn("export", file(name));
    assert.deepEqual([exportResult.code, exportResult.err], [0, ""]);
    assert.match(
      exportResult.out,
      new RegExp(`^${EDGE_CASES.length} entries .* checksum ${expected.checksum}$`),
    );
    await using target = await Fixture.open();
    const importResult = await target.txn("import", file(name));
    assert.deepEqual([importResult.code, importResult.err], [0, ""], name);
    assert.deepEqual(await target.checksum(), expected, name);
  }
  const [head, ...cells] = (await readFile(file("all.csv"), "utf8")).trimEnd().split("\n");
  assert.deepEqual([head, cells.length], ["key,value", EDGE_CASES.length]);
  for (const cell of cells) assert.match(cell, /^"?(?:[^=@+\-"\p{Cc}]|"{2}|[+-][\d.]+,)[^\p{Cc}]*$/u);
});

test("an interrupted export resumes at its snapshot despite later writes and GC", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await source.put(rows(3_000, "old"));
  const expected = await source.checksum();
  for (const name of ["a.jsonl", "a.csv", "a.tikv"]) {
    const rule = source.cluster.faults.add({ method: "KvScan", skip: 2 }, FATAL_FAULT);
    const stoppedResult = await source.txn("export", file(name));
    rule.remove();
    assert.equal(stoppedResult.code, 3);
    const [, savedCount = ""] =
      /failed: (\d+) (?:entry is|entries are) in .* --resume within the next hour/.exec(stoppedResult.err) ??
        [];
    assert.ok(Number(savedCount) > 0 && Number(savedCount) < 3_000, stoppedResult.err);
    assert.match((await source.txn("import", file(name))).err, /is incomplete.*nothing is written/);
    assert.match((await source.txn("export", file(name))).err, /pass --resume to continue, or --replace/);
    // A torn write after the last checkpoint.
    await writeFile(file(name), "torn", { flag: "a" });

    await source.put(rows(3_000, "new"));
    const { blocker } = await source.client.gc(await source.client.pd.timestamp(), { waitMs: 0 });
    assert.match(blocker ?? "", /tikv-export-/);
    const resumeResult = await source.txn("export", file(name), "--resume", "--json");
    assert.equal(resumeResult.code, 0, resumeResult.err);
    const { entries, checksum } = JSON.parse(resumeResult.out);
    assert.deepEqual([entries, checksum], [3_000, String(expected.checksum)]);
    assert.deepEqual((await source.client.pd.safePoints.state()).barriers, []);
    assert.match((await source.txn("export", file(name), "--resume")).out, /^3000 entries/);

    await using target = await Fixture.open();
    assert.equal((await target.txn("import", file(name))).code, 0);
    assert.deepEqual(await target.checksum(), expected);
    await source.put(rows(3_000, "old"));
  }
});

test("exports of two keyspaces to the same path hold separate GC barriers", () =>
  withGrowingTimeout(1_500, async (timeoutMs) => {
    await using file = await temporaryFiles();
    await using source = await Fixture.open("v2");
    await source.cluster.createKeyspace("second");
    await source.put(rows(3_000));
    const rule = source.cluster.faults.add({ method: "KvScan", skip: 2 }, fault.grpcStatus(GRPC.INTERNAL));
    assert.match(
      (await source.txn("export", file("a.tikv"), "--timeout-ms", `${timeoutMs}`)).err,
      /--resume/,
    );
    rule.remove();
    // Simulates another container with a separate volume.
    for (const name of ["a.tikv", "a.tikv.info"]) await rm(file(name));
    assert.equal((await source.txn("export", file("a.tikv"), "--keyspace", "second")).code, 0);
    assert.equal((await source.client.pd.safePoints.state()).barriers.length, 1);
  }));

/** Runs `work` with splits, merges, leader transfers and a store restart between its requests. */
async function withFaults<T>({ cluster }: Fixture, method: string, work: () => Promise<T>): Promise<T> {
  const store = cluster.stores()[1]?.id ?? 0n;
  const faults = [
    () => cluster.split("row/010500"),
    () => cluster.transferLeader("row/012500"),
    () => cluster.stopStore(store),
    () => cluster.merge("row/014000"),
    () => cluster.startStore(store),
    () => cluster.transferLeader("row/016500"),
  ];
  const calls = (): number => cluster.calls.get(method) ?? 0;
  const scanDelay = cluster.faults.add({ method }, fault.delay(20));
  const workPromise = work();
  let isDone = false;
  const end = (): unknown => isDone = true;
  workPromise.then(end, end);
  for (const inject of faults) {
    const before = calls();
    // On a fast machine, the work may finish before the last fault.
    await until(() => Promise.resolve(isDone || calls() > before), `${method} is called again`, 20_000);
    await inject();
  }
  const result = await workPromise;
  scanDelay.remove();
  return result;
}

test("export and import lose no data across splits, merges, leader transfers and a store restart", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using target = await Fixture.open();
  await source.put(rows(20_000));
  const splitKeys = Array.from({ length: 20 }, (_, index) => `row/0${String(index).padStart(2, "0")}000`);
  for (const { cluster } of [source, target]) for (const key of splitKeys) await cluster.split(key);
  const expected = await source.checksum();
  const exportResult = await withFaults(source, "KvScan", () => source.txn("export", file("a.tikv")));
  assert.deepEqual([exportResult.code, exportResult.err], [0, ""]);
  const importResult = await withFaults(target, "KvPrewrite", () => target.txn("import", file("a.tikv")));
  assert.deepEqual([importResult.code, importResult.err], [0, ""]);
  assert.deepEqual(await target.checksum(), expected);
});

test("import rejects a corrupt file or a non-empty target before writing", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using target = await Fixture.open();
  await source.put(rows(50));
  for (const name of ["a.jsonl", "a.csv", "a.tikv"]) {
    const path = file(name);
    assert.equal((await source.txn("export", path)).code, 0);
    const [originalBytes, info] = [await readFile(path), await readFile(`${path}.info`, "utf8")];
    const assertRejected = async (pattern: RegExp, ...options: readonly string[]): Promise<void> => {
      const { code, err } = await target.txn("import", path, ...options);
      assert.equal(code, 2, err);
      assert.match(err, pattern);
      assert.equal((await target.checksum()).keys, 0);
    };
    await truncate(path, originalBytes.length - 5);
    await assertRejected(
      /has \d+ bytes, expected \d+: the file is truncated or modified; nothing is written/,
    );
    const modifiedBytes = Uint8Array.from(originalBytes);
    modifiedBytes[originalBytes.lastIndexOf("v")] = 0x77;
    await writeFile(path, modifiedBytes);
    await assertRejected(/SHA-256 mismatch: it was changed since the export; nothing is written/);
    await writeFile(path, originalBytes);
    await writeFile(`${path}.info`, info.replace('"tikvExport": 1', '"tikvExport": 2'));
    await assertRejected(/has format version 2, and this program reads version 1/);
    await writeFile(`${path}.info`, info.slice(0, 100));
    await assertRejected(/is damaged/);
    await rm(`${path}.info`);
    await assertRejected(/there is no ".*info", the manifest that verifies it/);
    await writeFile(`${path}.info`, info);
  }

  assert.equal((await target.txn("import", file("a.csv"))).code, 0);
  await target.put([["row/000007", "mine"], ["row/x", "mine"]]);
  const secondImport = await target.txn("import", file("a.csv"));
  assert.equal(secondImport.code, 2);
  assert.match(secondImport.err, /^tikv: Nothing is written: there is data .* row\/000000; pass --replace/);
  const replaceResult = await target.txn("import", file("a.csv"), "--replace");
  assert.deepEqual([replaceResult.code, replaceResult.err], [0, ""]);
  assert.equal((await target.checksum()).keys, 51);
});

test("Ctrl-C stops an export and an import at a resumable position", async () => {
  const stop = interruptLater();
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using target = await Fixture.open();
  await source.put(rows(20_000));
  const interrupt = async (
    { cluster }: Fixture,
    method: string,
    work: Promise<CliResult>,
  ): Promise<string> => {
    const before = cluster.calls.get(method) ?? 0;
    await until(() => (cluster.calls.get(method) ?? 0) > before + 1, `${method} is called`, 20_000);
    stop();
    const { code, err } = await work;
    assert.equal(code, 130, err);
    return err;
  };
  const scanDelay = source.cluster.faults.add({ method: "KvScan" }, fault.delay(20));
  const exportPromise = source.txn("export", file("a.tikv"));
  assert.match(
    await interrupt(source, "KvScan", exportPromise),
    /^tikv: stopped: \d+ (?:entry is|entries are) in .* --resume/,
  );
  scanDelay.remove();
  assert.equal((await source.txn("export", file("a.tikv"), "--resume")).code, 0);

  const prewriteDelay = target.cluster.faults.add({ method: "KvPrewrite" }, fault.delay(20));
  const stoppedResult = await interrupt(target, "KvPrewrite", target.txn("import", file("a.tikv")));
  prewriteDelay.remove();
  const [, skip = ""] = /^tikv: stopped: .* --skip-rows (\d+)$/.exec(stoppedResult) ?? [];
  // The message reports the exact number of rows written.
  assert.equal((await target.checksum()).keys, Number(skip));
  assert.equal((await target.txn("import", file("a.tikv"), "--skip-rows", skip)).code, 0);
  assert.deepEqual(await target.checksum(), await source.checksum());
});

test("--resume rejects an export from another cluster or keyspace", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using other = await Fixture.open("v2");
  await source.put(rows(3_000));
  const path = file("a.csv");
  const rule = source.cluster.faults.add({ method: "KvScan", skip: 2 }, FATAL_FAULT);
  await source.txn("export", path);
  rule.remove();
  const before = await readFile(path);
  const rejected = await other.txn("export", path, "--resume");
  assert.equal(rejected.code, 2);
  assert.match(
    rejected.err,
    /it was exported from cluster \d+, and this is cluster \d+, keyspace "DEFAULT"/,
  );
  assert.deepEqual(await readFile(path), before);
  assert.equal((await source.txn("export", path, "--resume")).code, 0);

  await other.put(rows(3_000));
  await other.cluster.createKeyspace("second");
  const stop = other.cluster.faults.add({ method: "KvScan", skip: 2 }, FATAL_FAULT);
  await other.txn("export", path, "--replace");
  stop.remove();
  const otherKeyspaceResult = await other.txn("export", path, "--resume", "--keyspace", "second");
  assert.equal(otherKeyspaceResult.code, 2);
  assert.match(otherKeyspaceResult.err, /keyspace "DEFAULT", and this is cluster \d+, keyspace "second"/);
});

test("a failed import prints the --skip-rows value to resume with", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using target = await Fixture.open();
  await source.put(rows(20_000));
  const expected = await source.checksum();
  assert.equal((await source.txn("export", file("a.tikv"))).code, 0);
  // This error fails the import after a few retries instead of being retried until the timeout.
  const fatalFault = fault.flashbackInProgress();
  const firstRowRule = target.cluster.faults.add({ method: "KvPrewrite", key: "row/000000" }, fatalFault);
  assert.match((await target.txn("import", file("a.tikv"))).err, /resume with --replace/);
  firstRowRule.remove();
  const rule = target.cluster.faults.add({ method: "KvPrewrite", key: "row/010000" }, fatalFault);
  const stoppedResult = await target.txn("import", file("a.tikv"), "--replace");
  rule.remove();
  const [, skip = ""] = /of 20000 entries are written.* --skip-rows (\d+)/.exec(stoppedResult.err) ?? [];
  assert.ok(stoppedResult.code >= 3 && Number(skip) > 0, stoppedResult.err);
  const resumeResult = await target.txn("import", file("a.tikv"), "--skip-rows", skip);
  assert.equal(resumeResult.code, 0, resumeResult.err);
  assert.deepEqual(await target.checksum(), expected);
  await target.put([["row/x", "1"], ["row/000000", "other"]]);
  const mismatchResult = await target.txn("import", file("a.tikv"), "--skip-rows", "19999");
  assert.equal(mismatchResult.code, 3);
  assert.match(mismatchResult.err, /All entries are written, but/);
});

test("import verifies by scanning if the stores lack the checksum coprocessor", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await using target = await Fixture.open();
  await source.put(rows(300));
  await source.txn("export", file("a.jsonl"));
  const rule = target.cluster.faults.add({ method: "Coprocessor" }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
  const importResult = await target.txn("import", file("a.jsonl"));
  assert.deepEqual([importResult.code, importResult.err], [0, ""]);
  rule.remove();
  assert.deepEqual(await target.checksum(), await source.checksum());
});

test("tikv txn rejects incomplete or ambiguous arguments", async () => {
  await using file = await temporaryFiles();
  const cases: readonly (readonly [args: readonly string[], pattern: RegExp])[] = [
    [["export"], /txn export needs FILE/],
    [["dump", "a.csv"], /txn takes export FILE or import FILE/],
    [["export", "-"], /needs a FILE; for pipes/],
    [["export", file("a.txt")], /has no known extension/],
    [["export", file("a.csv"), "--format", "xml"], /--format is "xml"/],
    [["export", file("a.csv"), "--resume"], /there is no ".*a.csv.info"/],
    [["export", file("a.csv"), "--resume", "--prefix", "a"], /--resume reuses the original settings/],
    [["export", file("a.csv"), "--skip-rows", "1"], /does not take --skip-rows/],
    [["import", file("a.csv")], /there is no such file/],
    [["import", file("a.csv"), "--prefix", "a"], /does not take --prefix/],
  ];
  for (const [args, pattern] of cases) {
    const { code, err } = await tikv("--pd", await closedAddress(), "txn", ...args);
    assert.equal(code, 2, err);
    assert.match(err, pattern);
  }
});

test("repeated exports to one file leave one GC barrier, and a complete one leaves none", async () => {
  await using file = await temporaryFiles();
  await using source = await Fixture.open();
  await source.put(rows(3_000));
  for (let run = 0; run < 2; run++) {
    const rule = source.cluster.faults.add({ method: "KvScan", skip: 2 }, fault.requestError("no more"));
    assert.equal((await source.txn("export", file("a.tikv"), "--replace")).code, 3);
    rule.remove();
    assert.equal((await source.client.pd.safePoints.state()).barriers.length, 1);
    // Simulates a crash before the first checkpoint.
    await rm(file("a.tikv.info"));
  }
  assert.equal((await source.txn("export", file("a.tikv"), "--replace")).code, 0);
  assert.deepEqual((await source.client.pd.safePoints.state()).barriers, []);
});
