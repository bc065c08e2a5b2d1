// SPDX-License-Identifier: Apache-2.0
// Wires the layers that every client has. `layers.ts` adds the others, so that a bundle with only
// `connectTxn()` omits them.

import type { Deadline } from "../async/time/deadline.ts";
import { afterPendingIo } from "../async/time/pending_io.ts";
import { Operation } from "../async/operation/operation.ts";
import { runDetached } from "../async/context.ts";
import { CallLimit } from "../async/operation/call_limit.ts";
import { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import { Canceler } from "../async/sync/canceler.ts";
import { SharedTimers } from "../async/time/shared_timers.ts";
import { BurstLimiter } from "../async/time/burst_limiter.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import { loadEnabledKeyspace } from "../pd/api/keyspaces.ts";
import type { SharedGcStateSupport } from "../pd/api/safe_points.ts";
import type { PdMeta } from "../pd/metadata/meta.ts";
import { parsePdAddresses } from "../pd/connection/address.ts";
import { openPdCore, type PdCore, PdService } from "../pd/service.ts";
import { createPdRunner } from "../pd/runner.ts";
import type { RequestSender, Routing, Session } from "../plan/dispatch.ts";
import type { StoreTargets } from "../plan/plan.ts";
import { withDefaultResourceGroup } from "../plan/resource_group.ts";
import { createStoreTargets } from "../plan/store_targets.ts";
import { RegionCache } from "../region/cache/regions.ts";
import { startRefresh } from "../region/cache/refresher.ts";
import { RegionLoader, type SharedRegions } from "../region/cache/loader.ts";
import { RegionSender } from "../region/send.ts";
import { type SharedStores, StoreCache } from "../region/cache/stores.ts";
import { type ApiCodec, type ApiCodecSelector, createApiCodec } from "../rpc/commands/keyspace_codec.ts";
import { openTransport } from "../rpc/http2/settings_transport.ts";
import { HEALTH_FEEDBACK } from "../rpc/capabilities.ts";
import { supports } from "../rpc/server_version.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { Admission } from "../rpc/admission/admission.ts";
import { noopObserver } from "../observe/events.ts";
import { createOverloadWarning } from "../observe/overload_warning.ts";
import { StoreClient } from "../rpc/store/client.ts";
import type { Liveness } from "../rpc/store/probe.ts";
import type { TransportFactory } from "../rpc/http2/transport.ts";
import type { CachingTransport } from "../rpc/metadata_cache.ts";
import type { Transport } from "../rpc/transport.ts";
import type { SharedServiceMode } from "../pd/microservices/service_mode.ts";
import type { Settings } from "../config/settings.ts";
import type { PipelineFactory } from "../txn/pipelined/source.ts";
import type { SharedSafePoint } from "../txn/snapshot/safe_point.ts";
import { createKeyCodec, type KeyspaceIdentity, storeCodecSelector } from "./keys.ts";
import { type DataMode, ModeGuard } from "./mode_guard.ts";
import { Shutdown } from "./shutdown.ts";
import type { TxnCoreLayers } from "../admin/context.ts";
import { createTxnLayers, type SafeTsStores } from "./txn_layers.ts";

export interface CoreLayers {
  readonly settings: Settings;
  /** Aborted when the client closes. */
  readonly closing: AbortSignal;
  /** Returns a session for raw data. The raw layers are created on first use. */
  readonly rawSession: () => Session;
  /**
   * A session for mode-independent calls, such as health checks. It uses the key encoding of the current data
   * mode.
   */
  readonly anySession: () => Session;
  readonly clusterId: bigint;
  /** The region cache of the mode in use. */
  readonly regions: () => RegionCache;
  readonly storeTargets: StoreTargets;
  /** The transaction layers, created on first use. */
  readonly txn: () => TxnCoreLayers;
  readonly keyspace: KeyspaceIdentity | undefined;
  readonly guard: ModeGuard;
  readonly transport: Transport;
  readonly stores: StoreCache;
  readonly layersFor: (mode: DataMode) => ModeLayers;
  /** Creates a region cache and a sender for keys outside the client's keyspace. */
  readonly routingOf: (keys: ApiKeyCodec, meta: PdMeta) => ModeLayers["routing"];
  /** Checks the liveness of the store at an address. */
  readonly probe: (address: string, deadline: Deadline) => Promise<Liveness>;
  readonly running: InFlightCalls;
  /** Drains and closes the client; see {@linkcode Shutdown}. */
  close(timeoutMs?: number): Promise<void>;
}

/** Limits requests by resource group. */
export interface Throttle {
  wrap(sender: RequestSender): RequestSender;
  close(reason: unknown): void;
}

export interface CoreOptions {
  readonly endpoints: readonly string[];
  readonly settings: Settings;
  /** The client closes only a transport that it created from a factory. */
  readonly transport: Transport | TransportFactory;
  readonly throttleOf?: (pd: PdService, settings: Settings) => Throttle | undefined;
  readonly pipelining?: PipelineFactory | undefined;
  /** Whether to prefetch metadata, which saves round trips on the first call. */
  readonly prefetches?: boolean | undefined;
}

/** Connects to PD and creates the core layers. Releases all resources on failure. */
export async function assembleCore(options: CoreOptions, deadline: Deadline): Promise<CoreLayers> {
  const { settings, prefetches } = options;
  const endpoints = parsePdAddresses(options.endpoints);
  const isTls = endpoints.isTls ?? settings.tls !== undefined;
  const { transport, idleDetector, close } = await openTransport(settings, isTls, options.transport);
  const { observe, environment: { clock } } = settings;
  const warn = createOverloadWarning(clock, observe);
  const limiter = new BurstLimiter(clock);
  const calls = new CallLimit({
    clock,
    maxPendingCalls: settings.maxPendingCalls,
    onRejected: (error) => {
      observe({ type: "call-rejected" });
      warn(error);
    },
  });
  const running = new InFlightCalls(idleDetector, calls);
  const observer = observe === noopObserver ? undefined : observe;
  const prefetchKeyspace = prefetches ? settings.keyspace : undefined;
  const pdOptions = { endpoints, running, settings, transport, prefetchKeyspace, onClose: close };
  const pd = await openPdCore(pdOptions, deadline);
  const distanceMs = (): number => pd.conn.channel.lowestLatencyMs ?? 0;
  const pdLatencyMs = (): number => pd.conn.channel.timestampLatency.ms(clock.now());
  const admission = new Admission({ clock, observer, calls, onRejected: warn, distanceMs, pdLatencyMs });
  try {
    const shared = getSharedMetadata(transport, pd);
    pd.mode.share(shared);
    pd.safePoints.shared = shared;
    // Prefetch the service mode, which the keyspace's first timestamp needs.
    if (prefetchKeyspace !== undefined) pd.mode.refreshIfStale(0);
    const keyspace = await lookUpKeyspace(settings, pd, deadline);
    const ownsTransport = transport !== options.transport;
    return createCoreLayers(pd, {
      ...options,
      running,
      limiter,
      admission,
      transport,
      ownsTransport,
      keyspace,
    });
  } catch (error) {
    await pd.close();
    throw error;
  }
}

type SharedMetadata =
  & SharedServiceMode
  & SharedGcStateSupport
  & SharedStores
  & SharedRegions
  & SharedSafePoint;

/**
 * Returns the metadata cache entry that all clients of the transport share for this cluster. `scope` selects
 * a separate entry per key encoding.
 */
function getSharedMetadata(
  { metadataCache }: CachingTransport,
  { conn, settings }: PdCore,
  scope = "",
): SharedMetadata {
  // Clusters restored from one disk image have the same ID and URLs, so the cache key includes `addressMap`.
  // A `resolveAddress` callback cannot be part of the key, so it disables sharing.
  if (metadataCache === undefined || settings.resolveAddress !== undefined) return {};
  const { clusterId, leader } = conn.members.current;
  return metadataCache.get<SharedMetadata>(
    `${clusterId} ${leader.url} ${[...settings.addressMap]} ${scope}`,
    settings.environment.clock,
  );
}

async function lookUpKeyspace(
  settings: Settings,
  core: PdCore,
  deadline: Deadline,
): Promise<KeyspaceIdentity | undefined> {
  const { keyspace: name } = settings;
  if (name === undefined) return undefined;
  deadline.throwIfExpired("look up the keyspace");
  const options = { timeoutMs: deadline.remainingMs(), signal: deadline.signal };
  return await createPdRunner(core, { isInternal: true })(
    "pd.keyspaces.getEnabled",
    options,
    (call) => loadEnabledKeyspace(core.conn, name, call),
  );
}

/** The layers that exist once per data mode. */
export interface ModeLayers {
  readonly pd: PdService;
  readonly routing: Routing & { readonly regions: RegionCache };
}

/** The store-level layers, shared by both data modes. */
interface StoreLayers {
  readonly client: StoreClient;
  readonly stores: StoreCache;
  readonly targets: StoreTargets;
}

/** The options of a client once its transport is open and its keyspace is loaded. */
interface ConnectedOptions extends CoreOptions {
  readonly transport: CachingTransport;
  readonly ownsTransport: boolean;
  readonly running: InFlightCalls;
  readonly limiter: BurstLimiter;
  readonly admission: Admission;
  readonly keyspace: KeyspaceIdentity | undefined;
}

function createStoreLayers(
  { settings, transport, ownsTransport, admission, running: { idleDetector } }: ConnectedOptions,
  { pd, apiOf }: { readonly pd: PdService; readonly apiOf: ApiCodecSelector },
): StoreLayers {
  const { environment, observe } = settings;
  const { meta } = pd;
  const client = new StoreClient({
    admission,
    idleDetector,
    transport,
    // `close()` cancels unary calls by closing the transport.
    startsUnary: ownsTransport && transport.isShortLived,
    environment,
    settings,
    observer: observe,
    dials: settings.dials,
    interceptors: settings.interceptors,
    time: pd.tso,
    // `stores` is assigned below, before any response can arrive.
    onHealthFeedback: (_, { storeId, slowScore }) => stores.onSlowScore(storeId, slowScore),
  });
  const targets = createStoreTargets({
    client,
    apiOf,
    clusterId: pd.clusterId,
    attemptTimeoutMs: settings.longAttemptTimeoutMs,
    stores: ({ deadline }) => meta.stores({ deadline }),
  });
  const stores: StoreCache = new StoreCache({
    meta,
    environment: idleDetector?.environment ?? environment,
    settings,
    observe,
    // A store has failed or moved, so clear the shared metadata that new clients would start with.
    probe: (address, probeDeadline, timeoutMs) => {
      transport.metadataCache?.clear();
      return client.probe(address, probeDeadline, timeoutMs);
    },
    closeAddress: (address) => {
      transport.metadataCache?.clear();
      client.closeAddress(address);
    },
    loadScore: async (store, deadline) => {
      if (!supports(store.version, HEALTH_FEEDBACK)) return 1;
      const operation = new Operation("stores.slowness", { deadline, environment, observer: observe });
      const request = { command: COMMANDS.GetHealthFeedback, body: {} };
      return (await targets.send(store, request, operation)).healthFeedback?.slowScore ?? 1;
    },
  });
  admission.knownStores = stores;
  return { client, stores, targets };
}

/** Adapts the store layers for `GetStoreSafeTS` queries. */
function createSafeTsStores({ meta }: PdService, targets: StoreTargets): SafeTsStores {
  return {
    stores: async ({ deadline }) => {
      const allStores = await meta.stores({ deadline });
      return allStores.filter(({ state, address }) => state !== "tombstone" && address !== "");
    },
    load: async (store, operation) => {
      const request = { command: COMMANDS.GetStoreSafeTS, body: {} };
      return (await targets.send(store, request, operation)).safeTs;
    },
  };
}

function createCoreLayers(core: PdCore, options: ConnectedOptions): CoreLayers {
  const { settings, running, limiter, admission, transport, keyspace, prefetches, throttleOf } = options;
  const { environment, observe } = settings;
  const keys = createKeyCodec(settings, keyspace, "raw");
  const api = createApiCodec(keys, keyspace?.name);
  const pd = new PdService(core, keys);
  const throttle = throttleOf?.(pd, settings);
  const { idleDetector } = running;
  const { clusterId } = pd;
  const guard = new ModeGuard(settings.dataMode, keyspace !== undefined);
  const { client, stores, targets: storeTargets } = createStoreLayers(options, {
    pd,
    apiOf: storeCodecSelector(api, keyspace, guard),
  });

  const closing = new Canceler(() => new TikvError("closed", "The client was closed"));
  const sessionBase = { settings, closing: closing.signal, running, limiter, callQueue: admission.callQueue };

  const sharedByKeyspace = () => getSharedMetadata(transport, core, `${settings.apiVersion} ${keyspace?.id}`);
  let needsPrefetch = prefetches;
  const useMode = (mode: DataMode): void => {
    guard.use(mode);
    if (!needsPrefetch) return;
    needsPrefetch = false;
    runDetached(() => {
      stores.prefetch(getSharedMetadata(transport, core));
      // Prefetch regions only for transactions, where the load overlaps with the wait for a start timestamp.
      // A raw call looks up its region immediately.
      if (mode !== "txn") return;
      txn?.routing.regions.prefetch(closing.signal, sharedByKeyspace());
    });
  };

  // A store's only responses may have waited in its queue, and PD may be further away than the store.
  const roundTripMs = (address: string): number =>
    Math.min(client.lowestLatencyMs(address) ?? 0, core.conn.channel.lowestLatencyMs ?? 0);

  // Each data mode has its own region cache and sender, because the modes encode region boundaries differently.
  const routingOf = (api: ApiCodec, meta: PdMeta): ModeLayers["routing"] => {
    const loader = new RegionLoader({ meta, stores, environment, settings, observe });
    const { regionCacheBytes, regionsRefreshMs } = settings;
    // The TTL must outlast the refresh interval, or regions would expire between refreshes.
    const regionCacheTtlMs = Math.max(settings.regionCacheTtlMs, 2 * regionsRefreshMs);
    const cacheSettings = { regionCacheBytes, regionCacheTtlMs };
    const regions = new RegionCache({
      loader,
      environment: idleDetector?.environment ?? environment,
      settings: cacheSettings,
      observe,
    });
    const regionSender = new RegionSender({
      client,
      admission: settings.admissionControl ? admission : undefined,
      regions,
      stores,
      loader,
      api,
      timers: new SharedTimers(settings.environment.clock),
      roundTripMs,
      settings,
      clusterId,
    });
    const { resourceGroup } = settings;
    const throttledSender = throttle?.wrap(regionSender) ?? regionSender;
    const sender = resourceGroup === undefined
      ? throttledSender
      : withDefaultResourceGroup(throttledSender, resourceGroup);
    return {
      regions,
      sender,
      concurrency: settings.regionConcurrency,
      reserve: settings.admissionControl
        ? ({ leader }, operation, withinMs) => admission.reserve(leader.store.address, operation, withinMs)
        : undefined,
    };
  };

  let raw: ModeLayers | undefined;
  let txn: ModeLayers & { readonly layers: TxnCoreLayers } | undefined;
  const openTxn = (): NonNullable<typeof txn> => {
    const txnKeys = createKeyCodec(settings, keyspace, "txn");
    const txnApi = createApiCodec(txnKeys, keyspace?.name);
    const txnPd = new PdService(core, txnKeys);
    const routing = routingOf(txnApi, txnPd.meta);
    const layers = createTxnLayers({
      ...sessionBase,
      pd: txnPd,
      routing,
      stores: createSafeTsStores(pd, storeTargets),
      targets: storeTargets,
      onUse: () => useMode("txn"),
      shared: sharedByKeyspace(),
      pipelining: options.pipelining,
      admission: settings.admissionControl ? admission : undefined,
    });
    return { layers, routing, pd: txnPd };
  };
  const layersFor = (mode: DataMode | undefined): ModeLayers =>
    mode === "txn" ? txn ??= openTxn() : raw ??= { pd, routing: routingOf(api, pd.meta) };

  // Disable idle suspension, which would stop the timers of the region refresh and the GC schedule.
  if (settings.regionsRefreshMs > 0 || settings.gcSchedule !== undefined) idleDetector?.hold();
  if (settings.regionsRefreshMs > 0) {
    const { regionsRefreshMs: intervalMs } = settings;
    const caches = () => [raw, txn].flatMap((modeLayers) => modeLayers?.routing.regions ?? []);
    startRefresh({ environment, observe, intervalMs, closing: closing.signal, caches });
  }

  const shutdown = new Shutdown({
    clock: settings.environment.clock,
    running,
    end: async (deadline) => {
      // The response to a write may be in the socket buffer.
      if (running.size > 0 && client.stats().some(({ inFlight }) => inFlight > 0)) {
        await new Promise<void>((resolve) => afterPendingIo(deadline.clock, resolve));
      }
      // Close from the top down: waiters, background work, then the layers below. PD goes last, because it
      // also closes the client's transport.
      closing.abort();
      throttle?.close(closing.reason);
      await txn?.layers.finish(deadline);
      client.close();
      raw?.routing.regions.close();
      txn?.routing.regions.close();
      await stores.close();
      await core.close();
    },
  });
  return {
    settings,
    closing: closing.signal,
    rawSession: () => ({ routing: layersFor("raw").routing, ...sessionBase, onUse: () => useMode("raw") }),
    anySession: () => ({ routing: layersFor(guard.mode).routing, ...sessionBase }),
    clusterId,
    regions: () => layersFor(guard.mode).routing.regions,
    probe: (address, probeDeadline) => client.probe(address, probeDeadline),
    txn: () => (txn ??= openTxn()).layers,
    storeTargets,
    keyspace,
    guard,
    transport,
    stores,
    layersFor,
    routingOf: (keyCodec, meta) => routingOf(createApiCodec(keyCodec), meta),
    running,
    close: (timeoutMs = settings.closeTimeoutMs) => shutdown.close(timeoutMs),
  };
}
