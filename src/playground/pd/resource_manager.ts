// SPDX-License-Identifier: Apache-2.0

import { create, type DescMessage, type DescMethodUnary, type MessageShape } from "@bufbuild/protobuf";
import {
  DeleteResourceGroupResponseSchema,
  GetResourceGroupResponseSchema,
  type KeyspaceIDValue,
  ListResourceGroupsResponseSchema,
  PutResourceGroupResponseSchema,
  type ResourceGroup,
  ResourceGroupSchema,
  ResourceManager,
  TokenBucketsResponseSchema,
} from "../../../gen/resource_manager_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import { NULL_KEYSPACE } from "../state/gc_states.ts";
import { ResourceGroupError } from "../state/resource_groups.ts";
import { type PdHandlerContext, pdStream, pdUnary } from "./call.ts";

/** Registers the ResourceManager service on a PD member or, with `isService`, on a microservice server. */
export function addResourceManagerMethods(
  table: ServiceTable,
  scope: PdHandlerContext,
  { isService = false }: { readonly isService?: boolean } = {},
): void {
  const { cluster } = scope;
  const checkRole = (isWrite: boolean): void =>
    isService ? checkMicroserviceRole(scope, isWrite) : checkPdRole(scope, isWrite);
  const { resourceGroups: groups } = cluster;
  const { method } = ResourceManager;
  // In PD 8.5, resource groups have no keyspace.
  const hasKeyspaces = cluster.version !== "8.5";
  const keyspaceIdOf = (value: KeyspaceIDValue | undefined): number =>
    keyspaceOf(hasKeyspaces ? value : undefined);
  const attachStats = (keyspaceId: number, group: ResourceGroup, withStats: boolean): ResourceGroup => {
    group.RUStats = withStats ? groups.consumptionOf(keyspaceId, group.name) : undefined;
    return group;
  };

  // This service checks leadership but not the cluster ID.
  const addUnary = <I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    handler: (request: MessageShape<I>) => MessageShape<O>,
    isWrite: boolean = false,
  ): void =>
    pdUnary(table, scope, method, {
      role: isService ? "any" : "leader-of-any-cluster",
      handler: (request) => {
        checkRole(isWrite);
        try {
          return handler(request);
        } catch (error) {
          throw error instanceof ResourceGroupError
            ? new GrpcStatusError(GRPC.UNKNOWN, error.message)
            : error;
        }
      },
    });

  addUnary(
    method.listResourceGroups,
    ({ keyspaceId, withRuStats }) =>
      create(ListResourceGroupsResponseSchema, {
        groups: groups.list(keyspaceIdOf(keyspaceId)).map((group) =>
          attachStats(keyspaceIdOf(keyspaceId), group, withRuStats)
        ),
      }),
  );
  addUnary(
    method.getResourceGroup,
    ({ keyspaceId, resourceGroupName, withRuStats }) =>
      create(GetResourceGroupResponseSchema, {
        group: attachStats(
          keyspaceIdOf(keyspaceId),
          groups.get(keyspaceIdOf(keyspaceId), resourceGroupName),
          withRuStats,
        ),
      }),
  );
  addUnary(method.addResourceGroup, ({ group = create(ResourceGroupSchema) }) => {
    groups.add(keyspaceIdOf(group.keyspaceId), group);
    return create(PutResourceGroupResponseSchema, { body: SUCCESS_BODY });
  }, true);
  addUnary(method.modifyResourceGroup, ({ group = create(ResourceGroupSchema) }) => {
    groups.modify(keyspaceIdOf(group.keyspaceId), group);
    return create(PutResourceGroupResponseSchema, { body: SUCCESS_BODY });
  }, true);
  addUnary(method.deleteResourceGroup, ({ keyspaceId, resourceGroupName }) => {
    groups.delete(keyspaceIdOf(keyspaceId), resourceGroupName);
    return create(DeleteResourceGroupResponseSchema, { body: SUCCESS_BODY });
  }, true);

  pdStream(table, scope, method.acquireTokenBuckets, () => (request) => {
    if (!isService && cluster.leader !== scope.member) {
      throw new GrpcStatusError(GRPC.UNAVAILABLE, NOT_LEADER);
    }
    checkRole(false);
    const { clientUniqueId: clientId, targetRequestPeriodMs } = request;
    const responses = request.requests.flatMap((bucketRequest) => {
      const keyspaceId = keyspaceIdOf(bucketRequest.keyspaceId);
      // PD silently omits an unknown group from the response.
      const group = groups.find(keyspaceId, bucketRequest.resourceGroupName);
      if (group === undefined) return [];
      const { consumptionSinceLastRequest: consumption } = bucketRequest;
      if (consumption !== undefined) groups.consume(keyspaceId, group.name, consumption);
      if (bucketRequest.isBackground) return [];
      const items = bucketRequest.request.case === "ruItems" ? bucketRequest.request.value.requestRU : [];
      const grantedTokens = items.map(({ value: tokens }) => {
        const tokenRequest = { clientId, tokens, periodMs: Number(targetRequestPeriodMs) };
        const now = cluster.environment.clock.now();
        const grant = groups.grant(keyspaceId, group, { request: tokenRequest, now });
        const burstLimit = group.rUSettings?.rU?.settings?.burstLimit ?? 0n;
        return {
          grantedTokens: { tokens: grant.tokens, settings: { burstLimit } },
          trickleTimeMs: BigInt(grant.trickleMs),
        };
      });
      const keyspace = { case: "value", value: keyspaceId } as const;
      return [{
        resourceGroupName: group.name,
        ...hasKeyspaces && { keyspaceId: { keyspace } },
        grantedRUTokens: grantedTokens,
      }];
    });
    return create(TokenBucketsResponseSchema, { responses });
  });
}

/** The microservice rejects writes to group settings, which must go to PD (`rejectMetadataWritesViaGRPC`). */
function checkMicroserviceRole({ cluster, member }: PdHandlerContext, isWrite: boolean): void {
  if (cluster.services.resourceManager?.name !== member.name) {
    throw new GrpcStatusError(GRPC.UNAVAILABLE, NOT_LEADER);
  }
  if (!isWrite) return;
  throw new GrpcStatusError(GRPC.FAILED_PRECONDITION, "resource group metadata writes must be handled by PD");
}

/**
 * In microservice mode, PD handles writes itself and proxies all other requests to the resource manager
 * (`server/resource_group_proxy_service.go`).
 */
function checkPdRole({ cluster: { services } }: PdHandlerContext, isWrite: boolean): void {
  const isMicroservice = services.servers.some(({ kind }) => kind === "resource_manager");
  if (isWrite || !isMicroservice || services.resourceManager !== undefined) return;
  throw new GrpcStatusError(GRPC.UNAVAILABLE, "resource manager service is not available");
}

const NOT_LEADER = "not leader";
const SUCCESS_BODY = "Success!";

/** The keyspace of a request (`ExtractKeyspaceID()` in PD's `pkg/mcs/resourcemanager/server/utils.go`). */
function keyspaceOf(value: KeyspaceIDValue | undefined): number {
  if (value === undefined) return NULL_KEYSPACE;
  return value.keyspace.case === "value" ? value.keyspace.value : 0;
}
