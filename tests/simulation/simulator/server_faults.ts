// SPDX-License-Identifier: Apache-2.0
// Additional faults that only the full simulator injects: PD members, disks, clocks, replicas and corrupt
// responses.

import { fault, type FaultRule } from "../../../src/playground/mod.ts";
import { type FaultKind, ignoreRejection } from "../nemesis.ts";
import type { Simulation } from "../simulation.ts";

export const SERVER_FAULTS = [
  "move-pd-leader",
  "bounce-pd",
  "cut-pd",
  "jump-timestamps",
  "fill-disk",
  "slow-store",
  "silent-server",
  "lagging-replicas",
  "move-peers",
  "new-address",
  "lose-leader",
  "corrupt-responses",
] as const;

type ServerFaultName = (typeof SERVER_FAULTS)[number];

export function serverFaults(sim: Simulation): FaultKind[] {
  const { cluster, random } = sim;
  const storeId = (): bigint => random.pick(cluster.stores()).id;
  const member = (): string => random.pick(cluster.members()).name;
  const rules: FaultRule[] = [];
  const kinds: Readonly<Record<ServerFaultName, readonly [weight: number, make: () => TimedFault]>> = {
    "move-pd-leader": [2, () => ({
      begin: () => cluster.transferPdLeader(undefined, { electionMs: random.int(1_500) }),
    })],
    "bounce-pd": [2, () => {
      const name = member();
      return { begin: () => cluster.stopPd(name), end: () => cluster.startPd(name), maxDurationMs: 4_000 };
    }],
    "cut-pd": [2, () => ({ begin: () => cluster.disconnectPd(member()) })],
    // Only forward: a restarted PD resumes above every timestamp that it may have allocated.
    "jump-timestamps": [1, () => ({ begin: () => cluster.jumpTso(random.int(5_000)) })],
    "fill-disk": [1, () => {
      const id = storeId();
      return {
        begin: () => cluster.fillDisk(id),
        end: () => cluster.fillDisk(id, false),
        maxDurationMs: 3_000,
      };
    }],
    "slow-store": [2, () => {
      const id = storeId();
      const begin = (): void => {
        cluster.setSlowScore(id, 1 + random.int(100));
        cluster.setBusy(id, random.int(2_000));
        rules.push(cluster.faults.add({ storeId: id }, fault.delay(300 * random.next())));
      };
      const end = (): void => {
        cluster.setSlowScore(id, 1);
        cluster.setBusy(id, 0);
        for (const rule of rules.splice(0)) rule.remove();
      };
      return { begin, end, maxDurationMs: 4_000 };
    }],
    "silent-server": [2, () => {
      const { address } = random.pick([...cluster.stores(), ...cluster.members()]);
      const { network } = cluster;
      return {
        begin: () => network.setLink(address, "silent"),
        end: () => network.setLink(address, "up"),
        maxDurationMs: 8_000,
      };
    }],
    "lagging-replicas": [2, () => {
      const id = storeId();
      return {
        begin: () => cluster.lagStore(id, random.pick([100, 3_000, Infinity])),
        end: () => cluster.lagStore(id, 0),
        maxDurationMs: 6_000,
      };
    }],
    "move-peers": [3, () => ({ begin: () => movePeer(sim) })],
    "new-address": [1, () => ({
      begin: async () => {
        const running = cluster.stores().filter(({ isRunning }) => isRunning);
        if (running.length > 0) await cluster.readdressStore(random.pick(running).id);
      },
    })],
    "lose-leader": [2, () => {
      const { id } = random.pick(cluster.regions());
      const end = async (): Promise<void> => {
        // The region may have split since, and the new regions have no leader either.
        for (const region of cluster.regions()) {
          if (region.leader === undefined) await cluster.transferLeader(region.id);
        }
      };
      return { begin: () => cluster.dropLeader(id), end, maxDurationMs: 2_000 };
    }],
    "corrupt-responses": [2, () => ({
      begin: () => {
        const effect = random.pick([fault.corrupt(), fault.unknownId(), fault.pad(random.int(100_000))]);
        cluster.faults.add({ times: 1 + random.int(3), probability: 0.3 }, effect);
      },
    })],
  };
  return SERVER_FAULTS.map((name) => {
    const [weight, make] = kinds[name];
    return exclusiveFault(sim, { name, weight, make });
  });
}

/** A fault, and how to heal it. */
interface TimedFault {
  readonly begin: () => unknown;
  readonly end?: (() => unknown) | undefined;
  readonly maxDurationMs?: number | undefined;
}

/** Allows one active fault of this kind at a time, so that most of the cluster stays available. */
export function exclusiveFault(
  sim: Simulation,
  { name, weight, make }: Pick<FaultKind, "name" | "weight"> & { readonly make: () => TimedFault },
): FaultKind {
  let running: Promise<void> | undefined;
  let end: (() => Promise<void>) | undefined;
  const act = async (): Promise<void> => {
    if (running !== undefined) return;
    const timedFault = make();
    const ended = Promise.withResolvers<void>();
    running = ended.promise;
    end = async () => {
      end = undefined;
      await timedFault.end?.();
      running = undefined;
      ended.resolve();
    };
    await timedFault.begin();
    const ownEnd = end;
    if (timedFault.end === undefined) return await ownEnd?.();
    void sim.sleep((timedFault.maxDurationMs ?? 0) * sim.random.next()).then(() =>
      end === ownEnd ? ownEnd?.() : undefined
    );
  };
  return { name, weight, act, heal: async () => await (end?.() ?? running) };
}

/** Adds a peer on another store, then removes an old one, so that a majority remains. */
async function movePeer({ cluster, random }: Simulation): Promise<void> {
  const region = random.pick(cluster.regions());
  const peerStoreIds = new Set(region.peers.map(({ storeId }) => storeId));
  const candidates = cluster.stores().filter(({ id, isRunning }) => isRunning && !peerStoreIds.has(id));
  if (candidates.length === 0) return;
  await cluster.addPeer(region.id, random.pick(candidates).id).catch(ignoreRejection);
  await cluster.removePeer(region.id, random.pick([...peerStoreIds])).catch(ignoreRejection);
}
