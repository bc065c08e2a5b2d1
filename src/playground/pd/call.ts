// SPDX-License-Identifier: Apache-2.0
// Role validation, forwarding, call counting and fault injection for PD RPCs (`validateRoleInRequest` and the
// middlewares of PD's `server/grpc_service.go`).

import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodUnary,
  type Message,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import type { ErrorType } from "../../../gen/pdpb_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { ServerCall } from "../../rpc/server.ts";
import type { FaultTarget } from "../faults.ts";
import { CONNECTION_LOST, CORRUPT_MESSAGE, deliver, unarySink } from "../service/deliver.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import type { Cluster, MemberState } from "../state/cluster.ts";
import { keysOf } from "../store/command.ts";

/**
 * Which members may serve an RPC. With `leader-or-follower`, a follower requires the
 * `pd-allow-follower-handle` header. `leader-of-any-cluster` is `leader` without the cluster ID check.
 */
export type PdRole = "any" | "leader" | "leader-or-follower" | "leader-of-any-cluster";

/** The context of a PD handler: the cluster and the member that received the call. */
export interface PdHandlerContext {
  readonly cluster: Cluster;
  readonly member: MemberState;
  /** Drops the member's connections. */
  disconnect(): void;
}

/** The member that serves a call after forwarding, and whether it is a follower. */
export interface ServingMember {
  readonly member: MemberState;
  readonly isFollower: boolean;
}

/** The metadata key that requests forwarding of the call to the given URL. */
const FORWARDED_HOST_HEADER = "pd-forwarded-host";

/** The gRPC metadata key that allows a follower to handle the request. Its value is ignored. */
const FOLLOWER_HANDLE_HEADER = "pd-allow-follower-handle";

interface PdHeaderFields {
  readonly clusterId: bigint;
}

export function okHeader({ clusterId }: Cluster): PdHeaderFields {
  return { clusterId };
}

export function errorHeader(
  { clusterId }: Cluster,
  type: ErrorType,
  message: string,
): PdHeaderFields & { readonly error: { readonly type: ErrorType; readonly message: string } } {
  return { clusterId, error: { type, message } };
}

/** Registers a unary RPC with role validation, call counting and fault injection. */
export function pdUnary<I extends DescMessage, O extends DescMessage>(
  table: ServiceTable,
  scope: PdHandlerContext,
  method: DescMethodUnary<I, O>,
  options: {
    readonly role: PdRole;
    readonly handler: (
      request: MessageShape<I>,
      servingMember: ServingMember,
    ) => MessageShape<O> | Promise<MessageShape<O>>;
  },
): void {
  const { cluster } = scope;
  table.unary(method, ({ call, request }) => {
    cluster.counts.add(method.name, scope.member.name);
    const target = (): FaultTarget => faultTargetOf(scope, method.name, request);
    const run = (): Message | Promise<Message> => {
      const servingMember = validateRole(scope, call, { role: options.role, header: headerOf(request) });
      return options.handler(request as MessageShape<I>, servingMember);
    };
    deliver(cluster, {
      target,
      output: method.output,
      sink: unarySink(
        call,
        (message) => toBinary(method.output, message as MessageShape<O>),
        () => scope.disconnect(),
      ),
      execute: () => cluster.capacities.pd.isLimited ? occupyWorker(cluster, target).then(run) : run(),
    });
  });
}

