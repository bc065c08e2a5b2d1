// SPDX-License-Identifier: Apache-2.0
// The minimum PD version of each RPC, and the errors that report it.

import { TikvError } from "../../errors.ts";
import * as capabilities from "../../rpc/capabilities.ts";
import { RpcError } from "../../rpc/grpc_status.ts";
import { type Capability, describeRequirement, supports } from "../../rpc/server_version.ts";
import type { Membership } from "./members.ts";
import { isUnimplemented } from "../errors.ts";

/**
 * The RPCs that are newer than `PD_BASELINE`, by method name. A test lists the baseline RPCs, so a new RPC
 * must be classified.
 */
export const CAPABILITY_BY_RPC: Readonly<Record<string, Capability>> = {
  Delete: capabilities.STORAGE_DELETE,
  BatchScanRegions: capabilities.BATCH_REGION_SCANS,
  QueryRegion: capabilities.BATCH_REGION_LOOKUPS,
  LoadKeyspaceByID: capabilities.KEYSPACE_BY_ID,
  GetGCState: capabilities.GC_STATES,
  GetAllKeyspacesGCStates: capabilities.GC_STATES,
  AdvanceTxnSafePoint: capabilities.GC_STATES,
  AdvanceGCSafePoint: capabilities.GC_STATES,
  SetGCBarrier: capabilities.GC_STATES,
  DeleteGCBarrier: capabilities.GC_STATES,
  SetGlobalGCBarrier: capabilities.GC_STATES,
  DeleteGlobalGCBarrier: capabilities.GC_STATES,
};

/**
 * Replaces the message of an UNIMPLEMENTED status with the PD version that the RPC needs. Other errors are
 * returned unchanged.
 */
export function withRequiredVersion(error: unknown, method: string, membership: Membership): unknown {
  if (!(error instanceof RpcError) || !isUnimplemented(error)) return error;
  const capability = CAPABILITY_BY_RPC[method] ?? capabilities.PD_BASELINE;
  const leader = leaderOf(membership);
  // Omit the actual version if it meets the requirement: in that case a proxy rejected the call, or a
  // development build predates the RPC.
  const actualVersion = supports(leader.version, capability) ? undefined : leader;
  const namedCapability = capability === capabilities.PD_BASELINE
    ? { ...capability, name: "this RPC" }
    : capability;
  const { code, origin, isMaybeExecuted, context } = error;
  return new RpcError(
    "unsupported",
    `PD does not implement ${method}: ${describeRequirement(namedCapability, actualVersion)}`,
    {
      code,
      origin,
      isMaybeExecuted,
      context,
      cause: error,
    },
  );
}

/** Throws `unsupported` if the PD leader would ignore a field that needs the capability. */
export function assertPdSupports(membership: Membership, capability: Capability): void {
  const leader = leaderOf(membership);
  if (!supports(leader.version, capability)) {
    throw new TikvError("unsupported", describeRequirement(capability, leader));
  }
}

function leaderOf({ members }: Membership): { readonly node: string; readonly version: string | undefined } {
  return { node: "the PD leader", version: members.find(({ isLeader }) => isLeader)?.version };
}
