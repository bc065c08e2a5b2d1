// SPDX-License-Identifier: Apache-2.0
// Soak test: writers check every result against a model of their keys, during splits, leader transfers,
// restarts, address changes and dropped connections. Exits with 1 on a wrong result, or if memory, file
// descriptors or listeners grow.
//
//   deno run -A --v8-flags=--expose-gc bench/soak/soak.ts --seconds 600 --seed 1   (also bun and node --expose-gc)

import { getEventListeners } from "node:events";
import process from "node:process";
import { parseArgs } from "node:util";
import { connect } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { runtimeName } from "../harness/load.ts";
import { growthOf, type Resources, resources } from "./resources.ts";
import { SoakStats, Writer } from "./writer.ts";

const WRITERS = 16;
const TIMEOUT_MS = 8_000;
/** Faults stop this long before the end, so that the last operations run on a healthy cluster. */
const QUIET_MS = 5_000;
const LONGEST_MS = 3_600_000;
/** Number of resource samples. The first few are warm-up and are ignored. */
const CHECKPOINTS = 12;
const WARM_CHECKPOINTS = 3;
/** GC retention, longer than any transaction. */
const KEPT_MS = 30_000;

async function pause(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms));
}

/** Injects random faults that lose no data, and returns their number. */
async function chaos(cluster: Playground, random: SeededRandom, endsAt: number): Promise<number> {
  const anyKey = (): string => `w${String.fromCharCode(97 + random.int(26))}/${random.int(20)}`;
  const anyStore = (): bigint => random.pick(cluster.stores()).id;
  const faults: readonly (() => Promise<unknown> | unknown)[] = [
    () => cluster.split(anyKey()),
    () => cluster.transferLeader(anyKey()),
    () => cluster.transferLeader(anyKey()),
    () => cluster.merge(anyKey()),
    async () => {
      const id = anyStore();
      await cluster.stopStore(id);
      await pause(random.int(1_500));
      await cluster.startStore(id);
    },
    () => cluster.readdressStore(anyStore()),
    () => cluster.transferPdLeader(),
    () => cluster.disconnectStore(anyStore()),
    () => cluster.faults.add({ times: 3 }, fault.dropResponse()),
    () => cluster.faults.add({ times: 2 }, fault.resetConnection({ isExecuted: random.int(2) === 0 })),
  ];
  let done = 0;
  while (Date.now() < endsAt) {
    await pause(50 + random.int(250));
    try {
      await random.pick(faults)();
      done++;
    } catch {
      // Some faults do not apply to the current state, such as a split at an existing boundary.
    }
  }
  return done;
}

/** A finished call must have removed its abort listener. */
function listenersOf(signal: AbortSignal): number {
  return getEventListeners(signal, "abort").length;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: { seconds: { type: "string", default: "30" }, seed: { type: "string", default: "1" } },
  });
  const seed = Number(values.seed);
  const runMs = Math.min(Number(values.seconds) * 1_000, LONGEST_MS);
  const stats = new SoakStats();
  process.on("unhandledRejection", (error) => stats.recordViolation(`unhandled rejection: ${error}`));
  const cluster = await Playground.start({ stores: 3, apiVersion: "v2", pdMembers: 3, ports: {} });
  const client = await connect(cluster.pdAddresses, {
    apiVersion: 2,
    dataMode: "mixed",
    timeoutMs: TIMEOUT_MS,
  });
  const { signal } = new AbortController();
  const context = { client, stats, signal };
  const endsAt = Date.now() + runMs;
  const checkpoints: Resources[] = [];
  const watch = async (): Promise<void> => {
    for (let i = 1; i <= CHECKPOINTS; i++) {
      await pause(Math.max(0, endsAt - runMs * (1 - i / CHECKPOINTS) - Date.now()));
      // The playground's old MVCC versions would otherwise look like a leak in the client.
      await client.gc({ keepMs: KEPT_MS }, { waitMs: 0 }).catch(() => {});
      const sample = await resources();
      checkpoints.push(sample);
      console.log(JSON.stringify({ operations: stats.operations, ...sample }));
    }
  };
  try {
    const writers = Array.from(
      { length: WRITERS },
      (_, id) => new Writer(context, id, new SeededRandom(seed * 1_000 + id)),
    );
    const [faults] = await Promise.all([
      chaos(cluster, new SeededRandom(seed), endsAt - QUIET_MS),
      watch(),
      ...writers.map((writer) => writer.run(endsAt)),
    ]);
    const listeners = listenersOf(signal);
    if (listeners > 0) stats.recordViolation(`${listeners} calls still listen to their signal`);
    const growth = growthOf(checkpoints.slice(WARM_CHECKPOINTS));
    if (growth !== undefined) stats.recordViolation(growth);
    console.log(JSON.stringify({ runtime: runtimeName(), seed, acts: faults, ...stats }));
  } finally {
    await client.close();
    await cluster.close();
  }
  return stats.wrong === 0 ? 0 : 1;
}

process.exitCode = await main();
