// SPDX-License-Identifier: Apache-2.0

import type { Background } from "../../async/operation/background.ts";
import type { Environment } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import type { Observer } from "../../observe/events.ts";
import { physicalMsOf, type Timestamp, timestampOf } from "../../types.ts";
import type { LockClock } from "../locks/lock_clock.ts";
import type { SafeTs } from "./safe_ts.ts";

export interface StaleTimeOptions {
  readonly clock: Pick<LockClock, "timestamp" | "last">;
  readonly safeTs: Pick<SafeTs, "minimum">;
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

/**
 * Derives stale read timestamps from the last TSO response and the time since, without a round trip. The
 * result is capped at that timestamp, so local clock drift cannot produce a future timestamp.
 */
export class StaleTime {
  readonly #options: StaleTimeOptions;
  #isPrefetching = false;

  constructor(options: StaleTimeOptions) {
    this.#options = options;
  }

  /** Returns the timestamp of `ms` ago. Waits for PD only if the last TSO response is older than that. */
  async ago(ms: number, operation: Operation): Promise<Timestamp> {
    const { clock } = this.#options;
    const age = this.#age();
    if (age > ms) await clock.timestamp(operation);
    else if (age > ms / 2) this.#prefetch();
    const { last } = clock;
    if (last === undefined) throw new RangeError("Cluster time is unknown: no timestamp has been received");
    const physicalMs = physicalMsOf(last.ts) + Math.floor(Math.max(0, this.#age())) - ms;
    if (physicalMs <= 0) {
      throw new RangeError(`Cannot read ${ms} ms in the past: that is before the cluster's first timestamp`);
    }
    const ago = timestampOf(BigInt(physicalMs), 0n);
    return ago < last.ts ? ago : last.ts;
  }

  /** Returns the safe timestamp of the stores that match `labels`, but at most `maxMs` in the past. */
  async newest(
    maxMs: number,
    labels: ReadonlyMap<string, string>,
    operation: Operation,
  ): Promise<Timestamp> {
    const { clock, safeTs } = this.#options;
    const oldest = await this.ago(maxMs, operation);
    const safe = await safeTs.minimum(labels, operation);
    const { last } = clock;
    // A safe timestamp never exceeds the TSO, but trust only a timestamp received from PD.
    const newest = last !== undefined && safe > last.ts ? last.ts : safe;
    return newest > oldest ? newest as Timestamp : oldest;
  }

  #age(): number {
    const { clock, environment } = this.#options;
    return clock.last === undefined ? Infinity : environment.clock.now() - clock.last.at;
  }

  #prefetch(): void {
    if (this.#isPrefetching) return;
    const { clock, background, environment, observe } = this.#options;
    this.#isPrefetching = background.start(NAME, async (signal) => {
      const deadline = Deadline.after(environment.clock, PREFETCH_TIMEOUT_MS, signal);
      try {
        await clock.timestamp(new Operation(NAME, { deadline, environment, observer: observe }));
      } catch (error) {
        if (signal.aborted) return;
        const message = "Failed to prefetch a timestamp; the next stale read may wait for one";
        observe({ type: "warning", message, cause: error });
      } finally {
        this.#isPrefetching = false;
      }
    });
  }
}

const NAME = "txn.staleTime";
const PREFETCH_TIMEOUT_MS = 10_000;
