// SPDX-License-Identifier: Apache-2.0
// The persistent playground within one process. tests/chaos/data_dir_test.ts kills it and fills its disk.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { type Client, codec, connect, Rpc } from "../../mod.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { lockSocketFile } from "../../src/server/data_directory.ts";
import { WalFile } from "../../src/server/wal_file.ts";
import { checkHistory, writeHistory } from "../compat/data_dir/history.ts";
import { temporaryFiles, tikv } from "../helpers/command_line.ts";
import { leaveLock } from "../helpers/orphan_locks.ts";
import { testUnless } from "../helpers/skip.ts";

const LONG_TIMEOUT = { timeout: 120_000 };
const TEXT = { key: codec.utf8, value: codec.utf8 };

const walOf = (dataDir: string): string => join(dataDir, "playground.wal");
const snapshotEndOf = (dataDir: string): number => Number(readFileSync(walOf(dataDir)).readBigUInt64LE(12));
const contentsOf = (dataDir: string): unknown =>
  readdirSync(dataDir).sort().map((name) => [name, readFileSync(join(dataDir, name))]);

async function withPlayground<T>(
  options: PlaygroundOptions,
  body: (client: Client, cluster: Playground) => Promise<T> | T,
): Promise<T> {
  await using cluster = await Playground.start(options);
  await using client = await connect(cluster, { timeoutMs: 60_000, attemptTimeoutMs: 30_000 });
  return await body(client, cluster);
}

function rawKeys(dataDir: string): Promise<string[]> {
  return withPlayground({ dataDir }, (client) => client.raw.sub("", TEXT).scanKeys({}).toArray());
}

/** Asserts that startup fails and leaves the directory unchanged. */
async function assertStartFails(
  options: PlaygroundOptions & { dataDir: string },
  message: RegExp,
): Promise<void> {
  const before = contentsOf(options.dataDir);
  await assert.rejects(Playground.start(options), message);
  assert.deepEqual(contentsOf(options.dataDir), before);
}

test("a restart replays all state from the WAL", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  await checkHistory(file("a/b"), await writeHistory(file("a/b")));
});

test("compaction keeps all state and bounds the WAL's size", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const tokens = await writeHistory(dataDir);
  await withPlayground({ dataDir, clock: new ManualClock() }, async ({ raw }) => {
    for (let i = 0; i < 20; i++) await raw.put("zz", new Uint8Array(100_000).fill(i));
  });
  assert.ok(snapshotEndOf(dataDir) > 200_000 && statSync(walOf(dataDir)).size < 1_500_000);
  await checkHistory(dataDir, tokens);
});

test("each change is written to the WAL before its call returns", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  let copies = 0;
  const readAfterCrash = <T>(read: Parameters<typeof withPlayground<T>>[1]): Promise<T> => {
    const dataDir = file(`copy-${copies++}`);
    cpSync(file("data"), dataDir, { recursive: true });
    return withPlayground({ dataDir }, read);
  };
  await withPlayground({ dataDir: file("data"), apiVersion: 2 }, async (client, cluster) => {
    await client.raw.put("a", "1");
    assert.equal(await readAfterCrash(({ raw }) => raw.has("a")), true);
    await client.pd.safePoints.setBarrier({ name: "b", ts: await client.pd.timestamp(), ttlMs: 3_600_000 });
    assert.equal((await readAfterCrash(({ pd }) => pd.safePoints.state())).barriers.length, 1);
    await client.pd.labels.set({ id: "c", labels: { schedule: "deny" }, ranges: [{ prefix: "c" }] });
    assert.equal((await readAfterCrash(({ pd }) => pd.labels.list())).length, 1);
    const topologyOf = (
      playground: Playground,
    ): unknown => [playground.regions(), playground.stores().map(({ labels }) => labels)];
    for (
      const action of [
        () => cluster.split("m"),
        () => cluster.createKeyspace("shop"),
        () => cluster.labelStore(1n, { zone: "a" }),
        () => cluster.addStore(),
      ]
    ) {
      await action();
      assert.deepEqual(await readAfterCrash((_, copy) => topologyOf(copy)), topologyOf(cluster));
    }
  });
});

test("API V1 column families and region boundary encoding survive a restart", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const columnFamilies = ["default", "lock", "write"] as const;
  await withPlayground({ dataDir }, async ({ raw }) => {
    for (const columnFamily of columnFamilies) await raw.with({ columnFamily }).put("a", columnFamily);
  });
  await withPlayground({ dataDir }, async ({ raw }, cluster) => {
    assert.deepEqual(cluster.encodeKey("m"), new Uint8Array([0x6d]));
    for (const columnFamily of columnFamilies) {
      assert.equal(await raw.with({ columnFamily }).sub("", TEXT).get("a"), columnFamily);
    }
  });
});

