// SPDX-License-Identifier: Apache-2.0
// The real region cache, store cache and region sender, wired to a scripted PD and scripted stores.

import { create, fromBinary } from "@bufbuild/protobuf";
import { type Error as RegionError, ErrorSchema } from "../../gen/errorpb_pb.ts";
import { type Context, ContextSchema } from "../../gen/kvrpcpb_pb.ts";
import { type Region as WireRegion, RegionSchema } from "../../gen/metapb_pb.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import type { Tracing } from "../../src/async/operation/tracing.ts";
import { contains, intersect, type KeyRange } from "../../src/bytes/key_range.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { v1Codec } from "../../src/codec/keyspace.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import type { RequestTracer } from "../../src/observe/request_trace.ts";
import type { MetaOptions, MetaSource, RegionMeta, StoreMeta } from "../../src/region/cache/meta.ts";
import type { Region } from "../../src/region/cache/region.ts";
import { RegionCache } from "../../src/region/cache/regions.ts";
import { RegionLoader } from "../../src/region/cache/loader.ts";
import { RegionSender } from "../../src/region/send.ts";
import type { Liveness } from "../../src/rpc/store/probe.ts";
import { StoreCache } from "../../src/region/cache/stores.ts";
import { createApiCodec } from "../../src/rpc/commands/keyspace_codec.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";
import type { StoreCallOptions, StoreRef, StoreRequest } from "../../src/rpc/store/client.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

export const bytes = utf8Encode;

/** Overrides for the default region, which has three voters with the first as leader. */
export interface RegionOverrides extends Partial<Omit<RegionMeta, "id" | "start" | "end" | "leader">> {
  readonly leader?: number | undefined;
}

/** The peer ID is 10 × region ID + store ID. */
export function peerMeta(regionId: bigint, storeId: bigint): RegionMeta["peers"][number] {
  return { id: regionId * 10n + storeId, storeId, role: "voter", isWitness: false };
}

export function regionMeta(
  id: bigint,
  start: string,
  end: string,
  overrides: RegionOverrides = {},
): RegionMeta {
  const peers = overrides.peers ?? [1n, 2n, 3n].map((storeId) => peerMeta(id, storeId));
  const { leader = 0, ...rest } = overrides;
  return {
    id,
    confVer: 1n,
    version: 1n,
    start: bytes(start),
    end: bytes(end),
    downPeers: [],
    pendingPeers: [],
    ...rest,
    peers,
    leader: leader < 0 ? undefined : peers[leader],
  };
}

export function storeMeta(id: bigint, address = `store-${id}:20160`): StoreMeta {
  return {
    id,
    address,
    state: "up",
    labels: new Map(),
    version: "8.5.0",
    statusAddress: "",
    peerAddress: "",
  };
}

/** Converts to the `metapb.Region` that region errors carry. */
export function wireRegion(meta: RegionMeta): WireRegion {
  return create(RegionSchema, {
    id: meta.id,
    startKey: meta.start,
    endKey: meta.end,
    regionEpoch: { confVer: meta.confVer, version: meta.version },
    peers: meta.peers.map(({ id, storeId }) => ({ id, storeId })),
  });
}

export type MetaMethod = keyof MetaSource;

/** An in-memory PD that records its calls and can be scripted to fail. */
export class FakeMeta implements MetaSource {
  regions: RegionMeta[] = [];
  readonly storeList = new Map<bigint, StoreMeta>();
  readonly calls: { method: MetaMethod; leaderOnly: boolean }[] = [];
  /** Each call consumes one step. A step that throws or returns a value overrides the response. */
  readonly script: ((method: MetaMethod) => unknown)[] = [];
  /** Whether PD supports looking up several keys in one request. */
  supportsQueryRegion = true;
  /** Calls block until this resolves. */
  gate: Promise<void> = Promise.resolve();

  count(method: MetaMethod): number {
    return this.calls.filter((call) => call.method === method).length;
  }

