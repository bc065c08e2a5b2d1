// SPDX-License-Identifier: Apache-2.0
// The TSO microservice, which allocates timestamps for its keyspace groups
// (`pkg/mcs/tso/server/grpc_service.go` and `pkg/tso/keyspace_group_manager.go` of PD at a186e0cc).

import { create } from "@bufbuild/protobuf";
import {
  ErrorType,
  FindGroupByKeyspaceIDResponseSchema,
  GetMinTSResponseSchema,
  type RequestHeader,
  TSO,
  type TsoResponse,
  TsoResponseSchema,
} from "../../../gen/tsopb_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { Service } from "../../rpc/server.ts";
import { addHealth } from "../service/health.ts";
import { GrpcStatusError, ServiceTable } from "../service/table.ts";
import type { Cluster } from "../state/cluster.ts";
import type { TsoAllocator, TsoTimestamp } from "../state/oracle.ts";
import type { KeyspaceGroup } from "../state/services.ts";
import { checkClusterId, type PdHandlerContext, pdStream, pdUnary } from "./call.ts";

type GroupWithOracle = KeyspaceGroup & { readonly oracle: TsoAllocator };

export function createTsoService(scope: PdHandlerContext): Service {
  const { cluster, member } = scope;
  const { method } = TSO;
  const table = new ServiceTable();

  pdStream(table, scope, method.tso, () => {
    let oracle = cluster.oracle;
    const respondInOrder = createOrderedResponder<TsoResponse>(cluster, () => oracle);
    return ({ header, count }) => {
      checkClusterId(cluster, header);
      const mismatch = calleeMismatch(scope, header);
      if (mismatch !== undefined) throw new GrpcStatusError(GRPC.FAILED_PRECONDITION, mismatch);
      const initialGroup = resolveGroup(scope, header);
      oracle = initialGroup.oracle;
      return respondInOrder(() => {
        // The group may have changed during a stall.
        const group = resolveGroup(scope, header);
        if (group.isMerging) throw new GrpcStatusError(GRPC.UNKNOWN, mergingMessage(group));
        if (group.primary !== member.name) throw new GrpcStatusError(GRPC.UNKNOWN, TSO_NOT_LEADER);
        if (count === 0) throw new GrpcStatusError(GRPC.UNKNOWN, TSO_NO_COUNT);
        const timestamp = group.oracle.next(count);
        return create(TsoResponseSchema, { header: responseHeader(cluster, group.id), count, timestamp });
      });
    };
  });

  pdUnary(table, scope, method.findGroupByKeyspaceID, {
    role: "any",
    handler: ({ header, keyspace, modRevision }) => {
      const { services } = cluster;
      const reject = (type: ErrorType, message: string) =>
        create(FindGroupByKeyspaceIDResponseSchema, {
          header: { ...responseHeader(cluster, 0), error: { type, message } },
        });
      if (header?.clusterId !== cluster.clusterId) {
        return reject(ErrorType.CLUSTER_MISMATCHED, `mismatch cluster id, need ${cluster.clusterId}`);
      }
      const mismatch = calleeMismatch(scope, header);
      if (mismatch !== undefined) return reject(ErrorType.INVALID_VALUE, mismatch);
      if (modRevision > services.revision) return reject(ErrorType.INVALID_VALUE, STALE_REVISION_MESSAGE);
      const group = services.groupOf(keyspace.case === "keyspaceId" ? keyspace.value : 0);
      // A server that is not a member of the group cannot report the group's primary.
      const isGroupMember = group.members.includes(member.name);
      return create(FindGroupByKeyspaceIDResponseSchema, {
        header: responseHeader(cluster, group.id),
        keyspaceGroup: {
          id: group.id,
          userKind: "basic",
          members: services.servers.filter(({ name }) => group.members.includes(name)).map((
            { name, url },
          ) => ({
            address: url,
            isPrimary: isGroupMember && name === group.primary,
          })),
        },
        modRevision: services.revision,
      });
    },
  });

  pdUnary(table, scope, method.getMinTS, {
    role: "any",
    handler: () => {
      const { groups } = cluster.services;
      const primaryGroups = groups.filter(({ primary }) => primary === member.name);
      return create(GetMinTSResponseSchema, {
        header: responseHeader(cluster, 0),
        timestamp: minNextTimestamp(cluster, primaryGroups) ?? {},
        keyspaceGroupsServing: primaryGroups.length,
        keyspaceGroupsTotal: groups.length,
      });
    },
  });
  addHealth(table, cluster, {
    storeId: undefined,
    member: member.name,
    disconnect: () => scope.disconnect(),
  });
  return table.service();
}