test("timestamps increase and locks expire after a restart with an earlier clock", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const lastTs = await withPlayground({ dataDir, dataMode: "txn", services: {} }, async (client, cluster) => {
    cluster.jumpTso(86_400_000);
    await leaveLock(cluster, ["a", "b"]);
    return await client.pd.timestamp();
  });
  const clock = new ManualClock();
  await clock.run(withPlayground({ dataDir, clock, services: { tso: 1 } }, async (client) => {
    const first = await client.pd.timestamp();
    assert.ok(first > lastTs);
    assert.equal(await (await client.snapshot()).has("b"), true);
    await new Promise<void>((resolve) => clock.timer(5_000, resolve));
    assert.ok((await client.pd.timestamp() >> 18n) - (first >> 18n) >= 4_999n);
    const registered = await client.pd.storage.list({ prefix: `/ms/${client.clusterId}/tso/registry/` });
    assert.equal(registered.entries.length, 1);
  }));
});

test(
  "a connected client and its change feed continue after the playground restarts on the same in-memory network",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const dataDir = file("data");
    await using first = await Playground.start({ dataDir, feedIntervalMs: 10 });
    await using client = await connect(first, { timeoutMs: 60_000 });
    const { ts } = await client.snapshot();
    await client.transaction((txn) => txn.put("a1", "1"));
    const changedKeys: string[] = [];
    let second: Playground | undefined;
    try {
      for await (const { changes } of client.changes({ prefix: "a" }, { since: ts }).sub("", TEXT)) {
        changedKeys.push(...changes.map(({ key }) => key));
        if (changedKeys.length === 2) break;
        if (changedKeys.length === 0 || second !== undefined) continue;
        await first.close();
        second = await Playground.start({ dataDir, feedIntervalMs: 10, network: first.network });
        await client.transaction((txn) => txn.put("a2", "2"));
      }
      assert.deepEqual(changedKeys, ["a1", "a2"]);
    } finally {
      await client.close();
      await second?.close();
    }
  },
);

test(
  "each directory has a distinct cluster ID and rejects changes to immutable options",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const dataDir = file("data");
    const options = { apiVersion: 2, stores: 3, seed: 1, splitKeys: ["m"], keyspaces: ["one"] } as const;
    const id = await withPlayground({ ...options, dataDir }, (_, cluster) => cluster.clusterId);
    assert.notEqual(
      await withPlayground({ ...options, dataDir: file("other") }, (_, playground) => playground.clusterId),
      id,
    );
    assert.equal(await withPlayground({ ...options, dataDir }, (_, cluster) => cluster.clusterId), id);
    await assertStartFails({ dataDir, apiVersion: 1 }, /^RangeError: .*created with API version v2, not v1/);
    await assertStartFails({ dataDir, stores: 1 }, /store count 3, not 1/);
    await assertStartFails({ dataDir, stores: 3, replicas: 1 }, /replica count 3, not 1/);
    await assertStartFails({ dataDir, clusterId: 5n }, new RegExp(`cluster ID ${id}, not 5`));
    const { code, err } = await tikv("playground", "--data-dir", dataDir, "--api-version", "v1");
    assert.deepEqual([code, err.includes("created with API version v2, not v1")], [2, true]);
    await withPlayground({ dataDir, replicas: 3, keyspaces: ["two", "one"] }, async ({ pd }) => {
      assert.deepEqual(await Array.fromAsync(pd.keyspaces.list(), ({ name }) => name), [
        "DEFAULT",
        "one",
        "two",
      ]);
    });
  },
);

test(
  "a directory with unrelated files is rejected, but placeholder files are allowed",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const dataDir = file("data");
    mkdirSync(dataDir);
    for (const name of [".gitkeep", "playground.wal.tmp", "notes.txt"]) {
      writeFileSync(join(dataDir, name), "mine");
    }
    await assertStartFails({ dataDir }, /contains "notes.txt" but no playground data/);
    await assert.rejects(Playground.start({ dataDir: join(dataDir, "notes.txt") }), /is not a directory/);
    await assert.rejects(Playground.start({ dataDir: "" }), RangeError);
    rmSync(join(dataDir, "notes.txt"));
    assert.deepEqual(await rawKeys(dataDir), []);
    assert.deepEqual(readdirSync(dataDir).sort(), [".gitkeep", "playground.wal"]);
    writeFileSync(walOf(dataDir), "a file of another program, with the same name");
    await assertStartFails({ dataDir }, /not a playground log/);
  },
);

