// SPDX-License-Identifier: Apache-2.0

import { type Client, codec } from "../../../mod.ts";
import type { Simulation } from "../simulation.ts";
import { importRecipe, section } from "./recipe_module.ts";
import { eventually, randomCallOptions, type Workload } from "./workload.ts";

interface Cache {
  get(id: string): Promise<{ name: string } | undefined>;
  readonly following: Promise<void>;
}

// A feed that lags does not disable the cache here, which would hide a missed eviction.
const recipe = await importRecipe<{ cachedUsers(client: Client, signal: AbortSignal): Cache }>(
  "following-changes.md",
  (code) =>
    `${section(code, "import { type Client", "const client =").replace("5_000", "Infinity")}
    const sleep = (ms) => sim.sleep(ms);
    const console = { log() {}, error() {} };
    export { cachedUsers };`,
);

const USERS = { key: codec.utf8, value: codec.json<{ name: string }>() };
const IDS = ["a", "b", "c", "d"];

/** The cache invalidation recipe: once the writes stop, the cache returns the stored values. */
export class CacheWorkload implements Workload {
  readonly splitKeys = ["user/c"];
  readonly hotPrefix = "user/";
  readonly #sim: Simulation;
  readonly #stop = new AbortController();
  #cache: Cache | undefined;

  constructor(sim: Simulation) {
    recipe.bind(this.#sim = sim);
  }

  async start(client: Client): Promise<void> {
    this.#cache = recipe.cachedUsers(client, this.#stop.signal);
    await this.#sim.sleep(10_000);
  }

  async step(client: Client): Promise<void> {
    const { random } = this.#sim;
    const [ids, name] = [[random.pick(IDS), random.pick(IDS)], `${this.#sim.tick()}`];
    await this.#cache?.get(random.pick(IDS));
    await client.transaction((txn) => {
      for (const id of ids) txn.sub("user/", USERS).put(id, { name });
    }, randomCallOptions(this.#sim));
  }

  async check(client: Client): Promise<void> {
    for (const { key, value } of await (await client.snapshot()).sub("user/", USERS).scan({}).toArray()) {
      const isCurrent = async (): Promise<boolean> => (await this.#cache?.get(key))?.name === value.name;
      await eventually(this.#sim, `the cache has the current value of "${key}"`, isCurrent);
    }
    this.#stop.abort();
    await this.#cache?.following;
  }
}
