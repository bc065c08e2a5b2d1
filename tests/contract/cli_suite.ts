// SPDX-License-Identifier: Apache-2.0
// The data commands of the CLI, run in this process.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { main } from "../../cli/tikv.ts";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { interruptLater, temporaryFiles, tikv, tikvOk } from "../helpers/command_line.ts";
import { until } from "../helpers/until.ts";
import { type Backend, type Capability, contract, type Scene } from "./backend.ts";
import { writeEmpty } from "./txn_empty_suite.ts";
import { allOf, splitAt, text, write } from "./txn_scene.ts";

const WAIT_MS = 120_000;
const DATA = { "café": "thé\r\n", "formula": "=1+1", "path": "C:\\x41\\\\", "phone": "+44 20" };

interface CliScene extends Scene {
  /** The options that address the cluster and its data mode. */
  readonly at: readonly string[];
  file(name: string): string;
}

function cliContract(
  backend: Backend,
  name: string,
  needs: readonly Capability[],
  body: (scene: CliScene) => Promise<void>,
): void {
  contract(backend, `cli: ${name}`, { needs: ["command-line", ...needs] }, async (scene) => {
    await using file = await temporaryFiles();
    const { target, options: { apiVersion = 1, keyspace, tls } } = scene.cluster;
    const at = ["--pd", String(target), "--api-version", String(apiVersion), "--timeout-ms", String(WAIT_MS)];
    if (backend.mode === "txn") at.push("--txn");
    if (keyspace !== undefined) at.push("--keyspace", keyspace);
    for (const [part, pem] of Object.entries(tls ?? {})) {
      if (!["ca", "cert", "key"].includes(part) || typeof pem !== "string") continue;
      await writeFile(file(part), pem);
      at.push(`--tls-${part}`, file(part));
    }
    await body({ ...scene, at, file });
  });
}

function keysAndDumps(backend: Backend): void {
  cliContract(
    backend,
    "put, get, scan, delete, dump and load round-trip keys and values",
    [],
    async ({ at, prefix, file }) => {
      const scan = async (): Promise<unknown> => {
        const lines = (await tikvOk(...at, "scan", "--prefix", prefix, "--json")).split("\n").filter((line) =>
          line !== ""
        );
        return Object.fromEntries(
          lines.map((line) => JSON.parse(line)).map(({ key, value }) => [key.slice(prefix.length), value]),
        );
      };
      for (const [key, value] of Object.entries(DATA)) await tikvOk(...at, "put", prefix + key, value);
      assert.equal(await tikvOk(...at, "get", `${prefix}path`), DATA.path);
      await writeFile(file("dump"), await tikvOk(...at, "dump", "--prefix", prefix));
      await tikvOk(...at, "delete", `${prefix}path`);
      assert.equal((await tikv(...at, "get", `${prefix}path`)).code, 1);
      await tikvOk(...at, "delete", "--prefix", prefix, "--yes");
      assert.deepEqual(await scan(), {});
      await tikvOk(...at, "load", file("dump"));
      assert.deepEqual(await scan(), DATA);
    },
  );

  cliContract(
    backend,
    "count",
    [backend.mode === "txn" ? "txn-checksum" : "checksum"],
    async ({ at, prefix }) => {
      for (const key of ["a", "b", "c"]) await tikvOk(...at, "put", prefix + key, "1");
      assert.equal(await tikvOk(...at, "count", "--prefix", prefix), "3");
      const range = ["--start", `${prefix}b`, "--end", `${prefix}z`];
      assert.deepEqual(JSON.parse(await tikvOk(...at, "count", ...range, "--json")), { count: 2 });
      assert.equal(await tikvOk(...at, "count", "--prefix", `${prefix}x`), "0");
    },
  );
}

