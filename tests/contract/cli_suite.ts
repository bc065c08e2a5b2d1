// SPDX-License-Identifier: Apache-2.0
// The data commands of the CLI, run in this process.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { main } from "../../cli/tikv.ts";
import { type Client, connect, physicalMsOf } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { interruptLater, temporaryFiles, tikv, tikvOk } from "../helpers/command_line.ts";
import { until } from "../helpers/until.ts";
import { type Backend, type Capability, contract, type Fixture } from "./backend.ts";
import { writeEmpty } from "./txn_empty_suite.ts";
import { scanAll, splitAt, text, write } from "./txn_fixture.ts";

const TIMEOUT_MS = 120_000;
const DATA = { "café": "thé\r\n", "formula": "=1+1", "path": "C:\\x41\\\\", "phone": "+44 20" };

interface CliFixture extends Fixture {
  /** The CLI flags that select the cluster and its data mode. */
  readonly clusterArgs: readonly string[];
  file(name: string): string;
}

function cliContract(
  backend: Backend,
  name: string,
  needs: readonly Capability[],
  body: (fixture: CliFixture) => Promise<void>,
): void {
  contract(backend, `cli: ${name}`, { needs: ["command-line", ...needs] }, async (fixture) => {
    await using file = await temporaryFiles();
    const { target, options: { apiVersion = 1, keyspace, tls } } = fixture.cluster;
    const clusterArgs = [
      "--pd",
      String(target),
      "--api-version",
      String(apiVersion),
      "--timeout-ms",
      String(TIMEOUT_MS),
    ];
    if (backend.mode === "txn") clusterArgs.push("--txn");
    if (keyspace !== undefined) clusterArgs.push("--keyspace", keyspace);
    for (const [pemKind, pem] of Object.entries(tls ?? {})) {
      if (!["ca", "cert", "key"].includes(pemKind) || typeof pem !== "string") continue;
      await writeFile(file(pemKind), pem);
      clusterArgs.push(`--tls-${pemKind}`, file(pemKind));
    }
    await body({ ...fixture, clusterArgs, file });
  });
}

function keyAndDumpTests(backend: Backend): void {
  cliContract(
    backend,
    "put, get, scan, delete, dump and load round-trip keys and values",
    [],
    async ({ clusterArgs, prefix, file }) => {
      const scan = async (): Promise<unknown> => {
        const lines = (await tikvOk(...clusterArgs, "scan", "--prefix", prefix, "--json")).split("\n").filter(
          (line) => line !== "",
        );
        return Object.fromEntries(
          lines.map((line) => JSON.parse(line)).map(({ key, value }) => [key.slice(prefix.length), value]),
        );
      };
      for (const [key, value] of Object.entries(DATA)) {
        await tikvOk(...clusterArgs, "put", prefix + key, value);
      }
      assert.equal(await tikvOk(...clusterArgs, "get", `${prefix}path`), DATA.path);
      await writeFile(file("dump"), await tikvOk(...clusterArgs, "dump", "--prefix", prefix));
      await tikvOk(...clusterArgs, "delete", `${prefix}path`);
      assert.equal((await tikv(...clusterArgs, "get", `${prefix}path`)).code, 1);
      await tikvOk(...clusterArgs, "delete", "--prefix", prefix, "--yes");
      assert.deepEqual(await scan(), {});
      await tikvOk(...clusterArgs, "load", file("dump"));
      assert.deepEqual(await scan(), DATA);
    },
  );

  cliContract(
    backend,
    "count prints the number of keys in a prefix or range",
    backend.mode === "txn" ? [] : ["checksum"],
    async ({ clusterArgs, prefix }) => {
      for (const key of ["a", "b", "c"]) await tikvOk(...clusterArgs, "put", prefix + key, "1");
      assert.equal(await tikvOk(...clusterArgs, "count", "--prefix", prefix), "3");
      const range = ["--start", `${prefix}b`, "--end", `${prefix}z`];
      assert.deepEqual(JSON.parse(await tikvOk(...clusterArgs, "count", ...range, "--json")), { count: 2 });
      assert.equal(await tikvOk(...clusterArgs, "count", "--prefix", `${prefix}x`), "0");
    },
  );
}

