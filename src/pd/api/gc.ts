// SPDX-License-Identifier: Apache-2.0
// GC safe points and barriers. Each call uses the GC state RPCs of PD 9, and falls back to the legacy safe
// point RPCs on UNIMPLEMENTED.

import * as compact from "../../../gen/compact.ts";
import type { GCState } from "../../../gen/pdpb_pb.ts";
import { describeType } from "../../bytes/utf8.ts";
import { MAX_KEYSPACE_ID, NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { SnapshotTooOldError, TikvError } from "../../errors.ts";
import { assertValidTs, checkTimeout } from "../../config/checks.ts";
import { GC_STATES } from "../../rpc/capabilities.ts";
import { GRPC, RpcError } from "../../rpc/grpc_status.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import { loadSafePoints, publishSafePoint } from "./safe_points.ts";
import { KeyspaceClient } from "./keyspaces.ts";
import { withLeaderVersion } from "./leader_version.ts";
import { isUnimplemented, PdError } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationRunner } from "../connection/connection.ts";
import { assertPdSupports, withRequiredVersion } from "../connection/rpc_versions.ts";
import {
  advanceGcWorkerSafePoint,
  deleteServiceSafePoint,
  FOREVER_SECONDS,
  GC_WORKER,
  listServiceSafePoints,
  type ServiceSafePoint,
  setServiceSafePoint,
} from "./service_safe_points.ts";
import * as schema from "../../config/schema.ts";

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
  /** The owning keyspace; undefined for unified GC (the null keyspace). */
  readonly keyspaceId: number | undefined;
  /** The transaction safe point: reads before it are not allowed. */
  readonly txnSafePoint: Timestamp;
  /** Versions visible only before this timestamp may have been removed. */
  readonly gcSafePoint: Timestamp;
  /** Active barriers. Global ones are in {@linkcode PdGcStates.barriers}. */
  readonly barriers: readonly PdGcBarrier[];
  /** Barriers whose TTL has expired but which PD still stores; absent if there are none. `gc()` deletes them. */
  readonly expiredBarriers?: readonly PdGcBarrier[];
}

/** The GC states of all keyspaces. */
export interface PdGcStates {
  /** The unified GC state and all keyspace-level GC states. */
  readonly states: readonly PdGcState[];
  /** Active global barriers. */
  readonly barriers: readonly PdGcBarrier[];
  /** Expired global barriers; absent if there are none. */
  readonly expiredBarriers?: readonly PdGcBarrier[];
}

/** The result of advancing a safe point. */
export interface PdSafePointAdvance {
  /** The previous safe point. */
  readonly before: Timestamp;
  /** The new safe point. */
  readonly now: Timestamp;
  /** PD's description of the barrier that blocked the advance, if any. PD 9 escapes non-ASCII names. */
  readonly blocker: string | undefined;
}

export interface GcScope {
  readonly keyspaceId: number;
  /** Selects the global barriers, which apply to all keyspaces. */
  readonly isGlobal?: boolean | undefined;
}

export interface AdvanceScope extends GcScope {
  /** Succeeds instead of throwing if the safe point is already past the target. */
  readonly allowsStaleTarget?: boolean | undefined;
}

interface StateScope extends GcScope {
  readonly excludeGcBarriers?: boolean;
}

export interface ScopedGcClient {
  /** Earlier releases exposed this name through `Pd.gcSteps`. */
  readonly calls: GcClient;
  readonly scope: GcScope;
}

export function createScopedGcClient(conn: PdConnection, { keyspaceId }: GcScope): ScopedGcClient {
  return { calls: new GcClient(conn), scope: { keyspaceId } };
}

export class GcClient {
  readonly #conn: PdConnection;

  constructor(conn: PdConnection) {
    this.#conn = conn;
  }

  /** Returns a keyspace's effective GC state: keyspace-level or unified. */
  state({ keyspaceId }: GcScope, call: PdCall): Promise<PdGcState> {
    return withFallback(() => this.#loadState({ keyspaceId, excludeGcBarriers: false }, call), async () => ({
      ...await this.#legacyState(call),
      ...barriersFromProto(await listServiceSafePoints(this.#conn, call)),
    }));
  }

