// SPDX-License-Identifier: Apache-2.0

/**
 * Tracks the IDs of sent commands that were cancelled or timed out, so that their responses are recognized.
 * They count as in flight only while TiKV may still be executing them, because some never get a response,
 * such as proposals in a Raft group without a quorum.
 */
export class AbandonedCommands {
  // By ID, the time until which a command counts as in flight.
  readonly #until = new Map<number, number>();
  // IDs that no longer count as in flight, oldest first.
  readonly #late = new Set<number>();
  #nextAt = Infinity;

  /** Number of commands that count as in flight. */
  get count(): number {
    return this.#until.size;
  }

  /** Number of commands without a response. */
  get total(): number {
    return this.#until.size + this.#late.size;
  }

  add(id: number, deadlineAt: number, now: number): void {
    const until = Math.min(deadlineAt, now + MAX_EXECUTION_MS) + GRACE_MS;
    this.#until.set(id, until);
    this.#nextAt = Math.min(this.#nextAt, until);
  }

  /** Removes a command when its response arrives. Returns false if the ID is unknown. */
  remove(id: number): boolean {
    return this.#until.delete(id) || this.#late.delete(id);
  }

  /** Stops counting expired commands as in flight, and returns the next expiry time. */
  expire(now: number): number {
    if (now < this.#nextAt) return this.#nextAt;
    this.#nextAt = Infinity;
    for (const [id, until] of this.#until) {
      if (until > now) {
        this.#nextAt = Math.min(this.#nextAt, until);
        continue;
      }
      this.#until.delete(id);
      this.#late.add(id);
    }
    for (const id of this.#late) {
      if (this.#late.size <= MAX_LATE) break;
      this.#late.delete(id);
    }
    return this.#nextAt;
  }

  clear(): void {
    this.#until.clear();
    this.#late.clear();
  }
}

/**
 * TiKV measures `max_execution_duration_ms` from the command's arrival, so it stops later than the client.
 */
const GRACE_MS = 100;
/** Applies to commands without a deadline. */
const MAX_EXECUTION_MS = 60_000;
/** Responses to older commands are reported as unknown. */
const MAX_LATE = 16_384;
