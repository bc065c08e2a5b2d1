// SPDX-License-Identifier: Apache-2.0
// Builds the loads of one client on one store. Times are multiples of a timeout.

import { LOAD, sceneOf } from "./one_store.ts";
import { Draw, type Load, type Scene, type Workload, WORKLOADS } from "./scene.ts";

export interface MixSize {
  readonly timeoutMs: number;
  /** The requests that the store serves within that timeout. */
  readonly perTimeout: number;
  /** When a load ends by default. */
  readonly timeouts: number;
}

export class StoreMix {
  readonly draw: Draw;
  readonly timeoutMs: number;
  readonly perTimeout: number;
  readonly #timeouts: number;
  readonly #seed: number;

  constructor(seed: number, drawSize: (draw: Draw) => MixSize) {
    this.#seed = seed;
    this.draw = new Draw(seed);
    const { timeoutMs, perTimeout, timeouts } = drawSize(this.draw);
    this.timeoutMs = timeoutMs;
    this.perTimeout = perTimeout;
    this.#timeouts = timeouts;
  }

  /** @param share the part of the store's capacity that the calls need */
  calls(workload: Workload, share: number, from = 0, to: number = this.#timeouts): Load {
    const { timeoutMs } = this;
    const pace = { rate: share * this.perTimeout * 1_000 / timeoutMs / WORKLOADS[workload].requests };
    return { ...LOAD, workload, timeoutMs, from: from * timeoutMs, to: to * timeoutMs, pace };
  }

  /** @param size the part of the timeout that each call takes if all are served in order */
  callers(workload: Workload, size: number, from = 0, to: number = this.#timeouts): Load {
    const callers = Math.ceil(size * this.perTimeout / WORKLOADS[workload].requests);
    return { ...this.calls(workload, 0, from, to), pace: { callers } };
  }

  scene(loads: readonly Load[]): Scene {
    const capacity = this.perTimeout * 1_000 / this.timeoutMs;
    return sceneOf({
      seed: this.#seed,
      capacity,
      clients: [true],
      roundTripMs: this.draw.log(0.3, 5),
      loads,
    });
  }
}
