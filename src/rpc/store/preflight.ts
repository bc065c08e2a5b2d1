// SPDX-License-Identifier: Apache-2.0
// Pre-send checks for requests that would crash a store or that it does not support: timestamps ahead of PD,
// TTL queries without TTL support, and capabilities of newer versions (`capabilities.ts`).

import type { Deadline } from "../../async/time/deadline.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { GRPC, type RpcError, unsentError } from "../grpc_status.ts";
import { EMPTY } from "../../bytes/concat.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import type { ResponseOf } from "../commands/table.ts";
import { encodeRegionContext } from "../commands/context.ts";
import type { ChannelRequest } from "./channel.ts";
import { type Capability, describeRequirement, supports } from "../server_version.ts";

/** The timestamp oracle. */
export interface ClusterTime {
  /** The largest timestamp issued to this client; 0 before the first. */
  readonly last: bigint;
  /** Fetches a new timestamp. */
  timestamp(deadline: Deadline): Promise<bigint>;
}

/**
 * Fetches a new timestamp and throws if `ts` is ahead of it. This runs before the request is sent, so an
 * error here never makes a write undetermined.
 *
 * TiKV advances its max_ts to a request's timestamp, and panics if PD has not reached it (`update_max_ts` in
 * `components/concurrency_manager/src/lib.rs` at 8e964719, `action-on-invalid-update`); each retry would
 * crash another store. A write at a future timestamp is invisible and blocks other writers of the key until
 * PD catches up.
 */
export async function assertNotFutureTs(
  oracle: ClusterTime,
  { name, ts, address }: { readonly name: string; readonly ts: bigint; readonly address: string },
  deadline: Deadline,
): Promise<void> {
  const fail = (kind: ErrorKind, reason: string, cause?: unknown): RpcError =>
    unsentError(kind, `Cannot send ${name}: ${reason}`, {
      code: GRPC.INVALID_ARGUMENT,
      cause,
      context: { method: name, address },
    });
  let currentTs: bigint;
  try {
    currentTs = await oracle.timestamp(deadline);
  } catch (cause) {
    const kind = TikvError.is(cause) ? cause.kind : "connection";
    throw fail(kind, "its timestamp could not be validated with PD", cause);
  }
  if (ts <= currentTs) return;
  const aheadMs = physicalMsOf(ts as Timestamp) - physicalMsOf(currentTs as Timestamp);
  const reason =
    `it has a timestamp more than ${aheadMs} ms ahead of the cluster, whose newest is ${currentTs}`;
  throw fail("misuse", `${reason}; such a request crashes TiKV`);
}

type Send = (address: string, request: ChannelRequest) => Promise<unknown>;

/**
 * Checks that a store has TTL enabled before its first RawGetKeyTTL, which crashes a plain API V1 store
 * (`commands/guards.ts`). V1 and V1TTL requests are identical, so a client misconfigured as "v1ttl" otherwise
 * works normally.
 *
 * The check is a RawPut with a TTL, which stores without TTL support reject before any other validation
 * (`raw_put` in TiKV's `src/storage/mod.rs` at 8e964719). It targets the nonexistent region 0, so other
 * stores return a region error and write nothing.
 */
export class TtlChecks {
  readonly #send: Send;
  /** Addresses of the stores known to have TTL enabled. */
  readonly #ttlEnabledStores = new Set<string>();

  constructor(send: Send) {
    this.#send = send;
  }

  /** Rejects if the request's target store has TTL disabled. */
  async assertEnabled(address: string, { command, deadline, forwardedHost }: ChannelRequest): Promise<void> {
    const target = forwardedHost ?? address;
    if (this.#ttlEnabledStores.has(target)) return;
    const response = await this.#send(address, {
      command: COMMANDS.RawPut,
      context: NO_REGION,
      body: COMMANDS.RawPut.encode({ key: Uint8Array.of(0), value: EMPTY, ttl: 1n }),
      deadline,
      priority: 0,
      forwardedHost,
    }) as ResponseOf<"RawPut">;
    if (response.error !== "") throw ttlDisabledError(command.name, target, response.error);
    this.#ttlEnabledStores.add(target);
  }
}

function ttlDisabledError(method: string, address: string, text: string): RpcError {
  const message = `Cannot send ${method}: "apiVersion" is "v1ttl", ` +
    `but the store at ${address} has TTL disabled ("${text}") and would crash; set "storage.enable-ttl" there`;
  return unsentError("unsupported", message, {
    code: GRPC.FAILED_PRECONDITION,
    context: { method, address },
  });
}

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

/** Returns an `unsupported` error if a store involved in the request lacks the capability. */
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
  const outdatedStore = [store, ...replicas.map((peer) => peer.store)]
    .find(({ version }) => !supports(version, capability));
  if (outdatedStore === undefined) return undefined;
  const { id, address, version } = outdatedStore;
  const message = describeRequirement(capability, { node: `store ${id ?? address}`, version });
  return unsentError("unsupported", message, {
    code: GRPC.UNIMPLEMENTED,
    context: { method, address, ...id === undefined ? {} : { storeId: id } },
  });
}

const NO_REGION = encodeRegionContext({
  regionId: 0n,
  confVer: 0n,
  version: 0n,
  peer: { id: 0n, storeId: 0n, role: "voter" },
  apiVersion: 0,
});
