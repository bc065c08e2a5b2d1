// SPDX-License-Identifier: Apache-2.0
// The evidence that a latency which a limit has adopted is not a queue. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";

export class Adoption {
  /** Whether the latency has outlasted two drains, or a doubled rate has not raised it. */
  isConfirmed = false;
  #rate = Infinity;
  #failedDrains = 0;

  /** Records the rate at which the limit has adopted a latency as its base. */
  onAdopted(rate: number, hasDrained: boolean): void {
    if (hasDrained && ++this.#failedDrains >= 2) this.isConfirmed = true;
    this.#rate = rate;
  }

  /** Records an interval whose latency is at that base. */
  onBaseLatency({ rate, load }: Estimator): void {
    this.isConfirmed ||= rate > 2 * this.#rate && load >= CONFIRMING_LOAD;
  }
}

const CONFIRMING_LOAD = 16;