/** The minimum of the next timestamps of all keyspace groups; undefined if any group has no primary. */
export function minTimestamp(cluster: Cluster): TsoTimestamp | undefined {
  const { groups } = cluster.services;
  return groups.every(({ primary }) => primary !== undefined) ? minNextTimestamp(cluster, groups) : undefined;
}

/** Throws if a Tso request that PD forwards to the default keyspace group would fail. */
export function checkTsoService({ services }: Cluster, count: number): void {
  if (count === 0) throw new GrpcStatusError(GRPC.UNKNOWN, TSO_NO_COUNT);
  const group = services.groupOf(0);
  if (group.isMerging) throw new GrpcStatusError(GRPC.UNKNOWN, mergingMessage(group));
  if (services.primaryOf(group) === undefined) {
    throw new GrpcStatusError(GRPC.NOT_FOUND, "not found tso address");
  }
}

/** Returns a function that delays responses during a TSO stall, preserving request order. */
export function createOrderedResponder<T>(
  cluster: Cluster,
  oracle: () => TsoAllocator,
): (respond: () => T) => T | Promise<T> {
  let lastResponse: Promise<unknown> | undefined;
  return (respond) => {
    const waitMs = oracle().remainingStallMs();
    if (waitMs === 0 && lastResponse === undefined) return respond();
    const previousResponse = lastResponse;
    const response: Promise<T> = new Promise<void>((resolve) => cluster.schedule(waitMs, resolve))
      .then(() => previousResponse)
      .then(() => {
        if (lastResponse === response) lastResponse = undefined;
        return respond();
      });
    lastResponse = response;
    return response;
  };
}

/**
 * Returns the group of the request's keyspace; the group ID in the request is ignored. Throws unless this
 * server is a member of the group.
 */
function resolveGroup(
  { cluster, member }: PdHandlerContext,
  header: RequestHeader | undefined,
): GroupWithOracle {
  const { services } = cluster;
  const { keyspace, keyspaceGroupId: requestedGroupId = 0 } = header ?? {};
  const group = services.groupOf(keyspace?.case === "keyspaceId" ? keyspace.value : 0);
  if (group.members.includes(member.name)) return group;
  throw new GrpcStatusError(
    GRPC.UNKNOWN,
    `[PD:tso:ErrGetAllocator]get allocator failed, requested keyspace group with id ${requestedGroupId} is not served by this ` +
      "host/pod",
  );
}

function calleeMismatch({ member }: PdHandlerContext, header: RequestHeader | undefined): string | undefined {
  const { calleeId = "" } = header ?? {};
  if (calleeId === "" || calleeId === member.address) return undefined;
  return `mismatch callee id, need ${member.url} but got ${calleeId}`;
}

function minNextTimestamp(
  { services }: Cluster,
  groups: readonly KeyspaceGroup[],
): TsoTimestamp | undefined {
  const timestamps = groups.flatMap(({ id }) => services.group(id)?.oracle.next(1) ?? []);
  return timestamps.sort((a, b) => Number(a.physical - b.physical) || Number(a.logical - b.logical))[0];
}

function responseHeader(
  { clusterId }: Cluster,
  keyspaceGroupId: number,
): { readonly clusterId: bigint; readonly keyspaceGroupId: number } {
  return { clusterId, keyspaceGroupId };
}

function mergingMessage({ id }: KeyspaceGroup): string {
  return `[PD:tso:ErrKeyspaceGroupIsMerging]the keyspace group ${id} is merging`;
}

const STALE_REVISION_MESSAGE =
  "[PD:keyspace:ErrKeyspaceGroupModRevisionStale]keyspace group mod revision is stale";
// Clients match "is not leader" to distinguish a leader change from other failures.
export const TSO_NOT_LEADER =
  "[PD:tso:ErrGenerateTimestamp]generate timestamp failed, requested pd is not leader of cluster";
export const TSO_NO_COUNT =
  "[PD:tso:ErrGenerateTimestamp]generate timestamp failed, tso count should be positive";
