// SPDX-License-Identifier: Apache-2.0
// PD's state of garbage collection, one call each; a PD without the calls has older ones for the same.

import * as compact from "../../gen/compact.ts";
import type { GCBarrierInfo, GCState, GlobalGCBarrierInfo } from "../../gen/pdpb_pb.ts";
import { nameOf, utf8Encode } from "../bytes/utf8.ts";
import { SnapshotTooOldError, TikvError } from "../errors.ts";
import { assertOfCluster } from "../config/checks.ts";
import type { Timestamp } from "../types.ts";
import { isUnimplemented, PdError } from "./pd_error.ts";
import type { PdCall, PdLink } from "./pd_link.ts";

/** A GC barrier, which keeps the safe point from passing a timestamp. */
export interface PdGcBarrier {
  /** Identifies the barrier; setting the same name replaces it. */
  readonly name: string;
  /** Snapshots at this timestamp or later stay readable. */
  readonly ts: Timestamp;
  /** The remaining TTL; `Infinity` if it never expires. */
  readonly ttlMs: number;
}

/** The safe points and barriers of one GC scope. */
export interface PdGcState {
  /** The keyspace that owns this state; undefined for the shared state. */
  readonly keyspaceId: number | undefined;
  /** Snapshots before it must not be read any more. */
  readonly txnSafePoint: Timestamp;
  /** Versions visible only before this timestamp may have been removed. */
  readonly gcSafePoint: Timestamp;
  /** Active barriers; empty before PD 9. Global ones are in {@linkcode PdGcStates.barriers}. */
  readonly barriers: readonly PdGcBarrier[];
  /** Barriers whose TTL has expired but which PD still stores; absent if there are none. `gc()` deletes them. */
  readonly expiredBarriers?: readonly PdGcBarrier[];
}

/** The states of a whole cluster. */
export interface PdGcStates {
  /** The shared state, and those of keyspaces with keyspace-level GC. */
  readonly states: readonly PdGcState[];
  /** Active global barriers. */
  readonly barriers: readonly PdGcBarrier[];
  /** Expired global barriers; absent if there are none. */
  readonly expiredBarriers?: readonly PdGcBarrier[];
}

/** How far a safe point was moved. */
export interface PdSafePointAdvance {
  /** The previous safe point. */
  readonly before: Timestamp;
  /** The new safe point. */
  readonly now: Timestamp;
  /** PD's description of what held it back, if anything. */
  readonly blocker: string | undefined;
}

/** Whose state is meant. */
export interface GcScope {
  /** As the keys of the client say. */
  readonly keyspaceId: number;
  /** The barrier is for all keyspaces. */
  readonly isGlobal?: boolean | undefined;
}

/** Whose safe point is moved, and what if it is further already. */
export interface AdvanceScope extends GcScope {
  /** That is as good; otherwise it is an error. */
  readonly staysIfLater?: boolean | undefined;
}

/** The calls about garbage collection, and whose they are about. */
export interface GcSteps {
  readonly calls: GcCalls;
  readonly scope: GcScope;
}

/** Returns the GC calls for a keyspace. */
export function gcStepsOf(link: PdLink, { keyspaceId }: GcScope): GcSteps {
  return { calls: new GcCalls(link), scope: { keyspaceId } };
}

/** The calls about garbage collection. */
export class GcCalls {
  readonly #link: PdLink;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /** The state that holds for a keyspace: its own, or the one that it shares. */
  state({ keyspaceId }: GcScope, call: PdCall): Promise<PdGcState> {
    return this.#state({ keyspaceId, excludeGcBarriers: false }, call);
  }

  /** The timestamp up to which stores may have collected a keyspace: its own or the shared one, if later. */
  async effectiveGcSafePoint({ keyspaceId }: GcScope, call: PdCall): Promise<Timestamp> {
    const own = await this.#state({ keyspaceId }, call);
    if (own.keyspaceId === undefined) return own.gcSafePoint;
    const { gcSafePoint } = await this.#state(SHARED_SCOPE, call);
    return gcSafePoint > own.gcSafePoint ? gcSafePoint : own.gcSafePoint;
  }