  /**
   * Like {@linkcode GcClient.state}, but omits barriers before PD 9. A GC run needs them only to delete the
   * expired ones, which those versions do automatically.
   */
  stateForGcRun({ keyspaceId }: GcScope, call: PdCall): Promise<PdGcState> {
    return this.#state({ keyspaceId, excludeGcBarriers: false }, call);
  }

  /**
   * Returns the greater of the keyspace-level and unified GC safe points. Stores may have run GC up to that
   * timestamp.
   */
  async effectiveGcSafePoint({ keyspaceId }: GcScope, call: PdCall): Promise<Timestamp> {
    const keyspaceState = await this.#state({ keyspaceId }, call);
    if (keyspaceState.keyspaceId === undefined) return keyspaceState.gcSafePoint;
    const { gcSafePoint } = await this.#state(UNIFIED_GC_SCOPE, call);
    return gcSafePoint > keyspaceState.gcSafePoint ? gcSafePoint : keyspaceState.gcSafePoint;
  }

  /**
   * Excludes barriers by default: PD then responds from its cache, without taking the lock that barrier
   * writes need.
   */
  #state(scope: StateScope, call: PdCall): Promise<PdGcState> {
    return withFallback(() => this.#loadState(scope, call), () => this.#legacyState(call));
  }

