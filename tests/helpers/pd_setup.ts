// SPDX-License-Identifier: Apache-2.0

import type { ClientEvent } from "../../src/observe/events.ts";
import { Pd } from "../../src/pd/client.ts";
import type { PdOptions } from "../../src/pd/options.ts";
import { MemoryNetwork } from "../../src/rpc/memory/transport.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { ScriptedPd, type ScriptedPdOptions } from "./scripted_pd.ts";

export interface PdNetwork {
  readonly clock: ManualClock;
  readonly network: MemoryNetwork;
  readonly cluster: ScriptedPd;
  readonly events: ClientEvent[];
  /** Client options that connect to this network. */
  readonly options: PdOptions;
}

/** Creates an in-memory network with a scripted PD and a manual clock. */
export function pdNetwork(options: ScriptedPdOptions = {}): PdNetwork {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(1) };
  const network = new MemoryNetwork(environment);
  const events: ClientEvent[] = [];
  const cluster = new ScriptedPd(network, options);
  return {
    clock,
    network,
    cluster,
    events,
    options: { environment, transport: network.transport(), observe: (event) => void events.push(event) },
  };
}

/** Like `pdNetwork()`, with a connected PD client. */
export async function pdSetup(
  options: ScriptedPdOptions & { readonly pd?: PdOptions } = {},
): Promise<PdNetwork & { readonly pd: Pd }> {
  const setup = pdNetwork(options);
  const pd = await setup.clock.run(Pd.connect(setup.cluster.addresses, { ...setup.options, ...options.pd }));
  return { ...setup, pd };
}
