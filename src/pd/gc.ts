// SPDX-License-Identifier: Apache-2.0

import { nameOf } from "../bytes/utf8.ts";
import { checkBoolean, checkNames, namesOf } from "../options.ts";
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
   * The barrier holds for all keyspaces, also for those with a garbage collection of their own.
   *
   * @default {false}
   */
  readonly isGlobal?: boolean | undefined;
}

/**
 * What PD knows of garbage collection, for the keyspace of the client. A keyspace that has no state of its own
 * shares the one of the cluster.
 */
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

  /** Asks how far it is, and what keeps it from going on. */
  state(options: CallOptions = {}): Promise<PdGcState> {
    return this.#run("pd.gc.state", options, (call) => this.#calls.state(this.#scope(), call));
  }

  /** Asks for the states of the whole cluster. `unsupported` before PD 9. */
  states(options: CallOptions = {}): Promise<PdGcStates> {
    return this.#run("pd.gc.states", options, (call) => this.#calls.states(call));
  }

  /**
   * Sets a barrier for some time, `Infinity` for always, or changes the one of the same name: what a snapshot
   * at its timestamp sees is kept. One behind the safe point is a `snapshot-too-old` error, and changes nothing.
   *
   * `client.holdHistory()` does this and renews it.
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

  /** Takes a barrier away, and returns it; undefined when there was none. */
  deleteBarrier(name: string, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier | undefined> {
    return this.#run(
      "pd.gc.deleteBarrier",
      options,
      (call) => this.#calls.deleteBarrier(checkBarrierName(name), this.#scope(options), call),
    );
  }

  /**
   * Moves the safe point of transactions on, as far as barriers allow. For programs that collect garbage by
   * themselves: `client.gc()` does all that has to follow.
   */
  advanceTxnSafePoint(target: Timestamp, options: CallOptions = {}): Promise<PdSafePointAdvance> {
    return this.#run(
      "pd.gc.advanceTxnSafePoint",
      options,
      (call) => this.#calls.advanceTxnSafePoint(checkGcTs("target", target), this.#scope(), call),
    );
  }

  /**
   * Lets stores remove what only snapshots before the target see. **Data is lost** where a transaction from
   * before it has left locks: `client.gc()` ends them first.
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
