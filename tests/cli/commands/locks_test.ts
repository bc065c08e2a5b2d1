// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { tikv } from "../../helpers/command_line.ts";
import { leaveLock } from "../../helpers/orphan_locks.ts";
import { until } from "../../helpers/until.ts";
import { type CliFixture, startCliFixture } from "../fixture.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

function start(): Promise<CliFixture> {
  return startCliFixture({ stores: 2, apiVersion: "v2", dataMode: "txn" }, { dataMode: "txn" });
}

test("tikv locks lists and explains locks, and resolves only those of finished transactions", async () => {
  await using fixture = await start();
  const { cluster, client, run } = fixture;
  await leaveLock(cluster, ["a", "z"]);
  const liveTxn = await client.begin({ mode: "pessimistic" });
  await liveTxn.lock(["seat/\x1b[2J"]);

  const locks = (await run("locks", "--json")).out.split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(locks.map(({ key, kind, primary }) => [key, kind, primary]), [
    ["seat/\\x1b[2J", "pessimistic", "seat/\\x1b[2J"],
    ["z", "put", "a"],
  ]);
  assert.equal(locks[0].startTs, String(liveTxn.startTs));
  const prefixResult = await run("locks", "--prefix", "seat/");
  assert.match(prefixResult.out, /^seat\/\\x1b\[2J {2}pessimistic /m);
  const first = await run("locks", "--limit", "1");
  assert.deepEqual([first.out.split("\n").length, first.err], [3, "(stopped at 1 lock: see --limit)"]);

  const committed = await run("locks", "explain", "z");
  assert.match(committed.out, /^lock +put: a value is about to be written$/m);
  assert.match(committed.out, /^primary key +a\nstate +committed at \d+:/m);
  assert.match((await run("locks", "explain", "seat/\\x1b[2J")).out, /^state +lives:/m);
  const unlockedResult = await run("locks", "explain", "a");
  assert.deepEqual([unlockedResult.code, unlockedResult.err], [1, "a: no lock"]);
  // Listing and explaining do not resolve locks.
  assert.equal((await run("locks", "--json")).out.split("\n").length, 2);

  const resolveResult = await run("locks", "resolve");
  assert.deepEqual([resolveResult.code, resolveResult.out], [
    1,
    "1 lock resolved, 1 left: its transaction is still running",
  ]);
  assert.equal((await run("locks", "resolve", "--prefix", "z")).out, "0 locks resolved");
  await liveTxn.commit();
  assert.deepEqual(await run("locks"), { code: 0, out: "", err: "(no locks)" });
  assert.match((await run("mvcc", "z")).out, /put .* 1$/);
});

test("tikv locks rejects missing or extra arguments, such as a key that could be mistaken for a prefix", async () => {
  for (const args of [["user/"], ["explain"], ["resolve", "a"], ["explain", "a", "--prefix", "a"]]) {
    const { code, err } = await tikv("--pd", await closedAddress(), "locks", ...args);
    assert.equal(code, 2, err);
    assert.match(err, /locks (?:takes|explain|resolve)/);
  }
});

test("tikv mvcc shows every version of a key, and its lock", async () => {
  await using fixture = await start();
  const { client, run } = fixture;
  await client.transaction((txn) => txn.put("k", "=1\x07"));
  await client.transaction((txn) => txn.delete("k"));
  const txn = await client.begin({ mode: "pessimistic" });
  await txn.lock(["k"]);
  const { out } = await run("mvcc", "k");
  const kinds = out.split("\n").slice(2).map((row) => row.split(/ {2,}/)[1]);
  assert.deepEqual(kinds, ["pessimistic (lock)", "delete", "put"]);
  assert.match(out, / {2}=1\\x07$/);
  const { versions, lock } = JSON.parse((await run("mvcc", "k", "--json")).out);
  assert.deepEqual([versions[1].kind, versions[1].value], ["put", "=1\\x07"]);
  assert.deepEqual([lock.kind, lock.startTs, lock.primary], ["pessimistic", String(txn.startTs), "k"]);
  await txn.rollback();
  const missingKeyResult = await run("mvcc", "none");
  assert.deepEqual([missingKeyResult.code, missingKeyResult.err], [1, "not found"]);
});

test("tikv gc shows the safe point and its barriers, and runs GC only with --keep or --ts", async () => {
  await using fixture = await start();
  const { client, run } = fixture;
  await client.transaction((txn) => txn.put("k", "old"));
  await client.transaction((txn) => txn.put("k", "new"));
  const barrier = await client.acquireGcBarrier({ name: "report" });
  assert.match((await run("gc")).out, /^report +\d+ /m);
  assert.equal((await client.pd.safePoints.state()).txnSafePoint, 0n);

  const blockedResult = await run("gc", "--keep", "0s", "--wait-ms", "0");
  assert.match(blockedResult.out, /^it could not go further: .*report/m);
  await barrier.release();
  const ts = String(await client.pd.timestamp());
  const gcResult = JSON.parse((await run("gc", "--ts", ts, "--wait-ms", "0", "--json")).out);
  assert.equal(gcResult.safePoint, ts);
  assert.equal(String((await client.pd.safePoints.state()).gcSafePoint), ts);

  for (
    const invalidArgs of [["--keep", "24"], ["--keep", "1d", "--ts", ts], ["--limit", "3"], ["--ts", "1"]]
  ) {
    assert.equal((await run("gc", ...invalidArgs)).code, 2, invalidArgs.join(" "));
  }
});

test("tikv gc lists expired and global barriers", async () => {
  await using fixture = await start();
  const { client: { pd }, run } = fixture;
  const ts = await pd.timestamp();
  await pd.safePoints.setBarrier({ name: "crashed", ts, ttlMs: 1 });
  await pd.safePoints.setBarrier({ name: "backup", ts, ttlMs: Infinity }, { isGlobal: true });
  await until(async () => (await pd.safePoints.state()).barriers.length === 0, "the barrier has expired");
  const { out } = await run("gc");
  assert.match(out, /^crashed .* expired$/m);
  assert.match(out, /^backup \(global\) /m);
});
