// SPDX-License-Identifier: Apache-2.0
// PD's GC RPCs: the GC state API, and the legacy safe point API on top of it.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  AdvanceGCSafePointResponseSchema,
  AdvanceTxnSafePointResponseSchema,
  DeleteGCBarrierResponseSchema,
  DeleteGlobalGCBarrierResponseSchema,
  ErrorType,
  type GCBarrierInfoSchema,
  type GCStateSchema,
  GetAllKeyspacesGCStatesResponseSchema,
  GetGCSafePointResponseSchema,
  GetGCStateResponseSchema,
  type KeyspaceScope,
  PD,
  SetGCBarrierResponseSchema,
  SetGlobalGCBarrierResponseSchema,
  UpdateGCSafePointResponseSchema,
  UpdateServiceGCSafePointResponseSchema,
} from "../../../gen/pdpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { type KeyRange, prefixEnd } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { toBytes } from "../../bytes/utf8.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import type { Cluster } from "../state/cluster.ts";
import { FOREVER_SECONDS, GC_WORKER_ID, type GcBarrier, GcError, NULL_KEYSPACE } from "../state/gc_states.ts";
import { MAX_KEYSPACE_ID } from "../state/keyspaces.ts";
import { unixSeconds } from "../state/oracle.ts";
import { loadGcSafePoint, updateGcSafePoint, updateServiceSafePoint } from "../state/service_safe_points.ts";
import { errorHeader, okHeader, type PdHandlerContext, pdUnary } from "./call.ts";

export function addGcMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { gc } = cluster;
  const { method } = PD;
  const withHeaderError = <T>(action: () => T): T | { readonly header: ReturnType<typeof errorHeader> } => {
    try {
      return action();
    } catch (error) {
      if (!(error instanceof GcError)) throw error;
      return { header: errorHeader(cluster, ErrorType.UNKNOWN, error.message) };
    }
  };
  const header = () => okHeader(cluster);
  // Older clients read the transaction safe point from etcd.
  gc.onTxnSafePoint = (keyspaceId, safePoint) => {
    cluster.meta.write([{ key: toBytes(txnSafePointKey(keyspaceId)), value: toBytes(String(safePoint)) }]);
  };
  gc.onGcSafePoint = (keyspaceId, safePoint) => runKeyspaceGc(cluster, keyspaceId, safePoint);
  if (cluster.version === "8.5") return addServiceSafePointMethods(table, scope);

  pdUnary(table, scope, method.getGCState, {
    role: "leader",
    handler: ({ keyspaceScope, excludeGcBarriers }) =>
      create(GetGCStateResponseSchema, {
        header: header(),
        gcState: stateMessage(cluster, stateIdOf(cluster, keyspaceScope), excludeGcBarriers),
      }),
  });
  pdUnary(table, scope, method.getAllKeyspacesGCStates, {
    role: "leader",
    handler: ({ excludeGcBarriers, excludeGlobalGcBarriers }) => {
      const ids = [NULL_KEYSPACE, ...cluster.keyspaces.list(0, 0).map(({ id }) => id)];
      return create(GetAllKeyspacesGCStatesResponseSchema, {
        header: header(),
        gcStates: ids.map((id) => stateMessage(cluster, id, excludeGcBarriers)),
        globalGcBarriers: excludeGlobalGcBarriers
          ? []
          : gc.globalBarriers().map((gcBarrier) => barrierInfo(cluster, gcBarrier)),
      });
    },
  });
  pdUnary(table, scope, method.setGCBarrier, {
    role: "leader",
    handler: ({ keyspaceScope, barrierId, barrierTs, ttlSeconds }) =>
      create(
        SetGCBarrierResponseSchema,
        withHeaderError(() => {
          const barrier = gc.setBarrier(stateIdOf(cluster, keyspaceScope), barrierId, barrierTs, ttlSeconds);
          return { header: header(), newBarrierInfo: barrierInfo(cluster, barrier) };
        }),
      ),
  });
  pdUnary(table, scope, method.deleteGCBarrier, {
    role: "leader",
    handler: ({ keyspaceScope, barrierId }) =>
      create(
        DeleteGCBarrierResponseSchema,
        withHeaderError(() => {
          const barrier = gc.deleteBarrier(stateIdOf(cluster, keyspaceScope), barrierId);
          return { header: header(), ...(barrier && { deletedBarrierInfo: barrierInfo(cluster, barrier) }) };
        }),
      ),
  });
  pdUnary(table, scope, method.setGlobalGCBarrier, {
    role: "leader",
    handler: ({ barrierId, barrierTs, ttlSeconds }) =>
      create(
        SetGlobalGCBarrierResponseSchema,
        withHeaderError(() => {
          const barrier = gc.setBarrier("global", barrierId, barrierTs, ttlSeconds);
          return { header: header(), newBarrierInfo: barrierInfo(cluster, barrier) };
        }),
      ),
  });
  pdUnary(table, scope, method.deleteGlobalGCBarrier, {
    role: "leader",
    handler: ({ barrierId }) =>
      create(
        DeleteGlobalGCBarrierResponseSchema,
        withHeaderError(() => {
          const barrier = gc.deleteBarrier("global", barrierId);
          return { header: header(), ...(barrier && { deletedBarrierInfo: barrierInfo(cluster, barrier) }) };
        }),
      ),
  });
  pdUnary(table, scope, method.advanceTxnSafePoint, {
    role: "leader",
    handler: ({ keyspaceScope, target }) =>
      create(
        AdvanceTxnSafePointResponseSchema,
        withHeaderError(() => {
          const { oldSafePoint, newSafePoint, blocker } = gc.advanceTxnSafePoint(
            managedStateIdOf(cluster, keyspaceScope),
            target,
          );
          return {
            header: header(),
            oldTxnSafePoint: oldSafePoint,
            newTxnSafePoint: newSafePoint,
            blockerDescription: blocker === undefined ? "" : formatBarrier(blocker, gc.globalBarriers()),
          };
        }),
      ),
  });
  pdUnary(table, scope, method.advanceGCSafePoint, {
    role: "leader",
    handler: ({ keyspaceScope, target }) =>
      create(
        AdvanceGCSafePointResponseSchema,
        withHeaderError(() => {
          const oldSafePoint = gc.advanceGcSafePoint(managedStateIdOf(cluster, keyspaceScope), target);
          return { header: header(), oldGcSafePoint: oldSafePoint, newGcSafePoint: target };
        }),
      ),
  });
  addLegacyMethods(table, scope);
}

