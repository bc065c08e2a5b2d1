// SPDX-License-Identifier: Apache-2.0
// Restores random timestamps of a backup taken during bank transfers, splits, scheduled GC and crashes. Runs
// a short version on the playground, and the full one on the TiKV in TIKV_CLUSTER_DIR. TIKV_SEED sets the
// seed, and TIKV_ROUNDS=1 selects the short version there too.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { type Client, codec, connect, TikvError, type Timestamp } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { LocalCluster } from "../../../tools/cluster/local_cluster.ts";
import { poll } from "../../../tools/cluster/poll.ts";
import type { ClusterControl } from "../../contract/backend.ts";
import { clusterControl, processControl } from "../../contract/cluster_control.ts";
import {
  type CliProcess,
  readManifest,
  startCli,
  stateOf,
  untilRestorable,
} from "../../helpers/backup_fixture.ts";
import { temporaryFiles, tikvOk } from "../../helpers/command_line.ts";

const { TIKV_CLUSTER_DIR: FOLDER, TIKV_SEED: SEED = String(Date.now() % 1e6) } = process.env;
const [ROUNDS, SAMPLES_PER_PHASE] = FOLDER === undefined || process.env["TIKV_ROUNDS"] === "1"
  ? [1, 2]
  : [2, 5];
const ACCOUNTS = 40;
const TIMEOUT_MS = 120_000;

interface Fixture {
  readonly addresses: readonly string[];
  readonly apiVersion: "v1" | "v1ttl" | "v2";
  readonly control: ClusterControl;
}

async function startFixture(stack: AsyncDisposableStack): Promise<Fixture> {
  if (FOLDER !== undefined) {
    const cluster = new LocalCluster(FOLDER);
    const { pdAddresses: addresses, spec: { apiVersion } } = cluster;
    const options = { apiVersion, dataMode: "txn" } as const;
    const control = { ...clusterControl(addresses, options), ...await processControl(cluster, options) };
    return { addresses, apiVersion, control };
  }
  const cluster = stack.use(await Playground.start({ stores: 3, dataMode: "txn", ports: {} }));
  const control: ClusterControl = {
    split: (key) => cluster.split(key),
    stopStore: (id) => cluster.stopStore(id),
    startStore: (id) => cluster.startStore(id),
  };
  return { addresses: cluster.pdAddresses, apiVersion: "v1", control };
}

/** Runs transfers until disposed. Each transfer also puts one receipt and deletes another. */
class Bank implements AsyncDisposable {
  readonly commits: Timestamp[] = [];
  readonly #writers: Promise<unknown>;
  #isOpen = true;

  constructor(client: Client, random: SeededRandom) {
    this.#writers = Promise.all((["2pc", "async", "auto"] as const).map(async (commit) => {
      const pick = (): number => Math.floor(random.next() * ACCOUNTS);
      while (this.#isOpen) {
        await this.#transfer(client, { from: pick(), to: pick(), commit }).catch((error) => {
          // The expected state is read from the source, so any outcome is acceptable.
          if (!TikvError.is(error) || (error.retry === "never" && error.kind !== "undetermined")) throw error;
        });
        await delay(random.next() * 100);
      }
    }));
  }

  async #transfer(
    client: Client,
    { from, to, commit }: { from: number; to: number; commit: "2pc" | "async" | "auto" },
  ): Promise<void> {
    const txn = await client.transaction(async (txn) => {
      const accounts = txn.sub("bank/account/", { value: codec.json<number>() });
      accounts.put(`${from}`, (await accounts.get(`${from}`) ?? assert.fail()) - 7);
      accounts.put(`${to}`, (await accounts.get(`${to}`) ?? assert.fail()) + 7);
      // Some values exceed TiKV's short value limit.
      txn.put(`bank/receipt/${from}`, `${txn.startTs}`.repeat(1 + to));
      txn.delete(`bank/receipt/${to}`);
      return txn;
    }, { commit });
    if (txn.commitTs !== undefined) this.commits.push(txn.commitTs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOpen = false;
    await this.#writers;
  }
}

