// SPDX-License-Identifier: Apache-2.0

import { createKeyvStore } from "../../src/adapters/keyv.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";
import type { SuiteCluster } from "./cluster.ts";
import { differential, randomList, type Untyped } from "./differential.ts";

const KEYS = ["k", "k:2", "x::y", "é/\0", "a"];
const VALUES = ["", "text", 0, false, null, { deep: [1] }];
const TTLS = [undefined, undefined, 0, 3_600_000.5, -60_000, Infinity];

/** Compares two namespaces under one prefix with two instances of Keyv on its default store. */
export function compareKeyv(
  Keyv: Untyped,
  { client, prefix }: Pick<SuiteCluster, "client" | "prefix">,
  variant: Readonly<Record<string, unknown>>,
): void {
  const { sharesStore, ...options } = variant;
  const entry = (r: SeededRandom): object => ({
    key: r.pick(KEYS),
    value: r.pick(VALUES),
    ttl: r.pick(TTLS),
  });
  const keys = (r: SeededRandom): string[] => randomList(r, () => r.pick(KEYS));
  const step =
    (run: (keyv: Untyped, r: SeededRandom) => unknown) =>
    async (instances: Untyped[], r: SeededRandom): Promise<unknown> => [
      await run(r.pick(instances), r),
      // This also evicts expired entries from the reference, where `delete()` would count them.
      await Promise.all(instances.map((keyv) => keyv.getMany(KEYS))),
    ];
  differential(`Keyv ${JSON.stringify(variant)}`, {
    open: (id) => {
      const create = (): object => createKeyvStore(client, { prefix: prefix + id, sweepEveryMs: 0 });
      const shared = sharesStore === true ? create() : undefined;
      return [
        ["a", "ab"].map((namespace) => new Keyv({ ...options, namespace, store: shared ?? create() })),
        ["a", "ab"].map((namespace) => new Keyv({ ...options, namespace })),
      ];
    },
    steps: {
      set: step((keyv, r) => Promise.all(randomList(r, () => keyv.set(...Object.values(entry(r)))))),
      setMany: step((keyv, r) => keyv.setMany([...new Set(keys(r))].map((key) => ({ ...entry(r), key })))),
      get: step((keyv, r) => keyv.get(r.pick(KEYS))),
      has: step((keyv, r) => Promise.all([keyv.has(r.pick(KEYS)), keyv.hasMany(keys(r))])),
      delete: step((keyv, r) => keyv.delete(r.pick(KEYS))),
      deleteMany: step((keyv, r) => keyv.deleteMany(keys(r))),
      clear: step((keyv, r) => r.int(2) === 0 && keyv.clear()),
      iterator: step(async (keyv) => (await Array.fromAsync(keyv.iterator())).sort()),
    },
  });
}
