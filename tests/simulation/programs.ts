// SPDX-License-Identifier: Apache-2.0
// Generated callbacks whose control flow depends on the data. The same program runs in a transaction and, for
// the checker, on a model.

import type { SeededRandom } from "../../src/testing/mod.ts";

/** The calls of a program. Missing keys read as 0. */
export interface Db {
  get(key: string): Promise<bigint>;
  getForUpdate(key: string): Promise<bigint>;
  scan(prefix: string): Promise<[string, bigint][]>;
  increment(key: string, by?: bigint): Promise<bigint>;
  lock(key: string): Promise<void>;
  put(key: string, value: bigint): void;
  insert(key: string, value: bigint): void;
  /** Runs another transaction, whose outcome is ignored. A replay skips it. */
  inner(program: Program): Promise<void>;
  /** A replay skips it. */
  sleep(ms: number): Promise<void>;
}

export type Program = (db: Db) => Promise<unknown>;

/** What a program throws. */
export class Refusal extends Error {}

/** Half of them are in each region. */
export const ROWS = ["a", "b", "c", "x", "y", "z"];
export const BINS = ["bin/0", "bin/1", "bin/2", "bin/3"];

/** Takes an item from the first bin that has one. */
export const sell: Program = async (db) => {
  const [bin] = (await db.scan("bin/")).find(([, count]) => count > 0n) ?? [];
  return bin === undefined ? "sold out" : await db.increment(bin, -1n);
};

/** Returns a program of one to three random steps. */
export function generate(random: SeededRandom, isInner = false): Program {
  const steps = Array.from({ length: 1 + random.int(3) }, () => generateStep(random, isInner));
  return async (db) => {
    const results = [];
    for (const step of steps) results.push(await step(db));
    return results;
  };
}

function generateStep(random: SeededRandom, isInner: boolean): Program {
  const [row, other, bin] = [random.pick(ROWS), random.pick(ROWS), random.pick(BINS)];
  const pauseMs = random.int(40) === 0 ? 1_500 : random.int(30);
  const inner = isInner || random.int(2) === 0 ? undefined : generate(random, true);
  return random.pick<Program>([
    sell,
    sell,
    async (db) => await db.get(bin) <= 0n && db.put(bin, 3n),
    async (db) =>
      await db.get(row) % 4n !== 0n ? await db.increment(row) : db.put(other, await db.get(row) + 1n),
    async (db) => {
      const value = await db.get(row);
      await db.lock(row);
      db.put(row, value + 1n);
    },
    async (db) => {
      if (await db.get(row) >= await db.getForUpdate(other)) await db.increment(row, -1n);
      await db.increment(other);
    },
    async (db) => db.insert(`order/${await db.increment("id")}`, await db.get(row)),
    async (db) => await db.increment(ROWS.at(Number(await db.get(row) % 6n)) as string),
    async (db) => {
      for (const [key, count] of await db.scan("bin/")) if (count < 2n) db.put(key, count + 1n);
    },
    async (db) => {
      const sum = await db.get(row) + await db.get(other);
      if (sum % 5n === 1n) throw new Refusal(`${sum}`);
      return sum % 5n === 2n ? "nothing to do" : await db.increment(row);
    },
    (db) => inner === undefined ? db.sleep(pauseMs) : db.inner(inner),
  ]);
}
