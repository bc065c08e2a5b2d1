// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../gen/compact.ts";
import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { Deadline } from "../async/time/deadline.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import type { Transport } from "../rpc/transport.ts";
import { discover } from "./connection/members.ts";
import { type PdFeatures, PdMeta } from "./metadata/meta.ts";
import type { PdSettings } from "./options.ts";
import type { PdAddresses } from "./connection/address.ts";
import { MetaStorageClient } from "./api/meta_storage_client.ts";
import { PdConnection, requestHeader } from "./connection/connection.ts";
import { ServiceModeCache } from "./microservices/service_mode.ts";
import { MicroserviceClient, RESOURCE_MANAGERS, ROUTERS } from "./microservices/microservice_client.ts";
import { TsoSource } from "./tso/source.ts";
import { SafePointLoader, type SnapshotBound } from "./api/safe_points.ts";
import { Tso } from "./tso/tso.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";

export interface PdCoreOptions {
  readonly endpoints: PdAddresses;
  readonly settings: PdSettings;
  readonly transport: Transport;
  /** Counts in-flight public calls, and rejects new ones during shutdown. */
  readonly running?: InFlightCalls | undefined;
  /** A keyspace to load, along with the service mode, in parallel with member discovery. */
  readonly prefetchKeyspace?: string | undefined;
  /** Runs last on close, and if opening fails. */
  readonly onClose?: (() => Promise<void> | undefined) | undefined;
}

/** The state that all views of one PD client share. */
export interface PdCore {
  readonly settings: PdSettings;
  readonly conn: PdConnection;
  readonly mode: ServiceModeCache;
  /** Returns the keyspace's TSO client, which its views share. */
  getTso(keyspaceId: number): Tso;
  readonly safePoints: SafePointLoader;
  readonly running: InFlightCalls | undefined;
  readonly storage: MetaStorageClient;
  /** The resource manager microservice, if deployed. */
  readonly resourceManagers: MicroserviceClient;
  readonly features: PdFeatures;
  close(): Promise<void>;
}

/** Discovers the PD leader. Everything else is initialized on first use. */
export async function openPdCore(options: PdCoreOptions, deadline: Deadline): Promise<PdCore> {
  const { settings, endpoints, transport } = options;
  const isTls = endpoints.isTls ?? settings.tls !== undefined;
  if (!isTls && settings.tls !== undefined) {
    await options.onClose?.();
    throw new TypeError('Cannot use "tls" with http:// addresses of PD: expected https:// or no scheme');
  }
  const idleDetector = options.running?.idleDetector;
  const conn = new PdConnection({
    ...settings,
    endpoints,
    isTls,
    transport,
    idleDetector,
    environment: idleDetector?.environment ?? settings.environment,
    tracing: settings.tracer?.nested,
  });
  const operation = conn.operation("connect", deadline);
  try {
    deadline.throwIfExpired("connect to PD");
    prefetch(conn, options, deadline);
    conn.members.start(await discover(conn.members, operation, settings));
    // If discovery was retried, the prefetched responses may predate the leader's election.
    if (operation.attempts > 1) conn.prefetched.clear();
  } catch (error) {
    conn.close();
    await options.onClose?.();
    throw withCallerFrames(operation.fail(error));
  }
  idleDetector?.touch();
  const mode = new ServiceModeCache(conn);
  const storage = new MetaStorageClient(conn);
  const resourceManagers = new MicroserviceClient(conn, { mode, storage, kind: RESOURCE_MANAGERS });
  const tsoClients = new Map<number, Tso>();
  const getTso = (keyspaceId: number): Tso => {
    const tso = tsoClients.get(keyspaceId) ?? new Tso(conn, new TsoSource(conn, mode, keyspaceId));
    tsoClients.set(keyspaceId, tso);
    return tso;
  };
  let closing: Promise<void> | undefined;
  return {
    settings,
    conn,
    mode,
    getTso,
    safePoints: new SafePointLoader(conn),
    running: options.running,
    storage,
    features: {
      hasBatchScan: true,
      queryRegionAt: 0,
      routers: new MicroserviceClient(conn, { mode, storage, kind: ROUTERS }),
    },
    resourceManagers,
    close: () =>
      closing ??= (async () => {
        // Reject the TSO waiters before closing the connection that they wait on.
        for (const tso of tsoClients.values()) tso.close();
        conn.close();
        await options.onClose?.();
      })(),
  };
}

/**
 * Prefetches the keyspace and the service mode during member discovery. This needs `expectClusterId`, because
 * `LoadKeyspace` requires the cluster ID (`server/keyspace_service.go` of PD at a186e0cc). The HTTP API needs
 * no ID, but it also returns keyspaces whose regions are not split yet, which the gRPC API hides.
 */
function prefetch(conn: PdConnection, options: PdCoreOptions, deadline: Deadline): void {
  const { prefetchKeyspace: name, endpoints, settings: { expectClusterId, pdTimeoutMs } } = options;
  if (name === undefined || expectClusterId === undefined) return;
  const target = { seeds: endpoints.addresses, deadline: deadline.within(pdTimeoutMs) };
  conn.prefetched.send(compact.PD_GetClusterInfo, {}, target);
  conn.prefetched.send(
    compact.Keyspace_LoadKeyspace,
    { header: requestHeader(expectClusterId), name },
    target,
  );
}

/**
 * The internal PD client, for one key encoding. Its calls run within the caller's operation, without the
 * option checks, spans and shutdown tracking of the public `Pd`.
 */
export class PdService {
  readonly core: PdCore;
  readonly keys: ApiKeyCodec;
  readonly meta: PdMeta;
  readonly tso: Tso;

  constructor(core: PdCore, keys: ApiKeyCodec) {
    this.core = core;
    this.keys = keys;
    this.meta = new PdMeta(core.conn, keys, core.features);
    this.tso = core.getTso(keys.keyspaceId);
  }

  get clusterId(): bigint {
    return this.core.conn.members.current.clusterId;
  }

  /** The oldest timestamp at which snapshots of the keyspace may read. */
  txnSafePoint(operation: Operation): Promise<SnapshotBound> {
    return this.core.safePoints.txnSafePoint(this.keys.keyspaceId, {
      deadline: operation.deadline,
      operation,
    });
  }
}