/** The legacy safe point RPCs, which PD 9 serves from the GC state. */
function addLegacyMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { gc } = cluster;
  const { method } = PD;

  pdUnary(table, scope, method.getGCSafePoint, {
    role: "leader",
    handler: () =>
      create(GetGCSafePointResponseSchema, {
        header: okHeader(cluster),
        safePoint: gc.getOrCreate(NULL_KEYSPACE).gcSafePoint,
      }),
  });
  pdUnary(table, scope, method.updateGCSafePoint, {
    role: "leader",
    handler: ({ safePoint }) => {
      const state = gc.getOrCreate(NULL_KEYSPACE);
      // A smaller safe point is ignored, and the current one is returned.
      if (safePoint > state.gcSafePoint) withGrpcError(() => gc.advanceGcSafePoint(NULL_KEYSPACE, safePoint));
      return create(UpdateGCSafePointResponseSchema, {
        header: okHeader(cluster),
        newSafePoint: state.gcSafePoint,
      });
    },
  });
  pdUnary(table, scope, method.updateServiceGCSafePoint, {
    role: "leader",
    handler: (request) => {
      const id = new TextDecoder().decode(request.serviceId);
      const respond = (serviceId: string, minSafePoint: bigint) =>
        create(UpdateServiceGCSafePointResponseSchema, {
          header: okHeader(cluster),
          serviceId: new TextEncoder().encode(serviceId),
          // An infinite TTL is reported as the seconds until the maximum int64 expiry time.
          TTL: FOREVER_SECONDS - unixSeconds(cluster.environment.clock),
          minSafePoint,
        });
      return withGrpcError(() => {
        if (id === GC_WORKER_ID) {
          // Checked first, so that a removal (TTL <= 0) is rejected too.
          if (request.TTL !== FOREVER_SECONDS) {
            throw new GcError("TTL of gc_worker's service safe point must be infinity");
          }
          const { newSafePoint, blocker } = gc.advanceTxnSafePoint(NULL_KEYSPACE, request.safePoint);
          return respond(blocker?.id ?? GC_WORKER_ID, newSafePoint);
        }
        if (request.TTL <= 0n) gc.deleteBarrier(NULL_KEYSPACE, id);
        else if (id === "" || request.safePoint >= gc.getOrCreate(NULL_KEYSPACE).txnSafePoint) {
          gc.setBarrier(NULL_KEYSPACE, id, request.safePoint, request.TTL);
        }
        return respond(GC_WORKER_ID, gc.getOrCreate(NULL_KEYSPACE).txnSafePoint);
      });
    },
  });
}

