// SPDX-License-Identifier: Apache-2.0
// GC safe points and barriers, following PD's `pkg/gc/gc_state_manager.go`.

import type { Clock } from "../../async/time/clock.ts";
import { unixSeconds } from "./oracle.ts";

/** Prevents the transaction safe point from advancing past `ts`. */
export interface GcBarrier {
  readonly id: string;
  readonly ts: bigint;
  /** In Unix seconds; undefined if the barrier never expires. */
  readonly expiresAt: bigint | undefined;
}

/** The GC state of one keyspace, or of all keyspaces without keyspace-level GC. */
export interface GcState {
  txnSafePoint: bigint;
  gcSafePoint: bigint;
  readonly barriers: Map<string, GcBarrier>;
}

export interface TxnSafePointAdvance {
  readonly oldSafePoint: bigint;
  readonly newSafePoint: bigint;
  /** The barrier that kept the safe point below the target. */
  readonly blocker: GcBarrier | undefined;
}

/** A GC error of PD; its message goes into the response header. */
export class GcError extends Error {
  constructor(message: string) {
    super(message);
    this.name = "GcError";
  }
}

/** The keyspace ID that means "no keyspace". */
export const NULL_KEYSPACE = 0xffff_ffff;

/**
 * The service ID under which the legacy API stores the transaction safe point. It is reserved as a barrier
 * ID.
 */
export const GC_WORKER_ID = "gc_worker";

/** An infinite TTL. */
export const FOREVER_SECONDS: bigint = 0x7fff_ffff_ffff_ffffn;

/** The default of etcd's `max-txn-ops`. */
const MAX_ETCD_TXN_OPS = 128;

