// SPDX-License-Identifier: Apache-2.0
// Injects faults into a simulated cluster. The seed determines their kinds and frequency.

import { fault, type FaultEffect, type FaultRule, type Region } from "../../src/playground/mod.ts";
import type { Simulation } from "./simulation.ts";

export interface FaultKind {
  readonly name: string;
  /** Relative frequency. */
  readonly weight: number;
  /** Injects the fault, which may stay active until `heal()`. */
  readonly act: () => Promise<void>;
  readonly heal?: (() => Promise<void>) | undefined;
}

/** Omitted options are drawn from the seed. */
export interface NemesisOptions {
  readonly clientsCrash: boolean;
  /** Kinds in addition to the built-in ones. */
  readonly extraFaults?: readonly FaultKind[] | undefined;
  /** The names of the enabled kinds. */
  readonly enabledFaults?: ReadonlySet<string> | undefined;
  /** The mean interval between faults. */
  readonly meanMs?: number | undefined;
}

export class Nemesis {
  readonly #sim: Simulation;
  readonly #actions: readonly (() => Promise<void>)[];
  readonly #meanMs: number;
  readonly #stopped = new Set<bigint>();
  readonly #rules: FaultRule[] = [];
  readonly #extraFaults: readonly FaultKind[];
  #isStopped = false;

