// SPDX-License-Identifier: Apache-2.0
// Puts the layers of a client together, each on those below.

import { loadModule } from "../async/clock.ts";
import type { Deadline } from "../async/deadline.ts";
import { Operation } from "../async/operation.ts";
import { outside } from "../async/outside.ts";
import { Running } from "../async/running.ts";
import { Turnstile } from "../async/turnstile.ts";
import { EMPTY } from "../bytes/concat.ts";
import { v1Codec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import type { PdGcState } from "../pd/gc_calls.ts";
import { PdMeta } from "../pd/meta.ts";
import { parsePdAddresses } from "../pd/pd_address.ts";
import { createPd, type Pd } from "../pd/pd_client.ts";
import { openPdCore, type PdCore } from "../pd/pd_core.ts";
import { PdService } from "../pd/pd_service.ts";
import type { ResourceBudgets } from "../pd/resource_control/resource_budgets.ts";
import type { Routing } from "../plan/dispatch.ts";
import type { StoreTargets } from "../plan/plan.ts";
import { budgetedSender, namedSender } from "../plan/resource_group.ts";
import type { Session } from "../plan/session.ts";
import { createStoreTargets } from "../plan/store_targets.ts";
import { RegionCache } from "../region/cache/regions.ts";
import { startRefresh } from "../region/cache/refresher.ts";
import { RegionLoader } from "../region/cache/loader.ts";
import { RegionSender } from "../region/send.ts";
import { StoreCache } from "../region/cache/stores.ts";
import { type ApiCodec, type ApiOf, createApiCodec } from "../rpc/commands/keyspace_codec.ts";
import { openTransport } from "../rpc/http2/settings_transport.ts";
import { COMMANDS } from "../rpc/commands/table.ts";
import { StoreClient } from "../rpc/store/client.ts";
import type { Liveness } from "../rpc/store/probe.ts";
import type { TransportMaker } from "../rpc/http2/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import type { Settings } from "../config/settings.ts";
import type { FeedParts } from "../changes/feed_parts.ts";
import type { GcSpace } from "../admin/gc/collect.ts";
import { gcSpaceOf } from "../admin/gc/spaces.ts";
import { keysOf, type Keyspace, storeApis } from "./keys.ts";
import { assertMode, type ModeSources } from "./mode_check.ts";
import { type DataMode, ModeGuard } from "./mode_guard.ts";
import { Shutdown } from "./shutdown.ts";
import { splitOnStores } from "../admin/store_split.ts";
import { createTxnLayers, type SafeTsStores, type TxnLayers } from "../admin/txn_layers.ts";

/** What a client is made of. */
export interface ClientParts {
  /** For raw data. */
  readonly session: Session;
  /** For what is of neither kind, such as the health, with the keys of the one that is used. */
  readonly anySession: () => Session;
  /** With the keys of the kind of data that is used. */
  readonly pd: () => Pd;
  readonly clusterId: bigint;
  /** The cache of the regions of the kind of data that is used. */
  readonly regions: () => RegionCache;
  readonly storeTargets: StoreTargets;
  /** What transactions are built on, made when the first one begins. */
  readonly txn: () => TxnLayers;
  /** What change feeds share; most clients have none. */
  readonly feeds: (mode: "raw" | "txn") => Promise<FeedParts>;
  /** Where transactions can be that a state of garbage collection holds for. */
  readonly gcSpace: (state: PdGcState) => GcSpace;
  /** What stands in front of every key of transactions where they are stored: that of the keyspace. */
  readonly txnKeyPrefix: () => Uint8Array;
  /** Asks the server at an address whether it is alive. */
  readonly probe: (address: string, deadline: Deadline) => Promise<Liveness>;
  /** The calls that are under way. */
  readonly running: Running;
  /** Lets what runs finish, and ends all of it, within the time: see {@linkcode Shutdown}. */
  close(timeoutMs?: number): Promise<void>;
}

/** What a client is made with. */
export interface AssembleOptions {
  readonly endpoints: readonly string[];
  readonly settings: Settings;
  /** The client closes only what it makes. */
  readonly transport: Transport | TransportMaker | undefined;
  /** Loads metadata before it is needed, to save the first call round trips. */
  readonly prefetches?: boolean | undefined;
}

/** Connects to PD and makes the layers of a client. What fails leaves nothing behind. */
export async function assemble(options: AssembleOptions, deadline: Deadline): Promise<ClientParts> {
  const { settings, prefetches = false } = options;
  const endpoints = parsePdAddresses(options.endpoints);
  const isTls = endpoints.isTls ?? settings.tls !== undefined;
  const { transport, close } = await openTransport(settings, isTls, options.transport);
  const running = new Running();
  const prefetchKeyspace = prefetches ? settings.keyspace : undefined;
  const parts = { endpoints, running, settings, transport, prefetchKeyspace, onClose: close };
  const pd = await openPdCore(parts, deadline);
  try {
    // The first timestamp of a keyspace needs it.
    if (prefetchKeyspace !== undefined) pd.mode.keepFresh(0);
    const keyspace = await lookUpKeyspace(settings, pd, deadline);
    return layersOf(settings, { pd, running, transport, keyspace, prefetches });
  } catch (error) {
    await pd.close();
    throw error;
  }
}

async function lookUpKeyspace(
  settings: Settings,
  core: PdCore,
  deadline: Deadline,
): Promise<Keyspace | undefined> {
  if (settings.keyspace === undefined) return undefined;
  deadline.throwIfOver("look up the keyspace");
  const options = { timeoutMs: deadline.remainingMs(), signal: deadline.signal };
  return await createPd(new PdService(core, v1Codec("raw"))).keyspaces.getEnabled(settings.keyspace, options);
}

/** What differs between raw data and transactions. */
interface OfMode {
  readonly pd: Pd;
  readonly routing: Routing & { readonly regions: RegionCache };
}

/** How stores are reached. */
interface StoreLayers {
  /** Sends requests to them. */
  readonly client: StoreClient;
  /** What is known of each. */
  readonly stores: StoreCache;
  /** Asks each as a whole. */
  readonly targets: StoreTargets;
}

/** What the layers of a client are made of. */
interface Foundation {
  readonly settings: Settings;
  /** With the keys of raw data. */
  readonly pd: PdService;
  readonly transport: Transport;
  /** Of resource groups, where the client keeps to them. */
  readonly budgets: ResourceBudgets | undefined;
}

function storeLayersOf(
  { settings, pd, transport }: Foundation,
  apiOf: ApiOf,
): StoreLayers {
  const { environment, observe } = settings;
  const { meta } = pd;
  const client = new StoreClient({
    transport,
    environment,
    settings,
    observer: observe,
    dials: settings.dials,
    interceptors: settings.interceptors,
    time: pd.tso,
    // Answers come later than `stores`, which is made of the client.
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
    environment,
    settings,
    observe,
    probe: (address, until) => client.probe(address, until),
    closeAddress: (address) => client.closeAddress(address),
    askSlowness: async (store, deadline) => {
      const operation = new Operation("stores.slowness", { deadline, environment, observer: observe });
      const question = { command: COMMANDS.GetHealthFeedback, body: {} };
      return (await targets.send(store, question, operation)).healthFeedback?.slowScore ?? 1;
    },
  });
  return { client, stores, targets };
}

/** The way to the regions of one kind of data: their borders look different to each. */
function routingOf(
  { settings, budgets, pd: { clusterId } }: Foundation,
  { client, stores }: StoreLayers,
  { api, meta }: { readonly api: ApiCodec; readonly meta: PdMeta },
): OfMode["routing"] {
  const { environment, observe } = settings;
  const loader = new RegionLoader({ meta, stores, environment, settings, observe });
  const { regionCacheBytes, regionsRefreshMs } = settings;
  // What is read anew at an interval must live until then.
  const regionCacheTtlMs = Math.max(settings.regionCacheTtlMs, 2 * regionsRefreshMs);
  const cacheSettings = { regionCacheBytes, regionCacheTtlMs };
  const regions = new RegionCache({ loader, environment, settings: cacheSettings, observe });
  const ofRegions = new RegionSender({ client, regions, stores, loader, api, settings, clusterId });
  const { resourceGroup } = settings;
  const { resourceControl: version2 } = settings;
  const budgeted = budgets === undefined || version2 === false
    ? ofRegions
    : budgetedSender(ofRegions, budgets, {
      observe,
      zone: settings.labels.get("zone"),
      version2,
    });
  const sender = resourceGroup === undefined ? budgeted : namedSender(budgeted, resourceGroup);
  return { regions, sender, concurrency: settings.maxConcurrentParts };
}

/** How transactions ask stores up to which timestamp they have everything. */
function safeTsStoresOf({ pd: { meta } }: Foundation, { targets }: StoreLayers): SafeTsStores {
  return {
    stores: async ({ deadline }) => {
      const all = await meta.stores({ deadline });
      return all.filter(({ state, address }) => state !== "tombstone" && address !== "");
    },
    ask: async (store, operation) => {
      const question = { command: COMMANDS.GetStoreSafeTS, body: {} };
      return (await targets.send(store, question, operation)).safeTs;
    },
  };
}

function layersOf(
  settings: Settings,
  { pd: core, running, transport, keyspace, prefetches }: {
    readonly pd: PdCore;
    readonly running: Running;
    readonly transport: Transport;
    readonly keyspace: Keyspace | undefined;
    readonly prefetches: boolean;
  },
): ClientParts {
  const keys = keysOf(settings, keyspace, "raw");
  const api = createApiCodec(keys, keyspace?.name);
  const pd = new PdService(core, keys);
  const budgets = settings.resourceControl ? pd.createBudgets() : undefined;
  const foundation: Foundation = { settings, pd, transport, budgets };
  const guard = new ModeGuard(settings.mode, keyspace !== undefined);
  const ofStores = storeLayersOf(foundation, storeApis(api, keyspace, guard));
  const { client, stores, targets: storeTargets } = ofStores;

  const closing = new AbortController();
  const turnstile = new Turnstile(settings.environment.clock);
  const common = { settings, closing: closing.signal, running, turnstile };

  let isCold = prefetches;
  const use = (mode: DataMode): void => {
    guard.use(mode);
    if (!isCold) return;
    isCold = false;
    outside(() => {
      stores.prefetch();
      // A raw call looks up its region at once, but a transaction has no key until its timestamp has arrived.
      if (mode === "txn") txn?.routing.regions.prefetch(closing.signal);
    });
  };

  const pdOf = (mode: DataMode, service: PdService, routing: OfMode["routing"]): Pd => {
    const sources = (): ModeSources => ({ guard, raw: session, txn: () => (txn ??= openTxn()).layers });
    return createPd(service, {
      checkMode: ({ operation }) => assertMode(sources(), mode, operation),
      splitOnStores: (at, operation) =>
        splitOnStores({ ...routing, meta: service.meta, isRawKv: mode === "raw" }, at, operation),
    });
  };
  const rawRouting = routingOf(foundation, ofStores, { api, meta: pd.meta });
  const ofRaw: OfMode = { pd: pdOf("raw", pd, rawRouting), routing: rawRouting };
  const session: Session = { routing: ofRaw.routing, ...common, onUse: () => use("raw") };

  let txn: OfMode & { readonly layers: TxnLayers } | undefined;
  const openTxn = (): NonNullable<typeof txn> => {
    const txnKeys = keysOf(settings, keyspace, "txn");
    const txnApi = createApiCodec(txnKeys, keyspace?.name);
    const txnPd = new PdService(core, txnKeys);
    const routing = routingOf(foundation, ofStores, { api: txnApi, meta: txnPd.meta });
    const layers = createTxnLayers({
      ...common,
      pd: txnPd,
      hasOwnGc: keyspace?.hasOwnGc ?? false,
      routing,
      stores: safeTsStoresOf(foundation, ofStores),
      targets: storeTargets,
      onUse: () => use("txn"),
    });
    return { layers, routing, pd: pdOf("txn", txnPd, routing) };
  };
  const openStreams = async (): Promise<FeedParts["streams"]> => {
    const { FeedStreams } = await loadModule(
      settings.environment.clock,
      import("../changes/feed_streams.ts"),
    );
    const { environment: { clock }, connectionsPerStore: lane } = settings;
    const { clusterId } = pd;
    return new FeedStreams({ transport, clock, clusterId, lane, closing: closing.signal });
  };
  let streams: ReturnType<typeof openStreams> | undefined;
  const openFeeds = async (mode: "raw" | "txn"): Promise<FeedParts> => {
    const { layers: { session: ofTxn, locks }, routing } = txn ??= openTxn();
    const isRaw = mode === "raw";
    const session = isRaw ? { ...ofTxn, onUse: () => guard.use("raw") } : ofTxn;
    const { regions } = isRaw ? ofRaw.routing : routing;
    return {
      session,
      locks,
      regions,
      stores,
      streams: await (streams ??= openStreams()),
      keys: keysOf(settings, keyspace, mode),
    };
  };
  const ofMode = (): OfMode => guard.mode === "txn" ? txn ??= openTxn() : ofRaw;

  if (settings.regionsRefreshMs > 0) {
    const { environment, observe, regionsRefreshMs: intervalMs } = settings;
    const caches = () => [ofRaw, txn].flatMap((one) => one?.routing.regions ?? []);
    startRefresh({ environment, observe, intervalMs, closing: closing.signal, caches });
  }

  const shutdown = new Shutdown({
    clock: settings.environment.clock,
    running,
    end: async (deadline) => {
      // From the top: first those who wait, then what works in the background, then what both
      // are built on. PD goes last, and takes the client's own transport along.
      closing.abort(new TikvError("closed", "The client was closed"));
      budgets?.close(closing.signal.reason);
      await txn?.layers.finish(deadline);
      client.close();
      ofRaw.routing.regions.close();
      txn?.routing.regions.close();
      await stores.close();
      await core.close();
    },
  });
  return {
    session,
    anySession: () => ({ routing: ofMode().routing, ...common }),
    pd: () => ofMode().pd,
    clusterId: pd.clusterId,
    regions: () => ofMode().routing.regions,
    probe: (address, until) => client.probe(address, until),
    txn: () => (txn ??= openTxn()).layers,
    feeds: openFeeds,
    txnKeyPrefix: () => keysOf(settings, keyspace, "txn").encodeKey(EMPTY),
    storeTargets,
    gcSpace: (state) => {
      const { layers, routing } = txn ??= openTxn();
      return gcSpaceOf({
        hasKeyspace: keyspace !== undefined,
        own: { routing, locks: layers.locks },
        open: (ofSpace) => {
          const spaceApi = createApiCodec(ofSpace);
          const to = routingOf(foundation, ofStores, {
            api: spaceApi,
            meta: new PdMeta(core.link, ofSpace, core.support),
          });
          return { routing: to, locks: layers.locksOf(to), close: () => to.regions.close() };
        },
      }, state);
    },
    running,
    close: (timeoutMs = settings.closeTimeoutMs) => shutdown.close(timeoutMs),
  };
}