  regionByKey(key: Uint8Array, o: MetaOptions): Promise<RegionMeta | undefined> {
    return this.#respond("regionByKey", o, () => this.regions.find((region) => contains(region, key)));
  }

  regionsByKeys(keys: readonly Uint8Array[], o: MetaOptions): Promise<RegionMeta[]> {
    return this.#respond(
      "regionsByKeys",
      o,
      () =>
        this.regions.filter((region) =>
          this.supportsQueryRegion && keys.some((key) => contains(region, key))
        ),
    );
  }

  previousRegion(key: Uint8Array, o: MetaOptions): Promise<RegionMeta | undefined> {
    return this.#respond("previousRegion", o, () => {
      const index = this.regions.findIndex((region) => contains(region, key));
      return this.regions[index - 1];
    });
  }

  batchScanRegions(
    ranges: readonly KeyRange[],
    { limit = 0 }: { readonly limit?: number | undefined },
    o: MetaOptions,
  ): Promise<RegionMeta[]> {
    return this.#respond(
      "batchScanRegions",
      o,
      () =>
        this.regions.filter((region) => ranges.some((r) => intersect(region, r) !== undefined)).slice(
          0,
          limit,
        ),
    );
  }

  store(id: bigint, o: MetaOptions): Promise<StoreMeta | undefined> {
    return this.#respond("store", o, () => this.storeList.get(id));
  }

  stores(o: MetaOptions): Promise<StoreMeta[]> {
    return this.#respond("stores", o, () => [...this.storeList.values()]);
  }

  async #respond<T>(method: MetaMethod, o: MetaOptions, fallback: () => T): Promise<T> {
    this.calls.push({ method, leaderOnly: o.leaderOnly === true });
    const step = this.script.shift();
    await o.deadline.race(this.gate, "query PD");
    const response = step?.(method);
    return response === undefined ? fallback() : response as T;
  }
}

export interface StoreCall {
  readonly address: string;
  readonly storeId: bigint | undefined;
  readonly command: string;
  readonly context: Context;
  readonly options: StoreCallOptions;
}

export type StoreStep = (call: StoreCall) => unknown;

/** Stores that respond from `script`, then with a default response once it is exhausted. */
export class FakeStores {
  readonly calls: StoreCall[] = [];
  readonly closed: { address: string; version: number | undefined }[] = [];
  readonly script: StoreStep[] = [];
  fallback: StoreStep = () => ({ ok: true });

  async call<I, O>(
    ref: StoreRef,
    command: { name: string },
    request: StoreRequest<I>,
    options: StoreCallOptions,
  ): Promise<O> {
    const context = fromBinary(ContextSchema, request.context);
    const call = { address: ref.address, storeId: ref.id, command: command.name, context, options };
    this.calls.push(call);
    return await (this.script.shift() ?? this.fallback)(call) as O;
  }

  closeAddress(address: string, version?: number): void {
    this.closed.push({ address, version });
  }

  get storeIds(): (bigint | undefined)[] {
    return this.calls.map(({ storeId }) => storeId);
  }
}

export function regionError(init: Parameters<typeof create<typeof ErrorSchema>>[1]): StoreStep {
  return () => ({ regionError: create(ErrorSchema, init) satisfies RegionError });
}

/** A step that fails with an `RpcError`, by default a lost connection. */
export function failure(kind: "connection" | "timeout" | "tls" | "server" = "connection", options: {
  readonly isMaybeExecuted?: boolean;
  readonly code?: number;
} = {}): StoreStep {
  return ({ address }) => {
    throw new RpcError(kind, `scripted failure of kind ${kind}`, {
      code: options.code ?? GRPC.UNAVAILABLE,
      origin: "transport",
      isMaybeExecuted: options.isMaybeExecuted ?? true,
      connection: { address, version: 7 },
    });
  };
}