  constructor(sim: Simulation, { clientsCrash, extraFaults = [], enabledFaults, meanMs }: NemesisOptions) {
    this.#sim = sim;
    this.#extraFaults = extraFaults;
    const { random } = sim;
    const kinds: (readonly [name: FaultName, weight: number, act: () => Promise<void>])[] = [
      ["split", 4, () => this.#split()],
      ["merge", 3, () => this.#merge()],
      ["move-leader", 4, () => this.#transferLeader()],
      ["bounce-store", 2, () => this.#restartStore()],
      ["cut-store", 2, () => this.#disconnectStore()],
      ["lose-locks", 1, () => this.#loseLocks()],
      ["stall-timestamps", 1, () => this.#stallTso()],
      ["freeze-pd", 1, () => this.#freezePd()],
      ["disturb-requests", 8, () => this.#injectRequestFault()],
      ["replace-client", clientsCrash ? 1 : 0, () => this.#replaceClient()],
      [
        "disturb-services",
        sim.cluster.services.servers().length > 0 ? 3 : 0,
        () => this.#injectServiceFault(),
      ],
    ];
    const allFaults: FaultKind[] = [
      ...kinds.map(([name, weight, act]) => ({ name, weight, act })),
      ...extraFaults,
    ];
    // Each seed enables a random subset, because one kind of fault can mask bugs that another exposes.
    const selectedFaults = allFaults.filter(({ name }) =>
      enabledFaults === undefined ? random.int(3) > 0 : enabledFaults.has(name)
    );
    this.#actions = selectedFaults.flatMap(({ weight, act }) => Array.from({ length: weight }, () => act));
    this.#meanMs = meanMs ?? random.pick([15, 50, 150, 400]);
  }

  /** Starts injecting faults. The returned function stops and heals the cluster. */
  start(): () => Promise<void> {
    const runPromise = this.#run();
    // Awaited by the returned function.
    runPromise.catch(() => {});
    return async () => {
      this.#isStopped = true;
      await runPromise;
      const { cluster } = this.#sim;
      cluster.faults.clear();
      cluster.freezePdRegions(false);
      for (const id of [...this.#stopped]) await this.#startStore(id);
      for (const { heal } of this.#extraFaults) await heal?.();
    };
  }

  async #run(): Promise<void> {
    const { random } = this.#sim;
    const deadlineMs = this.#sim.clock.now() + MAX_DURATION_MS;
    while (!this.#isStopped && this.#sim.clock.now() < deadlineMs) {
      await this.#sim.sleep(this.#meanMs * 2 * random.next());
      if (this.#isStopped || this.#actions.length === 0) return;
      await random.pick(this.#actions)();
    }
  }

  #region(): Region {
    return this.#sim.random.pick(this.#sim.cluster.regions());
  }

  async #split(): Promise<void> {
    const letters = "abcdefghijklmnopqrstuvwxyz";
    const key = letters.charAt(this.#sim.random.int(letters.length));
    await this.#sim.cluster.split(key).catch(ignoreRejection);
  }

  async #merge(): Promise<void> {
    const region = this.#region();
    if (region.start.length === 0) return;
    await this.#sim.cluster.merge(region.start, { isEncoded: true }).catch(ignoreRejection);
  }

  #transferLeader(): Promise<void> {
    return this.#sim.cluster.transferLeader(this.#region().id);
  }

  async #loseLocks(): Promise<void> {
    const { id } = this.#region();
    await this.#sim.cluster.transferLeader(id);
    this.#sim.cluster.losePessimisticLocks(id);
  }

  #stallTso(): Promise<void> {
    this.#sim.cluster.stallTso(500 * this.#sim.random.next());
    return Promise.resolve();
  }

  /** Moves the TSO primary, or stops one or all TSO servers. With all stopped, PD serves timestamps. */
  async #injectServiceFault(): Promise<void> {
    const { cluster: { services }, random } = this.#sim;
    const electionMs = random.int(500);
    if (random.int(2) === 0) {
      return await services.transferPrimary(0, undefined, { electionMs }).catch(ignoreRejection);
    }
    const tsoServers = services.servers().filter(({ kind }) => kind === "tso");
    const selectedServers = random.int(3) === 0 ? tsoServers : [random.pick(tsoServers)];
    for (const { name } of selectedServers) await services.stop(name, { electionMs });
    await this.#sim.sleep(1_000 * random.next());
    for (const { name } of selectedServers) await services.start(name);
  }

  async #freezePd(): Promise<void> {
    const { cluster, random } = this.#sim;
    cluster.freezePdRegions(true);
    await this.#sim.sleep(300 * random.next());
    cluster.freezePdRegions(false);
  }

  /** Restarts one store at a time, so that a majority remains to elect leaders. */
  #restartStore(): Promise<void> {
    const { cluster, random } = this.#sim;
    if (this.#stopped.size > 0) return Promise.resolve();
    const { id } = random.pick(cluster.stores());
    this.#stopped.add(id);
    void (async () => {
      await cluster.stopStore(id);
      await this.#sim.sleep(2_000 * random.next());
      await this.#startStore(id);
    })();
    return Promise.resolve();
  }

  async #startStore(id: bigint): Promise<void> {
    if (!this.#stopped.delete(id)) return;
    await this.#sim.cluster.startStore(id);
  }

  #disconnectStore(): Promise<void> {
    const { cluster, random } = this.#sim;
    cluster.disconnectStore(random.pick(cluster.stores()).id);
    return Promise.resolve();
  }

  /** Rare, because a crashed client's locks block others until their TTL expires. */
  async #replaceClient(): Promise<void> {
    if (this.#sim.random.int(8) === 0) await this.#sim.replaceClient();
  }

  #injectRequestFault(): Promise<void> {
    const { cluster, random, mode } = this.#sim;
    const isRaw = mode === "raw" || (mode === "both" && random.int(3) === 0);
    const methods = isRaw ? RAW_METHODS : TXN_METHODS;
    const effect: FaultEffect = random.pick([
      () => fault.dropResponse(),
      () => fault.dropResponse(),
      () => fault.dropRequest(),
      () => fault.delay(3_000 * random.next()),
      () => fault.delay(15_000 * random.next()),
      () => fault.resetConnection({ isExecuted: random.int(2) === 0 }),
      // Transactional requests are idempotent. Raw writes are not, and no real connection duplicates a
      // request.
      () => isRaw ? fault.resetConnection() : fault.duplicate(),
      () => fault.serverIsBusy({ estimatedWaitMs: random.int(100) }),
      () => fault.staleCommand({ isExecuted: random.int(2) === 0 }),
      () => fault.regionNotFound({ isExecuted: random.int(2) === 0 }),
      () => fault.internalError({ isExecuted: random.int(2) === 0 }),
      () => fault.epochNotMatch(),
      () => fault.notLeader(),
    ])();
    // Rules that rarely match would otherwise accumulate until no request succeeds.
    if (this.#rules.length >= MAX_RULES) this.#rules.shift()?.remove();
    this.#rules.push(cluster.faults.add({
      method: random.int(4) === 0 ? methods : random.pick(methods),
      times: random.int(8) === 0 ? 20 : 1 + random.int(3),
      probability: random.pick([1, 0.5, 0.2]),
    }, effect));
    return Promise.resolve();
  }
}

/** Ignores a change that the playground rejects, such as a split during a flashback. */
export function ignoreRejection(error: unknown): void {
  if (!(error instanceof RangeError)) throw error;
}

/** The built-in kinds. */
export const FAULTS = [
  "split",
  "merge",
  "move-leader",
  "bounce-store",
  "cut-store",
  "lose-locks",
  "stall-timestamps",
  "freeze-pd",
  "disturb-requests",
  "replace-client",
  "disturb-services",
] as const;

type FaultName = (typeof FAULTS)[number];

const MAX_RULES = 4;
/** No new fault starts after this time, but stopped stores and delayed requests may remain. */
const MAX_DURATION_MS = 120_000;

const RAW_METHODS: readonly string[] = ["RawGet", "RawPut", "RawCompareAndSwap"];

const TXN_METHODS: readonly string[] = [
  "KvGet",
  "KvBatchGet",
  "KvScan",
  "KvPrewrite",
  "KvPrewrite",
  "KvCommit",
  "KvCommit",
  "KvPessimisticLock",
  "KVPessimisticRollback",
  "KvBatchRollback",
  "KvCheckTxnStatus",
  "KvCheckSecondaryLocks",
  "KvResolveLock",
  "KvTxnHeartBeat",
];