  /** Without barriers PD responds from its cache, and does not take the lock that barrier writes need. */
  async #state(
    { keyspaceId, excludeGcBarriers = true }: GcScope & { readonly excludeGcBarriers?: boolean },
    call: PdCall,
  ): Promise<PdGcState> {
    const { header } = this.#link;
    return await newOrOld(async () => {
      const request = { header, keyspaceScope: scopeOf(keyspaceId), excludeGcBarriers };
      const { gcState } = await this.#link.call(compact.PD_GetGCState, request, call);
      if (gcState === undefined) throw new TikvError("protocol", "Cannot read the GC state: PD sent none");
      return readState(gcState);
    }, async () => {
      const { safePoint } = await this.#link.call(compact.PD_GetGCSafePoint, { header }, call);
      const ts = safePoint as Timestamp;
      return { keyspaceId: undefined, txnSafePoint: ts, gcSafePoint: ts, barriers: [] };
    });
  }

  /** The states of all keyspaces that have one. */
  async states(call: PdCall): Promise<PdGcStates> {
    const { header } = this.#link;
    const reply = await this.#link.call(compact.PD_GetAllKeyspacesGCStates, { header }, call);
    return {
      // PD also lists those that share the state of the others, with nothing in it.
      states: reply.gcStates.filter((state) => state.isKeyspaceLevelGc || keyspaceOf(state) === undefined)
        .map(readState),
      ...readBarriers(reply.globalGcBarriers),
    };
  }

  /** As {@linkcode GcCalls.states}, but empty on a PD that has no GC states. */
  statesIfAny(call: PdCall): Promise<PdGcStates> {
    return newOrOld(() => this.states(call), () => Promise.resolve({ states: [], barriers: [] }));
  }

  /** Sets a barrier, or changes the one of its name. One behind the safe point is a {@linkcode SnapshotTooOldError}. */
  async setBarrier(
    { name, ts, ttlMs }: PdGcBarrier,
    { keyspaceId, isGlobal = false }: GcScope,
    call: PdCall,
  ): Promise<PdGcBarrier> {
    const { header } = this.#link;
    const write = { ...call, isWrite: true };
    // Rounded up: it holds no shorter than it was asked for.
    const seconds = Math.ceil(ttlMs / 1000);
    const ttlSeconds = seconds > Number.MAX_SAFE_INTEGER ? FOREVER_SECONDS : BigInt(seconds);
    const request = { header, barrierId: name, barrierTs: ts, ttlSeconds };
    if (isGlobal) {
      try {
        const { newBarrierInfo } = await this.#link.call(compact.PD_SetGlobalGCBarrier, request, write);
        return newBarrierInfo === undefined ? { name, ts, ttlMs } : readBarrier(newBarrierInfo);
      } catch (error) {
        if (!isRefusal(error)) throw error;
        // It has to be ahead of every keyspace.
        const { states } = await this.states(call);
        const passed = states.find(({ txnSafePoint }) => ts < txnSafePoint);
        throw passed === undefined
          ? error
          : tooOld(name, { ts, safePoint: passed.txnSafePoint, cause: error });
      }
    }
    return await newOrOld(async () => {
      try {
        const scoped = { ...request, keyspaceScope: scopeOf(keyspaceId) };
        const { newBarrierInfo } = await this.#link.call(compact.PD_SetGCBarrier, scoped, write);
        return newBarrierInfo === undefined ? { name, ts, ttlMs } : readBarrier(newBarrierInfo);
      } catch (error) {
        // PD says by a text only that it is too late.
        if (!isRefusal(error)) throw error;
        const { txnSafePoint } = await this.#state({ keyspaceId }, call);
        throw ts < txnSafePoint ? tooOld(name, { ts, safePoint: txnSafePoint, cause: error }) : error;
      }
    }, async () => {
      const old = { header, serviceId: utf8Encode(name), TTL: ttlSeconds, safePoint: ts };
      const { minSafePoint } = await this.#link.call(compact.PD_UpdateServiceGCSafePoint, old, write);
      // It was not set then, and PD says no word of it.
      if (minSafePoint > ts) throw tooOld(name, { ts, safePoint: minSafePoint as Timestamp });
      const { gcSafePoint } = await this.#state({ keyspaceId }, call);
      if (gcSafePoint > ts) {
        // Whoever collects does not ask services, so that PD took it all the same.
        await this.#link.call(compact.PD_UpdateServiceGCSafePoint, { ...old, TTL: 0n }, write);
        throw tooOld(name, { ts, safePoint: gcSafePoint });
      }
      return { name, ts, ttlMs };
    });
  }

  /** Takes a barrier away; undefined when there was none, or PD does not tell. */
  async deleteBarrier(
    name: string,
    { keyspaceId, isGlobal = false }: GcScope,
    call: PdCall,
  ): Promise<PdGcBarrier | undefined> {
    const { header } = this.#link;
    const write = { ...call, isWrite: true };
    const request = { header, barrierId: name };
    if (isGlobal) {
      const reply = await this.#link.call(compact.PD_DeleteGlobalGCBarrier, request, write);
      return reply.deletedBarrierInfo === undefined ? undefined : readBarrier(reply.deletedBarrierInfo);
    }
    return await newOrOld(async () => {
      const scoped = { ...request, keyspaceScope: scopeOf(keyspaceId) };
      const { deletedBarrierInfo } = await this.#link.call(compact.PD_DeleteGCBarrier, scoped, write);
      return deletedBarrierInfo === undefined ? undefined : readBarrier(deletedBarrierInfo);
    }, async () => {
      const old = { header, serviceId: utf8Encode(name), TTL: 0n, safePoint: 0n };
      await this.#link.call(compact.PD_UpdateServiceGCSafePoint, old, write);
      return undefined;
    });
  }

  /** Moves the transaction safe point on, as far as barriers allow. */
  async advanceTxnSafePoint(
    target: Timestamp,
    { keyspaceId, staysIfLater = false }: AdvanceScope,
    call: PdCall,
  ): Promise<PdSafePointAdvance> {
    const { header } = this.#link;
    const stays = (present: Timestamp): boolean => {
      if (!staysIfLater) assertNotBehind(target, present);
      return present > target;
    };
    const write = { ...call, isWrite: true };
    return await newOrOld(async () => {
      const request = { header, keyspaceScope: await this.#ownerOf(keyspaceId, call), target };
      try {
        const reply = await this.#link.call(compact.PD_AdvanceTxnSafePoint, request, write);
        return {
          before: reply.oldTxnSafePoint as Timestamp,
          now: reply.newTxnSafePoint as Timestamp,
          blocker: reply.newTxnSafePoint === target ? undefined : reply.blockerDescription,
        };
      } catch (error) {
        if (!isRefusal(error)) throw error;
        // Somebody else may have moved it a moment before, which PD says by a text only.
        const { txnSafePoint } = await this.#state({ keyspaceId }, call);
        if (stays(txnSafePoint)) return { before: txnSafePoint, now: txnSafePoint, blocker: undefined };
        throw error;
      }
    }, async () => {
      const before = await this.#grantedTs(call);
      if (stays(before)) return { before, now: before, blocker: undefined };
      const request = { header, serviceId: GC_WORKER, TTL: FOREVER_SECONDS, safePoint: target };
      const { minSafePoint, serviceId } = await this.#link.call(
        compact.PD_UpdateServiceGCSafePoint,
        request,
        write,
      );
      // It answers with where it is, also when that is further.
      stays(minSafePoint as Timestamp);
      const isBlocked = minSafePoint < target;
      return {
        before,
        now: minSafePoint as Timestamp,
        blocker: isBlocked ? new TextDecoder().decode(serviceId) : undefined,
      };
    });
  }

  /**
   * Lets stores collect what only snapshots before the safe point see, and returns where it is: further, when
   * others have moved it. It is not after that of transactions.
   */
  async advanceGcSafePoint(target: Timestamp, { keyspaceId }: GcScope, call: PdCall): Promise<Timestamp> {
    const { header } = this.#link;
    const write = { ...call, isWrite: true };
    return await newOrOld(async () => {
      const request = { header, keyspaceScope: await this.#ownerOf(keyspaceId, call), target };
      try {
        const { newGcSafePoint } = await this.#link.call(compact.PD_AdvanceGCSafePoint, request, write);
        return newGcSafePoint as Timestamp;
      } catch (error) {
        if (!isRefusal(error)) throw error;
        const { txnSafePoint, gcSafePoint } = await this.#state({ keyspaceId }, call);
        if (target <= gcSafePoint) return gcSafePoint;
        if (target <= txnSafePoint) throw error;
        const seen = `the transaction safe point is ${txnSafePoint}`;
        throw new RangeError(
          `Cannot advance the GC safe point to ${target}: ${seen}, which must not be exceeded`,
        );
      }
    }, async () => {
      const request = { header, safePoint: target };
      const { newSafePoint } = await this.#link.call(compact.PD_UpdateGCSafePoint, request, write);
      return newSafePoint as Timestamp;
    });
  }

  /**
   * Up to where an older PD lets garbage be collected, which may be further than it was collected. It says so to
   * whoever takes a safe point away, be there one or not.
   */
  async #grantedTs(call: PdCall): Promise<Timestamp> {
    const request = { header: this.#link.header, serviceId: NOBODY, TTL: 0n, safePoint: 0n };
    const { minSafePoint } = await this.#link.call(compact.PD_UpdateServiceGCSafePoint, request, call);
    return minSafePoint as Timestamp;
  }

  /** PD refuses to move safe points by the name of a keyspace that shares them (`redirectKeyspace`). */
  async #ownerOf(keyspaceId: number, call: PdCall): Promise<ReturnType<typeof scopeOf>> {
    return scopeOf((await this.#state({ keyspaceId }, call)).keyspaceId ?? NULL_KEYSPACE_ID);
  }
}

/** A safe point never goes back. */
export function assertNotBehind(target: Timestamp, present: Timestamp): void {
  if (target >= present) return;
  const seen = `the safe point is ${present} already`;
  throw new RangeError(`Cannot collect garbage up to ${target}: ${seen}, expected a later one`);
}

/** Validates a timestamp for a barrier or a safe point. */
export function checkGcTs(name: string, ts: Timestamp): Timestamp {
  if (typeof ts !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(ts)} as "${name}": expected a timestamp`);
  }
  // Programs that compute one may be off by much: PD would never move a safe point back.
  assertOfCluster(name, ts);
  return ts;
}

/** Refuses names that no barrier can have. */
export function checkBarrierName(name: string): string {
  if (typeof name !== "string") {
    throw new TypeError(`Cannot use ${nameOf(name)} as "name": expected a string`);
  }
  if (name !== "" && name !== GC_WORKER_NAME) return name;
  throw new RangeError(`Cannot use "${name}" as "name": expected a non-empty name that PD does not reserve`);
}

/** Asks anew each time, as these calls are rare, and PD may be replaced by a newer one. */
async function newOrOld<T>(call: () => Promise<T>, old: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (!isUnimplemented(error)) throw error;
    return await old();
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof PdError && error.code === "UNKNOWN";
}

function tooOld(
  name: string,
  { ts, safePoint, cause }: {
    readonly ts: Timestamp;
    readonly safePoint: Timestamp;
    readonly cause?: unknown;
  },
): SnapshotTooOldError {
  const seen = `the GC safe point is ${safePoint}`;
  return new SnapshotTooOldError(`Cannot set barrier "${name}" at ${ts}: ${seen}`, { ts, safePoint, cause });
}

function scopeOf(keyspaceId: number): { keyspace: { case: "keyspaceId"; value: number } } {
  return { keyspace: { case: "keyspaceId", value: keyspaceId } };
}

/** Its number; undefined for what stands for no keyspace. */
function keyspaceOf({ keyspaceScope }: GCState): number | undefined {
  const id = keyspaceScope?.keyspace.case === "keyspaceId" ? keyspaceScope.keyspace.value : undefined;
  return id === undefined || id > MAX_KEYSPACE_ID ? undefined : id;
}

function readState(state: GCState): PdGcState {
  return {
    keyspaceId: state.isKeyspaceLevelGc ? keyspaceOf(state) : undefined,
    txnSafePoint: state.txnSafePoint as Timestamp,
    gcSafePoint: state.gcSafePoint as Timestamp,
    ...readBarriers(state.gcBarriers),
  };
}

/** PD lists expired barriers until somebody advances; they hold nothing (`gc_state_manager.go`). */
function readBarriers(
  listed: readonly (GCBarrierInfo | GlobalGCBarrierInfo)[],
): Pick<PdGcState, "barriers" | "expiredBarriers"> {
  const all = listed.map(readBarrier);
  const barriers = all.filter(({ ttlMs }) => ttlMs > 0);
  const expiredBarriers = all.filter(({ ttlMs }) => ttlMs <= 0);
  return expiredBarriers.length === 0 ? { barriers } : { barriers, expiredBarriers };
}

function readBarrier({ barrierId, barrierTs, ttlSeconds }: GCBarrierInfo | GlobalGCBarrierInfo): PdGcBarrier {
  return {
    name: barrierId,
    ts: barrierTs as Timestamp,
    ttlMs: ttlSeconds >= FOREVER_SECONDS ? Infinity : Number(ttlSeconds) * 1000,
  };
}

/** The name under which PD keeps the safe point of transactions for older programs; no barrier may have it. */
const GC_WORKER_NAME = "gc_worker";
const GC_WORKER: Uint8Array = utf8Encode(GC_WORKER_NAME);
/** No barrier has this name. */
const NOBODY: Uint8Array = utf8Encode("tikv-client-nobody");
const FOREVER_SECONDS = 0x7fff_ffff_ffff_ffffn;
/** Stands for everything that has no state of its own. */
const NULL_KEYSPACE_ID = 0xffff_ffff;
/** The GC state shared by all keyspaces without keyspace-level GC. */
export const SHARED_SCOPE: GcScope = { keyspaceId: NULL_KEYSPACE_ID };
const MAX_KEYSPACE_ID = 0xff_ffff;