test(`a restore at a random timestamp equals the source's snapshot at that timestamp (seed ${SEED})`, {
  timeout: 1_800_000,
}, async (t) => {
  await using stack = new AsyncDisposableStack();
  const random = new SeededRandom(Number(SEED));
  const directory = stack.use(await temporaryFiles())("backup");
  const { addresses, apiVersion, control } = await startFixture(stack);
  const connectArgs = [
    "--pd",
    addresses.join(),
    "--api-version",
    apiVersion,
    "--timeout-ms",
    String(TIMEOUT_MS),
  ];
  const client = stack.use(await connect(addresses, { apiVersion, dataMode: "txn", timeoutMs: TIMEOUT_MS }));
  await client.transaction((txn) => {
    for (let account = 0; account < ACCOUNTS; account++) txn.put(`bank/account/${account}`, "100");
  });

  let starts = 0;
  const startBackup = async (): Promise<CliProcess> => {
    const runtime = FOLDER === undefined
      ? "deno"
      : (["deno", "bun", "node"] as const)[starts++ % 3] ?? "deno";
    const options = ["--prefix", "bank/", "--snapshot-every", FOLDER === undefined ? "3s" : "15s"];
    return stack.use(await startCli([...connectArgs, "backup", directory, ...options], { runtime }));
  };
  let backup = await startBackup();
  await untilRestorable(directory, await client.pd.timestamp(), backup);
  const { barrier } = await readManifest(directory);
  const gc = stack.use(
    await startCli([...connectArgs, "gc", "--keep", "0s", "--every", "1s", "--wait-ms", "200"]),
  );
  const bank = stack.use(new Bank(client, random));

  // Samples the source before GC removes the versions: at a commitTs, just before one, or in between.
  const expected = new Map<Timestamp, string[]>();
  const sample = async (): Promise<void> => {
    for (const targetCount = expected.size + SAMPLES_PER_PHASE; expected.size < targetCount;) {
      await using history = await client.acquireGcBarrier().catch((error) => {
        if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
      }) ?? undefined;
      if (history === undefined) continue;
      const commits = await poll("transfers commit", () => {
        const laterCommits = bank.commits.filter((ts) => ts > history.ts);
        return laterCommits.length >= 4 && laterCommits;
      });
      const commitTs = commits[Math.floor(random.next() * commits.length)] ?? assert.fail();
      const offset = BigInt(Math.floor(random.next() * Number(commitTs - history.ts)));
      const ts = commitTs - ([0n, 1n, offset][expected.size % 3] ?? 0n) as Timestamp;
      await poll("PD reaches the timestamp", async () => await client.pd.timestamp() > ts);
      expected.set(ts, await stateOf(client, "bank/", ts));
    }
  };
  const split = async (): Promise<void> =>
    await control.split?.(`bank/account/${Math.floor(random.next() * ACCOUNTS)}`);
  /**
   * Deletes the GC barriers of killed change feeds, which would take a minute to expire, and waits for GC.
   */
  const collectUpTo = (ts: Timestamp): Promise<bigint> =>
    poll("scheduled GC advances", async () => {
      assert.ok(gc.isRunning, gc.output);
      const { gcSafePoint, barriers } = await client.pd.safePoints.state();
      for (const { name } of barriers) if (name !== barrier) await client.pd.safePoints.deleteBarrier(name);
      return gcSafePoint >= ts && gcSafePoint;
    });

  for (let round = 0; round < ROUNDS; round++) {
    await Promise.all([sample(), split()]);
    const storeId = (await client.pd.region("bank/receipt/"))?.leader?.storeId ?? assert.fail();
    await control.stopStore?.(storeId);
    await sample();
    assert.ok(backup.isRunning, backup.output);
    await backup.kill();
    await sample();
    await control.startStore?.(storeId);
    // Worst case: the backup had just advanced its GC barrier, and the safe point advances to that barrier.
    const { checkpointTs, pendingTs = checkpointTs } = await readManifest(directory);
    const neededTs = pendingTs < checkpointTs ? pendingTs : checkpointTs;
    const remainingBarrier = (await client.pd.safePoints.state()).barriers.find(({ name }) =>
      name === barrier
    );
    assert.ok(remainingBarrier !== undefined && remainingBarrier.ts <= neededTs);
    await client.pd.safePoints.setBarrier({ ...remainingBarrier, ts: neededTs });
    assert.equal(await collectUpTo(neededTs), neededTs);
    await Promise.all([sample(), split()]);
    backup = await startBackup();
    await sample();
    await untilRestorable(directory, await client.pd.timestamp(), backup);
  }
  await bank[Symbol.asyncDispose]();
  assert.equal(await backup.kill("SIGTERM"), 143, backup.output);
  await tikvOk(...connectArgs, "backup", directory, "--once", "--hold-gc", "0s");
  await tikvOk("backup", "verify", directory);
  await collectUpTo(await client.pd.timestamp());
  assert.equal(await gc.kill("SIGTERM"), 143, gc.output);

  assert.equal(expected.size, 5 * ROUNDS * SAMPLES_PER_PHASE);
  for (const [ts, entries] of expected) {
    await tikvOk(...connectArgs, "restore", directory, "--until", String(ts), "--to-prefix", `drill/${ts}/`);
    assert.deepEqual(await stateOf(client, `drill/${ts}/`), entries, `at ${ts}`);
    const accounts = (await client.snapshot()).sub(`drill/${ts}/account/`, { value: codec.json<number>() });
    const balances = await accounts.scan({}).toArray();
    assert.equal(balances.reduce((sum, { value }) => sum + value, 0), 100 * ACCOUNTS);
  }
  const { snapshots, logs } = await readManifest(directory);
  t.diagnostic(
    `${expected.size} restores, ${bank.commits.length} transfers, ${snapshots.length} snapshots, ${logs.length} logs`,
  );
});
