// SPDX-License-Identifier: Apache-2.0

import { checkTimeout } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import {
  checkBarrierName,
  checkGcTs,
  type GcCalls,
  type PdGcBarrier,
  type PdGcState,
  type PdGcStates,
  type PdSafePointAdvance,
} from "./api/gc.ts";
import type { PdRun } from "./connection/link.ts";

/** Options of GC barrier calls. */
export interface PdGcBarrierOptions extends CallOptions {
  /**
   * Applies the barrier to all keyspaces, including those with keyspace-level GC. `unsupported` before PD 9.
   *
   * @default {false}
   */
  readonly isGlobal?: boolean | undefined;
}

/** The GC state of the client's keyspace: keyspace-level, or shared by the cluster. */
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
    return this.#run(
      "pd.gc.setBarrier",
      options,
      (call, { isGlobal }) =>
        this.#calls.setBarrier(BARRIER.read("the barrier", barrier), this.#scope(isGlobal), call),
      BARRIER_OPTIONS,
    );
  }

  /** Deletes a barrier and returns it, if it existed. Before PD 9 the result is always `undefined`. */
  deleteBarrier(name: string, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier | undefined> {
    return this.#run(
      "pd.gc.deleteBarrier",
      options,
      (call, { isGlobal }) => this.#calls.deleteBarrier(checkBarrierName(name), this.#scope(isGlobal), call),
      BARRIER_OPTIONS,
    );
  }

  /**
   * Advances the transaction safe point as far as barriers allow. For custom GC workers; `client.gc()`
   * performs all steps. Unlike `gc()`, it accepts a future timestamp, and **all snapshots fail** until then.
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

  #scope(isGlobal = false): { keyspaceId: number; isGlobal: boolean } {
    return { keyspaceId: this.#keyspaceId, isGlobal };
  }
}

const BARRIER = schema.object<PdGcBarrier>({
  name: schema.asGiven<string>((_, name) => checkBarrierName(name)).required(),
  ts: schema.asGiven<Timestamp>(checkGcTs).required(),
  ttlMs: schema.asGiven<number>((name, ttlMs) => ttlMs === Infinity || checkTimeout(name, ttlMs)).required(),
});
const BARRIER_OPTIONS = schema.call<PdGcBarrierOptions>({ isGlobal: schema.boolean.default(false).orNull() });