/** The GC states of all keyspaces, and the global barriers. */
export class GcStates {
  readonly #clock: Clock;
  /** GC states by keyspace ID. */
  readonly states: Map<number, GcState> = new Map();
  readonly #globalBarriers = new Map<string, GcBarrier>();
  /** Called when a transaction safe point is set, even to the same value. */
  onTxnSafePoint: (keyspaceId: number, safePoint: bigint) => void = () => {};
  onGcSafePoint: (keyspaceId: number, safePoint: bigint) => void = () => {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns a keyspace's GC state, creating it if needed. As in PD, expired barriers remain until the
   * transaction safe point is next advanced.
   */
  getOrCreate(keyspaceId: number): GcState {
    let state = this.states.get(keyspaceId);
    if (state === undefined) {
      state = { txnSafePoint: 0n, gcSafePoint: 0n, barriers: new Map() };
      this.states.set(keyspaceId, state);
    }
    return state;
  }

  globalBarriers(): readonly GcBarrier[] {
    return [...this.#globalBarriers.values()];
  }

  ttlSeconds({ expiresAt }: GcBarrier): bigint {
    if (expiresAt === undefined) return FOREVER_SECONDS;
    const remainingSeconds = expiresAt - unixSeconds(this.#clock);
    return remainingSeconds > 0n ? remainingSeconds : 0n;
  }

  /** Advances the transaction safe point toward `target`, up to the lowest barrier. It never decreases. */
  advanceTxnSafePoint(keyspaceId: number, target: bigint): TxnSafePointAdvance {
    const state = this.getOrCreate(keyspaceId);
    const oldSafePoint = state.txnSafePoint;
    if (target < oldSafePoint) {
      throw gcError(
        "DecreasingTxnSafePoint",
        `trying to update txn safe point to a smaller value, current value: ${oldSafePoint}, given: ${target}`,
      );
    }
    // PD deletes the expired barriers in one etcd transaction, which needs two more operations for the safe
    // point and the revision.
    const expiredBarriers = [...state.barriers.values(), ...this.globalBarriers()]
      .filter((barrier) => this.ttlSeconds(barrier) === 0n);
    if (expiredBarriers.length + 2 > MAX_ETCD_TXN_OPS) {
      throw new GcError("[PD:etcd:ErrEtcdTxnInternal]etcdserver: too many operations in txn request");
    }
    this.#expire(state.barriers);
    this.#expire(this.#globalBarriers);
    let blocker: GcBarrier | undefined;
    for (const barrier of [...state.barriers.values(), ...this.globalBarriers()]) {
      if (barrier.ts < (blocker?.ts ?? target)) blocker = barrier;
    }
    const limit = blocker?.ts ?? target;
    state.txnSafePoint = limit > oldSafePoint ? limit : oldSafePoint;
    this.onTxnSafePoint(keyspaceId, state.txnSafePoint);
    return { oldSafePoint, newSafePoint: state.txnSafePoint, blocker };
  }

  /** Advances the GC safe point, which must not exceed the transaction safe point. Returns the old value. */
  advanceGcSafePoint(keyspaceId: number, target: bigint): bigint {
    const state = this.getOrCreate(keyspaceId);
    const oldSafePoint = state.gcSafePoint;
    if (target < oldSafePoint) {
      throw gcError(
        "DecreasingGCSafePoint",
        `trying to update GC safe point to a smaller value, current value: ${oldSafePoint}, given: ${target}`,
      );
    }
    if (target > state.txnSafePoint) {
      throw gcError(
        "GCSafePointExceedsTxnSafePoint",
        "trying to update GC safe point to a too large value that exceeds the txn safe point, " +
          `current value: ${oldSafePoint}, given: ${target}, current txn safe point: ${state.txnSafePoint}`,
      );
    }
    state.gcSafePoint = target;
    this.onGcSafePoint(keyspaceId, target);
    return oldSafePoint;
  }

  setBarrier(keyspaceId: number | "global", id: string, ts: bigint, ttlSeconds: bigint): GcBarrier {
    if (ttlSeconds <= 0n) throw invalidArgument("ttl", `${ttlSeconds}s`);
    checkBarrierId(id, keyspaceId);
    if (keyspaceId === "global") this.#checkGlobalBarrierTs(ts);
    const { txnSafePoint } = this.getOrCreate(keyspaceId === "global" ? NULL_KEYSPACE : keyspaceId);
    if (ts < txnSafePoint) {
      throw gcError(
        "GCBarrierTSBehindTxnSafePoint",
        `trying to set a GC barrier on ts ${ts} which is already behind the txn safe point ${txnSafePoint}`,
      );
    }
    const expiresAt = ttlSeconds >= FOREVER_SECONDS ? undefined : unixSeconds(this.#clock) + ttlSeconds;
    const barrier: GcBarrier = { id, ts, expiresAt };
    this.barriersOf(keyspaceId).set(id, barrier);
    return barrier;
  }

  deleteBarrier(keyspaceId: number | "global", id: string): GcBarrier | undefined {
    checkBarrierId(id, keyspaceId);
    const barriers = this.barriersOf(keyspaceId);
    const barrier = barriers.get(id);
    barriers.delete(id);
    return barrier;
  }

  /** A global barrier must not be below the transaction safe point of any keyspace. */
  #checkGlobalBarrierTs(ts: bigint): void {
    for (const [id, { txnSafePoint }] of this.states) {
      if (ts >= txnSafePoint) continue;
      const name = id === NULL_KEYSPACE ? "<null_keyspace>" : `{ id: ${id} }`;
      throw gcError(
        "GlobalGCBarrierTSBehindTxnSafePoint",
        `trying to set a global GC barrier on ts ${ts} which is already behind the txn safe point ` +
          `${txnSafePoint} of keyspace ${name}`,
      );
    }
  }

  barriersOf(keyspaceId: number | "global"): Map<string, GcBarrier> {
    return keyspaceId === "global" ? this.#globalBarriers : this.getOrCreate(keyspaceId).barriers;
  }

  #expire(barriers: Map<string, GcBarrier>): void {
    const now = unixSeconds(this.#clock);
    for (const [id, { expiresAt }] of barriers) {
      if (expiresAt !== undefined && expiresAt <= now) barriers.delete(id);
    }
  }
}

function checkBarrierId(id: string, keyspaceId: number | "global"): void {
  if (id === GC_WORKER_ID && keyspaceId !== "global") {
    throw gcError(
      "ReservedGCBarrierID",
      `trying to set a GC barrier with a barrier ID that is reserved: ${id}`,
    );
  }
  if (id === "") throw invalidArgument("barrierID", id);
}

/** PD prefixes the message with the error code. */
function gcError(code: string, text: string): GcError {
  return new GcError(`[PD:gc:Err${code}]${text}`);
}

function invalidArgument(name: string, value: string): GcError {
  return new GcError(`[PD:common:ErrInvalidArgument]invalid argument for ${name}: ${value}`);
}