export interface RegionFixtureOptions {
  readonly regionCacheBytes?: number;
  readonly allowForwarding?: boolean;
  readonly storeLivenessTimeoutMs?: number;
  readonly seed?: number;
  readonly requestTrace?: RequestTracer;
}

/** Starts with three stores and one region that covers all keys. */
export class RegionFixture implements AsyncDisposable {
  readonly clock = new ManualClock();
  readonly events: ClientEvent[] = [];
  readonly meta = new FakeMeta();
  readonly net = new FakeStores();
  readonly probes: string[] = [];
  readonly liveness = new Map<string, Liveness>();
  /** IDs of the stores whose slow score was requested. */
  readonly scoreRequests: bigint[] = [];
  /** Applies to operations created afterwards. */
  tracing: Tracing | undefined;
  slowScore: () => Promise<number> = () => Promise.resolve(1);
  readonly stores: StoreCache;
  readonly loader: RegionLoader;
  readonly regions: RegionCache;
  readonly sender: RegionSender;
  readonly random: SeededRandom;

  constructor(options: RegionFixtureOptions = {}) {
    this.random = new SeededRandom(options.seed ?? 1);
    const { clock, random, meta, events } = this;
    const environment = { clock, random };
    const observe = (event: ClientEvent): void => void events.push(event);
    const settings = {
      pdTimeoutMs: 3_000,
      storeLivenessTimeoutMs: options.storeLivenessTimeoutMs ?? 1_000,
      storesRefreshMs: 60_000,
      regionCacheBytes: options.regionCacheBytes ?? 1 << 20,
      regionCacheTtlMs: 600_000,
      attemptTimeoutMs: 5_000,
      longAttemptTimeoutMs: 60_000,
      allowForwarding: options.allowForwarding,
      requestTrace: options.requestTrace,
      environment,
      observe,
    };
    this.stores = new StoreCache({
      meta,
      environment,
      settings,
      observe,
      probe: (address) => {
        this.probes.push(address);
        return Promise.resolve(this.liveness.get(address) ?? "reachable");
      },
      loadScore: ({ id }) => {
        this.scoreRequests.push(id);
        return this.slowScore();
      },
      closeAddress: (address) => this.net.closeAddress(address),
    });
    this.loader = new RegionLoader({ meta, stores: this.stores, environment, settings, observe });
    this.regions = new RegionCache({ loader: this.loader, environment, settings, observe });
    this.sender = new RegionSender({
      client: this.net,
      regions: this.regions,
      stores: this.stores,
      loader: this.loader,
      api: createApiCodec(v1Codec("raw")),
      roundTripMs: () => 0,
      clusterId: 99n,
      settings,
    });
    for (const id of [1n, 2n, 3n]) meta.storeList.set(id, storeMeta(id));
    meta.regions = [regionMeta(1n, "", "")];
  }

  operation(timeoutMs = 20_000, signal?: AbortSignal): Operation {
    const { clock, random, events, tracing } = this;
    return new Operation("test", {
      tracing,
      deadline: Deadline.after(clock, timeoutMs, signal),
      environment: { clock, random },
      observer: (event) => void events.push(event),
    });
  }

  async locate(key: string): Promise<Region> {
    return await this.clock.run(this.regions.locate(bytes(key), this.operation()));
  }

  /** The reasons of the emitted `retry` events, in order. */
  get retries(): string[] {
    return this.events.flatMap((event) => event.type === "retry" ? [event.reason] : []);
  }

  /** The reasons of the emitted `region-invalidated` events, in order. */
  get invalidated(): string[] {
    return this.events.flatMap((event) => event.type === "region-invalidated" ? [event.reason] : []);
  }

  /** Closes the caches and checks for leaked timers. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.regions.close();
    await this.stores.close();
    if (this.clock.pendingTimers > 0) throw new Error(`${this.clock.pendingTimers} timers are left`);
  }
}
