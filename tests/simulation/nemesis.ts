// SPDX-License-Identifier: Apache-2.0
// The trouble that a cluster is in: what happens, and how often, is drawn from the seed.

import { fault, type FaultEffect, type FaultRule, type Region } from "../../src/playground/mod.ts";
import type { Simulation } from "./simulation.ts";

/** One kind of trouble. */
export interface Trouble {
  readonly name: string;
  /** How often it comes, next to others. */
  readonly weight: number;
  /** What happens. What it began may go on after that, and is told by `mend()` to end. */
  readonly act: () => Promise<void>;
  readonly mend?: (() => Promise<void>) | undefined;
}

/** What trouble there is. What is absent is drawn from the seed. */
export interface NemesisOptions {
  readonly clientsVanish: boolean;
  /** Kinds that it does not know itself. */
  readonly more?: readonly Trouble[] | undefined;
  /** The names of the kinds that there are. */
  readonly chosen?: ReadonlySet<string> | undefined;
  /** The time between two of them, on average. */
  readonly meanMs?: number | undefined;
}

/** Makes trouble until it is stopped. */
export class Nemesis {
  readonly #sim: Simulation;
  readonly #actions: readonly (() => Promise<void>)[];
  readonly #meanMs: number;
  readonly #stopped = new Set<bigint>();
  readonly #rules: FaultRule[] = [];
  readonly #more: readonly Trouble[];
  #isOver = false;