  async #loadState({ keyspaceId, excludeGcBarriers = true }: StateScope, call: PdCall): Promise<PdGcState> {
    const { header } = this.#conn;
    const request = { header, keyspaceScope: toKeyspaceScope(keyspaceId), excludeGcBarriers };
    const { gcState } = await this.#conn.call(compact.PD_GetGCState, request, call);
    if (gcState === undefined) throw new TikvError("protocol", "Cannot read the GC state: PD sent none");
    return gcStateFromProto(gcState);
  }

  async #legacyState(call: PdCall): Promise<PdGcState> {
    return { keyspaceId: undefined, ...await loadSafePoints(this.#conn, call), barriers: [] };
  }

  /** Returns the unified GC state and all keyspace-level states. */
  states(call: PdCall): Promise<PdGcStates> {
    return this.#loadStates(call).catch(this.#rethrowWithVersion("GetAllKeyspacesGCStates", call));
  }

  async #loadStates(call: PdCall): Promise<PdGcStates> {
    const { header } = this.#conn;
    const response = await this.#conn.call(compact.PD_GetAllKeyspacesGCStates, { header }, call);
    return {
      // PD also returns empty entries for keyspaces that use unified GC.
      states: response.gcStates.filter((state) =>
        state.isKeyspaceLevelGc || keyspaceIdOf(state) === undefined
      )
        .map(gcStateFromProto),
      ...barriersFromProto(response.globalGcBarriers),
    };
  }

  /** Like {@linkcode GcClient.states}, but returns an empty result if PD lacks the RPC. */
  statesOrEmpty(call: PdCall): Promise<PdGcStates> {
    return withFallback(() => this.#loadStates(call), () => Promise.resolve({ states: [], barriers: [] }));
  }

  /**
   * Creates or replaces a barrier. A timestamp before the safe point is a {@linkcode SnapshotTooOldError}.
   */
  async setBarrier(
    { name, ts, ttlMs }: PdGcBarrier,
    { keyspaceId, isGlobal = false }: GcScope,
    call: PdCall,
  ): Promise<PdGcBarrier> {
    const { header } = this.#conn;
    const writeCall = { ...call, isWrite: true };
    // Round up, so that the barrier never expires early.
    const seconds = Math.ceil(ttlMs / 1000);
    const ttlSeconds = seconds > Number.MAX_SAFE_INTEGER ? FOREVER_SECONDS : BigInt(seconds);
    const request = { header, barrierId: name, barrierTs: ts, ttlSeconds };
    if (isGlobal) {
      try {
        const { newBarrierInfo } = await this.#conn.call(compact.PD_SetGlobalGCBarrier, request, writeCall)
          .catch(
            this.#rethrowWithVersion("SetGlobalGCBarrier", call),
          );
        return newBarrierInfo === undefined ? { name, ts, ttlMs } : barrierFromProto(newBarrierInfo);
      } catch (error) {
        if (!isUnknownPdError(error)) throw error;
        // A global barrier must not precede the safe point of any keyspace.
        const { states } = await this.states(call);
        const blockingState = states.find(({ txnSafePoint }) => ts < txnSafePoint);
        throw blockingState === undefined
          ? error
          : barrierTooOldError(name, { ts, safePoint: blockingState.txnSafePoint, cause: error });
      }
    }
    return await withFallback(async () => {
      try {
        const scopedRequest = { ...request, keyspaceScope: toKeyspaceScope(keyspaceId) };
        const { newBarrierInfo } = await this.#conn.call(compact.PD_SetGCBarrier, scopedRequest, writeCall);
        return newBarrierInfo === undefined ? { name, ts, ttlMs } : barrierFromProto(newBarrierInfo);
      } catch (error) {
        // PD has no error code for a barrier before the safe point, so check the state.
        if (!isUnknownPdError(error)) throw error;
        const { txnSafePoint } = await this.#state({ keyspaceId }, call);
        throw ts < txnSafePoint
          ? barrierTooOldError(name, { ts, safePoint: txnSafePoint, cause: error })
          : error;
      }
    }, async () => {
      // PD compares the timestamp only with other service safe points, and not every GC worker registers one,
      // so check the safe point here.
      const { txnSafePoint } = await this.#legacyState(call);
      if (txnSafePoint > ts) throw barrierTooOldError(name, { ts, safePoint: txnSafePoint });
      const minSafePoint = await setServiceSafePoint(this.#conn, request, call);
      if (minSafePoint > ts) throw barrierTooOldError(name, { ts, safePoint: minSafePoint });
      return { name, ts, ttlMs };
    });
  }

  /** Deletes a barrier and returns it; undefined if it did not exist or PD does not report it. */
  async deleteBarrier(
    name: string,
    { keyspaceId, isGlobal = false }: GcScope,
    call: PdCall,
  ): Promise<PdGcBarrier | undefined> {
    const { header } = this.#conn;
    const writeCall = { ...call, isWrite: true };
    const request = { header, barrierId: name };
    if (isGlobal) {
      const response = await this.#conn.call(compact.PD_DeleteGlobalGCBarrier, request, writeCall).catch(
        this.#rethrowWithVersion("DeleteGlobalGCBarrier", call),
      );
      return response.deletedBarrierInfo === undefined
        ? undefined
        : barrierFromProto(response.deletedBarrierInfo);
    }
    return await withFallback(async () => {
      const scopedRequest = { ...request, keyspaceScope: toKeyspaceScope(keyspaceId) };
      const { deletedBarrierInfo } = await this.#conn.call(
        compact.PD_DeleteGCBarrier,
        scopedRequest,
        writeCall,
      );
      return deletedBarrierInfo === undefined ? undefined : barrierFromProto(deletedBarrierInfo);
    }, async () => {
      await deleteServiceSafePoint(this.#conn, name, call);
      return undefined;
    });
  }

  /** Advances the transaction safe point as far as barriers allow. */
  async advanceTxnSafePoint(
    target: Timestamp,
    { keyspaceId, allowsStaleTarget = false }: AdvanceScope,
    call: PdCall,
  ): Promise<PdSafePointAdvance> {
    const { header } = this.#conn;
    const isBeyondTarget = (current: Timestamp): boolean => {
      if (!allowsStaleTarget) assertMonotonic(target, current);
      return current > target;
    };
    const writeCall = { ...call, isWrite: true };
    return await withFallback(async () => {
      const request = { header, keyspaceScope: await this.#loadOwnerScope(keyspaceId, call), target };
      try {
        const response = await this.#conn.call(compact.PD_AdvanceTxnSafePoint, request, writeCall);
        return {
          before: response.oldTxnSafePoint as Timestamp,
          now: response.newTxnSafePoint as Timestamp,
          blocker: response.newTxnSafePoint === target ? undefined : response.blockerDescription,
        };
      } catch (error) {
        if (!isUnknownPdError(error)) throw error;
        // Another GC worker may have just advanced the safe point. PD has no error code for that, so check
        // the state.
        const { txnSafePoint } = await this.#state({ keyspaceId }, call);
        if (isBeyondTarget(txnSafePoint)) {
          return { before: txnSafePoint, now: txnSafePoint, blocker: undefined };
        }
        throw error;
      }
    }, async () => {
      await this.#assertUnifiedGc(keyspaceId, call);
      for (let before = (await this.#legacyState(call)).txnSafePoint;;) {
        // PD does not check barriers against the published safe point. So if that safe point is already past
        // the target, register it as the `gc_worker` service safe point instead of the target.
        const requestedTs = isBeyondTarget(before) ? before : target;
        const [advanceResult] = await Promise.allSettled([
          advanceGcWorkerSafePoint(this.#conn, requestedTs, call),
        ]);
        if (advanceResult.status === "rejected" && !isLegacyRejection(advanceResult.reason)) {
          throw advanceResult.reason;
        }
        const { txnSafePoint, gcSafePoint } = await this.#legacyState(call);
        if (txnSafePoint > requestedTs) {
          // Another GC worker advanced the safe point concurrently.
          before = txnSafePoint;
          continue;
        }
        if (advanceResult.status === "rejected") throw advanceResult.reason;
        const { ts, blocker } = advanceResult.value;
        if (ts > txnSafePoint) await publishSafePoint(this.#conn, ts, call);
        return { before, now: ts > gcSafePoint ? ts : gcSafePoint, blocker };
      }
    });
  }

  /**
   * Republishes a transaction safe point if another GC worker has overwritten it with an earlier one, which
   * is possible only before PD 9. Returns whether it was republished.
   */
  async restoreTxnSafePoint(safePoint: Timestamp, { keyspaceId }: GcScope, call: PdCall): Promise<boolean> {
    if ((await this.#state({ keyspaceId }, call)).txnSafePoint >= safePoint) return false;
    await publishSafePoint(this.#conn, safePoint, call);
    return true;
  }

  /**
   * Advances the GC safe point, which must not exceed the transaction safe point. Returns the new value,
   * which is past the target if another GC worker is ahead.
   */
  async advanceGcSafePoint(target: Timestamp, { keyspaceId }: GcScope, call: PdCall): Promise<Timestamp> {
    const { header } = this.#conn;
    const writeCall = { ...call, isWrite: true };
    return await withFallback(async () => {
      const request = { header, keyspaceScope: await this.#loadOwnerScope(keyspaceId, call), target };
      try {
        const { newGcSafePoint } = await this.#conn.call(compact.PD_AdvanceGCSafePoint, request, writeCall);
        return newGcSafePoint as Timestamp;
      } catch (error) {
        if (!isUnknownPdError(error)) throw error;
        const { txnSafePoint, gcSafePoint } = await this.#state({ keyspaceId }, call);
        if (target <= gcSafePoint) return gcSafePoint;
        assertWithinTxnSafePoint(target, txnSafePoint);
        throw error;
      }
    }, async () => {
      await this.#assertUnifiedGc(keyspaceId, call);
      // Before version 9, PD accepts any value, even one past a barrier.
      assertWithinTxnSafePoint(target, (await this.#legacyState(call)).txnSafePoint);
      const request = { header, safePoint: target };
      const { newSafePoint } = await this.#conn.call(compact.PD_UpdateGCSafePoint, request, writeCall);
      return newSafePoint as Timestamp;
    });
  }

  /**
   * Returns the scope that owns a keyspace's GC state. If the keyspace uses unified GC, PD rejects an advance
   * requested with the keyspace's ID (`redirectKeyspace`).
   */
  async #loadOwnerScope(keyspaceId: number, call: PdCall): Promise<ReturnType<typeof toKeyspaceScope>> {
    const { keyspaceId: ownerId } = await this.#loadState({ keyspaceId }, call);
    if (ownerId === undefined) await this.#assertUnifiedGc(keyspaceId, call);
    return toKeyspaceScope(ownerId ?? NULL_KEYSPACE_ID);
  }

  /**
   * Returns an error handler for an RPC without a fallback. On UNIMPLEMENTED it adds the required and actual
   * PD versions to the error.
   */
  #rethrowWithVersion(method: string, call: PdCall): (error: unknown) => Promise<never> {
    return async (error) => {
      if (!isUnimplemented(error)) throw error;
      throw withRequiredVersion(error, method, await withLeaderVersion(this.#conn, call));
    };
  }

  /** A keyspace configured for keyspace-level GC must not advance the unified GC safe point. */
  async #assertUnifiedGc(keyspaceId: number, call: PdCall): Promise<void> {
    if (keyspaceId === NULL_KEYSPACE_ID) return;
    const keyspace = await new KeyspaceClient(this.#conn).byId(keyspaceId, call);
    if (keyspace?.hasOwnGc !== true) return;
    const name = `GC of keyspace "${keyspace.name}" alone (keyspace-level GC)`;
    assertPdSupports(await withLeaderVersion(this.#conn, call), { ...GC_STATES, name });
    throw new TikvError(
      "unsupported",
      `Cannot run ${name}: PD keeps no GC state for it, which needs PD 9.0 or later and ` +
        '"gc_management_type": "keyspace_level"',
    );
  }
}

export function assertMonotonic(target: Timestamp, current: Timestamp): void {
  if (target >= current) return;
  const detail = `the safe point is ${current} already`;
  throw new RangeError(`Cannot collect garbage up to ${target}: ${detail}, expected a later one`);
}

function assertWithinTxnSafePoint(target: Timestamp, txnSafePoint: Timestamp): void {
  if (target <= txnSafePoint) return;
  const detail = `the transaction safe point is ${txnSafePoint}`;
  throw new RangeError(
    `Cannot advance the GC safe point to ${target}: ${detail}, which must not be exceeded`,
  );
}

export function checkGcTs(name: string, ts: Timestamp): Timestamp {
  if (typeof ts !== "bigint") {
    throw new TypeError(`Cannot use ${describeType(ts)} as "${name}": expected a timestamp`);
  }
  // A miscalculated timestamp would be permanent, since PD never moves a safe point back.
  assertValidTs(name, ts);
  return ts;
}

/** Rejects empty and reserved barrier names. */
export function checkBarrierName(name: string): string {
  if (typeof name !== "string") {
    throw new TypeError(`Cannot use ${describeType(name)} as "name": expected a string`);
  }
  if (name !== "" && name !== GC_WORKER) return name;
  throw new RangeError(`Cannot use "${name}" as "name": expected a non-empty name that PD does not reserve`);
}

/** Falls back on UNIMPLEMENTED. The result is not cached: these calls are rare, and PD may be upgraded. */
async function withFallback<T>(call: () => Promise<T>, fallback: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (!isUnimplemented(error)) throw error;
    return await fallback();
  }
}

function isUnknownPdError(error: unknown): boolean {
  return error instanceof PdError && error.code === "UNKNOWN";
}

/**
 * Whether PD rejected an outdated `gc_worker` update. Older versions ignore such updates, so this happens
 * only if PD was upgraded during the call.
 */
function isLegacyRejection(error: unknown): boolean {
  return error instanceof RpcError && error.code === GRPC.UNKNOWN;
}

function barrierTooOldError(
  name: string,
  { ts, safePoint, cause }: {
    readonly ts: Timestamp;
    readonly safePoint: Timestamp;
    readonly cause?: unknown;
  },
): SnapshotTooOldError {
  const detail = `the GC safe point is ${safePoint}`;
  return new SnapshotTooOldError(`Cannot set barrier "${name}" at ${ts}: ${detail}`, {
    ts,
    safePoint,
    cause,
  });
}

function toKeyspaceScope(keyspaceId: number): { keyspace: { case: "keyspaceId"; value: number } } {
  return { keyspace: { case: "keyspaceId", value: keyspaceId } };
}

/** Returns the keyspace ID; undefined for the null keyspace. */
function keyspaceIdOf({ keyspaceScope }: GCState): number | undefined {
  const id = keyspaceScope?.keyspace.case === "keyspaceId" ? keyspaceScope.keyspace.value : undefined;
  return id === undefined || id > MAX_KEYSPACE_ID ? undefined : id;
}

function gcStateFromProto(state: GCState): PdGcState {
  return {
    keyspaceId: state.isKeyspaceLevelGc ? keyspaceIdOf(state) : undefined,
    txnSafePoint: state.txnSafePoint as Timestamp,
    gcSafePoint: state.gcSafePoint as Timestamp,
    ...barriersFromProto(state.gcBarriers),
  };
}

/**
 * Separates active and expired barriers. PD lists expired ones until the next advance, but they no longer
 * block GC (`gc_state_manager.go`).
 */
function barriersFromProto(
  infos: readonly ServiceSafePoint[],
): Pick<PdGcState, "barriers" | "expiredBarriers"> {
  const allBarriers = infos.map(barrierFromProto);
  const barriers = allBarriers.filter(({ ttlMs }) => ttlMs > 0);
  const expiredBarriers = allBarriers.filter(({ ttlMs }) => ttlMs <= 0);
  return expiredBarriers.length === 0 ? { barriers } : { barriers, expiredBarriers };
}

function barrierFromProto({ barrierId, barrierTs, ttlSeconds }: ServiceSafePoint): PdGcBarrier {
  return {
    name: barrierId,
    ts: barrierTs as Timestamp,
    ttlMs: ttlSeconds >= FOREVER_SECONDS ? Infinity : Number(ttlSeconds) * 1000,
  };
}

/** The unified GC state, used by all keyspaces without keyspace-level GC. */
export const UNIFIED_GC_SCOPE: GcScope = { keyspaceId: NULL_KEYSPACE_ID };

/** Options for GC barrier calls. */
export interface PdGcBarrierOptions extends CallOptions {
  /**
   * Applies the barrier to all keyspaces, including those with keyspace-level GC. `unsupported` before PD 9.
   *
   * @default {false}
   */
  readonly isGlobal?: boolean | undefined;
}

/** The GC state of the client's keyspace: keyspace-level or unified. */
export class PdGc {
  readonly #client: GcClient;
  readonly #run: PdOperationRunner;
  readonly #keyspaceId: number;

  /** @internal */
  constructor(client: GcClient, run: PdOperationRunner, keyspaceId: number) {
    this.#client = client;
    this.#run = run;
    this.#keyspaceId = keyspaceId;
  }

  /** Returns the safe points and barriers. */
  state(options: CallOptions = {}): Promise<PdGcState> {
    return this.#run("pd.gc.state", options, (call) => this.#client.state(this.#scope(), call));
  }

  /** Returns all GC states and the global barriers. `unsupported` before PD 9. */
  states(options: CallOptions = {}): Promise<PdGcStates> {
    return this.#run("pd.gc.states", options, (call) => this.#client.states(call));
  }

  /**
   * Sets or replaces a barrier; `ttlMs` may be `Infinity`. A timestamp before the safe point is a
   * `snapshot-too-old` error and changes nothing.
   *
   * For a barrier that is renewed automatically, use `client.acquireGcBarrier()`.
   */
  setBarrier(barrier: PdGcBarrier, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier> {
    return this.#run(
      "pd.gc.setBarrier",
      options,
      (call, { isGlobal }) =>
        this.#client.setBarrier(BARRIER_SCHEMA.read("the barrier", barrier), this.#scope(isGlobal), call),
      BARRIER_OPTIONS,
    );
  }

  /** Deletes a barrier and returns it, if it existed. Before PD 9 the result is always `undefined`. */
  deleteBarrier(name: string, options: PdGcBarrierOptions = {}): Promise<PdGcBarrier | undefined> {
    return this.#run(
      "pd.gc.deleteBarrier",
      options,
      (call, { isGlobal }) => this.#client.deleteBarrier(checkBarrierName(name), this.#scope(isGlobal), call),
      BARRIER_OPTIONS,
    );
  }

  /**
   * Advances the transaction safe point as far as barriers allow. For custom GC workers; `client.gc()`
   * performs all steps. Unlike `gc()`, it accepts a future timestamp, and **all snapshots fail** until that
   * time is reached.
   */
  advanceTxnSafePoint(target: Timestamp, options: CallOptions = {}): Promise<PdSafePointAdvance> {
    return this.#run(
      "pd.gc.advanceTxnSafePoint",
      options,
      (call) => this.#client.advanceTxnSafePoint(checkGcTs("target", target), this.#scope(), call),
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
      (call) => this.#client.advanceGcSafePoint(checkGcTs("target", target), this.#scope(), call),
    );
  }

  #scope(isGlobal = false): { keyspaceId: number; isGlobal: boolean } {
    return { keyspaceId: this.#keyspaceId, isGlobal };
  }
}

const BARRIER_SCHEMA = schema.object<PdGcBarrier>({
  name: schema.asGiven<string>((_, name) => checkBarrierName(name)).required(),
  ts: schema.asGiven<Timestamp>(checkGcTs).required(),
  ttlMs: schema.asGiven<number>((name, ttlMs) => ttlMs === Infinity || checkTimeout(name, ttlMs)).required(),
});
const BARRIER_OPTIONS = schema.call<PdGcBarrierOptions>({ isGlobal: schema.boolean.default(false).orNull() });