/** The legacy safe point RPCs as PD 8.5 implements them. */
function addServiceSafePointMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { method } = PD;

  pdUnary(table, scope, method.getGCSafePoint, {
    role: "leader",
    handler: () =>
      create(GetGCSafePointResponseSchema, {
        header: okHeader(cluster),
        safePoint: withGrpcError(() => loadGcSafePoint(cluster)),
      }),
  });
  pdUnary(table, scope, method.updateGCSafePoint, {
    role: "leader",
    handler: ({ safePoint }) =>
      create(UpdateGCSafePointResponseSchema, {
        header: okHeader(cluster),
        newSafePoint: withGrpcError(() => updateGcSafePoint(cluster, safePoint)),
      }),
  });
  pdUnary(table, scope, method.updateServiceGCSafePoint, {
    role: "leader",
    handler: ({ serviceId, safePoint, TTL }) => {
      const update = { id: new TextDecoder().decode(serviceId), ts: safePoint, ttlSeconds: TTL };
      const { id, ts, expiresAt = FOREVER_SECONDS } = withGrpcError(() =>
        updateServiceSafePoint(cluster, update)
      );
      return create(UpdateServiceGCSafePointResponseSchema, {
        header: okHeader(cluster),
        serviceId: toBytes(id),
        TTL: expiresAt - unixSeconds(cluster.environment.clock),
        minSafePoint: ts,
      });
    },
  });
}

/** The legacy RPCs report a GC error as a gRPC status instead of in the header. */
function withGrpcError<T>(action: () => T): T {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof GcError)) throw error;
    throw new GrpcStatusError(GRPC.UNKNOWN, error.message);
  }
}

/** The etcd key of a transaction safe point (`TxnSafePointPath` in PD's `pkg/utils/keypath`). */
function txnSafePointKey(keyspaceId: number): string {
  const root = keyspaceId === NULL_KEYSPACE ? "" : `/keyspaces/tidb/${keyspaceId}`;
  return `${root}/tidb/store/gcworker/saved_safe_point`;
}

/** The keyspace config entry that selects keyspace-level or unified GC. */
const GC_MANAGEMENT_TYPE_KEY = "gc_management_type";
const KEYSPACE_LEVEL = "keyspace_level";

/**
 * The ID of a keyspace's GC state. Keyspaces without keyspace-level GC share the state of the null keyspace.
 */
function stateIdOf(cluster: Cluster, scope: KeyspaceScope | undefined): number {
  const id = scope?.keyspace.case === "keyspaceId" ? scope.keyspace.value : NULL_KEYSPACE;
  return hasKeyspaceLevelGc(cluster, id) ? id : NULL_KEYSPACE;
}

/** Like {@linkcode stateIdOf}, for advancing safe points: rejects a keyspace without keyspace-level GC. */
function managedStateIdOf(cluster: Cluster, scope: KeyspaceScope | undefined): number {
  const id = scope?.keyspace.case === "keyspaceId" ? scope.keyspace.value : NULL_KEYSPACE;
  if (id > MAX_KEYSPACE_ID) return NULL_KEYSPACE;
  if (hasKeyspaceLevelGc(cluster, id)) return id;
  const name = cluster.keyspaces.byId(id)?.name ?? "";
  throw new GcError(
    `[PD:gc:ErrGCOnInvalidKeyspace]trying to manage GC in keyspace ${name} (id: ${id}) ` +
      "where keyspace level GC is not enabled",
  );
}