  constructor(sim: Simulation, { clientsVanish, more = [], chosen, meanMs }: NemesisOptions) {
    this.#sim = sim;
    this.#more = more;
    const { random } = sim;
    const kinds: (readonly [name: TroubleName, weight: number, act: () => Promise<void>])[] = [
      ["split", 4, () => this.#split()],
      ["merge", 3, () => this.#merge()],
      ["move-leader", 4, () => this.#moveLeader()],
      ["bounce-store", 2, () => this.#bounceStore()],
      ["cut-store", 2, () => this.#cut()],
      ["lose-locks", 1, () => this.#loseLocks()],
      ["stall-timestamps", 1, () => this.#stallTso()],
      ["freeze-pd", 1, () => this.#freezePd()],
      ["disturb-requests", 8, () => this.#disturbRequests()],
      ["replace-client", clientsVanish ? 1 : 0, () => this.#replaceClient()],
      ["disturb-services", sim.cluster.services.servers().length > 0 ? 3 : 0, () => this.#disturbServices()],
    ];
    const all: Trouble[] = [...kinds.map(([name, weight, act]) => ({ name, weight, act })), ...more];
    // Each seed has some kinds of trouble only: what one kind hides from another shows then.
    const some = all.filter(({ name }) => chosen === undefined ? random.int(3) > 0 : chosen.has(name));
    this.#actions = some.flatMap(({ weight, act }) => Array.from({ length: weight }, () => act));
    this.#meanMs = meanMs ?? random.pick([15, 50, 150, 400]);
  }

  /** Begins. The function that is returned ends it and mends the cluster. */
  start(): () => Promise<void> {
    const running = this.#run();
    // It is heard at the end, where everybody waits for it.
    running.catch(() => {});
    return async () => {
      this.#isOver = true;
      await running;
      const { cluster } = this.#sim;
      cluster.faults.clear();
      cluster.freezePdRegions(false);
      for (const id of [...this.#stopped]) await this.#startStore(id);
      for (const { mend } of this.#more) await mend?.();
    };
  }

  async #run(): Promise<void> {
    const { random } = this.#sim;
    const until = this.#sim.clock.now() + LONGEST_MS;
    while (!this.#isOver && this.#sim.clock.now() < until) {
      await this.#sim.sleep(this.#meanMs * 2 * random.next());
      if (this.#isOver || this.#actions.length === 0) return;
      await random.pick(this.#actions)();
    }
  }

  #region(): Region {
    return this.#sim.random.pick(this.#sim.cluster.regions());
  }

  async #split(): Promise<void> {
    const letters = "abcdefghijklmnopqrstuvwxyz";
    const key = letters.charAt(this.#sim.random.int(letters.length));
    await this.#sim.cluster.split(key).catch(ignoreRefusal);
  }

  async #merge(): Promise<void> {
    const region = this.#region();
    if (region.start.length === 0) return;
    await this.#sim.cluster.merge(region.start, { isEncoded: true }).catch(ignoreRefusal);
  }

  #moveLeader(): Promise<void> {
    return this.#sim.cluster.moveLeader(this.#region().id);
  }

  async #loseLocks(): Promise<void> {
    const { id } = this.#region();
    await this.#sim.cluster.moveLeader(id);
    this.#sim.cluster.losePessimisticLocks(id);
  }

  #stallTso(): Promise<void> {
    this.#sim.cluster.stallTso(500 * this.#sim.random.next());
    return Promise.resolve();
  }

  /** Another server has the timestamps, one is away, or all are, and then PD has them. */
  async #disturbServices(): Promise<void> {
    const { cluster: { services }, random } = this.#sim;
    const electionMs = random.int(500);
    if (random.int(2) === 0) {
      return await services.movePrimary(0, undefined, { electionMs }).catch(ignoreRefusal);
    }
    const all = services.servers().filter(({ kind }) => kind === "tso");
    const some = random.int(3) === 0 ? all : [random.pick(all)];
    for (const { name } of some) await services.stop(name, { electionMs });
    await this.#sim.sleep(1_000 * random.next());
    for (const { name } of some) await services.start(name);
  }

  async #freezePd(): Promise<void> {
    const { cluster, random } = this.#sim;
    cluster.freezePdRegions(true);
    await this.#sim.sleep(300 * random.next());
    cluster.freezePdRegions(false);
  }

  /** A store is away for a while. There are always two others, which elect leaders. */
  #bounceStore(): Promise<void> {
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

  #cut(): Promise<void> {
    const { cluster, random } = this.#sim;
    cluster.disconnectStore(random.pick(cluster.stores()).id);
    return Promise.resolve();
  }

  /** Rarely: what its transactions have locked stays so for a long time. */
  async #replaceClient(): Promise<void> {
    if (this.#sim.random.int(8) === 0) await this.#sim.replaceClient();
  }

  #disturbRequests(): Promise<void> {
    const { cluster, random, mode } = this.#sim;
    const isRaw = mode === "raw" || (mode === "both" && random.int(3) === 0);
    const methods = isRaw ? RAW_METHODS : TXN_METHODS;
    const effect: FaultEffect = random.pick([
      () => fault.dropReply(),
      () => fault.dropReply(),
      () => fault.dropRequest(),
      () => fault.delay(3_000 * random.next()),
      () => fault.delay(15_000 * random.next()),
      () => fault.cutStream({ isExecuted: random.int(2) === 0 }),
      // A transaction is the same one the second time. Raw writes have no names, and no connection does this.
      () => isRaw ? fault.cutStream() : fault.duplicate(),
      () => fault.serverIsBusy({ estimatedWaitMs: random.int(100) }),
      () => fault.staleCommand({ isExecuted: random.int(2) === 0 }),
      () => fault.regionNotFound({ isExecuted: random.int(2) === 0 }),
      () => fault.failInside({ isExecuted: random.int(2) === 0 }),
      () => fault.epochNotMatch(),
      () => fault.notLeader(),
    ])();
    // Rules that hit rarely would become so many that nothing ever gets through.
    if (this.#rules.length >= RULES) this.#rules.shift()?.remove();
    this.#rules.push(cluster.faults.add({
      method: random.int(4) === 0 ? methods : random.pick(methods),
      times: random.int(8) === 0 ? 20 : 1 + random.int(3),
      probability: random.pick([1, 0.5, 0.2]),
    }, effect));
    return Promise.resolve();
  }
}

/** A region that is flashed back stays as it is. */
export function ignoreRefusal(error: unknown): void {
  if (!(error instanceof RangeError)) throw error;
}

/** The kinds that each nemesis knows. */
export const TROUBLES = [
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

type TroubleName = (typeof TROUBLES)[number];

const RULES = 4;
/** Then the cluster is left in peace, except for stores that are still away and requests on their way. */
const LONGEST_MS = 120_000;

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
