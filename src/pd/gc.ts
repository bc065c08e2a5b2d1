// SPDX-License-Identifier: Apache-2.0

import { nameOf } from "../bytes/utf8.ts";
import { checkBoolean, checkNames, namesOf } from "../config/checks.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import {
  checkBarrierName,
  checkGcTs,
  type GcCalls,
  type PdGcBarrier,
  type PdGcState,
  type PdGcStates,
  type PdSafePointAdvance,
} from "./gc_calls.ts";
import type { PdRun } from "./pd_link.ts";

/** Options of barriers. */
export interface PdGcBarrierOptions extends CallOptions {
  /**
   * Applies the barrier to all keyspaces, including those with keyspace-level GC.
   *
   * @default {false}
   */
  readonly isGlobal?: boolean | undefined;
}

/** The GC state of the client's keyspace: its own, or the one shared by the cluster. */
export class PdGc {
  readonly #calls: GcCalls;
  readonly #run: PdRun;
  readonly #keyspaceId: number;

  /** @internal */
  constructor(calls: GcCalls, run: PdRun, keyspaceId: number) {
    this.#calls = calls;
    this.#run = run;
    this.#keyspaceId = keyspaceId;
  }

  /** Returns the safe points and barriers. */
  state(options: CallOptions = {}): Promise<PdGcState> {
    return this.#run("pd.gc.state", options, (call) => this.#calls.state(this.#scope(), call));
  }

  /** Returns all GC states and the global barriers. `unsupported` before PD 9. */
  states(options: CallOptions = {}): Promise<PdGcStates> {
    return this.#run("pd.gc.states", options, (call) => this.#calls.states(call));
  }

  /**
   * Sets or replaces a barrier; `ttlMs` may be `Infinity`. A timestamp before the safe point is a
   * `snapshot-too-old` error and changes nothing.
   *
   * `client.holdHistory()` also renews the barrier.
   */
  setBarrier(barrier: PdGcBarrier, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier> {
    return this.#run("pd.gc.setBarrier", options, (call) => {
      checkNames("the barrier", barrier, BARRIER_FIELDS);
      const { name, ts, ttlMs } = barrier;
      checkBarrierName(name);
      checkGcTs("ts", ts);
      if (typeof ttlMs !== "number") {
        throw new TypeError(`Cannot use ${nameOf(ttlMs)} as "ttlMs": expected a number of milliseconds`);
      }
      if (!(ttlMs > 0)) throw new RangeError(`Cannot use ${ttlMs} as "ttlMs": expected a positive number`);
      return this.#calls.setBarrier({ name, ts, ttlMs }, this.#scope(options), call);
    });
  }

  /** Deletes a barrier and returns it, if it existed. */
  deleteBarrier(name: string, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier | undefined> {
    return this.#run(
      "pd.gc.deleteBarrier",
      options,
      (call) => this.#calls.deleteBarrier(checkBarrierName(name), this.#scope(options), call),
    );
  }

  /**
   * Advances the transaction safe point as far as barriers allow. For custom GC workers; `client.gc()`
   * performs all steps.
   */
  advanceTxnSafePoint(target: Timestamp, options: CallOptions = {}): Promise<PdSafePointAdvance> {
    return this.#run(
      "pd.gc.advanceTxnSafePoint",
      options,
      (call) => this.#calls.advanceTxnSafePoint(checkGcTs("target", target), this.#scope(), call),
    );
  }

  /**
   * Lets stores remove versions visible only before the target. **Data is lost** if older transactions still
   * have locks; `client.gc()` resolves them first.
   */
  advanceGcSafePoint(target: Timestamp, options: CallOptions = {}): Promise<Timestamp> {
    return this.#run(
      "pd.gc.advanceGcSafePoint",
      options,
      (call) => this.#calls.advanceGcSafePoint(checkGcTs("target", target), this.#scope(), call),
    );
  }

  #scope({ isGlobal }: PdGcBarrierOptions = {}): { keyspaceId: number; isGlobal: boolean } {
    return { keyspaceId: this.#keyspaceId, isGlobal: checkBoolean("isGlobal", isGlobal ?? false) };
  }
}

const BARRIER_FIELDS = namesOf<PdGcBarrier>({ name: true, ts: true, ttlMs: true });
/** The options of {@linkcode PdGc.setBarrier} and {@linkcode PdGc.deleteBarrier}. */
export const BARRIER_NAMES: ReadonlySet<string> = namesOf<PdGcBarrierOptions>({
  signal: true,
  timeoutMs: true,
  isGlobal: true,
});