function hasKeyspaceLevelGc(cluster: Cluster, id: number): boolean {
  return cluster.keyspaces.byId(id)?.config[GC_MANAGEMENT_TYPE_KEY] === KEYSPACE_LEVEL;
}

function stateMessage(
  cluster: Cluster,
  keyspaceId: number,
  excludesBarriers: boolean,
): MessageInitShape<typeof GCStateSchema> {
  const scope = { keyspaceScope: { keyspace: { case: "keyspaceId" as const, value: keyspaceId } } };
  const isKeyspaceLevel = hasKeyspaceLevelGc(cluster, keyspaceId);
  if (keyspaceId !== NULL_KEYSPACE && !isKeyspaceLevel) return { ...scope, isKeyspaceLevelGc: false };
  const state = cluster.gc.getOrCreate(keyspaceId);
  return {
    ...scope,
    isKeyspaceLevelGc: isKeyspaceLevel,
    txnSafePoint: state.txnSafePoint,
    gcSafePoint: state.gcSafePoint,
    gcBarriers: excludesBarriers
      ? []
      : [...state.barriers.values()].map((gcBarrier) => barrierInfo(cluster, gcBarrier)),
  };
}

function barrierInfo(
  cluster: Cluster,
  barrier: GcBarrier,
): MessageInitShape<typeof GCBarrierInfoSchema> & { readonly $typeName?: never } {
  return { barrierId: barrier.id, barrierTs: barrier.ts, ttlSeconds: cluster.gc.ttlSeconds(barrier) };
}

/** The `String()` methods of the barriers in PD's `pkg/storage/endpoint/gc_states.go`, on a PD in UTC. */
function formatBarrier(barrier: GcBarrier, globalBarriers: readonly GcBarrier[]): string {
  const { id, ts, expiresAt } = barrier;
  const type = globalBarriers.includes(barrier) ? "GlobalGCBarrier" : "GCBarrier";
  // Null beyond the range of `Date`.
  const time: string | null = new Date(Number(expiresAt ?? NaN) * 1_000).toJSON();
  const expiry = time?.replace("T", " ").replace(".000Z", " +0000 UTC") ?? "<nil>";
  return `${type} { BarrierID: ${quoteAscii(id)}, BarrierTS: ${ts}, ExpirationTime: "${expiry}" }`;
}

/** Go's `%+q`. */
function quoteAscii(text: string): string {
  const escaped = text.replace(/[^ -~]|["\\]/gu, (character) => {
    const letter = 'abfnrtv"\\'['\x07\b\f\n\r\t\v"\\'.indexOf(character)];
    if (letter !== undefined) return `\\${letter}`;
    const code = character.codePointAt(0) ?? 0;
    const [prefix, digits] = code < 0x80 ? ["x", 2] : code < 0x1_0000 ? ["u", 4] : ["U", 8];
    return `\\${prefix}${code.toString(16).padStart(digits, "0")}`;
  });
  return `"${escaped}"`;
}

/**
 * Runs GC immediately when a GC safe point advances. TiKV applies the null keyspace's safe point to all keys,
 * even in keyspaces with keyspace-level GC.
 */
function runKeyspaceGc(cluster: Cluster, keyspaceId: number, safePoint: bigint): void {
  const range = keyspaceId === NULL_KEYSPACE
    ? { start: EMPTY, end: EMPTY }
    : keyspaceRangeOf(cluster, keyspaceId);
  cluster.mvcc.collectGarbage(range, safePoint);
}

function keyspaceRangeOf(cluster: Cluster, id: number): KeyRange {
  const prefix = cluster.keyspacePrefix(id, "txn");
  return { start: encodeBytes(prefix), end: encodeBytes(prefixEnd(prefix)) };
}
