// SPDX-License-Identifier: Apache-2.0

import type { Client, ClientOptions } from "../../mod.ts";
import type { Clock } from "../../src/async/time/clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import type { VirtualCluster } from "./virtual_cluster.ts";

/** Opens a client whose event loop turns take virtual time. */
export function openWithTurns(
  { clock: base, open }: VirtualCluster,
  turnMs: number | (() => number),
  options: ClientOptions,
): Promise<Client> {
  const clock: Clock = {
    now: () => base.now(),
    wallNow: () => base.wallNow(),
    timer: (ms, callback) => base.timer(ms, callback),
    turn: (callback) => void base.timer(typeof turnMs === "number" ? turnMs : turnMs(), callback),
  };
  return open({ ...options, environment: { clock, random: new SeededRandom(1) } });
}