test(
  "a second playground cannot open the directory by any path until the first closes",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const dataDir = file("data");
    const starts = await Promise.allSettled([1, 2, 3].map(() => Playground.start({ dataDir })));
    const started = starts.flatMap((start) => start.status === "fulfilled" ? [start.value] : []);
    try {
      assert.equal(started.length, 1);
      symlinkSync(dataDir, file("link"), "junction");
      await assertStartFails({ dataDir: file("link") }, /in use by another playground in this process/);
    } finally {
      for (const cluster of started) await cluster.close();
    }
    assert.deepEqual(await rawKeys(file("link")), []);
  },
);

const testOnUnix = testUnless(process.platform === "win32" && "Windows locks with a named pipe");

testOnUnix(
  "a Unix socket lock is held while its process runs, and can be acquired after SIGKILL",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const path = file("lock.sock");
    const script = `import net from "node:net";
    net.createServer((socket) => socket.destroy()).listen(${JSON.stringify(path)}, () => console.log("up"));`;
    writeFileSync(file("owner.mjs"), script);
    const args = [..."Deno" in globalThis ? ["run", "-A"] : [], file("owner.mjs")];
    const owner = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
    const closed = once(owner, "close");
    try {
      await once(owner.stdout, "data");
      assert.equal(await lockSocketFile(path), undefined);
    } finally {
      owner.kill("SIGKILL");
      await closed;
    }
    assert.ok(existsSync(path));
    const unlock = await lockSocketFile(path) ?? assert.fail("The stale socket blocks");
    assert.equal(await lockSocketFile(path), undefined);
    await unlock();
  },
);

test("a torn tail is dropped, and later writes follow the last complete record", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const walBytes = await withPlayground({ dataDir }, async ({ raw }) => {
    await raw.put("a", "1");
    await raw.put("torn", "x".repeat(5_000));
    return readFileSync(walOf(dataDir));
  });
  writeFileSync(walOf(dataDir), walBytes.subarray(0, -1));
  await withPlayground({ dataDir }, ({ raw }) => raw.put("b", "1"));
  appendFileSync(walOf(dataDir), new Uint8Array(4_096));
  await withPlayground({ dataDir }, ({ raw }) => raw.put("c", "1"));
  assert.deepEqual(await rawKeys(dataDir), ["a", "b", "c"]);
  const corruptWal = readFileSync(walOf(dataDir));
  const offset = snapshotEndOf(dataDir);
  writeFileSync(walOf(dataDir), corruptWal.fill(0x7f, offset, offset + 4));
  await assertStartFails(
    { dataDir },
    new RegExp(`corrupt at byte ${offset}: .* truncate the file to ${offset} bytes`),
  );
});

test(
  "truncation after the snapshot is treated as a torn tail, and any other corruption is an error",
  LONG_TIMEOUT,
  async () => {
    await using file = await temporaryFiles();
    const path = file("wal");
    const records = [[1, 1], [2, 2, 2], [3], [4, 0, 0]];
    const wal = new WalFile(path);
    wal.rewrite(records.slice(0, 2).map((record) => new Uint8Array(record)));
    for (const record of records.slice(2)) wal.append(new Uint8Array(record));
    wal.close();
    const walBytes = readFileSync(path);
    const [snapshotEnd, thirdEnd] = [24 + 14 + 15, 24 + 14 + 15 + 13];
    const read = (bytes: Uint8Array): number[][] => {
      writeFileSync(path, bytes);
      try {
        return Array.from(wal.read(), (record) => [...record]);
      } finally {
        wal.close();
      }
    };
    assert.deepEqual(read(walBytes), records);
    for (let offset = 0; offset < walBytes.length; offset++) {
      const truncated = walBytes.subarray(0, offset);
      if (offset < snapshotEnd) assert.throws(() => read(truncated), /corrupt/);
      else assert.deepEqual(read(truncated), records.slice(0, offset < thirdEnd ? 2 : 3));
      for (const bit of [0x01, 0x80]) {
        assert.throws(
          () => read(walBytes.map((byte, i) => i === offset ? byte ^ bit : byte)),
          /corrupt/,
          `byte ${offset}`,
        );
      }
    }
    assert.throws(() => read(Uint8Array.from(walBytes).fill(0, snapshotEnd, thirdEnd)), /corrupt/);
    const withoutThird = Uint8Array.from([
      ...walBytes.subarray(0, snapshotEnd),
      ...walBytes.subarray(thirdEnd),
    ]);
    assert.throws(() => read(withoutThird), /corrupt/);
    walBytes.writeUInt32LE(2, 8);
    walBytes.writeUInt32LE(crc32(walBytes.subarray(0, 20)), 20);
    assert.throws(() => read(walBytes), /has format version 2, but this release reads version 1/);
  },
);