export function rawCliSuite(backend: Backend): void {
  keyAndDumpTests(backend);

  cliContract(
    backend,
    "dump and load preserve TTLs",
    ["ttl"],
    async ({ clusterArgs, client, prefix, file }) => {
      const raw = client.raw.sub(prefix);
      await raw.batchPut([{ key: "session", value: "ada", ttlSeconds: 86_400 }, ["user", ""]]);
      // A V1 cluster with TTL support also serves clients that use plain API V1.
      const plainV1Args = clusterArgs.map((arg) => arg === "v1ttl" ? "v1" : arg);
      const expired = JSON.stringify({
        key: `${prefix}old`,
        value: "x",
        ttlExpiresAt: "2001-01-01T00:00:00Z",
      });
      await writeFile(
        file("dump"),
        `${await tikvOk(...plainV1Args, "dump", "--prefix", prefix)}\n${expired}`,
      );
      await raw.batchDelete(["session", "user"]);
      await tikvOk(...plainV1Args, "load", file("dump"));
      assert.equal(Math.round((await raw.ttl("session") ?? 0) / 3_600), 24);
      assert.deepEqual([await raw.ttl("user"), await raw.ttl("old")], [Infinity, undefined]);
    },
  );

  cliContract(
    backend,
    "load drops TTLs only with --no-ttl",
    ["no-ttl"],
    async ({ clusterArgs, client, prefix, file }) => {
      await writeFile(
        file("dump"),
        JSON.stringify({ key: prefix, value: "x", ttlExpiresAt: "2999-01-01T00:00:00Z" }),
      );
      assert.match((await tikv(...clusterArgs, "load", file("dump"))).err, /--no-ttl.*nothing is written/);
      assert.equal(await client.raw.get(prefix), undefined);
      await tikvOk(...clusterArgs, "load", file("dump"), "--no-ttl");
      assert.equal(text(await client.raw.get(prefix)), "x");
    },
  );
}

interface Target extends AsyncDisposable {
  readonly client: Client;
  readonly prefix: string;
  /** The `copy` arguments for this target, without a range. */
  readonly copy: readonly string[];
}

/** Opens the copy target: another keyspace if the cluster can create one, otherwise a playground. */
async function openTarget(backend: Backend, fixture: CliFixture): Promise<Target> {
  const { prefix, cluster, control } = fixture;
  const copy = [...fixture.clusterArgs, "copy", "--state", fixture.file("state"), "--to"];
  if (backend.lacks.keyspaces === undefined) {
    await control.createKeyspace("cli_copy");
    const client = await fixture.connect({ keyspace: "cli_copy" });
    copy.push(`tikv://${cluster.target}?keyspaceName=cli_copy`);
    return { client, prefix, copy, [Symbol.asyncDispose]: () => client.close() };
  }
  const { apiVersion, keyspace } = cluster.options;
  const keyspaces = keyspace === undefined ? undefined : [keyspace];
  const other = await Playground.start({ apiVersion, keyspaces, dataMode: "txn", clusterId: 77n, ports: {} });
  const client = await connect(other, { dataMode: "txn", keyspace, timeoutMs: TIMEOUT_MS });
  copy.push(other.pdAddresses.join());
  return { client, prefix, copy, [Symbol.asyncDispose]: () => client.close().then(() => other.close()) };
}

async function barriersOf({ client }: Fixture): Promise<string[]> {
  return (await client.pd.safePoints.state()).barriers.map(({ name }) => name);
}

/** Runs `work` while the store with the leader of the key's region is down. */
async function withoutLeader(
  { client, control, prefix }: Fixture,
  key: string,
  work: () => Promise<unknown>,
): Promise<void> {
  const id = (await client.pd.region(prefix + key))?.leader?.storeId;
  assert.ok(id !== undefined);
  await control.stopStore(id);
  try {
    await work();
  } finally {
    await control.startStore(id);
  }
}

