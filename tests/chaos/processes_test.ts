// SPDX-License-Identifier: Apache-2.0
// A client process in each runtime sends requests while servers are killed, frozen and gracefully restarted.
// Runs in `deno task cluster test`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { type LocalCluster, withCluster } from "../../tools/cluster/local_cluster.ts";
import { RUNTIMES } from "../../tools/gate/suite.ts";
import { ACCOUNTS_PREFIX, TIMEOUT_MS, TOTAL } from "./report.ts";
import { chaosSpec } from "./spec.ts";
import { openAccounts, totalBalance, waitForCalls, Worker } from "./worker.ts";
import type { Server } from "../../tools/cluster/server.ts";

const { binaries, apiVersion, isLong } = chaosSpec();

/**
 * Fails if a write was undetermined although it neither timed out nor overlapped a fault that can lose
 * responses.
 */
function checkOutcomes(
  worker: Worker,
  responseLossPeriods: readonly { from: number; to: number }[],
): void {
  console.log(worker.summary());
  // Timers may fire slightly early.
  const unexpected = worker.calls.filter(({ outcome, startedAt, ms }) =>
    outcome === "undetermined" && ms < TIMEOUT_MS - 20 &&
    !responseLossPeriods.some(({ from, to }) => startedAt < to && startedAt + ms > from)
  );
  assert.deepEqual(unexpected, [], `${worker.name}: undetermined although no response was lost`);
}

test(
  "clients see no lost or phantom writes while servers are killed, frozen and restarted",
  async () => {
    await withCluster({ binaries, apiVersion, stores: 3, members: 3 }, async (cluster) => {
      await using client = await connect(cluster.pdAddresses, {
        apiVersion: apiVersion === "v2" ? 2 : 1,
        dataMode: "txn",
        timeoutMs: 60_000,
        logger: undefined,
      });
      // A store that shuts down gracefully waits for PD to move its leaders away.
      await client.pd.http("POST", "/pd/api/v1/config", { body: { "leader-schedule-limit": 4 } });
      await openAccounts(client);
      await client.pd.splitRegions([`${ACCOUNTS_PREFIX}m`]);
      const start = (seed: number) =>
        Promise.all(RUNTIMES.map((name, i) => Worker.start(name, cluster, seed + i)));
      const [workers, victims] = [await start(1), await start(11)];
      try {
        await waitForCalls([...workers, ...victims], {
          expectation: "return",
          phase: "at the start",
          apiVersion,
        });
        // Killed clients leave locks for the others to resolve.
        await Promise.all(victims.map((victim) => victim.kill()));
        await waitForCalls(workers, {
          expectation: "succeed",
          phase: "after clients are killed",
          apiVersion,
        });
        const responseLossPeriods = [];
        for (const fault of faultsFor(cluster)) {
          const from = Date.now();
          // The fault lasts until calls return, so a call that ignored its timeout would fail the test.
          await withFault(
            fault,
            () => waitForCalls(workers, { expectation: "return", phase: `while ${fault.name}`, apiVersion }),
          );
          await cluster.ready();
          await waitForCalls(workers, { expectation: "succeed", phase: `after ${fault.name}`, apiVersion });
          if (fault.losesResponses) responseLossPeriods.push({ from, to: Date.now() });
        }
        await Promise.all(workers.map((worker) => worker.finish()));
        for (const worker of workers) checkOutcomes(worker, responseLossPeriods);
        const hasUndetermined = workers.some(({ calls }) =>
          calls.some(({ outcome }) => outcome === "undetermined")
        );
        // A raw write to a frozen store is always undetermined. A transaction is undetermined only if the
        // fault hits its commit.
        assert.ok(hasUndetermined || apiVersion !== "v2", "the frozen stores left no write undetermined");
        assert.equal(await totalBalance(client), TOTAL);
        assert.deepEqual(cluster.crashes(), []);
      } finally {
        await Promise.all([...workers, ...victims].map((worker) => worker.kill()));
      }
    });
  },
);

/** A signal to some servers, which are resumed or restarted afterwards. */
interface Fault {
  readonly name: string;
  readonly signal: "SIGKILL" | "SIGTERM" | "SIGSTOP";
  readonly victims: () => readonly Server[] | Promise<readonly Server[]>;
  /** Whether store responses can be lost. Only then may a write be undetermined before its timeout. */
  readonly losesResponses?: boolean;
}

function faultsFor(cluster: LocalCluster): Fault[] {
  const leader = async (): Promise<Server[]> => [await cluster.leader()];
  const storeFault = (name: string, signal: Fault["signal"], stores: readonly Server[]): Fault => (
    { name, signal, victims: () => stores, losesResponses: true }
  );
  const kills = cluster.stores.map((store, i) => storeFault(`store ${i} is killed`, "SIGKILL", [store]));
  const shutdowns = cluster.stores.map((store, i) =>
    storeFault(`store ${i} shuts down gracefully`, "SIGTERM", [store])
  );
  const restarts = [
    ...isLong ? [...kills, ...shutdowns] : [...kills.slice(0, 1), ...shutdowns.slice(1, 2)],
    storeFault("all stores are killed", "SIGKILL", cluster.stores),
  ];
  return [
    { name: "the PD leader is killed", signal: "SIGKILL", victims: leader },
    { name: "the PD leader shuts down gracefully", signal: "SIGTERM", victims: leader },
    { name: "the PD leader is frozen", signal: "SIGSTOP", victims: leader },
    { name: "all of PD is killed", signal: "SIGKILL", victims: () => cluster.members },
    storeFault("all stores are frozen", "SIGSTOP", cluster.stores),
    ...restarts,
  ];
}

/** Injects a fault for as long as the callback runs. */
async function withFault({ signal, victims }: Fault, callback: () => Promise<void>): Promise<void> {
  const servers = await victims();
  await Promise.all(
    servers.map((server) => signal === "SIGSTOP" ? server.signal(signal) : server.stop(signal)),
  );
  await callback();
  await Promise.all(
    servers.map((server) => signal === "SIGSTOP" ? server.signal("SIGCONT") : server.start()),
  );
}
