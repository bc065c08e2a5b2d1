// SPDX-License-Identifier: Apache-2.0
// Draws an outage and a light open loop from a seed, and runs them in virtual time.

import assert from "node:assert/strict";
import type { Client } from "../../mod.ts";
import { fault, ManualClock, type Playground } from "../../src/playground/mod.ts";
import { MemoryNetwork } from "../../src/rpc/memory/transport.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { Draw } from "../admission/scene.ts";
import { startVirtualCluster } from "./virtual_cluster.ts";

interface World {
  readonly cluster: Playground;
  readonly store: { readonly id: bigint; readonly address: string };
  readonly pd: { readonly name: string; readonly address: string };

  /** The regions that the store leads. */
  readonly regionIds: readonly bigint[];
}

type Step = (world: World) => unknown;

const freeze: Step = ({ cluster, store }) => cluster.network.setLink(store.address, "silent");
const crash: Step = ({ cluster, store }) => cluster.network.isolate(store.address);
const resume: Step = ({ cluster, store }) => cluster.network.setLink(store.address, "up");
const elect: Step = ({ cluster, regionIds }) =>
  Promise.all(regionIds.map((id) => cluster.transferLeader(id, cluster.stores()[1]?.id)));
const dropLeaders: Step = ({ cluster, regionIds }) =>
  Promise.all(regionIds.map((id) => cluster.dropLeader(id)));
const move: Step = ({ cluster, store }) => cluster.readdressStore(store.id);
const slowChecks: Step = ({ cluster }) => cluster.faults.add({ method: "Check" }, fault.delay(1_200));
const slowLookups: Step = ({ cluster }) =>
  cluster.faults.add({ method: ["GetRegion", "BatchScanRegions", "QueryRegion"] }, fault.delay(600));
const setLinks = (state: "silent" | "up"): Step => ({ cluster }) => {
  for (const { address } of [...cluster.stores(), ...cluster.members()]) {
    cluster.network.setLink(address, state);
  }
};
const heal: Step = ({ cluster }) => cluster.faults.clear();
const freezePd: Step = ({ cluster, pd }) => cluster.network.setLink(pd.address, "silent");
const crashPd: Step = ({ cluster, pd }) => cluster.network.isolate(pd.address);
const resumePd: Step = ({ cluster, pd }) => cluster.network.setLink(pd.address, "up");
const electPd: Step = ({ cluster }) => cluster.transferPdLeader();

/** Affects the store's requests, but not its health checks. */
function onRequests(effect: ReturnType<typeof fault.delay>): Step {
  const method = [
    "RawGet",
    "RawPut",
    "RawScan",
    "KvGet",
    "KvBatchGet",
    "KvPessimisticLock",
    "KvPrewrite",
    "KvCommit",
  ];
  return ({ cluster, store }) => cluster.faults.add({ storeId: store.id, method }, effect);
}

function all(...steps: Step[]): Step {
  return (world) => Promise.all(steps.map((step) => step(world)));
}

/** How each outage begins and ends. */
export const OUTAGES = {
  "a frozen store that resumes": [freeze, resume],
  "a frozen store that is replaced": [freeze, elect],
  "a crashed store that restarts": [crash, resume],
  "a crashed store that is replaced": [crash, elect],
  "a stuck store that resumes": [onRequests(fault.delay(1e6)), heal],
  "a stuck store that is replaced": [onRequests(fault.delay(1e6)), elect],
  "a busy store that resumes": [onRequests(fault.serverIsBusy()), heal],
  "a busy store that is replaced": [onRequests(fault.serverIsBusy()), elect],
  "a frozen PD leader that resumes": [freezePd, resumePd],
  "a frozen PD leader that is replaced": [freezePd, electPd],
  "a crashed PD leader that restarts": [crashPd, resumePd],
  "a crashed PD leader that is replaced": [crashPd, electPd],
  "a frozen store that resumes with slow health checks": [all(freeze, slowChecks), resume],
  "a frozen store that moves": [freeze, move],
  "a crashed store that moves": [crash, move],
  "an election": [dropLeaders, elect],
  "an election with slow lookups": [all(crash, dropLeaders, slowLookups), elect],
  "a frozen host with a store and the PD leader": [all(freeze, freezePd), all(elect, electPd)],
  "a partition from the whole cluster": [setLinks("silent"), setLinks("up")],
} satisfies Record<string, [Step, Step]>;

