// SPDX-License-Identifier: Apache-2.0
// Rejects requests that a store is too old for; see `capabilities.ts`.

import { GRPC, RpcError } from "../grpc_status.ts";
import { type Capability, requirement, supports } from "../server_version.ts";

/** A store and the TiKV version that PD reports for it. */
export interface VersionedStore {
  readonly address: string;
  readonly id?: bigint | undefined;
  readonly version?: string | undefined;
}

export interface Replicas {
  readonly peers: readonly { readonly store: VersionedStore }[];
}

/** Whether every replica has the capability, so that a request may follow the leader to any of them. */
export function allSupport({ peers }: Replicas, capability: Capability): boolean {
  return peers.every(({ store }) => supports(store.version, capability));
}

/** Returns the error for a request that one of the stores involved is too old for. */
export function versionError(
  method: string,
  capability: Capability,
  { store, region, isForwarded }: {
    readonly store: VersionedStore;
    readonly region: Replicas | undefined;
    readonly isForwarded: boolean;
  },
): RpcError | undefined {
  const replicas = capability.scope === "replicas" || isForwarded ? region?.peers ?? [] : [];
  const old = [store, ...replicas.map((peer) => peer.store)]
    .find(({ version }) => !supports(version, capability));
  if (old === undefined) return undefined;
  const { id, address, version } = old;
  const message = requirement(capability, { node: `store ${id ?? address}`, version });
  return new RpcError("unsupported", message, {
    code: GRPC.UNIMPLEMENTED,
    origin: "caller",
    isMaybeExecuted: false,
    context: { method, address, ...id === undefined ? {} : { storeId: id } },
  });
}
