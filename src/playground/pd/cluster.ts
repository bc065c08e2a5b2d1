// SPDX-License-Identifier: Apache-2.0
// The PD RPCs for members, stores, ID allocation and timestamps.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { NodeState, type StoreSchema, StoreState as WireStoreState } from "../../../gen/metapb_pb.ts";
import {
  AllocIDResponseSchema,
  BootstrapResponseSchema,
  ErrorType,
  GetAllStoresResponseSchema,
  GetClusterConfigResponseSchema,
  GetClusterInfoResponseSchema,
  GetExternalTimestampResponseSchema,
  GetMembersResponseSchema,
  GetMinTSResponseSchema,
  GetStoreResponseSchema,
  IsBootstrappedResponseSchema,
  IsSnapshotRecoveringResponseSchema,
  type MemberSchema,
  PD,
  ServiceMode,
  SetExternalTimestampResponseSchema,
  type TsoResponse,
  TsoResponseSchema,
} from "../../../gen/pdpb_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import type { Cluster, MemberState, StoreState } from "../state/cluster.ts";
import {
  checkClusterId,
  errorHeader,
  forwardTarget,
  okHeader,
  type PdHandlerContext,
  pdStream,
  pdUnary,
} from "./call.ts";
import {
  checkTsoService,
  createOrderedResponder,
  minTimestamp,
  TSO_NO_COUNT,
  TSO_NOT_LEADER,
} from "./tso_service.ts";

export function addClusterMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { method } = PD;

  pdUnary(table, scope, method.getMembers, {
    role: "any",
    handler: () => {
      const leader = cluster.leader;
      // PD 8.5 reports its version only over HTTP.
      const version = cluster.version === "8.5" ? "" : `v${cluster.pdVersion}`;
      const message = (member: MemberState) => memberMessage(member, version);
      return create(GetMembersResponseSchema, {
        header: okHeader(cluster),
        members: cluster.members.map(message),
        ...(leader === undefined ? {} : { leader: message(leader), etcdLeader: message(leader) }),
      });
    },
  });
  pdUnary(table, scope, method.getClusterInfo, {
    role: "any",
    handler: () =>
      create(GetClusterInfoResponseSchema, {
        header: okHeader(cluster),
        serviceModes: [
          cluster.services.hasTsoService ? ServiceMode.API_SVC_MODE : ServiceMode.PD_SVC_MODE,
        ],
        tsoUrls: cluster.services.runningServers("tso").map(({ url }) => url),
      }),
  });
  pdUnary(table, scope, method.getStore, {
    role: "leader",
    handler: ({ storeId }) => {
      const store = cluster.stores.get(storeId);
      if (store === undefined) {
        const header = errorHeader(cluster, ErrorType.UNKNOWN, `invalid store ID ${storeId}, not found`);
        return create(GetStoreResponseSchema, { header });
      }
      const stats = cluster.heartbeats.latestStats(store);
      return create(GetStoreResponseSchema, {
        header: okHeader(cluster),
        store: storeMessage(cluster, store),
        ...(stats === undefined ? {} : { stats }),
      });
    },
  });
  pdUnary(table, scope, method.getAllStores, {
    role: "leader",
    handler: ({ excludeTombstoneStores }) => {
      if (!cluster.pdLag.isBootstrapped) {
        const header = errorHeader(cluster, ErrorType.NOT_BOOTSTRAPPED, "cluster is not bootstrapped");
        return create(GetAllStoresResponseSchema, { header });
      }
      const stores = [...cluster.stores.values()];
      const listedStores = excludeTombstoneStores
        ? stores.filter(({ nodeState }) => nodeState !== "removed")
        : stores;
      return create(GetAllStoresResponseSchema, {
        header: okHeader(cluster),
        stores: listedStores.map((store) => storeMessage(cluster, store)),
      });
    },
  });
  pdUnary(table, scope, method.isBootstrapped, {
    role: "leader",
    handler: () =>
      create(IsBootstrappedResponseSchema, {
        header: okHeader(cluster),
        bootstrapped: cluster.pdLag.isBootstrapped,
      }),
  });
  pdUnary(table, scope, method.bootstrap, {
    role: "leader",
    handler: () =>
      create(BootstrapResponseSchema, {
        header: errorHeader(cluster, ErrorType.ALREADY_BOOTSTRAPPED, "cluster is already bootstrapped"),
      }),
  });
  pdUnary(table, scope, method.allocID, {
    role: "leader",
    handler: ({ count }) => {
      const idCount = cluster.version === "8.5" ? 1 : Math.max(1, count);
      let id = 0n;
      for (let i = 0; i < idCount; i++) id = cluster.allocateId();
      // The response to a request for one ID has no count.
      return create(AllocIDResponseSchema, {
        header: okHeader(cluster),
        id,
        count: idCount > 1 ? idCount : 0,
      });
    },
  });
  pdUnary(table, scope, method.getClusterConfig, {
    role: "leader",
    handler: () => {
      const header = okHeader(cluster);
      return create(GetClusterConfigResponseSchema, {
        header,
        cluster: { id: cluster.clusterId, maxPeerCount: MAX_PEERS },
      });
    },
  });
  pdUnary(table, scope, method.isSnapshotRecovering, {
    role: "any",
    handler: () => create(IsSnapshotRecoveringResponseSchema, { header: okHeader(cluster) }),
  });
  addTsoMethods(table, scope);
}

