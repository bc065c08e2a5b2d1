// SPDX-License-Identifier: Apache-2.0
// Adds the full client's features to the core layers: the public PD client, GC, change feeds, resource
// control and pipelined transactions.

import { type BackupRegistry, createInternalRegistry } from "../admin/backup_registry.ts";
import { GcBarriers } from "../admin/gc/barriers.ts";
import { createLockScanner, type LockScanner } from "../admin/gc/collect.ts";
import { createSafePointQuery } from "../admin/gc/safe_point_query.ts";
import { splitOnStores } from "../admin/store_split.ts";
import type { TxnLayers } from "../admin/context.ts";
import type { Deadline } from "../async/time/deadline.ts";
import { EMPTY } from "../bytes/concat.ts";
import { type FeedDependencies, feedOperation } from "../changes/feed_dependencies.ts";
import { FeedStreams } from "../changes/feed_streams.ts";
import { probeKey, resolveRegionLocks } from "../changes/region_locks.ts";
import { createScopedGcClient, type PdGcState } from "../pd/api/gc.ts";
import { PdMeta } from "../pd/metadata/meta.ts";
import { createPd, type Pd } from "../pd/client.ts";
import type { PdService } from "../pd/service.ts";
import { createGroupsController } from "../pd/resource_control/resource_groups_controller.ts";
import { withResourceControl } from "../plan/resource_group.ts";
import { createHttp2Transport, type TransportFactory } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { PIPELINE_FACTORY } from "../txn/pipelined/source.ts";
import { assembleCore, type CoreLayers, type CoreOptions, type Throttle } from "./core_layers.ts";
import { createKeyCodec } from "./keys.ts";
import type { DataMode } from "./mode_guard.ts";
import type { Operation } from "../async/operation/operation.ts";
import { TikvError } from "../errors.ts";
import { admittedSession } from "../observe/lifecycle.ts";
import type { Session } from "../plan/dispatch.ts";
import { createRaw } from "../raw/raw.ts";
import { openSnapshot } from "../txn/snapshot/snapshot.ts";

export interface ClientLayers extends CoreLayers {
  /** The public PD client, with the key encoding of the current data mode. */
  readonly pd: () => Pd;
  /** The registry of backups, which range deletions check first. */
  readonly backups: () => BackupRegistry;
  /** The transaction layers with those for GC, created on first use. */
  readonly admin: () => TxnLayers;
  /** The state shared by change feeds, created on first use. */
  readonly feeds: (mode: "raw" | "txn") => FeedDependencies;
  /** Returns the key ranges to which a GC state applies. */
  readonly gcScanner: (state: PdGcState) => LockScanner;
  /** The keyspace prefix of stored transactional keys. */
  readonly txnKeyPrefix: () => Uint8Array;
}

export interface AssembleOptions extends Pick<CoreOptions, "endpoints" | "settings" | "prefetches"> {
  /** The client closes only a transport that it created from a factory. */
  readonly transport: Transport | TransportFactory | undefined;
}

/** Connects to PD and creates all layers. Releases all resources on failure. */
export async function assemble(options: AssembleOptions, deadline: Deadline): Promise<ClientLayers> {
  const { settings, transport = createHttp2Transport } = options;
  const core = await assembleCore(
    { ...options, transport, throttleOf, pipelining: PIPELINE_FACTORY },
    deadline,
  );
  let layers: TxnLayers | undefined;
  const pdClients: Partial<Record<DataMode, Pd>> = {};
  return {
    ...core,
    admin: () => layers ??= withGc(core),
    pd: () => {
      const mode = core.guard.mode === "txn" ? "txn" : "raw";
      return pdClients[mode] ??= createPdClient(core, mode);
    },
    backups: () => createInternalRegistry(core.layersFor("txn").pd.core),
    feeds: createFeedFactory(core),
    txnKeyPrefix: () => createKeyCodec(settings, core.keyspace, "txn").encodeKey(EMPTY),
    gcScanner: (state) => openGcScanner(core, state),
  };
}

function throttleOf(pd: PdService, settings: CoreOptions["settings"]): Throttle | undefined {
  const { resourceControl: ruV2Weights, observe, labels } = settings;
  if (ruV2Weights === false) return undefined;
  const groupControllers = createGroupsController(pd);
  return {
    wrap: (sender) =>
      withResourceControl(sender, groupControllers, {
        observe,
        zone: labels.get("zone"),
        ruV2Weights,
      }),
    close: (reason) => groupControllers.close(reason),
  };
}

