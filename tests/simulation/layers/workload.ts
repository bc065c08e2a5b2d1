// SPDX-License-Identifier: Apache-2.0

import type { Client, TransactionOptions } from "../../../mod.ts";
import type { KeyInput } from "../../../src/bytes/utf8.ts";
import type { Simulation } from "../simulation.ts";

/** Calls of one layer on overlapping keys, and the checks of that layer's invariants. */
export interface Workload {
  /** Region boundaries between the keys that one call writes. */
  readonly splitKeys: readonly KeyInput[];
  /** The prefix of the hot keys, which slow transactions also lock. */
  readonly hotPrefix: string;
  /** Runs before the faults, with a client that never crashes. */
  start?(client: Client): Promise<void>;
  /** Makes a few calls. It may reject with a `TikvError` only while there are faults. */
  step(client: Client): Promise<void>;
  /** Runs when every call has ended. Throws if an invariant was violated, and stops background work. */
  check(client: Client): Promise<void>;
}

export interface WorkloadClass {
  /** Whether it writes raw data with TTLs, for which the cluster uses API V2. */
  readonly isRaw?: boolean;
  new (sim: Simulation): Workload;
}

/** Picks the mode, isolation level and commit protocol of a call. */
export function randomCallOptions({ random }: Simulation): TransactionOptions {
  return {
    ...random.pick([{}, {}, {}, { mode: "pessimistic" }, { isolation: "serializable" }] as const),
    commit: random.pick(["auto", "auto", "async", "2pc"] as const),
  };
}

/** Returns a function that creates one handle per client. */
export function perClient<T>(create: (client: Client) => T): (client: Client) => T {
  const handles = new Map<Client, T>();
  return (client) => {
    const handle = handles.get(client) ?? create(client);
    handles.set(client, handle);
    return handle;
  };
}

/** Waits in virtual time until a condition holds, which it must within five minutes. */
export async function eventually(
  sim: Simulation,
  description: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  for (const until = sim.clock.now() + 300_000; !await condition(); await sim.sleep(500)) {
    if (sim.clock.now() > until) {
      throw new Error(`After the faults stopped, it is not true that ${description}`);
    }
  }
}