export function txnCliSuite(backend: Backend): void {
  keyAndDumpTests(backend);
  exportTests(backend);
  copyTests(backend);
  backupTests(backend);

  cliContract(
    backend,
    "gc and doctor show a barrier that blocks GC",
    ["gc"],
    async ({ clusterArgs, client }) => {
      const ts = await client.pd.timestamp();
      const cluster = clusterArgs.filter((arg) => arg !== "--txn");
      await client.pd.safePoints.setBarrier({ name: "forgotten", ts, ttlMs: Infinity });
      // `--keep 0s` targets the start of the TSO's current tick, which must be after the barrier.
      await poll("the TSO ticks", async () => physicalMsOf(await client.pd.timestamp()) > physicalMsOf(ts));
      try {
        assert.match(
          await tikvOk(...cluster, "gc", "--keep", "0s", "--wait-ms", "0"),
          /further: .*forgotten/,
        );
        assert.match(await tikvOk(...cluster, "gc"), new RegExp(`forgotten +${ts} .*until it is deleted`));
        assert.match((await tikv(...clusterArgs, "doctor")).out, /GC barrier forgotten.*blocks GC/);
      } finally {
        await client.pd.safePoints.deleteBarrier("forgotten");
      }
    },
  );

  cliContract(
    backend,
    "the advice of doctor removes a global barrier",
    ["gc", "new-pd"],
    async ({ clusterArgs, client }) => {
      const { safePoints } = client.pd;
      const ts = await client.pd.timestamp();
      await safePoints.setBarrier({ name: "everywhere", ts, ttlMs: Infinity }, { isGlobal: true });
      try {
        const { blocker } = await client.gc(await client.pd.timestamp(), { waitMs: 0 });
        assert.equal(
          blocker,
          `GlobalGCBarrier { BarrierID: "everywhere", BarrierTS: ${ts}, ExpirationTime: "<nil>" }`,
        );
        const { out } = await tikv(...clusterArgs, "doctor");
        assert.match(out, /GC barrier everywhere \(global\).*blocks GC/);
        assert.match(out, /deleteBarrier\(name, \{ isGlobal: true \}\)/);
      } finally {
        await safePoints.deleteBarrier("everywhere", { isGlobal: true });
      }
      assert.doesNotMatch((await tikv(...clusterArgs, "doctor")).out, /everywhere/);
    },
  );

  cliContract(
    backend,
    "dump blocks GC with a barrier while its consumer is slow",
    ["gc"],
    async (fixture) => {
      const { clusterArgs, client, prefix } = fixture;
      await write(fixture, { a: "1" });
      const [ts, before] = [await client.pd.timestamp(), await barriersOf(fixture)];
      let isGcBlocked = false;
      const code = await main([...clusterArgs, "dump", "--prefix", prefix, "--ts", String(ts)], async () => {
        isGcBlocked = (await client.gc(await client.pd.timestamp(), { waitMs: 0 })).safePoint <= ts;
      });
      assert.deepEqual([code, isGcBlocked], [0, true]);
      assert.deepEqual((await barriersOf(fixture)).filter((name) => !before.includes(name)), []);
    },
  );
}