/** Registers a stream with one response per request. Each request is counted and subject to faults. */
export function pdStream<I extends DescMessage, O extends DescMessage>(
  table: ServiceTable,
  scope: PdHandlerContext,
  method: DescMethodBiDiStreaming<I, O>,
  open: (call: ServerCall) => (request: MessageShape<I>) => MessageShape<O> | Promise<MessageShape<O>>,
): void {
  const { cluster } = scope;
  table.bidiStream(method, (stream) => {
    const handler = open(stream.call);
    // After the client's half-close, end the stream only once all earlier requests have a response.
    let pendingResponses = 0;
    let isHalfClosed = false;
    // PD serves the requests of a stream one at a time.
    let lastTurn: Promise<void> | undefined;
    const endIfDone = (): void => {
      if (isHalfClosed && pendingResponses <= 0) stream.end();
    };
    const respond = (send: () => void): void => {
      send();
      pendingResponses--;
      endIfDone();
    };
    const send = (message: Message): void => respond(() => stream.send(message as MessageShape<O>));
    return {
      onEnd: () => {
        isHalfClosed = true;
        endIfDone();
      },
      onRequest: (request) => {
        pendingResponses++;
        cluster.counts.add(method.name, scope.member.name);
        const target = (): FaultTarget => faultTargetOf(scope, method.name, request);
        deliver(cluster, {
          target,
          output: method.output,
          sink: {
            respond: send,
            respondWithWrongId: send,
            corrupt: () => respond(() => void stream.call.send(CORRUPT_MESSAGE)),
            end: (status) => stream.end(status),
            fail: (status) => stream.end(status),
            disconnect: () => {
              scope.disconnect();
              stream.end(CONNECTION_LOST);
            },
          },
          execute: () => {
            if (lastTurn === undefined && !cluster.capacities.pd.isLimited) return handler(request);
            const turn = lastTurn?.then(() => occupyWorker(cluster, target)) ?? occupyWorker(cluster, target);
            lastTurn = turn;
            return turn.then(() => handler(request));
          },
        });
      },
    };
  });
}

/** Resolves when a worker of PD has spent the request's service time. */
function occupyWorker(cluster: Cluster, target: () => FaultTarget): Promise<void> {
  return new Promise((resolve) =>
    cluster.capacities.pd.add({ target, start: () => true, finish: () => resolve() })
  );
}

/** Rejects a call that this member must not serve, with PD's status code and message. */
export function validateRole(
  scope: PdHandlerContext,
  call: ServerCall,
  options: { readonly role: PdRole; readonly header: { readonly clusterId: bigint } | undefined },
): ServingMember {
  const { cluster } = scope;
  if (options.role === "any") return { member: scope.member, isFollower: false };
  const member = forwardTarget(scope, call) ?? scope.member;
  const isLeader = cluster.leader === member;
  if (!isLeader) {
    if (options.role !== "leader-or-follower") throw new GrpcStatusError(GRPC.UNAVAILABLE, "not leader");
    if (call.metadata[FOLLOWER_HANDLE_HEADER] === undefined) {
      throw new GrpcStatusError(GRPC.UNAVAILABLE, "not leader and follower handling not allowed");
    }
  }
  if (options.role !== "leader-of-any-cluster") checkClusterId(cluster, options.header);
  return { member, isFollower: !isLeader };
}

/** Rejects a header with a wrong or missing cluster ID. */
export function checkClusterId(cluster: Cluster, header: { readonly clusterId: bigint } | undefined): void {
  const requestClusterId = header?.clusterId ?? 0n;
  if (requestClusterId === cluster.clusterId) return;
  throw new GrpcStatusError(
    GRPC.FAILED_PRECONDITION,
    `mismatch cluster id, need ${cluster.clusterId} but got ${requestClusterId}`,
  );
}

/** The forwarding target, if any. It must be the leader (`validatePDForwardedHost` in PD's `forward.go`). */
export function forwardTarget({ cluster }: PdHandlerContext, call: ServerCall): MemberState | undefined {
  const host = call.metadata[FORWARDED_HOST_HEADER];
  if (host === undefined || host === "") return undefined;
  const { leader } = cluster;
  if (leader === undefined) throw new GrpcStatusError(GRPC.UNAVAILABLE, "not leader");
  if (host === leader.url) return leader;
  // Clients match "is not leader", regardless of the code, to detect a leader change.
  const quotedHost = JSON.stringify(host);
  throw new GrpcStatusError(
    GRPC.INVALID_ARGUMENT,
    `forwarded host ${quotedHost} is not a client URL of the PD leader: pd is not leader of cluster`,
  );
}

function headerOf(request: Message): { readonly clusterId: bigint } | undefined {
  return "header" in request ? request.header as { readonly clusterId: bigint } | undefined : undefined;
}

function faultTargetOf({ member }: PdHandlerContext, method: string, request: Message): FaultTarget {
  return {
    method,
    storeId: undefined,
    member: member.name,
    regionId: regionIdOf(request),
    keys: keysOf(request),
  };
}

function regionIdOf(request: Message): bigint | undefined {
  return "regionId" in request ? request.regionId as bigint : undefined;
}
