// SPDX-License-Identifier: Apache-2.0

/** The lower latency of the last two responses. A single slow one may have waited for a connection or a GC pause. */
export class RecentLatency {
  #ms = 0;
  #lastMs = 0;
  #expiresAt = -Infinity;

  record(sentAt: number, now: number): void {
    const latencyMs = now - sentAt;
    this.#ms = Math.min(latencyMs, this.#lastMs);
    this.#lastMs = latencyMs;
    this.#expiresAt = now + latencyMs + MAX_PAUSE_MS;
  }

  /** Returns 0 if there has been no recent response. */
  ms(now: number): number {
    return now < this.#expiresAt ? this.#ms : 0;
  }
}

/** The longest pause between two requests for which the latency stays known. */
const MAX_PAUSE_MS = 1_000;