const WORKLOADS = {
  "raw get": (client, key, timeoutMs) => client.raw.get(key, { timeoutMs }),
  "raw put": (client, key, timeoutMs) => client.raw.put(key, "value", { timeoutMs }),
  "read": (client, key, timeoutMs) => client.transaction((txn) => txn.get(key), { timeoutMs }),
  "raw scan": (client, key, timeoutMs) => client.raw.scan({ prefix: key }, { timeoutMs }).toArray(),
  "replica read": async (client, key, timeoutMs) =>
    (await client.snapshot({ replicaRead: "any", timeoutMs })).get(key, { timeoutMs }),
  "batch read": (client, key, timeoutMs) =>
    client.transaction((txn) => txn.batchGet([key, "0", "z"]), { timeoutMs }),
  "two regions": (client, key, timeoutMs) =>
    client.transaction((txn) => [key, `z${key}`].forEach((key) => txn.put(key, "value")), { timeoutMs }),
  "optimistic": (client, key, timeoutMs) =>
    client.transaction(async (txn) => txn.put(key, await txn.get(key) ?? "value"), { timeoutMs }),
  "pessimistic": (client, key, timeoutMs) =>
    client.transaction(async (txn) => txn.put(key, await txn.getForUpdate(key) ?? "value"), {
      timeoutMs,
      mode: "pessimistic",
    }),
} satisfies Record<string, (client: Client, key: string, timeoutMs: number) => Promise<unknown>>;

export interface OutageScene {
  readonly outage: keyof typeof OUTAGES;
  readonly seed: number;
  readonly timeoutMs: number;
  readonly roundTripMs: number;
  readonly durationMs: number;
  /** The time between two calls. */
  readonly intervalMs: number;
  readonly regions: number;
  readonly workload: keyof typeof WORKLOADS;
  readonly allowForwarding: boolean;
}

export function drawOutage(outage: keyof typeof OUTAGES, seed: number): OutageScene {
  const draw = new Draw(seed);
  const timeoutMs = Math.round(draw.log(100, 20_000));
  return {
    outage,
    seed,
    timeoutMs,
    roundTripMs: draw.log(0.2, Math.min(400, timeoutMs / 20)),
    durationMs: draw.log(500, 30_000),
    intervalMs: draw.log(10, 300),
    regions: Math.round(draw.log(1, 60)),
    workload: draw.pick(Object.keys(WORKLOADS) as (keyof typeof WORKLOADS)[]),
    allowForwarding: draw.chance(0.2),
  };
}

export interface OutageCall {
  /** Relative to the end of the outage. */
  readonly startedAt: number;
  readonly error: unknown;
}

/** Returns the calls from the start of the outage until a timeout and nine seconds after its end. */
export async function runOutage(scene: OutageScene, admissionControl = true): Promise<OutageCall[]> {
  const clock = new ManualClock();
  const network = new MemoryNetwork({ clock, random: new SeededRandom(scene.seed) }, {
    latencyMs: () => scene.roundTripMs / 2,
  });
  const dataMode = scene.workload.startsWith("raw") ? "raw" : "txn";
  await using fixture = await startVirtualCluster({ clock, network, dataMode, pdMembers: 3 }, {
    admissionControl,
    allowForwarding: scene.allowForwarding,
  });
  const { cluster, client, sleep } = fixture;
  const [store = assert.fail()] = cluster.stores();
  for (let region = 1; region < scene.regions; region++) await cluster.split(`${100 + region}`);
  const ids = cluster.regions().map(({ id }) => id);
  for (const [index, id] of ids.entries()) await cluster.transferLeader(id, cluster.stores()[index % 3]?.id);
  const world: World = {
    cluster,
    store,
    pd: cluster.members()[0] ?? assert.fail(),
    regionIds: ids.filter((_, index) => index % 3 === 0),
  };
  let count = 0;
  const call = (): Promise<unknown> =>
    WORKLOADS[scene.workload](client, `${100 + count % scene.regions}/${count++}`, scene.timeoutMs);
  const run = async (): Promise<OutageCall[]> => {
    while (count < 50 + scene.regions) await Promise.all([call(), sleep(scene.intervalMs)]);
    const [begin, end] = OUTAGES[scene.outage];
    const endsAt = clock.now() + scene.durationMs;
    begin(world);
    clock.timer(scene.durationMs, () => end(world));
    const calls: Promise<OutageCall>[] = [];
    while (clock.now() < endsAt + scene.timeoutMs + 9_000) {
      const startedAt = clock.now() - endsAt;
      calls.push(call().then(() => ({ startedAt, error: undefined }), (error) => ({ startedAt, error })));
      await sleep(scene.intervalMs);
    }
    return await Promise.all(calls);
  };
  return await clock.run(run(), 1_000_000);
}