function withGc(core: CoreLayers): TxnLayers {
  const layers = core.txn();
  const { closing, background, settings: { environment, observe } } = layers.session;
  const { pd } = core.layersFor("txn");
  const gc = createScopedGcClient(pd.core.conn, pd.keys);
  const hasOwnGc = core.keyspace?.hasOwnGc ?? false;
  const options = { gc, hasOwnGc, closing, background, environment, observe };
  return { ...layers, gc, barriers: new GcBarriers(options), gcSafePoint: createSafePointQuery(options) };
}

function createPdClient(core: CoreLayers, mode: DataMode): Pd {
  const { pd, routing } = core.layersFor(mode);
  return createPd(pd, {
    checkMode: ({ operation }) => assertMode(core, mode, operation),
    splitOnStores: (splitKeys, operation) =>
      splitOnStores({ ...routing, meta: pd.meta, isRawKv: mode === "raw" }, splitKeys, operation),
  });
}

function createFeedFactory(core: CoreLayers): ClientLayers["feeds"] {
  const { transport, clusterId, stores, guard, keyspace, settings, closing } = core;
  const { environment: { clock }, connectionsPerStore: connectionIndex } = settings;
  let streams: FeedStreams | undefined;
  return (mode) => {
    const { session, locks } = core.txn();
    return {
      session: mode === "raw" ? { ...session, onUse: () => guard.use("raw") } : session,
      locks,
      regions: core.layersFor(mode).routing.regions,
      stores,
      streams: streams ??= new FeedStreams({
        transport,
        clock,
        clusterId,
        connectionIndex,
        closeSignal: closing,
      }),
      keys: createKeyCodec(settings, keyspace, mode),
      createOperation: (signal) => feedOperation(session, signal),
      probeKey,
      resolveRegionLocks,
    };
  };
}

function openGcScanner(core: CoreLayers, state: PdGcState): LockScanner {
  const { locks, locksOf } = core.txn();
  const { pd: { core: { conn, features } }, routing } = core.layersFor("txn");
  return createLockScanner({
    hasKeyspace: core.keyspace !== undefined,
    clientDeps: { routing, locks },
    open: (keys) => {
      const keyspaceRouting = core.routingOf(keys, new PdMeta(conn, keys, features));
      return {
        routing: keyspaceRouting,
        locks: locksOf(keyspaceRouting),
        close: () => keyspaceRouting.regions.close(),
      };
    },
  }, state);
}

/**
 * Throws unless keys sent to PD can safely be encoded for `mode`. That is the case if the client is
 * configured for `mode` or has used no other, or if its mode is unknown and the cluster has only raw data.
 */
async function assertMode(core: CoreLayers, mode: DataMode, operation: Operation): Promise<void> {
  const { guard: { exclusiveMode, hasUsedBoth }, settings } = core;
  if (exclusiveMode === mode || settings.apiVersion === "v1ttl") return;
  if (exclusiveMode === undefined && !hasUsedBoth && await hasOnlyRawData(core, operation)) return;
  const cause = hasUsedBoth
    ? "this client has used both"
    : exclusiveMode === undefined
    ? "this client has used neither"
    : "this client.pd was obtained before the first transaction";
  throw new TikvError(
    "misuse",
    `Unknown data mode: ${operation.name} encodes keys differently for raw data and transactions, and ${cause}; ` +
      'connect with "dataMode" set to "raw" or "txn"',
  );
}

async function hasOnlyRawData({ rawSession, txn }: CoreLayers, { deadline }: Operation): Promise<boolean> {
  const options = () => ({ timeoutMs: Math.max(1, deadline.remainingMs()), signal: deadline.signal });
  // These probe reads must not determine the client's data mode.
  const probeSession = <S extends Session>(session: S): S => ({
    ...admittedSession(session),
    onUse: undefined,
  });
  const layers = txn();
  let isTxnRejected = false;
  try {
    const snapshot = await openSnapshot({ ...layers, session: probeSession(layers.session) }, {}, {
      defaults: options(),
      timestamp: (operation) => layers.session.oracle.timestamp(operation),
    });
    if ((await snapshot.scanKeys({}, { limit: 1 }).toArray()).length > 0) return false;
  } catch (error) {
    // The cluster already has raw region boundaries.
    if (TikvError.is(error) && (error.kind === "mixed-mode" || error.kind === "codec")) return true;
    if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
    // Stores with `storage.enable-ttl` serve raw data only. If the cause is a wrong API version instead, the
    // raw scan below throws.
    isTxnRejected = true;
  }
  const rawKeys = await createRaw(probeSession(rawSession()), options()).scanKeys({}, { limit: 1 }).toArray();
  return isTxnRejected || rawKeys.length > 0;
}