for (
  const [description, corrupt] of [
    ["deleted or replaced", (dataDir: string) => rmSync(dataDir, { recursive: true })],
    ["modified by another process", (dataDir: string) => appendFileSync(walOf(dataDir), "x")],
  ] as const
) {
  test(`no write is acknowledged after the log was ${description}`, LONG_TIMEOUT, async () => {
    await using file = await temporaryFiles();
    const [dataDir, clock, message] = [file("data"), new ManualClock(), new RegExp(description)];
    const errors: Error[] = [];
    const cluster = await Playground.start({ dataDir, clock, onStorageError: (error) => errors.push(error) });
    const client = await connect(cluster, { timeoutMs: 2_000 });
    await clock.run(client.raw.put("a", "1"));
    corrupt(dataDir);
    await assert.rejects(clock.run(client.raw.put("a", "2")), { kind: "undetermined", message });
    await assert.rejects(clock.run(client.raw.get("a")), message);
    await assert.rejects(cluster.split("m"), message);
    await clock.run(client.close());
    await assert.rejects(cluster.close(), (error) => error === errors[0]);
    assert.equal(errors.length, 1);
    await rawKeys(dataDir);
  });
}

test("a failed compaction leaves the old log complete", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const tempWalPath = `${walOf(dataDir)}.tmp`;
  const clock = new ManualClock();
  const closed = withPlayground({ dataDir, clock }, async ({ raw }) => {
    await raw.put("a", "1");
    mkdirSync(tempWalPath);
    await assert.rejects(clock.run(raw.put("b", new Uint8Array(1_100_000))), { kind: "undetermined" });
  });
  await assert.rejects(closed, /^Error: Cannot write to the data directory .*EISDIR/);
  rmSync(tempWalPath, { recursive: true });
  assert.deepEqual(await rawKeys(dataDir), ["a", "b"]);

  const before = contentsOf(dataDir);
  const wal = new WalFile(walOf(dataDir));
  function* interrupted(): Generator<Uint8Array> {
    yield* wal.read();
    throw new Error("No space left");
  }
  assert.throws(() => wal.rewrite(interrupted()), /No space left/);
  wal.close();
  assert.deepEqual(contentsOf(dataDir), before);
});

test("compaction fails after the directory is renamed, and does not overwrite a new WAL at the old path", async () => {
  await using file = await temporaryFiles();
  const [oldWal, currentWal] = [new WalFile(walOf(file("data"))), new WalFile(walOf(file("data")))];
  mkdirSync(file("data"));
  oldWal.rewrite([Uint8Array.of(1)]);
  renameSync(file("data"), file("moved"));
  mkdirSync(file("data"));
  currentWal.rewrite([Uint8Array.of(2)]);
  const before = contentsOf(file("data"));
  try {
    assert.throws(() => oldWal.rewrite([Uint8Array.of(3)]), /was moved or replaced/);
    assert.deepEqual(contentsOf(file("data")), before);
  } finally {
    oldWal.close();
    currentWal.close();
  }
});

test("keyspace-level GC collects old versions even if raw data was written first", LONG_TIMEOUT, async () => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  await withPlayground({ dataDir, apiVersion: 2 }, async ({ raw }, cluster) => {
    await raw.put("a", "1");
    cluster.createKeyspace("own", { config: { gc_management_type: "keyspace_level" } });
  });
  await using cluster = await Playground.start({ dataDir });
  await using client = await connect(cluster, { keyspace: "own", dataMode: "txn", timeoutMs: 60_000 });
  for (const value of ["1", "2"]) await client.transaction((txn) => txn.put("a", value));
  await client.gc(await client.pd.timestamp(), { waitMs: 0 });
  const [response] = await client.plan(Rpc.mvccGetByKey, {}).toKeys(
    ["a"],
    ([key]) => ({ key: key ?? assert.fail() }),
  ).run();
  assert.equal(response?.info?.writes.length, 1);
});