/** `max-replicas` of PD. */
const MAX_PEERS = 3;

function addTsoMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { method } = PD;
  pdStream(table, scope, method.tso, (call) => {
    const respondInOrder = createOrderedResponder<TsoResponse>(cluster, () => cluster.oracle);
    // The serving member is fixed for the stream, and may later lose leadership.
    let servingMember: MemberState | undefined;
    const allocate = (count: number): TsoResponse => {
      // In microservice mode, any member forwards the request to the TSO service.
      if (cluster.services.hasTsoService) checkTsoService(cluster, count);
      else {
        servingMember ??= forwardTarget(scope, call) ?? scope.member;
        if (cluster.leader !== servingMember) throw new GrpcStatusError(GRPC.UNKNOWN, TSO_NOT_LEADER);
        if (count === 0) throw new GrpcStatusError(GRPC.UNKNOWN, TSO_NO_COUNT);
      }
      const timestamp = cluster.oracle.next(count);
      return create(TsoResponseSchema, { header: okHeader(cluster), count, timestamp });
    };
    return ({ header, count }) => {
      checkClusterId(cluster, header);
      return respondInOrder(() => allocate(count));
    };
  });
  pdUnary(table, scope, method.getMinTS, {
    role: "leader",
    handler: () => {
      const header = okHeader(cluster);
      if (!cluster.services.hasTsoService) {
        return create(GetMinTSResponseSchema, { header, timestamp: cluster.oracle.next(1) });
      }
      const timestamp = minTimestamp(cluster);
      if (timestamp !== undefined) return create(GetMinTSResponseSchema, { header, timestamp });
      const error = errorHeader(cluster, ErrorType.UNKNOWN, MIN_TS_ERROR_MESSAGE);
      return create(GetMinTSResponseSchema, { header: error, timestamp: {} });
    },
  });
  pdUnary(table, scope, method.getExternalTimestamp, {
    role: "leader",
    handler: () =>
      create(GetExternalTimestampResponseSchema, {
        header: okHeader(cluster),
        timestamp: cluster.externalTimestamp,
      }),
  });
  pdUnary(table, scope, method.setExternalTimestamp, {
    role: "leader",
    handler: ({ timestamp }) => {
      const { physical, logical } = cluster.oracle.next(1);
      const errorMessage = timestamp > (physical << 18n) + logical
        ? "the external timestamp should not be larger than global ts"
        : timestamp <= cluster.externalTimestamp
        ? "the external timestamp should be larger than current external timestamp"
        : undefined;
      if (errorMessage !== undefined) {
        const header = errorHeader(cluster, ErrorType.INVALID_VALUE, errorMessage);
        return create(SetExternalTimestampResponseSchema, { header });
      }
      cluster.externalTimestamp = timestamp;
      return create(SetExternalTimestampResponseSchema, { header: okHeader(cluster) });
    },
  });
}

const MIN_TS_ERROR_MESSAGE = "[PD:tso:ErrGetMinTS]get min ts failed, can't query all the tso keyspace groups";

function memberMessage(member: MemberState, version: string): MessageInitShape<typeof MemberSchema> {
  return {
    name: member.name,
    memberId: member.id,
    peerUrls: [`${member.url}0`],
    clientUrls: [member.url],
    binaryVersion: version,
  };
}

function storeMessage(cluster: Cluster, store: StoreState): MessageInitShape<typeof StoreSchema> {
  const states = {
    serving: { state: WireStoreState.Up, nodeState: NodeState.Serving },
    removing: { state: WireStoreState.Offline, nodeState: NodeState.Removing },
    removed: { state: WireStoreState.Tombstone, nodeState: NodeState.Removed },
  };
  return {
    id: store.id,
    address: store.address,
    peerAddress: store.address,
    statusAddress: store.statusAddress,
    ...states[store.nodeState],
    version: store.version ?? cluster.storeVersion,
    lastHeartbeat: cluster.pdLag.firstHeartbeatNanos,
    labels: [...store.labels].map(([key, value]) => ({ key, value })),
  };
}
