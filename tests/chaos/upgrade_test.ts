// SPDX-License-Identifier: Apache-2.0
// A rolling upgrade of each PD member and then each store, under clients that are never restarted: checked
// workloads in each runtime, a change feed, scheduled GC and a backup. `deno task cluster upgrade` passes the
// binaries in TIKV_UPGRADE_SPEC.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { type Client, codec, connect, TikvError, type Timestamp } from "../../mod.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { Rpc } from "../../src/plan/mod.ts";
import { COMPARE_AND_DELETE, GC_STATES } from "../../src/rpc/capabilities.ts";
import { supports } from "../../src/rpc/server_version.ts";
import type { Binaries } from "../../tools/cluster/binaries.ts";
import { type LocalCluster, withCluster } from "../../tools/cluster/local_cluster.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { RUNTIMES } from "../../tools/gate/suite.ts";
import { startCli, stateOf, untilRestorable } from "../helpers/backup_fixture.ts";
import { temporaryFiles, tikvOk } from "../helpers/command_line.ts";
import { FollowedCounter } from "./followed_counter.ts";
import { TOTAL } from "./report.ts";
import { openAccounts, totalBalance, waitForCalls, Worker } from "./worker.ts";

const PREFIX = "chaos/";
const TIMEOUT_MS = 120_000;
const OPTIONS = {
  apiVersion: 2,
  timeoutMs: TIMEOUT_MS,
  storesRefreshMs: 1_000,
  logger: undefined,
} as const;

const spec = env["TIKV_UPGRADE_SPEC"];
if (spec) {
  const { from, to }: { readonly from: Binaries; readonly to: Binaries } = JSON.parse(spec);
  test("a rolling upgrade loses no write, change, GC barrier or backup", () =>
    withCluster(
      { binaries: from, apiVersion: "v2", stores: 3, members: 3 },
      (cluster) => drill(cluster, to),
    ));
}

async function drill(cluster: LocalCluster, to: Binaries): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const gcSchedule = { keepMs: 5_000, everyMs: 1_000, waitMs: 1_000 };
  const client = stack.use(await connect(cluster.pdAddresses, { ...OPTIONS, gcSchedule }));
  // A store that shuts down gracefully waits for PD to move its leaders away.
  await client.pd.http("POST", "/pd/api/v1/config", { body: { "leader-schedule-limit": 4 } });
  await openAccounts(client);
  const workers = await Promise.all(
    RUNTIMES.map((runtime, index) => Worker.start(runtime, cluster, index + 1)),
  );
  for (const worker of workers) stack.defer(() => worker.kill());
  const counter = stack.use(await FollowedCounter.start(client, `${PREFIX}counter`));
  const directory = stack.use(await temporaryFiles())("backup");
  const at = ["--pd", cluster.pdAddresses.join(), "--api-version", "v2", "--timeout-ms", `${TIMEOUT_MS}`];
  const backup = stack.use(await startCli([...at, "backup", directory, "--prefix", PREFIX]));
  await untilRestorable(directory, await client.pd.timestamp(), backup);

  const samples = new Map<Timestamp, string[]>();
  /** Checks that everything makes progress, and samples the data for a later restore. */
  const check = async (stage: string): Promise<void> => {
    await using barrier = await client.acquireGcBarrier();
    samples.set(barrier.ts, await stateOf(client, PREFIX, barrier.ts));
    await waitForCalls(workers, { expectation: "succeed", phase: stage, apiVersion: "v2" });
    await counter.catchUp();
    await untilRestorable(directory, barrier.ts, backup);
    // A new client starts with no cached versions or leaders.
    await using newClient = await connect(cluster.pdAddresses, OPTIONS);
    assert.equal(await totalBalance(newClient), TOTAL);
    console.log(`${stage}: ${await checkCapabilities(client)}`);
  };

  // Set on the old PD, and enforced by the new one.
  const barrier = stack.use(await client.acquireGcBarrier({ name: "across the upgrade" }));
  const protectedState = await stateOf(client, PREFIX, barrier.ts);
  const gcSafePoint = async (): Promise<Timestamp> => (await client.pd.safePoints.state()).gcSafePoint;
  await check("before the upgrade");
  await poll("scheduled GC runs on the old PD", async () => await gcSafePoint() > 0n);

  // The leader goes last, as in TiUP.
  const leader = await cluster.leader();
  for (const member of [...cluster.members.filter(({ path }) => path !== leader.path), leader]) {
    await cluster.upgrade(member, to);
  }
  await check("after PD");
  await poll("the new PD blocks GC at the barrier", async () => {
    const { safePoint, blocker } = await client.gc({ keepMs: gcSchedule.keepMs }, { waitMs: 0 });
    assert.ok(safePoint <= barrier.ts, `GC passed the barrier: ${blocker}`);
    // Until they advance, the older barriers of the feed and the backup block it first.
    return safePoint === barrier.ts && blocker?.includes(barrier.name) === true;
  });
  assert.deepEqual(await stateOf(client, PREFIX, barrier.ts), protectedState);
  await barrier.release();

  for (const [index, store] of cluster.stores.entries()) {
    await cluster.upgrade(store, to);
    await check(`after store ${index}`);
  }
  await poll("scheduled GC passes the released barrier", async () => await gcSafePoint() > barrier.ts);
  await assert.rejects(stateOf(client, PREFIX, barrier.ts), { kind: "snapshot-too-old" });

  await Promise.all(workers.map((worker) => worker.finish()));
  for (const worker of workers) console.log(worker.summary());
  console.log(await counter.finish());
  assert.equal(await backup.kill("SIGTERM"), 143, backup.output);
  await tikvOk("backup", "verify", directory);
  for (const [ts, entries] of samples) {
    await tikvOk(...at, "restore", directory, "--until", `${ts}`, "--to-prefix", `restored/${ts}/`);
    assert.deepEqual(await stateOf(client, `restored/${ts}/`), entries, `at ${ts}`);
  }
  assert.deepEqual(cluster.crashes(), []);
}

/**
 * Checks one capability of PD and one of the stores against the versions that run now. The store's is the
 * dangerous kind: an old store would write the value instead of deleting the key.
 */
async function checkCapabilities(client: Client): Promise<string> {
  const succeeds = (call: Promise<unknown>): Promise<boolean> =>
    call.then(
      () => true,
      (error) => TikvError.is(error) && error.kind === "unsupported" ? false : Promise.reject(error),
    );
  const { version } = await client.pd.http("GET", "/pd/api/v1/version") as { readonly version: string };
  assert.equal(
    await succeeds(client.pd.safePoints.states()),
    supports(version, GC_STATES),
    `on PD ${version}`,
  );

  const stores = await client.pd.stores();
  const raw = client.raw.atomic().sub("", { value: codec.utf8 });
  const [key, previousValue] = [utf8Encode("swap"), utf8Encode("old")];
  const swap = client.plan(Rpc.rawCompareAndSwap, {
    key,
    previousValue,
    value: utf8Encode("wrong"),
    delete: true,
  });
  const upgraded = stores.filter((store) => supports(store.version, COMPARE_AND_DELETE)).length;
  await poll("the client has the stores' versions", async () => {
    await raw.put(key, "old");
    const isDeleted = await succeeds(swap.toKeys([key], () => ({})).run());
    assert.equal(await raw.get(key), isDeleted ? undefined : "old");
    // In between, the result depends on the region's leader.
    return isDeleted || upgraded < stores.length;
  });
  return `PD ${version}, stores ${stores.map((store) => store.version).join(", ")}`;
}
