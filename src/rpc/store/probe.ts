// SPDX-License-Identifier: Apache-2.0

import { fromBinary } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import { HealthCheckResponse_ServingStatus as Serving } from "../../../gen/grpc/health/v1/health_pb.ts";
import type { Clock } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { Transport } from "../transport.ts";

/** The result of a health check; `unknown` if the server responds but does not report its health. */
export type Liveness = "reachable" | "unreachable" | "unknown";

export interface ProbeTarget {
  readonly address: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/**
 * Sends a gRPC health check on the connection that requests use. client-go opens a separate one, which cannot
 * detect that the request connection is dead.
 */
export async function probeStore(
  { transport, clock }: { readonly transport: Transport; readonly clock: Clock },
  { address, timeoutMs, signal }: ProbeTarget,
): Promise<Liveness> {
  const deadline = Deadline.after(clock, timeoutMs, signal);
  try {
    const response = await transport.unary({ address, kind: "store" }, HEALTH_CHECK_PATH, EMPTY_REQUEST, {
      deadline,
    });
    const { status } = fromBinary(compact.grpc_health_v1_HealthCheckResponse, response.message);
    return LIVENESS_BY_STATUS[status] ?? "unreachable";
  } catch (error) {
    // UNIMPLEMENTED from the peer proves that it is reachable.
    if (error instanceof RpcError && error.code === GRPC.UNIMPLEMENTED && error.origin === "peer") {
      return "reachable";
    }
    return "unreachable";
  }
}

const HEALTH_CHECK_PATH = "/grpc.health.v1.Health/Check";

// An empty service name checks the server as a whole.
const EMPTY_REQUEST = new Uint8Array(0);

const LIVENESS_BY_STATUS: Readonly<Record<number, Liveness>> = {
  [Serving.UNKNOWN]: "unknown",
  [Serving.SERVING]: "reachable",
  [Serving.NOT_SERVING]: "unreachable",
  [Serving.SERVICE_UNKNOWN]: "unknown",
};
