// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { startCli } from "../helpers/backup_fixture.ts";
import { temporaryFiles, tikv, tikvOk } from "../helpers/command_line.ts";
import { until } from "../helpers/until.ts";

test("doctor reports the age of the safe point and the barriers that block it", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const doctor = (): Promise<string> => tikvOk("--pd", cluster.pdAddresses.join(), "doctor", "--txn");
  assert.match(await doctor(), /^WARN +GC safe point .*GC has never run[^]*tikv gc --keep/m);
  await client.pd.safePoints.setBarrier({
    name: "export\x1b[2J",
    ts: await client.pd.timestamp(),
    ttlMs: Infinity,
  });
  await client.acquireGcBarrier({ name: "recent" });
  await client.gc(await client.pd.timestamp(), { waitMs: 0 });
  const out = await doctor();
  assert.match(out, /^ok +GC safe point +\d{4}-.* old$/m);
  assert.match(out, /^WARN +GC barrier export.* blocks GC, .* old, never expires$/m);
  assert.ok(!out.includes("recent") && !out.includes("\x1b"), out);
});

test("serve-kv runs GC with --gc-keep, and gc --every requires --keep and a valid interval", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const connectArgs = ["--pd", cluster.pdAddresses.join()];
  for (const args of ["--every 1m", "--every 1m --ts 5", "--keep 1h --every 0s", "--keep 1h --every soon"]) {
    assert.equal((await tikv(...connectArgs, "gc", ...args.split(" "))).code, 2, args);
  }
  const env = { DENO_KV_ACCESS_TOKEN: "a-token-for-this-test" };
  await using server = await startCli([...connectArgs, "serve-kv", "--port", "0", "--gc-keep", "1h"], {
    env,
  });
  await until(
    async () => !server.isRunning || (await client.pd.safePoints.state()).txnSafePoint > 0n,
    "GC starts",
    120_000,
  );
  assert.equal(await server.kill("SIGTERM"), 0, server.output);
});

test("the latest playground version restores the GC state saved by --server-version 8.5", async () => {
  assert.match((await tikv("playground", "--server-version", "8.1")).err, /expected 8.5, latest/);
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const args = ["playground", "--server-version", "8.5", "--pd-port", "0", "--data-dir", dataDir];
  await using server = await startCli(args);
  await until(() => !server.isRunning || server.output.includes("Ctrl-C"), "the playground starts", 120_000);
  const address = /pd-1 +(\S+)/.exec(server.output)?.[1] ?? assert.fail(server.output);
  await using oldVersionClient = await connect(address, { dataMode: "txn", timeoutMs: 120_000 });
  await assert.rejects(oldVersionClient.pd.safePoints.states(), /runs v8\.5\.7/);
  const barrier = { name: "export", ts: await oldVersionClient.pd.timestamp(), ttlMs: Infinity };
  await oldVersionClient.pd.safePoints.setBarrier(barrier);
  await oldVersionClient.gc(await oldVersionClient.pd.timestamp(), { waitMs: 0 });
  await oldVersionClient.close();
  assert.equal(await server.kill("SIGTERM"), 0, server.output);

  await using cluster = await Playground.start({ dataDir });
  await using client = await connect(cluster, { dataMode: "txn" });
  const { txnSafePoint, gcSafePoint, barriers } = await client.pd.safePoints.state();
  assert.deepEqual([txnSafePoint, gcSafePoint, barriers], [barrier.ts, barrier.ts, [barrier]]);
});