function exportTests(backend: Backend): void {
  cliContract(backend, "export and import preserve every entry", [], async (fixture) => {
    const { clusterArgs, prefix, file } = fixture;
    await write(fixture, DATA);
    await writeEmpty(fixture, ["empty"]);
    for (const path of ["a.tikv", "a.jsonl", "a.csv"].map(file)) {
      await tikvOk(...clusterArgs, "txn", "export", path, "--prefix", prefix);
      await tikvOk(...clusterArgs, "delete", "--prefix", prefix, "--yes");
      await tikvOk(...clusterArgs, "txn", "import", path);
      assert.deepEqual(await scanAll(fixture), { ...DATA, empty: "" });
    }
  });

  cliContract(
    backend,
    "import detects changes that cancel out in the checksum",
    [],
    async (fixture) => {
      const { clusterArgs, prefix } = fixture;
      const path = fixture.file("a.jsonl");
      await write(fixture, { ada: "waits", bob: "waits" });
      await tikvOk(...clusterArgs, "txn", "export", path, "--prefix", prefix);
      await write(fixture, { ada: "other", bob: "other" });
      for (const replace of [[], ["--replace"]]) {
        const { code, err } = await tikv(
          ...clusterArgs,
          "txn",
          "import",
          path,
          "--skip-rows",
          "2",
          ...replace,
        );
        assert.equal(code, 3, err);
        assert.match(err, /2 changed \(first: .*ada\)/);
      }
      await writeFile(path, (await readFile(path, "utf8")).replaceAll("waits", "WRONG"));
      assert.match((await tikv(...clusterArgs, "txn", "import", path, "--replace")).err, /SHA-256 mismatch/);
      assert.match((await tikv(...clusterArgs, "txn", "export", path, "--resume")).err, /SHA-256 mismatch/);
      assert.deepEqual(await scanAll(fixture), { ada: "other", bob: "other" });
    },
  );

  cliContract(backend, "export and import survive a killed store", ["stores", "split"], async (fixture) => {
    const { clusterArgs, prefix } = fixture;
    const path = fixture.file("a.tikv");
    await splitAt(fixture, "m");
    await write(fixture, DATA);
    // A prewrite lock blocks the export in the second region until the store is down.
    const [prewritten, killed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const writer = await fixture.connect({
      interceptors: [async (call, next) => {
        if (call.method === "KvCommit") {
          prewritten.resolve();
          await killed.promise;
        }
        return await next(call);
      }],
    });
    const writePromise = writer.transaction((txn) => txn.put(`${prefix}phone`, DATA.phone), {
      commit: "async",
    });
    await prewritten.promise;
    const exportPromise = tikv(...clusterArgs, "txn", "export", path, "--prefix", prefix);
    await until(() => existsSync(path), "the export starts", TIMEOUT_MS);
    await withoutLeader(fixture, "phone", async () => {
      killed.resolve();
      const [{ code, err }] = await Promise.all([exportPromise, writePromise]);
      assert.equal(code, 0, err);
      await tikvOk(...clusterArgs, "delete", "--prefix", prefix, "--yes");
      await tikvOk(...clusterArgs, "txn", "import", path);
    });
    assert.deepEqual(await scanAll(fixture), DATA);
  });
}

function copyTests(backend: Backend): void {
  const needs = ["change-feed"] as const;

  cliContract(backend, "copy stays in its range, copies empty values and survives GC between runs", [
    ...needs,
    "gc",
  ], async (fixture) => {
    await using copyTarget = await openTarget(backend, fixture);
    // An unbounded range must not contain the keys of other tests.
    const prefix = `\u{10ffff}${fixture.prefix}`;
    const [source, target] = [{ ...fixture, prefix }, { ...copyTarget, prefix }];
    const copy = [...target.copy, "--start", `${prefix}zone/`, "--once"];
    const before = await barriersOf(fixture);
    const newBarriers = async (): Promise<string[]> =>
      (await barriersOf(fixture)).filter((name) => !before.includes(name));
    await write(target, { "year/1": "own" });
    await writeEmpty(source, ["zone/1"]);
    await tikvOk(...copy);
    assert.match((await newBarriers()).join(), /^tikv-copy-[0-9a-f]+$/);
    await write(source, { "year/1": "foreign", "zone/2": "2" });
    await writeEmpty(source, ["zone/3"]);
    await fixture.client.gc(await fixture.client.pd.timestamp(), { waitMs: 0 });
    await tikvOk(...copy, "--keep", "0s");
    assert.deepEqual(await scanAll(target), { "year/1": "own", "zone/1": "", "zone/2": "2", "zone/3": "" });
    assert.deepEqual(await newBarriers(), []);
  });

  cliContract(backend, "copy detects changes that cancel out in the checksum", needs, async (fixture) => {
    await using target = await openTarget(backend, fixture);
    const copy = [...target.copy, "--prefix", fixture.prefix, "--once"];
    await write(fixture, { ada: "100", bob: "100" });
    assert.match(await tikvOk(...copy), /^equal/);
    await write(target, { ada: "999", bob: "999" });
    const { code, out, err } = await tikv(...copy);
    assert.equal(code, 1);
    assert.match(err, /resuming does not repair the target/);
    assert.match(out, /^different.* 2 changed \(first: .*ada\)$/);
    await fixture.client.transaction((txn) => txn.delete(`${fixture.prefix}ada`));
    await target.client.transaction((txn) => txn.delete(`${fixture.prefix}bob`));
    await write(target, { cy: "1" });
    assert.match(
      (await tikv(...copy, "--keep", "0s")).out,
      /: 1 missing \(first: .*bob\), 1 extra \(first: .*cy\)$/,
    );
  });

  cliContract(backend, "copy survives a killed store and SIGTERM", [...needs, "stores"], async (fixture) => {
    await using target = await openTarget(backend, fixture);
    const copy = [...target.copy, "--prefix", fixture.prefix];
    const waitForKey = (key: string): Promise<void> =>
      until(async () => key in await scanAll(target), key, TIMEOUT_MS);
    await write(fixture, { a: "1" });
    const terminate = interruptLater("SIGTERM");
    const copyPromise = tikv(...copy);
    try {
      await waitForKey("a");
      await withoutLeader(fixture, "b", () => write(fixture, { b: "2" }).then(() => waitForKey("b")));
    } finally {
      terminate();
    }
    assert.equal((await copyPromise).code, 143);
    await write(fixture, { a: "3" });
    assert.match(await tikvOk(...copy, "--once", "--keep", "0s"), /^equal/);
    assert.deepEqual(await scanAll(target), { a: "3", b: "2" });
  });
}

function backupTests(backend: Backend): void {
  cliContract(backend, "a backup can be restored to any commit, even into another keyspace or cluster", [
    "change-feed",
  ], async (fixture) => {
    await using target = await openTarget(backend, fixture);
    const { clusterArgs, prefix } = fixture;
    const backup = [...clusterArgs, "backup", fixture.file("backup"), "--prefix", prefix, "--once"];
    await write(fixture, DATA);
    await tikvOk(...backup);
    const ts = await writeEmpty(fixture, ["empty"]);
    await tikvOk(...clusterArgs, "delete", "--prefix", prefix, "--yes");
    await tikvOk(...backup, "--hold-gc", "0s");
    const restore = [...clusterArgs, "restore", fixture.file("backup"), "--until"];
    await tikvOk(...restore, String(ts - 1n));
    assert.deepEqual(await scanAll(fixture), DATA);
    const keyspace = backend.lacks.keyspaces === undefined ? ["--keyspace", "cli_copy"] : [];
    await tikvOk(...restore, String(ts), "--pd", target.copy.at(-1) ?? "", ...keyspace);
    assert.deepEqual(await scanAll(target), { ...DATA, empty: "" });
  });
}
