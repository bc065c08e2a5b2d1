// SPDX-License-Identifier: Apache-2.0

import { create, toBinary } from "@bufbuild/protobuf";
import {
  Health,
  type HealthCheckResponse,
  HealthCheckResponse_ServingStatus,
  HealthCheckResponseSchema,
} from "../../../gen/grpc/health/v1/health_pb.ts";
import type { Cluster } from "../state/cluster.ts";
import { deliver, unarySink } from "./deliver.ts";
import type { ServiceTable } from "./table.ts";

/** The store or PD member that a health service belongs to. */
export interface HealthHost {
  readonly storeId: bigint | undefined;
  readonly member: string | undefined;
  disconnect(): void;
}

/** Registers the gRPC health service, which clients use to check store liveness. */
export function addHealth(table: ServiceTable, cluster: Cluster, host: HealthHost): void {
  const { check, watch } = Health.method;
  const { storeId, member } = host;
  const name = member ?? `store-${storeId}`;
  table.unary(check, ({ call }) => {
    cluster.counts.add(check.name, name);
    deliver(cluster, {
      target: () => ({ method: check.name, storeId, member, regionId: undefined, keys: [] }),
      output: check.output,
      sink: unarySink(
        call,
        (message) => toBinary(check.output, message as HealthCheckResponse),
        () => host.disconnect(),
      ),
      execute: servingResponse,
    });
  });
  // The status is always SERVING, because a stopped server closes its connections.
  table.serverStream(watch, (_request, stream) => stream.send(servingResponse()));
}

function servingResponse(): HealthCheckResponse {
  return create(HealthCheckResponseSchema, { status: HealthCheckResponse_ServingStatus.SERVING });
}
