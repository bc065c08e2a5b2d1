// SPDX-License-Identifier: Apache-2.0
// The calls of a backlog that the store has not served: those that are pending, and those that were rejected. Their
// number keeps growing in a lasting overload, and stops growing after a burst or with a fixed number of callers that
// have time. See `docs/contributing/admission.md`.

import { NOISE } from "./thresholds.ts";

export class Excess {
  #startedAt = 0;
  /** The rejections since then, and the latest number of all rejections. */
  #rejections = 0;
  #totalRejections = 0;
  /** The number above which it has grown again, and when it last did. */
  #ceiling = 0;
  #grewAt = 0;
  /** How many rejections of longer work the short calls that have succeeded can outweigh. */
  #credit = 0;

  /** Longer work can keep failing beside short calls that have time, but must stay a small part of the calls. */
  onShortSuccess(): void {
    this.#credit = Math.min(this.#credit + LONGER_SHARE, this.#ceiling * LONGER_SHARE);
  }

  /** Records a rejection of longer work, which the next `onWait()` also reports. */
  onLongerRejection(): void {
    if (this.#credit < 1) return;
    this.#credit--;
    this.#rejections--;
  }

  restart(totalRejections: number, now: number): void {
    this.#startedAt = now;
    this.#totalRejections = totalRejections;
    this.#rejections = this.#ceiling = 0;
  }

  /** Records a request that must wait, which `pending` includes. */
  onWait(pending: number, totalRejections: number, now: number): void {
    // A lane's part of the total falls when a store is added.
    this.#rejections += Math.max(0, totalRejections - this.#totalRejections);
    this.#totalRejections = totalRejections;
    const count = pending + this.#rejections;
    if (count <= this.#ceiling) return;
    this.#ceiling = count * NOISE;
    this.#grewAt = now;
  }

  /** Whether it grew only briefly, and has not grown for as long as its last doubling took at a constant rate. */
  isBurst(budgetMs: number, now: number): boolean {
    const growthMs = this.#grewAt - this.#startedAt;
    return growthMs < budgetMs / 2 && now - this.#grewAt > growthMs / 2;
  }
}

const LONGER_SHARE = 1 / 4;