export function rawCliSuite(backend: Backend): void {
  keysAndDumps(backend);

  cliContract(
    backend,
    "dump and load preserve TTLs",
    ["ttl", "strict-api"],
    async ({ at, client, prefix, file }) => {
      const raw = client.raw.sub(prefix);
      await raw.batchPut([{ key: "session", value: "ada", ttlSeconds: 86_400 }, ["user", ""]]);
      // A V1 cluster with TTL support also serves clients that do not declare it.
      const plain = at.map((word) => word === "v1ttl" ? "v1" : word);
      const expired = JSON.stringify({
        key: `${prefix}old`,
        value: "x",
        ttlExpiresAt: "2001-01-01T00:00:00Z",
      });
      await writeFile(file("dump"), `${await tikvOk(...plain, "dump", "--prefix", prefix)}\n${expired}`);
      await raw.batchDelete(["session", "user"]);
      await tikvOk(...plain, "load", file("dump"));
      assert.equal(Math.round((await raw.ttl("session") ?? 0) / 3_600), 24);
      assert.deepEqual([await raw.ttl("user"), await raw.ttl("old")], [Infinity, undefined]);
    },
  );

  cliContract(
    backend,
    "load drops TTLs only with --no-ttl",
    ["no-ttl"],
    async ({ at, client, prefix, file }) => {
      await writeFile(
        file("dump"),
        JSON.stringify({ key: prefix, value: "x", ttlExpiresAt: "2999-01-01T00:00:00Z" }),
      );
      assert.match((await tikv(...at, "load", file("dump"))).err, /--no-ttl.*nothing is written/);
      assert.equal(await client.raw.get(prefix), undefined);
      await tikvOk(...at, "load", file("dump"), "--no-ttl");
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

/** Another keyspace if the cluster can create one, else a playground. */
async function targetOf(backend: Backend, scene: CliScene): Promise<Target> {
  const { prefix, cluster, control } = scene;
  const copy = [...scene.at, "copy", "--state", scene.file("state"), "--to"];
  if (backend.lacks.keyspaces === undefined) {
    await control.createKeyspace("cli_copy");
    const client = await scene.connect({ keyspace: "cli_copy" });
    copy.push(`tikv://${cluster.target}?keyspaceName=cli_copy`);
    return { client, prefix, copy, [Symbol.asyncDispose]: () => client.close() };
  }
  const { apiVersion, keyspace } = cluster.options;
  const keyspaces = keyspace === undefined ? undefined : [keyspace];
  const other = await Playground.start({ apiVersion, keyspaces, dataMode: "txn", clusterId: 77n, ports: {} });
  const client = await connect(other, { dataMode: "txn", keyspace, timeoutMs: WAIT_MS });
  copy.push(other.pdAddresses.join());
  return { client, prefix, copy, [Symbol.asyncDispose]: () => client.close().then(() => other.close()) };
}

async function barriersOf({ client }: Scene): Promise<string[]> {
  return (await client.pd.safePoints.state()).barriers.map(({ name }) => name);
}

/** Runs `work` while the store that led a key is down. */
async function withoutLeader(
  { client, control, prefix }: Scene,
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
  keysAndDumps(backend);
  exportTests(backend);
  copyTests(backend);
  backupTests(backend);

  cliContract(backend, "gc and doctor show a barrier that blocks GC", ["gc"], async ({ at, client }) => {
    const ts = await client.pd.timestamp();
    const cluster = at.filter((word) => word !== "--txn");
    await client.pd.safePoints.setBarrier({ name: "forgotten", ts, ttlMs: Infinity });
    try {
      assert.match(await tikvOk(...cluster, "gc", "--keep", "0s", "--wait-ms", "0"), /further: .*forgotten/);
      assert.match(await tikvOk(...cluster, "gc"), new RegExp(`forgotten +${ts} .*until it is deleted`));
      assert.match((await tikv(...at, "doctor")).out, /GC barrier forgotten.*blocks GC/);
    } finally {
      await client.pd.safePoints.deleteBarrier("forgotten");
    }
  });

  cliContract(backend, "dump holds back GC while its consumer is slow", ["gc"], async (scene) => {
    const { at, client, prefix } = scene;
    await write(scene, { a: "1" });
    const [ts, before] = [await client.pd.timestamp(), await barriersOf(scene)];
    let isHeld = false;
    const code = await main([...at, "dump", "--prefix", prefix, "--ts", String(ts)], async () => {
      isHeld = (await client.gc(await client.pd.timestamp(), { waitMs: 0 })).safePoint <= ts;
    });
    assert.deepEqual([code, isHeld], [0, true]);
    assert.deepEqual((await barriersOf(scene)).filter((name) => !before.includes(name)), []);
  });
}

function exportTests(backend: Backend): void {
  cliContract(backend, "export and import preserve every entry", ["txn-checksum"], async (scene) => {
    const { at, prefix, file } = scene;
    await write(scene, DATA);
    await writeEmpty(scene, ["empty"]);
    for (const path of ["a.tikv", "a.jsonl", "a.csv"].map(file)) {
      await tikvOk(...at, "txn", "export", path, "--prefix", prefix);
      await tikvOk(...at, "delete", "--prefix", prefix, "--yes");
      await tikvOk(...at, "txn", "import", path);
      assert.deepEqual(await allOf(scene), { ...DATA, empty: "" });
    }
  });

  cliContract(
    backend,
    "import detects changes that cancel out in the checksum",
    ["txn-checksum"],
    async (scene) => {
      const { at, prefix } = scene;
      const path = scene.file("a.jsonl");
      await write(scene, { ada: "waits", bob: "waits" });
      await tikvOk(...at, "txn", "export", path, "--prefix", prefix);
      await write(scene, { ada: "other", bob: "other" });
      for (const replace of [[], ["--replace"]]) {
        const { code, err } = await tikv(...at, "txn", "import", path, "--skip-rows", "2", ...replace);
        assert.equal(code, 3, err);
        assert.match(err, /2 changed \(first: .*ada\)/);
      }
      await writeFile(path, (await readFile(path, "utf8")).replaceAll("waits", "WRONG"));
      assert.match((await tikv(...at, "txn", "import", path, "--replace")).err, /SHA-256 mismatch/);
      assert.match((await tikv(...at, "txn", "export", path, "--resume")).err, /SHA-256 mismatch/);
      assert.deepEqual(await allOf(scene), { ada: "other", bob: "other" });
    },
  );

  cliContract(
    backend,
    "export and import survive a killed store",
    ["stores", "split"],
    async (scene) => {
      const { at, prefix } = scene;
      const path = scene.file("a.tikv");
      await splitAt(scene, "m");
      await write(scene, DATA);
      // A prewrite lock keeps the export in the second region until the store is down.
      const [prewritten, killed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const writer = await scene.connect({
        interceptors: [async (call, next) => {
          if (call.method === "KvCommit") {
            prewritten.resolve();
            await killed.promise;
          }
          return await next(call);
        }],
      });
      const writing = writer.transaction((txn) => txn.put(`${prefix}phone`, DATA.phone), { commit: "async" });
      await prewritten.promise;
      const exporting = tikv(...at, "txn", "export", path, "--prefix", prefix);
      await until(() => existsSync(path), "the export starts", WAIT_MS);
      await withoutLeader(scene, "phone", async () => {
        killed.resolve();
        const [{ code, err }] = await Promise.all([exporting, writing]);
        assert.equal(code, 0, err);
        await tikvOk(...at, "delete", "--prefix", prefix, "--yes");
        await tikvOk(...at, "txn", "import", path);
      });
      assert.deepEqual(await allOf(scene), DATA);
    },
  );
}

function copyTests(backend: Backend): void {
  const needs = ["change-feed"] as const;

  cliContract(backend, "copy stays in its range, copies empty values and survives GC between runs", [
    ...needs,
    "gc",
  ], async (scene) => {
    await using opened = await targetOf(backend, scene);
    // An unbounded range must not contain the keys of other tests.
    const prefix = `\u{10ffff}${scene.prefix}`;
    const [source, target] = [{ ...scene, prefix }, { ...opened, prefix }];
    const copy = [...target.copy, "--start", `${prefix}zone/`, "--once"];
    const before = await barriersOf(scene);
    const added = async (): Promise<string[]> =>
      (await barriersOf(scene)).filter((name) => !before.includes(name));
    await write(target, { "year/1": "own" });
    await writeEmpty(source, ["zone/1"]);
    await tikvOk(...copy);
    assert.match((await added()).join(), /^tikv-copy-[0-9a-f]+$/);
    await write(source, { "year/1": "foreign", "zone/2": "2" });
    await writeEmpty(source, ["zone/3"]);
    await scene.client.gc(await scene.client.pd.timestamp(), { waitMs: 0 });
    await tikvOk(...copy, "--keep", "0s");
    assert.deepEqual(await allOf(target), { "year/1": "own", "zone/1": "", "zone/2": "2", "zone/3": "" });
    assert.deepEqual(await added(), []);
  });

  cliContract(backend, "copy detects changes that cancel out in the checksum", needs, async (scene) => {
    await using target = await targetOf(backend, scene);
    const copy = [...target.copy, "--prefix", scene.prefix, "--once"];
    await write(scene, { ada: "100", bob: "100" });
    assert.match(await tikvOk(...copy), /^equal/);
    await write(target, { ada: "999", bob: "999" });
    const { code, out, err } = await tikv(...copy);
    assert.equal(code, 1);
    assert.match(err, /resuming does not repair the target/);
    assert.match(out, /^different.* 2 changed \(first: .*ada\)$/);
    await scene.client.transaction((txn) => txn.delete(`${scene.prefix}ada`));
    await target.client.transaction((txn) => txn.delete(`${scene.prefix}bob`));
    await write(target, { cy: "1" });
    assert.match(
      (await tikv(...copy, "--keep", "0s")).out,
      /: 1 missing \(first: .*bob\), 1 extra \(first: .*cy\)$/,
    );
  });

  cliContract(backend, "copy survives a killed store and SIGTERM", [...needs, "stores"], async (scene) => {
    await using target = await targetOf(backend, scene);
    const copy = [...target.copy, "--prefix", scene.prefix];
    const arrives = (key: string): Promise<void> =>
      until(async () => key in await allOf(target), key, WAIT_MS);
    await write(scene, { a: "1" });
    const terminate = interruptLater("SIGTERM");
    const following = tikv(...copy);
    try {
      await arrives("a");
      await withoutLeader(scene, "b", () => write(scene, { b: "2" }).then(() => arrives("b")));
    } finally {
      terminate();
    }
    assert.equal((await following).code, 143);
    await write(scene, { a: "3" });
    assert.match(await tikvOk(...copy, "--once", "--keep", "0s"), /^equal/);
    assert.deepEqual(await allOf(target), { a: "3", b: "2" });
  });
}

function backupTests(backend: Backend): void {
  cliContract(backend, "a backup restores each commit, also to another keyspace or cluster", [
    "change-feed",
  ], async (scene) => {
    await using target = await targetOf(backend, scene);
    const { at, prefix } = scene;
    const backup = [...at, "backup", scene.file("backup"), "--prefix", prefix, "--once"];
    await write(scene, DATA);
    await tikvOk(...backup);
    const ts = await writeEmpty(scene, ["empty"]);
    await tikvOk(...at, "delete", "--prefix", prefix, "--yes");
    await tikvOk(...backup, "--hold-gc", "0s");
    const restore = [...at, "restore", scene.file("backup"), "--until"];
    await tikvOk(...restore, String(ts - 1n));
    assert.deepEqual(await allOf(scene), DATA);
    const keyspace = backend.lacks.keyspaces === undefined ? ["--keyspace", "cli_copy"] : [];
    await tikvOk(...restore, String(ts), "--pd", target.copy.at(-1) ?? "", ...keyspace);
    assert.deepEqual(await allOf(target), { ...DATA, empty: "" });
  });
}
