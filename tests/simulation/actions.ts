// SPDX-License-Identifier: Apache-2.0
// Random operations within a transaction.

import type { RecordedTxn } from "./recorded.ts";
import type { Simulation } from "./simulation.ts";
import { someOf } from "./workers.ts";

export interface Scope {
  readonly keys: readonly string[];
  /** Returns a value that was never written before. */
  readonly next: () => string;
}

/** Runs one random operation. */
export async function actOnce(sim: Simulation, txn: RecordedTxn, { keys, next }: Scope): Promise<void> {
  const { random } = sim;
  const some = someOf(sim, keys, 1 + random.int(3));
  const [key = ""] = some;
  switch (random.int(10)) {
    case 0:
    case 1:
      return void await txn.read(some, random.int(4));
    case 2:
      return void await txn.getForUpdate(key, random.pick([Infinity, 0, 50]));
    case 3:
      return void await txn.batchGetForUpdate(some);
    case 4:
      return await txn.lock(some, random.pick([Infinity, Infinity, 100]));
    case 5:
      return txn.delete(key);
    case 6:
      return txn.insert(key, next());
    case 7:
      return await txn.undone(async () => {
        txn.put(key, next());
        await txn.get(key);
        txn.delete(some.at(-1) ?? "");
      });
    default:
      for (const one of some) txn.put(one, next());
  }
}

/** Runs one random operation that pipelined transactions support. */
export async function actPipelined(sim: Simulation, txn: RecordedTxn, { keys, next }: Scope): Promise<void> {
  const { random } = sim;
  const some = someOf(sim, keys, 1 + random.int(3));
  const [key = ""] = some;
  switch (random.int(8)) {
    case 0:
    case 1:
      return void await txn.read(some, random.pick([0, 1, 3]));
    case 2:
      return txn.delete(key);
    case 3:
      return txn.insert(key, next());
    case 4:
      return await txn.txn.ready();
    case 5:
      return await sim.sleep(random.pick([10, 100, 15_000]) * random.next());
    default:
      for (const one of some) txn.put(one, next());
  }
}
