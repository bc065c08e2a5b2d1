// SPDX-License-Identifier: Apache-2.0
// Several clients and client-go increment pairs of hot keys, and the MVCC history shows that no update was
// lost or partially applied. Runs on a playground, or on the cluster in TIKV_CLUSTER_DIR while stores are
// killed.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { pickOf } from "../../bench/workloads/contention_run.ts";
import { CODECS, type Plan, SPLIT_KEY, VARIANTS } from "../../bench/workloads/contention_workloads.ts";
import { type Client, connect, TikvError } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { testUnless } from "../helpers/skip.ts";
import { killLeaders, runGoWriters } from "./hot_key_rivals.ts";

const go = await goProgram("bench/go");
const cluster = env.TIKV_CLUSTER_DIR ? new LocalCluster(env.TIKV_CLUSTER_DIR) : undefined;
const KEYS = ["a", "b", "c", "d", "w", "x", "y", "z"];
const CALLS = cluster === undefined ? 60 : Number(env.TIKV_TRANSACTIONS ?? 600);

if (go.state === "absent") {
  testUnless(go.reason)("client-go takes part in the hot-key workload");
}

test("no update is lost when this client and client-go increment the same hot keys", async () => {
  await using playground = cluster ? undefined : await Playground.start({ dataMode: "txn", ports: {} });
  const addresses = cluster?.pdAddresses ?? playground?.pdAddresses ?? [];
  const open = (): Promise<Client> => connect(addresses, { dataMode: "txn", timeoutMs: 120_000 });
  await using first = await open();
  await using second = await open();
  const prefix = `contention/${(await first.snapshot()).ts}/`;
  await first.pd.splitRegions([prefix + SPLIT_KEY]);
  const pick = pickOf(1);
  const nextPlan = (): Plan => {
    const from = pick(8);
    return {
      reads: [],
      updates: [from, (from + 1 + pick(7)) % 8].map((keyIndex) => ({ key: KEYS[keyIndex] ?? "", by: 1 })),
    };
  };
  const counts = { started: 0, committed: 0, unknown: 0, lockedAhead: 0, byGo: 0 };

  const work = async (_: unknown, worker: number): Promise<void> => {
    while (counts.started++ < CALLS) {
      const variant = (["default", "default", "serializable", "batchGetForUpdate"] as const)[pick(4)] ??
        "default";
      const { body, options } = VARIANTS[variant](nextPlan());
      try {
        await (worker % 2 === 0 ? first : second).transaction((txn) => {
          if (txn.mode === "optimistic" && txn.readTs > txn.startTs) counts.lockedAhead++;
          return body(txn.sub(prefix, CODECS));
        }, options);
        counts.committed++;
      } catch (error) {
        if (!TikvError.is(error) || error.kind !== "undetermined") throw error;
        counts.unknown++;
      }
    }
  };
  const runGoWorkload = async (): Promise<void> => {
    if (go.state === "absent") return;
    const plans = Array.from({ length: CALLS / 6 }, nextPlan);
    const { commits, failures } = await runGoWriters(go.path, { pd: addresses[0], prefix, plans });
    counts.byGo += commits;
    counts.unknown += failures;
  };
  await Promise.all([
    ...Array.from({ length: 24 }, work),
    runGoWorkload(),
    cluster && killLeaders(cluster, { client: first, prefix, progress: () => counts.started / CALLS }),
  ]);

  // A locking read resolves the remaining locks, whereas a snapshot read may bypass them.
  await using txn = await first.begin({ mode: "pessimistic" });
  const values = await txn.sub(prefix, CODECS).batchGetForUpdate(KEYS);
  const commits = new Map<bigint, (bigint | undefined)[]>();
  for (const key of KEYS) {
    const puts = (await first.keyHistory(prefix + key)).versions.filter(({ kind }) => kind === "put");
    assert.equal(values.get(key) ?? 0n, BigInt(puts.length), `an update of ${key} was lost`);
    for (const { startTs, commitTs } of puts) commits.set(startTs, [...commits.get(startTs) ?? [], commitTs]);
  }
  for (const [firstCommitTs, secondCommitTs, ...extraCommitTs] of commits.values()) {
    assert.deepEqual([secondCommitTs, extraCommitTs], [firstCommitTs, []]);
  }
  console.log(`hot keys: ${commits.size} commits, ${JSON.stringify(counts)}`);
  const acknowledgedCommits = counts.committed + counts.byGo;
  assert.ok(commits.size >= acknowledgedCommits && commits.size <= acknowledgedCommits + counts.unknown);
  assert.ok(counts.lockedAhead > 0 && (counts.byGo > 0 || go.state === "absent"));
});
